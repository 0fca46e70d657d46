// In a file of its own: after a panic the module is of no use to any other test.
import { expect, test, vi } from "vitest";
import { open, type DriftwoodError } from "driftwood-sync";

test("every document hears of a panic, also where the trap is swallowed, and nothing goes on", async () => {
  const [doc, other] = [await open("panic-1", { storage: "memory" }), await open("panic-2", { storage: "memory" })];
  const heard: DriftwoodError[] = [];
  other.on("error", (error) => heard.push(error));
  const opening = open("panic-3", { storage: "memory" });
  const [text, kept] = [doc.text("t"), other.text("t")];
  // The module asks for the time in the midst of an edit, when the document cannot be read.
  const clock = vi.spyOn(Date, "now").mockImplementationOnce(() => {
    try {
      return text.length;
    } catch {
      return 0;
    }
  });
  try {
    text.insert(0, "x");
  } catch {
    // Whether this edit gets to its end makes no difference.
  }
  clock.mockRestore();

  // Not "unreachable", which is what the trap says.
  expect(heard.map(({ code, message }) => [code, message])).toEqual([["PANIC", expect.stringMatching(/panicked at .*already .*borrowed/s)]]);
  expect((heard[0]?.cause as Error).stack).toMatch(/wasm-function\[\d+\]/);
  await expect(opening).rejects.toBe(heard[0]);
  expect(() => other.text("t")).toThrow(heard[0]);
  expect(() => kept.insert(0, "x")).toThrow(heard[0]);
});
