/** The public types of `driftwood-sync/yjs`. */
import type { DocList, DocText } from "../types.js";

/** A root's name, followed by map keys and indexes. Inside a page, the indexes are those of the child nodes. */
export type YjsPath = readonly (string | number)[];

/** A ProseMirror `Schema`. It is declared by its shape, so that an app without pages needs no ProseMirror types. */
export interface PageSchema {
  readonly topNodeType: object;
  nodeFromJSON(json: unknown): unknown;
}

/** The schema of each page by the name of its root. For nested pages, pass a function that returns `undefined` for all other paths. */
export type YjsPages = Readonly<Record<string, PageSchema>> | ((path: YjsPath) => PageSchema | undefined);

/** Something that was not carried over as it was. */
export interface YjsProblem {
  readonly path: YjsPath;
  /** `NO_SCHEMA`, `NOT_IN_SCHEMA`, `UNSUPPORTED`, `INCOMPLETE`, `CONFLICT`, `POSSIBLE_COPY`, `DUPLICATE`, `MISMATCH`, `ATTACHED`, or the error code of a refused write. */
  readonly code: string;
  readonly message: string;
  /** The content from Yjs: what a `CONFLICT` left out, what a `MISMATCH` should be, or what is a `POSSIBLE_COPY`. */
  readonly value?: unknown;
  /** For a `MISMATCH`, or a `CONFLICT` between two values, what the document has instead. */
  readonly stored?: unknown;
}

export interface ImportYjsOptions {
  /** A Yjs document with XML needs this option. XML that it gives no schema is left out, as a `NO_SCHEMA` problem. */
  readonly pages?: YjsPages;
  /**
   * A `data:` URL of a picture becomes an attachment if it has more characters than this, wherever it is. By default, that happens above
   * 32,768 characters in the attributes `src` and `url` of a page, and elsewhere only in a value that is too large to store.
   */
  readonly attachAbove?: number;
  /** Adds a Yjs document that shares no edit with the imported ones, instead of rejecting with `IMPORT_UNRELATED`. */
  readonly mergeUnrelated?: boolean;
  /** Ends the wait for a relay. The call rejects with the signal's reason, and writes nothing. */
  readonly signal?: AbortSignal;
}

export interface YjsImport {
  /** Whether the call wrote to the document. */
  readonly changed: boolean;
  /** Empty if everything was carried over and read back equal. */
  readonly problems: readonly YjsProblem[];
  /**
   * Converts a `Y.RelativePosition`, or its JSON, in O(size of the document). Returns `undefined` if its container was deleted or not
   * imported. Use `Y.decodeRelativePosition` for an encoded one.
   */
  cursor(position: object): YjsCursor | undefined;
}

export interface YjsCursor {
  readonly container: DocText | DocList;
  /** For `container.resolve`. */
  readonly cursor: string;
  /** In a page, the current ProseMirror position. */
  readonly position?: number;
}

export interface ExportYjsOptions {
  readonly pages?: YjsPages;
  /** With `false`, `attachment:` URLs stay as they are. By default they become `data:` URLs. */
  readonly inlineAttachments?: boolean;
  /** Receives each part that cannot be exported. Without it, such a part makes the call reject with `EXPORT_INCOMPLETE`. */
  readonly onProblem?: (problem: YjsProblem) => void;
  /** Ends the wait for a relay or an attachment. */
  readonly signal?: AbortSignal;
}
