/** The notes that both stacks sync. */
const NOTE_BYTES = 2_048;
const SYLLABLES = ["an", "ber", "co", "de", "el", "for", "ing", "is", "lo", "ma", "ne", "or", "pre", "st", "the", "un"];

/** @param {number} index */
export const nameOf = (index) => `notes/${index}`;

/** Pseudo-random words, different in each note. @param {number} index */
export function textOf(index) {
  let [text, state] = [`Note ${index}\n`, index];
  while (text.length < NOTE_BYTES) {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    text += SYLLABLES[state >>> 28] + (state & (1 << 27) ? " " : "");
  }
  return text.slice(0, NOTE_BYTES);
}

/** Runs a task for each note, `width` at a time. @param {number} count @param {number} width @param {(index: number) => Promise<void>} task */
export async function forEachNote(count, width, task) {
  let next = 0;
  await Promise.all(
    Array.from({ length: width }, async () => {
      while (next < count) await task(next++);
    }),
  );
}
