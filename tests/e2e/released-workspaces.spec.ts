/** Workspaces, attachments and mirrored folders stored by a released version open intact. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, type Page } from "@playwright/test";
import * as driftwood from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";
import { RELAY_SOURCES, restoreIndexedDb, test, unpack } from "./support/stored-data";

/** Globals of the test page. */
declare const window: { driftwood: typeof driftwood };

interface Content {
  /** Every note by name, including the deleted ones. */
  notes: Record<string, unknown>;
  deleted: readonly string[];
  /** The size of the attachment, for each note that has one. */
  files: Record<string, number>;
}

/** Runs in Node or in the page. */
async function contentOf(workspace: driftwood.Workspace): Promise<Content> {
  await workspace.synced();
  const content: Content = { notes: {}, deleted: workspace.deletedNames(), files: {} };
  for (const name of workspace.names().concat(content.deleted)) {
    const doc = await workspace.open(name);
    await doc.synced();
    content.notes[name] = doc.toJSON();
    const reference = doc.map("files").get("a") as driftwood.AttachmentRef | undefined;
    if (reference) content.files[name] = (await doc.attachment(reference, { wait: false })).size;
  }
  return content;
}

async function contentIn(page: Page, options: { relay?: string; namespace?: string }): Promise<Content> {
  const workspace = await page.evaluateHandle((options) => window.driftwood.workspace("team/", options), options);
  return workspace.evaluate(contentOf);
}

for (const version of ["0.1.1", "0.1.2", "0.1.3"]) {
  test.describe(`workspace of ${version}`, () => {
    let expected: Record<"relay" | "postgres" | "files" | "browser", Content> & { mirror: string };

    test.beforeEach(({ project }) => {
      expected = unpack(project, `${version}-workspace`);
    });

    for (const source of RELAY_SOURCES) {
      test(`a relay serves it from ${source}`, async ({ project, app, storeFlags }) => {
        const relay = await project.start(`driftwood-relay --listen 127.0.0.1:0 ${await storeFlags(source)}`);
        expect(await contentIn(app, { relay: relay.url })).toEqual(
          source === "PostgreSQL" ? expected.postgres : expected.relay,
        );
      });
    }

    test("IndexedDB opens", async ({ project, app }) => {
      await app.evaluate(restoreIndexedDb, project.read("indexeddb.json"));
      expect(await contentIn(app, { namespace: "account" })).toEqual(expected.browser);
    });

    test("a fileStorage folder opens", async ({ project }) => {
      const workspace = await driftwood.workspace("team/", { storage: fileStorage(join(project.folder, "files")) });
      expect(await contentOf(workspace).finally(() => workspace.close())).toEqual(expected.files);
    });

    test("a mirrored file that was edited before the upgrade updates its note", async ({ project }) => {
      const edited = `${expected.mirror}\nPack a map.\n`;
      project.write("mirror/trips/skye.md", edited);
      project.env["DRIFTWOOD_RELAY"] = (await project.start("driftwood-relay --listen 127.0.0.1:0 --data empty")).url;
      await project.run("driftwood --data cli mirror mirror --once; driftwood --data cli export exported");
      for (const folder of ["mirror", "exported"]) {
        expect(readdirSync(join(project.folder, folder, "trips"))).toEqual(["skye.md"]);
        expect(project.read(`${folder}/trips/skye.md`)).toBe(edited);
      }
    });
  });
}
