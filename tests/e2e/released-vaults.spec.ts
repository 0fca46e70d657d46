/** Encrypted documents stored by a released version open intact, and its keys, links and key histories keep their meaning. */
import { createHash } from "node:crypto";
import { join } from "node:path";
import { expect } from "@playwright/test";
import { getSchema } from "@tiptap/core";
import { StarterKit } from "@tiptap/starter-kit";
import * as driftwood from "driftwood-sync";
import { Vault } from "driftwood-sync/encryption";
import { fileStorage } from "driftwood-sync/node";
import { nodeOf } from "driftwood-sync/prosemirror";
import { RELAY_SOURCES, test, unpack, unpackFiles } from "./support/stored-data";

interface Content {
  deleted: readonly string[];
  /** Every note by name, including the deleted ones. */
  notes: Record<string, object>;
}

interface Stored {
  scope: string;
  /** The keys after one rotation. */
  keys: [current: string, retired: string];
  blob: string;
  passphrase: string;
  /** The shared keys of note `0`, joined by dots. */
  link: string;
  /** The SHA-256 hashes of a file of note `0`, and of a file of note `new` that only the phone has. */
  files: { large: string; unsent: string };
  /** The notes with edits that only the phone has. */
  unsent: string[];
  relay: Content;
  phone: Content;
  merged: Content;
}

const schema = getSchema([StarterKit]);

const newDevice = (relay: string): { relay: string; namespace: string } => ({
  relay,
  namespace: driftwood.randomId(),
});

async function contentOf({ scope, keys }: Stored, options: driftwood.WorkspaceOptions): Promise<Content> {
  const workspace = await driftwood.workspace(scope, { ...options, vault: new Vault(scope, keys) });
  try {
    if (options.relay) await workspace.synced();
    const content: Content = { deleted: workspace.deletedNames(), notes: {} };
    for (const name of workspace.names().concat(content.deleted)) {
      const doc = await workspace.open(name);
      const { page, ...json } = doc.toJSON();
      const blocks: unknown = page === undefined ? undefined : nodeOf(schema, doc.text("page")).toJSON();
      content.notes[name] = { json, body: doc.text("body").toDelta(), page: blocks };
    }
    return content;
  } finally {
    await workspace.close();
  }
}

/** Downloads a note's file to a new device. */
async function hashOfFile(relay: string, vault: Vault, name: string, key: string): Promise<string> {
  const doc = await driftwood.open(name, { ...newDevice(relay), vault });
  try {
    await doc.synced();
    const file = await doc.attachment(doc.map("files").get(key) as driftwood.AttachmentRef, { wait: false });
    return createHash("sha256")
      .update(new Uint8Array(await file.arrayBuffer()))
      .digest("hex");
  } finally {
    await doc.close();
  }
}

for (const version of ["0.1.3"]) {
  test.describe(`vault of ${version}`, () => {
    let stored: Stored;

    test.beforeEach(({ project }) => {
      stored = unpack(project, `${version}-vault`);
    });

    test("the passphrase unwraps the keys", async () => {
      expect((await Vault.unwrap(stored.scope, stored.blob, stored.passphrase)).keys).toEqual(stored.keys);
    });

    for (const source of [...RELAY_SOURCES, "a redb folder"] as const) {
      test(`a relay serves it from ${source}`, async ({ project, storeFlags }) => {
        unpackFiles(project, `${version}-vault-stores`);
        const flags = source === "a redb folder" ? "--data relay-redb" : await storeFlags(source);
        const { url } = await project.start(`driftwood-relay --listen 127.0.0.1:0 ${flags}`);
        expect(await contentOf(stored, newDevice(url))).toEqual(stored.relay);
      });
    }

    test("a link and the current key each open a resealed note and its file, and the retired key does not", async ({
      project,
    }) => {
      const {
        scope,
        keys: [current, retired],
        link,
        files,
      } = stored;
      const { url } = await project.start("driftwood-relay --listen 127.0.0.1:0 --data relay");
      const name = `${scope}0`;
      const download = (vault: Vault): Promise<string> => hashOfFile(url, vault, name, "large");
      expect(await download(new Vault(name, link.split(".")))).toBe(files.large);
      expect(await download(new Vault(scope, [current]))).toBe(files.large);
      await expect(download(new Vault(scope, [retired]))).rejects.toMatchObject({ code: "KEY_MISSING" });
    });

    test("a fileStorage folder opens, and uploads its unsent edits and its file, but not under the retired key", async ({
      project,
    }) => {
      const { scope, keys } = stored;
      const storage = fileStorage(join(project.folder, "phone"));
      const { url: relay } = await project.start("driftwood-relay --listen 127.0.0.1:0 --data relay");
      expect((await driftwood.unsent({ storage })).toSorted()).toEqual(stored.unsent);

      // This comes first, so that only the release's key history can know that the key is retired.
      const note = await driftwood.open(`${scope}new`, { relay, storage, vault: new Vault(scope, [keys[1]]) });
      const upload = note.saved("relay", { rejectOnRefusal: true }).finally(() => note.close());
      await expect(upload).rejects.toMatchObject({ code: "KEY_MISSING" });

      expect(await contentOf(stored, { storage })).toEqual(stored.phone);
      expect(await contentOf(stored, { relay, storage })).toEqual(stored.merged);
      expect(await contentOf(stored, newDevice(relay))).toEqual(stored.merged);
      expect(await hashOfFile(relay, new Vault(scope, keys), `${scope}new`, "unsent")).toBe(stored.files.unsent);
    });
  });
}
