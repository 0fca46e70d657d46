// The npm package refills a relay that has lost data, also from documents that stay closed.
import assert from "node:assert/strict";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { open, unsent, workspace } from "../../wasm/dist/index.node.js";
import { fileStorage } from "../../wasm/dist/file-storage.js";
import { run, scratch, signingKey, startRelay, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

const MANY = process.env.DRIFTWOOD_FULL_SCALE ? 10_000 : 200;
const namesOf = (count) => Array.from({ length: count }, (_, index) => `notes/${index}`);

/** Starts a relay, and returns the options of a device that uses it. */
async function setUp(t, flags = []) {
  const data = scratch();
  let relay = await startRelay(t, [...flags, "--data", data]);
  const { url, host } = relay;
  return {
    data,
    options: { relay: url, storage: fileStorage(scratch()) },
    /** Kills the relay, and starts it again on the same port. Without `folder`, it is empty. */
    async restart(folder = scratch(), meanwhile = () => {}) {
      await relay.stop();
      meanwhile();
      relay = await startRelay(t, [...flags, "--data", folder, "--listen", host]);
    },
    async valueOf(name, token) {
      const { status, text } = await relay.read(name, token);
      return status === 200 ? JSON.parse(text).m?.value : undefined;
    },
  };
}

async function write(names, options, value = 1) {
  const queue = [...names];
  await Promise.all(
    Array.from({ length: 32 }, async () => {
      while (queue.length > 0) {
        const doc = await open(queue.pop(), options);
        await doc
          .map("m")
          .set("value", value)
          .saved(options.relay ? "relay" : "local");
        await doc.close();
      }
    }),
  );
}

/** Opens a document that only keeps the client connected. */
async function connect(t, options) {
  const home = await open("home", options);
  t.after(() => closeLosingEdits(home));
  home.offline(false);
  await home.synced();
  return home;
}

/** Waits until the relay has one of the device's documents again, and nothing is unsent. */
async function refilled(world, name, options = world.options) {
  await until(`${name} is back`, async () => (await world.valueOf(name, options.token)) !== undefined);
  await until("nothing is unsent", async () => (await unsent(options)).length === 0);
}

await test("a reconnect to a relay that was killed and lost nothing costs under 1 KB", async (t) => {
  const world = await setUp(t);
  await write(namesOf(MANY), world.options);
  await world.restart(world.data);
  const home = await connect(t, world.options);
  // A comparison would have started by the time that this write is acknowledged, and would keep documents unsent.
  await home.map("m").set("value", 1).saved("relay");
  await until("nothing is unsent", async () => (await unsent(world.options)).length === 0);
  const { sentBytes, receivedBytes } = home.stats().traffic.relay;
  assert.ok(sentBytes + receivedBytes < 1_024, `${sentBytes} bytes sent and ${receivedBytes} received`);
});

await test("an interrupted refill keeps the remaining documents unsent, and continues with the next start", async (t) => {
  const [world, names] = [await setUp(t), namesOf(MANY)];
  await write(names, world.options);
  await world.restart();
  const home = await connect(t, world.options);
  await until("the refill has begun", () => world.valueOf("notes/0"));
  home.offline(true);
  await home.close();
  const listed = new Set(await unsent(world.options));
  assert.ok(listed.has("notes/99"), "the last name is still unsent");
  for (const name of names)
    assert.ok(listed.has(name) || (await world.valueOf(name)) === 1, `${name} is neither unsent nor on the relay`);

  await connect(t, world.options);
  await refilled(world, "notes/99");
  for (const name of names) assert.equal(await world.valueOf(name), 1, name);
});

await test("a data folder that is copied back is refilled, although another device has written since", async (t) => {
  const [world, copy] = [await setUp(t), scratch()];
  await write(["note"], world.options, 1);
  await world.restart(world.data, () =>
    cpSync(world.data, copy, { recursive: true, filter: (path) => !path.endsWith(".sock") }),
  );
  await write(["note"], world.options, 2);
  await world.restart(copy);
  await write(namesOf(5), { ...world.options, storage: "memory" });
  assert.equal(await world.valueOf("note"), 1);
  await connect(t, world.options);
  await until("the write is back", async () => (await world.valueOf("note")) === 2);
});

await test("one document with lost changes reveals a rollback that the relay cannot detect", async (t) => {
  const [world, copy] = [await setUp(t), scratch()];
  await world.restart(world.data, () =>
    cpSync(world.data, copy, { recursive: true, filter: (path) => !path.endsWith(".sock") }),
  );
  await write(["home", "note"], world.options);
  // Without this file the relay sees no sign of a copy, as after a disk snapshot.
  rmSync(join(copy, "identity"));
  await world.restart(copy);
  await connect(t, world.options);
  await refilled(world, "note");
});

await test("a refill leaves out local documents and those of another relay", async (t) => {
  const [world, other] = [await setUp(t), await setUp(t)];
  const { storage } = world.options;
  await write(["note"], world.options);
  await write(["draft"], { storage });
  await write(["foreign"], { ...other.options, storage });
  await world.restart();
  await connect(t, world.options);
  await until("the note is back", async () => (await world.valueOf("note")) !== undefined);
  await until("only the draft is unsent", async () => (await unsent(world.options)).join() === "draft");
  assert.deepEqual([await world.valueOf("draft"), await world.valueOf("foreign")], [undefined, undefined]);
});

await test("each user's documents are refilled only under that user's login", async (t) => {
  const key = signingKey();
  const world = await setUp(t, ["--auth-key", key.file, "--auth-rule", "*:write"]);
  const [ada, bob] = ["ada", "bob"].map((sub) => ({ ...world.options, token: key.token({ sub }) }));
  await write(["of-ada"], ada);
  await write(["of-bob"], bob);
  await world.restart();
  await connect(t, bob);
  await refilled(world, "of-bob", bob);
  assert.equal(await world.valueOf("of-ada", key.admin), undefined);
  await connect(t, ada);
  await refilled(world, "of-ada", ada);
});

await test("a refill leaves out the documents that the device knows to be purged", async (t) => {
  const world = await setUp(t);
  await write(["opened", "notes/listed", "kept"], world.options);
  const notes = await workspace("notes/", world.options);
  await notes.synced();
  for (const name of ["opened", "notes/listed"]) assert.ok((await run(["purge", name, "--data", world.data])).ok);
  await until("the listing shows the purge", () => notes.names().length === 0);
  await notes.close();
  const opened = await open("opened", world.options);
  await until("the document shows the purge", () => opened.status.refusal?.code === "PURGED");
  await opened.close();

  await world.restart();
  await connect(t, world.options);
  await refilled(world, "kept");
  assert.deepEqual([await world.valueOf("opened"), await world.valueOf("notes/listed")], [undefined, undefined]);
});
