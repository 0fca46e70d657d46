/** Documents stored by a released version open intact. */
import { existsSync, readdirSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, type Page } from "@playwright/test";
import type * as Driftwood from "driftwood-sync";
import { relayProgram } from "../../web-demo/e2e/support/paths";
import { FULL_SCALE } from "../../web-demo/e2e/support/scale";
import { repository } from "./support/project";
import { restoreIndexedDb, test, unpack } from "./support/stored-data";

/** Globals of the test page. */
declare const window: { driftwood: typeof Driftwood; doc: Driftwood.Doc };

async function reloadAndOpen(
  page: Page,
  name: string,
  options: { relay?: string; storage?: "memory"; journal?: true },
): Promise<void> {
  await page.reload();
  await page.evaluate(async (args) => void (window.doc = await window.driftwood.open(args.name, args.options)), {
    name,
    options,
  });
}

const content = (page: Page): Promise<unknown> =>
  page.evaluate((): unknown => ({ json: window.doc.toJSON(), rich: window.doc.text("rich").toDelta() }));

const edit = (page: Page, level: "local" | "relay"): Promise<void> =>
  page.evaluate((level) => window.doc.map("upgrade").set("done", true).saved(level), level);

type Content = { json: object; rich: unknown };
const edited = ({ json, rich }: Content): Content => ({ json: { ...json, upgrade: { done: true } }, rich });

for (const version of ["0.1.0", "0.1.1", "0.1.2", "0.1.3"]) {
  test.describe(`data of ${version}`, () => {
    let expected: { log: Content; redb: Content; browser: Content & { start: unknown }; cli: Record<string, unknown> };

    test.beforeEach(({ project }) => {
      expected = unpack(project, `${version}-data`);
    });

    for (const [folder, store] of [
      ["relay-log", "log"],
      ["relay-redb", "redb"],
      ["restored-backup", "log"],
    ] as const) {
      test(`${folder} is served, and keeps an edit across a restart`, async ({ project, app: page }) => {
        if (folder === "restored-backup") await project.run(`driftwood-relay restore backup --data ${folder}`);
        for (const state of [expected[store], edited(expected[store])]) {
          const relay = await project.start(`driftwood-relay --listen 127.0.0.1:0 --data ${folder}`);
          await reloadAndOpen(page, `team/${store}`, { relay: relay.url, storage: "memory" });
          await expect.poll(() => content(page)).toEqual(state);
          await edit(page, "relay");
          await relay.stop();
        }
      });
    }

    test("IndexedDB opens with its journal, and keeps an edit across a reload", async ({ project, app: page }) => {
      await page.evaluate(restoreIndexedDb, project.read("indexeddb.json"));
      const { start, ...stored } = expected.browser;
      for (const state of [stored, edited(stored)]) {
        await reloadAndOpen(page, "offline", { journal: true });
        expect(await content(page)).toEqual(state);
        expect(await page.evaluate((): unknown => window.doc.journal?.at("start"))).toEqual(start);
        await edit(page, "local");
      }
    });

    test("an export imports", async ({ app: page }) => {
      await reloadAndOpen(page, "copy", {});
      await page.evaluate(
        async () => void window.doc.import(new Uint8Array(await (await fetch("/export.bin")).arrayBuffer())),
      );
      expect(await content(page)).toEqual(expected.log);
    });

    test("a CLI folder opens", async ({ project }) => {
      expect(JSON.parse(await project.run("driftwood --data cli show trip --json"))).toMatchObject(expected.cli);
    });
  });
}

// Further compatibility scripts, which run the released npm package itself, may be kept beside the checkout.
const cases = join(repository, "../shared/cases");
const LAST_RELEASE = "9d812c1b";
const scripts = existsSync(cases) ? readdirSync(cases).filter((name) => /^released-.*\.mjs$/.test(name)) : [];
if (scripts.length > 0) {
  for (const script of scripts) {
    test(script, async ({ project }) => {
      // The fixtures are the archives of the earlier releases, so those are not opened a second time.
      const archives = join(cases, "../released");
      for (const name of readdirSync(archives).filter((it) => FULL_SCALE || it.startsWith(LAST_RELEASE)))
        symlinkSync(join(archives, name), join(project.folder, name));
      Object.assign(project.env, {
        PATH: process.env["PATH"],
        SCRIPT: join(cases, script),
        DRIFTWOOD_ROOT: repository,
        DRIFTWOOD_BIN: dirname(relayProgram()),
        DRIFTWOOD_POSTGRES_BIN: process.env["DRIFTWOOD_POSTGRES_BIN"],
      });
      console.log((await project.run('node "$SCRIPT" "$PWD"')).trim());
    });
  }
} else {
  test.skip("compatibility scripts (needs ../shared/cases)", () => {});
}
