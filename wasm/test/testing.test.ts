import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";

import { unsent } from "driftwood-sync";
import { testRelay } from "driftwood-sync/testing";

import { temporaryFolder } from "./folders.js";

const { execute, program, root, scratch } = createRequire(import.meta.filename)("../../relay/e2e/support.mjs");

beforeEach(() => {
  vi.stubEnv("DRIFTWOOD_RELAY_BIN", program);
  return () => vi.unstubAllEnvs();
});

test("the guide's samples pass in node:test and Vitest", async () => {
  const folder = temporaryFolder();
  symlinkSync(join(root, "node_modules"), join(folder, "node_modules"), "junction");
  writeFileSync(join(folder, "package.json"), '{ "type": "module" }');
  const guide = readFileSync(join(root, "docs/guides/testing.md"), "utf8");
  for (const [, name, code] of guide.matchAll(/Create `(\S+)`:\n\n```\w+\n(.*?)```/gs))
    writeFileSync(join(folder, name!), code!);
  const run = async (...args: string[]): Promise<string> =>
    (await execute(process.execPath, args, { cwd: folder, env: { ...process.env, NO_COLOR: "1" } })).stdout;
  expect(await run("--test")).toContain("pass 3");
  const vitest = ["node_modules/vitest/vitest.mjs", "run", "spec", "--testTimeout=60000", "--no-cache"];
  expect(await run(...vitest)).toContain("1 passed");
});

test("settled covers closed documents, files and listeners, and leaves out an offline device", async () => {
  await using team = await testRelay();
  const [ada, ben] = [team.device({ sub: "ada" }), team.device({ sub: "ada" })];
  const notes = await ben.workspace("notes/");
  notes.on("change", ({ created }) => void notes.update(created, (note) => note.counter("seen").add(1)));

  ada.offline(true);
  const note = await (await ada.workspace("notes/")).open("notes/a");
  const file = await note.attach(new Blob(["map"]));
  note.map("files").set("map", file);
  await ada.restart();
  expect(() => note.counter("seen").add(1)).toThrow("closed");
  await team.settled();
  expect([notes.names(), await unsent(ada.options)]).toEqual([[], ["notes/a"]]);

  ada.offline(false);
  await team.settled();
  const copy = await notes.open("notes/a");
  expect([copy.counter("seen").value, await (await copy.attachment(file)).text()]).toEqual([1, "map"]);
});

test("an online device uploads what it had not sent before its restart", async () => {
  await using team = await testRelay();
  const [ada, ben] = [team.device({ sub: "ada" }), team.device({ sub: "ben" })];
  await team.stop();
  (await ada.open("plan")).text("body").insert(0, "Ferry");
  await ada.restart();
  await expect(team.settled()).rejects.toMatchObject({ code: "OFFLINE" });
  await team.restart();
  await team.settled();
  expect((await ben.open("plan")).toJSON()).toEqual({ body: "Ferry" });
});

test("the change event reports a deleted document that arrives or is discarded", async () => {
  await using team = await testRelay();
  const [ada, ben] = [team.device({ sub: "ada" }), team.device({ sub: "ben" })];
  const [adas, bens] = [await ada.workspace("notes/"), await ben.workspace("notes/")];
  let shown = bens.deletedNames();
  bens.on("change", () => (shown = bens.deletedNames()));
  ada.offline(true);
  await adas.update(["notes/a"], (note) => note.text("body").insert(0, "Trip"));
  await adas.delete("notes/a");
  ada.offline(false);
  await team.settled();
  expect(shown).toEqual(["notes/a"]);
  expect(bens.deletedNames()).toBe(shown);
  await adas.delete("notes/a", { discard: true });
  await team.settled();
  expect(shown).toEqual([]);
});

test("settled names the device and the cause, also for a closed document", async () => {
  await using team = await testRelay({ args: ["--auth-rule", "plan:read"] });
  const ben = team.device({ sub: "ben" });
  ben.offline(true);
  const plan = await ben.open("plan");
  plan.text("body").insert(0, "Ferry");
  await plan.close();
  ben.offline(false);
  const message = expect.stringContaining('"plan" on the device of ben');
  await expect(team.settled()).rejects.toMatchObject({ code: "FORBIDDEN", message });
  ben.setClaims({ docs: [{ name: "plan", right: "write" }] });
  await team.settled();
  expect(await unsent(ben.options)).toEqual([]);
});

test("settled gives up on devices that keep answering each other", async () => {
  await using team = await testRelay();
  for (const sub of ["ada", "ben"]) {
    const doc = await team.device({ sub }).open("rally");
    doc.on("change", ({ origin }) => origin === "remote" && doc.counter("hits").add(1));
    doc.counter("hits").add(1);
  }
  await expect(team.settled({ timeoutMs: 300 })).rejects.toMatchObject({ code: "NOT_SETTLED" });
});

test("a missing relay, invalid rules and bad arguments are explained, and leave no folder", async () => {
  const folder = temporaryFolder();
  vi.stubEnv("TMPDIR", folder);
  const rules: string = scratch("[[documents]]\nnmes = 1");
  const failure = (code: string, text: string): object => ({ code, message: expect.stringContaining(text) });
  await expect(testRelay({ rules })).rejects.toMatchObject(failure("RELAY_FAILED", "nmes"));
  await expect(testRelay({ rule: rules } as never)).rejects.toMatchObject(failure("INVALID_ARGUMENT", '"rule"'));
  vi.stubEnv("DRIFTWOOD_DATABASE_URL", "not a database");
  const team = await testRelay();
  expect(() => team.device("ada" as never)).toThrow('{ sub: "ada" }');
  await team.close();
  expect(() => team.device({ sub: "ada" })).toThrow("closed");
  vi.stubEnv("DRIFTWOOD_RELAY_BIN", rules);
  await expect(testRelay()).rejects.toMatchObject({ code: "RELAY_FAILED" });
  vi.stubEnv("DRIFTWOOD_RELAY_BIN", "");
  await expect(testRelay()).rejects.toMatchObject(failure("RELAY_MISSING", "npm install"));
  expect(readdirSync(folder)).toEqual([]);
});

test.each([
  ["is killed", "setInterval(() => {}, 1000)"],
  ["forgets to close it", ""],
])("a process that %s leaves no relay and no folder", async (_, ending) => {
  const folder = temporaryFolder();
  const script = `import { testRelay } from "driftwood-sync/testing"; console.log((await testRelay()).url); ${ending}`;
  const child = spawn(process.execPath, ["--eval", script], { env: { ...process.env, TMPDIR: folder } });
  onTestFinished(() => void child.kill("SIGKILL"));
  const url = String(await once(child.stdout, "data")).trim();
  if (ending !== "") child.kill("SIGKILL");
  await expect.poll(() => readdirSync(folder)).toEqual([]);
  await expect.poll(() => fetch(url).then(Boolean, () => false)).toBe(false);
});
