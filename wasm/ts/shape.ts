/** What TypeScript knows of a document whose shape was declared: `open<Notes>(…)`. Where nothing is said, anything may be there. */
import type { MapSnapshot, TreeSnapshot, Value } from "./types.js";

/** The names in a map or a document. */
export type Key<T> = keyof T & string;

/** Those of what is shown as `Shape`, or may be: a text asked for where a list is would be another container, and hide it. */
export type KeyOf<T, Shape, Other = never> = {
  [K in Key<T>]-?: Value extends T[K] ? K : [Extract<Exclude<T[K], Other>, Shape>] extends [never] ? never : K;
}[Key<T>];

/** What a map holds that is shown as `T`. */
export type AsMap<T> = Value extends T ? MapSnapshot : Extract<T, object>;

/** What each element of a list or a set is that is shown as `T`. */
export type AsElement<T> = Value extends T ? Value : Extract<T, readonly unknown[]>[number];

/** The data of each node of a tree that is shown as `T`. */
export type AsNode<T> = Value extends T ? MapSnapshot : T extends TreeSnapshot<infer Data> ? Data : never;

/** The argument of `assign`: any of the fields of `T`, at every depth. */
export type Patch<T> = { readonly [K in keyof T]?: PatchOf<T[K]> | undefined };

type PatchOf<V> = V extends readonly unknown[] | Uint8Array ? V : V extends object ? Patch<V> : V;

/** A document as plain data: that in which nobody has written is left out. */
export type Shown<S> = string extends keyof S ? S : { readonly [K in keyof S]?: S[K] };
