import { expect, test, vi } from "vitest";

import { type Doc, onSaving, open, type SavingState } from "driftwood-sync";

type Told = Pick<Doc, "on" | "saved" | "status">;

/** A document of which the test says how it stands. */
function fake(saved: boolean, unsaved = saved ? 0 : 1) {
  const listeners = new Set<[string, () => void]>();
  const waiting: (() => void)[] = [];
  const status = { state: "online", unsaved, saved: { local: true, relay: saved, replicated: false } };
  const doc = {
    status,
    saved: (level: string) => new Promise<void>((resolve) => { expect(level).toBe("relay"); waiting.push(resolve); }),
    on: (event: string, fn: () => void) => {
      const entry: [string, () => void] = [event, fn];
      listeners.add(entry);
      return () => listeners.delete(entry);
    },
  } as unknown as Told;
  return {
    doc, listeners, waiting,
    tell: (event: string) => {
      if (event === "delta") status.unsaved += 1;
      for (const [name, fn] of [...listeners]) if (name === event) fn();
    },
    is: (state: string) => { status.state = state; for (const [name, fn] of [...listeners]) if (name === "status") fn(); },
  };
}

test("a badge says how one's own writes stand, and does not flicker", async () => {
  vi.useFakeTimers();
  const { doc, listeners, waiting, tell, is } = fake(true);
  const told: SavingState[] = [];
  const off = onSaving(doc, (state) => told.push(state));
  expect(told).toEqual(["saved"]);
  // The relay answers each key before the next one.
  for (let key = 0; key < 20; key += 1) {
    tell("delta");
    await vi.advanceTimersByTimeAsync(100);
    waiting.shift()?.();
  }
  expect(told).toEqual(["saved", "saving"]);
  await vi.advanceTimersByTimeAsync(1_000);
  expect(told).toEqual(["saved", "saving"]);
  while (waiting.length > 0) {
    waiting.shift()?.();
    await vi.advanceTimersByTimeAsync(1_000);
  }
  expect(told).toEqual(["saved", "saving", "saved"]);
  is("offline");
  tell("delta");
  await vi.advanceTimersByTimeAsync(1_000);
  expect(waiting.length).toBe(1);
  is("connecting");
  is("online");
  waiting.shift()?.();
  await vi.advanceTimersByTimeAsync(0);
  expect(told.slice(3)).toEqual(["offline", "saving", "saved"]);
  tell("delta");
  off();
  await vi.advanceTimersByTimeAsync(1_000);
  expect(told.length).toBe(7);
  expect(listeners.size).toBe(0);
  vi.useRealTimers();
});

test("what an earlier visit left unsaved is being saved", async () => {
  const { doc, waiting } = fake(false);
  const told: SavingState[] = [];
  onSaving(doc, (state) => told.push(state));
  await vi.waitFor(() => expect(waiting.length).toBe(1));
  waiting.shift()?.();
  await vi.waitFor(() => expect(told).toEqual(["saving", "saved"]));
});

test("a badge starts as saved if only other users' changes are unconfirmed", () => {
  const told: SavingState[] = [];
  onSaving(fake(false, 0).doc, (state) => told.push(state));
  expect(told).toEqual(["saved"]);
});

test("what others write leaves a badge alone", async () => {
  const [here, there] = [await open("badge"), await open("badge, of others")];
  const told: SavingState[] = [];
  onSaving(here, (state) => told.push(state));
  there.text("body").insert(0, "Hello");
  here.import(there.export());
  await new Promise((resolve) => { setTimeout(resolve); });
  expect(told).toEqual(["saved"]);
  here.text("body").insert(5, "!");
  await vi.waitFor(() => expect(told).toEqual(["saved", "saving"]));
  await Promise.all([here.close(), there.close()]);
});
