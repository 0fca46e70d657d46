/** Seeded histories that are dense in moves. `DRIFTWOOD_FULL_SCALE=1` runs 300. */
import type { Node } from "prosemirror-model";
import { expect, test, vi } from "vitest";

import { open } from "driftwood-sync";
import { nodeOf } from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { p, schema } from "./intent/commands.js";
import {
  editor,
  editors,
  join,
  linesOf,
  move,
  redo,
  remove,
  removeBlock,
  split,
  sync,
  typeAfter,
  typeBefore,
  undo,
  type Editor,
} from "./page-moves/editor.js";
import { openPage } from "./pages.js";
import { seedRandomness } from "./seeded.js";

const RUNS = Number(process.env["MOVE_RUNS"] ?? (process.env["DRIFTWOOD_FULL_SCALE"] === "1" ? 300 : 10));
const FIRST_SEED = Number(process.env["MOVE_SEED"] ?? 1);
const STEPS = 30;
const MONTH_MS = 31 * 86_400_000;

const wordsOf = (doc: Node): string[] => linesOf(doc).match(/w\d+x /g) ?? [];

/** Makes a random edit, and describes it. */
function act(user: Editor, random: (n: number) => number, fresh: () => string): string {
  const { doc } = user.view.state;
  const words = wordsOf(doc);
  const [word, target, choice] = [words[random(Math.max(1, words.length))], random(doc.childCount + 1), random(16)];
  if (word === undefined) return "nothing";
  const startsBlock =
    doc.children.findIndex(({ textContent }) => textContent.includes(word)) > 0 &&
    doc.children.find(({ textContent }) => textContent.includes(word))!.textContent.startsWith(word);
  const [name, edit] =
    choice < 5
      ? [`move to ${target}`, move(word, target)]
      : choice < 7
        ? ["type after", typeAfter(word, fresh())]
        : choice < 9
          ? ["type before", typeBefore(word, fresh())]
          : choice < 10
            ? ["delete", remove(word)]
            : choice < 12
              ? startsBlock
                ? ["join", join(word)]
                : ["split", split(word)]
              : choice < 14
                ? ["undo", undo]
                : choice < 15 || doc.childCount < 4
                  ? ["redo", redo]
                  : ["delete the block", removeBlock(word)];
  edit(user);
  return `${name} ${word}`;
}

/** The page of a new replica that has collected all the tombstones that it can. */
async function collected({ doc: source }: Editor): Promise<Node> {
  const doc = await openPage();
  for (let month = 0; month < 3; month += 1) {
    vi.spyOn(Date, "now").mockReturnValue(Date.now() + MONTH_MS);
    doc.import(source.export({ since: doc.version() }));
    await Promise.resolve();
  }
  const page = nodeOf(schema, doc.text("page"));
  await doc.close();
  return page;
}

/** The seeds in which a revert has put a word or a line break in another place; see "Rare anomalies" in docs/internals/page-format.md. */
const inexactReverts = new Set<number>();
/** The seeds in which clients have separated a word from its space; see the same list. */
const strayWords = new Set<number>();

/** Remembers a page. The returned function merges later edits, deletes the whole text, and reverts after each of the two. */
async function reverting(source: Editor, seed: number): Promise<() => Promise<string[]>> {
  const doc = await open("page", { namespace: `journal ${Math.random()}`, storage: "memory", journal: true });
  const [text, read] = [doc.text("page"), (): Node => nodeOf(schema, doc.text("page"))];
  doc.import(source.doc.export());
  doc.journal.name("merged");
  const page = read();
  return async () => {
    const edits = {
      "later edits": () => doc.import(source.doc.export()),
      "a deletion": () => text.delete(0, text.length),
    };
    const problems = Object.entries(edits).flatMap(([name, edit]) => {
      edit();
      doc.revert("merged");
      const version = doc.version().join();
      doc.revert("merged");
      if (doc.version().join() !== version) return `a repeated revert after ${name} writes`;
      if (!read().eq(page)) inexactReverts.add(seed);
      return wordsOf(read()).sort().join() === wordsOf(page).sort().join()
        ? []
        : `a revert after ${name} gives ${linesOf(read())}, not ${linesOf(page)}`;
    });
    await doc.close();
    return problems;
  };
}

/** Returns what is wrong at the end of a history, and its steps. */
async function runHistory(seed: number): Promise<[problems: string[], log: string[]]> {
  seedRandomness(seed);
  let count = 0;
  const [random, fresh] = [dice(seed), (): string => `w${count++}x `];
  const users = await editors(
    [1, 2, 3, 4].map(() => p(fresh() + fresh())),
    3,
  );
  const [written, deleted, restored, log] = [
    new Map<string, Editor | undefined>(),
    new Set<string>(),
    new Set<string>(),
    [] as string[],
  ];
  for (const word of wordsOf(users[0].view.state.doc)) written.set(word, undefined);
  for (let step = 0; step < STEPS; step += 1) {
    const [who, other] = [random(3), random(9)];
    const user = users[who]!;
    const before = wordsOf(user.view.state.doc);
    const action = act(user, random, fresh);
    const after = wordsOf(user.view.state.doc);
    // An undo must not remove the words of other users.
    for (const word of before)
      if (!after.includes(word) && (action.startsWith("delete") || written.get(word) === user)) deleted.add(word);
    for (const word of after.filter((one) => !before.includes(one))) {
      if (written.has(word)) restored.add(word);
      else written.set(word, user);
    }
    log.push(`${who}: ${action}-> ${linesOf(user.view.state.doc)}`);
    await Promise.resolve();
    if (other >= 3 || other === who) continue;
    await sync(user, users[other]!);
    log.push(`sync ${who} and ${other} -> ${linesOf(user.view.state.doc)}`);
  }
  await sync(...users);
  const problems = problemsOf(users, written, deleted, restored);
  if (/x(?! )/.test(linesOf(users[0].view.state.doc))) strayWords.add(seed);
  if (!(await collected(users[0])).eq(nodeOf(schema, users[0].text)))
    problems.push("collecting tombstones changes the page");
  const revert = await reverting(users[0], seed);
  // Each of these edits first stores the page as it is displayed.
  for (const { view } of users.slice(0, 2)) view.dispatch(view.state.tr.insertText("!", 1));
  await sync(...users);
  problems.push(...(await revert()));
  return [
    [...problems, ...problemsOf(users, written, deleted, restored)],
    [...log, linesOf(users[0].view.state.doc)],
  ];
}

function problemsOf(
  users: readonly Editor[],
  written: ReadonlyMap<string, unknown>,
  deleted: ReadonlySet<string>,
  restored: ReadonlySet<string>,
): string[] {
  const page = nodeOf(schema, users[0]!.text);
  // A word can be carried to the other side of its space.
  const shown = (linesOf(page).match(/w\d+x/g) ?? []).map((word) => `${word} `);
  return [
    ...users.flatMap(({ errors, view }) =>
      view.state.doc.eq(page) ? errors : "an editor differs from the stored page",
    ),
    ...[...written.keys()].flatMap((word) => (shown.includes(word) || deleted.has(word) ? [] : `${word}is lost`)),
    // An undone deletion of words has no link.
    ...shown.flatMap((word, i) => (shown.indexOf(word) < i && !restored.has(word) ? `${word}is doubled` : [])),
  ];
}

async function expectNoProblems(): Promise<void> {
  const failures: string[] = [];
  // The first open document draws the client's ID, on which all replica IDs depend. It must be the same in every run, and for a seed that is replayed alone.
  seedRandomness(0);
  await editor();
  for (let seed = FIRST_SEED; seed < FIRST_SEED + RUNS; seed += 1) {
    const [problems, log] = await runHistory(seed).catch((error: Error): [string[], string[]] => [[error.stack!], []]);
    if (problems.length > 0) failures.push(`seed ${seed}: ${problems.join(", ")}\n${log.join("\n")}`);
  }
  expect(failures.join("\n\n")).toBe("");
}

test(
  "clients lose and double no word, collecting tombstones changes nothing, and a revert restores the page",
  async () => {
    await expectNoProblems();
    expect(inexactReverts.size, `seeds ${[...inexactReverts].join()}`).toBeLessThanOrEqual(Math.ceil(0.15 * RUNS));
    expect(strayWords.size, `seeds ${[...strayWords].join()}`).toBeLessThanOrEqual(Math.floor(RUNS / 300));
  },
  20_000 * RUNS,
);
