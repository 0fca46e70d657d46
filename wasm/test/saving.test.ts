import { expect, test } from "vitest";
import { Saving } from "../ts/saving.js";
import type { Session } from "../ts/session.js";

test("the module is not asked about each of many who wait, and none is passed over", async () => {
  let [saved, asked] = [0, 0];
  const raw = {
    isDiscarded: () => false,
    storeNow: () => 0,
    checkSave: () => undefined,
    isSaved: (_: number, mark: number) => (asked++, mark % 2 ** 42 <= saved),
  };
  const saving = new Saving({ raw, status: { current: { state: "offline" } }, askState: (call: (_: typeof raw) => unknown) => call(raw) } as unknown as Session);
  const done: number[] = [];
  // An older write that is asked about later, and one under another id.
  const marks = [...Array.from({ length: 1_000 }, (_, i) => 3 + i), 1, 2 ** 42 + 2];
  const waits = marks.map((mark) => saving.change(mark, "relay").then(() => done.push(mark)));
  [saved, asked] = [3, 0];
  saving.look();
  await Promise.all([waits[0], ...waits.slice(-2)]);
  expect(done).toEqual([3, 1, 2 ** 42 + 2]);
  expect(asked).toBe(4);
});
