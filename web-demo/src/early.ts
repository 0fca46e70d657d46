/** Reads the stored views of the notebook and its notes, which the page shows while the WebAssembly module loads. */
import type { Doc } from "driftwood-sync";
import { preview, previewWorkspace } from "driftwood-sync/preview";
import type { Preview as StoredView } from "driftwood-sync/preview";
import { nodeOf } from "driftwood-sync/prosemirror";
import { PREVIEW_VERSION, kindOf } from "./content";
import type { Content, Preview } from "./content";
import { ReadMarks } from "./history/read-marks";
import { summaryOf } from "./note-summary";
import type { NoteSummary } from "./note-summary";
import { schema } from "./rich-text/schema";
import { connectionOptions } from "./settings";
import type { Settings } from "./settings";
import { rowsOf } from "./tree/page-tree";

/** Nothing waits for a preview, so a late one is still worth showing. */
const timeoutMs = 60_000;

/** The view of a note. `toJSON()` has no formatting, so a page is stored as ProseMirror JSON. A board has no view. */
export function viewOf(doc: Doc): Content | undefined {
  const kind = kindOf(doc.name);
  if (kind === "page") return { ...doc.toJSON(), page: nodeOf(schema, doc.text("page")).toJSON() };
  return kind === "note" ? doc.toJSON() : undefined;
}

/** A new device gets no preview: the page shows a note only once the notebook lists it, which it learns by syncing. */
export function previewNote(settings: Settings, id: string): Promise<StoredView<Content> | undefined> {
  return preview<Content>(id, { ...connectionOptions(settings), fromRelay: false, timeoutMs });
}

/** The list of notes, unless the notebook has no current view. */
export async function previewNotes(settings: Settings): Promise<readonly NoteSummary[] | undefined> {
  const [notebook, documents] = await Promise.all([
    previewNote(settings, settings.notebook),
    previewWorkspace<Preview>("", { ...connectionOptions(settings), summaryVersion: PREVIEW_VERSION, timeoutMs }),
  ]);
  if (notebook === undefined || documents === undefined) return undefined;
  const marks = new ReadMarks(() => undefined);
  return rowsOf(notebook.value).map((row) =>
    summaryOf(row, notebook.value, documents.summaries.get(row.id), marks, true),
  );
}
