// @vitest-environment happy-dom
/** Seeded random histories in Tiptap and BlockNote. `DRIFTWOOD_FULL_SCALE=1` runs 500 histories and 5,000 single-user commands in each. */
import type { Node } from "prosemirror-model";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";

import { nodeOf } from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import {
  BLOCKNOTE,
  HISTORY,
  TIPTAP,
  act,
  blockNotePage,
  tiptapPage,
  words,
  type Actions,
} from "./real-editors/actions.js";
import { Ledger, type Anomaly } from "./real-editors/ledger.js";
import {
  blockNote,
  blockNotes,
  closeAll,
  displays,
  sync,
  tiptap,
  tiptaps,
  uniqueIds,
  type User,
} from "./real-editors/node.js";
import { seedRandomness } from "./seeded.js";

const RUNS = Number(process.env["EDITOR_RUNS"] ?? (process.env["DRIFTWOOD_FULL_SCALE"] === "1" ? 500 : 15));
/** How many of the first 15 histories, and of the first 500, show each documented anomaly. No history may show another. */
const CEILINGS: Record<string, Partial<Record<Anomaly, [of15: number, of500: number]>>> = {
  Tiptap: {
    "deleted with its row or column": [1, 20],
    "back through another user's undo": [1, 8],
    "back with a block that was deleted while it moved": [1, 28],
  },
  BlockNote: {
    "deleted with its row or column": [0, 22],
    "back through another user's undo": [0, 15],
    "back with a block that was deleted while it moved": [2, 56],
  },
};
const FIRST_SEED = Number(process.env["EDITOR_SEED"] ?? 1);
const STEPS = 30;
/** The single-user test runs this many commands for every five runs. */
const COMMANDS = 50;

interface Kind {
  readonly actions: Actions<User>;
  /** Editors of one page. */
  readonly bound: (word: () => string, number: number) => Promise<User[]>;
  /** An editor of the same page without the binding. */
  readonly unbound: (word: () => string) => Promise<User>;
}

const KINDS: [string, Kind][] = [
  [
    "Tiptap",
    {
      actions: TIPTAP as Actions<User>,
      bound: (word, number) => tiptaps(tiptapPage(word), number, { extensions: [uniqueIds()], trailingNode: true }),
      async unbound(word) {
        const user = await tiptap({ extensions: [uniqueIds()], trailingNode: true, bound: false });
        user.editor.commands.setContent(tiptapPage(word));
        return user;
      },
    },
  ],
  [
    "BlockNote",
    {
      actions: BLOCKNOTE as Actions<User>,
      bound: (word, number) => blockNotes(blockNotePage(word), number),
      async unbound(word) {
        const user = await blockNote({ bound: false });
        user.editor.replaceBlocks(user.editor.document, blockNotePage(word));
        return user;
      },
    },
  ],
];

/** An editor stores what has followed a move after a delay. The seed decides when that has passed. */
const longTimers: (() => void)[] = [];
const cleared = new WeakSet<object>();
const { setTimeout: realTimeout, clearTimeout: realClear } = globalThis;
beforeEach(() => {
  vi.stubGlobal("setTimeout", (run: () => void, ms = 0) => {
    if (run.name !== "settlePage") return realTimeout(run, ms);
    const timer = realTimeout(() => undefined, ms);
    longTimers.push(() => cleared.has(timer) || run());
    return timer;
  });
  vi.stubGlobal("clearTimeout", (timer?: NodeJS.Timeout) => {
    if (timer instanceof Object) cleared.add(timer);
    realClear(timer);
  });
});
afterEach(() => void vi.unstubAllGlobals());

const withoutIds = (doc: Node): string =>
  JSON.stringify(doc, (name, value: unknown) => (name === "id" ? undefined : value));

/** Leaves out an empty last paragraph, which may be the editor's own. */
function idsIn(doc: Node): unknown[] {
  const ids: unknown[] = [];
  doc.descendants(({ attrs }, pos) => {
    if (attrs["id"] && pos < doc.content.size - 2) ids.push(attrs["id"]);
  });
  return ids;
}

/** Runs one history. Returns what is wrong at its end, the documented anomalies that it shows, and its steps. */
async function runHistory(
  { actions, bound }: Kind,
  seed: number,
): Promise<{ problems: string[]; anomalies: Set<Anomaly>; log: string[] }> {
  const source = { random: dice(seed), word: words() };
  longTimers.length = 0;
  const users = await bound(source.word, 3);
  const [ledger, log] = [new Ledger(users[0]!), [] as string[]];
  const [closing, waiting] = [dice(seed + 0.5e6), dice(seed + 1e6)];
  for (let step = 0; step < STEPS; step += 1) {
    const [who, other] = [source.random(3), source.random(9)];
    await users[who]!.reopen();
    log.push(`${who}: ${ledger.record(users[who]!, () => act(users[who]!, { ...actions, ...HISTORY }, source))}`);
    await Promise.resolve();
    if (waiting(6) === 0) {
      log.push("some seconds pass");
      for (const run of longTimers.splice(0)) run();
    }
    if (closing(5) === 0) {
      log.push(`${who} closes the editor`);
      users[who]!.close();
    }
    if (other >= 3 || other === who) continue;
    log.push(`sync ${who} and ${other}`);
    await sync(users[who]!, users[other]!);
    ledger.recordSync(users[who]!, users[other]!);
  }
  await sync(...users);
  for (const user of users) await user.reopen();
  await sync(...users);
  const { doc } = users[0]!.view.state;
  const ids = idsIn(doc);
  const deviations = ledger.deviations(doc);
  const problems = [
    ...users.flatMap(({ errors }) => errors),
    ...users.flatMap(({ view: { state } }, i) =>
      displays(state.doc, nodeOf(state.schema, users[0]!.text)) ? [] : `editor ${i} differs from the stored page`,
    ),
    ...(users.every(({ view }) => JSON.stringify(idsIn(view.state.doc)) === JSON.stringify(ids))
      ? []
      : ["the editors display different IDs"]),
    ...(new Set(ids).size < ids.length ? ["an ID is repeated"] : []),
    ...deviations.flatMap(({ problem, anomaly }) => (anomaly ? [] : problem)),
  ];
  return {
    problems,
    anomalies: new Set(deviations.flatMap(({ anomaly }) => anomaly ?? [])),
    log: [...log, doc.toString()],
  };
}

/** Runs commands in an editor with the binding and in one without. Returns the first difference, if there is one. */
async function runCommands({ actions, bound, unbound }: Kind, seed: number): Promise<string | undefined> {
  const [own, reference] = [
    { random: dice(seed), word: words() },
    { random: dice(seed), word: words() },
  ];
  const [user, plain] = [(await bound(own.word, 1))[0]!, await unbound(reference.word)];
  for (let step = 0; step < COMMANDS; step += 1) {
    const [expected, actual] = [act(plain, actions, reference), act(user, actions, own)];
    await Promise.resolve();
    const { doc, schema } = user.view.state;
    const problems = [
      ...user.errors,
      ...(actual === expected ? [] : [actual]),
      ...(withoutIds(doc) === withoutIds(plain.view.state.doc)
        ? []
        : [`the page is ${doc.toString()}, not ${plain.view.state.doc.toString()}`]),
      ...(displays(doc, nodeOf(schema, user.text)) ? [] : ["the editor differs from the stored page"]),
    ];
    if (problems.length > 0) return `step ${step}, ${expected}: ${problems.join(", ")}`;
  }
  return undefined;
}

describe.each(KINDS)("%s", (name, kind) => {
  test(
    "three editors converge, equal a fresh read, keep IDs unique and hold every undeleted word once",
    async () => {
      const failures: string[] = [];
      const seeds: Partial<Record<Anomaly, number[]>> = {};
      for (let seed = FIRST_SEED; seed < FIRST_SEED + RUNS; seed += 1) {
        seedRandomness(seed);
        try {
          const { problems, anomalies, log } = await runHistory(kind, seed);
          if (problems.length > 0) failures.push(`seed ${seed}: ${problems.join(", ")}\n${log.join("\n")}`);
          for (const anomaly of anomalies) (seeds[anomaly] ??= []).push(seed);
        } catch (error) {
          failures.push(`seed ${seed}: ${(error as Error).stack}`);
        }
        await closeAll();
      }
      console.info(`${name}: the seeds with a documented anomaly, of ${RUNS}: ${JSON.stringify(seeds)}`);
      expect(failures.join("\n\n")).toBe("");
      for (const [anomaly, found] of Object.entries(seeds))
        expect(found.length, anomaly).toBeLessThanOrEqual(
          CEILINGS[name]![anomaly as Anomaly]?.[FIRST_SEED + RUNS > 16 ? 1 : 0] ?? 0,
        );
    },
    30_000 * RUNS,
  );

  test(
    "one user gets the same page from every command with the binding as without it",
    async () => {
      const failures: string[] = [];
      for (let seed = FIRST_SEED; seed < FIRST_SEED + RUNS / 5; seed += 1) {
        seedRandomness(seed);
        const difference = await runCommands(kind, seed).catch((error: Error) => error.stack);
        if (difference) failures.push(`seed ${seed}: ${difference}`);
        await closeAll();
      }
      expect(failures.join("\n\n")).toBe("");
    },
    30_000 * RUNS,
  );
});
