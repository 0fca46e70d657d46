// The scripts that start the relay: the image's entrypoint and the npm launcher.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { installed, missing, program, root, scratch, until } from "./support.mjs";

const skip = process.platform !== "linux" && "needs Linux";

await test("as root, the entrypoint prepares a data folder only if there is one", { skip }, (t) => {
  // Scratch files can be on a file system that forbids execution.
  const [bin, data] = [mkdtempSync(join(tmpdir(), "driftwood-bin-")), scratch()];
  t.after(() => rmSync(bin, { recursive: true }));
  // The test needs no root and changes no owner.
  for (const [name, script] of Object.entries({ id: "echo 0", chown: "echo chown", setpriv: 'echo "$@"' })) {
    writeFileSync(join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }
  /** @param {object} env */
  const start = (env) =>
    execFileSync("sh", [join(root, "relay/deploy/entrypoint.sh"), "doctor"], {
      encoding: "utf8",
      env: { PATH: `${bin}:${process.env.PATH}`, ...env },
    });
  for (const env of [{}, { DRIFTWOOD_DATA: "" }])
    assert.match(start(env), /^--reuid 4455 .* driftwood-relay doctor\n$/);
  assert.match(start({ DRIFTWOOD_DATA: data }), /^chown\n--reuid 4455 /);
  assert.ok(existsSync(data));
});

await test("the entrypoint does not serve from /data unless it is a volume", { skip }, (t) => {
  const bin = mkdtempSync(join(tmpdir(), "driftwood-bin-"));
  t.after(() => rmSync(bin, { recursive: true }));
  for (const [name, script] of Object.entries({
    id: "echo 1",
    mountpoint: "exit $UNMOUNTED",
    "driftwood-relay": "echo started",
  })) {
    writeFileSync(join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }
  /** @param {object} env @param {string[]} args */
  const start = (env, ...args) =>
    execFileSync("sh", [join(root, "relay/deploy/entrypoint.sh"), ...args], {
      encoding: "utf8",
      stdio: "pipe",
      env: { PATH: `${bin}:${process.env.PATH}`, DRIFTWOOD_DATA: "/data", UNMOUNTED: "1", ...env },
    });
  assert.throws(() => start({}), /is not a volume/);
  assert.throws(() => start({}, "--log", "debug"), /is not a volume/);
  for (const env of [{ UNMOUNTED: "0" }, { DRIFTWOOD_DATA: "/data/trial" }, { DRIFTWOOD_DATABASE_URL: "postgres://" }])
    assert.equal(start(env), "started\n");
  assert.equal(start({}, "token", "--new-key", "eddsa"), "started\n");
});

await test(
  "a checkout on Windows keeps the line ends of scripts and deployment files",
  { skip: missing({ git: installed("--version", "git") }) },
  () => {
    const [source, checkout] = [scratch(), scratch()];
    for (const path of [".gitattributes", "relay/deploy", "tools/packaging"])
      cpSync(join(root, path), join(source, path), { recursive: true });
    /** @param {string[]} args */
    const git = (...args) =>
      execFileSync("git", ["-c", "core.autocrlf=true", ...args], { cwd: source, encoding: "utf8", stdio: "pipe" });
    git("init");
    git("add", ".");
    git("checkout-index", "--all", `--prefix=${checkout}/`);
    for (const path of git("ls-files").trim().split("\n"))
      assert.ok(!readFileSync(join(checkout, path)).includes("\r"), path);
  },
);

/** Installs the launcher with the relay as its platform package, and returns the command that starts it. */
function launcher() {
  const folder = scratch();
  cpSync(join(root, "tools/packaging/relay"), folder, { recursive: true });
  const name = `driftwood-relay-${process.platform}-${process.arch}`;
  const manifest = { type: "module", optionalDependencies: { [name]: "*" } };
  writeFileSync(join(folder, "package.json"), JSON.stringify(manifest));
  const platform = join(folder, "node_modules", name);
  mkdirSync(platform, { recursive: true });
  symlinkSync(program, join(platform, "driftwood-relay"));
  return [process.execPath, join(folder, "launcher.js"), "--listen", "127.0.0.1:0", "--data", scratch()];
}

await test("under nohup, the launcher's relay survives a hang-up", { skip }, async (t) => {
  const child = spawn("nohup", launcher(), { detached: true });
  const exited = once(child, "exit");
  t.after(() => child.kill());
  const host = /ws:\/\/([^/]+)/.exec(String(await once(child.stdout, "data")))[1];
  // A shell signals the whole process group.
  for (const target of [child.pid, -Number(child.pid)]) {
    process.kill(target, "SIGHUP");
    for (let round = 0; round < 20; round++)
      assert.equal((await fetch(`http://${host}/readyz`, { headers: { connection: "close" } })).status, 200);
  }
  child.kill("SIGTERM");
  assert.deepEqual(await exited, [0, null]);
});

await test(
  "on a terminal, a hang-up stops the launcher's relay",
  { skip: skip || missing({ script: installed("--version", "script") }) },
  async (t) => {
    const command = `echo "pid $$"; exec ${launcher()
      .map((word) => `'${word}'`)
      .join(" ")}`;
    const terminal = spawn("script", ["--quiet", "--return", "--command", command, "/dev/null"], {
      env: { ...process.env, SHELL: "/bin/sh" },
    });
    t.after(() => terminal.kill());
    let output = "";
    terminal.stdout.on("data", (bytes) => (output += bytes));
    await until("the relay listens", () => output.includes("listening on ws:"));
    process.kill(Number(/pid (\d+)/.exec(output)[1]), "SIGHUP");
    await until("the launcher exits", () => terminal.exitCode !== null);
    assert.equal(terminal.exitCode, 0);
  },
);
