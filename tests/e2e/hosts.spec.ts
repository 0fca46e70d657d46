/** The packed package in each bundler and runtime that the manual lists as tested. Each host writes a text to a real relay. */
import { renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect } from "@playwright/test";
import { relayProgram } from "../../web-demo/e2e/support/paths";
import { freePorts, test, type Project } from "./support/project";
import { startWorker } from "./support/workerd";

interface Host {
  readonly name: string;
  readonly packages: string;
  readonly command: string;
  /** Statements that the host needs before `open`. They may add to `options`. */
  readonly setup?: string;
}

/** Each command bundles `main.js` into `dist/main.js`. */
const BUNDLERS: readonly Host[] = [
  { name: "webpack", packages: "webpack@5 webpack-cli@6", command: "npx webpack --mode production ./main.js" },
  {
    name: "Rspack",
    packages: "@rspack/core@2 @rspack/cli@2",
    command: "npx rspack build --mode production --entry ./main.js",
  },
  {
    name: "esbuild",
    packages: "esbuild@0.28",
    command: "npx esbuild main.js --bundle --format=esm --loader:.wasm=binary --outdir=dist",
    setup: 'import wasm from "driftwood-sync/core.wasm"; options.wasm = wasm;',
  },
  {
    name: "Rollup",
    packages: "rollup@4 @rollup/plugin-node-resolve@16",
    command: "npx rollup main.js --plugin node-resolve --dir dist; cp node_modules/driftwood-sync/dist/core.wasm dist",
    setup: 'options.wasm = "/core.wasm";',
  },
];

const RUNTIMES: readonly Host[] = [
  { name: "Node", packages: "", command: "node main.js" },
  { name: "Bun", packages: "bun@1", command: "DO_NOT_TRACK=1 npx bun main.js" },
  {
    name: "Deno",
    packages: "deno@2",
    command: "DENO_NO_UPDATE_CHECK=1 npx deno run --allow-read --allow-net=127.0.0.1 main.js",
    // As in Node, attachments and schemas need no import.
    setup:
      'options.schemaVersion = 1; const files = await open("files"); await files.attach(new Blob(["chart"])); await files.close();',
  },
];

/** Installs the host, writes `main.js` and runs the host's command. Resolves with a function that reads the relay's copy. */
async function runHost(
  project: Project,
  { packages, command, setup = "" }: Omit<Host, "name">,
): Promise<() => Promise<string>> {
  project.addProgram("driftwood-relay", relayProgram());
  const { url } = await project.start("driftwood-relay --listen 127.0.0.1:0");
  // npm 12 runs only approved install scripts, and Bun does not start unless its script has run.
  project.write("package.json", '{ "type": "module", "allowScripts": { "bun": true } }');
  project.write(
    "main.js",
    `import { open } from "driftwood-sync";
    const options = { relay: ${JSON.stringify(url)} };
    ${setup}
    open("note", options).then(async (doc) => {
      doc.text("body").insert(0, "High tide");
      await doc.saved("relay");
      await doc.close();
    });`,
  );
  await project.run(`npm install "$DIST"/driftwood-sync-*.tgz ${packages}\n${command}`);
  return async () => (await fetch(`http://${new URL(url).host}/api/documents/note`)).text();
}

test.beforeEach(({ page }) => {
  page.on("pageerror", (error) => console.error(error));
});

for (const host of BUNDLERS) {
  test(host.name, async ({ project, page }) => {
    const stored = await runHost(project, host);
    project.write("dist/index.html", '<script type="module" src="main.js"></script>');
    await page.goto(await project.serve("dist"));
    await expect.poll(stored).toContain("High tide");
  });
}

test("Parcel", async ({ project, page }) => {
  project.write("index.html", '<script type="module" src="./main.js"></script>');
  // Parcel 2.16 cannot parse any package.json with the latest @lezer/lr ("Undefined dialect json").
  const stored = await runHost(project, {
    packages: "parcel@2 @lezer/lr@1.4.2",
    command: "npx parcel build index.html",
  });
  await page.goto(await project.serve("dist"));
  await expect.poll(stored).toContain("High tide");
});

test("a page without a bundler", async ({ project, page }) => {
  const stored = await runHost(project, { packages: "", command: "" });
  const importMap = JSON.stringify({ imports: { "driftwood-sync": "/node_modules/driftwood-sync/dist/index.js" } });
  project.write(
    "index.html",
    `<script type="importmap">${importMap}</script><script type="module" src="/main.js"></script>`,
  );
  await page.goto(await project.serve("."));
  await expect.poll(stored).toContain("High tide");
});

for (const bundler of ["turbopack", "webpack"]) {
  test(`Next.js with ${bundler}`, async ({ project, page }) => {
    project.addProgram("driftwood-relay", relayProgram());
    const { url } = await project.start("driftwood-relay --listen 127.0.0.1:0");
    const options = JSON.stringify({ relay: url });
    project.env["NEXT_TELEMETRY_DISABLED"] = "1";
    project.write("package.json", '{ "type": "module" }');
    project.write("next.config.js", 'export default { output: "standalone" };');
    project.write("app/layout.js", "export default ({ children }) => <html><body>{children}</body></html>;");
    project.write(
      "app/page.js",
      `import { open } from "driftwood-sync";
      import Client from "./client.js";
      export const dynamic = "force-dynamic";
      export default async function Page() {
        const doc = await open("note", ${options});
        await doc.text("body").insert(0, "High tide").saved("relay");
        await doc.close();
        return <Client />;
      }`,
    );
    project.write(
      "app/client.js",
      `"use client";
      import { open } from "driftwood-sync";
      import { useDoc, useSnapshot } from "driftwood-sync/react";
      const Body = ({ doc }) => <p>{useSnapshot(doc.text("body"))}</p>;
      export default function Client() {
        const doc = useDoc(() => open("note", ${options}), []);
        return doc ? <Body doc={doc} /> : null;
      }`,
    );
    await project.run(
      `npm install "$DIST"/driftwood-sync-*.tgz next@16 react@19 react-dom@19\nnpx next build --${bundler}`,
    );
    const server = await project.start("npx next start --hostname 127.0.0.1 --port 0");
    await page.goto(server.url);
    await expect(page.locator("p")).toContainText("High tide");
    await server.stop();

    // The standalone output must not depend on the folder in which it was built.
    renameSync(join(project.folder, ".next/standalone"), join(project.folder, "deployed"));
    renameSync(join(project.folder, ".next/static"), join(project.folder, "deployed/.next/static"));
    for (const folder of [".next", "node_modules"]) rmSync(join(project.folder, folder), { recursive: true });
    const [port] = await freePorts(1);
    const deployed = await project.start(`HOSTNAME=127.0.0.1 PORT=${port} node deployed/server.js`);
    await page.goto(deployed.url);
    await expect(page.locator("p")).toContainText("High tideHigh tide");
  });
}

for (const host of RUNTIMES) {
  test(host.name, async ({ project }) => {
    await expect.poll(await runHost(project, host)).toContain("High tide");
  });
}

const WORKER = `import { open, workspace } from "driftwood-sync";
  import wasm from "driftwood-sync/core.wasm";

  const token = () => new Promise((resolve) => setTimeout(resolve, 20, "token"));
  async function edit(source, word) {
    const doc = await source;
    try {
      await doc.synced();
      await doc.map("words").set(word, true).saved("relay");
    } finally {
      await doc.close();
    }
  }
  export default {
    async fetch({ url }, { RELAY }) {
      const [, how, name, word] = new URL(url).pathname.split("/");
      const options = { relay: RELAY, wasm };
      if (how === "open") await edit(open("notes/" + name, options), word);
      if (how === "token") await edit(open("notes/" + name, { ...options, token }), word);
      if (how === "workspace") {
        const notes = await workspace("notes/", options);
        await edit(notes.open("notes/" + name), word);
        await notes.synced();
        await notes.close();
      }
      // Finalizers run outside of the request that made their objects.
      gc();
      return new Response("done");
    },
  };`;

// The older version reads a message only after `send` has returned.
for (const version of ["1", "<1.20260501"]) {
  test(`overlapping requests in workerd@${version}`, async ({ project }) => {
    project.addProgram("driftwood-relay", relayProgram());
    const { url } = await project.start("driftwood-relay --listen 127.0.0.1:0");
    const worker = await startWorker(project, version, WORKER, url);
    const words: string[] = [];
    for (const how of ["open", "token", "workspace", "open"]) {
      const requests = ["shared", "shared", "shared", "a", "b"].map((name, index) => {
        const word = `${words.length}-${index}`;
        if (name === "shared") words.push(word);
        return worker.request(`${how}/${name}/${word}`);
      });
      expect(await Promise.all(requests), worker.output()).toEqual(requests.map(() => "done"));
    }
    const stored = (await (await fetch(`http://${new URL(url).host}/api/documents/notes/shared`)).json()) as {
      words: object;
    };
    expect(Object.keys(stored.words).sort()).toEqual(words.sort());
    expect(worker.output()).not.toMatch(/Uncaught|Error:|different request/);
  });
}
