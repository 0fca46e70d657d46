/** Random edits of nested types in Yjs and in Driftwood. Every value and character is unique, so a test can follow each one. */
import * as Y from "yjs";

import type { Container, DeltaInsert, Doc } from "driftwood-sync";

import { dice } from "../dice.js";

/** Content with the kind of each container. */
export type Tree =
  | { map: Record<string, Tree> }
  | { list: Tree[] }
  | { text: [unknown, object][] }
  | { value: unknown };

const KEYS = ["a", "b", "c", "", "ü/😀"];
const MARKS = [
  { bold: true },
  { bold: null },
  { link: "x" },
  { link: { href: "y" } },
  { link: null },
  { italic: true, "comment:1": 1 },
];

const yRoots = (ydoc: Y.Doc): unknown[] => [ydoc.getMap("map"), ydoc.getArray("list"), ydoc.getText("text")];
const roots = (doc: Doc): Container[] => [doc.map("map"), doc.list("list"), doc.text("text")];
const isContainer = (item: unknown): item is Container => typeof Object(item).subscribe === "function";

function childrenOf(item: unknown): unknown[] {
  if (item instanceof Y.Map) return [...item.keys()].sort().map((key) => item.get(key));
  if (item instanceof Y.Array) return item.toArray();
  if (isContainer(item) && item.kind === "map") return item.entries().map(([, child]) => child);
  return isContainer(item) && item.kind === "list" ? Array.from({ length: item.length }, (_, i) => item.get(i)) : [];
}

const spell = (delta: DeltaInsert[]): [unknown, object][] =>
  delta.flatMap(({ insert, attributes = {} }) =>
    (typeof insert === "string" ? Array.from(insert) : [insert]).map((part): [unknown, object] => [part, attributes]),
  );

function treeOf(item: unknown): Tree {
  if (item instanceof Y.Text || (isContainer(item) && item.kind === "text")) return { text: spell(item.toDelta()) };
  if (item instanceof Y.Map || (isContainer(item) && item.kind === "map"))
    return { map: Object.fromEntries([...item.entries()].map(([key, child]) => [key, treeOf(child)])) };
  return item instanceof Y.Array || isContainer(item) ? { list: childrenOf(item).map(treeOf) } : { value: item };
}

export const contentOf = (doc: Doc | Y.Doc): Tree => ({
  list: (doc instanceof Y.Doc ? yRoots(doc) : roots(doc)).map(treeOf),
});

/** The values and characters in document order, each with the root and the keys that lead to it. */
export function tokensOf(tree: Tree, path = ""): string[] {
  if ("map" in tree)
    return Object.keys(tree.map)
      .sort()
      .flatMap((key) => tokensOf(tree.map[key]!, `${path}.${key}`));
  if ("list" in tree) return tree.list.flatMap((child, i) => tokensOf(child, path ? `${path}[]` : String(i)));
  return ("text" in tree ? tree.text.map(([part]) => part) : [tree.value]).map(
    (token) => `${path}=${JSON.stringify(token)}`,
  );
}

export class Author {
  readonly random: (n: number) => number;
  #count = 1000;

  constructor(seed: number) {
    this.random = dice(seed * 7919);
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.random(items.length)]!;
  }

  #value(): never {
    const n = this.#count++;
    return this.#pick([
      n,
      n + 0.5,
      `s${n}`,
      { deep: [null, true, {}], n },
      [n],
      Uint8Array.of(n >> 8, n & 255),
    ]) as never;
  }

  #word(): string {
    return String.fromCodePoint(
      ...Array.from({ length: 1 + this.random(5) }, () => (this.random(6) ? 0x4e00 : 0x20000) + this.#count++),
    );
  }

  #descend(from: readonly unknown[]): unknown {
    const item = this.#pick(from);
    const inner = childrenOf(item).filter((child) => child instanceof Y.AbstractType || isContainer(child));
    return inner.length > 0 && this.random(3) > 0 ? this.#descend(inner) : item;
  }

  #textEdit(delta: DeltaInsert[]): object[] {
    const widths = spell(delta).map(([part]) => (typeof part === "string" ? part.length : 1));
    const at = this.random(widths.length + 1);
    const [retain, length] = [widths.slice(0, at), widths.slice(at, at + 1 + this.random(5))].map((part) =>
      part.reduce((a, b) => a + b, 0),
    );
    const insertions = [
      { insert: this.#word() },
      { insert: this.#word(), attributes: { bold: true } },
      { insert: { embed: this.#count++ } },
    ];
    return [
      { retain },
      this.#pick(
        length
          ? [
              ...insertions,
              { delete: length },
              ...MARKS.slice(this.random(5))
                .slice(0, 2)
                .map((attributes) => ({ retain: length, attributes })),
            ]
          : insertions,
      ),
    ];
  }

  editYjs(ydoc: Y.Doc, edits: number): Y.Doc {
    for (let i = 0; i < edits; i += 1) {
      const [type, deletes] = [this.#descend(yRoots(ydoc)), this.random(5) === 0];
      const item = this.#pick([this.#value(), this.#value(), new Y.Map(), new Y.Array(), new Y.Text()]);
      if (type instanceof Y.Text) type.applyDelta(this.#textEdit(type.toDelta()));
      else if (type instanceof Y.Map && deletes) type.delete(this.#pick(KEYS));
      else if (type instanceof Y.Map) type.set(this.#pick(KEYS), item);
      else if (type instanceof Y.Array && deletes && type.length > 0) type.delete(this.random(type.length));
      else if (type instanceof Y.Array) type.insert(this.random(type.length + 1), [item]);
    }
    return ydoc;
  }

  editDriftwood(doc: Doc, edits: number, erases = true): void {
    for (let i = 0; i < edits; i += 1) {
      const [container, removal] = [
        this.#descend(roots(doc)) as Container,
        this.#pick(["delete", erases ? "erase" : "delete", undefined, undefined, undefined] as const),
      ];
      if (container.kind === "text") container.applyDelta(this.#textEdit(container.toDelta()));
      else if (container.kind === "map" && removal) container[removal](this.#pick(KEYS));
      else if (container.kind === "map") container.set(this.#pick(KEYS), this.#value());
      else if (container.kind === "list" && removal && container.length > 0)
        container[removal](this.random(container.length));
      else if (container.kind === "list") container.insert(this.random(container.length + 1), this.#value());
    }
  }

  /** A document that three clients have edited, two of them concurrently. */
  history(): Y.Doc {
    const [first, second, third] = [10, 20, 30].map((clientID) =>
      Object.assign(new Y.Doc({ gc: this.random(4) > 0 }), { clientID }),
    ) as [Y.Doc, Y.Doc, Y.Doc];
    const base = Y.encodeStateAsUpdate(this.editYjs(first, 10 + this.random(40)));
    for (const other of [second, third]) {
      Y.applyUpdate(other, base);
      Y.applyUpdate(first, Y.encodeStateAsUpdate(this.editYjs(other, this.random(15))));
    }
    return first;
  }
}
