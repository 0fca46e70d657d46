/**
 * Displays a suggestion. The editor holds one side of it as content, which is underlined or struck through, and the other side is a widget.
 * A widget's content goes through the schema's serializer, as the page's does.
 */
import { Fragment } from "prosemirror-model";
import type { Node } from "prosemirror-model";
import { Selection } from "prosemirror-state";
import type { Mappable } from "prosemirror-transform";
import { Decoration } from "prosemirror-view";

import { contentWidget } from "../../history/content-widget.js";
import { PILCROW, elementOf, styleOf } from "../../history/text-changes.js";
import type { Appearance } from "../../history/text-changes.js";
import { contentOf, differencesIn, summarize } from "./differences.js";
import type { Change, Draft } from "./draft.js";

/** How one suggestion is presented. */
export interface Label {
  readonly author: string;
  readonly colour: ((author: string) => string) | undefined;
  readonly title: (summary: string) => string;
}

export interface Spec {
  readonly suggestion: Change["key"];
  /** Equal for decorations that look the same. */
  readonly key: string;
}

/** The document that an editor holds, and the place in it of each position of a draft's page. */
export interface Displayed {
  readonly doc: Node;
  readonly map: Mappable;
}

/** Decorates one change of a draft. Without `displayed`, the editor holds the draft itself. */
export function decorate(draft: Draft, change: Change, label: Label, displayed?: Displayed): Decoration[] {
  const { page } = draft;
  const regions = draft.regions.filter((region) => region.change === change);
  const differences = regions.map((region) => differencesIn(page, draft.doc, region));
  const title = label.title(summarize(page, draft.doc, differences.flat()));
  const look = (kind: Parameters<typeof styleOf>[0]): Appearance => {
    const { nodeName, attributes } = styleOf(kind, title, label.author || undefined, label.colour);
    return { nodeName, attributes: { ...attributes, class: `driftwood-suggestion ${attributes.class}` } };
  };
  const spec: Spec = { suggestion: change.key, key: `${String(change.key)} ${title}` };
  const { doc } = displayed ?? draft;
  const isNameless = differences.flat().every(({ format }) => format === "");
  return regions.flatMap(({ isForward }, index) =>
    differences[index]!.flatMap(({ fromA, toA, fromB, toB, format }) => {
      const from = displayed?.map.map(fromA, fromA < toA ? 1 : -1) ?? fromB;
      const to = Math.max(from, displayed?.map.map(toA, -1) ?? toB);
      if (format !== undefined) return format || isNameless ? markFormat(doc, from, to, look("format"), spec) : [];
      if (displayed)
        return [
          ...markContent(doc, from, to, look("remove"), spec),
          ...widgets(to, piecesOf(draft.doc, fromB, toB), look("insert"), spec, 1),
        ];
      // A negative side puts the struck text before the caret.
      const side = fromB < toB || isForward ? -1 : 1;
      return [
        ...widgets(from, piecesOf(page, fromA, toA), look("remove"), spec, side),
        ...markContent(doc, from, to, look("insert"), spec),
      ];
    }),
  );
}

function markContent(doc: Node, from: number, to: number, look: Appearance, spec: Spec): Decoration[] {
  const decorations: Decoration[] = [];
  if (from === to) return decorations;
  doc.nodesBetween(from, to, (node, pos) => {
    const end = pos + node.nodeSize;
    if (node.isLeaf) decorations.push(Decoration.node(pos, end, { ...look.attributes }, spec));
    if (!node.inlineContent) return true;
    const [start, stop] = [Math.max(from, pos + 1), Math.min(to, end - 1)];
    if (start < stop)
      decorations.push(Decoration.inline(start, stop, { nodeName: look.nodeName, ...look.attributes }, spec));
    // Of a block that is covered whole, the text says enough.
    if (end <= to && (pos < from || start >= stop)) decorations.push(...widgets(end - 1, [PILCROW], look, spec, 1));
    return false;
  });
  return decorations;
}

/** Marks formatted text, or else the first textblock or leaf at a change of blocks. */
function markFormat(doc: Node, from: number, to: number, look: Appearance, spec: Spec): Decoration[] {
  const $from = doc.resolve(from);
  if ($from.parent.inlineContent && from < to && to <= $from.end())
    return [Decoration.inline(from, to, { ...look.attributes }, spec)];
  const near = Selection.near($from);
  const { $from: $near } = near;
  const [start, end] =
    $near.parent.inlineContent && $near.depth > 0 ? [$near.before(), $near.after()] : [near.from, near.to];
  return [Decoration.node(start, end, { ...look.attributes }, spec)];
}

type Piece = Node | Fragment | string;

/** A range as whole blocks if it consists of them, and otherwise as runs of inline content with a pilcrow for each end of a block. */
function piecesOf(doc: Node, from: number, to: number): Piece[] {
  if (!contentOf(doc, from, to)) return [];
  const { content, openStart, openEnd } = doc.slice(from, to);
  if (openStart === 0 && openEnd === 0 && content.firstChild!.isBlock) return [...content.content];
  const pieces: Piece[] = [];
  doc.nodesBetween(from, to, (node, pos) => {
    if (node.isLeaf) pieces.push(Fragment.from(node));
    if (!node.inlineContent) return true;
    const [start, stop] = [Math.max(0, from - pos - 1), Math.min(node.content.size, to - pos - 1)];
    if (start < stop) pieces.push(node.content.cut(start, stop));
    if (pos + node.nodeSize <= to) pieces.push(PILCROW);
    return false;
  });
  return pieces;
}

function widgets(at: number, pieces: readonly Piece[], look: Appearance, spec: Spec, side: number): Decoration[] {
  // The side also orders the widgets of one position. The key keeps a widget's element while its content stays the same.
  return pieces.map((piece, index) => {
    const options = {
      ...spec,
      side: side < 0 ? index - pieces.length : index + 1,
      key: JSON.stringify([spec.key, side, index, piece, look.nodeName]),
    };
    if (typeof piece !== "string") return contentWidget(at, piece, look, options);
    return Decoration.widget(at, (view) => elementOf(view.dom.ownerDocument, look, piece), { ...options, marks: [] });
  });
}
