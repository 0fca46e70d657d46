/** Unpacks an archive of `fixtures`, and provides today's programs and package to open its data with. */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Page } from "@playwright/test";
import { cliProgram, relayProgram } from "../../../web-demo/e2e/support/paths";
import { fixtures, repository, test as base, type Project } from "./project";

interface DatabaseDump {
  name: string;
  version: number;
  stores: { store: string; keyPath: string | null; autoIncrement: boolean; keys: IDBValidKey[]; values: unknown[] }[];
}

/** Runs in the page. Recreates the databases of a JSON dump, in which binary values and objects are tagged. */
export async function restoreIndexedDb(json: string): Promise<void> {
  type Tagged = {
    buffer?: number[];
    bytes?: number[];
    blob?: number[];
    type: string;
    fields?: [string, unknown][];
  } | null;
  const dumps: DatabaseDump[] = JSON.parse(json, (_key, value: Tagged) => {
    if (value?.buffer) return Uint8Array.from(value.buffer).buffer;
    if (value?.bytes) return Uint8Array.from(value.bytes);
    if (value?.blob) return new Blob([Uint8Array.from(value.blob)], { type: value.type });
    return value?.fields ? Object.fromEntries(value.fields) : value;
  });
  for (const dump of dumps) {
    await new Promise<void>((resolve, reject) => {
      const request = indexedDB.open(dump.name, dump.version);
      request.onerror = () => reject(request.error);
      request.onsuccess = () => resolve(request.result.close());
      request.onupgradeneeded = () => {
        for (const { store: name, keys, values, ...options } of dump.stores) {
          const store = request.result.createObjectStore(name, options);
          for (const [index, key] of keys.entries()) store.add(values[index], store.keyPath === null ? key : undefined);
        }
      };
    });
  }
}

/** Unpacks `fixtures/NAME.tgz` into the project. */
export function unpackFiles(project: Project, name: string): void {
  execFileSync("tar", ["-xzf", join(fixtures, `${name}.tgz`), "--no-same-owner"], { cwd: project.folder });
}

/** Unpacks an archive, and adds today's programs to the project. Returns the archive's `expected.json`, which records what the release stored. */
export function unpack<Expected>(project: Project, name: string): Expected {
  unpackFiles(project, name);
  project.addProgram("driftwood-relay", relayProgram());
  project.addProgram("driftwood", cliProgram());
  return JSON.parse(project.read("expected.json"));
}

/** Where a relay finds the data of an archive. */
export const RELAY_SOURCES = ["a data folder", "a backup", "PostgreSQL"] as const;
type RelaySource = (typeof RELAY_SOURCES)[number];

/** The part of the relay's PostgreSQL test support that is used here. That module does not pass this project's type check. */
interface PostgresSupport {
  startServer: (test: { after: (stop: () => Promise<void>) => void }) => Promise<{ url: string; flags: string[] }>;
}

interface Fixtures {
  /** A page with today's entry points in the global `driftwood`. It also serves the project's files. */
  app: Page;
  /** Restores the unpacked archive's data if necessary, and resolves with the relay flags that select it. */
  storeFlags: (source: RelaySource) => Promise<string>;
}

export const test = base.extend<Fixtures>({
  app: async ({ project, page }, use) => {
    project.copy("wasm/dist", "package");
    project.write(
      "index.html",
      `<script type="module">
        import "/package/attachments.js";
        import * as main from "/package/index.js";
        import * as history from "/package/history.js";
        import * as preview from "/package/preview.js";
        window.driftwood = { ...main, ...history, ...preview };
      </script>`,
    );
    await page.goto(await project.serve("."));
    await use(page);
  },
  storeFlags: async ({ project }, use) => {
    const stops: (() => Promise<void>)[] = [];
    await use(async (source) => {
      if (source === "a data folder") return "--data relay";
      if (source === "a backup") {
        await project.run("driftwood-relay restore backup --data restored");
        return "--data restored";
      }
      const programs = process.env["DRIFTWOOD_POSTGRES_BIN"];
      base.skip(!programs, "needs PostgreSQL in DRIFTWOOD_POSTGRES_BIN");
      const { startServer }: PostgresSupport = await import(
        pathToFileURL(join(repository, "relay/e2e/postgres/support.mjs")).href
      );
      const { url, flags } = await startServer({ after: (stop) => stops.push(stop) });
      execFileSync(join(programs!, "psql"), ["-Xq", "-v", "ON_ERROR_STOP=1", "-f", "postgres.sql", url], {
        cwd: project.folder,
      });
      return flags.join(" ");
    });
    for (const stop of stops) await stop();
  },
});
