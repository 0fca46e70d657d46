/** Converts the module's descriptions of the edits that concurrent deletions hide. */
import type { RawHiddenEdit } from "./core.js";
import { DriftwoodError } from "./error.js";
import { isHiddenRoot } from "./hidden-roots.js";
import { KINDS } from "./node.js";
import { isCompanionIn } from "./reserved-names.js";
import type { HiddenEdit, Kind, Warning } from "./types.js";

/** Returns nothing for an edit of the package's own records. */
export function hiddenEditOf([document, path, kind, content, isOwn]: RawHiddenEdit): HiddenEdit | undefined {
  if (isHiddenRoot(path[0])) return undefined;
  return Object.freeze({ document, path: Object.freeze(path), kind: KINDS[kind] as Kind, content, isOwn });
}

/** Returns the warning for the listeners of the document `receiver`, or of a workspace. Only a companion's own listeners hear of it. */
export function warningOf(raw: RawHiddenEdit, receiver?: string): Warning | undefined {
  const edit = hiddenEditOf(raw);
  if (edit === undefined || (edit.document !== receiver && isCompanionIn("", edit.document))) return undefined;
  const message = `an edit of "${edit.document}" is hidden, because ${JSON.stringify(edit.path)} was deleted concurrently; to keep it, write warning.edit.content elsewhere`;
  return Object.assign(new DriftwoodError("EDIT_HIDDEN", message), { edit });
}
