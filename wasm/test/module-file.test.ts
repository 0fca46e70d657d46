import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import { expect, onTestFinished, test } from "vitest";

test("a server bundle without core.wasm loads the module from the app's node_modules", async () => {
  const folder = mkdtempSync(join(tmpdir(), "driftwood-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "server.mjs");
  await build({
    input: fileURLToPath(new URL("../dist/index.node.js", import.meta.url)),
    platform: "node",
    output: { file },
  });
  const script = `import(${JSON.stringify(`file://${file}`)}).then(({ open }) => open("a")).then(({ name }) => name, ({ code, cause }) => code + " " + cause.code).then(console.log)`;
  const runIn = (cwd: string | URL): string =>
    execFileSync(process.execPath, ["--eval", script], { cwd, encoding: "utf8" }).trim();
  expect([runIn(new URL("../..", import.meta.url)), runIn(folder)]).toEqual(["a", "LOAD_FAILED ENOENT"]);
});
