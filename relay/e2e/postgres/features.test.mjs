// The relay's features, with the two ends of each on different relays.
import assert from "node:assert/strict";
import { createHash, randomBytes, randomUUID } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { workspace } from "../../../wasm/dist/index.node.js";
import { checkShares } from "../shares.mjs";
import { run, scratch, service, signingKey, until } from "../support.mjs";
import {
  client,
  content,
  documentId,
  metric,
  needsSeaweed,
  prints,
  readyRelay,
  readyRelays,
  responds,
  send,
  startBalancer,
  startSeaweed,
  suite,
  within,
} from "./support.mjs";
import { closeLosingEdits } from "../teardown.mjs";

const key = signingKey();

/** Two relays on a new database. @param {import("./support.mjs").Test} t @param {import("./support.mjs").Server} server @param {string[]} extraFlags */
async function twoRelays(t, server, extraFlags = [], env = {}) {
  const database = await server.createDatabase();
  const flags = [...database.flags, ...extraFlags];
  const [first, second] = await readyRelays(t, 2, flags, env);
  return { database, flags, first, second };
}

/** Text that does not compress below `bytes`. @param {number} bytes */
const noise = (bytes) => randomBytes(bytes).toString("base64");

await suite("features across relays", 5, (test) => {
  test(
    "an attachment in S3 is read and purged through another relay",
    async (t, server) => {
      const env = await startSeaweed(t);
      const { first, second } = await twoRelays(t, server, ["--attachments", "s3://files/live"], env);
      const [ada, bob] = [await client(t, first, "trip"), await client(t, second, "trip")];
      const bytes = randomBytes(1_500_000);
      const ref = await ada.doc.attach(new Blob([bytes]));
      await ada.save("photo", ref);
      await bob.sees("photo", ref);
      assert.ok(bytes.equals(Buffer.from(await (await within("the download", bob.doc.attachment(ref))).arrayBuffer())));

      assert.equal((await send(second, "DELETE", "/api/documents/trip")).status, 200);
      const path = `/api/attachments/${createHash("sha256").update(bytes).digest("hex")}?document=trip`;
      for (const relay of [first, second]) await responds(relay, path, 410);
      assert.equal((await send(first, "POST", `${path}&size=${bytes.length}`)).status, 410);
      // A relay on another database knows nothing of the purge, so it reports what is left in the bucket.
      const observer = await readyRelay(
        t,
        [...(await server.createDatabase()).flags, "--attachments", "s3://files/live"],
        env,
      );
      assert.deepEqual(JSON.parse((await observer.request("/api/attachments?document=trip")).text).attachments, []);
    },
    needsSeaweed(),
  );

  test("a quota counts the other relay's writes, and a purge frees its share", async (t, server) => {
    const { first, second } = await twoRelays(t, server, [
      "--quota",
      "count/*/:documents=2",
      "--quota",
      "size/:bytes=60kB",
    ]);
    for (const name of ["count/ada/a", "count/ada/b"]) assert.equal((await first.write(name, 1)).status, 200);
    assert.equal((await first.write("size/a", noise(40_000))).status, 200);
    // Usage may lag. A probe that gets through is purged, so that only the first relay's writes can cause the refusal.
    let probes = 0;
    const refusal = (/** @type {string} */ prefix, /** @type {unknown} */ value) =>
      until(`a write under ${prefix} is refused`, async () => {
        const name = `${prefix}probe${probes++}`;
        const response = await second.write(name, value);
        if (response.status !== 200) return response;
        await send(second, "DELETE", `/api/documents/${name}`);
      });
    const [count, size] = await Promise.all([refusal("count/ada/", 1), refusal("size/", noise(30_000))]);
    assert.match(count.text, /QUOTA_DOCUMENTS/);
    assert.match(size.text, /QUOTA_BYTES/);
    assert.equal((await second.write("count/bob/a", 1)).status, 200);

    const ada = await client(t, second, "size/b");
    ada.map.set("draft", noise(30_000));
    await ada.gets("QUOTA_BYTES");
    for (const name of ["count/ada/a", "size/a"]) await send(first, "DELETE", `/api/documents/${name}`);
    await until("there is room for a document", async () => (await second.write("count/ada/c", 1)).status === 200);
    await until("the refused edit is stored", async () => (await first.read("size/b")).text.includes("draft"));
  });

  test("a checkpoint replaces a long log, and a client that was offline catches up", async (t, server) => {
    const { database, flags, first, second } = await twoRelays(t, server);
    const [ada, bob, away] = await Promise.all([first, second, second].map((relay) => client(t, relay, "long")));
    await ada.save("value", "start");
    await away.sees("value", "start");
    away.doc.offline(true);
    away.map.set("offline", true);
    // A log is due for a checkpoint at 4 MiB.
    for (let round = 0; round < 24; round++)
      await [ada, bob][round % 2].save("value", new Uint8Array(randomBytes(200_000)));
    await until(
      "the log is merged",
      async () =>
        (await database.sql(`SELECT base > 0 FROM driftwood.documents WHERE id = ${documentId("long")}`)) === "t",
    );
    assert.ok((await database.rows("records", "long")) < 24);
    await ada.sees("value", bob.map.get("value"));
    away.doc.offline(false);
    await within("the offline edit is saved", away.doc.saved("relay"));
    const late = await client(t, await readyRelay(t, flags), "long");
    for (const each of [ada, bob, away, late])
      await Promise.all([each.sees("value", bob.map.get("value")), each.sees("offline", true)]);
  });

  test("polling delivers a change whose notification was lost", async (t, server) => {
    const database = await server.createDatabase();
    const [first, second] = await readyRelays(t, 2, database.flags);
    const [ada, bob] = [await client(t, first, "plan"), await client(t, second, "plan")];
    await ada.save("value", 1);
    await bob.sees("value", 1);
    // Notifications stay within one database, so the other relays never hear this one.
    const silent = await readyRelay(t, [...database.flags, "--bus-url", (await server.createDatabase()).url]);
    assert.equal((await silent.write("plan", 2)).status, 200);
    for (const each of [ada, bob]) await each.sees("value", 2);
  });

  test("presence reaches a later client, and ends when its client leaves", async (t, server) => {
    const { database, first, second } = await twoRelays(t, server);
    /** @param {Awaited<ReturnType<typeof client>>} observer @param {object[]} states */
    const shows = ({ doc }, ...states) =>
      until("the presence arrives", () => isDeepStrictEqual([...doc.presence.others.values()], states));
    const ada = await client(t, first, "plan");
    ada.doc.presence.set({ name: "Ada Lovelace" });
    await ada.save("value", 1);
    const bob = await client(t, second, "plan");
    await shows(bob, { name: "Ada Lovelace" });
    const largest = { name: "Bob", padding: noise(3000) };
    bob.doc.presence.set(largest);
    await shows(ada, largest);
    assert.deepEqual(await database.holds("Ada Lovelace"), [false]);
    await ada.doc.close();
    await shows(bob);
  });

  test("a workspace lists, downloads and follows the other relay's documents", async (t, server) => {
    const { first, second } = await twoRelays(t, server);
    for (const name of ["notes/a", "notes/b", "notes0", "other"]) await first.write(name, name);
    const notes = await workspace("notes/", { relay: second.url, namespace: randomUUID() });
    t.after(() => closeLosingEdits(notes));
    const lists = (/** @type {string[]} */ ...names) =>
      until(`the names [${names.join()}]`, () => isDeepStrictEqual(notes.names(), names));
    const has = (/** @type {string} */ name, /** @type {unknown} */ value) =>
      until(`${name} is downloaded`, async () => isDeepStrictEqual(await notes.read(name), { m: { value } }));
    await within("the workspace is synced", notes.synced());
    assert.deepEqual(notes.names(), ["notes/a", "notes/b"]);
    assert.deepEqual(await notes.read("notes/a"), { m: { value: "notes/a" } });

    await first.write("notes/c", "created");
    await first.write("notes/a", "changed");
    await Promise.all([lists("notes/a", "notes/b", "notes/c"), has("notes/c", "created"), has("notes/a", "changed")]);
    await send(first, "DELETE", "/api/documents/notes/b");
    await lists("notes/a", "notes/c");

    const remote = await workspace("notes/", { relay: first.url, namespace: randomUUID() });
    t.after(() => closeLosingEdits(remote));
    await within("the second workspace is synced", remote.synced());
    await remote.delete("notes/c");
    await lists("notes/a");
    assert.deepEqual(notes.deletedNames(), ["notes/c"]);
  });

  test("a guest's workspace follows the shares that are announced to the other relay", (t, server) =>
    checkShares(t, (flags) => twoRelays(t, server, flags)));

  test("a revocation reaches the other relay, and a relay that starts later", async (t, server) => {
    const { flags, first, second } = await twoRelays(t, server, ["--auth-key", key.file, "--auth-rule", "*:write"]);
    const [token, unused] = [key.token(), key.token({ device: "phone" })];
    const [ada, bob] = [
      await client(t, second, "plan", token),
      await client(t, second, "plan", key.token({ sub: "bob" })),
    ];
    await ada.save("value", 1);
    assert.equal((await first.request("/api/revocations", key.admin, { action: "revoke", user: "ada" })).status, 200);
    assert.match((await ada.gets("UNAUTHENTICATED")).message, /revoked/);
    assert.match((await second.read("plan", unused)).text, /revoked/);
    await bob.save("value", 2);
    assert.deepEqual(bob.errors, []);
    await first.request("/api/revocations", key.admin, { action: "disconnect", user: "bob" });
    await bob.gets("UNAUTHENTICATED");

    await Promise.all([first.stop(), second.stop()]);
    const restarted = await readyRelay(t, flags);
    assert.match((await restarted.read("plan", unused)).text, /revoked/);
    await until("a newer token works", async () => (await restarted.read("plan", key.token())).status === 200);
  });

  test("the size limit counts what the other relay stored", async (t, server) => {
    const { first, second } = await twoRelays(t, server, ["--max-document-bytes", "50kB"]);
    assert.equal(JSON.parse((await first.write("plan", noise(40_000))).text).warnings[0].code, "LIMIT_DOCUMENT_SIZE");
    const refused = await second.request("/api/documents/plan", undefined, {
      changes: [{ op: "set", at: ["m"], key: "more", value: noise(30_000) }],
    });
    assert.equal(refused.status, 507);
    assert.match(refused.text, /LIMIT_DOCUMENT_SIZE/);
    const ada = await client(t, second, "plan");
    await ada.synced();
    ada.map.set("draft", noise(30_000));
    await ada.gets("LIMIT_DOCUMENT_SIZE");
    assert.deepEqual(Object.keys((await content(first, "plan")).m), ["value"]);
    ada.map.delete("value");
    await until("deleting makes room", async () =>
      isDeepStrictEqual(Object.keys((await content(first, "plan")).m), ["draft"]),
    );
  });

  test("an erased value leaves the database, and the other relay stops serving it", async (t, server) => {
    const { database, first, second } = await twoRelays(t, server);
    const [secret, kept] = [new Uint8Array(randomBytes(24)), new Uint8Array(randomBytes(24))];
    const [ada, bob] = [await client(t, first, "diary"), await client(t, second, "diary")];
    await ada.save("kept", kept);
    await ada.save("secret", secret);
    await bob.sees("secret", secret);
    assert.deepEqual(await database.holds(secret, kept), [true, true]);
    await within("the erasure is saved", ada.map.erase("secret").saved("relay"));
    await bob.sees("secret", undefined);
    await until("only the kept value is stored", async () =>
      isDeepStrictEqual(await database.holds(secret, kept), [false, true]),
    );

    const received = [];
    const proxy = await startBalancer(t, [second], (bytes) => received.push(bytes));
    await (await client(t, proxy, "diary")).sees("kept", kept);
    assert.deepEqual(
      [secret, kept].map((value) => Buffer.concat(received).includes(value)),
      [false, true],
    );
  });

  test("a purge removes every trace of a document until it is lifted", async (t, server) => {
    const { database, flags, first, second } = await twoRelays(t, server, [
      "--auth-key",
      key.file,
      "--auth-rule",
      "*:write",
    ]);
    const ada = await client(t, first, "private/diary", key.token());
    await ada.save("value", "a secret");
    assert.deepEqual(
      [await database.holds("private/diary", "a secret"), await database.rows("owners", "private/diary")],
      [[true, true], 1],
    );
    const purge = await run(["purge", "private/diary", ...database.flags]);
    assert.ok(purge.ok, purge.output);
    assert.deepEqual(
      [await database.holds("private/diary", "a secret"), await database.rows("owners", "private/diary")],
      [[false, false], 0],
    );
    await ada.gets("PURGED");
    await ada.doc.close();
    const later = await readyRelay(t, flags);
    await (await client(t, later, "private/diary", key.token())).gets("PURGED");
    for (const relay of [first, second, later])
      assert.equal((await relay.write("private/diary", 1, key.admin)).status, 410);

    const lift = await run(["purge", "--lift", "private/diary", ...database.flags]);
    assert.ok(lift.ok, lift.output);
    await until("the name is free", async () => (await first.write("private/diary", "new", key.admin)).status === 200);
    for (const relay of [second, later])
      await (await client(t, relay, "private/diary", key.token())).sees("value", "new");
  });

  test("the HTTP API reads and lists what the other relay has just written", async (t, server) => {
    const { first, second } = await twoRelays(t, server);
    assert.equal((await second.read("notes/a")).status, 404);
    const watcher = await client(t, second, "notes/a");
    await watcher.synced();
    for (let value = 0; value < 10; value++) {
      await first.write("notes/a", value);
      assert.deepEqual(await content(second, "notes/a"), { m: { value } });
    }
    await watcher.sees("value", 9);
    const { etag } = await send(first, "GET", "/api/documents/notes/a");
    assert.equal(
      (await send(second, "GET", "/api/documents/notes/a", { headers: { "if-none-match": etag } })).status,
      304,
    );

    for (const name of ["notes/é", "notes/B", "notes/%00", "notes/%25", "notes0"])
      assert.equal((await first.write(name, 1)).status, 200);
    await (await client(t, first, "notes/never written")).synced();
    const list = async (/** @type {string} */ query) =>
      JSON.parse((await second.request(`/api/documents?${query}`)).text);
    const page = await list("prefix=notes/&limit=3");
    const rest = await list(`prefix=notes/&after=${encodeURIComponent(page.next)}`);
    assert.deepEqual(
      [page, rest].map(({ documents }) => documents.map(({ name }) => name)),
      [
        ["notes/\0", "notes/%", "notes/B"],
        ["notes/a", "notes/é"],
      ],
    );
    assert.equal(`"${rest.documents[0].version}"`, etag);
    assert.deepEqual(
      (await list("prefix=notes/%25")).documents.map(({ name }) => name),
      ["notes/%"],
    );
  });

  test("one relay sends the webhook of each change", async (t, server) => {
    const [database, hook] = [await server.createDatabase(), await service(t)];
    const webhook = ["--webhook", hook.url, "--webhook-key", scratch(`whsec_${noise(32)}`)];
    const [first, second] = await readyRelays(t, 2, [...database.flags, ...webhook]);
    const posted = () => hook.requests.flatMap(({ body }) => JSON.parse(body).documents);
    await first.write("other", 1);
    await second.write("plan", 1);
    await until("both changes are posted", () => posted().length >= 2);
    await prints(["purge", "plan", ...database.flags], /purge/);
    await until("the purge is posted", () => posted().some(({ purged }) => purged));
    assert.deepEqual(
      posted().toSorted((a, b) => a.name.localeCompare(b.name)),
      [{ name: "other" }, { name: "plan" }, { name: "plan", purged: true }],
    );
  });

  test("a relay holds only open documents, and reports on the database", async (t, server) => {
    const { first, second } = await twoRelays(t, server);
    const clients = await Promise.all(["a", "b", "c"].map((name) => client(t, first, name)));
    for (const each of clients) await each.save("value", 1);
    const holds = (/** @type {import("./support.mjs").Relay} */ relay, /** @type {number} */ count) =>
      until(`${count} documents are held`, async () => (await metric(relay, "documents_tracked")) === count);
    await holds(first, 3);
    assert.equal(await metric(second, "documents_tracked"), 0);
    assert.ok((await metric(first, "deltas_stored_total")) >= 3);
    assert.match((await first.request("/metrics")).text, /^driftwood_database_\w+\S* [1-9]/m);

    await second.write("d", 1);
    await content(second, "a");
    for (const { doc } of clients.slice(1)) await doc.close();
    await Promise.all([holds(first, 1), holds(second, 0)]);
    await (await client(t, first, "b")).sees("value", 1);
  });

  test("without a standby or a bucket, `replicated` and attachments are refused", async (t, server) => {
    const relay = await readyRelay(t, (await server.createDatabase()).flags);
    const upload = await send(relay, "PUT", `/api/attachments/${"0".repeat(64)}?document=plan&size=1`, {
      body: Buffer.from("x"),
    });
    assert.equal(JSON.parse(upload.body.toString()).code, "ATTACHMENTS_UNSUPPORTED");
    const ada = await client(t, relay, "plan");
    await assert.rejects(ada.save("value", 1, "replicated"), { code: "NOT_REPLICATED" });
    await ada.save("value", 2);
    assert.equal(ada.doc.status.saved.replicated, false);
  });
});
