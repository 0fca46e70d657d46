import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { crc32, gunzipSync } from "node:zlib";
import type { StoredCopy, Version } from "../../../wasm/test/stored-rows";
import { largeTrace, smallTrace } from "../support/paths";
import { FULL_SCALE } from "../support/scale";
import { expect, onRelay, test } from "./fixtures";

const NOTES = FULL_SCALE ? 50 : 20;

const names = (count) => Array.from({ length: count }, (_, i) => `note-${i}`);

for (const [title, trace] of [
  ["a short recording", smallTrace("typing-session.json.gz")],
  ["automerge-paper", largeTrace("automerge-paper.json.gz")],
]) {
  test(`${title} and ${NOTES} notes, edited offline and closed, reach a second profile after a reload`, async ({
    tab,
    newTab,
    relay,
  }) => {
    test.skip(title === "automerge-paper" && !FULL_SCALE, "set DRIFTWOOD_FULL_SCALE=1 to run it");
    test.skip(trace === null, "set DRIFTWOOD_TRACES to the folder with automerge-paper.json.gz");
    const json = gunzipSync(readFileSync(trace)).toString();
    const options = { relay: relay.url };
    await relay.kill();
    await tab.open("paper", options);
    await tab.run(async (json) => {
      const text = doc.text("body");
      const patches = JSON.parse(json).txns.flatMap(({ patches }) => patches);
      // Traces count code points.
      const isWide = patches.some(([, , inserted]) => /[\u{10000}-\u{10ffff}]/u.test(inserted));
      const offset = (at) => (isWide ? Array.from(text.toString()).slice(0, at).join("").length : at);
      for (const [i, [at, deleted, inserted]] of patches.entries()) {
        if (deleted) text.delete(offset(at), offset(at + deleted) - offset(at));
        if (inserted) text.insert(offset(at), inserted);
        if (i % 500 === 0) await doc.saved();
      }
      await doc.close();
    }, json);
    for (const name of names(NOTES)) await tab.edit(name, options, `text of ${name}`);

    await tab.reload();
    expect(await tab.call("unsent")).toEqual([...names(NOTES), "paper"].sort());
    await tab.open("another", options);
    await relay.restart();
    await expect.poll(() => tab.call("unsent")).toEqual([]);

    const reader = await newTab();
    for (const name of [...names(NOTES), "paper"]) {
      await reader.open(name, options);
      await reader.synced();
      expect(await reader.text()).toBe(name === "paper" ? JSON.parse(json).endContent : `text of ${name}`);
    }
  });
}

for (const storage of ["indexeddb", "memory"]) {
  test(`open, edit and close delivers every note, with ${storage} storage`, async ({ tab, relay }) => {
    await tab.run(
      async ([names, options]) => {
        for (const name of names) {
          const doc = await dw.open(name, options);
          doc.text("body").insert(0, name);
          await doc.close();
        }
      },
      [names(60), { relay: relay.url, storage }],
    );
    await expect.poll(() => tab.call("unsent")).toEqual([]);
    for (const name of names(60)) expect(await onRelay(relay, name)).toBe(name);
  });

  test(`reopening a document during its background upload loses nothing, with ${storage} storage`, async ({
    tab,
    relay,
  }) => {
    await tab.open("another", { relay: relay.url, storage });
    await tab.run(
      async (options) => {
        for (let i = 0; i < 60; i++) {
          if (i % 5 === 0) doc.offline(i % 10 === 0);
          const note = await dw.open("note", options);
          note.text("body").insert(0, "x");
          await note.close().catch((error) => {
            const isOfflineInMemory = options.storage === "memory" && i % 10 < 5;
            if (!isOfflineInMemory || error.code !== "UNSENT_CHANGES") throw error;
          });
          await new Promise((resolve) => {
            setTimeout(resolve, i % 7);
          });
        }
      },
      { relay: relay.url, storage },
    );
    await expect.poll(() => tab.call("unsent")).toEqual([]);
    expect(await onRelay(relay, "note")).toBe("x".repeat(60));
  });
}

test("the outbox uploads only to the document's relay, and only as its user", async ({ tab, team, relay: other }) => {
  await team.relay.kill();
  await tab.edit("private", team.first, "first");
  await tab.edit("own", team.second, "second");
  // The first user's client could otherwise still be redialling, and would rightly upload its edit.
  await tab.reload();
  await team.relay.restart();
  await tab.edit("elsewhere", { ...team.first, relay: other.url }, "third");
  await tab.open("another", team.second);
  await expect.poll(() => tab.call("unsent", team.second)).toEqual([]);
  await expect.poll(() => tab.call("unsent", team.first)).toEqual(["private"]);
  expect(await onRelay(team.relay, "private", team.first.token)).toBeUndefined();
  expect(await onRelay(other, "private")).toBeUndefined();
  await tab.open("another", team.first);
  await expect.poll(() => onRelay(team.relay, "private", team.first.token)).toBe("first");
});

test("one tab's acknowledgement does not clear another tab's unsent edit", async ({ tab, newTab, relay }) => {
  const options = { relay: relay.url };
  await tab.open("note", options);
  await tab.write("a", "relay");
  const cut = await newTab(tab);
  await cut.run(() => {
    delete window.BroadcastChannel;
  });
  await cut.open("note", options);
  await cut.run(() => doc.offline(true));
  await cut.write("b");
  await cut.page.close();
  await tab.run(() => doc.offline(false));
  await tab.write("c", "relay");
  await tab.close();
  await tab.open("another", options);
  await expect.poll(() => onRelay(relay, "note")).toMatch(/^a(bc|cb)$/);
});

test("a refused background upload is reported, kept, and sent with a better token", async ({ tab, team }) => {
  const reader = team.as("user-1", "*:read");
  await team.relay.kill();
  await tab.edit("note", reader, "kept");
  await tab.open("another", reader);
  await team.relay.restart();
  await expect.poll(tab.codes).toEqual(["UPLOAD_FAILED"]);
  expect(await tab.call("unsent")).toEqual(["note"]);
  await tab.run((token) => doc.setToken(token), team.first.token);
  await expect.poll(() => onRelay(team.relay, "note", reader.token)).toBe("kept");
});

test("many open documents sync over one socket", async ({ tab, relay }) => {
  // Both counts exceed the 256 documents of a 0.1.0 connection.
  const count = FULL_SCALE ? 2_000 : 300;
  const sockets = [];
  tab.page.on("websocket", (socket) => sockets.push(socket));
  await tab.run(
    async ([names, relay]) => {
      const docs = await Promise.all(names.map((name) => dw.open(name, { relay })));
      for (const doc of docs) doc.text("body").insert(0, doc.name);
      await Promise.all(docs.map((doc) => doc.saved("relay")));
    },
    [names(count), relay.url],
  );
  expect(sockets).toHaveLength(1);
  expect(await onRelay(relay, `note-${count - 1}`)).toBe(`note-${count - 1}`);
  expect(await tab.call("unsent")).toEqual([]);
});

/** The rows in which version 0.1.0 stores a copy of a few edits. It has no outbox and no origins. */
function firstReleaseRows({ name, metadata, records }: StoredCopy) {
  const [DELTA, METADATA] = [1, 3];
  const record = (kind: number, payload: Uint8Array) => {
    const bytes = Buffer.from([1, kind, 0, 0, 0, 0, ...payload]);
    bytes.writeUint32LE(crc32(payload, crc32(bytes.subarray(0, 2))), 2);
    return Uint8Array.from(bytes);
  };
  const encode = (version: Version) => {
    const entries = Object.entries(version).toSorted(([a], [b]) => a.localeCompare(b));
    return [entries.length, ...entries.flatMap(([id, seq]) => [...Buffer.from(id, "hex").toReversed(), seq])];
  };
  const acknowledgements = [...encode(metadata.acknowledged), ...encode(metadata.replicated)];
  return [
    [["doc", name], record(METADATA, Uint8Array.from([...acknowledgements, ...randomBytes(8)]))],
    ...records.map(({ payload }, index) => [["rec", name, `d${index}`], record(DELTA, payload)]),
  ];
}

test("offline edits that version 0.1.0 stored are listed, and uploaded unless their document may be local", async ({
  tab,
  newTab,
  relay,
}) => {
  const source = await newTab();
  const options = { relay: relay.url };
  for (const name of ["sent", "note"]) {
    await source.open(name, options);
    await source.write("a", "relay");
    await source.close();
  }
  await relay.kill();
  await source.edit("note", options, "b");
  await source.edit("draft", {}, "private");
  const rows = (await source.copies()).flatMap(firstReleaseRows);
  await source.page.close();
  await tab.run(
    (rows) =>
      new Promise((resolve) => {
        const request = indexedDB.open("driftwood", 1);
        request.onupgradeneeded = () => {
          const store = request.result.createObjectStore("records");
          for (const [key, value] of rows) store.put(value, key);
        };
        request.onsuccess = () => resolve(request.result.close());
      }),
    rows,
  );
  expect(await tab.call("unsent")).toEqual(["draft", "note"]);

  await relay.restart();
  await tab.open("another", options);
  await expect.poll(() => tab.call("unsent")).toEqual(["draft"]);
  expect([await onRelay(relay, "note"), await onRelay(relay, "draft")]).toEqual(["ab", undefined]);
});
