/** Makes a new tab open on the note that this browser showed last. */
import { recall, remember } from "./device-state";
import type { Notebook } from "./notebook";
import { hashOf, noteInHash } from "./settings";

/** An address that names a note wins. A tab with no note to show waits for another tab to open one. */
export function resumeLastNote(notebook: Notebook): void {
  const key = `last-note ${notebook.doc.name}`;
  let hasNavigated = location.hash !== "";
  const resume = (): void => {
    const last = hasNavigated || location.hash !== "" ? null : recall(key);
    if (typeof last === "string" && notebook.has(last)) location.replace(hashOf(last));
  };
  const record = (): void => {
    if (hasNavigated) remember(key, noteInHash(location.hash));
  };
  addEventListener("hashchange", () => {
    hasNavigated = true;
    record();
  });
  addEventListener("focus", record);
  addEventListener("storage", resume);
  notebook.subscribe(resume);
  record();
  resume();
}
