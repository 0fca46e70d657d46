import type { WebSocketRoute } from "@playwright/test";
import { expect, onRelay, test } from "./fixtures";
import { expectTitles, openWorkspace, synced } from "./workspace-helpers";

/** Keeps transactions that write a document's content open until `released` is set. */
function holdContentWrites(): void {
  IDBTransaction.prototype.commit = () => {};
  const put = Object.getOwnPropertyDescriptor(IDBObjectStore.prototype, "put").value;
  IDBObjectStore.prototype.put = function (value, key) {
    const spin = () => {
      this.get(0).onsuccess = () => window.released || spin();
    };
    if (key[0] === "rec") spin();
    return put.call(this, value, key);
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
  await remote.open("notes/a", options);
  await remote.synced();
  await remote.run(() => doc.text("body").insert(0, "My ").saved("relay"));
  // This workspace has no relay, so only the uploader opens the document.
  await openWorkspace(tab);
  await expectTitles(tab, { "notes/a": "Trip!" });
  const uploader = await newTab(tab);
  await uploader.page.routeWebSocket(/./, (socket) => downloadFirst(socket, "notes/a", "My "));
  await uploader.reload();
  await uploader.run(holdContentWrites);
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
