import { expect, test } from "vitest";

import { open, type DocText, type TextPatch } from "driftwood-sync";
import { dice } from "./dice.js";

let count = 0;

async function textOf(content: string): Promise<{ text: DocText; patches: TextPatch[] }> {
  const text = (await open(`update-${count++}`)).text("t");
  text.insert(0, content);
  const patches: TextPatch[] = [];
  text.subscribe((_, change) => void patches.push(...change.patches));
  return { text, patches };
}

test("update keeps the marks and cursors between two changes", async () => {
  const { text, patches } = await textOf("one two three");
  text.mark(4, 7, "bold", true);
  const cursor = text.cursor(5);
  text.update("none two threes");
  expect(patches).toEqual([
    { at: 0, deleted: 0, inserted: "n" },
    { at: 14, deleted: 0, inserted: "s" },
  ]);
  expect([text.resolve(cursor), text.toDelta()[1]]).toEqual([6, { insert: "two", attributes: { bold: true } }]);
});

test("update reaches any string, and an invalid one changes nothing", async () => {
  const random = dice(1);
  const parts = ["a", "b", " ", "\n", "\r\n", "😀", "😁", "\u{2f601}", "日", "e\u0301"];
  const { text } = await textOf("");
  for (let round = 0; round < 2_000; round += 1) {
    const wanted = Array.from({ length: random(16) }, () => parts[random(parts.length)]).join("");
    text.update(wanted);
    expect(text.toString()).toBe(wanted);
  }
  text.update("a b c");
  expect(() => text.update("x b \ud83d")).toThrow(expect.objectContaining({ code: "SPLIT_SURROGATE" }));
  expect(text.toString()).toBe("a b c");
});

test("update finds thousands of replacements, and gives up on a scrambled text", async () => {
  const lines = Array.from({ length: 4_000 }, (_, i) => `line ${i} cat\n`);
  const { text, patches } = await textOf(lines.join(""));
  text.update(lines.join("").replaceAll("cat", "cut"));
  expect(patches.splice(0).map(({ deleted, inserted }) => deleted + inserted)).toEqual(lines.map(() => "1u"));
  const reversed = lines.reverse().join("").replaceAll("cat", "cut");
  text.update(reversed);
  expect([patches.length, text.toString()]).toEqual([1, reversed]);
});

test.each(["\n", " ", "😀"])(
  "update changes little in a long text whose words are separated by %j",
  async (separator) => {
    const random = dice(2);
    const words = Array.from({ length: 10_000 }, () => `w${random(1_000)}`);
    const { text, patches } = await textOf(words.join(separator));
    for (let round = 0; round < 40; round += 1) {
      for (let edit = 0; edit < 3; edit += 1) words.splice(random(words.length), random(3), "😁");
      text.update(words.join(separator));
      expect(text.toString() === words.join(separator)).toBe(true);
      expect(patches.splice(0).reduce((sum, { deleted, inserted }) => sum + deleted + inserted.length, 0)).toBeLessThan(
        60,
      );
    }
  },
);

test("cursors return when a deletion is undone, on every replica and repeatedly", async () => {
  const [here, there] = [await open("cursors-here"), await open("cursors-there")];
  const text = here.text("t");
  text.insert(0, "a long word");
  const cursors = [text.cursor(2, "right"), text.cursor(6, "left")];
  const steps = here.undoManager({ scope: text });
  there.import(here.export());
  for (let round = 0; round < 3; round += 1) {
    text.delete(0, text.length);
    steps.undo();
    there.import(here.export({ since: there.version() }));
    for (const doc of [here, there]) expect(cursors.map((cursor) => doc.text("t").resolve(cursor))).toEqual([2, 6]);
  }
});
