/** A later session on the same storage, which is given fewer keys than an earlier one. */
import { describe, expect, test } from "vitest";

import { open, unsent, wipe, workspace } from "driftwood-sync";
import { generateKey, Vault } from "driftwood-sync/encryption";
import { fileStorage } from "driftwood-sync/node";

import { released, temporaryFolder } from "./folders.js";
import {
  append,
  body,
  device,
  eventually,
  newVault,
  openDoc,
  openWorkspace,
  startProxy,
  startRelay,
  syncedDoc,
  uploads,
  writeOffline,
} from "./encryption-support.js";

const [relay, emptyRelay] = await Promise.all([startRelay(), startRelay()]);
const KEY_MISSING = { code: "KEY_MISSING", message: expect.stringContaining("this device has used") };

describe.each(["a folder", "memory"])("in %s", (kind) => {
  async function setUp() {
    const [proxy, folder] = [await startProxy(relay), temporaryFolder()];
    const options = { ...device(proxy), ...(kind === "a folder" && { storage: fileStorage(folder) }) };
    const write = async (name: string, vault: Vault, text: string) => {
      // A starting client would otherwise upload the earlier edits.
      proxy.rewrite = () => [];
      await writeOffline(name, { ...options, vault }, text);
      await released(folder);
      proxy.rewrite = (message) => [message];
      const keyless = await open("switch", options);
      keyless.on("error", () => undefined);
      keyless.offline(false);
      await keyless.close();
      await released(folder);
    };
    return { proxy, options, write, ...newVault() };
  }

  test.each(["vault", "link"])("an outer vault does not seal a document of an inner %s", async (path) => {
    const { proxy, options, write, vault: team } = await setUp();
    const vault = new Vault(`${team.scope}private/`, [generateKey()]);
    const name = `${vault.scope}diary`;
    await write(name, path === "link" ? new Vault(name, vault.share(name)) : vault, "private");
    await expect(syncedDoc(name, { ...options, vault: team })).rejects.toMatchObject(KEY_MISSING);
    expect([uploads(proxy), await unsent(options)]).toEqual([[], [name]]);
    await append(await openDoc(`${team.scope}plan`, { ...options, vault: team }), "shared");

    await openDoc(`${name}2`, { ...options, vault });
    const reader = await openDoc(name, { ...device(relay), vault });
    await eventually(() => expect(body(reader)).toBe("private"));
  });

  test.each(["old", "staged", "narrow", "link"] as const)(
    "an edit from after a rotation is not sealed under the old key (%s)",
    async (path) => {
      const { proxy, options, write, vault, name } = await setUp();
      const key = generateKey();
      const outdated = {
        old: vault,
        staged: new Vault(vault.scope, [...vault.keys, key]),
        narrow: new Vault(name, vault.keys),
        link: new Vault(name, vault.share(name)),
      }[path];
      await write(name, vault, "before");
      await write(name, new Vault(vault.scope, [key, ...vault.keys]), "after, ");
      await expect(syncedDoc(name, { ...options, vault: outdated })).rejects.toMatchObject(KEY_MISSING);
      expect(uploads(proxy)).toEqual([]);

      outdated.setKeys([key]);
      const reader = await openDoc(name, { ...device(relay), vault: outdated });
      await eventually(() => expect(body(reader)).toBe("after, before"));
    },
  );

  test("a wipe forgets the inner scopes", async () => {
    const { options, write, vault: team } = await setUp();
    const vault = new Vault(`${team.scope}private/`, [generateKey()]);
    const name = `${vault.scope}diary`;
    await write(name, vault, "private");
    await wipe({ namespace: options.namespace, storage: options.storage, discardUnsent: true });
    await append(await syncedDoc(name, { ...options, vault: team }), "shared");
    expect(body(await syncedDoc(name, { ...device(relay), vault: team }))).toBe("shared");
  });

  test("a wrong key, a staged key and a narrower scope with the same keys block nothing", async () => {
    const { options, write, vault, name } = await setUp();
    const staged = generateKey();
    await write(name, new Vault(vault.scope, [...vault.keys, staged]), "a");
    await write(name, new Vault(vault.scope, [generateKey()]), "b");
    await write(name, new Vault(name, [generateKey()]), "c");
    await write(name, new Vault(name, vault.keys), "d");
    await write(name, new Vault(vault.scope, [staged, ...vault.keys]), "e");
    const newest = new Vault(vault.scope, [staged]);
    await append(await openDoc(name, { ...options, vault: newest }), "!");
    expect(body(await syncedDoc(name, { ...device(relay), vault: newest }))).toBe("edcba!");
  });
});

test("an outer workspace does not fill an empty relay with the downloads of an inner one", async () => {
  const [proxy, folder, { vault: team }] = [await startProxy(emptyRelay), temporaryFolder(), newVault()];
  const [vault, options] = [
    new Vault(`${team.scope}private/`, [generateKey()]),
    { ...device(relay), storage: fileStorage(folder) },
  ];
  await append(await openDoc(`${vault.scope}diary`, { ...device(relay), vault }), "private");
  const notes = await workspace(vault.scope, { ...options, vault });
  await notes.synced();
  await notes.close();
  await released(folder);
  await expect(
    (await openWorkspace(team.scope, { ...options, relay: proxy.url, newRelay: true, vault: team })).synced(),
  ).rejects.toMatchObject({ code: "KEY_MISSING" });
  expect(uploads(proxy)).toEqual([]);
});

test("only a list with both keys takes a rotation back", async () => {
  const [{ vault, name }, options, key] = [newVault(), device(relay), generateKey()];
  const [old, doc] = [new Vault(vault.scope, vault.keys), await syncedDoc(name, { ...options, vault })];
  vault.setKeys([key, ...old.keys]);
  await openDoc(`${name}2`, { ...options, vault: old });
  doc.text("body").insert(0, "edit");
  await eventually(() => expect(doc.status.refusal).toMatchObject(KEY_MISSING));
  doc.offline(true);
  vault.setKeys([key, ...old.keys]);
  vault.setKeys([...old.keys, key]);
  doc.offline(false);
  const reader = await openDoc(name, { ...device(relay), vault: old });
  await eventually(() => expect(body(reader)).toBe("edit"));
});
