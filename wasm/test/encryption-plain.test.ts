/** Reserved names that are synced without encryption, with the option `plain`. */
import { expect, onTestFinished, test, vi } from "vitest";

import { open } from "driftwood-sync";
import { generateKey, Vault } from "driftwood-sync/encryption";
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
import { storedFolder } from "./fixtures.js";
import { released, temporaryFolder } from "./folders.js";

// The second relay takes plain content for these names, as a hostile one would.
const [relay, plainRelay] = await Promise.all([startRelay(), startRelay("--plain-prefix", "teams/")]);

test.each(["a folder", "memory"])("plain does not upload an encrypted copy from %s", async (kind) => {
  const [proxy, { vault, name }] = [await startProxy(plainRelay), newVault()];
  const folder = temporaryFolder();
  const options = { ...device(proxy), ...(kind === "a folder" && { storage: fileStorage(folder) }) };
  await writeOffline(name, { ...options, vault }, SECRET);
  await released(folder);
  const codes = errorCodes(await reconnect(vault.scope, { ...options, plain: true }));
  await expect(open(name, { ...options, plain: true })).rejects.toMatchObject({ code: "KEY_MISSING" });
  await eventually(() => expect(codes).toContain("UPLOAD_FAILED"));
  expect(uploads(proxy)).toEqual([]);
  expect(body(await openDoc(name, { ...options, vault }))).toBe(SECRET);
});

test("a vault wins over plain on its connection, whatever its keys become", async () => {
  const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
  const options = device(proxy);
  const codes = errorCodes(await openDoc(`${name}2`, { ...options, plain: true }));
  await expect(open(`${name}2`, { ...options, vault })).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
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

test.each(["0.1.1", "0.1.2", "0.1.3", "0.1.4"])(
  "plain opens and uploads a document that %s stored under a reserved name",
  async (release) => {
    const [scope, name, own] = ["teams/old.e2ee/", "teams/old.e2ee/note", await startRelay("--plain-prefix", "teams/")];
    // The stored outbox names the relay's address.
    vi.stubGlobal(
      "WebSocket",
      class extends WebSocket {
        constructor(url: string, protocols?: string[]) {
          super(url.replace("relay.invalid", `127.0.0.1:${own.port}`), protocols);
        }
      },
    );
    onTestFinished(() => void vi.unstubAllGlobals());
    const storage = fileStorage(storedFolder(`${release}-reserved-name`));
    const options = { relay: "ws://relay.invalid", namespace: "device", storage };
    await expect(open(name, { ...options, relay: [], vault: new Vault(scope, [generateKey()]) })).rejects.toMatchObject(
      {
        code: "DECRYPTION_FAILED",
        message: expect.stringContaining("plain: true"),
      },
    );

    // The connection tries the upload before it has the setting.
    const codes = errorCodes(await openDoc("unrelated", options));
    await eventually(() => expect(codes).toContain("UPLOAD_FAILED"));
    const notes = await openWorkspace(scope, { ...options, plain: true });
    await notes.synced();
    expect([notes.names(), (await own.read(name)).text]).toEqual([[name], expect.stringContaining("old")]);
    const doc = await open(name, { ...options, plain: true });
    await doc.discardUnsent();
    await append(doc, " new");
    await doc.close();
    expect(body(await openDoc(name, { ...options, plain: true, relay: [] }))).toBe("old new");
  },
);
