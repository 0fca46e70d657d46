// Killed relays, database outages and failovers under load.
//
// A connected client uploads whatever a relay lacks, which would hide a lost change. Each check therefore keeps the
// affected authors disconnected, and reads through a relay that has just started.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { signingKey, until } from "../support.mjs";
import {
  client,
  content,
  databaseUrl,
  FULL_SCALE,
  needsPgBouncer,
  readyRelay,
  readyRelays,
  responds,
  startBalancer,
  startPair,
  startPgBouncer,
  storeFlags,
  suite,
  within,
} from "./support.mjs";

/** @typedef {import("./support.mjs").Test} Test */

const KILL_ROUNDS = FULL_SCALE ? 200 : 6;
/** A larger load on unoptimised relays would starve the other tests. */
const [CLIENTS_PER_DOCUMENT, WRITE_INTERVAL_MS] = FULL_SCALE ? [5, 185] : [2, 400];
const OUTAGE_MS = 10_000;
/** A client pauses at this many unacknowledged changes. At a fixed rate, the backlog would grow without bound on a busy machine. */
const UNACKNOWLEDGED_MAX = 3;
/** The changes that each client writes during the outage, whatever its backlog. */
const OUTAGE_CHANGES = 10;
const DOCUMENTS = ["a", "b", "c", "d", "e", "f"];
const key = signingKey();
const AUTHENTICATION = ["--auth-key", key.file, "--auth-rule", "*:write"];

/** Starts three relays behind a balancer, and clients that keep setting new keys. @param {Test} t @param {string[]} flags */
async function startLoad(t, flags) {
  const relays = await readyRelays(t, 3, flags);
  const balancer = await startBalancer(t, relays);
  const writers = await Promise.all(
    Array.from({ length: DOCUMENTS.length * CLIENTS_PER_DOCUMENT }, async (_, index) => {
      const [user, name] = [`user${index}`, DOCUMENTS[Math.floor(index / CLIENTS_PER_DOCUMENT)]];
      return {
        ...(await client(t, balancer, name, key.token({ sub: user }))),
        user,
        name,
        written: 0,
        acknowledged: 0,
      };
    }),
  );
  /** @param {(typeof writers)[number]} writer */
  function write(writer) {
    const count = ++writer.written;
    const acknowledge = () => (writer.acknowledged = Math.max(writer.acknowledged, count));
    writer.map
      .set(`${writer.user}:${count}`, count)
      .saved("relay")
      .then(acknowledge, (error) => writer.errors.push(error));
  }
  const timers = writers.map((writer, index) =>
    setInterval(() => {
      if (writer.written - writer.acknowledged < UNACKNOWLEDGED_MAX) write(writer);
    }, WRITE_INTERVAL_MS + index),
  );
  const stopWriting = () => timers.forEach(clearInterval);
  t.signal.addEventListener("abort", stopWriting);

  /** Waits until every client has an acknowledgement for a change that it has yet to write. */
  async function progress(some = writers) {
    const written = some.map((writer) => writer.written);
    await until("every client gets a new acknowledgement", () =>
      some.every((writer, index) => writer.acknowledged > written[index]),
    );
  }

  /** @param {import("./support.mjs").Relay} freshRelay */
  async function assertNothingLost(freshRelay) {
    const expected = writers.map(({ user, name, acknowledged }) => ({ user, name, acknowledged }));
    await Promise.all(
      DOCUMENTS.map(async (document) => {
        const { m } = await content(freshRelay, document, key.admin);
        const keys = expected
          .filter(({ name }) => name === document)
          .flatMap(({ user, acknowledged }) =>
            Array.from({ length: acknowledged }, (_, index) => `${user}:${index + 1}`),
          );
        assert.deepEqual(
          keys.filter((name) => !(name in m)),
          [],
          `acknowledged changes are missing from ${document}`,
        );
      }),
    );
  }

  /**
   * Disconnects the clients of half the documents between `fail` and `recover`. The other clients stay connected.
   * @param {() => Promise<void>} fail @param {() => Promise<void>} recover
   */
  async function survive(fail, recover) {
    const [leaving, staying] = [writers.slice(0, writers.length / 2), writers.slice(writers.length / 2)];
    await fail();
    for (const { doc } of leaving) doc.offline(true);
    await recover();
    for (const relay of relays) await responds(relay, "/readyz", 200);
    await progress(staying);
    const reader = await readyRelay(t, flags);
    await assertNothingLost(reader);
    await reader.stop();
    for (const { doc } of leaving) doc.offline(false);
    await progress();
  }

  async function assertConvergence() {
    stopWriting();
    await until("every change is acknowledged", () =>
      writers.every(({ written, acknowledged }) => written === acknowledged),
    );
    const reader = await readyRelay(t, flags);
    await assertNothingLost(reader);
    for (const name of DOCUMENTS) {
      const stored = await content(reader, name, key.admin);
      const copies = writers.filter((writer) => writer.name === name);
      await until(`all copies of ${name} are equal`, () =>
        copies.every(({ doc }) => isDeepStrictEqual(doc.toJSON(), stored)),
      );
      for (const relay of relays) assert.deepEqual(await content(relay, name, key.admin), stored);
    }
    assert.deepEqual(
      writers.flatMap(({ errors }) => errors),
      [],
    );
  }

  await progress();
  return { relays, balancer, writers, write, progress, assertNothingLost, survive, assertConvergence };
}

/** @param {Test} t @param {{ pooled: boolean, extraFlags: string[] }} options */
async function runFaults(t, { pooled, extraFlags }) {
  const { primary, standby, url } = await startPair(t, "sync");
  const pooler = pooled ? await startPgBouncer(t, primary) : undefined;
  const flags = [
    ...(pooler ? [...storeFlags(databaseUrl([pooler.port])), "--bus-url", url] : storeFlags(url)),
    ...extraFlags,
  ];
  const { relays, balancer, writers, write, progress, assertNothingLost, survive, assertConvergence } = await startLoad(
    t,
    flags,
  );
  const total = () => writers.reduce((sum, { acknowledged }) => sum + acknowledged, 0);
  let phaseStart = Date.now();
  const report = (/** @type {string} */ phase) => {
    t.diagnostic(
      `${phase}: ${((Date.now() - phaseStart) / 1000).toFixed(1)} s, ${total()} changes acknowledged so far`,
    );
    phaseStart = Date.now();
  };

  for (let round = 0; round < KILL_ROUNDS; round++) {
    const victim = round % relays.length;
    await balancer.holdDuring(async () => {
      await relays[victim].stop();
      relays[victim] = await readyRelay(t, flags);
      await assertNothingLost(relays[victim]);
    });
    const goal = total() + 2 * writers.length;
    await until("the relays acknowledge further changes", () => total() >= goal);
  }
  await progress();
  report(`${KILL_ROUNDS} relays killed`);

  await survive(primary.crash, async () => {
    const written = writers.map((writer) => writer.written);
    for (let count = 0; count < OUTAGE_CHANGES; count++) writers.forEach(write);
    await Promise.all([
      sleep(OUTAGE_MS),
      ...relays.map(async (relay) => {
        await responds(relay, "/readyz", 503);
        const responses = await Promise.all([
          relay.request("/healthz"),
          relay.read("unopened", key.admin),
          relay.write("unopened", 1, key.admin),
        ]);
        assert.deepEqual(
          responses.map(({ status }) => status),
          [200, 503, 503],
        );
      }),
    ]);
    assert.deepEqual(
      writers.filter((writer, index) => writer.acknowledged > written[index]).map(({ user }) => user),
      [],
      "acknowledged during the outage",
    );
    await primary.start();
  });
  report("database stopped for 10 s");

  await survive(
    async () => {
      // The standby stops first, so that the primary dies with commits that only it has.
      await standby.crash();
      await until(
        "a commit waits for the standby",
        async () => (await primary.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")) !== "0",
      );
      await primary.crash();
    },
    async () => {
      await standby.start();
      await standby.promote();
      pooler?.switchTo(standby);
    },
  );
  report("standby promoted");

  await assertConvergence();
  report("all copies equal");
}

await suite("faults", 4, (test) => {
  test("no acknowledged change is lost to killed relays, an outage or a failover", (t) =>
    runFaults(t, { pooled: false, extraFlags: [] }));

  test(
    "the same holds through PgBouncer, with authentication",
    (t) => runFaults(t, { pooled: true, extraFlags: AUTHENTICATION }),
    needsPgBouncer(),
  );

  test("connected clients restore what a lagging asynchronous standby lacks", async (t) => {
    const { primary, standby, url } = await startPair(t, "async");
    const flags = [...storeFlags(url), ...AUTHENTICATION];
    const relays = await readyRelays(t, 2, flags);
    // `idle` gets no write after the failover, `busy` reuses the lost sequence numbers, and the standby has never seen `new`.
    const [idle, busy, created] = await Promise.all(
      ["idle", "busy", "new"].map((name) =>
        Promise.all(relays.map((relay, index) => client(t, relay, name, key.token({ sub: `user${index}` })))),
      ),
    );
    for (const [author] of [idle, busy]) await author.save("early", 1);
    const position = await primary.sql("SELECT pg_current_wal_lsn()");
    await until(
      "the standby catches up",
      async () => (await standby.sql(`SELECT pg_last_wal_replay_lsn() >= '${position}'`)) === "t",
    );
    await standby.crash();
    for (const [author, reader] of [idle, busy, created]) {
      for (let value = 1; value <= 5; value++) await author.save("late", value);
      await reader.sees("late", 5);
    }

    await primary.crash();
    await standby.start();
    assert.equal(await standby.rows("records", "new"), 0);
    await standby.promote();
    for (let value = 1; value <= 8; value++) await busy[1].save("after", value);

    const reader = await readyRelay(t, flags);
    const expected = { idle: { early: 1, late: 5 }, busy: { early: 1, late: 5, after: 8 }, new: { late: 5 } };
    for (const [name, copies] of Object.entries({ idle, busy, new: created })) {
      const m = expected[name];
      await until(`${name} is restored`, async () =>
        isDeepStrictEqual(JSON.parse((await reader.read(name, key.admin)).text), { m }),
      );
      await until(`all copies of ${name} are equal`, () =>
        copies.every(({ doc }) => isDeepStrictEqual(doc.toJSON(), { m })),
      );
    }
  });

  test("`replicated` needs a synchronous standby", async (t) => {
    const { primary, standby, url } = await startPair(t, "sync");
    const [first, second] = await readyRelays(t, 2, storeFlags(url));
    const [ada, bob] = [await client(t, first, "plan"), await client(t, second, "plan")];
    await ada.save("value", 1, "replicated");
    await bob.sees("value", 1);
    await within("the other relay reports the change as replicated", bob.doc.saved("replicated"));

    await primary.crash();
    await standby.promote();
    await ada.save("value", 2);
    await assert.rejects(ada.save("value", 3, "replicated"), { code: "NOT_REPLICATED" });
    await bob.sees("value", 3);
  });
});
