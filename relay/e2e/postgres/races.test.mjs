// Conflicting requests that reach two relays at once.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { WebSocket } from "ws";
import { open } from "../../../wasm/dist/index.node.js";
import { signingKey, until } from "../support.mjs";
import { client, content, documentId, FULL_SCALE, readyRelay, readyRelays, responds, send, suite } from "./support.mjs";

const ROUNDS = FULL_SCALE ? 100 : 5;
const key = signingKey();

const [HELLO, OPEN, DELTA, ACK, ERROR] = [1, 2, 4, 5, 7];
const PROTOCOL_VERSION = 9;
const FORGED_REPLICA = 9;

/** A string as the protocol encodes it, for lengths below 16,384. @param {string} text */
function withLength(text) {
  const { length } = Buffer.from(text);
  return [...(length < 128 ? [length] : [(length & 127) | 128, length >> 7]), ...Buffer.from(text)];
}

/** The first delta of `replica`, which sets `m.author`. @param {Buffer} replica @param {string} author */
async function firstDelta(replica, author) {
  const doc = await open(randomBytes(8).toString("hex"));
  const written = new Promise((resolve) => doc.on("delta", (bytes) => resolve(Buffer.from(bytes))));
  doc.map("m").set("author", author);
  const delta = await written;
  const own = Buffer.from(doc.replica.padStart(16, "0"), "hex").reverse();
  await doc.close();
  assert.ok(delta.includes(own), "the delta contains its replica ID");
  replica.copy(delta, delta.indexOf(own));
  return delta;
}

/**
 * Opens a document under a chosen replica ID. The package picks its own IDs, so this speaks the protocol itself.
 * @param {import("./support.mjs").Test} t @param {import("./support.mjs").Relay} relay
 * @param {string} name @param {string} user @param {Buffer} replica
 */
async function claimant(t, relay, name, user, replica) {
  const delta = await firstDelta(replica, user);
  const socket = new WebSocket(new URL("/sync", relay.url));
  t.after(() => socket.terminate());
  /** @type {Buffer[]} */
  const messages = [];
  socket.on("message", (message) => messages.push(message));
  await once(socket, "open");
  socket.send(
    Buffer.from([
      HELLO,
      PROTOCOL_VERSION,
      PROTOCOL_VERSION,
      0,
      ...randomBytes(8),
      1,
      ...withLength(key.token({ sub: user })),
      ...withLength("test"),
    ]),
  );
  socket.send(Buffer.from([OPEN, 1, ...withLength(name), 0, 1, ...replica]));
  await until("the relay opens the document", () => messages.some(([tag]) => tag === OPEN));
  return {
    write: () => socket.send(Buffer.from([DELTA, 1, ...delta])),
    wasRefused: () => messages.some(([tag, code]) => tag === ERROR && code === FORGED_REPLICA),
    wasAcknowledged: () => messages.some((message) => message[0] === ACK && message.includes(replica)),
  };
}

await suite("races between two relays", 4, (test) => {
  test("a purge leaves no row of a concurrent append", async (t, server) => {
    const database = await server.createDatabase();
    const relays = await readyRelays(t, 2, database.flags);
    const outcomes = { 200: 0, 410: 0 };
    for (let round = 0; round < ROUNDS; round++) {
      const [name, writing, purging] = [`purged/${round}`, relays[round % 2], relays[1 - (round % 2)]];
      const ada = await client(t, writing, name);
      await ada.save("value", 0);
      const typing = setInterval(() => ada.doc.text("body").insert(0, "x"), 2);
      const [purge, write] = await Promise.all([
        // A write reads the document first, so it needs a head start to win.
        sleep((round % 12) * 8).then(() => send(purging, "DELETE", `/api/documents/${name}`)),
        writing.write(name, 1),
      ]).finally(() => clearInterval(typing));
      assert.equal(purge.status, 200);
      assert.ok(write.status in outcomes, `the write gave ${write.status}: ${write.text}`);
      outcomes[write.status]++;
      assert.equal(await database.rows("records", name), 0);
      await ada.gets("PURGED");
      for (const relay of relays) await responds(relay, `/api/documents/${name}`, 410);
    }
    assert.equal(await database.sql("SELECT count(*) FROM driftwood.records"), "0");
    assert.deepEqual(await database.holds("purged/"), [false]);
    t.diagnostic(`${ROUNDS} rounds: ${outcomes[200]} HTTP writes came before the purge and ${outcomes[410]} after it`);
  });

  test("a replica ID that two users claim goes to one of them", async (t, server) => {
    const database = await server.createDatabase();
    const relays = await readyRelays(t, 2, [...database.flags, "--auth-key", key.file, "--auth-rule", "*:write"]);
    const users = ["ada", "bob"];
    const wins = [0, 0];
    for (let round = 0; round < ROUNDS; round++) {
      const [name, replica] = [`claimed/${round}`, randomBytes(8).fill(1, 7)];
      const claimants = await Promise.all(users.map((user, index) => claimant(t, relays[index], name, user, replica)));
      for (const { write } of round % 2 ? claimants.toReversed() : claimants) write();
      await until("both users have an answer", () =>
        claimants.every((each) => each.wasRefused() || each.wasAcknowledged()),
      );
      const winner = claimants.findIndex((each) => each.wasAcknowledged());
      assert.deepEqual(
        claimants.map((each) => [each.wasAcknowledged(), each.wasRefused()]),
        [
          [winner === 0, winner === 1],
          [winner === 1, winner === 0],
        ],
      );
      assert.equal(await database.rows("owners", name), 1);
      for (const relay of relays)
        assert.deepEqual(await content(relay, name, key.admin), { m: { author: users[winner] } });
      wins[winner]++;
    }
    t.diagnostic(`${ROUNDS} rounds: the users won ${wins.join(" and ")}`);
  });

  test("one of two conditional requests succeeds", async (t, server) => {
    const relays = await readyRelays(t, 2, (await server.createDatabase()).flags);
    const wins = [0, 0];
    /** @param {string} name @param {object} condition @param {number} total */
    async function race(name, condition, total) {
      const changes = (/** @type {number} */ value) => [
        { op: "set", at: ["m"], key: "winner", value },
        { op: "count", at: ["total"], by: 1 },
      ];
      const responses = await Promise.all(
        relays.map((relay, index) =>
          relay.request(`/api/documents/${name}`, undefined, { changes: changes(index) }, condition),
        ),
      );
      const statuses = responses.map(({ status }) => status);
      assert.deepEqual(
        statuses.toSorted((a, b) => a - b),
        [200, 412],
      );
      const winner = statuses.indexOf(200);
      for (const relay of relays) assert.deepEqual(await content(relay, name), { m: { winner }, total });
      wins[winner]++;
    }
    for (let round = 0; round < ROUNDS; round++) {
      const name = `conditional/${round}`;
      // A relay that has the document open must not judge by its own copy.
      if (round % 2) for (const relay of relays) await (await client(t, relay, name)).synced();
      await race(name, { "if-none-match": "*" }, 1);
      for (const [index, relay] of relays.entries())
        await race(name, { "if-match": (await send(relay, "GET", `/api/documents/${name}`)).etag }, 2 + index);
    }
    t.diagnostic(`${3 * ROUNDS} races: the relays won ${wins.join(" and ")}`);
  });

  test("concurrent requests take effect one after another, while clients type", async (t, server) => {
    const relays = await readyRelays(t, 2, (await server.createDatabase()).flags);
    const typists = await Promise.all(relays.map((relay) => client(t, relay, "invoice")));
    const typing = setInterval(() => typists.forEach(({ doc }) => doc.text("body").insert(0, "x")), 5);
    try {
      for (let round = 1; round <= ROUNDS; round++) {
        const changes = [
          { op: "assign", at: ["state"], kind: "text", value: `paid ${round}` },
          { op: "assign", at: ["sum"], kind: "counter", value: 5 * round },
          { op: "count", at: ["requests"], by: 1 },
        ];
        const responses = await Promise.all(
          relays.map((relay) => relay.request("/api/documents/invoice", undefined, { changes })),
        );
        assert.deepEqual(
          responses.map(({ status }) => status),
          [200, 200],
        );
        const { state, sum, requests } = await content(relays[0], "invoice");
        assert.deepEqual([state, sum, requests], [`paid ${round}`, 5 * round, 2 * round]);
      }
    } finally {
      clearInterval(typing);
    }
    await Promise.all(typists.map((each) => each.save("done", true)));
    const stored = await content(relays[0], "invoice");
    await until("all copies are equal", () => typists.every(({ doc }) => isDeepStrictEqual(doc.toJSON(), stored)));
  });

  test("a restore and a write take effect one after another, while clients type", async (t, server) => {
    const relays = await readyRelays(t, 2, [...(await server.createDatabase()).flags, "--history", "*"]);
    const assign = (value) =>
      relays[1].request("/api/documents/memo", undefined, {
        changes: [{ op: "assign", at: ["state"], kind: "text", value }],
      });
    await assign("AAAA");
    const {
      versions: [{ id }],
    } = JSON.parse((await relays[0].request("/api/history?document=memo")).text);
    const typists = await Promise.all(relays.map((relay) => client(t, relay, "memo")));
    const typing = setInterval(() => typists.forEach(({ doc }) => doc.text("body").insert(0, "x")), 15);
    try {
      for (let round = 0; round < 8; round++) {
        await assign("zzzz");
        const restore = relays[0].request(`/api/history/versions/${id}/restore?document=memo`, undefined, {
          only: ["state"],
        });
        const responses = await Promise.all([restore, assign("BBBB")]);
        assert.deepEqual(
          responses.map(({ status }) => status),
          [200, 200],
        );
        assert.match((await content(relays[0], "memo")).state, /^(AAAA|BBBB)$/);
      }
    } finally {
      clearInterval(typing);
    }
  });

  test("concurrent erasures both take effect, and keep concurrent writes", async (t, server) => {
    const database = await server.createDatabase();
    const relays = await readyRelays(t, 2, database.flags);
    const rounds = [];
    for (let round = 0; round < ROUNDS; round++) {
      const name = `erased/${round}`;
      const clients = await Promise.all(relays.map((relay) => client(t, relay, name)));
      const secrets = clients.map(() => new Uint8Array(randomBytes(24)));
      await Promise.all(clients.map((each, index) => each.save(`secret${index}`, secrets[index])));
      await Promise.all(clients.map((each, index) => each.sees(`secret${1 - index}`, secrets[1 - index])));
      rounds.push({ name, clients, secrets });
    }
    const allSecrets = rounds.flatMap(({ secrets }) => secrets);
    assert.ok((await database.holds(...allSecrets)).every(Boolean));

    for (const { clients } of rounds) {
      await Promise.all(
        clients.map(async (each, index) => {
          each.map.erase(`secret${1 - index}`);
          for (const value of [1, 2]) await each.save(`kept${index}`, value);
        }),
      );
    }
    await until("no row holds an erased value", async () => !(await database.holds(...allSecrets)).includes(true));
    const [reader, expected] = [await readyRelay(t, database.flags), { m: { kept0: 2, kept1: 2 } }];
    for (const { name, clients } of rounds) {
      assert.deepEqual(await content(reader, name), expected);
      assert.equal(await database.sql(`SELECT base > 0 FROM driftwood.documents WHERE id = ${documentId(name)}`), "t");
      await until(`all copies of ${name} are equal`, () =>
        clients.every(({ doc }) => isDeepStrictEqual(doc.toJSON(), expected)),
      );
    }
    t.diagnostic(`${ROUNDS} rounds`);
  });
});
