// @vitest-environment happy-dom
/** The suggesting mode in a plain ProseMirror editor. `DRIFTWOOD_FULL_SCALE=1` runs 350 random sessions. */
import { baseKeymap, setBlockType, toggleMark } from "prosemirror-commands";
import { Schema, type Node } from "prosemirror-model";
import { Plugin, TextSelection } from "prosemirror-state";
import { addRowAfter } from "prosemirror-tables";
import { Transform } from "prosemirror-transform";
import { describe, expect, test } from "vitest";

import { DriftwoodError } from "driftwood-sync";
import { nodeOf, pictureSource, redo, undo, updatePage } from "driftwood-sync/prosemirror";
import {
  acceptAt,
  describeSuggestion,
  isSuggesting,
  rejectAt,
  selectSuggestion,
  setSuggesting,
  suggesting,
  suggestions,
  suggestionsAt,
  type Review,
  type SuggestingMode,
} from "driftwood-sync/suggestions";
import { dice } from "./dice.js";
import { closeAfter, meet } from "./editors.js";
import { ACTIONS, node, p, PAGE, row, schema } from "./intent/commands.js";
import { go, openPage, run, show, type, type Editor } from "./pages.js";
import { seedRandomness } from "./seeded.js";

const SESSIONS = Number(process.env["DRIFTWOOD_FULL_SCALE"] === "1" ? 350 : 20);

type User = Editor & { readonly review: Review; readonly refused: string[] };

async function user(author: string, mode: SuggestingMode, from: User | Node, plugins: Plugin[] = []): Promise<User> {
  const doc = await openPage();
  const [text, own] = [doc.text("body"), "view" in from ? from.view.state.schema : from.type.schema];
  if ("view" in from) doc.import(from.doc.export());
  else updatePage(doc, text, own, from);
  const [review, refused] = [await suggestions(doc, text, own, { author }), [] as string[]];
  doc.on("error", ({ message }) => refused.push(message));
  const view = show(doc, text, { schema: own, cursors: false, plugins: [suggesting(review, { mode }), ...plugins] });
  return closeAfter({ doc, text, view, review, refused });
}

/** Gil suggests, and Ada edits. */
async function pair(...blocks: Node[]): Promise<[gil: User, ada: User]> {
  const ada = await user("Ada", "edit", node("doc", ...blocks));
  return [await user("Gil", "suggest", ada), ada];
}

/** Lets the editors run their microtasks. */
const idle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

async function sync(...users: User[]): Promise<void> {
  meet(...users);
  meet(...users.map(({ review }) => ({ doc: review.companion })));
  await idle();
}

const open = ({ review }: User) => review.all.filter(({ state }) => state === "open");
const stored = ({ text, view }: User): Node => nodeOf(view.state.schema, text);
const keys = (editor: User, letters: string): void => Array.from(letters).forEach((letter) => type(editor, letter));
const backspace = ({ view }: User): boolean => ACTIONS["Backspace"]!(view, () => "");

/** The displayed page, with `[+inserted]`, `[-deleted]` and `[~formatted]` text. */
function seen({ view }: User): string {
  const signs = { "driftwood-inserted": "+", "driftwood-deleted": "-", "driftwood-formatted": "~" };
  const spell = (dom: globalThis.Node): string => {
    if (!(dom instanceof Element)) return dom.textContent!;
    const inner = [...dom.childNodes].map(spell).join("");
    const sign = Object.entries(signs).find(([name]) => dom.classList.contains(name))?.[1];
    return sign ? `[${sign}${inner}]` : inner;
  };
  return [...view.dom.children].map(spell).join("/");
}

/** The text of the caret's block, with a bar at the caret. */
function caret({ view }: User): string {
  const { parent, parentOffset } = view.state.selection.$head;
  return `${parent.textBetween(0, parentOffset)}|${parent.textBetween(parentOffset, parent.content.size)}`;
}

describe("typing", () => {
  test("a sentence with a corrected typo is one suggestion, and the page stays as it is", async () => {
    const [gil, ada] = await pair(p("Pay 10 euros."));
    const version = gil.doc.version();
    go(gil, "10", true);
    keys(gil, "twnty fivr");
    backspace(gil);
    keys(gil, "e");
    go(gil, "nty");
    keys(gil, "e");
    expect(caret(gil)).toBe("Pay twe|nty five euros.");
    await sync(gil, ada);
    expect([seen(gil), seen(ada)]).toEqual(Array(2).fill("Pay [-10][+twenty five] euros."));
    expect(open(ada).map(({ author, text }) => [author, text])).toEqual([["Gil", "twenty five"]]);
    expect(gil.doc.version()).toEqual(version);
    expect(ada.view.dom.querySelector("ins")!.title).toBe("Gil suggests: replace “10” with “twenty five”");
  });

  test("Backspace strikes text, and restoring it withdraws the suggestion", async () => {
    const [gil] = await pair(p("one two"), p("three"));
    go(gil, " two");
    for (const _ of "ne") backspace(gil);
    expect([seen(gil), caret(gil), open(gil).length]).toEqual(["o[-ne] two/three", "o| two", 1]);
    keys(gil, "ne");
    expect([seen(gil), gil.review.all]).toEqual(["one two/three", []]);
  });

  test("an edit that connects two suggestions makes them one", async () => {
    const [gil] = await pair(p("abc"));
    for (const next of ["b", "c"]) {
      go(gil, next);
      keys(gil, "_");
    }
    expect(open(gil)).toHaveLength(2);
    go(gil, "b", true);
    keys(gil, "-");
    expect([seen(gil), open(gil).length]).toEqual(["a[-b][+_-_]c", 1]);
  });

  test("splits, joins, marks and block types are visible to both users", async () => {
    const [gil, ada] = await pair(p("ab"), p("cd"), p("ef"), p("gh"), p("ij"));
    go(gil, "b");
    run(gil, baseKeymap["Enter"]!);
    go(gil, "ef");
    backspace(gil);
    go(gil, "g", true);
    run(gil, toggleMark(schema.marks["link"]!, { href: "https://example.org/" }));
    go(gil, "j");
    run(gil, setBlockType(schema.nodes["heading"]!));
    await sync(gil, ada);
    expect(seen(gil)).toBe("a[+¶]/b/cd[-¶]ef/[~g]h/[~ij]");
    expect(seen(ada)).toBe("a[+¶]b/cd[-¶]/ef/[~g]h/[~ij]");
    expect(
      open(ada)
        .map((one) => describeSuggestion(ada.view.state, one))
        .sort(),
    ).toEqual(["add link (href: https://example.org/) on “g”", "change to heading", "delete “¶”", "insert “¶”"]);
  });

  test("undo and redo act on suggestions, and never on the page", async () => {
    const gil = await user("Gil", "edit", node("doc", p("one two")));
    go(gil, "one");
    keys(gil, "0 ");
    run(gil, setSuggesting("suggest"));
    go(gil, "two", true);
    keys(gil, "2");
    go(gil, "one");
    keys(gil, "a");
    run(gil, undo);
    expect([seen(gil), caret(gil)]).toEqual(["0 one [-two][+2]", "0 |one 2"]);
    run(gil, undo, undo, undo);
    expect([seen(gil), open(gil)]).toEqual(["0 one two", []]);
    run(gil, redo);
    expect([seen(gil), caret(gil)]).toEqual(["0 one [-two][+2]", "0 one 2|"]);
  });

  test("a switch of mode takes effect at once, and keeps the caret", async () => {
    const [gil] = await pair(p("one two three"));
    go(gil, "two");
    keys(gil, "and ");
    go(gil, "three");
    run(gil, setSuggesting("edit"));
    keys(gil, "3 ");
    await idle();
    expect([isSuggesting(gil.view.state), seen(gil)]).toEqual([false, "one [+and ]two 3 three"]);
    expect(stored(gil).textContent).toBe("one two 3 three");
    run(gil, setSuggesting("suggest"));
    expect(caret(gil)).toBe("one and two 3 |three");
    go(gil, "two");
    keys(gil, "then ");
    expect(open(gil).map(({ text }) => text)).toEqual(["and then "]);
  });

  test("a plugin's trailing paragraph is suggested only once the user types in it", async () => {
    const trailing = new Plugin({
      appendTransaction: (_, __, { doc, tr }) =>
        doc.lastChild!.type === p().type ? null : tr.insert(doc.content.size, p()),
    });
    const gil = await user("Gil", "suggest", node("doc", node("heading", "Title")), [trailing]);
    const version = gil.doc.version();
    go(gil, "Title");
    await idle();
    expect([seen(gil), gil.review.all]).toEqual(["Title/", []]);
    gil.view.dispatch(gil.view.state.tr.setSelection(TextSelection.atEnd(gil.view.state.doc)));
    keys(gil, "Body");
    expect([seen(gil), open(gil).length, gil.doc.version()]).toEqual(["Title/[+Body]", 1, version]);
  });
});

describe("with a colleague", () => {
  test("the caret stays in its suggestion while the colleague types beside it and moves its block", async () => {
    const [gil, ada] = await pair(p("aa"), p("end"));
    go(gil, "aa");
    keys(gil, "aaa");
    gil.view.dispatch(gil.view.state.tr.setSelection(TextSelection.create(gil.view.state.doc, 2)));
    ada.view.dispatch(ada.view.state.tr.insertText("a", 2));
    await sync(gil, ada);
    expect(caret(gil)).toBe("a|aaaaa");
    const { tr, doc } = ada.view.state;
    ada.view.dispatch(tr.insert(doc.content.size, doc.firstChild!).delete(0, doc.firstChild!.nodeSize));
    await sync(gil, ada);
    keys(gil, "!");
    await sync(gil, ada);
    expect([seen(gil), seen(ada)]).toEqual(Array(2).fill("end/[+a!aa]aaa"));
  });

  test.each(["page", "decision"])(
    "typing continues behind an accepted suggestion whose %s arrives first",
    async (first) => {
      const [gil, ada] = await pair(p("Say"));
      gil.view.dispatch(gil.view.state.tr.setSelection(TextSelection.atEnd(gil.view.state.doc)));
      keys(gil, " hello");
      await sync(gil, ada);
      run(ada, selectSuggestion(open(ada)[0]!), acceptAt);
      if (first === "page") meet(gil, ada);
      else meet({ doc: gil.review.companion }, { doc: ada.review.companion });
      await idle();
      await sync(gil, ada);
      keys(gil, " there");
      await sync(gil, ada);
      expect([seen(gil), seen(ada)]).toEqual(Array(2).fill("Say hello[+ there]"));
    },
  );

  test("typing that an accept had not seen stays suggested", async () => {
    const [gil, ada] = await pair(p("Pay 10."));
    go(gil, "10", true);
    keys(gil, "twenty");
    await sync(gil, ada);
    ada.review.accept(open(ada)[0]!);
    keys(gil, " on");
    await sync(gil, ada);
    keys(gil, "e");
    await sync(gil, ada);
    expect([seen(gil), seen(ada)]).toEqual(Array(2).fill("Pay twenty[+ one]."));
  });

  test("a rejected or outdated suggestion leaves both editors", async () => {
    const [gil, ada] = await pair(p("one two three"));
    for (const word of ["one", "three"]) {
      go(gil, word, true);
      keys(gil, word.toUpperCase());
    }
    await sync(gil, ada);
    go(ada, "wo");
    expect([suggestionsAt(ada.view.state), rejectAt(ada.view.state), acceptAt(ada.view.state)]).toEqual([
      [],
      false,
      false,
    ]);
    go(ada, "ne");
    run(ada, rejectAt);
    go(ada, "ree");
    keys(ada, "-");
    await sync(gil, ada);
    expect([seen(gil), seen(ada)]).toEqual(Array(2).fill("one two th-ree"));
    expect(gil.review.all.map(({ state }) => state).sort()).toEqual(["outdated", "rejected"]);
  });

  test("two suggesters see each other's suggestions, and edit only their own", async () => {
    const [gil, ada] = await pair(p("one two"));
    run(ada, setSuggesting("suggest"));
    go(ada, "two", true);
    keys(ada, "2");
    go(gil, "one", true);
    keys(gil, "first");
    await sync(gil, ada);
    go(gil, "two", true);
    run(gil, baseKeymap["Backspace"]!);
    await sync(gil, ada);
    expect(open(gil)).toHaveLength(3);
    run(gil, undo);
    await sync(gil, ada);
    expect([seen(gil), seen(ada)]).toEqual(Array(2).fill("[-one][+first] [-two][+2]"));
  });

  test("a widget goes through the schema, and content that the schema cannot display stays text", async () => {
    const strict = new Schema({
      nodes: {
        doc: { content: "paragraph+" },
        paragraph: { content: "text*", toDOM: () => ["p", 0] },
        text: {},
      },
      marks: {
        link: {
          attrs: { href: {} },
          toDOM: ({ attrs: { href } }) => (href.startsWith("https:") ? ["a", { href }, 0] : ["span", 0]),
        },
      },
    });
    const [page, link] = [
      strict.node("doc", null, strict.node("paragraph", null, strict.text("abc"))),
      strict.marks["link"]!,
    ];
    const ada = await user("Ada", "edit", page);
    const agent = await user("<b>", "edit", ada);
    for (const [i, href] of ["javascript:alert(1)", 7, "https://example.org/"].entries())
      agent.review.propose(new Transform(stored(agent)).insert(i + 1, strict.text("<img>", [link.create({ href })])));
    await sync(ada, agent);
    expect(seen(ada)).toBe("[+<img>]a[+<img>]b[+<img>]c");
    const [only, ...others] = ada.view.dom.querySelectorAll("a, b, img:not(.ProseMirror-separator)");
    expect([only!.getAttribute("href"), others]).toEqual(["https://example.org/", []]);
    expect(only!.dispatchEvent(new MouseEvent("click", { bubbles: true, cancelable: true }))).toBe(false);
  });
});

describe("refusals", () => {
  const picture = schema.node("icon", { src: pictureSource({ sha256: "0".repeat(64), size: 1, type: "image/png" }) });
  test.each<[string, (gil: User) => void, RegExp]>([
    ["a table's row", (gil) => run(gil, addRowAfter), /table/],
    ["a page's attribute", ({ view }) => view.dispatch(view.state.tr.setDocAttribute("lang", "de")), /attributes/],
    ["an attached picture", ({ view }) => view.dispatch(view.state.tr.replaceSelectionWith(picture)), /picture/],
  ])("%s is reported and taken back, and earlier typing stays", async (_, edit, message) => {
    const [gil] = await pair(node("table", row("ab", "cd")), p("end"));
    go(gil, "b");
    keys(gil, "x");
    const { doc } = gil.view.state;
    edit(gil);
    await idle();
    expect(gil.refused).toEqual([expect.stringMatching(message)]);
    expect(gil.view.state.doc.toJSON()).toEqual(doc.toJSON());
    keys(gil, "y");
    expect(open(gil).map(({ text }) => text)).toEqual(["xy"]);
  });

  test("wrong arguments name the remedy", async () => {
    const [gil] = await pair(p("a"));
    expect(() => suggesting(Promise.resolve(gil.review) as never)).toThrow(/awaited result/);
    expect(() => suggesting(gil.review, { mode: "on" as never })).toThrow(DriftwoodError);
    expect(() => setSuggesting(true as never)).toThrow(/"suggest" or "edit"/);
  });
});

test("in random sessions, accepting everything in any order gives what direct editing gives", async () => {
  const names = Object.keys(ACTIONS).filter((name) => !/row|column/.test(name));
  for (let seed = 1; seed <= SESSIONS; seed += 1) {
    seedRandomness(seed);
    const random = dice(seed);
    const ada = await user("Ada", "edit", PAGE);
    const [gil, direct] = [await user("Gil", "suggest", ada), await user("Dee", "edit", ada)];
    const [version, story] = [gil.doc.version(), [] as string[]];
    for (let i = 0; i < 12; i += 1) {
      const { doc } = gil.view.state;
      const near = (pos: number): number => TextSelection.near(doc.resolve(Math.min(pos, doc.content.size))).from;
      const from = random(3) === 0 ? gil.view.state.selection.from : near(random(doc.content.size));
      const to = random(4) === 0 ? near(from + random(8)) : from;
      const selection = TextSelection.between(doc.resolve(from), doc.resolve(to));
      const isInCell = [selection.$from, selection.$to].some(
        ($pos) => $pos.depth > 0 && $pos.node(1).type.name === "table",
      );
      if (isInCell && !selection.$from.sameParent(selection.$to)) continue;
      const name = [...names, "link"][random(names.length + 1)]!;
      story.push(`${name} at ${selection.from}..${selection.to}`);
      const act = ({ view }: User): void => {
        view.dispatch(
          view.state.tr.setSelection(TextSelection.create(view.state.doc, selection.anchor, selection.head)),
        );
        if (name === "link") toggleMark(schema.marks["link"]!, { href: "#" })(view.state, view.dispatch);
        else ACTIONS[name]!(view, () => String.fromCharCode(0x3b1 + i));
      };
      act(gil);
      // Backspace can move a paragraph into a table or out of it.
      if (gil.refused.splice(0).filter((message) => expect(message).toMatch(/table/)).length === 0) act(direct);
      if (random(4) === 0) run(gil, setSuggesting("edit"), setSuggesting("suggest"));
      await idle();
      expect(gil.view.state.doc.toJSON(), `seed ${seed}: ${story.join(", ")}`).toEqual(direct.view.state.doc.toJSON());
    }
    await sync(gil, ada);
    expect(gil.doc.version()).toEqual(version);
    for (const suggestion of open(ada))
      expect(selectSuggestion(suggestion)(ada.view.state), `seed ${seed}: one is invisible`).toBe(true);
    for (let left = open(ada); left.length > 0; left = open(ada)) ada.review.accept(left[random(left.length)]!);
    await sync(gil, ada);
    for (const { view } of [ada, gil]) {
      expect(view.state.doc.toJSON(), `seed ${seed}: ${story.join(", ")}`).toEqual(direct.view.state.doc.toJSON());
      expect(view.dom.querySelector(".driftwood-suggestion")).toBeNull();
    }
    for (const { view } of [ada, gil, direct]) view.dom.remove();
  }
}, 3_600_000);
