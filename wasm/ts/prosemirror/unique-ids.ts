/** Keeps the `id` attributes of BlockNote and of Tiptap's UniqueID unique after a merge. */
import type { NodeType } from "prosemirror-model";
import type { EditorState, Transaction } from "prosemirror-state";

export const hasId = ({ isBlock, spec }: NodeType): boolean => isBlock && spec.attrs?.["id"]?.default === null;

/**
 * Returns a transaction that gives a new ID to each block which repeats an earlier one's, as two concurrent splits of a block can cause.
 * The editor's plugins supply the IDs. An attribute that no plugin fills in is the app's own data, and stays as it is.
 */
export function renewRepeatedIds(state: EditorState, begin: () => Transaction): Transaction | undefined {
  if (!Object.values(state.schema.nodes).some(hasId)) return undefined;
  const seen = new Set<string>();
  const repeated: number[] = [];
  state.doc.descendants(({ type, attrs, inlineContent }, pos) => {
    const id: unknown = attrs["id"];
    if (typeof id === "string" && hasId(type) && seen.size === seen.add(id).size) repeated.push(pos);
    return !inlineContent;
  });
  if (repeated.length === 0) return undefined;
  const [trial, renewal] = [begin(), begin()];
  for (const pos of repeated) trial.setNodeMarkup(pos, undefined, { ...state.doc.nodeAt(pos)!.attrs, id: null });
  const { doc } = state.apply(trial);
  for (const pos of repeated) {
    const id: unknown = pos < doc.content.size ? doc.nodeAt(pos)?.attrs["id"] : undefined;
    if (typeof id === "string" && !seen.has(id)) renewal.setNodeAttribute(pos, "id", id);
  }
  return renewal.docChanged ? renewal : undefined;
}
