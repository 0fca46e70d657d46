/**
 * The nodes and marks of a rich-text page. Other writers can store any attribute value, so the schema decides what reaches
 * the DOM: links only to web and mail addresses, and pictures only from the page's own attachments.
 */
import { Schema } from "prosemirror-model";
import type { MarkSpec, NodeSpec } from "prosemirror-model";
import { schema as basic } from "prosemirror-schema-basic";
import { addListNodes } from "prosemirror-schema-list";
import { tableNodes } from "prosemirror-tables";
import type { CellAttributes } from "prosemirror-tables";
import { pictureRef } from "driftwood-sync/prosemirror";
import { reservedSpace } from "./picture-sizes";

export function isSafeLink(href: unknown): href is string {
  return typeof href === "string" && /^(https?:\/\/|mailto:)\S+$/i.test(href);
}

const link: MarkSpec = {
  ...basic.spec.marks.get("link"),
  toDOM: ({ attrs: { href } }) =>
    isSafeLink(href) ? ["a", { href, title: href, target: "_blank", rel: "noopener noreferrer" }, 0] : ["span", 0],
};

const image: NodeSpec = {
  inline: true,
  group: "inline",
  draggable: true,
  attrs: { src: { validate: requireAttachment }, alt: { default: "", validate: "string" } },
  parseDOM: [
    {
      tag: "img[src]",
      getAttrs: (img) =>
        pictureRef(img.getAttribute("src")) !== undefined && {
          src: img.getAttribute("src"),
          alt: img.getAttribute("alt") ?? "",
        },
    },
  ],
  toDOM: ({ attrs }) => ["img", { ...attrs, style: reservedSpace(attrs["src"]) }],
};

/** The page's title is its only first-level heading. */
const heading: NodeSpec = {
  ...basic.spec.nodes.get("heading"),
  toDOM: ({ attrs: { level } }) => [level > 2 ? "h3" : "h2", 0],
};

/** The browser's reading of a span is always a number. prosemirror-tables would add columns for an invalid span or a zero. */
const cellAttributes: Record<string, CellAttributes> = {
  colspan: { default: 1, validate: "number", getFromDOM: (cell) => (cell as HTMLTableCellElement).colSpan },
  rowspan: { default: 1, validate: "number", getFromDOM: (cell) => (cell as HTMLTableCellElement).rowSpan || 1 },
};

/** A picture from another server would tell that server who reads the page. */
function requireAttachment(src: unknown): void {
  if (pictureRef(src) === undefined) throw new RangeError("a picture must be an attachment");
}

type NodeName =
  | "paragraph"
  | "heading"
  | "blockquote"
  | "code_block"
  | "image"
  | "hard_break"
  | "bullet_list"
  | "ordered_list"
  | "list_item";

export const schema = new Schema<NodeName, "strong" | "em" | "code" | "link">({
  nodes: addListNodes(basic.spec.nodes, "paragraph block*", "block")
    .update("image", image)
    .update("heading", heading)
    .update("hard_break", { ...basic.spec.nodes.get("hard_break"), linebreakReplacement: true, leafText: () => "\n" })
    .append(tableNodes({ tableGroup: "block", cellContent: "block+", cellAttributes })),
  marks: basic.spec.marks.update("link", link),
});
