/** After a deploy, today's package meets an open tab or the database of the last release. */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { expect, type Page } from "@playwright/test";
import type * as Driftwood from "driftwood-sync";
import { readIndexedDb, storedCopies } from "../../wasm/test/stored-rows";
import { relayProgram } from "../../web-demo/e2e/support/paths";
import { type Project, repository, test } from "./support/project";

/** Globals of the test page. */
declare const window: { driftwood: typeof Driftwood; doc: Driftwood.Doc; isStuck?: boolean };

const PACKAGE = join(repository, "../shared/released/9d812c1b-driftwood-sync.tgz");

const open = (tab: Page, options: Driftwood.OpenOptions): Promise<void> =>
  tab.evaluate(async (options) => void (window.doc = await window.driftwood.open("note", options)), options);

const words = (tab: Page): Promise<string[]> =>
  tab.evaluate(() => window.doc.text("body").toString().split(" ").filter(Boolean).toSorted());

test.skip(!existsSync(PACKAGE), "needs the npm package of 0.1.4 in ../shared/released");

/** Starts a relay, and serves the pages `released.html` and `today.html`. */
async function startSite(project: Project, hasKey = false): Promise<{ origin: string; relay: string }> {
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
  if (hasKey) await project.run("driftwood-relay token --new-key hs256 app.key");
  const flags = hasKey ? "--auth-key app.key" : "";
  const relay = (await project.start(`driftwood-relay --listen 127.0.0.1:0 --data relay ${flags}`)).url;
  return { origin: await project.serve("."), relay };
}

test("an upgrade beside an open 0.1.4 tab keeps and uploads the edits of both tabs", async ({
  project,
  context,
  browser,
}) => {
  const { origin, relay } = await startSite(project);
  const [released, today] = [await context.newPage(), await context.newPage()];
  for (const [tab, version] of [
    [released, "released"],
    [today, "today"],
  ] as const) {
    await tab.goto(`${origin}${version}.html`);
    await open(tab, {});
    await tab.evaluate((word) => window.doc.text("body").insert(0, `${word} `).saved("local"), version);
  }
  // The upgrade has closed the old tab's connection, so only the stash gets its last edit.
  await released.evaluate(() => void window.doc.text("body").insert(0, "last "));
  await released.goto(`${origin}today.html`);
  await open(released, { relay });

  const otherDevice = await (await browser.newContext()).newPage();
  await otherDevice.goto(`${origin}today.html`);
  await open(otherDevice, { relay });
  for (const tab of [released, today, otherDevice])
    await expect.poll(() => words(tab)).toEqual(["last", "released", "today"]);
  await otherDevice.context().close();
});

test("a 0.1.4 tab's last edits follow its user's copies into a namespace", async ({ project, context }) => {
  const { origin, relay } = await startSite(project, true);
  const token = (await project.run("driftwood-relay token --key app.key --sub ada --doc note:write")).trim();
  const [released, today] = [await context.newPage(), await context.newPage()];
  await released.goto(`${origin}released.html`);
  await open(released, { relay, token });
  await released.evaluate(() => window.doc.text("body").insert(0, "released ").saved("local"));
  await today.goto(`${origin}today.html`);
  await open(today, { relay, token, namespace: "ada" });
  expect(await words(today)).toEqual(["released"]);

  await released.evaluate(() => void window.doc.text("body").insert(0, "last "));
  await released.goto(`${origin}today.html`);
  await open(released, { relay, token, namespace: "ada" });
  for (const tab of [released, today]) await expect.poll(() => words(tab)).toEqual(["last", "released"]);
  expect(await today.evaluate(() => Object.keys(localStorage).filter((key) => key.includes("stash")))).toEqual([]);
});

/** Runs in the page. Keeps the transaction of its second commit open, after all of its writes. */
function stickInSecondCommit(): void {
  const [add, commit] = [Reflect.get(IDBObjectStore.prototype, "add"), Reflect.get(IDBTransaction.prototype, "commit")];
  let commits = 0;
  IDBObjectStore.prototype.add = function (...args) {
    const request = add.apply(this, args);
    const spin = (): void => {
      this.get(0).onsuccess = () => {
        window.isStuck = true;
        spin();
      };
    };
    if (this.name === "commits" && ++commits === 2) spin();
    return request;
  };
  IDBTransaction.prototype.commit = function () {
    if (commits < 2) commit.call(this);
  };
}

test("a migration from 0.1.4 that is killed midway finishes later, with all unsent edits", async ({
  project,
  context,
  page,
  browser,
}) => {
  const { origin, relay } = await startSite(project);
  const names = Array.from({ length: 300 }, (_, index) => `notes/${String(index).padStart(3, "0")}`);
  // Each step of the migration has edits of a bulk update, and one of an open document.
  const [updated, typed] = [names.filter((_, index) => index % 10 === 0), [names[1]!, names[151]!, names[299]!]];
  const edited = new Set([...updated, ...typed]);
  const expected = names.map((name) => (edited.has(name) ? `Edited ${name}` : name));
  await page.goto(`${origin}released.html`);
  await page.evaluate(
    async (job) => {
      const notes = await window.driftwood.workspace("notes/", { relay: job.relay });
      notes.offline(true);
      await notes.update(job.names, (note, name) => void note.text("body").insert(0, name));
      await notes.update(job.updated, (note) => void note.text("body").insert(0, "Edited "));
      for (const name of job.typed) {
        const note = await notes.open(name);
        await note.text("body").insert(0, "Edited ").saved("local");
        await note.close();
      }
      await notes.close();
    },
    { relay, names, updated, typed },
  );

  await page.goto(`${origin}today.html`);
  await page.evaluate(stickInSecondCommit);
  await page.evaluate(() => void window.driftwood.workspace("notes/"));
  await page.waitForFunction(() => window.isStuck);
  const [devtools, crashed] = [await context.newCDPSession(page), page.waitForEvent("crash")];
  // The command gets no answer.
  devtools.send("Page.crash").catch(() => undefined);
  await crashed;

  const next = await context.newPage();
  await next.goto(`${origin}today.html`);
  const layouts = async (): Promise<{ converted: string[]; old: unknown[] }> => {
    const rows = await next.evaluate(readIndexedDb, "driftwood");
    const converted = storedCopies(rows).flatMap(({ name, metadata }) => (metadata ? [name] : []));
    return { converted, old: rows.flatMap(([[section, name]]) => (section === "doc" ? [name] : [])) };
  };
  const { converted, old } = await layouts();
  expect([converted.length > 0, old.length > 0, [...converted, ...old]]).toEqual([true, true, names]);
  expect(await next.evaluate(() => window.driftwood.unsent())).toEqual(names);
  expect(await layouts()).toEqual({ converted: names, old: [] });

  const bodies = (tab: Page, options: { relay?: string }): Promise<unknown[]> =>
    tab.evaluate(async (options) => {
      const notes = await window.driftwood.workspace("notes/", options);
      await notes.synced();
      const all = await Promise.all(notes.names().map(async (name) => (await notes.read(name))?.["body"]));
      await notes.close();
      return all;
    }, options);
  expect(await bodies(next, {})).toEqual(expected);
  expect(await bodies(next, { relay })).toEqual(expected);
  expect(await next.evaluate(() => window.driftwood.unsent())).toEqual([]);
  const otherDevice = await (await browser.newContext()).newPage();
  await otherDevice.goto(`${origin}today.html`);
  expect(await bodies(otherDevice, { relay })).toEqual(expected);
  await otherDevice.context().close();
});
