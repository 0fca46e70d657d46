/** The records that a released version stores about its documents stay readable: histories, revocations, expiry, views and page structure. */
import { generateKeyPairSync, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "@playwright/test";
import * as driftwood from "driftwood-sync";
import type * as History from "driftwood-sync/history";
import type * as Previews from "driftwood-sync/preview";
import { nodeOf } from "driftwood-sync/prosemirror";
import { Schema } from "prosemirror-model";
import { schema as basic } from "prosemirror-schema-basic";
import { addListNodes } from "prosemirror-schema-list";
import type { Project } from "./support/project";
import { RELAY_SOURCES, restoreIndexedDb, test, unpack } from "./support/stored-data";

/** Globals of the test page. */
declare const window: { driftwood: typeof driftwood & typeof History & typeof Previews };

/** Writes `key.json` for the relay, and returns a function that signs tokens. The `token` command cannot set the time of issue. */
function newSigner(project: Project): (user: string, issuedAt: number) => string {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  project.write("key.json", JSON.stringify(publicKey.export({ format: "jwk" })));
  const encode = (part: object): string => Buffer.from(JSON.stringify(part)).toString("base64url");
  return (sub, iat) => {
    const claims = { sub, iat, exp: Math.floor(Date.now() / 1000) + 3600, docs: [{ prefix: "", right: "write" }] };
    const signed = `${encode({ alg: "EdDSA" })}.${encode(claims)}`;
    return `${signed}.${sign(null, Buffer.from(signed), privateKey).toString("base64url")}`;
  };
}

/** Runs in the page. */
async function historyOfNote(options: {
  relay: string;
  token: string;
}): Promise<{ versions: object[]; authors: unknown[][] }> {
  const doc = await window.driftwood.open("notes/a", options);
  await doc.synced();
  const history = window.driftwood.history(doc);
  const versions = [];
  for (const { id, ...version } of await history.list()) {
    if (version.label === undefined) continue;
    const past = await history.read(id);
    versions.push({ ...version, json: past.toJSON(), body: past.text("body").toDelta() });
  }
  const ranges = await history.blame(doc.text("body"));
  return { versions, authors: ranges.map((range) => [range.start, range.end, range.user, range.verified]) };
}

for (const version of ["0.1.2", "0.1.3"]) {
  test.describe(`records of ${version}`, () => {
    for (const source of RELAY_SOURCES) {
      test(`${source} keeps its history, authors and revocations`, async ({ project, app, storeFlags }) => {
        const stored = unpack<Record<"relay" | "postgres", { issuedAt: number }>>(project, `${version}-history`);
        const { issuedAt, ...expected } = source === "PostgreSQL" ? stored.postgres : stored.relay;
        const tokenFor = newSigner(project);
        const { url } = await project.start(
          `driftwood-relay --listen 127.0.0.1:0 --auth-key key.json --history notes/ ${await storeFlags(source)}`,
        );
        expect(await app.evaluate(historyOfNote, { relay: url, token: tokenFor("first", issuedAt) })).toEqual(expected);
        const headers = { authorization: `Bearer ${tokenFor("gone", issuedAt)}` };
        const refusal = await fetch(`http://${new URL(url).host}/api/documents/notes%2Fa`, { headers });
        expect([refusal.status, await refusal.text()]).toEqual([401, expect.stringContaining("revoked")]);
      });
    }

    test("a relay folder keeps its periods of expiry", async ({ project }) => {
      unpack(project, `${version}-records`);
      // The periods were a hundred years.
      const report = await project.run("driftwood-relay inspect --data relay");
      expect(report).toMatch(/\d{5}d +deleted document notes\/old/);
      expect(report).toMatch(/\d{5}d +unused attachment \w+ of notes\/album/);
    });

    test("a relay folder keeps a document set aside", async ({ project }) => {
      unpack(project, `${version}-records`);
      await expect(
        project.run("driftwood-relay doctor --listen 127.0.0.1:0 --data relay --memory 64MiB"),
      ).rejects.toThrow("`frames` is set aside");
    });

    test("stored views and summaries are previewed after the first call has converted the database", async ({
      project,
      app,
    }) => {
      const { previews } = unpack<{ previews: object }>(project, `${version}-records`);
      await app.evaluate(restoreIndexedDb, project.read("indexeddb.json"));
      const options = { namespace: "account", summaryVersion: 1, timeoutMs: 120_000 };
      const shown = (): Promise<object> =>
        app.evaluate(async (given): Promise<object> => {
          const [note, list] = [
            await window.driftwood.preview("plan", given),
            await window.driftwood.previewWorkspace("team/", given),
          ];
          return { view: note?.value, summaries: [...(list?.summaries ?? [])] };
        }, options);
      expect(await shown()).toEqual({ view: undefined, summaries: [] });
      await app.evaluate(({ namespace }) => window.driftwood.list({ namespace }), options);
      expect(await shown()).toEqual(previews);
    });

    test("a ProseMirror page shows a block that two users moved once", async ({ project }) => {
      const { page } = unpack<{ page: object }>(project, `${version}-records`);
      const schema = new Schema({
        nodes: addListNodes(basic.spec.nodes, "paragraph block*", "block"),
        marks: basic.spec.marks,
      });
      const doc = await driftwood.open("page");
      doc.import(readFileSync(join(project.folder, "page.bin")));
      expect(nodeOf(schema, doc.text("page")).toJSON()).toEqual(page);
      await doc.close();
    });
  });
}
