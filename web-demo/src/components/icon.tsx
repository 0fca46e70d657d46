/** The page's few icons, drawn on a grid of 24. They are decoration: what they stand for is always said in words too. */
const PATHS = {
  add: "M12 5v14M5 12h14",
  back: "M15 5l-7 7 7 7",
  bin: "M5 7h14M10 7V4.5h4V7M7 7l.8 12.5h8.4L17 7M10.5 11v5M13.5 11v5",
  board: "M4 5h4v14H4zM10 5h4v8h-4zM16 5h4v11h-4z",
  bold: "M7.5 5h5a3.3 3.3 0 0 1 0 6.6h-5zM7.5 11.6h6a3.7 3.7 0 0 1 0 7.4h-6z",
  bullets: "M9 7h11M9 12h11M9 17h11M4.5 7h.5M4.5 12h.5M4.5 17h.5",
  close: "M7 7l10 10M17 7L7 17",
  code: "M9 7l-5 5 5 5M15 7l5 5-5 5",
  device: "M7 3.5h10a1 1 0 0 1 1 1v15a1 1 0 0 1-1 1H7a1 1 0 0 1-1-1v-15a1 1 0 0 1 1-1zM11 17.5h2",
  down: "M5 9l7 7 7-7",
  heading: "M7 5v14M17 5v14M7 12h10",
  heart: "M12 20s-7.5-4.6-7.5-10A4.3 4.3 0 0 1 12 7.3 4.3 4.3 0 0 1 19.5 10c0 5.4-7.5 10-7.5 10z",
  history: "M12 4a8 8 0 1 1 0 16 8 8 0 0 1 0-16zM12 8v4.3l3 1.7",
  italic: "M10 5h8M6 19h8M14 5l-4 14",
  keyboard: "M4 7h16a1 1 0 0 1 1 1v8a1 1 0 0 1-1 1H4a1 1 0 0 1-1-1V8a1 1 0 0 1 1-1zM7 10.5h.01M10.3 10.5h.01M13.7 10.5h.01M17 10.5h.01M8 13.8h8",
  laptop: "M5 6h14v10H5zM2.5 19h19",
  link: "M10 8H7a4 4 0 0 0 0 8h3M14 8h3a4 4 0 0 1 0 8h-3M8.5 12h7",
  lock: "M5.5 11h13v9h-13zM8 11V8a4 4 0 0 1 8 0v3M12 14.5v2",
  move: "M5 5v6a3 3 0 0 0 3 3h11M15 10l4 4-4 4",
  network: "M9.5 4h5v5h-5zM3 15h5v5H3zM16 15h5v5h-5zM10.5 9l-4 6M13.5 9l4 6M8 17.5h8",
  note: "M5 6.5h14M5 12h14M5 17.5h8",
  numbers: "M11 7h9M11 12h9M11 17h9M4.5 6L6 5v5M4 14.5c2-1.8 4 .3 2 2L4 19h3.5",
  page: "M6 3.5h8l4.5 4.5v12.5H6zM13.5 4v4.5H18M9.5 13H15M9.5 16.5H15",
  picture: "M4 5h16v14H4zM4 16l5-5 5 5 2-2 4 4M15.5 9h.5",
  pulse: "M3 12h4l3-7 4 14 3-7h4",
  quote: "M10 12H5V7h5v6q0 4-4 5M19 12h-5V7h5v6q0 4-4 5",
  relay: "M5 6h14v5H5zM5 13h14v5H5zM8 8.5h.01M8 15.5h.01",
  replicated: "M4 5h11v5H4zM9 14h11v5H9zM7 7.5h.01M12 16.5h.01M6.5 10v6.5H9",
  right: "M9 5l7 7-7 7",
  saving: "M12 4a8 8 0 1 1-7.5 5.2M4 4.5v5h5",
  search: "M10.5 4a6.5 6.5 0 1 1 0 13 6.5 6.5 0 0 1 0-13zM15.5 15.5L20 20",
  up: "M5 15l7-7 7 7",
  warning: "M12 4l9 16H3zM12 10v4.5M12 17.2h.01",
} as const;

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg className="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
