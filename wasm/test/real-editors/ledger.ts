/** Follows the words through a history of several editors, and says which are lost, doubled or back at its end. */
import type { Node } from "prosemirror-model";

import { WORD } from "./actions.js";
import type { User } from "./user.js";

/** The anomalies of docs/editors/page-model.md that lose, double or bring back a word. */
export type Anomaly =
  | "deleted with its row or column"
  | "missing from a restored row or column"
  | "doubled by an undone deletion"
  | "back through another user's undo"
  | "back with a block that was deleted while it moved"
  | "back through a concurrent rewrite";

/** A step that deleted a word or stored it again. A rewrite is a copy without a link. */
interface Change {
  readonly kind: "deletion" | "block deletion" | "undone deletion" | "move" | "undone move" | "rewrite";
  /** Whether it stored the word again without a link. */
  readonly isUnlinked: boolean;
  /** Whether it stored the word's whole line again. */
  readonly isWholeLine: boolean;
  /** The users who have received it. */
  readonly knownTo: Set<User>;
  /** The earlier changes that its author had not received. */
  readonly concurrent: readonly Change[];
}

interface History {
  readonly author: User;
  /** The users who deleted the word, and have not undone that. */
  readonly deleters: Set<User>;
  /** The users who have ever deleted it, and may therefore redo that. */
  readonly formerDeleters: Set<User>;
  /** The keys of the rows and columns that have held it. */
  readonly slots: Set<string>;
  /** The blocks from which it was deleted. */
  readonly formerBlocks: Set<string>;
  readonly changes: Change[];
  /** A paste into several cells puts its word into each. */
  readonly written: number;
}

interface Stored {
  readonly copies: Map<
    string,
    { readonly identity: string; readonly link: Link; readonly block: string; readonly slots: readonly string[] }[]
  >;
  /** The keys of all rows and columns. */
  readonly slots: Set<string>;
  readonly blocks: Set<string | undefined>;
}

type Link = readonly unknown[] | undefined;
type Descriptor = { ids?: string[]; more?: { slot?: string[] }[] } | undefined;

const wordsOf = (doc: Node): string[] => doc.textBetween(0, doc.content.size, " ").match(WORD) ?? [];
const countOf = (words: readonly string[], word: string): number => words.filter((other) => other === word).length;

function stored({ text }: User): Stored {
  const result: Stored = { copies: new Map(), slots: new Set(), blocks: new Set() };
  const links: Link[] = [];
  let [line, start] = ["", 0];
  const endLine = (descriptor: Descriptor): void => {
    // A moved row or column is known by its first key, so that its move does not count as a deletion.
    const slots =
      descriptor?.more?.flatMap(({ slot = [] }) => slot.map((key) => key.replace(/^.+?moved\d+x/, ""))) ?? [];
    for (const slot of slots) result.slots.add(slot);
    result.blocks.add(descriptor?.ids?.at(-1));
    for (const { 0: word, index } of line.matchAll(WORD)) {
      // A cursor is a flag byte, eight bytes of replica ID, and the sequence number as a varint.
      const bytes = atob(text.cursor(start + index, "right"));
      const copy = {
        identity: bytes.slice(1, bytes.charCodeAt(9) < 0x80 ? 10 : 11),
        link: links[start + index],
        block: descriptor?.ids?.at(-1) ?? "",
        slots,
      };
      result.copies.set(word, [...(result.copies.get(word) ?? []), copy]);
    }
    [line, start] = ["", start + line.length];
  };
  for (const { insert, attributes } of text.toDelta()) {
    line += typeof insert === "string" ? insert : "\ufffc";
    while (links.length < start + line.length) links.push(attributes?.["block:copy"] as Link);
    if (attributes?.["block"]) endLine(attributes["block"] as Descriptor);
  }
  endLine(undefined);
  return result;
}

export class Ledger {
  private readonly words = new Map<string, History>();
  /** For each row or column that was ever deleted, the users who have deleted it and have not undone that. */
  private readonly slotDeleters = new Map<string, Set<User>>();

  /** `author` wrote the words that the page starts with. */
  constructor(author: User) {
    this.record(author, () => "start");
  }

  /** Runs one user's step, which returns its description. */
  record(user: User, step: () => string): string {
    const [before, old] = [wordsOf(user.view.state.doc), stored(user)];
    const description = step();
    const [after, now] = [wordsOf(user.view.state.doc), stored(user)];
    const isUndo = /^(undo|redo)/.test(description);
    for (const slot of old.slots)
      if (!now.slots.has(slot)) this.slotDeleters.set(slot, (this.slotDeleters.get(slot) ?? new Set<User>()).add(user));
    for (const slot of now.slots) if (isUndo && !old.slots.has(slot)) this.slotDeleters.get(slot)?.delete(user);
    for (const word of after) {
      if (this.words.has(word)) continue;
      const written = description.startsWith("paste") ? countOf(after, word) : 1;
      this.words.set(word, {
        author: user,
        deleters: new Set(),
        formerDeleters: new Set(),
        slots: new Set(),
        formerBlocks: new Set(),
        changes: [],
        written,
      });
    }
    // A block that is only emptied keeps its line, and one that is joined keeps its words.
    const kept = new Set([
      ...now.blocks,
      ...after.flatMap((word) => old.copies.get(word) ?? []).map(({ block }) => block),
    ]);
    const isDeletedWhole = (block: string): boolean => old.blocks.has(block) && !kept.has(block);
    for (const [word, { author, deleters, formerDeleters, slots, formerBlocks, changes }] of this.words) {
      const [was, is] = [old.copies.get(word) ?? [], now.copies.get(word) ?? []];
      const growth = countOf(after, word) - countOf(before, word);
      // An undo must not remove the words of other users.
      if (growth < 0 && (!isUndo || author === user || formerDeleters.has(user)))
        for (const users of [deleters, formerDeleters]) users.add(user);
      if (growth > 0) deleters.delete(user);
      for (const copy of [...was, ...is]) for (const slot of copy.slots) slots.add(slot);
      const copy = is.find(({ identity }) => !was.some((other) => other.identity === identity));
      const add = (kind: Change["kind"]): unknown =>
        changes.push({
          kind,
          isUnlinked: copy !== undefined && !copy.link,
          isWholeLine: Boolean(copy?.link?.[4]),
          knownTo: new Set([user]),
          concurrent: changes.filter(({ knownTo }) => !knownTo.has(user)),
        });
      // A block that survives its deletion also has the words that were deleted from it before.
      if (was.length === 0 && [...formerBlocks].some(isDeletedWhole)) add("block deletion");
      if (growth < 0) for (const { block } of was) formerBlocks.add(block);
      if (growth < 0) add(was.some(({ block }) => isDeletedWhole(block)) ? "block deletion" : "deletion");
      else if (copy && isUndo) add(growth > 0 && formerDeleters.has(user) ? "undone deletion" : "undone move");
      else if (copy && was.length > 0) add(copy.link ? "move" : "rewrite");
    }
    return description;
  }

  /** Notes that two users have exchanged their changes. */
  recordSync(a: User, b: User): void {
    for (const { changes } of this.words.values())
      for (const { knownTo } of changes) if (knownTo.has(a) || knownTo.has(b)) knownTo.add(a).add(b);
  }

  /** The words that a page has too seldom or too often, each with the anomaly that explains it, if one does. */
  deviations(doc: Node): { problem: string; anomaly: Anomaly | undefined }[] {
    const shown = wordsOf(doc);
    return [...this.words].flatMap(([word, { written, deleters, slots, changes }]) => {
      const count = countOf(shown, word);
      const story = `(${changes.map(({ kind, isUnlinked, concurrent }) => `${kind}${isUnlinked ? " without a link" : ""}, concurrent with ${concurrent.length}`).join("; ")})`;
      if (count > written) return { problem: `${word} is doubled ${story}`, anomaly: causeOfDouble(changes) };
      if (deleters.size > 0)
        return count < written ? [] : { problem: `${word} is back ${story}`, anomaly: causeOfReturn(changes) };
      return count > 0 ? [] : { problem: `${word} is lost ${story}`, anomaly: this.causeOfLoss([...slots]) };
    });
  }

  private causeOfLoss(slots: readonly string[]): Anomaly | undefined {
    const deleters = slots.flatMap((slot) => this.slotDeleters.get(slot) ?? []);
    if (deleters.length === 0) return undefined;
    return deleters.some(({ size }) => size > 0)
      ? "deleted with its row or column"
      : "missing from a restored row or column";
  }
}

/** Whether two concurrent changes pass the two tests. */
const races = (
  changes: readonly Change[],
  first: (change: Change) => boolean,
  second: (change: Change) => boolean,
): boolean => changes.some((a) => a.concurrent.some((b) => (first(a) && second(b)) || (first(b) && second(a))));

const isDeletion = ({ kind }: Change): boolean => kind === "deletion" || kind === "block deletion";
const isRewrite = ({ kind }: Change): boolean => kind === "rewrite";

function causeOfDouble(changes: readonly Change[]): Anomaly | undefined {
  return changes.some(({ kind }) => kind === "undone deletion") && races(changes, isDeletion, () => true)
    ? "doubled by an undone deletion"
    : undefined;
}

function causeOfReturn(changes: readonly Change[]): Anomaly | undefined {
  if (
    races(
      changes,
      ({ kind }) => kind === "block deletion",
      ({ kind, isWholeLine }) => kind.endsWith("move") && isWholeLine,
    )
  )
    return "back with a block that was deleted while it moved";
  if (races(changes, isDeletion, isRewrite)) return "back through a concurrent rewrite";
  // An undone move must not bring back a word whose deletion its author has received.
  const isBack =
    changes.some(({ kind }) => kind === "undone deletion") ||
    races(changes, isDeletion, ({ kind }) => kind === "undone move");
  return isBack ? "back through another user's undo" : undefined;
}
