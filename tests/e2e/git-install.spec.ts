/** Installs from the git URL of this checkout. It builds the last commit, not the working tree. */
import { execFileSync } from "node:child_process";
import { delimiter } from "node:path";
import { pathToFileURL } from "node:url";
import { expect } from "@playwright/test";
import { relayProgram } from "../../web-demo/e2e/support/paths";
import { repository, test } from "./support/project";
import { checkReactApp } from "./support/react-app";

test.beforeEach(({ project }) => {
  // Rust is available here, but the tools that xtask puts on PATH are not.
  project.env["PATH"] += delimiter + (process.env["DRIFTWOOD_USER_PATH"] ?? process.env["PATH"]);
  project.env["REPOSITORY"] = pathToFileURL(repository).href;
  project.env["COMMIT"] = execFileSync("git", ["rev-parse", "HEAD"], { cwd: repository, encoding: "utf8" }).trim();
});

test("npm installs a working driftwood-sync", async ({ project, browser }) => {
  project.copy("tests/e2e/fixtures/react-app");
  project.write(".npmrc", "allow-git=root\n");
  await project.run('npm install "driftwood-sync@git+$REPOSITORY#$COMMIT"');
  project.addProgram("driftwood-relay", relayProgram());
  const relay = await project.start("driftwood-relay --listen 127.0.0.1:0");
  await checkReactApp(project, browser, relay.url);
});

test("cargo installs a relay and a CLI that sync", async ({ project }) => {
  await project.run(
    'cargo install --locked --root . --git "$REPOSITORY" --rev "$COMMIT" driftwood-relay driftwood-cli',
  );
  project.env["DRIFTWOOD_RELAY"] = (await project.start("bin/driftwood-relay --listen 127.0.0.1:0")).url;
  await project.run(
    "bin/driftwood --data one new trip --text Boots; bin/driftwood --data one sync; bin/driftwood --data two sync trip",
  );
  expect(await project.run("bin/driftwood --data two show trip --body")).toContain("Boots");
});
