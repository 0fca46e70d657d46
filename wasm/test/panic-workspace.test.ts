// In a file of its own, because the module is unusable afterwards.
import { expect, test, vi } from "vitest";
import { workspace } from "driftwood-sync";

test("a crash of the module deletes no document from a workspace", async () => {
  const notes = await workspace("notes/", { storage: "memory" });
  const note = await notes.open("notes/a");
  const text = note.text("body");
  text.insert(0, "x");
  await notes.synced();
  const deleted: string[] = [];
  const errors: string[] = [];
  notes.on("change", (change) => deleted.push(...change.deleted));
  notes.on("error", ({ code }) => errors.push(code));
  note.on("error", () => undefined);

  // The module reads the clock during an edit, when reading the document panics.
  const clock = vi.spyOn(Date, "now").mockImplementationOnce(() => text.length);
  expect(() => text.insert(0, "z")).toThrow();
  clock.mockRestore();
  await vi.waitUntil(() => errors.includes("PANIC") && !notes.status.synced, { timeout: 60_000 });
  expect([notes.names(), deleted]).toEqual([["notes/a"], []]);
});
