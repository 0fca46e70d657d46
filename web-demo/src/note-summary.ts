/** One entry of the list of notes. */
import { asFields, asString, previewOf } from "./content";
import type { Content, Preview } from "./content";
import type { ReadMarks } from "./history/read-marks";
import type { TreeRow } from "./tree/page-tree";

export interface NoteSummary extends TreeRow, Omit<Preview, "fingerprint"> {
  /** False while the note's content is still downloading. */
  readonly read: boolean;
  /** Whether the note has changed since this browser last showed it. */
  readonly changed: boolean;
}

/** The names that `Notebook.create` generates. */
export const GENERATED_ID = /(^|\.e2ee\/)(note|page|board)-[0-9a-f]{16}$/;
const EMPTY_PREVIEW = previewOf({});

/** `stored` is the workspace's summary of the note. `isComplete` says that a note without one is empty, and not still downloading. */
export function summaryOf(
  row: TreeRow,
  notebook: Content,
  stored: Preview | undefined,
  marks: ReadMarks,
  isComplete: boolean,
): NoteSummary {
  const { fingerprint, ...preview } = stored ?? EMPTY_PREVIEW;
  const fileName = asString(asFields(notebook["names"])[row.id]) || (GENERATED_ID.test(row.id) ? "" : row.id);
  const mark = stored && marks.get(row.id);
  return {
    ...row,
    ...preview,
    title: preview.title || fileName,
    read: stored !== undefined || isComplete,
    changed: mark ? mark.fingerprint !== fingerprint : false,
  };
}
