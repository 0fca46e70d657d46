/** `driftwood-sync/yjs`: moves a Yjs document into a Driftwood document, and back. */
import type * as Y from "yjs";

import type { Doc } from "./types.js";
import { exportDocument } from "./yjs/export.js";
import { importDocument } from "./yjs/import.js";
import type { ExportYjsOptions, ImportYjsOptions, YjsImport } from "./yjs/types.js";

export type {
  ExportYjsOptions,
  ImportYjsOptions,
  PageSchema,
  YjsCursor,
  YjsImport,
  YjsPages,
  YjsPath,
  YjsProblem,
} from "./yjs/types.js";

/**
 * Adds to `doc` what it has not yet received from `ydoc`, as one change. Each root keeps its name, and Driftwood's edits stay.
 * While `doc` has no such edits, it becomes equal to a `ydoc` that includes the states imported before.
 *
 * ```js
 * const { problems } = await importYjs(doc, ydoc, { pages: { default: schema } });
 * await doc.saved("relay");
 * ```
 *
 * It reads `ydoc` at once, and then waits until `doc` has synced. Offline, it waits only if `doc` holds no import yet.
 * It takes time and memory in proportion to the two documents.
 *
 * Rejects with `IMPORT_UNRELATED`, `IMPORT_CLOSED`, `FORBIDDEN`, `INVALID_ARGUMENT`, or an error of {@link Doc.synced} or {@link Doc.attach}.
 * Nothing is imported then.
 */
export function importYjs<S, P>(doc: Doc<S, P>, ydoc: Y.Doc, options?: ImportYjsOptions): Promise<YjsImport> {
  return importDocument(doc, ydoc, options);
}

/**
 * Returns the content of `doc` as a new Yjs document. Pages become XML fragments that y-prosemirror opens.
 *
 * ```js
 * const update = Y.encodeStateAsUpdate(await exportYjs(doc, { pages: { default: schema } }));
 * ```
 *
 * The result shares no history with any other Yjs document, so merging it with the imported one doubles the content.
 * Rejects with `EXPORT_INCOMPLETE`, `INVALID_ARGUMENT`, or an error of {@link Doc.synced}.
 */
export function exportYjs<S, P>(doc: Doc<S, P>, options?: ExportYjsOptions): Promise<Y.Doc> {
  return exportDocument(doc, options);
}
