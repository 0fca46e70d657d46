/** A stored document that cannot be read must not look like an empty one. */
import { randomBytes } from "node:crypto";
import type { Tab } from "./harness/tab";
import { expect, test } from "./harness/test";
import { store } from "./helpers";

/** A text whose record has a row of its own. */
const LARGE = randomBytes(12_000).toString("base64");

/** Aborts every transaction that reads a document's large records, or without a name the commits, until the page gets the event `readable`. */
const breakReads = (tab: Tab, name?: string): Promise<void> =>
  tab.run((_, name) => {
    const method = "getAllRecords" in IDBObjectStore.prototype ? "getAllRecords" : "getAll";
    const read = Reflect.get(IDBObjectStore.prototype, method) as (this: IDBObjectStore, query: unknown) => IDBRequest;
    Reflect.set(
      IDBObjectStore.prototype,
      method,
      function (this: IDBObjectStore, query?: IDBKeyRange | { query: IDBKeyRange }) {
        const request = read.call(this, query);
        const range = query !== undefined && "query" in query ? query.query : query;
        const [section, document] = Array.isArray(range?.lower) ? (range.lower as unknown[]) : [];
        if (name ? section === "rec" && document === name : this.name === "commits") this.transaction.abort();
        return request;
      },
    );
    addEventListener("readable", () => {
      Reflect.set(IDBObjectStore.prototype, method, read);
    });
  }, name);

const repairReads = (tab: Tab): Promise<unknown> => tab.run(() => dispatchEvent(new Event("readable")));

for (const [what, text, name] of [
  ["commits", "stored", undefined],
  ["large records", LARGE, "note"],
] as const) {
  test(`a document whose ${what} cannot be read is not loaded, and gets its content later`, async ({ tab }) => {
    await store(tab, "note", text);
    await tab.reload();
    await breakReads(tab, name);
    await tab.open("note");
    expect(await tab.status()).toMatchObject({ loaded: false, persistent: false });
    await expect.poll(tab.codes).toContain("STORAGE_UNAVAILABLE");
    await repairReads(tab);
    await expect.poll(tab.status).toMatchObject({ loaded: true, persistent: true });
    expect(await tab.text()).toBe(text);
  });
}

test("a workspace is not loaded without a document that it cannot read", async ({ tab }) => {
  await store(tab, "notes/readable", "one");
  await store(tab, "notes/unreadable", LARGE);
  await tab.reload();
  await breakReads(tab, "notes/unreadable");
  const seen = await tab.run(async (app) => {
    const notes = await (await app.package()).workspace("notes/");
    const listsWhileLoaded: string[] = [];
    const isComplete = (): boolean => {
      if (notes.status.loaded) listsWhileLoaded.push(notes.names().join());
      return notes.status.loaded && notes.names().length === 2;
    };
    const complete = new Promise<void>((resolve) => {
      for (const event of ["status", "change"] as const) notes.on(event, () => isComplete() && resolve());
      if (isComplete()) resolve();
    });
    const content = await notes.read("notes/unreadable").catch(({ code }: { code: string }) => code);
    dispatchEvent(new Event("readable"));
    await complete;
    return {
      content,
      listsWhileLoaded: [...new Set(listsWhileLoaded)],
      repaired: await notes.read("notes/unreadable"),
    };
  });
  expect(seen).toEqual({
    content: expect.stringMatching(/^STORAGE_/),
    listsWhileLoaded: ["notes/readable,notes/unreadable"],
    repaired: { body: LARGE },
  });
});
