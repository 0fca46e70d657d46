import type { WebSocketRoute } from "@playwright/test";
import { expect, onRelay, test } from "./fixtures";
import { call, expectTitles, openWorkspace, synced } from "./workspace-helpers";

/** Keeps transactions that store a short text open until `released` is set. */
function holdWritesOf(text: string): void {
  IDBTransaction.prototype.commit = () => {};
  const add = Object.getOwnPropertyDescriptor(IDBObjectStore.prototype, "add").value;
  IDBObjectStore.prototype.add = function (...args) {
    const spin = () => {
      this.get(0).onsuccess = () => window.released || spin();
    };
    if (this.name === "commits" && new TextDecoder().decode(args[0]).includes(text)) spin();
    return add.apply(this, args);
  };
}

/** A relay may acknowledge an upload before it sends its own changes. This delays the upload of a document until `text` has arrived. */
function downloadFirst(socket: WebSocketRoute, name: string, text: string): void {
  const server = socket.connectToServer();
  let held;
  socket.onMessage((message) => {
    if (held) return void held.push(message);
    if (message.includes(name)) held = [];
    server.send(message);
  });
  server.onMessage((message) => {
    socket.send(message);
    if (!held || !message.includes(text)) return;
    for (const waiting of held.splice(0)) server.send(waiting);
    socket.onMessage((later) => server.send(later));
  });
}

test("a summary follows a change that is stored after a background upload has closed the document", async ({
  tab,
  newTab,
  relay,
}) => {
  const [options, remote] = [{ relay: relay.url }, await newTab()];
  await tab.open("notes/a", options);
  await tab.write("Trip", "relay");
  await tab.run(() => doc.offline(true));
  await tab.write("!");
  // A small upload would travel in a batch, which opens no document.
  await tab.run(() => void doc.map("data").set("noise", crypto.getRandomValues(new Uint8Array(8_192))));
  await tab.close();
  // This ends the switch, which would hold the uploader back too.
  await tab.reload();
  await remote.open("notes/a", options);
  await remote.synced();
  await remote.run(() => doc.text("body").insert(0, "My ").saved("relay"));
  // This workspace has no relay, so only the uploader opens the document.
  await openWorkspace(tab);
  await expectTitles(tab, { "notes/a": "Trip!" });
  const uploader = await newTab(tab);
  await uploader.page.routeWebSocket(/./, (socket) => downloadFirst(socket, "notes/a", "My "));
  await uploader.reload();
  await uploader.run(holdWritesOf, "My ");
  await uploader.open("other", options);
  await expect.poll(remote.text).toBe("My Trip!");
  // The relay answers in order, so the upload has been acknowledged after this round trip.
  await remote.open("other", options);
  await remote.write("x", "relay");
  await expect.poll(uploader.text).toBe("x");
  await uploader.run(() => {
    window.released = true;
  });
  await expectTitles(tab, { "notes/a": "My Trip!" });
});

test("a summary follows the edit of a tab that ended before it announced the write", async ({ tab, newTab, relay }) => {
  const options = { relay: relay.url };
  await tab.edit("notes/a", options, "Trip");
  await openWorkspace(tab, options);
  await synced(tab);
  const sibling = await newTab(tab);
  await sibling.run(() => {
    const post = Object.getOwnPropertyDescriptor(BroadcastChannel.prototype, "postMessage").value;
    BroadcastChannel.prototype.postMessage = function (message) {
      if (!JSON.stringify(message).includes("Written")) post.call(this, message);
    };
  });
  await sibling.edit("notes/a", options, "!");
  await expect.poll(() => onRelay(relay, "notes/a")).toBe("Trip!");
  await expectTitles(tab, { "notes/a": "Trip!" });
});

test("two offline tabs that bulk-edit the same records at once both show both edits", async ({
  tab,
  newTab,
  relay,
}) => {
  const [names, tabs] = [Array.from({ length: 20 }, (_, index) => `notes/${index}`), [tab, await newTab(tab)]];
  const start = (each) =>
    each.run(async (relay) => {
      const summarize = ({ meta }) => `${meta.state} in sprint ${meta.sprint}`;
      window.ws = await dw.workspace("notes/", { relay, summarize });
    }, relay.url);
  const expectAll = (each, summary) => expectTitles(each, Object.fromEntries(names.map((name) => [name, summary])));
  for (const each of tabs) await start(each);
  await tab.run((names) => ws.update(names, (note) => note.map("meta").assign({ state: "open", sprint: 1 })), names);
  for (const each of tabs) {
    await expectAll(each, "open in sprint 1");
    await synced(each);
  }
  await relay.kill();

  // Neither tab edits before both have read the records.
  const [waiting, bothHaveRead] = [new Set(), Promise.withResolvers()];
  await tab.page.context().exposeBinding("meet", ({ page }) => {
    if (waiting.add(page).size === tabs.length) bothHaveRead.resolve();
    return bothHaveRead.promise;
  });
  const assign = (each, fields) =>
    each.run(
      ([names, fields]) =>
        ws.update(names, async (note) => {
          await meet();
          note.map("meta").assign(fields);
        }),
      [names, fields],
    );
  await Promise.all([assign(tabs[0], { sprint: 2 }), assign(tabs[1], { state: "done" })]);
  for (const each of tabs) await expectAll(each, "done in sprint 2");
  await call(tabs[1], "close");
  await tab.reload();
  await start(tab);
  await expectAll(tab, "done in sprint 2");
});

test("each local edit is announced with its summary before the next frame", async ({ tab }) => {
  await openWorkspace(tab);
  const shown = await tab.run(async () => {
    const [note, frames] = [await ws.open("notes/a"), []];
    let title;
    ws.on("change", () => {
      title = ws.summaries().get("notes/a");
    });
    for (const letter of "abc") {
      note.text("body").insert(note.text("body").length, letter);
      await new Promise(requestAnimationFrame);
      frames.push(title);
    }
    return frames;
  });
  expect(shown).toEqual(["a", "ab", "abc"]);
});
