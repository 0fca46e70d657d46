/** Follows the words through a history of several editors, and says which are lost or doubled at its end. */
import type { Node } from "prosemirror-model";

import { WORD } from "./actions.js";
import type { User } from "./node.js";

/** The anomalies of docs/editors/page-model.md that lose or double a word. */
export type Anomaly = "typed in a deleted row or column" | "moved by two users, and split or joined" | "restored after a concurrent deletion or move";

/** A step that deleted a word or stored it again. */
interface Change {
  readonly kind: "deletion" | "undone deletion" | "move" | "undone move";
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
  readonly changes: Change[];
  /** Whether any user has split or joined a block while the word was in it. */
  wasRegrouped: boolean;
  /** A paste into several cells puts its word into each. */
  readonly written: number;
}

type Descriptor = { ids?: string[]; more?: { slot?: string[] }[] } | undefined;

const wordsOf = (doc: Node): string[] => doc.textBetween(0, doc.content.size, " ").match(WORD) ?? [];

/** The stored copies of each word, and the keys of all rows and columns. */
function stored({ text }: User): { copies: Map<string, { identity: string; block: string; slots: string[] }[]>; slots: Set<string> } {
  const result: ReturnType<typeof stored> = { copies: new Map(), slots: new Set() };
  let [line, start] = ["", 0];
  const endLine = (descriptor: Descriptor): void => {
    // A moved row or column is known by its first key, so that its move does not count as a deletion.
    const slots = descriptor?.more?.flatMap(({ slot = [] }) => slot.map((key) => key.replace(/^.+?moved\d+x/, ""))) ?? [];
    for (const slot of slots) result.slots.add(slot);
    for (const { 0: word, index } of line.matchAll(WORD)) {
      // A cursor is a flag byte, eight bytes of replica ID, and the sequence number as a varint.
      const bytes = atob(text.cursor(start + index, "right"));
      const copy = { identity: bytes.slice(1, bytes.charCodeAt(9) < 0x80 ? 10 : 11), block: descriptor?.ids?.at(-1) ?? "", slots };
      result.copies.set(word, [...(result.copies.get(word) ?? []), copy]);
    }
    [line, start] = ["", start + line.length];
  };
  for (const { insert, attributes } of text.toDelta()) {
    line += typeof insert === "string" ? insert : "\ufffc";
    if (attributes?.["block"]) endLine(attributes["block"] as Descriptor);
  }
  endLine(undefined);
  return result;
}

export class Ledger {
  private readonly words = new Map<string, History>();
  private readonly deletedSlots = new Set<string>();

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
    for (const slot of old.slots) if (!now.slots.has(slot)) this.deletedSlots.add(slot);
    for (const word of after) {
      if (this.words.has(word)) continue;
      const written = description.startsWith("paste") ? after.filter((other) => other === word).length : 1;
      this.words.set(word, { author: user, deleters: new Set(), formerDeleters: new Set(), slots: new Set(), changes: [], wasRegrouped: false, written });
    }
    /** The block of a word, and the words in it that the step neither wrote nor deleted. */
    const groupOf = ({ copies }: typeof old, word: string): string => {
      const block = copies.get(word)?.[0]!.block;
      return [block, ...before.filter((other) => after.includes(other) && copies.get(other)?.[0]!.block === block)].join();
    };
    for (const [word, history] of this.words) {
      const { author, deleters, formerDeleters, slots, changes } = history;
      const [was, is] = [old.copies.get(word) ?? [], now.copies.get(word) ?? []];
      const growth = after.filter((other) => other === word).length - before.filter((other) => other === word).length;
      // An undo must not remove the words of other users.
      if (growth < 0 && (!isUndo || author === user || formerDeleters.has(user))) for (const users of [deleters, formerDeleters]) users.add(user);
      if (growth > 0) deleters.delete(user);
      for (const copy of [...was, ...is]) for (const slot of copy.slots) slots.add(slot);
      const isCopied = is.some(({ identity }) => !was.some((other) => other.identity === identity));
      const add = (kind: Change["kind"]): unknown => changes.push({ kind, knownTo: new Set([user]), concurrent: changes.filter(({ knownTo }) => !knownTo.has(user)) });
      if (growth < 0) add("deletion");
      else if (isCopied && isUndo) add(growth > 0 && formerDeleters.has(user) ? "undone deletion" : "undone move");
      else if (isCopied && was.length > 0) add("move");
      history.wasRegrouped ||= was.length > 0 && is.length > 0 && groupOf(old, word) !== groupOf(now, word);
    }
    return description;
  }

  /** Lets two users exchange their changes. A word that its author's editor then carries into a moved block counts as moved. */
  async recordSync(a: User, b: User, sync: () => Promise<void>): Promise<void> {
    const old = new Map([a, b].map((user) => [user, stored(user).copies]));
    await sync();
    const now = stored(a).copies;
    for (const [word, { author, changes }] of this.words) {
      for (const { knownTo } of changes) if (knownTo.has(a) || knownTo.has(b)) knownTo.add(a).add(b);
      const [own, known] = [old.get(author)?.get(word) ?? [], [...old.values()].flatMap((copies) => copies.get(word) ?? [])];
      const isCarried = now.get(word)?.some(({ identity, block }) => own.some((copy) => copy.block === block) && !known.some((copy) => copy.identity === identity));
      if (isCarried) changes.push({ kind: "move", knownTo: new Set([a, b]), concurrent: changes.filter(({ knownTo }) => !knownTo.has(a)) });
    }
  }

  /** The words that a page has too seldom or too often, each with the anomaly that explains it, if one does. */
  deviations(doc: Node): { problem: string; anomaly: Anomaly | undefined }[] {
    const shown = wordsOf(doc);
    return [...this.words].flatMap(([word, history]) => {
      const count = shown.filter((other) => other === word).length;
      if (count > history.written) return { problem: `${word} is doubled`, anomaly: causeOfDouble(history) };
      if (count > 0 || history.deleters.size > 0) return [];
      const isInDeletedCell = [...history.slots].some((slot) => this.deletedSlots.has(slot));
      return { problem: `${word} is lost`, anomaly: isInDeletedCell ? ("typed in a deleted row or column" as const) : undefined };
    });
  }
}

function causeOfDouble({ changes, wasRegrouped }: History): Anomaly | undefined {
  const races = changes.flatMap((change) => change.concurrent.map((other) => [change.kind, other.kind]));
  const count = (wanted: Change["kind"]): number => changes.filter(({ kind }) => kind === wanted).length;
  const hasTwoMoves = races.some((kinds) => kinds.every((kind) => kind.endsWith("move")));
  if (hasTwoMoves && wasRegrouped) return "moved by two users, and split or joined";
  const isRestored = count("undone deletion") > 0 && races.some((kinds) => kinds.some((kind) => kind.endsWith("deletion")));
  return isRestored || (hasTwoMoves && count("undone move") > 1) ? "restored after a concurrent deletion or move" : undefined;
}
