/** A page in the back/forward cache is frozen. If it keeps a transaction open, no other page can use the database. */
import type { AttachmentRef } from "driftwood-sync";
import type { Action } from "./harness/tab";
import { expect, test } from "./harness/test";
import { attachedEnd, LARGE_BYTES } from "./helpers";

/** A navigation does not always meet a transaction, so each test leaves the page several times. */
const ROUNDS = 3;

/** Each activity keeps the database busy until the page is hidden. */
const activities: Record<string, Action<undefined, void>> = {
  typing: ({ append, repeat }) => repeat(() => void append("x")),

  "attaching and reading files": async ({ attachments, doc, repeat }) => {
    await attachments();
    const add = (): Promise<AttachmentRef> => doc.attach(new Blob([String(Math.random())]));
    const first = await add();
    repeat(async () => doc.map("files").set("latest", await add()));
    repeat(() => doc.attachment(first));
  },

  "updating a workspace": async (app) => {
    const notes = await (await app.package()).workspace("notes/", { summarize: ({ body }) => typeof body });
    app.repeat(() => notes.update(["notes/a", "notes/b"], (note) => void note.text("body").insert(0, "x")));
    app.repeat(() => notes.read("notes/a"));
  },

  "reading previews": async ({ previews, repeat }) => {
    const { preview, previewWorkspace } = await previews();
    repeat(() => preview("notes/main", { view: true }));
    repeat(() => previewWorkspace("notes/"));
  },
};

for (const [name, activity] of Object.entries(activities)) {
  test(`a link that is followed while ${name} locks no tab out`, async ({ tab, newTab }) => {
    const sibling = await newTab();
    await sibling.read("notes/main", { view: true });
    await sibling.write("<start>");
    let lastWord = "<start>";
    for (let round = 1; round <= ROUNDS; round++) {
      expect(await tab.read("notes/main", { view: true })).toContain(lastWord);
      await tab.run(activity);
      await tab.followLink();
      lastWord = `<${round}>`;
      await sibling.write(lastWord);
    }

    await tab.back();
    await tab.read("notes/main", { view: true });
    await tab.write("<back>");
    await sibling.followLink();
    await tab.reload();
    expect((await tab.read("notes/main")).match(/<\w+>/g)?.sort()).toEqual(["<1>", "<2>", "<3>", "<back>", "<start>"]);
  });
}

// Firefox does not cache a page that holds a Web Lock when the navigation starts.
test(
  "a page with an open document returns from the cache, and saves again",
  { tag: ["@chromium", "@webkit"] },
  async ({ tab }) => {
    await tab.read("note");
    await tab.write("a");
    await tab.followLink();
    await tab.back();
    expect(await tab.isRestored()).toBe(true);
    await tab.write("b");
    await tab.reload();
    expect(await tab.read("note")).toBe("ab");
  },
);

// A browser that has just started collects the garbage of a cached page at once.
test("a garbage collection does not evict a cached page", { tag: "@chromium" }, async ({ device, newTab }) => {
  await device.restart();
  const tab = await newTab();
  await tab.run(async (app) => (await (await app.package()).open("closed")).close());
  await tab.read("note");
  await tab.write("a");
  await tab.followLink();
  await tab.back();
  expect(await tab.isRestored()).toBe(true);
});

// WebKit releases the locks of a cached page, so the next page can lease its replica ID.
test("a restored page does not share its replica ID with the page that followed it", async ({ tab }) => {
  await tab.read("note");
  await tab.write("<first>");
  await tab.followLink(({ append }) =>
    addEventListener("pagehide", () => append("<hidden>"), { capture: true, once: true }),
  );
  await tab.read("note");
  await tab.write("<second>");
  await tab.back();
  await tab.read("note");
  await tab.write("<restored>");
  await tab.reload();
  expect((await tab.read("note")).match(/<\w+>/g)?.sort()).toEqual(["<first>", "<hidden>", "<restored>", "<second>"]);
});

test(
  "attaching a large file continues after a link and Back",
  { tag: ["@chromium", "@webkit"] },
  async ({ tab, newTab }) => {
    const sibling = await newTab();
    for (const each of [tab, sibling]) await each.read("note");
    await tab.followLink(async ({ attachments, doc }, size) => {
      await attachments();
      // The link follows the first part's write.
      const isWriting = new Promise<void>((resolve) => {
        const put = Reflect.get(IDBObjectStore.prototype, "put");
        IDBObjectStore.prototype.put = function (this: IDBObjectStore, value, key) {
          if (String(key as unknown).startsWith("att")) resolve();
          return put.call(this, value, key);
        };
      });
      const attaching = doc.attach(new Blob([new Uint8Array(size - 3), "end"]));
      void attaching.then((ref) => doc.map("files").set("large", ref));
      await isWriting;
    }, LARGE_BYTES);
    await sibling.write("not locked out");
    await tab.back();
    expect(await tab.isRestored()).toBe(true);
    await expect.poll(() => tab.run(({ doc }) => doc.map("files").has("large"))).toBe(true);
    expect(await attachedEnd(tab, "large")).toEqual([LARGE_BYTES, "end"]);
  },
);

test(
  "a cached page saves again although the storage process was killed meanwhile",
  { tag: "@webkit" },
  async ({ tab, device }) => {
    await tab.read("note");
    await tab.write("a");
    await tab.followLink(({ append }) => addEventListener("pagehide", () => append("b"), { once: true }));
    await device.killStorageProcess();
    await tab.back();
    expect(await tab.isRestored()).toBe(true);
    await tab.write("c");
    await tab.reload();
    expect(await tab.read("note")).toBe("abc");
  },
);

test(
  "a wipe that a link interrupts locks no tab out, and ends after Back",
  { tag: ["@chromium", "@webkit"] },
  async ({ tab, newTab }) => {
    const sibling = await newTab();
    await tab.read("note");
    await tab.write("private");
    await tab.followLink(async (app) => {
      void (await app.package()).wipe({ discardUnsent: true }).then(() => {
        document.title = "wiped";
      });
    });
    await sibling.run(async (app) => (await app.package()).list());
    await tab.back();
    expect(await tab.isRestored()).toBe(true);
    await expect.poll(() => tab.run(() => document.title)).toBe("wiped");
    expect(await sibling.read("note")).toBe("");
    await sibling.write("not locked out");
  },
);
