// @vitest-environment happy-dom
/** The React hooks and the editors' diff views, with versions from the real relay. */
import { EditorView as CodeView } from "@codemirror/view";
import { Editor, Extension, getSchema } from "@tiptap/core";
import { StarterKit } from "@tiptap/starter-kit";
import type { Node } from "prosemirror-model";
import { EditorState } from "prosemirror-state";
import { blockquote, doc as page, em, h1, hr, img, li, p, pre, schema, strong, ul } from "prosemirror-test-builder";
import { Transform } from "prosemirror-transform";
import { EditorView } from "prosemirror-view";
import { createElement, StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { describe, expect, onTestFinished, test } from "vitest";

import type { Doc } from "driftwood-sync";
import { authorColour, showDiff as showTextDiff } from "driftwood-sync/history/codemirror";
import { showDiff } from "driftwood-sync/history/prosemirror";
import { useBlame, useDiff, useVersion, useVersions } from "driftwood-sync/history/react";
import { applyToPage, nodeOf, pictures, pictureSource, updatePage } from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { historyRelay } from "./history-relay.js";

const relay = await historyRelay();

/** The HTML of an editor, with `[+user:…]`, `[-user:…]` and `[~user:…]` for changes, and without attributes. */
function marked(node: globalThis.Node): string {
  if (!(node instanceof Element)) return node.textContent;
  if (node.matches(".ProseMirror-separator, .ProseMirror-trailingBreak, .cm-widgetBuffer")) return "";
  const inner = [...node.childNodes].map(marked).join("");
  const sign = node.matches(".driftwood-inserted")
    ? "+"
    : node.matches(".driftwood-deleted")
      ? "-"
      : node.matches(".driftwood-formatted") && "~";
  const html = node.matches("ins, del, span, div")
    ? inner
    : node.matches("img, hr")
      ? `<${node.localName}>`
      : `<${node.localName}>${inner}</${node.localName}>`;
  return sign ? `[${sign}${node.getAttribute("data-user")}:${html}]` : html;
}

describe("ProseMirror", () => {
  type Edit = Node | ((transform: Transform) => Transform);

  /** Ada writes `start`. Bob and Ada then take turns with the edits, and the view displays all of those. */
  async function compare(start: Node | ((doc: Doc) => Promise<Node>), ...edits: Edit[]) {
    const { ada, bob, commit, past } = await relay.team();
    const write = (edit: Edit) => (doc: Doc) =>
      typeof edit === "function"
        ? applyToPage(doc, doc.text("page"), edit(new Transform(nodeOf(schema, doc.text("page")))))
        : updatePage(doc, doc.text("page"), schema, edit);
    const from = await commit(ada, write(typeof start === "function" ? await start(ada) : start));
    let to = from;
    for (const [turn, edit] of edits.entries()) to = await commit(turn % 2 === 0 ? bob : ada, write(edit));
    const options = {
      changes: await past.diff(from, to),
      before: (await past.read(from)).text("page"),
      after: (await past.read(to)).text("page"),
    };
    const state = EditorState.create({
      doc: nodeOf(schema, options.after),
      plugins: [showDiff(options), pictures(ada)],
    });
    const view = new EditorView(document.body.appendChild(document.createElement("div")), { state });
    onTestFinished(() => view.destroy());
    return { view, options, html: marked(view.dom) };
  }

  test("a past page renders through nodeOf, with each author's words marked and deleted words still formatted", async () => {
    const start = page(h1("Plan"), p("Take the ", strong("early"), " ferry"));
    const { view, options, html } = await compare(
      start,
      (tr) => tr.delete(16, 22),
      (tr) => tr.insert(21, schema.text(" <b>north</b>")),
    );
    expect(nodeOf(schema, options.before).eq(start)).toBe(true);
    expect(html).toBe("<h1>Plan</h1><p>Take the [-bob:<strong>early</strong> ]ferry[+ada: <b>north</b>]</p>");
    expect([view.editable, view.dom.querySelector("b")]).toEqual([false, null]);
    expect(view.dom.querySelector("del")!.title).toBe("Deleted by bob");
  });

  test.each<[string, Node, Edit, string]>([
    [
      "a deleted heading",
      page(p("a"), h1("gone"), p("b")),
      page(p("a"), p("b")),
      "<p>a</p><h1>[-bob:gone]</h1><p>b</p>",
    ],
    ["a deleted last block", page(p("a"), h1("gone")), page(p("a")), "<p>a</p><h1>[-bob:gone]</h1>"],
    [
      "a deleted list item",
      page(ul(li(p("a")), li(p("gone")), li(p("b")))),
      page(ul(li(p("a")), li(p("b")))),
      "<ul><li><p>a</p></li><li><p>[-bob:gone]</p></li><li><p>b</p></li></ul>",
    ],
    [
      "a deleted list",
      page(p("a"), ul(li(p("x")), li(p("y"))), p("b")),
      page(p("a"), p("b")),
      "<p>a</p><ul><li><p>[-bob:x]</p></li><li><p>[-bob:y]</p></li></ul><p>b</p>",
    ],
    [
      "a deletion across blocks",
      page(p("ab"), p("cd"), p("ef")),
      (tr) => tr.delete(2, 10),
      "<p>a[-bob:b]<p>[-bob:cd]</p>[-bob:e]f</p>",
    ],
    ["a join", page(p("ab"), p("cd")), (tr) => tr.join(4), "<p>ab[-bob:¶]cd</p>"],
    ["a split", page(p("abcd")), (tr) => tr.split(3), "<p>ab[+bob:¶]</p><p>cd</p>"],
    ["a new rule", page(p("a"), p("b")), page(p("a"), hr(), p("b")), "<p>a</p>[+bob:<hr>]<p>b</p>"],
    ["a deleted rule", page(p("a"), hr(), p("b")), page(p("a"), p("b")), "<p>a</p>[-bob:<hr>]<p>b</p>"],
    ["a new mark", page(p("ab cd")), page(p("ab ", em("cd"))), "<p>ab <em>[~bob:cd]</em></p>"],
    [
      "a changed block type",
      page(p("ab"), p("cd")),
      (tr) => tr.setBlockType(1, 1, schema.nodes.heading, { level: 1 }),
      "<h1>[~bob:ab]</h1><p>cd</p>",
    ],
  ])("%s is marked where it belongs", async (_, start, edit, expected) => {
    expect((await compare(start, edit)).html).toBe(expected);
  });

  test.each<[string, Node, Edit, unknown[]]>([
    ["typing at the start of a line", page(p("ab")), (tr) => tr.insert(1, schema.text("x")), []],
    ["a split", page(h1("abcd"), p("e")), (tr) => tr.split(3), []],
    ["a join", page(p("ab"), p("cd")), (tr) => tr.join(4), []],
    ["a deleted block", page(p("a"), h1("gone"), p("b")), page(p("a"), p("b")), []],
    [
      "a changed block type",
      page(p("ab")),
      (tr) => tr.setBlockType(1, 1, schema.nodes.heading, { level: 2 }),
      [["block", {}, { type: "heading", attrs: { level: 2 } }]],
    ],
    [
      "a block that becomes code",
      page(p("ab")),
      (tr) => tr.setBlockType(1, 1, schema.nodes.code_block),
      [["block", {}, { type: "code_block" }]],
    ],
    [
      "a changed picture",
      page(p("a", img({ src: "a.png" }))),
      (tr) => tr.setNodeAttribute(2, "alt", "Map"),
      [["embed", null, { attrs: { alt: "Map" } }]],
    ],
  ])("the diff of %s has no internal marks", async (_, start, edit, expected) => {
    const formats = (await compare(start, edit)).options.changes.filter((change) => change.kind === "format");
    expect(formats.map(({ name, removed, value }) => [name, removed, value])).toEqual(expected);
  });

  test("after random edits of text and structure, the view holds the newer page and every deleted letter", async () => {
    const start = page(
      h1("abc def"),
      p("ghi ", strong("jkl")),
      ul(li(p("mno"), ul(li(p("pqr")))), li(p("stu"))),
      hr(),
      p(),
      blockquote(p("vw"), p("xyz")),
      pre("a\nb"),
      p("end"),
    );
    const letters = (text: string): string => (text.match(/\w/g) ?? []).sort().join("");
    for (const seed of [1, 2, 3]) {
      const roll = dice(seed);
      const edit = (tr: Transform): Transform => {
        const from = roll(tr.doc.content.size);
        const $from = tr.doc.resolve(from);
        if (!$from.parent.inlineContent || roll(2) === 0)
          return tr.deleteRange(from, Math.min(tr.doc.content.size, from + roll(16)));
        return roll(2) === 0 ? tr.split(from) : tr.insert(from, schema.text("NEW"));
      };
      const { view, options } = await compare(
        start,
        (tr) => edit(edit(edit(tr))),
        (tr) => edit(edit(edit(tr))),
      );
      const shown = (selector: string): string =>
        letters([...view.dom.querySelectorAll(selector)].map(({ textContent }) => textContent).join(""));
      const changed = (kind: string): string =>
        letters(
          options.changes.map((change) => (change.kind === kind ? (change.removed ?? change.value) : "")).join(""),
        );
      expect([shown("del"), shown("ins")], `seed ${seed}`).toEqual([changed("remove"), changed("insert")]);
      expect(letters(view.dom.textContent)).toBe(letters(options.after.toString() + changed("remove")));
    }
  });

  test("a deleted picture is loaded from its attachment", async () => {
    const start = async (doc: Doc): Promise<Node> =>
      page(p("a", img({ src: pictureSource(await doc.attach(new Blob(["png"], { type: "image/png" }))) })));
    const { view, html } = await compare(start, page(p("a")));
    expect(html).toBe("<p>a[-bob:<img>]</p>");
    await expect
      .poll(() => view.dom.querySelector("del img")!.getAttribute("src"), { timeout: 60_000 })
      .toMatch(/^blob:/);
  });

  test("Tiptap displays the same difference", async () => {
    const { options } = await compare(page(p("old words")), page(p("new words")));
    const extensions = [
      StarterKit,
      Extension.create({ name: "diff", addProseMirrorPlugins: () => [showDiff(options)] }),
    ];
    const editor = new Editor({
      element: document.createElement("div"),
      extensions,
      editable: false,
      content: nodeOf(getSchema(extensions), options.after).toJSON(),
    });
    expect(marked(editor.view.dom)).toBe("<p>[-bob:old][+bob:new] words</p>");
    editor.destroy();
  });

  test("versions that do not match the changes are refused", async () => {
    const { options } = await compare(page(p("old words")), page(p("new words")));
    const create = (doc: Node, given) => () => EditorState.create({ doc, plugins: [showDiff(given)] });
    const newer = nodeOf(schema, options.after);
    expect(create(page(p("other")), options)).toThrow("displays the newer page");
    expect(create(newer, { ...options, after: options.before })).toThrow("do not lead to this text");
    expect(create(newer, { ...options, before: options.after })).toThrow("do not start at this text");
  });
});

describe("CodeMirror", () => {
  test("marks the changes of one text by author, keeps CRLF offsets, and treats markup and colours as data", async () => {
    const { ada, bob, commit, past } = await relay.team();
    const from = await commit(ada, () => [
      ada.text("body").insert(0, "one\r\n<i>two</i>\r\nthree"),
      ada.text("other").insert(0, "x"),
    ]);
    await commit(bob, () => [bob.text("body").delete(5, 12), bob.text("other").update("y")]);
    const to = await commit(ada, () => ada.text("body").insert(10, " 😀"));
    const after = (await past.read(to)).text("body");
    const colour = (user: string): string => (user === "bob" ? "red; background: url(/tracker)" : authorColour(user));
    const extensions = showTextDiff({ changes: await past.diff(from, to), after, colour });
    const view = new CodeView({ parent: document.body, doc: after.toString(), extensions });
    expect([...view.contentDOM.children].map(marked)).toEqual(["one\r", "[-bob:<i>two</i>\r\n]three[+ada: 😀]"]);
    expect([view.state.readOnly, view.dom.querySelector("i")]).toEqual([true, null]);
    expect(view.dom.querySelector("ins")!.getAttribute("style")).toContain(authorColour("ada"));
    expect(view.dom.innerHTML).not.toContain("tracker");
    view.destroy();
    expect(() => new CodeView({ doc: "other", extensions })).toThrow("displays the newer text");
  });

  test("a text that was deleted with its key is displayed as deleted", async () => {
    const { ada, bob, commit, past } = await relay.team();
    const from = await commit(ada, () => [
      ada.map("notes").text("a").insert(0, "gone"),
      ada.map("notes").set("kept", true),
    ]);
    const to = await commit(bob, () => bob.map("notes").delete("a"));
    const view = new CodeView({
      parent: document.body,
      extensions: showTextDiff({
        changes: await past.diff(from, to),
        after: (await past.read(to)).map("notes").text("a"),
      }),
    });
    expect(view.dom.querySelector("del")).toMatchObject({ textContent: "gone", title: "Deleted by bob" });
    view.destroy();
  });
});

describe("React", () => {
  function mount(Component: () => string): (text: string) => Promise<void> {
    const element = document.createElement("main");
    const root = createRoot(element);
    root.render(createElement(StrictMode, null, createElement(Component)));
    onTestFinished(() => root.unmount());
    return (text) => expect.poll(() => element.textContent, { timeout: 60_000 }).toBe(text);
  }

  test("the hooks load versions and a diff after a reconnect, and never pair an ID with another version's content", async () => {
    const { ada, bob, commit } = await relay.team();
    const first = await commit(ada, () => ada.text("body").insert(0, "one"));
    ada.offline(true);
    const contents = new Set<string>();
    let reload: () => void;
    const shows = mount(() => {
      const versions = useVersions(ada);
      const [latest, previous] = versions.data ?? [];
      const [version, diff] = [useVersion(ada, latest?.id), useDiff(ada, previous?.id, latest?.id)];
      reload = versions.reload;
      if (version.data) contents.add(`${latest.id === first} ${version.data.text("body").toString()}`);
      return (
        versions.error?.code ??
        ([versions, version, diff].some(({ loading }) => loading)
          ? "loading"
          : `${version.data.text("body").toString()} by ${diff.data.at(-1).user}`)
      );
    });
    await shows("OFFLINE");
    ada.offline(false);
    await shows("one by ada");
    await commit(bob, () => bob.text("body").insert(3, " two"));
    reload();
    await shows("one two by bob");
    expect([...contents]).toEqual(["true one", "false one two"]);
  });

  test("useBlame follows edits", async () => {
    const { ada, bob, commit } = await relay.team();
    await commit(ada, () => ada.text("body").insert(0, "one"));
    const text = ada.text("body");
    const shows = mount(
      () =>
        useBlame(ada, text)
          .data?.map(({ start, end, user }) => `${user} ${start}-${end}`)
          .join() ?? "",
    );
    await shows("ada 0-3");
    bob.text("body").insert(0, "zero ");
    await shows("bob 0-5,ada 5-8");
  });
});
