import { ensureSyntaxTree } from "@codemirror/language";
import type { syntaxTree } from "@codemirror/language";
import { EditorState } from "@codemirror/state";
import { markdown } from "../src/markdown";
import { expect, test } from "./support/test";

type Tree = ReturnType<typeof syntaxTree>;

const SENTENCE = "What the tide brings in *at night* it takes away again by noon. ";
const LENGTH = 300_000;
const READ_MAX = 20_000;

const LINES = `${SENTENCE}\n`.repeat(LENGTH / SENTENCE.length);
const texts = { "a text without blank lines": LINES, "a text in one line": LINES.replaceAll("\n", "") };

for (const [name, doc] of Object.entries(texts)) {
  test(`a key has little read anew of ${name} @full`, () => {
    const state = EditorState.create({ doc, extensions: markdown() });
    const before = wholeTree(state);
    for (const at of [0, doc.length >> 1, doc.length]) {
      const after = wholeTree(state.update({ changes: { from: at, insert: "x" } }).state);
      // What was not read anew is the very same object.
      const known = new Set(blocksOf(before));
      const read = blocksOf(after).filter((block) => !known.has(block) && block.children.length > 0);
      expect(read.reduce((sum, block) => sum + block.length, 0), `at ${at}`).toBeLessThan(READ_MAX);
      const fresh = EditorState.create({ doc: `${doc.slice(0, at)}x${doc.slice(at)}`, extensions: markdown() });
      expect(String(after) === String(wholeTree(fresh)), `the tree at ${at} equals a fresh one`).toBe(true);
    }
  });
}

test("the signs of long texts still count @full", () => {
  const state = EditorState.create({ doc: `${LINES}\n# Heading`, extensions: markdown() });
  const names = new Set<string>();
  wholeTree(state).iterate({ from: LINES.length - 100, enter: ({ name }) => void names.add(name) });
  expect([...names]).toEqual(expect.arrayContaining(["Emphasis", "ATXHeading1"]));
});

function wholeTree(state: EditorState): Tree {
  return ensureSyntaxTree(state, state.doc.length, 60_000)!;
}

/** The blocks of a tree, which holds long rows of them in nodes without a name. */
function blocksOf(tree: Tree): Tree[] {
  return (tree.children as Tree[]).flatMap((child) => (child.type.isAnonymous ? blocksOf(child) : [child]));
}
