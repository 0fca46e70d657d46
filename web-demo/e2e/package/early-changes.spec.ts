import type { Route } from "@playwright/test";
import { inFirefox } from "../support/browser";
import {
  blockDatabase,
  crash,
  expect,
  freeze,
  onRelay,
  replaceDelay,
  type Tab,
  test,
  TRANSACTION_TIMER_MS,
} from "./fixtures";

/** The replica ID locks that tabs hold in `mode`, or are queued for. */
const idLocks = (tab: Tab, state: "held" | "pending", mode: LockMode): Promise<string[]> =>
  tab.run(
    async ([state, mode]) => {
      const locks = (await navigator.locks.query())[state].filter(
        (lock) => lock.mode === mode && /^dw:[\da-f]+$/.test(lock.name),
      );
      return locks.map(({ name }) => name);
    },
    [state, mode],
  );

const type = (tab: Tab, text: string): Promise<void> =>
  tab.run((text) => void doc.text("body").insert(doc.text("body").length, text), text);

/** Two tabs with the text "a", of which the reader has a confirmed guard for the writer. */
async function guardedPair(newTab: (beside?: Tab) => Promise<Tab>, options = {}): Promise<[Tab, Tab]> {
  const writer = await newTab();
  const reader = await newTab(writer);
  for (const tab of [writer, reader]) await tab.open("note", options);
  await expect.poll(async () => (await writer.status()).peers).toBe("relay" in options ? 2 : 1);
  await reader.run(() => {
    const CONFIRM = 7;
    window.spy = new BroadcastChannel("driftwood");
    window.confirmed = new Promise((resolve) => {
      spy.addEventListener("message", ({ data }) => data[1] === CONFIRM && resolve());
    });
  });
  await writer.write("a");
  await reader.run(() => confirmed);
  await expect.poll(reader.text).toBe("a");
  return [writer, reader];
}

/** Blocks a tab's main thread, and returns how to continue. A tab that is paused in the debugger would lose its messages. */
async function block(tab: Tab): Promise<() => Promise<void>> {
  let onRequest: (route: Route) => void;
  const requested = new Promise<Route>((resolve) => {
    onRequest = resolve;
  });
  await tab.page.route("**/block", (route) => onRequest(route));
  await tab.run(
    () =>
      void setTimeout(() => {
        const request = new XMLHttpRequest();
        request.open("GET", "/block", false);
        request.send();
      }),
  );
  const route = await requested;
  return () => route.fulfill();
}

/** Makes the writes of one tab fail from its next change on. After an earlier failure, it would refuse early changes. */
async function failWrites(): Promise<void> {
  await doc.saved("local");
  const put = Object.getOwnPropertyDescriptor(IDBObjectStore.prototype, "put").value;
  let isFailing = false;
  IDBObjectStore.prototype.put = function (value, key) {
    isFailing ||= key[0] === "rec";
    if (isFailing) throw new DOMException("the disk is gone", "UnknownError");
    return put.call(this, value, key);
  };
}

test("a sibling shows a keystroke while the disk is still busy", async ({ newTab }) => {
  const [writer, reader] = await guardedPair(newTab);
  const blocker = await newTab(writer);
  // After a timeout, the writer would send the change although it is not stored.
  const restoreTimeout = await replaceDelay(writer, TRANSACTION_TIMER_MS, 10_000_000);
  await blocker.run(blockDatabase);
  await type(writer, "b");
  await expect.poll(reader.text).toBe("ab");
  expect(await writer.status()).toMatchObject({ saved: { local: false } });
  expect(await writer.codes()).toEqual([]);
  await restoreTimeout();
  await blocker.run(() => {
    window.released = true;
  });
  await writer.run(() => doc.saved("local"));
});

test("a closed writer's ID returns to the pool", async ({ newTab }) => {
  const [writer, reader] = await guardedPair(newTab);
  const [lease] = await idLocks(reader, "pending", "shared");
  await writer.page.close();
  await expect
    .poll(async () => [...(await idLocks(reader, "pending", "shared")), ...(await idLocks(reader, "held", "shared"))])
    .toEqual([]);
  const successor = await newTab(reader);
  await successor.open("note");
  expect(await idLocks(reader, "held", "exclusive")).toContain(lease);
});

test("a crashed writer's ID is not leased while a sibling holds its unstored change", async ({ newTab }) => {
  test.skip(inFirefox, "it stops tabs through Chromium's DevTools protocol");
  const [writer, reader] = await guardedPair(newTab);
  const [lease] = await idLocks(reader, "pending", "shared");
  const resume = await block(reader);
  // The writer stops after it has sent the change, and before it starts the transaction.
  await freeze(writer.page, `IDBDatabase.prototype.transaction = () => { debugger; }; doc.text("body").insert(1, "b")`);
  await crash(writer.page);

  const successor = await newTab(reader);
  await successor.open("note");
  await successor.write("c");
  expect(await successor.text()).toBe("ac");
  expect(await idLocks(successor, "held", "shared")).toEqual([lease]);
  expect(await idLocks(successor, "held", "exclusive")).not.toContain(lease);
  await resume();
  // The reader drops "b" if it learns of the crash first.
  await expect.poll(reader.text).toMatch(/^a(bc|cb|c)$/);
  await expect.poll(successor.text).toBe(await reader.text());
  await reader.run(() => doc.saved("local"));
  await successor.reload();
  await successor.open("note");
  expect(await successor.text()).toBe(await reader.text());
});

test("a tab that cannot store an early change retires the writer's ID before it uploads the change", async ({
  newTab,
  relay,
}) => {
  const [writer, reader] = await guardedPair(newTab, { relay: relay.url });
  const [lease] = await idLocks(reader, "pending", "shared");
  await reader.run(failWrites);
  await writer.run(() => doc.offline(true));
  await type(writer, "b");
  await expect.poll(() => onRelay(relay, "note")).toBe("ab");
  expect(await reader.run((id) => localStorage.getItem(`driftwood-retired:${id}`), lease.slice("dw:".length))).toBe("");
});
