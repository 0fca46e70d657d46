// @vitest-environment happy-dom
/** Pages and clients of earlier page formats. The released bindings are built from the repository's history. */
import { EditorState } from "prosemirror-state";
import { beforeAll, describe, expect, test } from "vitest";

import * as current from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { closeAfter, meet } from "./editors.js";
import { headlessView } from "./headless.js";
import { ACTIONS, PAGE, act, node, p, schema } from "./intent/commands.js";
import { violation } from "./intent/oracle.js";
import { go, openPage, shown, write, type Editor } from "./pages.js";
import { RELEASES, hasHistory, releasedBinding } from "./released-bindings.js";
import { seedRandomness } from "./seeded.js";

async function editor(binding: typeof current): Promise<Editor> {
  const doc = await openPage();
  const text = doc.text("page");
  const plugins = binding.driftwood(doc, text, {
    cursors: false,
    onRefused: (error) => expect.unreachable(String(error)),
  });
  return closeAfter({ doc, text, view: headlessView(EditorState.create({ schema, plugins })) });
}

function letters(): () => string {
  let next = 0x4e00;
  return () => String.fromCharCode(next++);
}

test("opening a page without IDs writes nothing, and two replicas upgrade it alike", async () => {
  const [one, two] = [await editor(current), await editor(current)];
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
  const [one, two] = [await editor(current), await editor(current)];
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

describe.skipIf(!hasHistory)("with the released binding (needs the git history: git fetch --unshallow)", () => {
  let released: typeof current;
  beforeAll(async () => {
    released = await releasedBinding(RELEASES["format 1"]);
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
      expect(
        violation(PAGE, results, all[0]!.view.state.doc),
        `${commands.join(" + ")}: ${shown(all[0]!)}`,
      ).toBeUndefined();
    }
  }, 120_000);

  test.each(Array.from({ length: Number(process.env["PAGE_SEEDS"] ?? 20) }, (_, i) => i + 1))(
    "it and the current binding take turns and see the same page: seed %i",
    async (seed) => {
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
    },
  );
});

describe.skipIf(!hasHistory)("with the released binding of format 2 (needs the git history)", () => {
  let released: typeof current;
  beforeAll(async () => {
    released = await releasedBinding(RELEASES["format 2"]);
  });

  const move = ({ view }: Editor, from: number, to: number): void => {
    const { doc, tr } = view.state;
    const [start, target] = [from, to].map((index) => doc.resolve(0).posAtIndex(index));
    view.dispatch(
      tr.delete(start!, start! + doc.child(from).nodeSize).insert(tr.mapping.map(target!), doc.child(from)),
    );
  };

  test.each(Array.from({ length: Number(process.env["PAGE_SEEDS"] ?? 20) }, (_, i) => i + 1))(
    "it and the current binding take turns, also at moving blocks, and see the same page: seed %i",
    async (seed) => {
      seedRandomness(seed);
      const [random, fresh] = [dice(seed), letters()];
      const all = [await editor(current), await editor(released)];
      write(all[seed % 2]!, PAGE);
      meet(...all);
      for (let step = 0; step < 25; step += 1) {
        const one = all[random(2)]!;
        const { childCount } = one.view.state.doc;
        if (random(3) === 0) move(one, random(childCount), random(childCount + 1));
        else act(one.view, seed + random(3), random, fresh);
        const wanted = one.view.state.doc;
        await Promise.resolve();
        meet(...all);
        for (const { view } of all) expect(view.state.doc.toJSON(), `step ${step}`).toEqual(wanted.toJSON());
      }
    },
  );

  test("it sees both copies of a block that two users moved, until a current client edits the page", async () => {
    const [one, two, old] = [await editor(current), await editor(current), await editor(released)];
    write(one, node("doc", p("a"), p("b"), p("c")));
    meet(one, two);
    move(one, 1, 0);
    move(two, 1, 3);
    meet(one, two, old);
    expect([one, old].map(({ view }) => view.state.doc.textContent)).toEqual(["bac", "bacb"]);
    one.view.dispatch(one.view.state.tr.insertText("!", 2));
    meet(one, two, old);
    expect([one, two, old].map(({ view }) => view.state.doc.textContent)).toEqual(["b!ac", "b!ac", "b!ac"]);
  });
});
