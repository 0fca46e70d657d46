// @vitest-environment happy-dom
/** Seeded random histories in Tiptap and BlockNote. `DRIFTWOOD_FULL_SCALE=1` runs 500 histories and 5,000 single-user commands in each. */
import type { Node } from "prosemirror-model";
import { describe, expect, test } from "vitest";

import { nodeOf } from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { BLOCKNOTE, HISTORY, TIPTAP, WORD, act, blockNotePage, tiptapPage, words, type Actions } from "./real-editors/actions.js";
import { blockNote, blockNotes, closeAll, sync, tiptap, tiptaps, uniqueIds, type User } from "./real-editors/node.js";
import { seedRandomness } from "./seeded.js";

const RUNS = Number(process.env["EDITOR_RUNS"] ?? (process.env["DRIFTWOOD_FULL_SCALE"] === "1" ? 500 : 10));
const FIRST_SEED = Number(process.env["EDITOR_SEED"] ?? 1);
const STEPS = 30;
/** The single-user test runs this many commands for every five runs. */
const COMMANDS = 50;

interface Kind {
  readonly actions: Actions<User>;
  /** Editors of one page. */
  bound(word: () => string, number: number): Promise<User[]>;
  /** An editor of the same page without the binding. */
  unbound(word: () => string): Promise<User>;
}

const KINDS: [string, Kind][] = [
  ["Tiptap", {
    actions: TIPTAP as Actions<User>,
    bound: (word, number) => tiptaps(tiptapPage(word), number, { extensions: [uniqueIds()], trailingNode: true }),
    async unbound(word) {
      const user = await tiptap({ extensions: [uniqueIds()], trailingNode: true, bound: false });
      user.editor.commands.setContent(tiptapPage(word));
      return user;
    },
  }],
  ["BlockNote", {
    actions: BLOCKNOTE as Actions<User>,
    bound: (word, number) => blockNotes(blockNotePage(word), number),
    async unbound(word) {
      const user = await blockNote({ bound: false });
      user.editor.replaceBlocks(user.editor.document, blockNotePage(word));
      return user;
    },
  }],
];

const withoutIds = (doc: Node): string => JSON.stringify(doc, (name, value: unknown) => (name === "id" ? undefined : value));

/** The displayed words, each with the text of its block and whether it is in a table. */
function placesOf({ view }: User): [word: string, place: { line: string; isInTable: boolean }][] {
  const places: ReturnType<typeof placesOf> = [];
  const visit = (node: Node, isInTable: boolean): void => {
    if (node.isTextblock) for (const word of node.textContent.match(WORD) ?? []) places.push([word, { line: node.textContent, isInTable }]);
    else node.forEach((child) => visit(child, isInTable || child.type.name === "table"));
  };
  visit(view.state.doc, false);
  return places;
}

/** For each word, the identities of its stored copies: the replica ID and the start of the sequence number of their first letter. */
function identitiesOf({ text }: User): Map<string, string[]> {
  const identities = new Map<string, string[]>();
  for (const { 0: word, index } of text.toString().matchAll(WORD)) {
    const bytes = atob(text.cursor(index, "right"));
    identities.set(word, [...(identities.get(word) ?? []), bytes.slice(1, bytes.charCodeAt(9) < 0x80 ? 10 : 11)]);
  }
  return identities;
}

/** Follows the words through a history, and says how often each may appear at its end. */
class Ledger {
  private readonly written = new Set<string>();
  private readonly deleted = new Set<string>();
  /** A paste into several cells puts its word into each. */
  private readonly pastedTwice = new Set<string>();
  private readonly inTable = new Set<string>();
  private readonly copies = new Map<string, { user: User; line: string | undefined }[]>();
  private hasDeletedCells = false;

  /** Runs one user's step, which returns its description. */
  record(user: User, step: () => string): string {
    const cellsOf = (): number => user.view.state.doc.toString().split(/tableCell|tableHeader/).length;
    const [before, stored, cells] = [new Map(placesOf(user)), identitiesOf(user), cellsOf()];
    const description = step();
    const after = new Map(placesOf(user));
    const isUndo = /^(undo|redo)/.test(description);
    this.hasDeletedCells ||= cellsOf() < cells;
    for (const word of before.keys()) if (!after.has(word)) this.deleted.add(word);
    const fresh = placesOf(user).map(([word]) => word).filter((word) => !this.written.has(word));
    for (const [i, word] of fresh.entries()) if (fresh.indexOf(word) < i && description.startsWith("paste")) this.pastedTwice.add(word);
    for (const [word, { isInTable }] of after) {
      this.written.add(word);
      if (isInTable) this.inTable.add(word);
    }
    for (const [word, identities] of identitiesOf(user)) {
      const isCopied = stored.has(word) && identities.some((identity) => !stored.get(word)!.includes(identity));
      if (isCopied) this.copies.set(word, [...(this.copies.get(word) ?? []), { user, line: isUndo ? undefined : before.get(word)?.line }]);
    }
    return description;
  }

  /** The words that are lost or doubled, apart from the anomalies that docs/editors/page-model.md lists. */
  violations(user: User): string[] {
    const shown = placesOf(user).map(([word]) => word);
    return [...this.written].flatMap((word) => {
      const count = shown.filter((other) => other === word).length;
      if (count === 1 || this.deleted.has(word) || (count > 1 && this.pastedTwice.has(word))) return [];
      // Deleting a row or column also deletes what is typed in it.
      if (count === 0) return this.hasDeletedCells && this.inTable.has(word) ? [] : `${word} is lost`;
      // Two users moved it in blocks that differed, or undid a move.
      const copies = this.copies.get(word) ?? [];
      return copies.some((a) => copies.some((b) => a.user !== b.user && (a.line === undefined || a.line !== b.line))) ? [] : `${word} is doubled`;
    });
  }
}

describe.each(KINDS)("%s", (_, { actions, bound, unbound }) => {
  test("three editors converge, equal a fresh read, keep IDs unique and hold every undeleted word once", async () => {
    const failures: string[] = [];
    for (let seed = FIRST_SEED; seed < FIRST_SEED + RUNS; seed += 1) {
      seedRandomness(seed);
      const source = { random: dice(seed), word: words() };
      const [users, ledger, log] = [await bound(source.word, 3), new Ledger(), [] as string[]];
      for (let step = 0; step < STEPS; step += 1) {
        const [who, other] = [source.random(3), source.random(9)];
        log.push(`${who}: ${ledger.record(users[who]!, () => act(users[who]!, { ...actions, ...HISTORY }, source))}`);
        await Promise.resolve();
        if (other >= 3 || other === who) continue;
        log.push(`sync ${who} and ${other}`);
        await sync(users[who]!, users[other]!);
      }
      await sync(...users);
      const ids: unknown[] = [];
      users[0]!.view.state.doc.descendants(({ attrs }) => void (attrs["id"] && ids.push(attrs["id"])));
      const problems = [
        ...users.flatMap(({ errors }) => errors),
        ...users.flatMap(({ view: { state } }, i) => (nodeOf(state.schema, users[0]!.text).eq(state.doc) ? [] : `editor ${i} differs from the stored page`)),
        ...(new Set(ids).size < ids.length ? ["an ID is repeated"] : []),
        ...ledger.violations(users[0]!),
      ];
      if (problems.length > 0) failures.push(`seed ${seed}: ${problems.join(", ")}\n${log.join("\n")}\n${users[0]!.view.state.doc.toString()}`);
      await closeAll();
    }
    expect(failures.join("\n\n")).toBe("");
  }, 30_000 * RUNS);

  test("one user gets the same page from every command with the binding as without it", async () => {
    for (let seed = FIRST_SEED; seed < FIRST_SEED + RUNS / 5; seed += 1) {
      seedRandomness(seed);
      const [own, reference] = [{ random: dice(seed), word: words() }, { random: dice(seed), word: words() }];
      const [[user], plain] = [await bound(own.word, 1), await unbound(reference.word)];
      for (let step = 0; step < COMMANDS; step += 1) {
        const context = `seed ${seed}, step ${step}: ${act(plain, actions, reference)}`;
        act(user!, actions, own);
        await Promise.resolve();
        const { doc, schema } = user!.view.state;
        expect([withoutIds(doc), user!.errors], context).toEqual([withoutIds(plain.view.state.doc), []]);
        expect(JSON.stringify(nodeOf(schema, user!.text)), context).toBe(JSON.stringify(doc));
      }
      await closeAll();
    }
  }, 30_000 * RUNS);
});
