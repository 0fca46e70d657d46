import type { Handle } from "./core.js";
import { DriftwoodError } from "./error.js";
import { takeBytes, viewBytes, wordsOf } from "./hatch.js";
import type { AnyNode } from "./node.js";
import type { MapSnapshot, TreeNode, TreeSnapshot, Value } from "./types.js";

/** What a word stands for, in its low bits; `src/snapshot.rs` has the same numbers and says what they are. */
const enum Tag { Nothing, Null, False, True, Int, Float, BigInt, String, Bytes, List, Map, Tree, Known, First, Record }

/** Bits of the tag, and the count from which on it has a word of its own. */
const SHIFT = 4;
const MANY = 2 ** (32 - SHIFT) - 1;

/** Nodes that are deeper than this appear at this depth, as in the engine's values. */
export const DEPTH_MAX = 32;

export const NONE: readonly TreeNode[] = Object.freeze([]);

const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
/** Up to this many ASCII characters are faster to convert without the decoder. */
const SHORT = 96;

function decode(bytes: Uint8Array, start: number, end: number): string {
  const codes: number[] = [];
  if (end - start <= SHORT) for (let at = start; at < end && (bytes[at] as number) < 0x80; at++) codes.push(bytes[at] as number);
  return codes.length === end - start ? String.fromCharCode(...codes) : decoder.decode(bytes.subarray(start, end));
}

/** Two words as the number that they are. */
const pair = new Int32Array(2);
const float = new Float64Array(pair.buffer);
const bigint = new BigInt64Array(pair.buffer);

/** What a node of a tree is, from its parts: a new one, or one that was the same. */
export type Grow = (id: string, data: MapSnapshot, children: readonly TreeNode[]) => TreeNode;

const grown: Grow = (id, data, children) => Object.freeze({ id, data, children });

/**
 * Reads the snapshot that the module has handed out in so many bytes; `undefined` if nothing was there. Containers that have a
 * node are asked for their own.
 */
export function takeSnapshot(length: number, node: (handle: Handle) => AnyNode, grow = grown): Value | undefined {
  return new Reader(takeBytes(length), node, grow).value();
}

/** Reads the snapshot of a whole document that is not open, and whose containers therefore have no handles. */
export function takeDocument(length: number): Value | undefined {
  return readValues(length).value();
}

/** Returns a reader of values without container handles. Read them all before the next call of the module. */
export function readValues(length: number): { value(): Value | undefined } {
  return new Reader(viewBytes(length), noNode, grown);
}

function noNode(): never {
  throw new DriftwoodError("INTERNAL", "a document snapshot contains a container handle");
}

/**
 * Whether a map of this size must be built by `Object.fromEntries`. If its keys are assigned one by one, V8 gives the frozen object a
 * hidden class of its own, and a loop over many such records is many times slower. Smaller and larger maps are faster to assign.
 */
export const needsEntries = (size: number): boolean => size >= 16 && size <= 1_000;

class Reader {
  #at = 2;
  readonly #words: Int32Array;
  /** How long the pieces of text are, and what follows them in bytes. */
  #cut: number;
  #rest: number;
  #piece = "";
  #unit = 0;
  /** The keys of each layout, and an object that keeps their hidden class alive; see `needsEntries`. */
  readonly #layouts: [keys: readonly string[], template: object][] = [];

  constructor(
    private readonly bytes: Uint8Array,
    private readonly node: (handle: Handle) => AnyNode,
    private readonly grow: Grow,
  ) {
    this.#words = wordsOf(bytes);
    this.#cut = 2 + (this.#words[0] as number);
    this.#rest = 4 * (this.#cut + (this.#words[1] as number));
  }

  #next(): number {
    return this.#words[this.#at++] as number;
  }

  #count(word: number): number {
    const count = word >>> SHIFT;
    return count === MANY ? this.#next() >>> 0 : count;
  }

  #pair(): void {
    pair[0] = this.#next();
    pair[1] = this.#next();
  }

  #string(): string {
    const length = this.#count(this.#next());
    if (length === 0) return "";
    if (this.#unit === this.#piece.length) {
      const end = this.#rest + (this.#words[this.#cut++] as number);
      this.#piece = decode(this.bytes, this.#rest, end);
      this.#rest = end;
      this.#unit = 0;
    }
    const start = this.#unit;
    this.#unit += length;
    return this.#piece.substring(start, this.#unit);
  }

  value(): Value | undefined {
    const word = this.#next();
    switch ((word & (2 ** SHIFT - 1)) as Tag) {
      case Tag.Nothing: return undefined;
      case Tag.Null: return null;
      case Tag.False: return false;
      case Tag.True: return true;
      case Tag.Int: return word >> SHIFT;
      case Tag.Float: this.#pair(); return float[0] as number;
      case Tag.BigInt: this.#pair(); return bigint[0] as bigint;
      case Tag.String: this.#at -= 1; return this.#string();
      case Tag.Bytes: return this.#bytes(this.#count(word));
      case Tag.List: return this.#list(this.#count(word));
      case Tag.Map: return this.#map(this.#count(word));
      case Tag.Record: return this.#record(this.#count(word));
      case Tag.Tree: return this.#tree(this.#count(word)) as unknown as Value;
      case Tag.Known: return this.node(this.#count(word)).toJSON() as Value;
      case Tag.First: {
        const node = this.node(this.#count(word));
        return node.adopt(this.value()) as Value;
      }
    }
  }

  #bytes(length: number): Uint8Array {
    const start = 4 * this.#at;
    this.#at += (length + 3) >> 2;
    return this.bytes.slice(start, start + length);
  }

  #list(length: number): readonly Value[] {
    const list: Value[] = [];
    for (let i = 0; i < length; i++) list.push(this.value() as Value);
    return Object.freeze(list);
  }

  #map(size: number): MapSnapshot {
    if (needsEntries(size)) {
      const entries: [string, Value][] = [];
      for (let i = 0; i < size; i++) entries.push([this.#string(), this.value() as Value]);
      return Object.freeze(Object.fromEntries(entries));
    }
    const map: Record<string, Value> = {};
    for (let i = 0; i < size; i++) {
      const key = this.#string();
      put(map, key, this.value() as Value);
    }
    return Object.freeze(map);
  }

  /** Assigning the keys in the template's order gives each record the template's hidden class. */
  #record(layout: number): MapSnapshot {
    let keys = this.#layouts[layout]?.[0];
    if (keys === undefined) {
      keys = [...(this.value() as readonly string[])];
      this.#layouts.push([keys, Object.fromEntries(keys.map((key) => [key, null]))]);
    }
    const record: Record<string, Value> = {};
    for (const key of keys) put(record, key, this.value() as Value);
    return Object.freeze(record);
  }

  #tree(count: number): TreeSnapshot {
    const nodes: [id: string, depth: number, data: MapSnapshot][] = [];
    for (let i = 0; i < count; i++) {
      nodes.push([this.#string(), this.value() as number, this.value() as MapSnapshot]);
    }
    /** What comes later in the tree, at each depth, last first. */
    const waiting: TreeNode[][] = [];
    for (const [id, depth, data] of nodes.reverse()) {
      const level = Math.min(depth, DEPTH_MAX);
      // Leaves share no array, because `structuredClone` would share it in the copy too.
      let children: readonly TreeNode[] = Object.freeze([]);
      if (level < DEPTH_MAX) {
        const below = waiting[level + 1];
        if (below !== undefined && below.length > 0) children = Object.freeze(below.reverse());
        waiting[level + 1] = [];
      }
      (waiting[level] ??= []).push(this.grow(id, data, children));
    }
    return Object.freeze(waiting[0]?.reverse() ?? []);
  }
}

/** Sets a property; assigning to `__proto__` would set the prototype. */
export function put(object: Record<string, Value>, key: string, value: Value): void {
  if (key === "__proto__") Object.defineProperty(object, key, { value, enumerable: true });
  else object[key] = value;
}
