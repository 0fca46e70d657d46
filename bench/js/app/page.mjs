/**
 * The part of the notes page that is the same for each stack. It opens the note in its URL and shows it.
 *
 * @typedef {object} Note
 * @property {string} name With which another device opens the note.
 * @property {() => { title: unknown, body: string }} read
 * @property {(title: string) => void} setTitle
 * @property {(characters: string) => void} append
 * @property {(at: number, characters: string) => void} insert
 * @property {(at: number, count: number) => void} delete
 * @property {(listener: () => void) => void} onChange
 * @property {() => Promise<void>} synced
 * @property {() => Promise<void>} stored
 * @typedef {(name: string, server: string, options?: object) => Promise<Note>} OpenNote
 * @typedef {(name: string, server: string) => Promise<{ title: unknown, body: string } | undefined>} PreviewNote
 */

/** A clock that all tabs share. */
const now = () => performance.timeOrigin + performance.now();

/** @param {{ openNote: OpenNote, previewNote?: PreviewNote }} stack */
export async function show({ openNote, previewNote }) {
  const query = new URLSearchParams(location.search);
  const field = document.createElement("textarea");
  /** Returns when the content was in the DOM. @param {{ title: unknown, body: string }} content */
  function render({ title, body }) {
    document.title = String(title);
    if (field.value !== body) field.value = body;
    if (!field.isConnected) document.body.append(field);
    return performance.now();
  }
  const early = previewNote && (await previewNote(query.get("note"), query.get("server")));
  const previewMs = early && render(early);
  const note = await openNote(query.get("note"), query.get("server"));
  const content = note.read();
  const liveMs = render(content);

  /** @type {number[]} */
  const changedAt = [];
  note.onChange(() => changedAt.push(now()));

  /** Types a character after each pause. Returns when each was typed. @param {number} count @param {number} pauseMs */
  async function type(count, pauseMs) {
    const typedAt = [];
    while (typedAt.length < count) {
      await new Promise((resolve) => {
        setTimeout(resolve, pauseMs);
      });
      typedAt.push(now());
      note.append("x");
    }
    return typedAt;
  }
  return {
    note,
    body: content.body,
    previewBody: early?.body,
    times: { shownMs: previewMs ?? liveMs, liveMs },
    changedAt,
    type,
  };
}
