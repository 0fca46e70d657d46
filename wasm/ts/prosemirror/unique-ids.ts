/**
 * Derives the `id` attributes that a page lacks or repeats, for BlockNote and for Tiptap's UniqueID. A script can leave one out, and two concurrent
 * splits of a block can repeat one. Every editor derives the same IDs, so none has to store them.
 */
import type { NodeType } from "prosemirror-model";
import type { EditorState } from "prosemirror-state";

import { keyByLine } from "./blocks.js";
import type { Block } from "./blocks.js";
import type { Page } from "./page.js";
import { showIn } from "./show.js";

const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/;

export const hasId = ({ isBlock, spec }: NodeType): boolean => isBlock && spec.attrs?.["id"]?.default === null;

export class UniqueIds {
  /** An ID that the editor's plugins have given a node of each type. An attribute that none fills in is the app's own data. */
  private readonly samples = new Map<NodeType, unknown>();

  constructor(private readonly page: Page) {}

  /** The IDs to display in place of the stored ones. A missing ID is left to a plugin that generates something other than UUIDs. */
  derive(state: EditorState): Map<Block, string> {
    const { blocks, schema, text } = this.page;
    const derived = new Map<Block, string>();
    if (text.length === 0 || !Object.values(schema.nodes).some(hasId)) return derived;
    const seen = new Set<unknown>();
    const lacking = blocks.all.filter(
      ({ node: { type, attrs } }) => hasId(type) && (attrs["id"] === null || seen.size === seen.add(attrs["id"]).size),
    );
    for (const block of lacking) {
      const sample = this.sample(block, state);
      if (typeof sample !== "string" || (block.node.attrs["id"] === null && !UUID.test(sample))) continue;
      let id = uuidOf(keyByLine(block));
      while (seen.size === seen.add(id).size) id = uuidOf(id);
      derived.set(block, id);
    }
    return derived;
  }

  private sample({ node, pos }: Block, state: EditorState): unknown {
    if (!this.samples.has(node.type)) {
      const trial = showIn(state.tr, this.page.doc).setNodeMarkup(pos, undefined, { ...node.attrs, id: null });
      const { doc } = state.apply(trial.setMeta("addToHistory", false));
      this.samples.set(node.type, pos < doc.content.size ? doc.nodeAt(pos)?.attrs["id"] : undefined);
    }
    return this.samples.get(node.type);
  }
}

/** A hash in the form of a random UUID. */
function uuidOf(key: string): string {
  const hex = [1, 2, 3, 4].map((seed) => {
    let hash = Math.imul(seed, 0x9e3779b1);
    for (let i = 0; i <= key.length; i += 1) {
      hash = Math.imul(hash ^ key.charCodeAt(i), 0x85ebca6b);
      hash ^= hash >>> 15;
    }
    return (hash >>> 0).toString(16).padStart(8, "0");
  });
  return hex.join("").replace(/(.{8})(.{4}).(.{3}).(.{3})/, "$1-$2-4$3-8$4-");
}
