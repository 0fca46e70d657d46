// @vitest-environment happy-dom
/** Runs the script of docs/guides/from-yjs.md between a real Hocuspocus and a real relay. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { pathToFileURL } from "node:url";
import { Database } from "@hocuspocus/extension-database";
import { HocuspocusProvider } from "@hocuspocus/provider";
import { Server } from "@hocuspocus/server";
import { Editor, Extension } from "@tiptap/core";
import * as yTiptap from "@tiptap/y-tiptap";
import type { Plugin } from "prosemirror-state";
import { expect, onTestFinished, test, vi } from "vitest";
import * as yProseMirror from "y-prosemirror";
import * as Y from "yjs";

import { open, workspace } from "driftwood-sync";
import { history } from "driftwood-sync/history";
import { driftwood, pictureRef } from "driftwood-sync/prosemirror";
import { exportYjs, importYjs } from "driftwood-sync/yjs";

import { historyRelay, tokenOf } from "./history-relay.js";
import { createBlockNote, extensions, pagesOf } from "./yjs/editors.mjs";
import { migrationArguments, prepareMigration } from "./yjs/guide.mjs";
import { Author, contentOf } from "./yjs/nested.js";
import { client, replica, seeds } from "./yjs/support.js";

const { scratch } = createRequire(import.meta.filename)("../../relay/e2e/support.mjs");
// The relay's attachment routes are on another origin than the test's window.
window.happyDOM.settings.fetch.disableSameOriginPolicy = true;

const PIXELS = Buffer.alloc(450_000, "pixels");
const PICTURE = `data:image/png;base64,${PIXELS.toString("base64")}`;
const until = (condition: () => unknown) => vi.waitUntil(condition, { interval: 10, timeout: 2 ** 30 });

function migrate(folder: string, relay: string, ...flags: string[]) {
  const child = spawn(process.execPath, [...migrationArguments(relay), ...flags], {
    cwd: folder,
    env: { ...process.env, DRIFTWOOD_TOKEN: tokenOf("migration") },
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  const done = Promise.all([text(child.stdout), text(child.stderr), once(child, "close")]).then(
    ([out, log, [status]]) => ({ ...JSON.parse(out || "{}"), log, status }),
  );
  return { child, done };
}

const bind = (ydoc: Y.Doc, root: string): Plugin =>
  (root === "default" ? yTiptap : yProseMirror).ySyncPlugin(ydoc.getXmlFragment(root));

/** For each fragment, a function that opens its editor with a binding. */
const EDITORS = {
  async default(plugins: Plugin[]) {
    const editor = new Editor({
      injectCSS: false,
      extensions: [...extensions, Extension.create({ addProseMirrorPlugins: () => plugins })],
    });
    await new Promise((created) => editor.on("create", created));
    onTestFinished(() => editor.destroy());
    const fill = () =>
      editor.commands
        .setContent(`<h2>Overlapping comments</h2><p>Ask <cite id="u1" title="Skipper"></cite> <b>now</b><br>😀</p><p></p>
      <ul><li><p>outer</p><ol start="3"><li><p><a href="https://example.org">inner</a></p></li></ol></li></ul><pre><code>a\nb</code></pre>
      <table><tr><th colspan="2">wide</th></tr><tr><td rowspan="2"><ul><li>tall</li></ul></td><td></td></tr><tr><td>last</td></tr></table><img src="${PICTURE}"><p>end</p>`);
    return { view: editor.view, fill };
  },
  async blocks(plugins: Plugin[]) {
    const editor = createBlockNote(plugins);
    editor.mount(document.body.appendChild(document.createElement("div")));
    onTestFinished(() => editor.unmount());
    const fill = () =>
      editor.replaceBlocks(editor.document, [
        { type: "heading", props: { level: 2 }, content: "Overlapping comments" },
        {
          type: "bulletListItem",
          content: ["Ask ", { type: "mention", props: { user: "u1" } }],
          children: [{ type: "checkListItem", props: { checked: true }, content: "inner" }],
        },
        {
          type: "table",
          content: {
            type: "tableContent",
            columnWidths: [120, undefined],
            rows: [{ cells: ["a", "b"] }, { cells: ["", "d"] }],
          },
        },
        { type: "image", props: { url: PICTURE, caption: "Harbour" } },
        { type: "paragraph", content: [{ type: "text", text: "end", styles: { textColor: "red" } }] },
      ]);
    return { view: editor.prosemirrorView, fill };
  },
};

test("Tiptap and BlockNote pages move from Hocuspocus to a new device, and back", { timeout: 600_000 }, async () => {
  const [folder, relay, rows] = [scratch(), await historyRelay(), new Map<string, Uint8Array>()];
  const store = prepareMigration(
    folder,
    `export { pagesOf } from "${pathToFileURL(join(import.meta.dirname, "yjs/editors.mjs")).href}";`,
  );
  const database = new Database({
    fetch: async ({ documentName }) => rows.get(documentName) ?? null,
    store: async ({ documentName, state }) => store(documentName, state),
  });
  const server = new Server({
    port: 0,
    address: "127.0.0.1",
    quiet: true,
    stopOnSignals: false,
    extensions: [database],
  });
  await server.listen();
  onTestFinished(() => server.destroy());
  const connect = async (name: string): Promise<HocuspocusProvider> => {
    const provider = new HocuspocusProvider({ url: `ws://127.0.0.1:${server.address.port}`, name });
    await until(() => provider.isSynced);
    return provider;
  };

  const originals = [];
  for (const [root, openEditor] of Object.entries(EDITORS)) {
    const provider = await connect(`notes/${root}`);
    const { view, fill } = await openEditor([bind(provider.document, root)]);
    fill();
    const comment = (threadId: string) => view.state.schema.mark("comment", { threadId });
    view.dispatch(view.state.tr.addMark(4, 12, comment("first")).addMark(8, 18, comment("second")));
    expect(view.state.doc.toString()).toMatch(/comment\(comment\(.*mention.*table.*image/s);
    await until(() =>
      Y.equalSnapshots(Y.snapshot(provider.document), Y.snapshot(server.hocuspocus.documents.get(`notes/${root}`)!)),
    );
    provider.destroy();
    originals.push({ root, openEditor, view, ydoc: provider.document });
  }
  await until(() => server.hocuspocus.getDocumentsCount() === 0);
  const result = await migrate(folder, relay.url).done;
  expect(result, result.log).toMatchObject({ status: 0, imported: 2, problems: 0 });

  for (const { root, openEditor, view: original, ydoc } of originals) {
    const doc = await relay.join(`notes/${root}`, "reader");
    await doc.synced();
    const { view } = await openEditor(driftwood(doc, doc.text(root), { cursors: false }));
    const [url] = await until(() => /attachment:[^"]+/.exec(JSON.stringify(view.state.doc)));
    const json = ({ state }: typeof view): unknown => JSON.parse(JSON.stringify(state.doc).replace(PICTURE, url));
    expect(json(view)).toEqual(json(original));
    expect(PIXELS.equals(Buffer.from(await (await doc.attachment(pictureRef(url)!)).arrayBuffer()))).toBe(true);

    original.dispatch(original.state.tr.insertText("late", 10));
    expect((await importYjs(doc, ydoc, { pages: pagesOf() })).problems).toEqual([]);
    await doc.saved("relay");
    expect(json(view)).toEqual(json(original));

    rows.set(`back/${root}`, Y.encodeStateAsUpdate(await exportYjs(doc, { pages: pagesOf() })));
    const provider = await connect(`back/${root}`);
    const back = await openEditor([bind(provider.document, root)]);
    await until(() => back.view.state.doc.textContent);
    provider.destroy();
    expect(json(back.view)).toEqual(json(original));
    expect(JSON.stringify(back.view.state.doc).includes(PICTURE)).toBe(true);
  }
});

test("a dry run counts the problems by code, and never contacts the relay", async () => {
  let connections = 0;
  const relay = createServer((socket) => [(connections += 1), socket.destroy()]);
  await once(relay.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void relay.close());
  const [folder, ydoc] = [scratch(), client(1)];
  ydoc.getMap("m").set("sub", new Y.Doc());
  ydoc.getMap("m").set("picture", PICTURE);
  prepareMigration(folder, "export const pagesOf = () => ({});")("notes/a", Y.encodeStateAsUpdate(ydoc));
  const result = await migrate(folder, `ws://127.0.0.1:${(relay.address() as AddressInfo).port}`, "--dry-run").done;
  expect([result, connections]).toMatchObject([{ status: 1, imported: 1, codes: { UNSUPPORTED: 1, ATTACHED: 1 } }, 0]);
});

test("the script counts a refused upload, and goes on", async () => {
  const [folder, relay, ydoc] = [scratch(), await historyRelay("--quota", "full/:documents=1"), client(1)];
  await (await relay.join("full/a", "writer")).map("m").set("k", 1).saved("relay");
  ydoc.getText("t").insert(0, "old");
  const store = prepareMigration(folder, "export const pagesOf = () => ({});");
  for (const name of ["full/b", "notes/a"]) store(name, Y.encodeStateAsUpdate(ydoc));
  const result = await migrate(folder, relay.url).done;
  expect(result, result.log).toMatchObject({ status: 1, imported: 1, failed: 1 });
  expect(result.log).toContain("full/b: uploading failed");
});

const SEEDS = seeds(5, 1000);

test(
  `the script is killed and run again, twice at once, also for late edits (${SEEDS.length} documents)`,
  { timeout: 600_000 + 3_000 * SEEDS.length },
  async () => {
    const [folder, relay] = [scratch(), await historyRelay()];
    const store = prepareMigration(folder, "export const pagesOf = () => ({});");
    const notes = SEEDS.map((seed) => new Author(seed)).map((author, i) => ({
      name: `seeded/${SEEDS[i]}`,
      author,
      ydoc: author.history(),
      wanted: {},
    }));
    for (const note of notes) note.wanted = contentOf(note.ydoc);
    store("v2", Y.encodeStateAsUpdateV2(notes[0]!.ydoc));
    store("damaged", Uint8Array.of(1, 2, 3));
    const sentinel = await relay.join(notes[notes.length >> 2]!.name, "reader");
    const dropped = await relay.join("dropped", "writer");
    dropped.map("m").set("k", 1);
    await dropped.saved("relay");

    for (const isLate of [false, true]) {
      for (const { name, ydoc } of notes) store(name, Y.encodeStateAsUpdate(ydoc));
      const killed = migrate(folder, relay.url);
      sentinel.on("change", () => killed.child.kill("SIGKILL"));
      await killed.done;
      for (const result of await Promise.all([1, 2].map(() => migrate(folder, relay.url).done))) {
        expect(result, result.log).toMatchObject({
          status: 1,
          failed: 2,
          log: expect.stringContaining("damaged: decoding the Yjs update failed"),
        });
        expect(result.log.match(/\S+(?=: not in the database)/g)).toEqual(["dropped"]);
      }
      for (const note of notes) {
        const doc = await open(note.name, { relay: relay.url, token: tokenOf("writer"), namespace: `late-${isLate}` });
        await doc.synced();
        expect(contentOf(doc), note.name).toEqual(note.wanted);
        if (!isLate) {
          note.author.editDriftwood(doc, 8);
          // yjs-model.test.ts checks what an undisturbed import gives.
          const undisturbed = await replica(doc);
          await importYjs(undisturbed, note.author.editYjs(note.ydoc, 10));
          note.wanted = contentOf(undisturbed);
          await Promise.all([doc.saved("relay"), undisturbed.close()]);
        }
        await doc.close();
      }
    }
  },
);

test("with a relay, an import uploads a missing picture, hides its records, and respects rights and a discard", async () => {
  const [relay, ydoc, interrupted] = [await historyRelay(), client(1), await replica()];
  ydoc.getMap("m").set("picture", PICTURE);
  await importYjs(interrupted, ydoc);
  await (await relay.join("notes/a", "migration")).import(interrupted.export()).saved("relay");
  const doc = await relay.join("notes/a", "writer");
  expect((await importYjs(doc, ydoc)).changed).toBe(false);
  await doc.saved("relay");
  expect((await exportYjs(await relay.join("notes/a", "reader", "read"))).getMap("m").get("picture") === PICTURE).toBe(
    true,
  );

  const notes = await workspace("notes/", { relay: relay.url, token: tokenOf("writer"), summarize: Object.keys });
  onTestFinished(() => notes.close());
  await notes.synced();
  expect(await until(() => notes.summaries().get("notes/a"))).toEqual(["m"]);
  expect(await notes.read("notes/a")).toEqual(doc.toJSON());
  const [version] = await history(doc).list();
  expect(JSON.stringify(await history(doc).diff(undefined, version!.id))).not.toContain("driftwood:yjs");
  ydoc.getMap("m").set("late", 1);
  await expect(importYjs(await relay.join("notes/a", "reader", "read"), ydoc)).rejects.toMatchObject({
    code: "FORBIDDEN",
  });
  await notes.delete("notes/a", { discard: true });
  await until(() => doc.map("m").size === 0);
  await expect(importYjs(doc, ydoc)).rejects.toMatchObject({ code: "IMPORT_CLOSED" });
});

test.each([0, 10])(
  "a discard after %i deletions refuses a first import, and a plain deletion does not",
  async (deletions) => {
    const [relay, ydoc] = [await historyRelay(), client(1)];
    ydoc.getText("t").insert(0, "old");
    const notes = await workspace("notes/", { relay: relay.url, token: tokenOf("writer") });
    onTestFinished(() => notes.close());
    for (const discard of [false, true]) {
      const name = `notes/${discard}`;
      const doc = await notes.open(name);
      doc.map("m").set("k", 1);
      await doc.saved("relay");
      for (let i = 0; i < deletions; i += 1) {
        await notes.delete(name);
        await notes.restore(name);
      }
      await notes.delete(name, { discard });
      await notes.synced();
      const outcome = await importYjs(await relay.join(name, "migration"), ydoc).catch((error: unknown) => error);
      expect(outcome).toMatchObject(discard ? { code: "IMPORT_CLOSED" } : { changed: true });
    }
  },
);

test("a signal ends an export's wait for its first sync", async () => {
  const [server, stop] = [createServer((socket) => socket.destroy()), new AbortController()];
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const doc = await open("unsynced", { relay: `ws://127.0.0.1:${(server.address() as AddressInfo).port}` });
  onTestFinished(() => doc.close());
  const exported = exportYjs(doc, { signal: stop.signal });
  setTimeout(() => stop.abort(new Error("too slow")));
  await expect(exported).rejects.toThrow("too slow");
});
