/** Proposing, accepting and rejecting, and what concurrent users make of a suggestion. */
import { Schema } from "prosemirror-model";
import { EditorState } from "prosemirror-state";
import { Transform } from "prosemirror-transform";
import { describe, expect, onTestFinished, test } from "vitest";

import { open, type Value } from "driftwood-sync";
import { nodeOf, updatePage } from "driftwood-sync/prosemirror";
import { suggestions } from "driftwood-sync/suggestions";
import { dice } from "./dice.js";
import { meet } from "./editors.js";
import { headlessView } from "./headless.js";
import { act, node, p, PAGE, row, schema } from "./intent/commands.js";
import {
  all,
  type Edit,
  editor,
  linesOf,
  move,
  redo,
  remove,
  removeBlock,
  replace,
  split,
  typeAfter,
  typeBefore,
  undo,
} from "./page-moves/editor.js";
import { seedRandomness } from "./seeded.js";
import {
  accept,
  type Change,
  changeAt,
  companions,
  expectPage,
  inserting,
  pageOf,
  propose,
  statesOf,
  sync,
  type User,
  users,
  withReview,
} from "./suggestions/reviewers.js";
import { closeLosingEdits } from "./teardown.js";

const FULL_SCALE = Boolean(process.env["DRIFTWOOD_FULL_SCALE"]);
const INVOICE = [p("top"), p("Pay 10 euros."), p("end")];
const code = (name: string): unknown => expect.objectContaining({ code: name });
const accepting: Edit = (user) => accept(user as User);

/** Three users who all have Cy's suggestion. */
async function proposed(words = "10", change: Change | string = "twenty"): Promise<[User, User, User]> {
  const team = await users(...INVOICE);
  propose(team[2], words, change);
  await sync(...team);
  return team;
}

/** Replica IDs decide which of two copies is displayed, so each race runs with several. */
async function forSeeds(run: () => Promise<void>, count = 4): Promise<void> {
  for (let seed = 1; seed <= count; seed += 1) {
    seedRandomness(seed);
    await run();
  }
}

describe("one user at a time", () => {
  test("a proposal leaves the page alone, and an accept applies it", async () => {
    const [ada, ben] = await users(...INVOICE);
    const version = ben.doc.version();
    ben.review.propose(changeAt(ben, "10", "twenty"), { note: "See the invoice" });
    expect(ben.doc.version()).toEqual(version);
    await sync(ada, ben);
    const [suggestion] = ada.review.all;
    expect(suggestion).toMatchObject({
      author: "ben",
      note: "See the invoice",
      state: "open",
      text: "twenty",
      isOwn: false,
    });
    expect(suggestion!.parts.map(({ from, to, slice }) => [from, to, slice.content.firstChild!.text])).toEqual([
      [10, 12, "twenty"],
    ]);
    expect(ben.review.all[0]!.isOwn).toBe(true);
    accept(ada);
    await expectPage([ada, ben], "top|Pay twenty euros.|end");
    expect(ben.review.all).toMatchObject([{ state: "accepted", decision: { by: "ada" }, parts: [] }]);
    expect(Object.keys(ben.doc.toJSON())).toEqual(["page"]);
    expect(() => ben.review.reject(ben.review.all[0]!)).toThrow(code("EDIT_CONFLICT"));
  });

  test("a reject leaves the page alone", async () => {
    const [ada, ben] = await proposed();
    const [version, suggestion] = [ada.doc.version(), ada.review.all[0]!];
    ada.review.reject(suggestion);
    await sync(ada, ben);
    expect([ben.doc.version(), statesOf(ben)]).toEqual([version, ["rejected"]]);
    expect(() => ada.review.accept(suggestion)).toThrow(code("EDIT_CONFLICT"));
    ben.review.remove(ben.review.all[0]!);
    await sync(ada, ben);
    expect([ada.review.all, JSON.stringify(ada.review.companion.toJSON()).includes("twenty")]).toEqual([[], false]);
  });

  test("subscribers hear of new states, and not of shifted positions", async () => {
    const [ada] = await proposed();
    const heard: string[] = [];
    ada.review.subscribe(([one], changed) => heard.push(`${one!.state} ${changed.has(one!.id)}`));
    const [suggestion] = ada.review.all;
    all(typeAfter("top", "s"), typeBefore("Pay", "Do "), split("euros"))(ada);
    expect([ada.review.all[0] === suggestion, suggestion!.parts[0]!.from]).toEqual([true, 14]);
    all(typeAfter("Pay 1", "5"), remove("5"), accepting)(ada);
    expect(heard).toEqual(["open true", "outdated true", "open true", "accepted true"]);
  });

  test("a transform of an earlier page is rebased", async () => {
    const [ada] = await users(...INVOICE);
    const [transform, conflicting] = [changeAt(ada, "10", "twenty"), changeAt(ada, "end", "last")];
    all(typeBefore("top", "the "), replace("end", "close"))(ada);
    ada.review.accept(ada.review.propose(transform));
    expect(linesOf(pageOf(ada))).toBe("the top|Pay twenty euros.|close");
    expect(() => ada.review.propose(conflicting)).toThrow(code("EDIT_CONFLICT"));
  });

  test("an empty page takes a suggestion once", async () => {
    const [ada, ben] = [await withReview(await editor()), await withReview(await editor())];
    ada.review.propose(new Transform(pageOf(ada)).insert(1, schema.text("one two")).split(5));
    await sync(ada, ben);
    [ada, ben].forEach(accepting);
    await expectPage([ada, ben], "one |two");
  });

  test("half a surrogate pair is never a part", async () => {
    const [ada] = await users(p("a 😀 b"));
    ada.review.accept(propose(ada, "a 😀 b", "a 😁 b"));
    await expectPage([ada], "a 😁 b");
  });

  test("each text of a document has its own suggestions", async () => {
    const [ada] = await proposed();
    const other = await suggestions(ada.doc, ada.doc.map("cards").text("a"), schema);
    other.propose(new Transform(nodeOf(schema, ada.doc.map("cards").text("a"))).insert(1, schema.text("card")));
    expect([other.all.map(({ text }) => text), ada.review.all.map(({ text }) => text)]).toEqual([["card"], ["twenty"]]);
    expect(() => other.accept(ada.review.all[0]!)).toThrow(code("EDIT_CONFLICT"));
    await other.close();
    expect(() => other.accept(other.all[0]!)).toThrow(code("CLOSED"));
    accept(ada);
  });

  test("accepting any command's suggestion, once or twice, gives what the command gives", async () => {
    for (let seed = 1; seed <= (FULL_SCALE ? 1_000 : 40); seed += 1) {
      seedRandomness(seed);
      const [random, [ada, ben]] = [dice(seed), await users(...PAGE.children)];
      const [view, transform] = [headlessView(EditorState.create({ doc: pageOf(ada) })), new Transform(pageOf(ada))];
      const { dispatch } = view;
      view.dispatch = (transaction) => {
        for (const step of transaction.steps) transform.step(step);
        dispatch(transaction);
      };
      let count = 0;
      const done = Array.from({ length: 1 + random(3) }, () =>
        act(view, random(18), random, () => String.fromCodePoint(0x1f600 + count++)),
      );
      if (random(3) === 0) transform.addMark(2, 8 + random(30), schema.mark("style"));
      if (transform.doc.eq(transform.before)) continue;
      if (done.some((name) => /row|column/.test(name))) continue;
      ada.review.propose(transform);
      await sync(ada, ben);
      [ada, ben].forEach(accepting);
      expect(pageOf(ben).toJSON(), done.join()).toEqual(transform.doc.toJSON());
      await sync(ada, ben);
      expect(pageOf(ben).toJSON(), `twice: ${done.join()}`).toEqual(transform.doc.toJSON());
    }
  });
});

describe("concurrent accepts apply once", () => {
  const CHANGES: [name: string, words: string, change: Change | string, lines: string][] = [
    ["a replacement", "10", "twenty", "top|Pay twenty euros.|end"],
    ["an insertion", "10", inserting(",000"), "top|Pay 10,000 euros.|end"],
    ["a deletion", " euros", "", "top|Pay 10.|end"],
    ["a split", "10", (tr, from) => tr.split(from), "top|Pay |10 euros.|end"],
    ["a join", "end", (tr, from) => tr.join(from - 1), "top|Pay 10 euros.end"],
    [
      "new blocks",
      "top",
      (tr, _, to) => tr.insert(to + 1, [p("one"), node("quote", p("two"))]),
      "top|one|two|Pay 10 euros.|end",
    ],
    ["a deleted block", "top", (tr, from, to) => tr.delete(from - 1, to + 1), "Pay 10 euros.|end"],
    [
      "a table",
      "end",
      (tr, from) => tr.insert(from - 1, node("table", row("a", "b"), row("c", "d"))),
      "top|Pay 10 euros.|a|b|c|d|end",
    ],
  ];
  test.each(CHANGES)("%s, by two or three users", (_, words, change, lines) =>
    forSeeds(async () => {
      for (const count of [2, 3]) {
        const team = await proposed(words, change);
        const expected = changeAt(team[0], words, change).doc;
        team.slice(0, count).forEach(accepting);
        await expectPage(team, lines);
        for (const user of team)
          expect([pageOf(user).toJSON(), statesOf(user)]).toEqual([expected.toJSON(), ["accepted"]]);
      }
    }),
  );

  // An undo leaves the other user's marks in place, and those of a split keep its halves apart.
  test.each(CHANGES.filter(([name]) => name !== "a split"))(
    "either user can undo %s after they have synced",
    (_, words, change) =>
      forSeeds(async () => {
        for (const index of [0, 1]) {
          const team = await proposed(words, change);
          team.slice(0, 2).forEach(accepting);
          await sync(...team);
          undo(team[index]!);
          await expectPage(team, "top|Pay 10 euros.|end");
          expect(team.flatMap(statesOf)).toEqual(["accepted", "accepted", "accepted"]);
        }
      }),
  );

  const RACES: [name: string, first: Edit, second: Edit, lines: string][] = [
    ["one accepts, and one moves the block", accepting, move("Pay"), "top|end|Pay twenty euros."],
    ["one accepts, and one moves and accepts", accepting, all(move("Pay"), accepting), "top|end|Pay twenty euros."],
    ["one accepts, and one accepts and moves", accepting, all(accepting, move("Pay")), "top|end|Pay twenty euros."],
    [
      "both accept, and type beside it",
      all(accepting, typeBefore("twenty", "<")),
      all(accepting, typeAfter("twenty", ">")),
      "top|Pay <twenty> euros.|end",
    ],
    [
      "both accept, and one changes the result",
      all(accepting, replace("twenty", "30")),
      accepting,
      "top|Pay 30 euros.|end",
    ],
    [
      "one changes the result, and one moves it",
      all(accepting, replace("twenty", "30")),
      all(accepting, move("Pay")),
      "top|end|Pay 30 euros.",
    ],
    [
      "both accept, and one accepts a change of the result",
      all(accepting, (user) => (user as User).review.accept(propose(user as User, "twenty", "30"))),
      accepting,
      "top|Pay 30 euros.|end",
    ],
    ["both accept, and one deletes a part", all(accepting, remove("en")), accepting, "top|Pay twty euros.|end"],
    ["both accept, and one undoes", all(accepting, undo), accepting, "top|Pay 10 euros.|end"],
    ["both accept, and one undoes and redoes", all(accepting, undo, redo), accepting, "top|Pay twenty euros.|end"],
    [
      "both accept, and one deletes it and undoes that",
      all(accepting, remove("twenty"), undo),
      accepting,
      "top|Pay twenty euros.|end",
    ],
  ];
  test.each(RACES)("%s", (_, first, second, lines) =>
    forSeeds(async () => {
      const team = await proposed();
      first(team[0]);
      second(team[1]);
      await expectPage(team, lines);
    }),
  );

  test("a changed result stays changed if the late accept arrives after a restart", () =>
    forSeeds(async () => {
      const [ada, ben] = await proposed();
      all(accepting, replace("twenty", "30"))(ada);
      accept(ben);
      const restarted = await editor();
      for (const { doc } of [ada, ben]) restarted.doc.import(doc.export());
      await expectPage([await withReview(restarted)], "top|Pay 30 euros.|end");
    }));

  test("an accept is undone in a block that another user has moved since", async () => {
    const team = await proposed();
    accept(team[0]);
    await sync(...team);
    move("Pay")(team[1]);
    await sync(...team);
    undo(team[0]);
    await sync(...team);
    expect(linesOf(pageOf(team[2]))).not.toContain("twenty");
  });

  test("a block that is moved while it is deleted keeps its accepted words", () =>
    forSeeds(async () => {
      const team = await proposed();
      accept(team[0]);
      await sync(...team);
      removeBlock("Pay")(team[0]);
      move("Pay")(team[1]);
      await expectPage(team, "top|end|Pay twenty euros.");
    }, 16));

  test("an accept wins over a reject", async () => {
    const team = await proposed();
    accept(team[0]);
    team[1].review.reject(team[1].review.all[0]!);
    await expectPage(team, "top|Pay twenty euros.|end");
    for (const { review } of team) expect(review.all).toMatchObject([{ state: "accepted", decision: { by: "ada" } }]);
  });

  test("overlapping suggestions both stay, as typed words do", async () => {
    const team = await proposed();
    team[1].review.accept(propose(team[1], "10", "thirty"));
    accept(team[0]);
    await sync(...team);
    for (const user of team) expect(linesOf(pageOf(user))).toMatch(/Pay (twentythirty|thirtytwenty) euros/);
  });

  test("the page alone shows an accept whose decision was lost", async () => {
    const [ada, ben] = await proposed("10", inserting("0"));
    accept(ada);
    meet(ada, ben);
    expect(statesOf(ben)).toEqual(["accepted"]);
    accept(ben);
    expect(linesOf(pageOf(ben))).toBe("top|Pay 100 euros.|end");
  });
});

describe("outdated suggestions", () => {
  test.each<[string, Change | string, Edit]>([
    ["its text is replaced", "twenty", replace("10", "15")],
    ["its text is typed anew", "twenty", all(remove("10"), typeAfter("Pay ", "10"))],
    ["a letter is typed inside", "twenty", typeAfter("Pay 1", "5")],
    ["its text is split", "twenty", split("0 euros")],
    ["its block is deleted", "twenty", removeBlock("Pay")],
    ["the character before an insertion is deleted", inserting("0"), remove("10")],
  ])("%s", async (_, change, edit) => {
    const [ada, ben] = await proposed("10", change);
    const seen = ben.review.all[0]!;
    edit(ada);
    await sync(ada, ben);
    const version = ben.doc.version();
    expect([statesOf(ada), statesOf(ben), seen.parts]).toEqual([["outdated"], ["outdated"], []]);
    expect(() => ben.review.accept(seen)).toThrow(code("EDIT_CONFLICT"));
    expect(ben.doc.version()).toEqual(version);
  });

  test("it is open again when the deletion of its block is undone", async () => {
    const [ada, ben] = await proposed();
    all(removeBlock("Pay"), undo)(ada);
    await sync(ada, ben);
    accept(ben);
    await expectPage([ada, ben], "top|Pay twenty euros.|end");
  });

  test("it is outdated until its text arrives", async () => {
    const [ada, ben] = await users(...INVOICE);
    typeAfter("top", " secret")(ada);
    propose(ada, "secret", "public");
    meet(...companions(ada, ben));
    expect(statesOf(ben)).toEqual(["outdated"]);
    meet(ada, ben);
    expect(statesOf(ben)).toEqual(["open"]);
  });

  test("it is outdated if its block no longer allows its content", async () => {
    const strict = new Schema({
      nodes: {
        doc: { content: "block+" },
        paragraph: { group: "block", content: "text*" },
        code: { group: "block", content: "text*", marks: "" },
        text: {},
      },
      marks: { bold: {} },
    });
    const { doc } = await editor();
    const text = doc.text("other");
    const page = (type: string): object => strict.node("doc", null, strict.node(type, null, strict.text("word")));
    updatePage(doc, text, strict, page("paragraph"));
    const review = await suggestions(doc, text, strict);
    review.propose(new Transform(nodeOf(strict, text)).insert(3, strict.text("!", [strict.mark("bold")])));
    updatePage(doc, text, strict, page("code"));
    expect(statesOf({ review } as User)).toEqual(["outdated"]);
  });
});

describe("a revision that a decision has not seen", () => {
  const revise = (user: User, words: string, change: Change | string): unknown =>
    user.review.revise(user.review.all.at(-1)!, changeAt(user, words, change));

  test.each<[string, string, string, Change | string, string]>([
    ["more typing", "twenty", "10", "twenty one", "top|Pay twenty one euros.|end"],
    ["Backspace", "twenty", "10", "two", "top|Pay two euros.|end"],
    ["a longer range", "twenty", "10 euros", "twenty", "top|Pay twenty.|end"],
    ["typing after a deletion", "", "10", "five", "top|Pay five euros.|end"],
    [
      "Enter",
      "twenty",
      "10",
      (tr, from, to) => tr.replaceWith(from, to, schema.text("twentyone")).split(from + 6),
      "top|Pay twenty|one euros.|end",
    ],
  ])("%s becomes a new suggestion", async (_, first, words, change, lines) => {
    const team = await proposed("10", first);
    accept(team[0]);
    revise(team[2], words, change);
    await expectPage(team, `top|Pay ${first} euros.|end`);
    expect(team[2].review.all).toMatchObject([
      { state: "accepted", text: first },
      { state: "open", isOwn: true },
    ]);
    for (const user of team.slice(0, 2)) accept(user, 1);
    await expectPage(team, lines);
    expect(statesOf(team[2])).toEqual(["accepted", "accepted"]);
  });

  test("an accept applies the revision that its user saw", async () => {
    const team = await proposed();
    const seen = team[0].review.all[0]!;
    revise(team[2], "10", "a million");
    await sync(...team);
    expect(() => team[0].review.accept({ ...seen })).toThrow(code("EDIT_CONFLICT"));
    team[0].review.accept(seen);
    await expectPage(team, "top|Pay twenty euros.|end");
  });

  test("accepts of two revisions write their common text once", () =>
    forSeeds(async () => {
      const team = await proposed();
      accept(team[0]);
      revise(team[2], "10", "twenty one");
      accept(team[2]);
      await expectPage(team, "top|Pay twenty one euros.|end");
      expect(team[1].review.all).toMatchObject([{ state: "accepted", text: "twenty one" }]);
    }));

  test("after a reject it is open as a whole, and can be withdrawn", async () => {
    const team = await proposed();
    team[0].review.reject(team[0].review.all[0]!);
    revise(team[2], "10", "twenty one");
    await sync(...team);
    expect(team[1].review.all).toMatchObject([
      { state: "rejected", text: "twenty" },
      { state: "open", text: "twenty one" },
    ]);
    team[2].review.withdraw(team[2].review.all[1]!);
    await sync(...team);
    expect(statesOf(team[1])).toEqual(["rejected"]);
  });
});

describe("bad input", () => {
  type Stored = { [key: string]: Value; parts: [{ covers: [string] }] };
  const storedOf = ({ review }: Pick<User, "review">): Stored =>
    structuredClone(review.companion.map("proposals").toJSON()[review.all[0]!.id]) as Stored;
  const withPart = (valid: Stored, fields: object): Value => ({
    ...valid,
    parts: [{ ...valid.parts[0], ...fields }],
  });
  const withContent = (valid: Stored, content: object[], count = 1): Value =>
    withPart(valid, { slice: { content }, numbers: [0, count] });

  test("malformed proposals and decisions are skipped", async () => {
    const [ada, , cy] = await proposed();
    const valid = storedOf(cy);
    const JUNK: Value[] = [null, 7, -1, "x", true, [], [null], {}, 2n ** 60n, Uint8Array.of(1), NaN];
    const malformed: Value[] = [
      ...JUNK,
      ...["format", "path", "serial", "next", "parts"].flatMap((key) =>
        JUNK.flatMap((junk) => (junk === 7 && key !== "format" ? [] : { ...valid, [key]: junk })),
      ),
      ...["author", "note", "replica", "time"].map((key) => ({ ...valid, [key]: [] })),
      { ...valid, time: 1e300 },
      ...["covers", "left", "numbers", "slice", "add"].flatMap((key) =>
        [7, "x", ["x"], [[]]].map((junk) => withPart(valid, { [key]: junk })),
      ),
      withPart(valid, { numbers: [0, 3, 0, 3] }),
      withPart(valid, { numbers: [0, 2 ** 31] }),
      withPart(valid, { add: [{ type: "blink" }], remove: [] }),
      withContent(valid, [{ type: "script" }]),
      withContent(valid, [{ type: "text", text: "" }], 0),
      withContent(valid, [{ type: "icon", content: [{ type: "text", text: "x" }], attrs: { src: "" } }]),
      withContent(valid, [{ type: "list", content: [{ type: "paragraph" }] }], 4),
      {
        ...valid,
        next: 600_000,
        parts: [
          {
            ...valid.parts[0],
            slice: { content: [{ type: "text", text: "x".repeat(515_000) }] },
            numbers: [0, 515_000],
          },
        ],
      },
      { ...valid, parts: Array.from({ length: 1_001 }, () => ({ left: [], covers: [">"], right: [] })) },
    ];
    const { companion } = cy.review;
    malformed.forEach((value, i) => {
      companion.map("proposals").set(`bad${i}`, value);
      companion
        .map("decisions")
        .set(`rejected ${cy.review.all[0]!.id} ${i}`, { by: "cy", time: 0, proposal: i < JUNK.length ? value : null });
      companion.map("decisions").set(`rejected bad${i}`, i < JUNK.length ? value : null);
    });
    companion.map("proposals").set("not an id", valid);
    companion.map("proposals").text("nested").insert(0, "x");
    await sync(ada, cy);
    expect(ada.review.all).toMatchObject([{ text: "twenty", state: "open" }]);
    accept(ada);
    await expectPage([ada, cy], "top|Pay twenty euros.|end");
  });

  test("a proposal that cannot apply is outdated", async () => {
    const [ada] = await proposed();
    const valid = storedOf(ada);
    const [covers] = valid.parts[0].covers;
    [
      withPart(valid, { covers: [covers.replace(/\+\d+/, "+999999999999999")] }),
      withPart(valid, { covers: [">", ">", "?"], left: [], right: [] }),
      withPart(valid, { covers: ["<0 __proto__", "/0000000000000000:1"] }),
      withPart(valid, { slice: { content: [{ type: "quote" }], openStart: 1 }, numbers: [0, 1] }),
      withContent(valid, [{ type: "paragraph" }], 2),
      { ...valid, parts: [valid.parts[0], { ...valid.parts[0], slice: null, numbers: [] }] },
    ].forEach((value, i) => ada.review.companion.map("proposals").set(`odd${i}`, value));
    const odd = ada.review.all.filter(({ id }) => id.startsWith("odd"));
    expect(odd.map(({ state }) => state)).toEqual(Array(6).fill("outdated"));
    for (const one of odd) expect(() => ada.review.accept(one)).toThrow(code("EDIT_CONFLICT"));
  });

  test("the companion cannot claim an accept, or reuse the originals of accepted text", async () => {
    const [ada, , cy] = await proposed();
    const [{ id, revision }, valid, { companion }] = [cy.review.all[0]!, storedOf(cy), cy.review];
    companion.map("decisions").set(`accepted ${id} ${revision}`, { by: "ada", time: 0, proposal: valid });
    await expectPage([ada, cy], "top|Pay 10 euros.|end");
    expect(statesOf(ada)).toEqual(["open"]);
    accept(ada);
    const other = propose(cy, "end", "closed");
    companion.map("proposals").set(`${id}+`, companion.map("proposals").toJSON()[other.id]!);
    await sync(ada, cy);
    expect([ada.review.get(`${id}+`)!.state, ada.review.get(other.id)!.state]).toEqual(["outdated", "open"]);
  });

  test("a link that the schema's validate function refuses is skipped", async () => {
    const validate = (href: string): void => {
      if (!href.startsWith("https:")) throw new RangeError("unsafe link");
    };
    const safe = new Schema({
      nodes: schema.spec.nodes,
      marks: { link: { attrs: { href: { validate }, title: { default: null } } } },
    });
    const [ada] = await users(...INVOICE);
    for (const href of ["https://example.com", "javascript:alert(1)"]) {
      const link = schema.mark("link", { href });
      propose(ada, "top", (tr, from, to) => tr.addMark(from, to, link));
      propose(ada, "end", (tr, from) => tr.insert(from, schema.text("here", [link])));
    }
    const { all: listed } = await suggestions(ada.doc, ada.text, safe);
    expect(listed.map(({ id }) => id)).toEqual(ada.review.all.slice(0, 2).map(({ id }) => id));
  });

  test("calls that cannot work are refused, and write nothing", async () => {
    const [ada] = await users(p("top"), node("table", row("a", "b")));
    const { doc, text, review } = ada;
    const invalid = code("INVALID_ARGUMENT");
    expect(() => review.propose(new Transform(pageOf(ada)))).toThrow(/changes nothing/);
    expect(() => review.propose(pageOf(ada) as never)).toThrow(invalid);
    expect(() => review.propose(changeAt(ada, "top", "x"), { note: 5 as never })).toThrow(invalid);
    expect(() => review.propose(new Transform(pageOf(ada)).setDocAttribute("lang", "de"))).toThrow(/attributes/);
    expect(() => propose(ada, "a", (tr, from) => tr.insert(from - 3, row("c", "d")))).toThrow(/rows or columns/);
    expect(() => propose(ada, "top", "x".repeat(520_000))).toThrow(code("LIMIT_VALUE"));
    expect(() => propose(ada, "top", "\ud800")).toThrow(code("SPLIT_SURROGATE"));
    const picture = schema.node("icon", { src: `attachment:${"0".repeat(64)}?size=1` });
    expect(() => propose(ada, "top", (tr, from) => tr.insert(from, picture))).toThrow(/attachment/);
    expect(() => review.accept(undefined as never)).toThrow(invalid);
    expect(review.companion.toJSON()).toEqual({});

    await expect(suggestions(doc, text, {} as never)).rejects.toEqual(invalid);
    await expect(suggestions(doc, text, schema, { name: "" } as never)).rejects.toEqual(invalid);
    await expect(suggestions(review.companion, text, schema)).rejects.toEqual(invalid);
    await expect(suggestions(doc, doc.list("cards").insertText(0), schema)).rejects.toThrow(/inside a list/);
    const long = await open("n".repeat(250));
    onTestFinished(() => closeLosingEdits(long));
    await expect(suggestions(long, long.text("page"), schema)).rejects.toEqual(code("LIMIT_NAME"));
  });
});

describe("erase", () => {
  const holds = ({ review }: User, words: string): boolean => JSON.stringify(review.companion.toJSON()).includes(words);

  test.each<[string, (user: User) => unknown]>([
    ["reject", ({ review }) => review.reject(review.all[0]!)],
    ["accept", accept],
    ["revision", (user) => user.review.revise(user.review.all[0]!, changeAt(user, "10", "twenty one"))],
  ])("a concurrent %s does not bring a removed suggestion back", async (_, race) => {
    const team = await proposed();
    race(team[0]);
    team[2].review.remove(team[2].review.all[0]!);
    await sync(...team);
    for (const user of team) expect([holds(user, "twenty"), statesOf(user)]).toEqual([false, []]);
  });

  test("a removed suggestion cannot be accepted", async () => {
    const [ada, , cy] = await proposed();
    const seen = ada.review.all[0]!;
    cy.review.remove(cy.review.all[0]!);
    await sync(ada, cy);
    expect(() => ada.review.accept(seen)).toThrow(code("EDIT_CONFLICT"));
    await expectPage([ada, cy], "top|Pay 10 euros.|end");
  });

  test("erasing text erases the suggestions that replace it, such as a move", async () => {
    const team = await proposed("top", "start");
    const [ada, page] = [team[0], pageOf(team[2])];
    team[2].review.propose(new Transform(page).delete(5, 20).insert(10, page.child(1)));
    await sync(...team);
    expect(holds(ada, "euros")).toBe(true);
    ada.text.erase(ada.text.toString().indexOf("euros"), 5);
    await sync(...team);
    for (const user of team) expect([holds(user, "euros"), statesOf(user)]).toEqual([false, ["open"]]);
  });

  test("an erasure or an acceptance reaches the companion only if its transaction commits", async () => {
    const team = await proposed("top", "start");
    const [ada, page] = [team[0], pageOf(team[2])];
    team[2].review.propose(new Transform(page).delete(5, 20).insert(10, page.child(1)));
    await sync(...team);
    const erase = () => ada.text.erase(ada.text.toString().indexOf("euros"), 5);
    const fail = (write: () => unknown): void => {
      const failing = (): never => {
        write();
        throw new Error("cancelled");
      };
      expect(() => ada.doc.transact(failing)).toThrow("cancelled");
    };
    const before = ada.review.companion.version();
    fail(erase);
    fail(() => ada.review.accept(ada.review.all[0]!));
    ada.doc.transact(() => [ada.doc.map("meta").set("seen", true), fail(erase)]);
    expect([ada.review.companion.version(), statesOf(ada)]).toEqual([before, ["open", "open"]]);

    // An export commits the writes so far.
    fail(() => [erase(), ada.doc.export()]);
    expect([holds(ada, "euros"), statesOf(ada)]).toEqual([false, ["open"]]);
  });

  test("erasing accepted text erases its suggestion", async () => {
    const team = await proposed();
    propose(team[2], "end", "close");
    accept(team[0]);
    await sync(...team);
    team[1].text.erase(team[1].text.toString().indexOf("twenty"), 6);
    await sync(...team);
    for (const user of team) expect([holds(user, "twenty"), statesOf(user)]).toEqual([false, ["open"]]);
  });

  test("erasing the page erases its suggestions, also if no review is open then", async () => {
    const [ada, , cy] = await proposed();
    await ada.review.close();
    ada.doc.erase(ada.text);
    const again = await withReview(ada);
    meet(...companions(again, cy));
    await Promise.resolve();
    expect([holds(again, "twenty"), statesOf(again)]).toEqual([false, []]);
  });
});
