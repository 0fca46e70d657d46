import { Notebook } from "../src/notebook";
import { expect, test } from "./support/test";

test("a key changes nothing in the list but what it says of that note @full", async () => {
  const notebook = await Notebook.open({ notebook: "keys", relays: [], isPrivate: false });
  const ids = [1, 2, 3].map(() => notebook.create());
  const docs = await Promise.all(ids.map((id) => notebook.note(id)));
  const body = docs[0]!.text("body");
  const edited = (): Promise<void> => new Promise((resolve) => {
    const stop = notebook.subscribe(() => {
      stop();
      resolve();
    });
  });
  const write = async (at: number, text: string): Promise<void> => {
    const done = edited();
    body.insert(at, text);
    await done;
  };

  await write(0, "word ".repeat(100));
  await expect.poll(() => notebook.notes().some(({ excerpt }) => excerpt !== "")).toBe(true);
  const before = notebook.notes();
  await write(body.length, "x");
  expect(notebook.notes()).toBe(before);

  await write(0, "x");
  const after = notebook.notes();
  expect(after.filter((note) => !before.includes(note)).map(({ id }) => id)).toEqual([ids[0]]);
  expect(after.find(({ id }) => id === ids[0])!.excerpt).toMatch(/^xword/);
  for (const opened of [...docs, notebook.workspace, notebook.doc]) await opened.close();
});
