/** The packed files, installed outside the checkout. */
import { createHash } from "node:crypto";
import { readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect } from "@playwright/test";
import { repository, test } from "./support/project";
import { checkReactApp } from "./support/react-app";

const manifest = (folder: string): Record<string, unknown> =>
  JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));

test("a Vite + React + TypeScript app builds and syncs", { tag: "@full" }, async ({ project, browser }) => {
  project.copy("tests/e2e/fixtures/react-app");
  await project.run('npm install "$DIST"/*.tgz');
  expect(project.read("node_modules/driftwood-sync/dist/THIRD-PARTY.txt")).toMatch(/^lz4_flex \d/m);
  const relay = await project.start("npx driftwood-relay --listen 127.0.0.1:0");
  await checkReactApp(project, browser, relay.url);
});

test("the relay launcher forwards signals and exit codes, and names a missing binary", async ({ project }) => {
  await project.run('npm init -y; npm install --offline "$DIST"/driftwood-relay-*.tgz');
  expect(project.read("package-lock.json")).not.toContain("hasInstallScript");
  await expect(project.run("npx driftwood-relay --no-such-flag")).rejects.toThrow("exit code 2");

  const relay = await project.start("exec node_modules/.bin/driftwood-relay --listen 127.0.0.1:0");
  relay.signal("SIGTERM");
  expect(await relay.exitCode).toBe(0);

  const names = Object.keys(manifest(join(project.folder, "node_modules/driftwood-relay"))["optionalDependencies"]!);
  const name = names.find((it) => it.endsWith(`driftwood-relay-${process.platform}-${process.arch}`))!;
  const notices = project.read(`node_modules/${name}/THIRD-PARTY.txt`);
  expect(notices).toMatch(/^tokio \d/m);
  // Neither a library of the CLI nor one of the tests is in the relay.
  expect(notices).not.toMatch(/^(ratatui|proptest) \d/m);
  rmSync(join(project.folder, "node_modules", name), { recursive: true });
  await expect(project.run("npx driftwood-relay")).rejects.toThrow(`${name} is not installed`);
});

test("the archive holds both programs, and every file has a checksum", async ({ project }) => {
  const dist = project.env["DIST"]!;
  const files = readdirSync(dist)
    .filter((name) => name !== "SHA256SUMS")
    .sort();
  const sums = files.map(
    (name) =>
      `${createHash("sha256")
        .update(readFileSync(join(dist, name)))
        .digest("hex")}  ${name}\n`,
  );
  expect(readFileSync(join(dist, "SHA256SUMS"), "utf8")).toBe(sums.join(""));

  await project.run('tar -xzf "$DIST"/*.tar.gz --strip-components 1');
  for (const program of ["driftwood", "driftwood-relay"]) {
    expect(await project.run(`./${program} --version`)).toContain(manifest(repository)["version"]);
  }
  expect(project.read("LICENSE")).toContain("MIT");
  for (const crate of ["ring", "sled", "ratatui"]) expect(project.read("THIRD-PARTY.txt")).toContain(`\n${crate} `);
});

test("npm pack fails rather than pack a package without code", async ({ project }) => {
  for (const path of ["package.json", "wasm/package.json", "tools/packaging"]) project.copy(path, path);
  for (const folder of [".", "wasm"])
    await expect(project.run(`cd ${folder}; npm pack`)).rejects.toThrow("requires Rust");
});

test("the root manifest, which a git URL installs, mirrors the package's", () => {
  const [root, published] = [manifest(repository), manifest(join(repository, "wasm"))];
  const entryPoints = ["main", "browser", "types", "exports", "sideEffects"];
  for (const field of [
    ...entryPoints,
    "version",
    "engines",
    "dependencies",
    "peerDependencies",
    "peerDependenciesMeta",
  ]) {
    expect(root[field], field).toEqual(published[field]);
  }
});
