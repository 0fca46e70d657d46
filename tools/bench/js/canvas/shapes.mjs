/** The shapes of a board, the same in every run. */
let state = 1;
/** @returns {number} A repeatable number from 0 up to 1. */
export const random = () => (state = (state * 48271) % 2147483647) / 2147483647;
/** @returns {string} */
export const randomId = () =>
  [0, 1, 2]
    .map(() =>
      Math.floor(random() * 36 ** 6)
        .toString(36)
        .padStart(6, "0"),
    )
    .join("");

/** @returns {import("./engines.mjs").Shape} The 24 fields of a rectangle in a drawing tool. */
export const newShape = () => ({
  type: "rectangle",
  x: random() * 5000,
  y: random() * 5000,
  width: random() * 300,
  height: random() * 300,
  angle: 0,
  index: randomId().slice(0, 4),
  strokeColor: "#1e1e1e",
  backgroundColor: "transparent",
  fillStyle: "solid",
  strokeWidth: 2,
  strokeStyle: "solid",
  roughness: 1,
  opacity: 100,
  seed: Math.floor(random() * 2 ** 31),
  roundness: 3,
  locked: false,
  hidden: false,
  flipped: false,
  link: null,
  frame: null,
  group: null,
  label: "",
  author: "user-1",
});
