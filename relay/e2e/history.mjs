// The tests of version history that run on the embedded store, in a mesh and on PostgreSQL.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { history as historyOf } from "../../wasm/dist/history.js";
import { open } from "../../wasm/dist/index.node.js";
import { device, hasFile } from "./expiry.mjs";
import { EVERYTHING, scratch, signingKey, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

export const key = signingKey();
export const HISTORY = ["--history", "notes/"];
export const AUTH = [
  "--auth-key",
  key.file,
  "--auth-rule",
  "*:write",
  "--peer-token",
  scratch(key.token({ sub: "peer", role: "relay", docs: EVERYTHING })),
];
export const NAME = "notes/plan";
const KILLS = process.env.DRIFTWOOD_FULL_SCALE ? 100 : 6;

/** The history routes of one document, as one user. */
export function routes(relay, token = key.admin, document = NAME) {
  const call = async (method, path, query, body) => {
    const url = `http://${relay.host}/api/history${path}?${new URLSearchParams({ document, ...query })}`;
    const response = await fetch(url, {
      method,
      headers: { connection: "close", authorization: `Bearer ${token}` },
      body: body && JSON.stringify(body),
    });
    return { status: response.status, ...(await response.json()) };
  };
  const ok = async (...request) => {
    const { status, ...body } = await call(...request);
    assert.equal(status, 200, JSON.stringify(body));
    return body;
  };
  return {
    call,
    list: async () => (await ok("GET", "", { limit: 3000 })).versions,
    read: (id) => ok("GET", `/versions/${id}`),
    name: (label, id = "now") => ok("PUT", `/versions/${id}/name`, {}, { label }),
    restore: (id) => ok("POST", `/versions/${id}/restore`),
    diff: async (from, to) => (await ok("GET", "/diff", { to, ...(from && { from }) })).changes,
    forget: (before) => ok("DELETE", "", { before }),
    /** Each author of the text, with the length of their part. */
    async blame() {
      const parts = [];
      for (const { start, end, user, verified } of (await ok("GET", "/blame", { path: '["body"]' })).ranges) {
        const who = verified ? user : `${user}?`;
        if (parts.at(-1)?.[0] === who) parts.at(-1)[1] += end - start;
        else parts.push([who, end - start]);
      }
      return parts;
    },
  };
}

export async function signedIn(t, relay, sub, claims = {}) {
  const doc = await open(NAME, {
    relay: relay.url,
    token: key.token({ sub, ...claims }),
    namespace: randomUUID(),
    storage: "memory",
  });
  t.after(() => closeLosingEdits(doc));
  await doc.synced();
  return doc;
}

const append = (doc, text) => doc.text("body").insert(doc.text("body").length, text).saved("relay");
const shows = (doc, text) => until(`the text "${text}"`, () => doc.text("body").toString() === text);

/** Writes through two relays in every way that a change can arrive. Returns the expected result of `blame`. */
export async function creditsEveryKindOfWrite(t, first, second) {
  const [ada, bob] = [await signedIn(t, first, "ada"), await signedIn(t, second, "bob")];
  await append(ada, "a");
  await shows(bob, "a");
  await append(bob, "bb");
  // This replica ID is of another device, so the relay cannot tell whose work it is.
  const closed = await open(NAME, { namespace: randomUUID(), storage: "memory" });
  closed.import(bob.export());
  closed.text("body").insert(3, "ccc");
  const cy = await signedIn(t, second, "cy");
  await cy.import(closed.export()).saved("relay");
  await closed.close();
  for (const [sub, index, insert] of [
    ["bot", 6, "dddd"],
    ["cron", 10, "e"],
    ["bot", 11, "ff"],
  ]) {
    const written = await second.request(`/api/documents/${NAME}`, key.token({ sub }), {
      changes: [{ op: "text", at: ["body"], index, insert }],
    });
    assert.equal(written.status, 200, written.text);
  }
  await shows(ada, "abbcccddddeff");
  const draft = await routes(second).name("Draft");
  await ada.text("body").delete(1, 2).saved("relay");

  const expected = [
    ["ada", 1],
    ["cy?", 3],
    ["bot", 4],
    ["cron", 1],
    ["bot", 2],
  ];
  for (const relay of [first, second])
    await until("the authors", async () => isDeepStrictEqual(await routes(relay).blame(), expected));
  const [now, ...older] = await routes(first).list();
  assert.deepEqual(await routes(second).list(), [now, ...older]);
  assert.deepEqual(
    [now.users, now.verified, older[0].label, older[0].verified],
    [["ada"], true, "Draft", !older[0].users.includes("cy")],
  );
  assert.deepEqual(new Set(older.flatMap((it) => it.users)), new Set(["ada", "bob", "bot", "cron", "cy"]));
  const [{ kind, removed, user, verified }] = await routes(second).diff(draft.id, now.id);
  assert.deepEqual([kind, removed, user, verified], ["remove", "bb", "ada", true]);

  await routes(second, key.token({ sub: "dee" })).restore(draft.id);
  await shows(bob, "abbcccddddeff");
  expected.splice(1, 0, ["dee", 2]);
  assert.deepEqual(await routes(first).blame(), expected);
  return expected;
}

/** Two clients and a script restore at once, through two relays, while a third client adds items. */
export async function restoresOnce(t, first, second) {
  const docs = [await signedIn(t, first, "ada"), await signedIn(t, second, "bob"), await signedIn(t, second, "cy")];
  const [ada, bob, cy] = docs;
  ada.counter("votes").add(40);
  await append(ada, "Agreed");
  const { id } = await routes(first).name("Agreed");
  const [inQuery, inBody] = [[{ only: '["body","votes"]' }], [{}, { only: ["body", "votes"] }]];
  const script = (round) => routes(second).call("POST", `/versions/${id}/restore`, ...(round === 2 ? inBody : inQuery));
  for (let round = 0; round < 3; round++) {
    ada.counter("votes").add(100);
    ada.text("body").update("Oops");
    for (const doc of docs) await shows(doc, "Oops");
    const restore = (doc) => historyOf(doc).restore(id, { only: [doc.text("body"), doc.counter("votes")] });
    const [{ status }] = await Promise.all([
      script(round),
      restore(ada),
      restore(bob),
      cy.list("log").push(round).saved("relay"),
    ]);
    await Promise.all(docs.map((doc) => doc.saved("relay")));
    await until("the same version", () => new Set(docs.map((doc) => doc.version().join())).size === 1);
    assert.deepEqual([status, cy.toJSON()], [200, { body: "Agreed", votes: 40, log: [0, 1, 2].slice(0, round + 1) }]);
  }
}

/** `holds` tells whether the relays' storage contains a string. */
export async function erasesAndPurgesEveryVersion(t, first, second, holds) {
  const [erased, purged] = [randomBytes(12).toString("hex"), randomBytes(12).toString("hex")];
  const [doc, history] = [await signedIn(t, second, "ada"), routes(second)];
  doc.map("m").set("other", purged);
  await doc.map("m").set("secret", erased).saved("relay");
  const named = await history.name("With the secret");
  doc.map("m").delete("other");
  await doc.map("m").set("secret", "newer").saved("relay");
  await history.list();
  assert.deepEqual(
    [await history.read(named.id), await holds(erased)],
    [{ m: { other: purged, secret: erased } }, true],
  );

  await doc.map("m").erase("secret").saved("relay");
  assert.deepEqual(await history.read(named.id), { m: { other: purged } });
  assert.ok(!JSON.stringify(await history.diff(undefined, named.id)).includes(erased));
  await until("the erased value leaves the history", async () => !(await holds(erased)));
  assert.ok(await holds(purged));

  const response = await fetch(`http://${first.host}/api/documents/${NAME}`, {
    method: "DELETE",
    headers: { authorization: `Bearer ${key.admin}` },
  });
  assert.ok(response.ok);
  await until("the history is refused", async () => (await history.call("GET", "")).code === "PURGED");
  await until("the history is deleted", async () => !(await holds(purged)));
}

/** The relays need `--expire notes/:attachments=1s`, and no authentication. */
export async function keepsTheFilesOfNamedVersions(t, first, second) {
  const { notes } = await device(t, second);
  const [note, history] = [await notes.open(NAME), routes(second)];
  t.after(() => closeLosingEdits(note));
  const everywhere = (ref, wanted) =>
    until(
      `the file is ${wanted ? "stored" : "gone"}`,
      async () => (await hasFile(first, NAME, ref)) === wanted && (await hasFile(second, NAME, ref)) === wanted,
    );
  notes.offline(true);
  const [named, unused] = [
    await note.attach(new Blob([randomBytes(99)])),
    await note.attach(new Blob([randomBytes(99)])),
  ];
  note.map("files").set("cover", named);
  notes.offline(false);
  await note.saved("relay");
  await history.name("With a cover");
  await note.map("files").set("cover", unused).saved("relay");
  await everywhere(unused, true);
  await note.map("files").delete("cover").saved("relay");
  const [now] = await history.list();
  await everywhere(unused, false);
  await everywhere(named, true);
  await history.forget(now.id);
  await everywhere(named, false);
}

/** A discard and the first edit under the reused name reach the relay together. The relays need no authentication. */
export async function dropsTheVersionsOfAReusedName(t, relay) {
  const [{ notes }, history] = [await device(t, relay), routes(relay)];
  const old = await notes.open(NAME);
  await old.text("body").insert(0, "Door code").saved("relay");
  const { id } = await history.name("Old");
  await old.close();
  notes.offline(true);
  await notes.delete(NAME, { discard: true });
  const fresh = await notes.open(NAME);
  t.after(() => closeLosingEdits(fresh));
  fresh.text("body").insert(0, "Shopping");
  notes.offline(false);
  await fresh.saved("relay");
  assert.equal((await history.call("GET", `/versions/${id}`)).code, "UNKNOWN_VERSION");
  assert.deepEqual(await Promise.all((await history.list()).map((it) => history.read(it.id))), [{ body: "Shopping" }]);
}

/** `loseChanges` runs an edit, and then returns a relay whose document lacks that edit, while its history has it. */
export async function refillsADocumentFromItsHistory(relay, loseChanges) {
  const write = (to, insert) =>
    to.request(`/api/documents/${NAME}`, undefined, { changes: [{ op: "text", at: ["body"], index: 0, insert }] });
  await write(relay, "first");
  let second;
  const behind = await loseChanges(async (current) => {
    await write(current, "second ");
    second = await routes(current).name("Second");
  });
  await write(behind, "third ");
  const third = await routes(behind).name("Third");
  const { body } = JSON.parse((await behind.request(`/api/documents/${NAME}`)).text);
  assert.deepEqual(body.split(" ").toSorted(), ["first", "second", "third"]);
  assert.deepEqual(
    [await routes(behind).read(second.id), await routes(behind).read(third.id)],
    [{ body: "second first" }, { body }],
  );
}

/** Kills relays while they cut and name versions. `start(index, port)` starts one of `count` relays on the same data. */
export async function losesNoConfirmedName(t, count, start) {
  const relays = [];
  for (let index = 0; index < count; index++) relays.push(await start(index, 0));
  const doc = await open(NAME, { relay: relays[0].url });
  t.after(() => closeLosingEdits(doc));
  await doc.text("body").insert(0, randomBytes(100_000).toString("hex")).saved("relay");
  const confirmed = new Map();
  let [number, isRunning] = [0, true];
  const name = async (index) => {
    while (isRunning) {
      const label = `name ${number++}`;
      doc.counter("edits").add(1);
      try {
        const written = await relays[index].write(NAME, label);
        if (written.status !== 200) continue;
        // Two relays can name the same present, so each label goes to a version that is named for the first time.
        const [version] = await routes(relays[index]).list();
        if (
          version.label !== undefined ||
          confirmed.has(version.id) ||
          Number.parseInt(version.id.at(-1), 16) % count !== index
        )
          continue;
        if (confirmed.size < 900) confirmed.set((await routes(relays[index]).name(label, version.id)).id, label);
      } catch (error) {
        if (error instanceof assert.AssertionError && !/UNAVAILABLE/.test(error.message)) throw error;
        await sleep(10);
      }
    }
  };
  const naming = Promise.all(relays.map((_, index) => name(index)));
  naming.catch(() => (isRunning = false));
  try {
    for (let kill = 0; kill < KILLS; kill++) {
      const [index, before] = [kill % count, confirmed.size];
      await until("another name", () => !isRunning || confirmed.size > before || before >= 900);
      await sleep((kill * 7) % 40);
      await relays[index].stop();
      relays[index] = await start(index, relays[index].port);
    }
  } finally {
    isRunning = false;
  }
  await naming;
  await doc.saved("relay");
  const history = routes(relays.at(-1));
  const versions = await history.list();
  const labels = new Map(versions.map(({ id, label }) => [id, label]));
  assert.deepEqual(
    [...confirmed].filter(([id, label]) => labels.get(id) !== label),
    [],
  );
  assert.equal((await history.read(versions[0].id)).edits, number);
  t.diagnostic(`${KILLS} kills, ${confirmed.size} names`);
}
