/** Tells workspaces and inspectors at once when this tab edits or closes a document. The WebAssembly module reports an edit only when it is stored. */
import type { Session } from "./session.js";
import type { Doc } from "./types.js";

export type EditedDocument = Pick<Doc, "name" | "toJSON" | "version">;

export interface EditWatcher {
  /** Called in the middle of each local write, so it must not read the document's content. */
  edited(document: EditedDocument, session: Session): void;
  closing(document: EditedDocument): void;
}

export const editWatchers = new Set<EditWatcher>();
