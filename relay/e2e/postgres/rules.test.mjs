// Write rules on relays that share a database.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { WebSocket } from "ws";
import { open } from "../../../wasm/dist/index.node.js";
import { scratch, until } from "../support.mjs";
import { content, FULL_SCALE, readyRelays, suite } from "./support.mjs";

const ROUNDS = FULL_SCALE ? 200 : 12;
const KEYSTROKES = 100;

const [HELLO, OPEN, DELTA, ACK, GAP, ERROR] = [1, 2, 4, 5, 6, 7];
const PROTOCOL_VERSION = 9;
const RULE_REFUSED = 30;

/** Starts two relays on which the map `m` has room for one key besides `value`. @param {import("./support.mjs").Test} t @param {import("./support.mjs").Server} server */
async function ruledRelays(t, server) {
  const schema = scratch(JSON.stringify({ properties: { m: { maxProperties: 2 } } }));
  const rules = scratch(`[[documents]]\nnames = "*"\nschema = '${schema}'`);
  return readyRelays(t, 2, [...(await server.createDatabase()).flags, "--rules", rules]);
}

/**
 * Opens a document without the package's client, which would hide how often the relay asks for a delta.
 * @param {import("./support.mjs").Test} t @param {import("./support.mjs").Relay} relay @param {string} name
 */
async function writer(t, relay, name) {
  const [doc, socket] = [await open(randomBytes(8).toString("hex")), new WebSocket(new URL("/sync", relay.url))];
  t.after(() => socket.terminate());
  t.after(() => doc.close());
  /** @type {Buffer[]} */
  const messages = [];
  socket.on("message", (message) => messages.push(message));
  await once(socket, "open");
  socket.send(Buffer.from([HELLO, PROTOCOL_VERSION, PROTOCOL_VERSION, 0, ...randomBytes(8), 0, 0]));
  socket.send(Buffer.from([OPEN, 1, name.length, ...Buffer.from(name), 0, 0]));
  await until("the relay opens the document", () => messages.some(([tag]) => tag === OPEN));
  doc.on("delta", (delta) => socket.send(Buffer.from([DELTA, 1, ...delta])));
  return { doc, messages, replica: Buffer.from(doc.replica.padStart(16, "0"), "hex").reverse() };
}

/** Returns a function that sets a key, and tells whether the relay has accepted that. */
const setters = {
  async sync(t, relay, name, key) {
    const { doc, messages, replica } = await writer(t, relay, name);
    const isAck = (message) => message[0] === ACK && message.includes(replica);
    const isRefusal = ([tag, code]) => tag === ERROR && code === RULE_REFUSED;
    return async () => {
      doc.map("m").set(key, 1);
      return isAck(await until(`a verdict on ${key}`, () => messages.find((it) => isAck(it) || isRefusal(it))));
    };
  },
  http: (_t, relay, name, key) => async () => {
    const changes = [{ op: "set", at: ["m"], key, value: 1 }];
    const { status, text } = await relay.request(`/api/documents/${name}`, undefined, { changes });
    assert.ok(status === 200 || JSON.parse(text).code === "RULE_REFUSED", text);
    return status === 200;
  },
};

await suite("rules on two relays", 2, (test) => {
  test("of two changes that together break the schema, one is accepted", async (t, server) => {
    const relays = await ruledRelays(t, server);
    for (let round = 0; round < ROUNDS; round++) {
      const name = `race/${round}`;
      assert.equal((await relays[0].write(name, 0)).status, 200);
      const writes = [
        await setters[round % 3 > 0 ? "http" : "sync"](t, relays[0], name, "a"),
        await setters[round % 3 > 1 ? "http" : "sync"](t, relays[1], name, "b"),
      ];
      const accepted = await Promise.all(writes.map((write) => write()));
      assert.equal(accepted.filter(Boolean).length, 1, `round ${round}`);
      assert.deepEqual((await content(relays[1], name)).m, { value: 0, [accepted[0] ? "a" : "b"]: 1 });
    }
  });

  test("two users type in one document, and no keystroke is requested again", async (t, server) => {
    const relays = await ruledRelays(t, server);
    assert.equal((await relays[0].write("page", 0)).status, 200);
    const users = await Promise.all(relays.map((relay) => writer(t, relay, "page")));
    for (let count = 0; count < KEYSTROKES; count++) {
      for (const { doc } of users) doc.text("body").insert(count, "x");
      await sleep(3);
    }
    await until("all text is stored", async () => (await content(relays[0], "page")).body?.length === 2 * KEYSTROKES);
    const complaints = users.flatMap(({ messages }) => messages.filter(([tag]) => tag === GAP || tag === ERROR));
    assert.deepEqual(complaints, []);
  });
});
