/** The shape of the demo's pages. Change this file to match your app. */
import type { DocSnapshot } from "driftwood-sync";
import { Schema } from "prosemirror-model";
import { schema as basic } from "prosemirror-schema-basic";
import { addListNodes } from "prosemirror-schema-list";

/** The start of every page's document name. */
export const PREFIX = "page-";

/** The name of the text that holds a page's content. */
export const TEXT = "page";

/** It must have the same nodes, marks and attributes as your editor's schema. */
export const schema = new Schema({
  nodes: addListNodes(basic.spec.nodes, "paragraph block*", "block")
    .update("image", { inline: true, group: "inline", attrs: { src: {}, alt: { default: "" } } })
    .remove("hard_break")
    .remove("horizontal_rule"),
  marks: basic.spec.marks,
});

/** A writer can store any value as the title. */
export function titleOf({ meta }: Partial<DocSnapshot>): string {
  const title = (meta as { title?: unknown } | undefined)?.title;
  return typeof title === "string" ? title : "";
}
