/** ProseMirror content as a flat list of tokens. Unlike nodes, tokens can be replaced one by one, even if a node is left unbalanced meanwhile. */
import { Fragment, Slice } from "prosemirror-model";
import type { Node } from "prosemirror-model";

import { isLine } from "../prosemirror/codec.js";

/** The start or end of a block, or an atom: one code point, an inline node or a leaf block. */
export interface Token {
  readonly kind: "open" | "close" | "atom";
  readonly node: Node;
  /** The code point, for a token of a text node. */
  readonly text?: string;
}

/** How many positions a token takes. */
export const widthOf = ({ kind, node, text }: Token): number => text?.length ?? (kind === "atom" ? node.nodeSize : 1);

/** Whether a token is stored as the terminator of a line. */
export const endsLine = ({ kind, node }: Token): boolean => kind !== "open" && node.isBlock && isLine(node);

/** Whether two tokens differ at most in their inline marks. */
export function hasSameContent(a: Token, b: Token): boolean {
  if (a.kind !== b.kind || a.text !== b.text) return false;
  if (a.kind === "close" || a.text !== undefined) return true;
  if (a.node.isBlock) return a.node.sameMarkup(b.node);
  return a.node.hasMarkup(b.node.type, b.node.attrs, a.node.marks) && a.node.content.eq(b.node.content);
}

export function tokensOf({ content, openStart, openEnd }: Slice, tokens: Token[] = []): Token[] {
  content.forEach((node, _, index) => {
    if (node.isText) for (const text of node.text!) tokens.push({ kind: "atom", node, text });
    else if (node.isInline || node.isLeaf) tokens.push({ kind: "atom", node });
    else {
      const [start, end] = [index === 0 ? openStart : 0, index === content.childCount - 1 ? openEnd : 0];
      if (start <= 0) tokens.push({ kind: "open", node });
      tokensOf(new Slice(node.content, start - 1, end - 1), tokens);
      if (end <= 0) tokens.push({ kind: "close", node });
    }
  });
  return tokens;
}

/** The inverse of {@link tokensOf}. It does not check the schema. */
export function sliceOf(tokens: readonly Token[]): Slice {
  const outer: [node: Node, siblings: Node[]][] = [];
  let [children, openStart, run] = [[] as Node[], 0, ""];
  const close = (unopened?: Node): void => {
    const [node = unopened!, siblings = []] = outer.pop() ?? [];
    siblings.push(node.copy(Fragment.fromArray(children)));
    children = siblings;
  };
  tokens.forEach(({ kind, node, text }, i) => {
    if (text !== undefined) {
      run += text;
      if (tokens[i + 1]?.node === node) return;
      children.push(node.type.schema.text(run, node.marks));
      run = "";
    } else if (kind === "atom") children.push(node);
    else if (kind === "open") {
      outer.push([node, children]);
      children = [];
    } else {
      if (outer.length === 0) openStart += 1;
      close(node);
    }
  });
  const openEnd = outer.length;
  while (outer.length > 0) close();
  return new Slice(Fragment.fromArray(children), openStart, openEnd);
}
