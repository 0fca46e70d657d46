// @vitest-environment happy-dom
/** Pages that earlier releases stored. */
import { EditorState } from "prosemirror-state";
import { describe, expect, test } from "vitest";

import { driftwood } from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { closeAfter, meet } from "./editors.js";
import { storedPages } from "./fixtures.js";
import { headlessView } from "./headless.js";
import { ACTIONS, PAGE, act, node, p, schema } from "./intent/commands.js";
import { violation } from "./intent/oracle.js";
import { linesOf, move, sync, typeAfter } from "./page-moves/editor.js";
import { go, openPage, shown, type Editor } from "./pages.js";
import { seedRandomness } from "./seeded.js";

/** Lower seeds would repeat the replica IDs and block IDs of the stored pages. */
const FIRST_SEED = 1_000;

async function editor(saved?: string): Promise<Editor> {
  const doc = await openPage();
  const text = doc.text("page");
  const plugins = driftwood(doc, text, {
    cursors: false,
    onRefused: (error) => expect.unreachable(String(error)),
  });
  const view = headlessView(EditorState.create({ schema, plugins }));
  if (saved !== undefined) doc.import(Buffer.from(saved, "base64"));
  return closeAfter({ doc, text, view });
}

function letters(): () => string {
  let next = 0x4e00;
  return () => String.fromCharCode(next++);
}

test("opening a page without IDs writes nothing, and two replicas upgrade it alike", async () => {
  const [one, two] = [await editor(), await editor()];
  const item = (text: string, at: number) => [
    { insert: text },
    { insert: "\n", attributes: { block: { at, in: [["list"], ["item", { done: false }]] } } },
  ];
  one.text.applyDelta([...item("ab", 0), ...item("cd", 1)]);
  const version = one.doc.version();
  meet(one, two);
  await Promise.resolve();
  expect(two.doc.version()).toEqual(version);
  for (const [who, action] of [
    [one, "tick"],
    [two, "Enter"],
  ] as const) {
    go(who, "b");
    ACTIONS[action]!(who.view, letters());
  }
  meet(one, two);
  const merged = node(
    "doc",
    node("list", schema.node("item", { done: true }, p("a")), node("item", p("b")), node("item", p("cd"))),
  );
  for (const { view } of [one, two]) expect(view.state.doc.toJSON()).toEqual(merged.toJSON());
});

test("a paragraph without an ID stays before a list whose first item is deleted while the second is changed", async () => {
  const [one, two] = [await editor(), await editor()];
  const item = (text: string, at: number) => [
    { insert: text },
    { insert: "\n", attributes: { block: { at, in: [["list"], ["item", { done: false }]] } } },
  ];
  one.text.applyDelta([{ insert: "xy\n" }, ...item("ab", 0), ...item("cd", 1)]);
  meet(one, two);
  go(one, "d");
  ACTIONS["tick"]!(one.view, letters());
  two.text.delete("xy\n".length, "ab\n".length);
  meet(one, two);
  const merged = node("doc", p("xy"), node("list", schema.node("item", { done: true }, p("cd"))));
  for (const { view } of [one, two]) expect(view.state.doc.toJSON()).toEqual(merged.toJSON());
});

describe.each([
  { format: 1, release: "0.1.0" },
  { format: 2, release: "0.1.1" },
  { format: 3, release: "0.1.2" },
  { format: 4, release: "0.1.3" },
])("format $format", ({ format, release }) => {
  const { page, edited, three, unsent } = storedPages(release);

  test("each page opens as its author saw it, and keeps what is edited afterwards", async () => {
    for (const [seed, stored] of [...edited, ...Object.values(unsent)].entries()) {
      seedRandomness(FIRST_SEED + seed);
      const [random, fresh] = [dice(seed), letters()];
      const all = [await editor(stored.saved), await editor(stored.saved)];
      expect(all[0]!.view.state.doc.toJSON(), `page ${seed}`).toEqual(stored.shown);
      for (let step = 0; step < 10; step += 1) {
        const { view } = all[random(2)]!;
        const command = act(view, seed + random(3), random, fresh);
        const wanted: unknown = view.state.doc.toJSON();
        await sync(...all);
        for (const one of all) expect(one.view.state.doc.toJSON(), `page ${seed}: ${command}`).toEqual(wanted);
      }
    }
  });

  test("two replicas that edit a page offline keep their intent", async () => {
    for (let seed = 1; seed <= 100; seed += 1) {
      seedRandomness(FIRST_SEED + seed);
      const [random, fresh] = [dice(seed), letters()];
      const all = [await editor(page), await editor(page)];
      expect(all[0]!.view.state.doc.eq(PAGE)).toBe(true);
      const commands = all.map(({ view }) => act(view, seed, random, fresh));
      const results = all.map(({ view }) => view.state.doc);
      meet(...all);
      expect(shown(all[0]!)).toBe(shown(all[1]!));
      expect(
        violation(PAGE, results, all[0]!.view.state.doc),
        `${commands.join(" + ")}: ${shown(all[0]!)}`,
      ).toBeUndefined();
    }
  });

  test.each(Object.entries(unsent))("%s that was unsent loses no word to a concurrent move", async (name, stored) => {
    const words = linesOf(schema.nodeFromJSON(stored.shown)).match(/\w+/g)!;
    for (const [seed, target] of [0, 9, 0, 9, 0, 9].entries()) {
      seedRandomness(FIRST_SEED + seed);
      const [ada, upgraded] = [await editor(three), await editor(stored.saved)];
      move("pay", target)(ada);
      await sync(ada, upgraded);
      for (const user of [ada, upgraded]) typeAfter("top", "!")(user);
      await sync(ada, upgraded);
      expect(shown(ada)).toBe(shown(upgraded));
      const merged = linesOf(ada.view.state.doc).match(/\w+/g)!;
      // Before format 3, a move gives the block a new ID, so two moves duplicate it.
      const once = format < 3 || name.includes("split") || name.includes("undone") ? new Set(merged) : merged;
      expect([...once].sort(), `seed ${seed}`).toEqual([...words].sort());
    }
  });
});
