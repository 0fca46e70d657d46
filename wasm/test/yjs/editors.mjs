/** The editors of an app that switches from Yjs. The migration script loads this as its pages module. */
import { BlockNoteEditor, BlockNoteSchema, createExtension, createInlineContentSpec } from "@blocknote/core";
import { CommentMark } from "@blocknote/core/comments";
import { getSchema, Mark, Node } from "@tiptap/core";
import { TableKit } from "@tiptap/extension-table";
import { StarterKit } from "@tiptap/starter-kit";

/** @param {string} name @param {string} tag @param {string[]} attributes */
const spec = (name, tag, attributes) => ({
  name,
  addAttributes: () => Object.fromEntries(attributes.map((attribute) => [attribute, { default: null }])),
  parseHTML: () => [{ tag }],
  renderHTML: ({ HTMLAttributes }) => [tag, HTMLAttributes],
});

export const extensions = [
  StarterKit.configure({ undoRedo: false }),
  TableKit,
  Node.create({ ...spec("mention", "cite", ["id", "title"]), group: "inline", inline: true, atom: true }),
  Node.create({ ...spec("image", "img", ["src", "alt"]), group: "block" }),
  Mark.create({ ...spec("comment", "mark", ["threadId"]), excludes: "" }),
];

const mention = createInlineContentSpec(
  { type: "mention", propSchema: { user: { default: "" } }, content: "none" },
  { render: () => ({ dom: document.createElement("cite") }) },
);

/** @param {import("prosemirror-state").Plugin[]} prosemirrorPlugins */
export const createBlockNote = (prosemirrorPlugins) =>
  BlockNoteEditor.create({
    schema: BlockNoteSchema.create().extend({ inlineContentSpecs: { mention } }),
    extensions: [createExtension(() => ({ key: "binding", prosemirrorPlugins, tiptapExtensions: [CommentMark] }))()],
    disableExtensions: ["history"],
  });

const pages = { default: getSchema(extensions), blocks: createBlockNote([]).pmSchema };
export const pagesOf = () => pages;
