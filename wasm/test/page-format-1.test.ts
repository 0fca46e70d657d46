// @vitest-environment happy-dom
/** Pages and clients of page format 1. The released binding is built from the repository's history. */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { EditorState } from "prosemirror-state";
import { build } from "rolldown";
import { beforeAll, describe, expect, test } from "vitest";

import * as current from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { closeAfter, meet } from "./editors.js";
import { headlessView } from "./headless.js";
import { ACTIONS, PAGE, act, node, p, schema } from "./intent/commands.js";
import { violation } from "./intent/oracle.js";
import { go, openPage, shown, write, type Editor } from "./pages.js";
import { seedRandomness } from "./seeded.js";

const RELEASE = "2cbfc452";
const root = join(import.meta.dirname, "../..");
const hasHistory = spawnSync("git", ["cat-file", "-e", RELEASE], { cwd: root }).status === 0;

async function editor(binding: typeof current): Promise<Editor> {
  const doc = await openPage();
  const text = doc.text("page");
  const plugins = binding.driftwood(doc, text, { cursors: false, onRefused: (error) => expect.unreachable(String(error)) });
  return closeAfter({ doc, text, view: headlessView(EditorState.create({ schema, plugins })) });
}

function letters(): () => string {
  let next = 0x4e00;
  return () => String.fromCharCode(next++);
}

test("opening a page without IDs writes nothing, and two replicas upgrade it alike", async () => {
  const [one, two] = [await editor(current), await editor(current)];
  const item = (text: string, at: number) => [{ insert: text }, { insert: "\n", attributes: { block: { at, in: [["list"], ["item", { done: false }]] } } }];
  one.text.applyDelta([...item("ab", 0), ...item("cd", 1)]);
  const version = one.doc.version();
  meet(one, two);
  await Promise.resolve();
  expect(two.doc.version()).toEqual(version);
  for (const [who, action] of [[one, "tick"], [two, "Enter"]] as const) {
    go(who, "b");
    ACTIONS[action]!(who.view, letters());
  }
  meet(one, two);
  const merged = node("doc", node("list", schema.node("item", { done: true }, p("a")), node("item", p("b")), node("item", p("cd"))));
  for (const { view } of [one, two]) expect(view.state.doc.toJSON()).toEqual(merged.toJSON());
});

describe.skipIf(!hasHistory)("with the released binding (needs the git history: git fetch --unshallow)", () => {
  let released: typeof current;
  beforeAll(async () => {
    const folder = join(root, "node_modules/.cache/driftwood-released");
    mkdirSync(folder, { recursive: true });
    execFileSync("tar", ["x", "-C", folder], { input: execFileSync("git", ["archive", RELEASE, "wasm/ts"], { cwd: root }) });
    const file = join(folder, "binding.mjs");
    await build({ input: join(folder, "wasm/ts/prosemirror.ts"), external: /^prosemirror-/, output: { file } });
    released = (await import(file)) as typeof current;
  });

  test("two replicas that edit its page offline keep their intent", async () => {
    const author = await editor(released);
    write(author, PAGE);
    for (let seed = 1; seed <= 100; seed += 1) {
      seedRandomness(seed);
      const [random, fresh] = [dice(seed), letters()];
      const all = [await editor(current), await editor(current)];
      for (const { doc } of all) doc.import(author.doc.export());
      expect(all[0]!.view.state.doc.eq(PAGE)).toBe(true);
      const commands = all.map(({ view }) => act(view, seed, random, fresh));
      const results = all.map(({ view }) => view.state.doc);
      meet(...all);
      expect(shown(all[0]!)).toBe(shown(all[1]!));
      expect(violation(PAGE, results, all[0]!.view.state.doc), `${commands.join(" + ")}: ${shown(all[0]!)}`).toBeUndefined();
    }
  }, 120_000);

  test.each(Array.from({ length: Number(process.env["PAGE_SEEDS"] ?? 20) }, (_, i) => i + 1))("it and the current binding take turns and see the same page: seed %i", async (seed) => {
    seedRandomness(seed);
    const [random, fresh] = [dice(seed), letters()];
    const all = [await editor(current), await editor(released)];
    write(all[seed % 2]!, PAGE);
    meet(...all);
    for (let step = 0; step < 25; step += 1) {
      const who = random(2);
      const command = act(all[who]!.view, seed + random(3), random, fresh);
      const wanted = all[who]!.view.state.doc;
      await Promise.resolve();
      meet(...all);
      all.forEach((one, reader) => {
        const context = `step ${step}, writer ${who}, reader ${reader}: ${command}`;
        expect(shown(one), context).toBe(wanted.toString());
        expect(one.view.state.doc.toJSON(), context).toEqual(wanted.toJSON());
      });
    }
  });
});
