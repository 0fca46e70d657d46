/** Key rotation among tabs. Two connections of one namespace link as tabs do, if the host seems to be a browser. */
import { expect, test, vi } from "vitest";

import { generateKey, Vault } from "driftwood-sync/encryption";

import {
  body,
  device,
  eventually,
  newVault,
  openDoc,
  startProxy,
  startRelay,
  syncedDoc,
  uploads,
} from "./encryption-support.js";

vi.stubGlobal("indexedDB", {});
vi.stubGlobal("navigator", {});

const relay = await startRelay();

test.each(["setKeys", "load", "staged"])(
  "an outdated tab uploads nothing until it has the new key (%s)",
  async (path) => {
    const [proxy, { vault: outdated, name }, key] = [await startProxy(relay), newVault(), generateKey()];
    const [options, rotated] = [device(proxy), [key, ...outdated.keys]];
    const vault = new Vault(outdated.scope, { load: rotated, staged: [...outdated.keys, key] }[path] ?? outdated.keys);
    const writer = await openDoc(name, { ...options, relay: [], vault });
    const uploader = await syncedDoc(name, { ...options, vault: outdated });
    vault.setKeys(rotated);
    writer.text("body").insert(0, "after");
    await eventually(() => expect([body(uploader), uploader.status.refusal?.code]).toEqual(["after", "KEY_MISSING"]));
    expect(uploads(proxy)).toEqual([]);

    outdated.setKeys([key]);
    const reader = await openDoc(name, { ...device(relay), vault: new Vault(vault.scope, [key]) });
    await eventually(() => expect(body(reader)).toBe("after"));
  },
);
