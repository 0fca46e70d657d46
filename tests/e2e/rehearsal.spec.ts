/** The npm release, published by `cargo xtask publish` to a registry on loopback, and installed from there without Rust. */
import { randomUUID } from "node:crypto";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect } from "@playwright/test";
import { freePorts, Project, repository, test as base } from "./support/project";
import { checkReactApp } from "./support/react-app";

const test = base.extend<{ publisher: Project }>({
  // oxlint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern.
  publisher: async ({}, use) => {
    const publisher = new Project();
    // Packing asks Cargo for the dependencies' licences.
    publisher.env["PATH"] = process.env["PATH"];
    publisher.env["CARGO_MANIFEST_DIR"] = join(repository, "tools/xtask");
    publisher.env["XTASK"] = process.env["DRIFTWOOD_XTASK_BIN"];
    await use(publisher);
    await publisher.dispose();
  },
});

/** Starts Verdaccio, and resolves with its address. It gets other packages from the configured registry, but never ours. */
async function startRegistry(publisher: Project, scope: string): Promise<string> {
  await publisher.run("npm init -y; npm install verdaccio@6");
  const config = {
    storage: "storage",
    max_body_size: "200mb",
    web: { enable: false },
    auth: { htpasswd: { file: "htpasswd" } },
    uplinks: { upstream: { url: (await publisher.run("npm config get registry --silent")).trim(), timeout: "5m" } },
    packages: {
      [`@${scope}/*-win32-*`]: { access: "$all", publish: "owner" },
      [`@${scope}/*`]: { access: "$all", publish: "$authenticated" },
      "driftwood-*": { access: "$all", publish: "$authenticated" },
      "**": { access: "$all", proxy: "upstream" },
    },
  };
  publisher.write("registry/config.yaml", JSON.stringify(config));
  const [port] = await freePorts(1);
  await publisher.start(`npx verdaccio --config registry/config.yaml --listen 127.0.0.1:${port}`);
  return `http://127.0.0.1:${port}`;
}

/** Creates an account, and replaces the publisher's npm configuration with its token. */
async function logIn(publisher: Project, registry: string, name: string): Promise<void> {
  const response = await fetch(`${registry}/-/user/org.couchdb.user:${name}`, {
    method: "PUT",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ name, password: randomUUID() }),
  });
  const { token }: { token: string } = await response.json();
  publisher.write("npmrc", `//${new URL(registry).host}/:_authToken=${token}\n`);
  publisher.env["npm_config_userconfig"] = join(publisher.folder, "npmrc");
}

test("an interrupted release resumes, and a new app installs it and syncs", async ({ publisher, project, browser }) => {
  const scope = randomUUID();
  const registry = await startRegistry(publisher, scope);
  const address = `${registry}/${randomUUID()}`;
  const publish = (): Promise<string> => publisher.run(`"$XTASK" publish npm dist --registry ${registry}`);
  const isPublished = async (name: string): Promise<boolean> => (await fetch(`${registry}/${name}`)).ok;
  publisher.env["npm_config_cache"] = project.env["npm_config_cache"] = join(publisher.folder, "cache");
  await publisher.run(`"$XTASK" publish pack-rehearsal ${address} ${scope} dist`);

  await base.step("a missing platform stops the release before its first upload", async () => {
    await logIn(publisher, registry, "restricted");
    await publisher.run("mkdir aside; mv dist/*win32* aside");
    await expect(publish()).rejects.toThrow("needs the tarballs of all platforms");
    expect(await isPublished(`@${scope}/driftwood-relay-linux-x64`)).toBe(false);
    await publisher.run("mv aside/* dist");
  });

  await base.step("a refused binary holds back the launcher, and the next run resumes", async () => {
    await expect(publish()).rejects.toThrow(`cannot publish @${scope}/driftwood-relay-win32-x64`);
    expect(await isPublished("driftwood-relay")).toBe(false);
    await logIn(publisher, registry, "owner");
    expect((await publish()).match(/^(Skipped|Publish)/gm)).toEqual([
      ...Array<string>(4).fill("Skipped"),
      ...Array<string>(3).fill("Publish"),
    ]);
  });

  await base.step("a published version with other content is not taken for ours", async () => {
    await publisher.run("cp dist/*darwin-x64* aside; gzip -dc aside/* | gzip -1 > $(ls dist/*darwin-x64*)");
    await expect(publish()).rejects.toThrow("already published with other content");
  });

  await expect(project.run("command -v cargo")).rejects.toThrow();
  project.env["npm_config_registry"] = registry;
  project.copy("tests/e2e/fixtures/react-app");
  await project.run("npm install driftwood-sync; npm install --save-dev driftwood-relay");
  expect(readdirSync(join(project.folder, "node_modules", `@${scope}`))).toEqual([
    `driftwood-relay-${process.platform}-${process.arch}`,
  ]);
  for (const name of ["driftwood-sync", "driftwood-relay"]) {
    expect(JSON.parse(project.read(`node_modules/${name}/package.json`))).toMatchObject({
      repository: { url: `git+${address}.git` },
      bugs: { url: `${address}/issues` },
    });
    expect(project.read(`node_modules/${name}/README.md`)).toContain(`](${address}/blob/v`);
    expect(project.read(`node_modules/${name}/README.md`)).not.toContain("](../");
  }
  project.write("test.js", 'import { testRelay } from "driftwood-sync/testing"; await (await testRelay()).close();');
  await project.run("node test.js");
  const relay = await project.start("npx driftwood-relay --listen 127.0.0.1:0");
  await checkReactApp(project, browser, relay.url);
});
