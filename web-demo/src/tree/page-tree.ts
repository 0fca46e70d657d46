/**
 * The order and nesting of the notes, in a movable tree whose nodes hold `{ note }`. Concurrent moves never duplicate
 * a node or form a cycle.
 *
 * A deleted note keeps its node, so that undo restores its place. Its children show one level up meanwhile.
 * A note from the CLI has no node until it is moved. Such notes follow the tree, newest first.
 */
import type { Doc, DocTree, TreeSnapshot } from "driftwood-sync";
import { asFields, asString } from "../content";

export interface TreeRow {
  /** The note's document name. */
  readonly id: string;
  /** The notes that contain this one, outermost first. */
  readonly ancestors: readonly string[];
}

export type Placement = "before" | "inside" | "after";

/** Each seeded node adds an entry to the version vector, so one move creates a bounded number of them. */
const SEEDS_PER_MOVE_MAX = 50;

export class PageTree {
  readonly #tree: DocTree;

  constructor(private readonly doc: Doc) {
    this.#tree = doc.tree("pages");
  }

  /** The listed notes, depth first. */
  rows(): TreeRow[] {
    return rowsOf({ notes: this.doc.map("notes").toJSON(), pages: this.#tree.toJSON() });
  }

  /** The notes that have a node, including deleted ones. */
  placed(): string[] {
    const visit = (nodes: TreeSnapshot): string[] =>
      nodes.flatMap(({ data, children }) => [asString(data["note"]), ...visit(children)]);
    return visit(this.#tree.toJSON()).filter((id) => id !== "");
  }

  add(id: string): void {
    this.#tree.data(this.#tree.create(null, 0)).set("note", id);
  }

  /** Moves a note with its children. Does nothing if the target is gone or inside the note. */
  move(id: string, placement: Placement, target: string): void {
    const rows = this.rows();
    const targetIndex = rows.findIndex((row) => row.id === target && canMove(id, row));
    if (targetIndex < 0) return;
    // The notes above the target need nodes too, or the target would jump ahead of them.
    for (const row of rows.slice(0, targetIndex + 1).slice(-SEEDS_PER_MOVE_MAX)) this.#nodeOf(row.id);

    const [node, targetNode] = [this.#nodeOf(id), this.#nodeOf(target)];
    if (placement === "inside") {
      this.#tree.move(node, targetNode);
    } else {
      const parent = this.#tree.parent(targetNode) ?? null;
      const siblings = this.#tree.children(parent).filter((sibling) => sibling !== node);
      this.#tree.move(node, parent, siblings.indexOf(targetNode) + (placement === "after" ? 1 : 0));
    }
  }

  /** Finds a note's node, or appends one. A seed gives the same node to every device that does this concurrently. */
  #nodeOf(id: string): string {
    const existing = findNode(this.#tree.toJSON(), id);
    if (existing !== undefined) return existing;
    this.doc.seed(`page ${id}`, (seed) => {
      const tree = seed.tree("pages");
      tree.data(tree.create()).set("note", id);
    });
    const node = findNode(this.#tree.toJSON(), id)!;
    this.#tree.move(node, null);
    return node;
  }
}

/** The listed notes in the content of a notebook, depth first. */
export function rowsOf({ notes, pages }: Readonly<Record<string, unknown>>): TreeRow[] {
  const remaining = new Map(Object.entries(asFields(notes)));
  const visit = (nodes: TreeSnapshot, ancestors: readonly string[]): TreeRow[] =>
    nodes.flatMap(({ data, children }) => {
      const id = asString(data["note"]);
      return remaining.delete(id)
        ? [{ id, ancestors }, ...visit(children, [...ancestors, id])]
        : visit(children, ancestors);
    });
  const placed = visit((Array.isArray(pages) ? pages : []) as TreeSnapshot, []);
  const unplaced = [...remaining].sort(
    ([a, aEntry], [b, bEntry]) => createdAt(bEntry) - createdAt(aEntry) || (a < b ? -1 : 1),
  );
  return [...placed, ...unplaced.map(([id]) => ({ id, ancestors: [] }))];
}

/** A note cannot move to itself or to one of its descendants. */
export function canMove(id: string, target: TreeRow): boolean {
  return target.id !== id && !target.ancestors.includes(id);
}

function findNode(nodes: TreeSnapshot, note: string): string | undefined {
  for (const { id, data, children } of nodes) {
    const found = data["note"] === note ? id : findNode(children, note);
    if (found !== undefined) return found;
  }
  return undefined;
}

function createdAt(entry: unknown): number {
  const { created } = asFields(entry);
  return typeof created === "number" ? created : 0;
}
