/** Clients that sync a reserved name without encryption: released packages, and the option `plain`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import * as current from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import {
  append,
  body,
  device,
  errorCodes,
  eventually,
  hasSeenSecret,
  newVault,
  openDoc,
  openWorkspace,
  reconnect,
  SECRET,
  startProxy,
  startRelay,
  syncedDoc,
  uploads,
  writeOffline,
} from "./encryption-support.js";
import { released, temporaryFolder } from "./folders.js";
import { loadPackage, type Package, RELEASES_WITH_FILE_STORAGE } from "./released-packages.js";

// The second relay takes plain content for these names, as a hostile one would.
const [relay, plainRelay] = await Promise.all([startRelay(), startRelay("--plain-prefix", "teams/")]);

test.each(["a folder", "memory"])("plain does not upload an encrypted copy from %s", async (kind) => {
  const [proxy, { vault, name }] = [await startProxy(plainRelay), newVault()];
  const folder = temporaryFolder();
  const options = { ...device(proxy), ...(kind === "a folder" && { storage: fileStorage(folder) }) };
  await writeOffline(name, { ...options, vault }, SECRET);
  await released(folder);
  const codes = errorCodes(await reconnect(vault.scope, { ...options, plain: true }));
  await expect(current.open(name, { ...options, plain: true })).rejects.toMatchObject({ code: "KEY_MISSING" });
  await eventually(() => expect(codes).toContain("UPLOAD_FAILED"));
  expect(uploads(proxy)).toEqual([]);
  expect(body(await openDoc(name, { ...options, vault }))).toBe(SECRET);
});

test("a vault wins over plain on its connection, whatever its keys become", async () => {
  const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
  const options = device(proxy);
  const codes = errorCodes(await openDoc(`${name}2`, { ...options, plain: true }));
  await expect(current.open(`${name}2`, { ...options, vault })).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  const doc = await syncedDoc(name, { ...options, vault });
  expect(codes).toContain("KEY_MISSING");
  await openWorkspace(vault.scope, { ...options, plain: true });
  await append(doc, SECRET);
  vault.setKeys(vault.share(name));
  await expect(doc.text("body").insert(0, SECRET).saved("relay", { rejectOnRefusal: true })).rejects.toMatchObject({
    code: "KEY_MISSING",
  });
  expect(hasSeenSecret(proxy)).toBe(false);
});

// `tests/e2e/released-tabs.spec.ts` runs all releases on IndexedDB.
for (const { release, title, isMissing, knowsEncryption } of RELEASES_WITH_FILE_STORAGE) {
  describe.skipIf(isMissing)(`with the folder of version ${title}`, () => {
    const asPlain = knowsEncryption ? { plain: true } : {};
    let cwd: string;
    let old: Package;
    beforeAll(() => {
      cwd = mkdtempSync(join(tmpdir(), "driftwood-"));
      old = loadPackage(release, cwd);
    });
    afterAll(() => rmSync(cwd, { recursive: true }));

    test("the release neither uploads nor damages encrypted copies", async () => {
      const [target, { vault, name }, folder] = [{ ...relay }, newVault(), temporaryFolder()];
      const [proxy, downloaded] = [await startProxy(target), `${name}2`];
      const options = { ...device(proxy), storage: fileStorage(folder) };
      await append(await openDoc(downloaded, { ...device(relay), vault }), SECRET);
      const notes = await current.workspace(vault.scope, { ...options, vault });
      await notes.synced();
      await writeOffline(name, { ...options, vault, journal: true }, SECRET);
      await notes.close();
      await released(folder);
      await expect(current.open(downloaded, { ...options, relay: [], plain: true })).rejects.toMatchObject({
        code: "KEY_MISSING",
      });

      Object.assign(target, plainRelay);
      const oldOptions = { ...options, ...asPlain, storage: old.fileStorage(folder) };
      const oldNotes = await old.workspace(vault.scope, oldOptions);
      await expect(oldNotes.synced()).rejects.toMatchObject({ code: "UPLOAD_FAILED" });
      for (const each of [name, downloaded])
        await expect(old.open(each, oldOptions)).rejects.toMatchObject({
          code: knowsEncryption ? "KEY_MISSING" : "FORMAT_TOO_NEW",
        });
      await oldNotes.close();
      await released(folder);
      expect(uploads(proxy)).toEqual([]);

      Object.assign(target, relay);
      await (await reconnect(vault.scope, { ...options, vault })).synced();
      expect([body(await syncedDoc(name, { ...device(relay), vault })), hasSeenSecret(proxy)]).toEqual([SECRET, false]);
    });

    test("plain opens and syncs a document with a reserved name, which the release can still read", async () => {
      const [{ vault, name }, folder] = [newVault(), temporaryFolder()];
      const options = { ...device(plainRelay), storage: fileStorage(folder) };
      const oldOptions = { ...options, ...asPlain, storage: old.fileStorage(folder) };
      const written = await old.open(name, oldOptions);
      written.offline(true);
      written.text("body").insert(0, "old");
      await written.close();
      await expect(current.open(name, { ...options, relay: [], vault })).rejects.toMatchObject({
        code: "DECRYPTION_FAILED",
        message: expect.stringContaining("plain: true"),
      });

      // The connection tries the upload before it has the setting.
      const codes = errorCodes(await openDoc("unrelated", options));
      await eventually(() => expect(codes).toContain("UPLOAD_FAILED"));
      const notes = await openWorkspace(vault.scope, { ...options, plain: true });
      await notes.synced();
      expect([notes.names(), (await plainRelay.read(name)).text]).toEqual([[name], expect.stringContaining("old")]);
      const doc = await current.open(name, { ...options, plain: true });
      await doc.discardUnsent();
      await append(doc, " new");
      await doc.close();
      const reopened = await old.open(name, { ...oldOptions, relay: [] });
      expect(body(reopened)).toBe("old new");
      await reopened.close();
    });
  });
}
