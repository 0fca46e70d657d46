import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import { open, workspace } from "driftwood-sync";

test("each turn of documents in memory has its delta and status, and a later workspace lists them", async () => {
  const options = { storage: "memory" } as const;
  const [first, second, copy] = [
    await open("turns/a", options),
    await open("turns/b", options),
    await open("copy", options),
  ];
  await nextTurn();
  const [copied, unsaved]: [string[], number[]] = [[], []];
  first.on("delta", (delta) => {
    copy.import(delta);
    copied.push(copy.text("t").toString());
  });
  first.on("status", (status) => unsaved.push(status.unsaved));
  for (const doc of [first, first, second, first, second, second]) {
    doc.text("t").insert(0, "x");
    await nextTurn();
  }
  // Creating the text counts as a change.
  expect([copied, unsaved]).toEqual([
    ["x", "xx", "xxx"],
    [2, 3, 4],
  ]);

  const notes = await workspace("turns/", options);
  await expect.poll(() => notes.names()).toEqual(["turns/a", "turns/b"]);
  await Promise.all([notes, first, second, copy].map((it) => it.close()));
});
