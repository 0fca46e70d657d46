/** The public types of `driftwood-sync/history`. */
import type { Container } from "../container-types.js";
import type { Doc, DocSnapshot, DocText, Kind, Value, Write } from "../types.js";

/** A state of the document that the relay keeps. */
export interface Version {
  readonly id: string;
  /** When its last change reached the relay, in Unix milliseconds. */
  readonly time: number;
  /** The authors since the previous version. It is empty on a relay without authentication. */
  readonly users: readonly string[];
  /** Whether every change since the previous version has a verified author. */
  readonly verified: boolean;
  readonly label?: string;
}

/** A document as it was at a version. Writing to its containers throws `READ_ONLY`. It needs no `close()`. */
export type PastDoc<S = DocSnapshot> = Pick<Doc<S>, Kind | "name" | "toJSON" | "attachment">;

/** A range of a text that one user wrote within one minute. Offsets count UTF-16 code units. */
export interface AuthorRange {
  readonly start: number;
  readonly end: number;
  /** The subject of the uploader's token, if the relay knows it. */
  readonly user: string | undefined;
  /** Whether the relay is sure that `user` uploaded the range as their own work. */
  readonly verified: boolean;
  /** The minute by the writer's clock, in Unix milliseconds. */
  readonly time: number;
}

/**
 * One step of a diff. The steps apply in order: `path` and `start` refer to the document with all earlier steps applied.
 * A new container arrives empty, followed by its content.
 */
export type VersionChange = {
  /** The container's path: map keys, list indexes and tree node IDs. `[]` is the map of root containers. */
  readonly path: readonly (string | number)[];
  /** The subject of the uploader's token, if the relay knows it. */
  readonly user?: string;
  /** Whether the relay is sure that `user` uploaded the change as their own work. */
  readonly verified: boolean;
  /** The time by the writer's clock, in Unix milliseconds, if it is known. */
  readonly time?: number;
} & (
  | {
      readonly container: "map";
      readonly kind: "set";
      readonly key: string;
      readonly value: Value;
      readonly removed?: Value;
    }
  | { readonly container: "map"; readonly kind: "delete"; readonly key: string; readonly removed: Value }
  | { readonly container: "text"; readonly kind: "insert"; readonly start: number; readonly value: string }
  | { readonly container: "text"; readonly kind: "remove"; readonly start: number; readonly removed: string }
  | {
      readonly container: "text";
      readonly kind: "format";
      readonly start: number;
      readonly end: number;
      readonly name: string;
      readonly value: Value;
      readonly removed: Value;
    }
  | {
      readonly container: "list" | "set";
      readonly kind: "insert";
      readonly start: number;
      readonly value: readonly Value[];
    }
  | {
      readonly container: "list" | "set";
      readonly kind: "remove";
      readonly start: number;
      readonly removed: readonly Value[];
    }
  | { readonly container: "list"; readonly kind: "moveFrom" | "moveTo"; readonly start: number; readonly id: string }
  | { readonly container: "tree"; readonly kind: "remove"; readonly id: string; readonly removed: Value }
  | { readonly container: "tree"; readonly kind: "moveFrom"; readonly id: string }
  | {
      readonly container: "tree";
      readonly kind: "insert" | "moveTo";
      readonly id: string;
      readonly parent: string | null;
      readonly start: number;
    }
  | { readonly container: "counter"; readonly kind: "add"; readonly value: number }
);

/** The options that every request takes. */
export interface RequestOptions {
  /** Aborting it rejects the call with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** The options of {@link History.list}. */
export interface ListOptions extends RequestOptions {
  /** The most versions to return: 100 by default, and at most 3,000. */
  readonly limit?: number | undefined;
  /** Lists only the versions before this ID, for the next page. */
  readonly before?: string | undefined;
}

/** The options of {@link History.restore}. */
export interface RestoreOptions extends RequestOptions {
  /** Restores only these containers of the open document, with everything in them. */
  readonly only?: Container | readonly Container[] | undefined;
}

/**
 * The shared history of a document. Every call asks the relay. It waits for a connection that is starting, and otherwise rejects at
 * once with `OFFLINE`. Calls also reject with `HISTORY_UNSUPPORTED`, `HISTORY_FORBIDDEN`, `UNKNOWN_VERSION`, `NO_RELAY` or `CLOSED`.
 */
export interface History<S = DocSnapshot> {
  /** The versions, newest first. Listing ends the current version on the relay, so do not poll it while users type. */
  list(options?: ListOptions): Promise<readonly Version[]>;
  /** Downloads a version as a read-only document. */
  read(id: string, options?: RequestOptions): Promise<PastDoc<S>>;
  /** The changes that lead from one version to a later one, with their authors. Without `from`, they start at an empty document. */
  diff(from: string | undefined, to: string, options?: RequestOptions): Promise<readonly VersionChange[]>;
  /**
   * Gives the document the content of a version, with a local edit that an undo manager can undo. The relay stores one restore at a
   * time, and keeps the replaced content as a version. Edits that are made during the call stay.
   */
  restore(id: string, options?: RestoreOptions): Promise<Write>;
  /**
   * Names a version, which exempts it from thinning. Without an ID, it waits for `saved("relay")` and names the present.
   * The label `null` removes the name. Rejects with `HISTORY_FULL` if the history has no room for another name, and with
   * `ALREADY_NAMED` if the present has another name. With an ID, the label replaces that version's name.
   */
  name(label: string | null, id?: string, options?: RequestOptions): Promise<Version>;
  /** The authors of a text of the document, or of one of its versions. The offsets are those of the text when the promise resolves. */
  blame(text: DocText, options?: RequestOptions): Promise<readonly AuthorRange[]>;
  /** Drops all versions before one, including named ones, and returns their number. It needs the `admin` right. */
  forget(options: { readonly before: string } & RequestOptions): Promise<number>;
}
