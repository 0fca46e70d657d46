// Provokes each alert of deploy/alerts.yml on a real relay, and has promtool evaluate the rules on the scraped metrics.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { promisify } from "node:util";
import { Bucket } from "./bucket.mjs";
import { deleteNote, device } from "./expiry.mjs";
import { connect, erasesAfterMemoryIsLowered, noise } from "./history-limits.mjs";
import { HISTORY, routes } from "./history.mjs";
import { needsPostgres, readyRelay, startServer } from "./postgres/support.mjs";
import { MIB, needsSmallDisk, relayOnSmallDisk } from "./small-disk.mjs";
import {
  FULL_SCALE,
  installed,
  missing,
  root,
  run,
  scratch,
  service,
  signingKey,
  startRelay,
  until,
} from "./support.mjs";

/** @typedef {import("./support.mjs").Test} Test */
/** @typedef {import("./support.mjs").Relay} Relay */
/** @typedef {Map<string, number>} Scrape The value of each series, by its name and labels. */
/** @typedef {Scrape[]} State One scrape, or two between which a counter has grown. */

const promtool = installed("--version", process.env.DRIFTWOOD_PROMTOOL ?? "promtool");
const skip = FULL_SCALE
  ? missing({ "promtool from Prometheus (or set DRIFTWOOD_PROMTOOL to its binary)": promtool })
  : "runs only at full scale";
const execute = promisify(execFile);

const RULES = join(root, "relay/deploy/alerts.yml");
const rules = readFileSync(RULES, "utf8");
const dashboard = readFileSync(join(root, "relay/deploy/grafana.json"), "utf8");
const ALERTS = [...rules.matchAll(/\balert: *(\w+)/g)].map(([, name]) => name);

const STEP_MINUTES = 4;

/** A time that exceeds the `for` of every matching alert. @param {string} pattern */
function minutesFor(pattern) {
  const delays = rules.matchAll(new RegExp(`alert: ${pattern}\\n.*\\n +for: (\\d+)([mh])`, "g"));
  return 20 + Math.max(...[...delays].map(([, number, unit]) => Number(number) * (unit === "h" ? 60 : 1)));
}

/** Scrapes a relay, and adds the series `up` as Prometheus does. @param {Relay} relay @returns {Promise<Scrape>} */
async function scrape(relay) {
  const { status, text } = await relay.request("/metrics").catch(() => ({ status: 0, text: "" }));
  const samples = status === 200 ? [...text.matchAll(/^(driftwood_\S+) (\S+)$/gm)] : [];
  return new Map([["up", Number(status === 200)], ...samples.map(([, series, value]) => [series, Number(value)])]);
}

/** Scrapes a relay until a series exceeds a value. @param {Relay} relay @param {string} series */
function exceeds(relay, series, value = 0) {
  return until(`${series} exceeds ${value}`, async () => {
    const scraped = await scrape(relay);
    return scraped.get(`driftwood_${series}`) > value && scraped;
  });
}

/**
 * Has promtool check which alerts fire if a state lasts: gauges keep their last values, and counters keep growing.
 * @param {State} state @param {string[]} expected @param {string} [only] The alert to look at, instead of all.
 */
async function assertFiring(state, expected, only = ".+") {
  const [first, last, minutes] = [state[0], state.at(-1), minutesFor(only)];
  const input_series = [...last].map(([series, value]) => {
    const [, name, labels] = /^(\w+)\{?(.*?)\}?$/.exec(series);
    const growth = name.endsWith("_total") ? value - (first.get(series) ?? 0) : 0;
    return {
      series: `${name}{job="driftwood",instance="relay",${labels}}`,
      values: `${value}+${growth}x${Math.ceil(minutes / STEP_MINUTES)}`,
    };
  });
  const test = {
    expr: `group by (alertname) (ALERTS{alertstate="firing",alertname=~"${only}"})`,
    eval_time: `${minutes}m`,
    exp_samples: expected.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 })),
  };
  const interval = `${STEP_MINUTES}m`;
  const file = {
    rule_files: [RULES],
    evaluation_interval: interval,
    tests: [{ interval, input_series, promql_expr_test: [test] }],
  };
  await execute(promtool, ["test", "rules", scratch(JSON.stringify(file))]).catch(({ stdout, stderr }) =>
    assert.fail(stdout + stderr),
  );
}

/** A relay that can be restarted on its folder. @param {Test} t @param {string[]} [flags] */
async function site(t, flags = []) {
  const data = scratch();
  const start = (/** @type {string[]} */ more) => startRelay(t, ["--data", data, ...more]);
  return { data, start, relay: await start(flags) };
}

/** @param {Relay} relay @param {string} data */
async function backUp(relay, data) {
  const { ok, output } = await run(["backup", scratch(), "--data", data]);
  assert.ok(ok, output);
  return exceeds(relay, "backup_age_seconds", -1);
}

/** For each alert, a function that returns a relay's state without and with the trouble. @type {Record<string, (t: Test) => Promise<{ good: State, bad: State }>>} */
const PROVOCATIONS = {
  async DriftwoodRelayDown(t) {
    const relay = await startRelay(t);
    const good = [await scrape(relay)];
    await relay.stop();
    return { good, bad: [await scrape(relay)] };
  },

  async DriftwoodDiskLow(t) {
    const { relay, leave } = await relayOnSmallDisk(t);
    const good = [await scrape(relay)];
    leave(200 * MIB);
    await until("the relay notices", async () => (await scrape(relay)).get("driftwood_disk_free_bytes") <= 200 * MIB);
    return { good, bad: [await scrape(relay)] };
  },

  async DriftwoodDiskFull(t) {
    const { relay, leave } = await relayOnSmallDisk(t);
    const good = [await scrape(relay)];
    leave(60 * MIB);
    return { good, bad: [await exceeds(relay, "disk_full")] };
  },

  async DriftwoodDatabaseDown(t) {
    const server = await startServer(t);
    const relay = await readyRelay(t, server.flags);
    const good = [await scrape(relay)];
    await server.crash();
    await until("the relay notices", async () => (await relay.request("/readyz")).status === 503);
    return { good, bad: [await scrape(relay)] };
  },

  async DriftwoodAttachmentsFailing(t) {
    const bucket = await Bucket.start(t);
    const relay = await startRelay(t, ["--attachments", "s3://files"], bucket.env);
    const aroundRequest = async (/** @type {number} */ status) => {
      const before = await scrape(relay);
      assert.equal((await relay.request("/api/attachments?document=trip")).status, status);
      return [before, await scrape(relay)];
    };
    bucket.before = () => 403;
    const bad = await aroundRequest(503);
    bucket.before = () => undefined;
    return { good: await aroundRequest(200), bad };
  },

  async DriftwoodReplicationBehind(t) {
    const peer = await service(t, (_, response) => void (response.statusCode = 503));
    const relay = await startRelay(t, ["--peer", `ws://127.0.0.1:${peer.port}/sync`]);
    const good = [await scrape(relay)];
    await relay.write("plan", 1);
    await exceeds(relay, "expiry_unheard_peers");
    return { good, bad: [await exceeds(relay, "gossip_lag_seconds", 1)] };
  },

  async DriftwoodBackupOld(t) {
    const { relay, data } = await site(t);
    const good = [await backUp(relay, data)];
    const record = join(data, "last-backup");
    writeFileSync(record, `${Number(readFileSync(record, "utf8")) - 2 * 86_400}\n`);
    return { good, bad: [await exceeds(relay, "backup_age_seconds", 86_400)] };
  },

  async DriftwoodBackupMissing(t) {
    const { relay, data } = await site(t);
    await relay.write("plan", 1);
    return { bad: [await scrape(relay)], good: [await backUp(relay, data)] };
  },

  async DriftwoodHistoryStopped(t) {
    const { relay, data } = await site(t, HISTORY);
    const doc = await connect(t, relay);
    await doc.map("m").set("title", "Plan").saved("relay");
    await routes(relay).list();
    const good = [await scrape(relay)];
    const file = readdirSync(join(data, "history")).find((name) => /^[0-9a-f]{32}$/.test(name));
    // The relay cannot replace the history while a folder has the name of its temporary file.
    mkdirSync(join(data, "history", `${file}.new`));
    await doc.map("m").set("title", "Trip").saved("relay");
    await routes(relay).call("GET", "");
    await exceeds(relay, "history_failures_total");
    return { good, bad: [await exceeds(relay, "histories_stopped")] };
  },

  async DriftwoodHistoryDeleted(t) {
    const { relay: first, data, start } = await site(t, HISTORY);
    let relay = first;
    const good = [await scrape(relay)];
    await relay.stop();
    const folder = join(data, "history");
    await erasesAfterMemoryIsLowered(t, {
      start: async (flags) => (relay = await start(flags)),
      holds: (text) =>
        readdirSync(folder).some(
          (name) => /^[0-9a-f]{32}$/.test(name) && readFileSync(join(folder, name)).includes(text),
        ),
    });
    return { good, bad: [await scrape(relay)] };
  },

  async DriftwoodDocumentSetAside(t) {
    const { relay, start } = await site(t, ["--memory", "4GiB"]);
    const ada = await device(t, relay);
    await ada.edit("notes/frames", async (note) => {
      for (let frame = 0; frame < 100; frame++)
        await note.map("m").set(`${frame}`, new Uint8Array(400_000)).saved("relay");
    });
    await ada.notes.delete("notes/frames");
    await ada.notes.synced();
    await ada.notes.close();
    const good = [await scrape(relay)];
    await relay.stop();
    return {
      good,
      bad: [await exceeds(await start(["--memory", "64MiB", "--expire", "notes/:deleted=1s"]), "documents_set_aside")],
    };
  },

  async DriftwoodDocumentNearLimit(t) {
    const relay = await startRelay(t, ["--max-document-bytes", "1MiB"]);
    const doc = await connect(t, relay);
    await doc
      .map("m")
      .set("first", new Uint8Array(Buffer.from(noise(600_000), "base64")))
      .saved("relay");
    const good = [await scrape(relay)];
    await doc
      .map("m")
      .set("second", new Uint8Array(Buffer.from(noise(600_000), "base64")))
      .saved("relay");
    return { good, bad: [await exceeds(relay, 'documents_near_limit{kind="size"}')] };
  },

  async DriftwoodExpiryHeld(t) {
    const { relay, data } = await site(t, ["--expire", "notes/:deleted=1s"]);
    assert.ok((await run(["expiry", "pause", "--data", data])).ok);
    const good = [await exceeds(relay, "expiry_paused")];
    await deleteNote(t, relay);
    return { good, bad: [await exceeds(relay, "expiry_held")] };
  },

  async DriftwoodClockDoubted(t) {
    const { relay, data, start } = await site(t, HISTORY);
    const good = [await exceeds(relay, "clock_doubt_seconds", -1)];
    await relay.stop();
    // To the relay, an earlier stored date is the same as a system clock that has jumped ahead.
    const file = join(data, "expiry-clock.json");
    const clock = JSON.parse(readFileSync(file, "utf8"));
    clock.calendar.passed_ms -= 30 * 86_400_000;
    writeFileSync(file, JSON.stringify(clock));
    return { good, bad: [await exceeds(await start(HISTORY), "clock_doubt_seconds", -1)] };
  },
};

/** @type {Record<string, string | false>} */
const NEEDS = {
  DriftwoodDiskLow: needsSmallDisk,
  DriftwoodDiskFull: needsSmallDisk,
  DriftwoodDatabaseDown: needsPostgres(),
};

await it("every alert has a provocation, and is in the manual", () => {
  assert.deepEqual(Object.keys(PROVOCATIONS).toSorted(), ALERTS.toSorted());
  const manual = readFileSync(join(root, "docs/relay/monitoring.md"), "utf8");
  assert.deepEqual(
    ALERTS.filter((name) => !manual.includes(`\`${name.replace("Driftwood", "")}\``)),
    [],
  );
});

await describe("alerts", { skip, concurrency: 3 }, () => {
  for (const [alert, provoke] of Object.entries(PROVOCATIONS)) {
    void it(`${alert} fires, and is silent without its cause`, { skip: NEEDS[alert] }, async (t) => {
      const { good, bad } = await provoke(t);
      await assertFiring(bad, [alert], alert);
      await assertFiring(good, [], alert);
    });
  }

  void it(
    "none fires on healthy relays, which serve every metric of the rules and the dashboard",
    { skip: needsSmallDisk || needsPostgres() },
    async (t) => {
      const [key, server] = [signingKey(), await startServer(t)];
      const { relay, data } = await relayOnSmallDisk(t, [...HISTORY, "--auth-key", key.file]);
      assert.equal((await relay.write("notes/plan", 1, key.admin)).status, 200);
      // A counter with a label is served from its first event on.
      await relay.request("/api/attachments?document=plan");
      await assert.rejects(device(t, relay, undefined, "not a token").then(({ notes }) => notes.synced()));
      await exceeds(relay, "clock_doubt_seconds", -1);
      const shared = await readyRelay(t, server.flags);
      assert.equal((await shared.write("notes/plan", 1)).status, 200);
      const scrapes = [await backUp(relay, data), await exceeds(shared, "history_stored_bytes")];
      for (const scraped of scrapes) await assertFiring([scraped], []);

      const served = new Set(scrapes.flatMap((scraped) => [...scraped.keys()].map((series) => series.split("{")[0])));
      assert.deepEqual(
        (rules + dashboard).match(/driftwood_\w+/g).filter((name) => !served.has(name)),
        [],
      );
    },
  );

  void it("the rules and the dashboard's queries are valid", async () => {
    const queries = JSON.parse(dashboard).panels.flatMap(({ targets }) => targets);
    const records = queries.map(({ expr }, index) => ({
      record: `query${index}`,
      expr: expr.replaceAll("$__rate_interval", "5m"),
    }));
    await execute(promtool, [
      "check",
      "rules",
      RULES,
      scratch(JSON.stringify({ groups: [{ name: "dashboard", rules: records }] })),
    ]);
  });
});
