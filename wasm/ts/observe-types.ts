import type { Origin, Value } from "./types.js";

/** Map keys, list indexes and tree node IDs, starting at the observed container. A node's ID is followed by the keys of its data. */
export type ChangePath = readonly (string | number)[];

/** One change. Its path is valid once the changes before it are applied. */
export type ObservedChange = { readonly path: ChangePath } &
  /** A key has this value. A container that appears comes with its whole content, as does a set or counter that changes. */
  (
    | { readonly type: "set"; readonly value: Value }
    /** A key or tree node is gone. A node's remaining descendants go with it. */
    | { readonly type: "delete" }
    /** List elements were replaced. A move is a deletion and an insertion. */
    | { readonly type: "splice"; readonly at: number; readonly deleted: number; readonly inserted: readonly Value[] }
    /** Characters of a text were replaced. */
    | { readonly type: "text"; readonly at: number; readonly deleted: number; readonly inserted: string }
    /** Marks of a text changed within this range. */
    | { readonly type: "marks"; readonly start: number; readonly end: number }
    /** A tree node is now under `parent`, right behind its sibling `after`. An unknown node is new, and starts with empty data. */
    | { readonly type: "move"; readonly parent: string | null; readonly after: string | null }
  );

/** What an observer gets for one transaction or import, or for what relays and tabs send in one task. */
export interface ObserverEvent {
  readonly origin: Origin;
  /** The `tag` of the `transact` call that wrote the changes. Imported changes have none. */
  readonly tag: unknown;
  /** Set if an undo manager made the changes. */
  readonly undo: "undo" | "redo" | undefined;
  /** Never empty. */
  readonly changes: readonly ObservedChange[];
}

export type Observer = (event: ObserverEvent) => void;

export interface TransactOptions {
  /** With `false`, no undo manager records the writes. Use it for what the app adds by itself. */
  readonly undo?: boolean;
  /** Any value, which observers get with the changes. It stays in this tab. */
  readonly tag?: unknown;
}

export interface AssignOptions {
  /** How many levels of nested objects become child maps where no container exists yet. The default, 0, stores each as one value. */
  readonly depth?: number;
}

export interface InsertMapsOptions extends AssignOptions {
  /** The keys, at any of those levels, whose strings become texts. */
  readonly texts?: readonly string[];
}
