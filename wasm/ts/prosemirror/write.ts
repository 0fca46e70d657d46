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
  return embed;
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
  const value = attrs === undefined ? true : typeof only === "object" || only === undefined ? attrs : only;
  if (!type.excludes(type)) {
    const said = JSON.stringify(attrs ?? {});
    return [`${type.name}:${said.length > NAME_MAX ? digest(said) : said}`, value];
  }
  return [type.name === BLOCK || type.name === VERBATIM ? `${type.name}:` : type.name, value];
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
  return said.length > 0 ? Object.fromEntries(said.sort()) : undefined;
}
