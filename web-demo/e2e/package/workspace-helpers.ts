/** Helpers for tests of `workspace()`. In the page, the workspace is the global `ws`. */
import { expect } from "./fixtures";

/** Opens the workspace `notes/`, with each note's first line as its summary. It does not wait for the relay's list. */
export const openWorkspace = (tab, options = {}) =>
  tab.run(async (options) => {
    window.summarized = 0;
    window.changes = { created: [], changed: [], deleted: [], restored: [] };
    const summarize = ({ body = "" }) => {
      summarized += 1;
      return body.split("\n", 1)[0];
    };
    window.ws = await dw.workspace("notes/", { summarize, waitForDownload: false, ...options });
    ws.on("error", ({ code }) => codes.push(code));
    ws.on("change", (change) => {
      for (const [kind, names] of Object.entries(change)) changes[kind].push(...names);
    });
  }, options);

/** Calls a method of the workspace, and returns its result or the code of its error. */
export const call = (tab, method, ...args) =>
  tab.run(([method, args]) => Promise.resolve(ws[method](...args)).catch(({ code }) => code), [method, args]);

export const synced = (tab) => tab.run(() => ws.synced());
export const status = (tab) => tab.run(() => ws.status);
export const titles = (tab) => tab.run(() => Object.fromEntries(ws.summaries()));
export const expectTitles = (tab, expected) => expect.poll(() => titles(tab)).toEqual(expected);

export const append = (tab, name, text) =>
  tab.run(
    async ([name, text]) => {
      const note = await ws.open(name, { waitForDownload: false });
      note.text("body").insert(note.text("body").length, text);
      await note.close();
    },
    [name, text],
  );
