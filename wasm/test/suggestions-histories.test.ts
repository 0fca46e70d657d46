/** Random histories of three users who suggest, decide, edit, undo and restart, and whose pages and companions sync apart. */
import type { Node } from "prosemirror-model";
import { expect, test } from "vitest";

import { dice } from "./dice.js";
import { p, schema } from "./intent/commands.js";
import { editor, linesOf, move, redo, replace, typeAfter, undo } from "./page-moves/editor.js";
import { seedRandomness } from "./seeded.js";
import {
  type Change,
  inserting,
  pageOf,
  propose,
  sync,
  type User,
  users,
  withReview,
} from "./suggestions/reviewers.js";
import { closeLosingEdits } from "./teardown.js";

const HISTORIES = process.env["DRIFTWOOD_FULL_SCALE"] ? 1_000 : 40;
const STEPS = 30;

/** Every word is one letter and a number in brackets, and is written once. */
const WORD = /\[\w\d+\]/g;
const wordsOf = (page: Node): string[] => linesOf(page).match(WORD) ?? [];

async function checkHistory(seed: number): Promise<void> {
  seedRandomness(seed);
  const [random, log] = [dice(seed), [] as string[]];
  const pick = <T>(items: readonly T[]): T | undefined => items[random(items.length || 1)];
  let count = 0;
  const fresh = (letter: string): string => `[${letter}${count++}]`;
  const team: User[] = await users(...Array.from({ length: 4 }, () => p(`${fresh("o")} ${fresh("o")} ${fresh("o")}`)));
  /** The words that a user has brought into the page, and those that a user has taken out. */
  const [written, removed] = [new Set(wordsOf(pageOf(team[0]!))), new Set<string>()];
  /** How often an undo or a redo has brought each word back. Concurrent ones each write their own copy. */
  const restored = new Map<string, number>();
  const [accepted, rejected] = [new Set<string>(), new Set<string>()];

  const ACTIONS: Record<string, (user: User, word: string) => unknown> = {
    propose(user, word) {
      const added = fresh("s");
      const changes: (Change | string)[] = [
        added,
        added,
        "",
        inserting(added),
        (tr, _, to) => tr.insert(to, schema.text(added)).split(to),
        (tr, from) => tr.insert(tr.doc.resolve(from).after(), p(added)),
      ];
      const kind = random(changes.length);
      return `${kind} ${propose(user, word, changes[kind]!).text}`;
    },
    accept({ review }) {
      const suggestion = pick(review.all.filter(({ state }) => state === "open"));
      if (!suggestion) return undefined;
      review.accept(suggestion);
      accepted.add(suggestion.id);
      return suggestion.text;
    },
    reject({ review }) {
      const suggestion = pick(review.all.filter(({ state }) => state === "open" || state === "outdated"));
      if (!suggestion) return undefined;
      review.reject(suggestion);
      rejected.add(suggestion.id);
      return suggestion.text;
    },
    type: (user, word) => typeAfter(word, fresh("t"))(user),
    replace: (user, word) => replace(word, fresh("t"))(user),
    move: (user, word) => move(word, random(6))(user),
    undo,
    redo,
  };
  const STEP_NAMES =
    "propose propose propose accept accept accept accept accept reject type replace move undo undo redo page page companion companion companion companion restart".split(
      " ",
    );

  for (let step = 0; step < STEPS; step += 1) {
    const [index, name] = [random(3), pick(STEP_NAMES)!];
    const [user, otherIndex] = [team[index]!, (index + 1 + random(2)) % 3];
    const other = team[otherIndex]!;
    let detail: unknown = otherIndex;
    if (name === "page") user.doc.import(other.doc.export({ since: user.doc.version() }));
    else if (name === "companion") user.review.companion.import(other.review.companion.export());
    else if (name === "restart") {
      // The page syncs before its review opens.
      const reopened = await editor();
      for (const { doc } of [user, other]) reopened.doc.import(doc.export());
      team[index] = await withReview(reopened);
      team[index].review.companion.import(user.review.companion.export());
      await closeLosingEdits(user.doc);
    } else {
      const before = wordsOf(pageOf(user));
      const word = pick(before);
      if (word === undefined) continue;
      detail = `${word} ${String(ACTIONS[name]!(user, word))}`;
      const after = wordsOf(pageOf(user));
      for (const one of before) if (!after.includes(one)) removed.add(one);
      for (const one of after.filter((it) => !before.includes(it))) {
        written.add(one);
        if (name.endsWith("do")) restored.set(one, (restored.get(one) ?? 0) + 1);
      }
    }
    await Promise.resolve();
    log.push(`${index} ${name} ${String(detail)}: ${linesOf(pageOf(team[index]!))}`);
  }
  await sync(...team);

  const page = pageOf(team[0]!);
  const [words, faults] = [wordsOf(page), team.flatMap(({ errors }) => errors)];
  const listOf = ({ review }: User): string => review.all.map(({ id, state }) => `${id} ${state}`).join();
  const newcomer = await editor();
  newcomer.doc.import(team[0]!.doc.export());
  const late = await withReview(newcomer);
  late.review.companion.import(team[0]!.review.companion.export());
  for (const user of [...team, late]) {
    if (!user.view.state.doc.eq(page) || !pageOf(user).eq(page)) faults.push("the pages differ");
    if (listOf(user) !== listOf(team[0]!)) faults.push("the states differ");
  }
  if (/[^ |]/.test(linesOf(page).replaceAll(WORD, ""))) faults.push("a word is broken");
  for (const word of written) {
    const copies = words.filter((one) => one === word).length;
    if (copies > Math.max(1, restored.get(word) ?? 0)) faults.push(`${word} is doubled`);
    if (copies === 0 && !removed.has(word)) faults.push(`${word} is lost`);
    if (copies > 0 && removed.has(word) && !restored.has(word) && word[1] === "s") faults.push(`${word} is back`);
  }
  for (const word of words) if (!written.has(word)) faults.push(`${word} was never accepted`);
  for (const { id, state } of late.review.all) {
    const expected = accepted.has(id) ? "accepted" : rejected.has(id) ? "rejected" : undefined;
    if (expected ? state !== expected : !["open", "outdated"].includes(state)) faults.push(`a suggestion is ${state}`);
  }
  for (const { doc } of [...team, late]) await closeLosingEdits(doc);
  expect(faults, [`seed ${seed}`, ...log, linesOf(page)].join("\n")).toEqual([]);
}

test(`${HISTORIES} histories converge, with every word once`, { timeout: 1_200_000 }, async () => {
  for (let seed = 1; seed <= HISTORIES; seed += 1) await checkHistory(seed);
});
