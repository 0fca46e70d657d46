/**
 * Reading, step 4: turns the tree into a document that is valid in the schema.
 *
 * The text may hold merged edits, plain text, or nodes of a newer schema. Whatever does not fit is displayed as closely as the schema
 * allows, and stays unchanged in the text.
 */
import { Fragment } from "prosemirror-model";
import type { ContentMatch, Node, NodeType, Schema } from "prosemirror-model";

import type { Origin } from "./blocks.js";
import { decodeBlock, decodeInline, fitInline, isLine, needsPlainType, plainType } from "./codec.js";
import type { Extent, Leaves } from "./leaves.js";
import { layOut, roleOf, spanOf } from "./tables.js";
import type { TreeNode } from "./tree.js";
import { hasId } from "./unique-ids.js";

export const inlineOf = (schema: Schema, { segments }: Pick<Extent, "segments">): Node[] =>
  segments.flatMap(({ pieces }) => pieces.map((piece) => decodeInline(schema, piece)));

/** Whether a container lacks the line that must come before its nested containers. */
function isHeadless({ stored, children }: TreeNode): boolean {
  const [type, first] = [stored?.type, children[0]?.stored?.type];
  if (!type || !first || roleOf(type) || type.contentMatch.matchType(first)) return false;
  return children.every((child) => !child.leaf && child.stored?.type?.contentMatch.matchType(type));
}

export class Renderer {
  readonly origins = new Map<Node, Origin>();
  private readonly plain: NodeType;

  constructor(
    private readonly schema: Schema,
    private readonly leaves: Pick<Leaves, "hidden" | "deleted">,
    /** The node that displayed a leaf last time, if the leaf is unchanged. */
    private readonly cached: (source: TreeNode) => Node | undefined,
  ) {
    this.plain = plainType(schema);
  }

  /** Fills the empty node `top` with the page. */
  render(top: Node, children: readonly TreeNode[]): Node {
    const nodes = this.nodes(children);
    return top.inlineContent
      ? nodes.reduce((doc, node) => this.join(doc, node), top)
      : top.copy(this.fit(top.type, nodes));
  }

  private track(node: Node, origin: Origin | undefined): Node {
    if (origin) this.origins.set(node, origin);
    return node;
  }

  private empty({ props }: TreeNode): Node | undefined {
    const node = decodeBlock(this.schema, props);
    if (roleOf(node?.type) !== "cell" || node!.attrs["colspan"] === spanOf(node!.attrs["colspan"])) return node;
    return decodeBlock(this.schema, { ...props, "@colspan": 1 });
  }

  /** Renders siblings. A list item that has only sub-items left passes them to the previous item, instead of getting an empty paragraph. */
  nodes(sources: readonly TreeNode[]): Node[] {
    const siblings: TreeNode[] = [];
    const add = (source: TreeNode): void => {
      const previous = siblings.at(-1);
      if (!isHeadless(source)) siblings.push(source);
      else if (previous && !previous.leaf && previous.stored?.type === source.stored!.type)
        previous.children = previous.children.concat(source.children);
      else for (const { children } of source.children) children.forEach(add);
    };
    sources.forEach(add);
    return siblings.flatMap((source) => this.node(source));
  }

  private node(source: TreeNode): Node | Node[] {
    if (source.leaf) return this.line(source, source.leaf);
    const node = this.empty(source);
    if (roleOf(node?.type) === "table") {
      layOut(source, this.leaves);
      if (source.children.length === 0) return [];
    }
    const children = this.nodes(source.children);
    if (!node || node.isLeaf || (node.inlineContent && children.length > 0)) return children;
    return this.track(node.copy(this.fit(node.type, children)), { source });
  }

  private line(source: TreeNode, extent: Extent): Node | Node[] {
    const origin = { source, extent };
    const cached = this.cached(source);
    // An editor may use one node object in several places, but an origin needs its own.
    if (cached && !this.origins.has(cached)) return this.track(cached, origin);
    const node = this.empty(source) ?? this.plain.create();
    const inline = inlineOf(this.schema, extent);
    const content = fitInline(node.type, inline);
    if (node.type.validContent(content) && !needsPlainType(node.type, inline))
      return this.track(node.copy(content), origin);
    const plain = this.plain.create(null, fitInline(this.plain, inline));
    if (!node.isLeaf || !extent.end) return this.track(plain, origin);
    // Text in the line of an atom is displayed before it.
    return [
      this.track(plain, { extent: { ...extent, end: undefined } }),
      this.track(node, { source, extent: { segments: [], end: extent.end } }),
    ];
  }

  /** Makes nodes valid content of `type` by filling, wrapping, unwrapping, converting or, as a last resort, joining them. */
  private fit(type: NodeType, children: readonly Node[]): Fragment {
    const fitted: Node[] = [];
    /** Nodes that cannot follow the last fitted node and go inside it. */
    let overflow: Node[] = [];
    const flush = (): void => {
      if (overflow.length === 0) return;
      const last = fitted.pop()!;
      fitted.push(this.track(last.copy(this.fit(last.type, [...last.children, ...overflow])), this.origins.get(last)));
      overflow = [];
    };
    let match = type.contentMatch;
    const put = (node: Node | undefined): boolean => {
      const filler = node && (match.matchType(node.type) ? Fragment.empty : match.fillBefore(Fragment.from(node)));
      if (!filler) return false;
      flush();
      fitted.push(
        ...filler.content,
        type.allowsMarks(node.marks)
          ? node
          : this.track(node.mark(type.allowedMarks(node.marks)), this.origins.get(node)),
      );
      match = match.matchFragment(filler)!.matchType(node.type)!;
      return true;
    };
    const converted = (child: Node): Node | undefined => {
      const { defaultType } = match;
      if (!defaultType?.isTextblock || !child.inlineContent) return undefined;
      return this.track(defaultType.create(null, fitInline(defaultType, child.children)), this.origins.get(child));
    };
    const place = (child: Node): void => {
      // A plain line takes the type that the schema requires here, such as a title.
      if (child.type === this.plain && !match.matchType(child.type) && put(converted(child))) return;
      if (put(child) || put(this.wrap(child, match))) return;
      const last = fitted.at(-1);
      if (!isLine(child)) {
        if (last?.type === child.type) overflow = overflow.concat(child.children);
        else child.forEach(place);
      } else if (!put(converted(child))) {
        if (last && !isLine(last)) overflow.push(child);
        else fitted.splice(-1, 1, last ? this.join(last, child) : child);
      }
    };
    children.forEach(place);
    flush();
    return Fragment.fromArray(fitted).append(match.fillBefore(Fragment.empty, true) ?? Fragment.empty);
  }

  private wrap(child: Node, match: ContentMatch): Node | undefined {
    const source = this.origins.get(child)?.source;
    // An editor would assign a missing ID, and so store leftover text as a block before an older client can carry it over.
    const attrsOf = (type: NodeType): Node["attrs"] | null =>
      source?.leaf?.isLeftover && hasId(type) ? { id: `${source.id}-${type.name}` } : null;
    return match
      .findWrapping(child.type)
      ?.reduceRight((inner, type) => type.create(attrsOf(type), this.fit(type, [inner])), child);
  }

  /** Displays two lines as one. The first terminator becomes a character of the text. */
  private join(first: Node, second: Node): Node {
    if (!isLine(second)) return second.children.reduce((node, child) => this.join(node, child), first);
    const { source, extent: a } = this.origins.get(first) ?? {};
    const b = this.origins.get(second)?.extent;
    if (!first.inlineContent || !b) return first;
    const newline = a?.end ? [{ line: a.end, from: a.end.length - 1, length: 1, pieces: [{ insert: "\n" }] }] : [];
    const extent = { segments: [...(a?.segments ?? []), ...newline, ...b.segments], end: b.end };
    return this.track(first.copy(fitInline(first.type, inlineOf(this.schema, extent))), { source, extent });
  }
}
