// Version history on the embedded store and in a mesh.
import assert from "node:assert/strict";
import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { history as historyOf } from "../../wasm/dist/history.js";
import { device } from "./expiry.mjs";
import {
  AUTH,
  creditsEveryKindOfWrite,
  dropsTheVersionsOfAReusedName,
  erasesAndPurgesEveryVersion,
  HISTORY,
  keepsTheFilesOfNamedVersions,
  key,
  losesNoConfirmedName,
  NAME,
  refillsADocumentFromItsHistory,
  restoresOnce,
  routes,
  signedIn,
} from "./history.mjs";
import { run, scratch, service, startRelay, until } from "./support.mjs";

const files = (folder) =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((it) => it.isFile())
    .map((it) => join(it.parentPath, it.name));
const histories = (data) => files(join(data, "history")).filter((path) => /[0-9a-f]{32}$/.test(path));

function holds(folder, text) {
  try {
    return files(folder).some((path) => readFileSync(path).includes(text));
  } catch (error) {
    // The relay has just replaced a file.
    if (error.code !== "ENOENT") throw error;
    return holds(folder, text);
  }
}

async function mesh(t, flags, data = scratch()) {
  const keeper = await startRelay(t, [...flags, ...HISTORY, "--data", data]);
  return [keeper, await startRelay(t, [...flags, ...HISTORY, "--peer", keeper.url, "--history-at", keeper.url])];
}

async function succeeds(...args) {
  const { ok, output } = await run(args);
  assert.ok(ok, output);
  return output;
}

await describe("version history", { concurrency: 3 }, () => {
  void it("names the author of every kind of write in a mesh, also after restore and migrate", async (t) => {
    const [data, backup, restored, migrated] = [scratch(), scratch(), scratch(), scratch()];
    const [keeper, other] = await mesh(t, AUTH, data);
    const blame = await creditsEveryKindOfWrite(t, keeper, other);
    const versions = await routes(keeper).list();
    assert.match(await succeeds("backup", backup, "--data", data), /1 histories/);
    await succeeds("restore", backup, "--data", restored);
    await succeeds("migrate", "--from", restored, "--to", migrated, "--store", "redb");
    for (const folder of [restored, migrated]) {
      const history = routes(await startRelay(t, [...AUTH, ...HISTORY, "--data", folder]));
      assert.deepEqual([await history.blame(), await history.list()], [blame, versions]);
    }
    await keeper.stop();
    const { status, code, error } = await routes(other).call("GET", "");
    assert.deepEqual([status, code, error.includes("--history-at")], [503, "UNAVAILABLE", true]);
  });

  void it("stores concurrent restores once in a mesh", async (t) => {
    await restoresOnce(t, ...(await mesh(t, AUTH)));
  });

  void it("has no author for a change that entered through a relay without history", async (t) => {
    const keeper = await startRelay(t, [...AUTH, ...HISTORY]);
    const plain = await startRelay(t, [...AUTH, "--peer", keeper.url]);
    await (await signedIn(t, plain, "ada")).text("body").insert(0, "ab").saved("replicated");
    const [{ users, verified }] = await routes(keeper).list();
    assert.deepEqual([users, verified, await routes(keeper).blame()], [[], false, [["undefined?", 2]]]);
    assert.equal((await routes(plain).call("GET", "")).code, "HISTORY_UNSUPPORTED");
  });

  void it("does not verify changes that an admin uploads under another user's replica ID", async (t) => {
    const relay = await startRelay(t, [...AUTH, ...HISTORY]);
    const [ada, admin] = [await signedIn(t, relay, "ada"), await signedIn(t, relay, "backend")];
    admin.setToken(key.admin);
    await ada.text("body").insert(0, "a").saved("relay");
    ada.offline(true);
    ada.text("body").insert(1, "bb");
    admin.import(ada.export());
    await until("the authors", async () =>
      isDeepStrictEqual(await routes(relay).blame(), [
        ["ada", 1],
        ["ada?", 2],
      ]),
    );
  });

  void it("does not verify another user's changes with which a user refills an emptied relay", async (t) => {
    const lost = await startRelay(t, [...AUTH, ...HISTORY]);
    const [ada, bob] = [await signedIn(t, lost, "ada"), await signedIn(t, lost, "bob")];
    await ada.text("body").insert(0, "a").saved("relay");
    await until("the change arrives", () => bob.text("body").length === 1);
    await bob.text("body").insert(1, "bb").saved("relay");
    await ada.close();
    await lost.stop();
    const emptied = await startRelay(t, [...AUTH, ...HISTORY, "--listen", `127.0.0.1:${lost.port}`]);
    await bob.text("body").insert(3, "b").saved("relay");
    assert.deepEqual(await routes(emptied).blame(), [
      ["bob?", 1],
      ["bob", 3],
    ]);
  });

  void it("drops the versions of a discarded document whose name was reused offline", async (t) => {
    await dropsTheVersionsOfAReusedName(t, await startRelay(t, [...HISTORY, "--data", scratch()]));
  });

  void it("leaves discarded content out of backups, also if the name is reused at once", async (t) => {
    const data = scratch();
    const { notes, edit } = await device(t, await startRelay(t, [...HISTORY, "--data", data]));
    const isInBackup = async () => {
      const [backup, restored] = [scratch(), scratch()];
      await succeeds("backup", backup, "--data", data);
      await succeeds("restore", backup, "--data", restored);
      return holds(restored, "Door code");
    };
    await edit(NAME, (note) => note.text("body").insert(0, "Door code").saved("relay"));
    assert.ok(await isInBackup());
    notes.offline(true);
    await notes.delete(NAME, { discard: true });
    await edit(NAME, (note) => void note.text("body").insert(0, "Shopping"));
    notes.offline(false);
    await notes.synced();
    await until("the content leaves new backups", async () => !(await isInBackup()));
  });

  void it("drops no version for its age right after a restore, when only the system clock tells the date", async (t) => {
    const [data, backup, restored] = [scratch(), scratch(), scratch()];
    const relay = await startRelay(t, [...HISTORY, "--data", data]);
    for (const value of [1, 2, 3]) {
      await relay.write(NAME, value);
      await routes(relay).list();
    }
    const versions = await routes(relay).list();
    await succeeds("backup", backup, "--data", data);
    await succeeds("restore", backup, "--data", restored);
    await until("the versions are older than the schedule", () =>
      versions.every(({ time }) => Date.now() > time + 1_000),
    );
    const again = await startRelay(t, [...HISTORY, "--history-keep", "all=1s", "--data", restored]);
    assert.deepEqual([versions.length, await routes(again).list()], [3, versions]);
  });

  void it("ends reads of a version by its ID when the schedule drops it", async (t) => {
    const relay = await startRelay(t, [...HISTORY, ...AUTH, "--history-keep", "all=1s"]);
    const history = routes(relay);
    const doc = await signedIn(t, relay, "ada");
    await doc.text("body").insert(0, "old").saved("relay");
    const [{ id }] = await history.list();
    await doc.text("body").insert(0, "new ").saved("relay");
    await history.list();
    await until("the version is gone", async () => (await history.call("GET", `/versions/${id}`)).status === 404);
  });

  void it("gives a document the changes that only its history has", async (t) => {
    const [data, backup, restored] = [scratch(), scratch(), scratch()];
    const relay = await startRelay(t, [...HISTORY, "--data", data]);
    await refillsADocumentFromItsHistory(relay, async (edit) => {
      await succeeds("backup", backup, "--data", data);
      await edit(relay);
      await relay.stop();
      await succeeds("restore", backup, "--data", restored);
      cpSync(join(data, "history"), join(restored, "history"), { recursive: true });
      return startRelay(t, [...HISTORY, "--data", restored]);
    });
  });

  void it("refuses a request that a browser sends for a foreign page without its origin", async (t) => {
    const relay = await startRelay(t, [...HISTORY, "--allow-origin", "https://app.example"]);
    const list = async (headers, mode) =>
      (
        await fetch(`http://${relay.host}/api/history?document=${NAME}`, {
          mode,
          headers: { connection: "close", ...headers },
        })
      ).status;
    for (const site of ["cross-site", "same-site"]) {
      await relay.write(NAME, site);
      assert.equal(await list({ "sec-fetch-site": site }, "no-cors"), 403);
    }
    await relay.write(NAME, "last");
    assert.equal(await list({ "sec-fetch-site": "cross-site", origin: "https://app.example" }, "cors"), 200);
    assert.equal(await list({ "sec-fetch-site": "same-origin" }, "no-cors"), 200);
  });

  void it("erases and purges every version in a mesh", async (t) => {
    const data = scratch();
    const [keeper, other] = await mesh(t, AUTH, data);
    await erasesAndPurgesEveryVersion(t, keeper, other, (text) => holds(join(data, "history"), text));
    await until("no file names the document or its author", () => !holds(data, NAME) && !holds(data, "note credit"));
  });

  void it("keeps the files of named versions on both relays of a mesh", async (t) => {
    await keepsTheFilesOfNamedVersions(t, ...(await mesh(t, ["--expire", "notes/:attachments=1s"])));
  });

  void it("loses no confirmed name when the relay is killed", async (t) => {
    const data = scratch();
    await losesNoConfirmedName(t, 1, (_, port) =>
      startRelay(t, [...HISTORY, "--data", data, "--listen", `127.0.0.1:${port}`]),
    );
  });

  void it("starts with existing documents, ends versions after a pause, and drops the history of a discarded one", async (t) => {
    const data = scratch();
    const before = await startRelay(t, ["--data", data]);
    await before.write(NAME, "old");
    await before.stop();
    const relay = await startRelay(t, [...HISTORY, "--history-idle", "1s", "--data", data]);
    await until("the first version", () => holds(join(data, "history"), "old"));
    for (const value of ["newer", "newest"]) {
      await relay.write(NAME, value);
      await until(`the version ${value}`, () => holds(join(data, "history"), value));
    }
    const versions = await routes(relay).list();
    assert.deepEqual(await Promise.all(versions.map(async ({ id }) => (await routes(relay).read(id)).m.value)), [
      "newest",
      "newer",
      "old",
    ]);
    const { notes, lists } = await device(t, relay);
    await lists(NAME);
    await notes.delete(NAME, { discard: true });
    await until("the history is dropped", () => histories(data).length === 0);
  });

  void it("refuses to start without the prefix of a stored history, unless told to drop it", async (t) => {
    const data = scratch();
    const relay = await startRelay(t, [...HISTORY, "--data", data]);
    await relay.write(NAME, 1);
    await routes(relay).name("Kept");
    await relay.stop();
    for (const flags of [[], ["--history", "other/"]]) {
      await assert.rejects(startRelay(t, ["--data", data, ...flags]), /notes\/plan.*--history-drop/);
      assert.match((await run(["doctor", "--data", data, ...flags])).output, /WRONG +the relay will not start/);
    }
    assert.equal(histories(data).length, 1);
    await startRelay(t, ["--data", data, "--history-drop"]);
    assert.equal(histories(data).length, 0);
  });

  void it("takes a note out of the trash when its present version is restored", async (t) => {
    const relay = await startRelay(t, HISTORY);
    await relay.write(NAME, 1);
    const [{ id }, { notes, lists }] = [await routes(relay).name("Final"), await device(t, relay)];
    await lists(NAME);
    for (let round = 0; round < 2; round++) {
      await notes.delete(NAME);
      await notes.synced();
      assert.equal((await routes(relay).restore(id)).changed, true);
      await lists(NAME);
    }
    assert.equal((await routes(relay).restore(id)).changed, false);
  });

  void it("answers 413 to a client that is still sending a large body", async (t) => {
    const [relay, large] = [await startRelay(t, HISTORY), "x".repeat(20 << 20)];
    assert.equal((await relay.write(NAME, large)).status, 413);
    assert.equal((await routes(relay).call("PUT", "/versions/now/name", {}, { label: large })).status, 413);
  });

  void it("reports a damaged history, and keeps syncing its document", async (t) => {
    const data = scratch();
    const relay = await startRelay(t, [...HISTORY, "--data", data]);
    await relay.write(NAME, 1);
    await routes(relay).list();
    const [path] = histories(data);
    writeFileSync(path, readFileSync(path).subarray(0, -1));
    assert.equal((await relay.write(NAME, 2)).status, 200);
    const { code, error } = await routes(relay).call("GET", "");
    assert.deepEqual([code, /backup/.test(error)], ["STORE_CORRUPT", true]);
    const { ok, output } = await run(["verify", "--data", data]);
    assert.deepEqual([ok, /1 histories, 1 damaged/.test(output)], [false, true]);
    await relay.stop();
    assert.match((await run(["doctor", ...HISTORY, "--data", data])).output, /notes\/plan.*damaged/);
  });

  void it("takes the right to history from a token, a rule or the endpoint", async (t) => {
    const answers = {
      auditor: { right: "read", history: true },
      helper: { right: "write", history: false },
      flagged: { right: "none", history: true },
      broken: { right: "read", history: "yes" },
    };
    const endpoint = await service(t, ({ body }) => answers[JSON.parse(body).user] ?? { right: "none" });
    const rules = ["--auth-rule", "{audits}/*: read+history", "--auth-rule", "{edits}/*: write+no-history"];
    const relay = await startRelay(t, ["--auth-key", key.file, "--authorize-url", endpoint.url, ...rules, ...HISTORY]);
    const grant = (right, history, prefix = "notes/") => ({ prefix, right, history });
    const ada = await signedIn(t, relay, "ada", { docs: [grant("write", true)] });
    await ada.text("body").insert(0, "Salary: 4471").saved("relay");
    const [{ id }] = await historyOf(ada).list();
    await ada.text("body").delete(6, 6).saved("relay");

    const helper = await signedIn(t, relay, "cy", { docs: [grant("write", false)] });
    await helper.text("body").insert(6, "!").saved("relay");
    await assert.rejects(historyOf(helper).list(), { code: "HISTORY_FORBIDDEN", message: /`history` flag/ });

    for (const [claims, expected] of [
      [{ docs: [grant("read", true)] }, [200, 403]],
      [{ docs: [grant("admin", false)] }, [403, 403]],
      [{ docs: [grant("write", false), grant("read", true, "other/")] }, [403, 403]],
      [{ docs: [grant("write", false), grant("read", true)] }, [200, 200]],
      [{ docs: [grant("read", "yes")] }, [401, 401]],
      [{ audits: "notes", docs: [grant("read", false)] }, [200, 403]],
      [{ edits: "notes" }, [403, 403]],
      [{ edits: "notes", audits: "notes" }, [200, 200]],
      [{ sub: "auditor" }, [200, 403]],
      [{ sub: "helper" }, [403, 403]],
      [{ sub: "flagged" }, [403, 403]],
      [{ sub: "flagged", edits: "notes" }, [200, 200]],
      [{ sub: "broken" }, [503, 503]],
    ]) {
      const { call } = routes(relay, key.token(claims));
      const [read, restored] = [await call("GET", `/versions/${id}`), await call("POST", `/versions/${id}/restore`)];
      assert.deepEqual([read.status, restored.status], expected, JSON.stringify(claims));
    }
  });

  void it("lets readers see the history only with --history-access read", async (t) => {
    const reader = key.token({ sub: "guest", docs: [{ prefix: "", right: "read" }] });
    for (const [flags, status] of [
      [[], 403],
      [["--history-access", "read"], 200],
    ]) {
      const relay = await startRelay(t, ["--auth-key", key.file, ...HISTORY, ...flags]);
      await relay.write(NAME, 1, key.admin);
      const [{ id }] = await routes(relay).list();
      const { call } = routes(relay, reader);
      assert.equal((await call("GET", `/versions/${id}`)).status, status);
      for (const request of [
        ["POST", `/versions/${id}/restore`],
        ["PUT", `/versions/${id}/name`, {}, { label: "x" }],
        ["DELETE", "", { before: id }],
        ["POST", "/peer", {}, {}],
      ]) {
        assert.equal((await call(...request)).code, "HISTORY_FORBIDDEN", request[1]);
      }
    }
  });
});
