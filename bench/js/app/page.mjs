/**
 * The part of the notes page that is the same for each stack. It opens the note in its URL and shows it.
 *
 * @typedef {object} Note
 * @property {() => { title: unknown, body: string }} read
 * @property {(title: string) => void} setTitle
 * @property {(characters: string) => void} append
 * @property {(listener: () => void) => void} onChange
 * @property {() => Promise<void>} synced
 * @property {() => Promise<void>} stored
 * @typedef {(name: string, server: string) => Promise<Note>} OpenNote
 */

/** A clock that all tabs share. */
const now = () => performance.timeOrigin + performance.now();

/** @param {OpenNote} openNote */
export async function show(openNote) {
  const query = new URLSearchParams(location.search);
  const note = await openNote(query.get("note"), query.get("server"));
  const { title, body } = note.read();
  document.title = String(title);
  document.body.append(Object.assign(document.createElement("textarea"), { value: body }));
  const shownMs = performance.now();

  /** @type {number[]} */
  const changedAt = [];
  note.onChange(() => changedAt.push(now()));

  /** Types a character after each pause. Returns when each was typed. @param {number} count @param {number} pauseMs */
  async function type(count, pauseMs) {
    const typedAt = [];
    while (typedAt.length < count) {
      await new Promise((resolve) => { setTimeout(resolve, pauseMs); });
      typedAt.push(now());
      note.append("x");
    }
    return typedAt;
  }
  return { note, body, shownMs, changedAt, type };
}
