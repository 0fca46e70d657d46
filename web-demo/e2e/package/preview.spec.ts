/** `driftwood-sync/preview` and the `view` option, on real IndexedDB and a real relay. */
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { inFirefox } from "../support/browser";
import { blockDatabase, expect, test } from "./fixtures";
import { append, call, openWorkspace, synced } from "./workspace-helpers";

/** A busy machine must not turn a preview into a timeout. */
const timeoutMs = 120_000;
const view = true;

const preview = (tab, name, options = {}) =>
  tab.run(async (args) => (await import("/preview.js")).preview(...args), [name, { timeoutMs, ...options }]);
const bodyOf = async (tab, name, options) => (await preview(tab, name, options))?.value.body;
const list = (tab, options = {}) =>
  tab.run(
    async (options) => {
      const early = await (await import("/preview.js")).previewWorkspace("notes/", options);
      return early && Object.fromEntries(early.names.map((name) => [name, early.summaries.get(name) ?? null]));
    },
    { timeoutMs, ...options },
  );
const storedViews = async (tab) =>
  (await tab.rows())
    .map(([key]) => key)
    .filter(([section]) => section.startsWith("view"))
    .map((key) => key.join(" "));

test("a preview needs one small script, and creates no database on a new profile", async ({ tab }) => {
  const requests = [];
  tab.page.on("request", (request) => requests.push(new URL(request.url()).pathname));
  expect([await preview(tab, "note"), await preview(tab, "note", { namespace: "ada" }), await list(tab)]).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
  expect(await tab.run(() => indexedDB.databases())).toEqual([]);
  expect(requests.filter((path) => path !== "/favicon.ico")).toEqual(["/preview.js"]);
  // The aborted attempt must not disturb an `open` that creates the database at the same time.
  await Promise.all([preview(tab, "note"), tab.open("note", {})]);
  await tab.write("Ebb");
  expect(await tab.codes()).toEqual([]);
});

test("the view is stored when the document is idle, closes or is reloaded, and an outdated one is not returned", async ({
  tab,
  newTab,
}) => {
  const other = await newTab(tab);
  await other.open("note", { view });
  await tab.open("note", { view });
  await tab.write("Ebb");
  await tab.run(() =>
    doc
      .map("m")
      .set("odd", [Uint8Array.of(1), 2n ** 60n])
      .saved(),
  );
  await expect
    .poll(() => preview(tab, "note"))
    .toEqual({ source: "device", value: { body: "Ebb", m: { odd: [Uint8Array.of(1), 2n ** 60n] } } });
  await expect.poll(() => other.run(() => doc.map("m").has("odd"))).toBe(true);
  await other.close();

  await tab.write(" and");
  await tab.reload();
  // Only Chromium completes a fenced write of a closing page.
  expect(inFirefox ? ["Ebb and", undefined] : ["Ebb and"]).toContain(await bodyOf(tab, "note"));
  await tab.edit("note", { view }, " flow");
  expect(await bodyOf(tab, "note")).toBe("Ebb and flow");
  expect(await preview(tab, "note", { storage: "memory" })).toBeUndefined();
  await tab.edit("note", {}, "!");
  expect(await preview(tab, "note")).toBeUndefined();
  expect(await storedViews(tab)).toEqual([]);
});

test("the view of a tab that has missed another tab's edit is never returned", async ({ tab, newTab }) => {
  await tab.run(() => {
    delete window.BroadcastChannel;
  });
  await tab.page.clock.install();
  await tab.open("note", { view });
  await tab.page.clock.pauseAt(Date.now() + 60_000);
  await tab.write("Ebb");
  const later = await newTab(tab);
  await later.edit("note", { view }, " and flow");
  expect(await bodyOf(later, "note")).toBe("Ebb and flow");
  await tab.page.clock.runFor(1_000);
  expect(["Ebb and flow", undefined]).toContain(await bodyOf(later, "note"));
});

test("a view function chooses the value, a view over 1 MiB is skipped, and a failing function is reported", async ({
  tab,
}) => {
  const visit = (kind) =>
    tab.run(async (kind) => {
      const views = {
        rich: (doc) => doc.text("body").toDelta(),
        large: () => "x".repeat(2 ** 20 + 1),
        async: async () => 1,
      };
      await openDoc("note", { view: views[kind] });
      doc.text("body").insert(0, "a");
      await doc.close();
    }, kind);
  await visit("rich");
  expect((await preview(tab, "note")).value).toEqual([{ insert: "a" }]);
  await visit("large");
  expect(await storedViews(tab)).toEqual([]);
  await visit("async");
  expect(await tab.codes()).toEqual(["VIEW_FAILED"]);
  expect(await tab.run(() => dw.open("note", { view: "yes" }).catch(({ code }) => code))).toBe("INVALID_ARGUMENT");
});

test("a preview gives up when the database is blocked or the token function fails", async ({ tab }) => {
  await tab.edit("note", { view }, "Ebb");
  expect(
    await tab.run(async () =>
      (await import("/preview.js")).preview("note", { token: () => Promise.reject(new Error("signed out")) }),
    ),
  ).toBeUndefined();
  await tab.run(blockDatabase);
  expect(await preview(tab, "note", { timeoutMs: 50 })).toBeUndefined();
});

test("a peer's erasure, discardUnsent, destroy and wipe delete the stored view", async ({ tab, newTab, relay }) => {
  const [peer, options] = [await newTab(), { relay: relay.url }];
  const store = async (name) => {
    await tab.open(name, { ...options, view });
    await tab.write("Secret", "relay");
    await tab.close();
    expect(await storedViews(tab)).toEqual([`view ${name}`]);
  };
  // These visits store no new view, and `storedViews` runs before any preview, which would delete an outdated one.
  await store("erased by a peer");
  await peer.open("erased by a peer", options);
  await peer.synced();
  await peer.run(() => doc.text("body").erase(0, 6).saved("relay"));
  await tab.open("erased by a peer", options);
  await tab.synced();
  await tab.run(() => doc.saved());
  expect(await storedViews(tab)).toEqual([]);

  await store("discarded");
  await tab.open("discarded", options);
  await tab.synced();
  await tab.run(() => doc.discardUnsent());
  expect(await storedViews(tab)).toEqual([]);

  // Here the document is open with a pending view while it is removed.
  for (const remove of [
    () => tab.call("destroy", "removed", { discardUnsent: true }),
    () => tab.call("wipe", { discardUnsent: true }),
  ]) {
    await tab.edit("removed", { view }, "Secret");
    await tab.open("removed", { view });
    await tab.write(" too");
    await remove();
    await tab.reload();
    expect(await storedViews(tab)).toEqual([]);
    expect(await preview(tab, "removed")).toBeUndefined();
  }
});

test("a preview shows only the copy that open would use, and a sign-in deletes the views of other users", async ({
  tab,
  team,
}) => {
  const [first, second, guest] = [team.first, team.second, team.guest].map((options) => ({
    ...options,
    fromRelay: false,
  }));
  await tab.edit("note", { ...team.first, view }, "First");
  await tab.edit("own", { namespace: "user-2", view }, "In a namespace");
  expect([await bodyOf(tab, "note", first), await bodyOf(tab, "note", guest)]).toEqual(["First", undefined]);
  expect(await preview(tab, "note", second)).toBeUndefined();
  expect([
    await bodyOf(tab, "own", { namespace: "user-2" }),
    await bodyOf(tab, "own", { namespace: "user-1" }),
    await bodyOf(tab, "own"),
  ]).toEqual(["In a namespace", undefined, undefined]);

  await tab.open("note", { ...team.first, view });
  await tab.run((token) => doc.setToken(token), team.second.token);
  await expect.poll(() => tab.codes()).toContain("ACCOUNT_CHANGED");
  await tab.edit("other", { ...team.second, view }, "Second");
  expect(await storedViews(tab)).toEqual(["view@user-2 other"]);
  for (const options of [first, second, guest]) expect(await preview(tab, "note", options)).toBeUndefined();
  expect([await bodyOf(tab, "other", first), await bodyOf(tab, "other", second)]).toEqual([undefined, "Second"]);
  expect(await preview(tab, "other", guest)).toBeUndefined();
});

test("a workspace's preview has the listed names and their current summaries", async ({ tab, team }) => {
  const options = { ...team.first, summaryVersion: 1 };
  await openWorkspace(tab, options);
  for (const name of ["kept", "deleted", "discarded", "destroyed", "changed"])
    await append(tab, `notes/${name}`, `Is ${name}`);
  await tab.run(async () => (await ws.open("notes/discarded", { view: true })).close());
  expect(await storedViews(tab)).toEqual(["view@user-1 notes/discarded"]);
  await synced(tab);
  await call(tab, "delete", "notes/deleted");
  await call(tab, "delete", "notes/discarded", { discard: true });
  expect(await storedViews(tab)).toEqual([]);
  await synced(tab);
  await call(tab, "close");
  await tab.call("destroy", "notes/destroyed", { discardUnsent: true });
  await tab.edit("notes/changed", team.first, " again");
  await tab.reload();

  expect(await list(tab, options)).toEqual({ "notes/changed": null, "notes/kept": "Is kept" });
  expect(await list(tab, { ...options, summaryVersion: 2 })).toBeUndefined();
  expect(await list(tab, { ...team.second, summaryVersion: 1 })).toBeUndefined();

  await openWorkspace(tab, options);
  await call(tab, "restore", "notes/deleted");
  await fetch(`http://127.0.0.1:${team.relay.port}/api/documents/notes/kept`, {
    method: "DELETE",
    headers: { authorization: `Bearer ${team.relay.token("root", "*:admin")}` },
  });
  await expect
    .poll(() => list(tab, options))
    .toEqual({ "notes/changed": "Is changed again", "notes/deleted": "Is deleted", "notes/destroyed": "Is destroyed" });
});

test("a new device previews from a relay, if the user may read the document and it is small enough", async ({
  tab,
  newTab,
  team,
}) => {
  const [author, name] = [await newTab(), "a/../b ü?#"];
  await author.open(name, team.first);
  await author.write("High tide");
  await author.run(() => doc.text("body").mark(0, 4, "bold", true).saved("relay"));
  expect(await preview(tab, name, team.second)).toEqual({ source: "relay", value: { body: "High tide" } });
  expect(await bodyOf(tab, name, { ...team.second, texts: "delta" })).toEqual([
    { insert: "High", attributes: { bold: true } },
    { insert: " tide" },
  ]);
  for (const options of [team.guest, team.as("user-3", "other:read"), { ...team.second, maxBytes: 5 }])
    expect(await preview(tab, name, options)).toBeUndefined();
  expect(await preview(tab, "missing", team.second)).toBeUndefined();
  expect(
    await tab.run(
      async ([name, options]) => {
        const { preview } = await import("/preview.js");
        const withFunction = { ...options, view: () => 0 };
        return [
          await preview(name, withFunction),
          (await preview(name, { ...withFunction, fromRelay: ({ body }) => body.length })).value,
        ];
      },
      [name, { ...team.second, timeoutMs }],
    ),
  ).toEqual([undefined, 9]);
  expect(await tab.run(() => indexedDB.databases())).toEqual([]);
  // The relay may lack the latest changes of a device that has a copy.
  expect(await preview(author, name, team.first)).toBeUndefined();
});

test("previews omit deleted documents, and have the trees and names that the open document and workspace have", async ({
  tab,
  newTab,
  relay,
}) => {
  const [author, options] = [await newTab(), { relay: relay.url }];
  await openWorkspace(author, options);
  const outline = await author.run(async () => {
    const [note, deleted] = [await ws.open("notes/outline"), await ws.open("notes/deleted", { view: true })];
    const tree = note.tree("tree");
    tree.data(tree.create(tree.create())).text("title").insert(0, "Leaf");
    await deleted.text("body").insert(0, "Draft").saved();
    await ws.delete("notes/deleted");
    await Promise.all([note.close(), deleted.close()]);
    return ws.read("notes/outline");
  });
  await append(author, "notes/purged", "Gone soon");
  await synced(author);
  expect(await storedViews(author)).toEqual([]);
  expect([(await preview(tab, "notes/outline", options)).value, await preview(tab, "notes/deleted", options)]).toEqual([
    outline,
    undefined,
  ]);

  await openWorkspace(tab, { ...options, keep: "opened" });
  await synced(tab);
  expect(await list(tab, options)).toEqual({ "notes/outline": null, "notes/purged": null });
  await fetch(`http://127.0.0.1:${relay.port}/api/documents/notes/purged`, { method: "DELETE" });
  for (const device of [tab, author])
    await expect.poll(async () => Object.keys(await list(device, options))).toEqual(["notes/outline"]);
  await relay.kill();
  for (const device of [tab, author]) {
    await device.reload();
    await openWorkspace(device, options);
    expect(await call(device, "names")).toEqual(["notes/outline"]);
  }
});

test("a relay that sends no CORS headers, as releases before 0.1.2 do, gives no preview", async ({
  tab,
  newTab,
  relay,
}) => {
  test.skip(inFirefox, "Firefox reports the blocked response as a page error");
  const author = await newTab();
  await author.open("note", { relay: relay.url });
  await author.write("High tide", "relay");
  const statuses = [];
  const proxy = createServer(
    ({ url }, response) =>
      void fetch(`http://127.0.0.1:${relay.port}${url}`).then(async (answer) => {
        statuses.push(answer.status);
        return response
          .writeHead(answer.status, { "content-type": "application/json", connection: "close" })
          .end(await answer.text());
      }),
  );
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const result = await preview(tab, "note", { relay: `ws://127.0.0.1:${proxy.address().port}` }).finally(() =>
    proxy.close(),
  );
  expect([result, statuses]).toEqual([undefined, [200]]);
});

test("an editor with a preview from a relay takes no keys until the document has downloaded", async ({
  tab,
  newTab,
  relay,
}) => {
  const [author, options] = [await newTab(), { relay: relay.url }];
  await author.open("note", options);
  await author.write("High tide", "relay");
  // The page has no bundler, so bare imports are redirected to the installed packages.
  await tab.page.route(/\/npm\/|\/(codemirror|early-edits)\.js/, async (route) => {
    const [path, name] = new URL(route.request().url()).pathname.split("/npm/");
    const source = await readFile(
      name ? new URL(import.meta.resolve(name)) : new URL(`.${path}`, import.meta.resolve("driftwood-sync")),
      "utf8",
    );
    await route.fulfill({
      contentType: "text/javascript",
      body: source.replaceAll(/\bfrom ?["'](@?\w[\w/-]*)["'];/g, 'from "/npm/$1";'),
    });
  });
  const early = await preview(tab, "note", options);
  await author.write(" at noon", "relay");

  await relay.kill();
  await tab.run(
    async ([early, options]) => {
      const names = [
        "/npm/@codemirror/state",
        "/npm/@codemirror/view",
        "/index.js",
        "/codemirror.js",
        "/preview-codemirror.js",
      ];
      const [{ Compartment }, { EditorView }, { open }, { driftwood }, { previewEditor }] = await Promise.all(
        names.map((name) => import(name)),
      );
      const slot = new Compartment();
      window.editor = new EditorView({
        parent: document.body,
        doc: early.value.body,
        extensions: [previewEditor(early), slot.of([])],
      });
      editor.focus();
      window.doc = await open("note", options);
      void doc.synced().then(() => {
        editor.dispatch({ effects: slot.reconfigure(driftwood(doc, doc.text("body"))) });
        window.isBound = true;
      });
    },
    [early, options],
  );
  await tab.page.keyboard.type("Lost: ");
  expect(await tab.run(() => editor.state.doc.toString())).toBe("High tide");

  await relay.restart();
  for (const device of [tab, author]) await device.run(() => dispatchEvent(new Event("online")));
  await expect.poll(() => tab.run(() => window.isBound)).toBe(true);
  await tab.run(() => editor.dispatch({ selection: { anchor: 0 } }));
  await tab.page.keyboard.type("Note: ");
  await expect.poll(() => author.text()).toBe("Note: High tide at noon");
});
