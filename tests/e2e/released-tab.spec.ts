/** After a deploy, a tab of the last release is still open beside a tab of today's package. */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { expect, type Page } from "@playwright/test";
import type * as Driftwood from "driftwood-sync";
import { relayProgram } from "../../web-demo/e2e/support/paths";
import { repository, test } from "./support/project";

/** Globals of the test page. */
declare const window: { driftwood: typeof Driftwood; doc: Driftwood.Doc };

const PACKAGE = join(repository, "../shared/released/9d812c1b-driftwood-sync.tgz");

const open = (tab: Page, options: { relay?: string }): Promise<void> =>
  tab.evaluate(async (options) => void (window.doc = await window.driftwood.open("note", options)), options);

const words = (tab: Page): Promise<string[]> =>
  tab.evaluate(() => window.doc.text("body").toString().split(" ").filter(Boolean).toSorted());

test("an upgrade beside an open 0.1.4 tab keeps and uploads the edits of both tabs", async ({
  project,
  context,
  browser,
}) => {
  test.skip(!existsSync(PACKAGE), "needs the npm package of 0.1.4 in ../shared/released");
  const cwd = join(project.folder, "released");
  mkdirSync(cwd);
  execFileSync("tar", ["-xzf", PACKAGE, "--no-same-owner", "--strip-components=1"], { cwd });
  project.copy("wasm/dist", "today/dist");
  for (const version of ["released", "today"])
    project.write(
      `${version}.html`,
      `<script type="module">import * as api from "/${version}/dist/index.js"; window.driftwood = api;</script>`,
    );
  project.addProgram("driftwood-relay", relayProgram());
  const relay = (await project.start("driftwood-relay --listen 127.0.0.1:0 --data relay")).url;
  const origin = await project.serve(".");

  const [released, today] = [await context.newPage(), await context.newPage()];
  for (const [tab, version] of [
    [released, "released"],
    [today, "today"],
  ] as const) {
    await tab.goto(`${origin}${version}.html`);
    await open(tab, {});
    await tab.evaluate((word) => window.doc.text("body").insert(0, `${word} `).saved("local"), version);
  }
  // Only the stash gets the old tab's last edit.
  await released.evaluate(() => {
    IDBObjectStore.prototype.put = () => {
      throw new DOMException("full", "QuotaExceededError");
    };
    window.doc.text("body").insert(0, "last ");
  });
  await released.goto(`${origin}today.html`);
  await open(released, { relay });

  const otherDevice = await (await browser.newContext()).newPage();
  await otherDevice.goto(`${origin}today.html`);
  await open(otherDevice, { relay });
  for (const tab of [released, today, otherDevice])
    await expect.poll(() => words(tab)).toEqual(["last", "released", "today"]);
  await otherDevice.context().close();
});
