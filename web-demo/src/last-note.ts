/** Makes a new tab open on the note that this browser showed last. */
import { recall, remember } from "./device-state";
import type { Notebook } from "./notebook";
import { hashOf, noteInHash } from "./settings";

const keyOf = (notebook: string): string => `last-note ${notebook}`;

/** Goes to the last note if the address names none, and `isListed` accepts it. */
export function goToLastNote(notebook: string, isListed: (id: string) => boolean): void {
  const last = location.hash === "" ? recall(keyOf(notebook)) : null;
  if (typeof last === "string" && isListed(last)) location.replace(hashOf(last));
}

/** An address that names a note wins. A tab with no note to show waits for another tab to open one. */
export function resumeLastNote(notebook: Notebook): void {
  const key = keyOf(notebook.doc.name);
  let hasNavigated = location.hash !== "";
  const resume = (): void => {
    if (!hasNavigated) goToLastNote(notebook.doc.name, (id) => notebook.has(id));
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
