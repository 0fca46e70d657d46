/**
 * How a ProseMirror document stands in a text: as its lines, in reading order.
 *
 * Each paragraph, heading, code block or rule is a line and ends in "\n". What it is stands in the mark `block` of that "\n", unless it is a
 * plain paragraph; so splitting a paragraph is typing one character, and whatever others type meanwhile stays where it was typed.
 * Lists, quotes and tables have no characters of their own: each line says what it is `in`, and `at` how many of those go on from the line
 * before. Other editors see a text with line ends where they should be.
 */
import type { Mark, Node, NodeType, Schema } from "prosemirror-model";

import type { Attributes, DeltaInsert, Value } from "../types.js";

/** The mark of a line's end. */
export const BLOCK = "block";
/** The mark of text in which a "\n" does not end the line: code. */
export const VERBATIM = "verbatim";
/** The mark of a line's end that has the names of the tables and rows around it, from the outside in. By its name it does not grow. */
export const TABLE = "block:table";
/** That of a cell which was added as its row was short. */
export const FILLER = "block:filler";
/** Those that are no marks of a schema. */
export const OWN_MARKS: readonly string[] = [BLOCK, VERBATIM, TABLE, FILLER];

/** Names of marks are not longer in a text, but for that of their type. */
const NAME_MAX = 300;

/** What a line is in: the type of a node and its attributes. */
export type Around = readonly [type: string] | readonly [type: string, attrs: Attributes];

/** What the mark {@link BLOCK} says. */
export type Block = {
  /** None for the plain type of the schema. */
  readonly type?: string;
  readonly attrs?: Attributes;
  /** From the outside in. */
  readonly in?: readonly Around[];
  /** How many of those around the line before are around this one too. */
  readonly at?: number;
};

/** A node in which there are no others that are lines. */
export interface Line {
  readonly leaf: Node;
  /** The "\n" at its end, with what the line is. */
  readonly end: DeltaInsert;
}

/** The line to which a path of children leads. */
export function lineOn(doc: Node, path: readonly number[]): Line {
  const around: Around[] = [];
  let [leaf, shared] = [doc, 0];
  for (const index of path) {
    if (leaf !== doc) around.push(aroundOf(leaf));
    if (index > 0) shared = around.length;
    leaf = leaf.child(index);
  }
  return { leaf, end: endOf(leaf, around, shared) };
}

/** The lines of some nodes that follow each other; `above` is around all of them, and `shared` of that around the line before as well. */
export function linesOf(nodes: readonly Node[], above: readonly Around[] = [], shared = 0): Line[] {
  const lines: Line[] = [];
  const add = (node: Node, around: readonly Around[]): void => {
    if (isLeaf(node)) {
      lines.push({ leaf: node, end: endOf(node, around, shared) });
      shared = around.length;
      return;
    }
    const inside = [...around, aroundOf(node)];
    node.forEach((child) => add(child, inside));
    shared = Math.min(shared, around.length);
  };
  for (const node of nodes) add(node, above);
  return lines;
}

/** What a node says of the lines in it. */
export function aroundOf(node: Node): Around {
  const attrs = attrsOf(node);
  return attrs ? [node.type.name, attrs] : [node.type.name];
}

/** The nodes in a node. */
export function childrenOf(node: Node): readonly Node[] {
  return node.content.content;
}

/** Whether a block is one line: its content is text, or nothing. */
export function isLeaf(node: Node): boolean {
  return node.inlineContent || node.childCount === 0;
}

/** Whether nodes of a type have names. */
export const isNamed = (type: NodeType | undefined): boolean => ["table", "row"].includes(type?.spec["tableRole"] as string);

/** A string that is the same for equal values. Those of a text may have a `bigint`, which JSON has not. */
export function keyOf(value: unknown): string {
  try {
    return JSON.stringify(value);
  } catch {
    return JSON.stringify(value, (_, part: unknown) => (typeof part === "bigint" ? `${part}n` : part));
  }
}

export const isSame = (a: unknown, b: unknown): boolean => keyOf(a) === keyOf(b);

/** What a line is that says nothing of itself. */
export function plainType(schema: Schema): NodeType {
  const type = schema.nodes["paragraph"] ?? Object.values(schema.nodes).find(({ isTextblock }) => isTextblock);
  if (type === undefined) throw new RangeError("the schema has no node for text");
  return type;
}

/** What a line is in the text. */
export function piecesOf({ leaf, end }: Line): DeltaInsert[] {
  const isVerbatim = leaf.type.whitespace === "pre" || leaf.textContent.includes("\n");
  const pieces: DeltaInsert[] = [];
  leaf.forEach((node) => {
    const marks = Object.fromEntries(node.marks.map(nameOf));
    if (isVerbatim) marks[VERBATIM] = true;
    pieces.push(piece(node.isText ? node.text! : embedOf(node), marks));
  });
  return [...pieces, end];
}

function embedOf(node: Node): { [key: string]: Value } {
  const { marks: _, ...embed } = node.toJSON() as { [key: string]: Value };
  return asValue(embed) as typeof embed;
}

/** Editors leave `undefined` in what they say, which texts do not take: BlockNote for the widths of cells that were merged. */
function asValue(value: unknown): Value {
  if (Array.isArray(value)) return Array.from(value, asValue);
  if (value?.constructor !== Object) return (value ?? null) as Value;
  const said = Object.entries(value).filter(([, part]) => part !== undefined);
  return Object.fromEntries(said.map(([name, part]) => [name, asValue(part)]));
}

function endOf(leaf: Node, around: readonly Around[], at: number): DeltaInsert {
  const attrs = attrsOf(leaf);
  // In the order in which texts have them, so that what is the same reads the same.
  const block = {
    ...(at > 0 && { at }),
    ...(attrs && { attrs }),
    ...(around.length > 0 && { in: around }),
    ...(leaf.type === plainType(leaf.type.schema) ? {} : { type: leaf.type.name }),
  };
  return piece("\n", Object.keys(block).length > 0 ? { [BLOCK]: block } : {});
}

function piece(insert: DeltaInsert["insert"], attributes: Attributes): DeltaInsert {
  return Object.keys(attributes).length > 0 ? { insert, attributes } : { insert };
}

/**
 * A mark as texts have them. One attribute stands for itself, as in `{ link: "https://…" }`; several marks of one type, where they may lie on
 * each other, have names of their own.
 */
function nameOf(mark: Mark): [name: string, value: Value] {
  const { type } = mark;
  const attrs = attrsOf(mark);
  const [first] = Object.keys(type.spec.attrs ?? {});
  const only = attrs && Object.keys(attrs).length === 1 ? attrs[first!] : undefined;
  // `true` would be taken for the first attribute.
  const value = attrs === undefined ? first === undefined || {} : typeof only === "object" || only === undefined ? attrs : only;
  if (!type.excludes(type)) {
    const said = keyOf(attrs ?? {});
    return [`${type.name}:${said.length > NAME_MAX ? digest(said) : said}`, value];
  }
  return [OWN_MARKS.includes(type.name) ? `${type.name}:` : type.name, value];
}

/** A number for some text, with which no other is likely to lie on the same letters. */
function digest(text: string): number {
  let digest = 0;
  for (let i = 0; i < text.length; i += 1) digest = (Math.imul(digest, 31) + text.charCodeAt(i)) >>> 0;
  return digest;
}

/** The attributes, but for those that are `null` as always. */
function attrsOf({ type, attrs }: Node | Mark): Attributes | undefined {
  const said = Object.entries(attrs as Attributes).filter(
    ([name, value]) => value !== undefined && (value !== null || type.spec.attrs?.[name]?.default !== null),
  );
  return said.length > 0 ? (asValue(Object.fromEntries(said.sort())) as Attributes) : undefined;
}
