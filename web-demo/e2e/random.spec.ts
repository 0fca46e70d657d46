/** Whatever people do, in whatever order: nothing that was written is lost, all pages come to show the same, and say so. */
import type { NotesPage } from "./support/notes-page";
import { FULL_SCALE } from "./support/scale";
import { expect, test } from "./support/test";

/** Another one each time: DRIFTWOOD_SEED=7 DRIFTWOOD_STEPS=500 npx playwright test random. */
const seed = Number(process.env["DRIFTWOOD_SEED"] ?? 1);
const STEPS = Number(process.env["DRIFTWOOD_STEPS"] ?? (FULL_SCALE ? 30 : 16));
const NOTES = ["Ada's", "Ben's", "Everybody's"];

test(`two browsers of two tabs, ${STEPS} steps of seed ${seed}`, async ({ openNotes, relay }) => {
  test.setTimeout(600_000 + STEPS * 10_000);
  const below = dice(seed);
  const pages: NotesPage[] = [];
  for (let browser = 0; browser < 2; browser++) {
    const first = await openNotes({ relay });
    pages.push(first, await openNotes({ relay, context: first.page.context() }));
  }
  for (const title of NOTES) await pages[0]!.newNote(title);
  for (const notes of pages) await notes.openNote(NOTES[0]!);

  const written = new Map(NOTES.map((title) => [title, [] as string[]]));
  const shown = new Map(pages.map((notes) => [notes, NOTES[0]!]));
  let isUp = true;
  for (let step = 0; step < STEPS; step++) {
    const notes = pages[below(pages.length)]!;
    const what = below(20);
    if (what < 10) {
      const word = `<${step}>`;
      await notes.editor.focus();
      await notes.page.keyboard.press(what % 2 ? "Control+Home" : "Control+End");
      // At once: somebody else may write in the midst of a word that is typed.
      await notes.page.keyboard.insertText(word);
      written.get(shown.get(notes)!)!.push(word);
    } else if (what < 14) {
      const title = NOTES[below(NOTES.length)]!;
      await notes.openNote(title);
      shown.set(notes, title);
    } else if (what < 16) {
      await notes.page.reload();
      await notes.openNote(shown.get(notes)!);
    } else if (what < 18) {
      await notes.offline.click();
    } else {
      await (isUp ? relay.kill() : relay.restart());
      isUp = !isUp;
    }
  }

  if (!isUp) await relay.restart();
  for (const notes of pages) if ((await notes.offline.getAttribute("aria-checked")) === "true") await notes.offline.click();
  for (const title of NOTES) {
    for (const notes of pages) {
      await notes.openNote(title);
      await expect(notes.badge).toHaveText("Saved on a relay");
    }
    const words = written.get(title)!;
    for (const notes of pages) {
      await expect.poll(async () => missing(words, await notes.text())).toEqual([]);
      await expect.poll(async () => (await notes.text()) === (await pages[0]!.text())).toBe(true);
    }
  }
});

const missing = (words: string[], text: string): string[] => words.filter((word) => !text.includes(word));

/** Numbers below `n`, the same for a seed. */
function dice(state: number): (n: number) => number {
  return (n) => {
    state = (Math.imul(state ^ (state >>> 15), 0x2c1b3c6d) + 0x9e3779b9) | 0;
    return ((state ^ (state >>> 13)) >>> 0) % n;
  };
}
