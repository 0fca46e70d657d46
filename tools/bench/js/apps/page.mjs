/**
 * The apps, as far as they are the same on every stack: a note, an editor, a canvas and a board of records.
 *
 * @typedef {Record<string, string | number | boolean | null>} Fields
 *
 * @typedef {object} Shared
 * @property {string} name With which another device opens it.
 * @property {() => Promise<unknown>} settled Waits until it is synced and stored.
 *
 * @typedef {object} NoteCalls
 * @property {() => string} read
 * @property {(patches: import("../typing.mjs").Patch[]) => void} edit
 * @property {() => Promise<import("@codemirror/state").Extension>} binding
 *
 * @typedef {object} BoardCalls
 * @property {() => [id: string, fields: Fields][]} read
 * @property {(records: [id: string, fields: Fields][]) => unknown} add
 * @property {(ids: string[], fields: Fields) => unknown} set
 * @property {(listener: (id: string, fields: Fields) => void) => void} onChange
 *
 * @typedef {object} Stack
 * @property {(name: string, server: string, hasPreview?: boolean) => Promise<Shared & NoteCalls>} openNote
 * @property {(name: string, server: string) => Promise<Shared & BoardCalls>} openCanvas
 * @property {(name: string, server: string) => Promise<Shared & BoardCalls>} openRecords
 * @property {(name: string, server: string) => Promise<string | undefined>} [previewNote]
 */
import { moduleBytes } from "../module-memory.mjs";

/** A time that two browsers on one machine can compare. */
const now = () => performance.timeOrigin + performance.now();

/** @param {Stack} stack @param {string} name @param {string} server @param {boolean} [hasPreview] */
async function showNote({ openNote, previewNote }, name, server, hasPreview = false) {
  const field = document.body.appendChild(document.createElement("textarea"));
  const render = (/** @type {string} */ text) => {
    if (field.value !== text) field.value = text;
    return performance.now();
  };
  const early = hasPreview ? await previewNote?.(name, server) : undefined;
  const previewMs = early && render(early);
  const note = await openNote(name, server, hasPreview);
  const liveMs = render(note.read());
  const syncedMs = note.settled().then(() => performance.now());
  return { shared: note, shownMs: previewMs || liveMs, liveMs, syncedMs, shown: () => field.value };
}

/** @param {Stack} stack @param {string} name @param {string} server */
async function showEditor({ openNote }, name, server) {
  const [{ EditorView }, note] = [await import("@codemirror/view"), await openNote(name, server)];
  await note.settled();
  /** When the text had each length. @type {[length: number, time: number][]} */
  const lengths = [];
  const listener = EditorView.updateListener.of(({ docChanged, state }) => {
    if (docChanged) lengths.push([state.doc.length, now()]);
  });
  const view = new EditorView({
    parent: document.body,
    doc: note.read(),
    extensions: [await note.binding(), listener],
  });
  /** @type {number[]} */
  const keystrokes = [];
  addEventListener("keydown", () => keystrokes.push(now()), true);
  view.focus();
  return { shared: note, lengths, keystrokes, shown: () => view.state.doc.toString() };
}

/**
 * Keeps the records of a board as plain objects, and draws them in the frame after a change.
 * @param {Shared & BoardCalls} board @param {(records: Iterable<Fields>) => void} draw
 */
function showBoard(board, draw) {
  const records = new Map(board.read());
  let [isDue, onFrame] = [false, () => undefined];
  const redraw = () => {
    if (isDue) return;
    isDue = true;
    requestAnimationFrame(() => {
      isDue = false;
      draw(records.values());
      onFrame();
    });
  };
  board.onChange((id, fields) => {
    records.set(id, fields);
    redraw();
  });
  /** Resolves with the time of the first frame in which so many records have these fields. @param {number} count @param {Fields} fields */
  const drawn = (count, fields = {}) =>
    new Promise((resolve) => {
      const wanted = Object.entries(fields);
      onFrame = () => {
        let found = 0;
        for (const record of records.values()) found += Number(wanted.every(([key, value]) => record[key] === value));
        if (found < count) return;
        onFrame = () => undefined;
        resolve(now());
      };
      redraw();
    });
  return { shared: board, drawn };
}

/** @param {Stack} stack @param {string} name @param {string} server */
async function showCanvas({ openCanvas }, name, server) {
  const context = document.body.appendChild(document.createElement("canvas")).getContext("2d");
  const board = showBoard(await openCanvas(name, server), (shapes) => {
    context.clearRect(0, 0, 300, 150);
    for (const { x, y, width, height } of shapes) {
      if (x + width > 0 && y + height > 0 && x < 300 && y < 150) context.strokeRect(x, y, width, height);
    }
  });
  /** Moves some shapes to `x` in so many frames. @param {string[]} ids @param {number} frames @param {number} x */
  async function drag(ids, frames, x) {
    for (let left = frames - 1; left >= 0; left--) {
      await new Promise((resolve) => {
        requestAnimationFrame(resolve);
      });
      board.shared.set(ids, { x: x + left, y: x - left });
    }
  }
  return { ...board, drag };
}

/** @param {Stack} stack @param {string} name @param {string} server */
async function showRecords({ openRecords }, name, server) {
  return showBoard(await openRecords(name, server), (records) => {
    const counts = {};
    for (const { state } of records) counts[state] = (counts[state] ?? 0) + 1;
    document.body.textContent = JSON.stringify(counts);
  });
}

/** Shows the app that the URL names. @param {Stack} stack */
export async function show(stack) {
  const { app, name, server } = Object.fromEntries(new URLSearchParams(location.search));
  /** @type {typeof showNote} */
  const preview = (...args) => showNote(args[0], args[1], args[2], true);
  const apps = { note: showNote, preview, editor: showEditor, canvas: showCanvas, records: showRecords };
  return { ...(await apps[app](stack, name, server)), now, moduleBytes };
}
