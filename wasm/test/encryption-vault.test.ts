/** Vaults without a relay: the shared test vectors, invalid arguments, and the bundled modules. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { inspect } from "node:util";
import { build } from "rolldown";
import { expect, onTestFinished, test, vi } from "vitest";

import { open, workspace } from "driftwood-sync";
import { generateKey, reseal, Vault } from "driftwood-sync/encryption";

import { Keyring } from "../ts/encryption/keyring.js";
import { newVault, openDoc } from "./encryption-support.js";

interface Vectors {
  scope: string;
  keys: string[];
  malformedKeys: string[];
  documents: {
    name: string;
    key: string;
    shared: string;
    keyId: string;
    bodies: Record<"purpose" | "associated" | "plain" | "body", string>[];
  }[];
  wrapped: Record<"passphrase" | "salt" | "nonce" | "blob", string>;
}

const vectors = JSON.parse(
  readFileSync(join(import.meta.dirname, "../../tests/vectors/encryption-v1.json"), "utf8"),
) as Vectors;
const dist = join(import.meta.dirname, "../dist");
const INVALID = expect.objectContaining({ code: "INVALID_ARGUMENT" }) as Error;

const bytes = (hex: string): Uint8Array => new Uint8Array(Buffer.from(hex, "hex"));

/** Replaces `crypto` with one that returns these values. Like that of an insecure page, it has no `subtle`. */
function stubRandom(...values: string[]): void {
  vi.stubGlobal("crypto", { getRandomValues: (out: Uint8Array) => Object.assign(out, bytes(values.shift()!)) });
  onTestFinished(() => void vi.unstubAllGlobals());
}

test.each(vectors.documents)(
  "the keys and sealed bodies of $name match the vectors",
  ({ name, key, shared, keyId, bodies }) => {
    expect(new Vault(vectors.scope, [key]).share(name)).toEqual([shared]);
    for (const keyring of [new Keyring(vectors.scope, [key]), new Keyring(name, [shared])]) {
      expect(keyring.keyId(name)).toEqual(bytes(keyId));
      for (const { purpose, associated, plain, body } of bodies) {
        const isPresence = purpose === "presence";
        stubRandom(body.slice(0, 48));
        expect(keyring.seal(name, isPresence, bytes(associated), bytes(plain))).toEqual(bytes(body));
        expect(keyring.open(name, isPresence, bytes(keyId), bytes(associated), bytes(body))).toEqual(bytes(plain));
        expect(keyring.open(name, !isPresence, bytes(keyId), bytes(associated), bytes(body))).toBeUndefined();
        expect(keyring.open(name, isPresence, bytes(keyId), bytes("00"), bytes(body))).toBeUndefined();
        expect(keyring.open(name, isPresence, bytes(keyId), bytes(associated), bytes("00"))).toBeUndefined();
      }
    }
  },
);

test("wrap produces the blob of the vectors, and lets timers run meanwhile", async () => {
  const { passphrase, salt, nonce, blob } = vectors.wrapped;
  stubRandom(salt, nonce);
  let ticks = 0;
  const timer = setInterval(() => ticks++, 1);
  onTestFinished(() => clearInterval(timer));
  expect(await new Vault(vectors.scope, vectors.keys).wrap(passphrase)).toBe(blob);
  expect(ticks).toBeGreaterThan(5);
});

test("unwrap refuses another scope and a malformed blob", async () => {
  const { passphrase, blob } = vectors.wrapped;
  await expect(Vault.unwrap("other.e2ee/", blob, passphrase)).rejects.toMatchObject({ code: "WRONG_PASSPHRASE" });
  for (const altered of ["", "w1", `w2${blob.slice(2)}`, `${blob}=`, blob.slice(0, 42)]) {
    await expect(Vault.unwrap(vectors.scope, altered, passphrase)).rejects.toMatchObject({ code: "WRONG_PASSPHRASE" });
  }
});

// Each attempt takes seconds.
test.runIf(process.env["DRIFTWOOD_FULL_SCALE"] === "1")(
  "unwrap refuses another passphrase, and a change to any field of the blob",
  async () => {
    const { passphrase, blob } = vectors.wrapped;
    await expect(Vault.unwrap(vectors.scope, blob, `${passphrase}!`)).rejects.toMatchObject({
      code: "WRONG_PASSPHRASE",
    });
    for (const at of [5, 30, 70, 120]) {
      await expect(
        Vault.unwrap(vectors.scope, `${blob.slice(0, at)}_${blob.slice(at + 1)}`, passphrase),
      ).rejects.toMatchObject({ code: "WRONG_PASSPHRASE" });
    }
  },
);

test("a vault refuses invalid arguments, and keeps its keys", async () => {
  const { vault, name } = newVault();
  const { keys } = vault;
  for (const scope of ["", "teams/7/", "teams/7.e2ee", 7])
    expect(() => new Vault(scope as string, keys)).toThrow(INVALID);
  for (const invalid of [
    [],
    undefined,
    keys[0],
    [null],
    ...vectors.malformedKeys.map((key) => [...keys, key]),
  ] as string[][]) {
    expect(() => new Vault(vault.scope, invalid)).toThrow(INVALID);
    expect(() => vault.setKeys(invalid)).toThrow(INVALID);
  }
  expect(vault.keys).toBe(keys);
  expect(() => vault.share("other.e2ee/note")).toThrow(INVALID);
  expect(() => new Vault(name, vault.share(name)).share(`${name}2`)).toThrow(INVALID);
  await expect(vault.wrap("")).rejects.toThrow(INVALID);
  await expect(Vault.unwrap(vault.scope, null as never, "passphrase")).rejects.toThrow(INVALID);
});

test("open, workspace and reseal refuse invalid arguments", async () => {
  const { vault, name } = newVault();
  for (const call of [open, workspace]) {
    await expect(call(name)).rejects.toMatchObject({
      code: "KEY_MISSING",
      message: expect.stringContaining("plain: true"),
    });
    for (const outside of ["teams/", "other.e2ee/"]) await expect(call(outside, { vault })).rejects.toThrow(INVALID);
    for (const options of [{ vault, plain: true }, { plain: "yes" }, { vault: vault.keys }, { vault: null }])
      await expect(call(name, options as never)).rejects.toThrow(INVALID);
  }
  await expect(workspace(name, { vault: new Vault(name, vault.share(name)) })).rejects.toThrow(INVALID);
  await expect(reseal(await openDoc("plain", {}))).rejects.toThrow(INVALID);
  await expect(reseal(undefined as never)).rejects.toThrow(INVALID);
  const doc = await open(name, { vault });
  await expect(open(name)).rejects.toMatchObject({ code: "KEY_MISSING" });
  await expect(reseal(doc)).rejects.toMatchObject({ code: "NO_RELAY" });
  await doc.close();
  await expect(reseal(doc)).rejects.toMatchObject({ code: "CLOSED" });
});

test("keys appear in no log and no error message", () => {
  const key = generateKey();
  expect(key).toMatch(/^k1[\w-]{43}$/);
  const vault = new Vault("a.e2ee/", [key]);
  expect(JSON.stringify(vault) + inspect(vault, { showHidden: true, depth: 9 })).not.toContain(key);
  const discreet = expect.objectContaining({ message: expect.not.stringContaining(key) }) as Error;
  expect(() => vault.setKeys([`${key} `])).toThrow(discreet);
  expect(() => new Vault(key, [key])).toThrow(discreet);
});

test("only the encryption entry loads the ciphers", async () => {
  const { exports } = JSON.parse(readFileSync(join(dist, "../package.json"), "utf8")) as {
    exports: Record<string, { default?: string }>;
  };
  const entries = Object.values(exports).flatMap((entry) => entry.default?.match(/[^/]+\.js$/) ?? []);
  const loaded = async (names: string[]): Promise<string> => {
    const { output } = await build({
      input: names.map((name) => join(dist, name)),
      external: /^[@a-z][^:]|^node:/,
      treeshake: false,
      write: false,
    });
    return output.map((file) => ("code" in file ? file.code : "")).join();
  };
  const [own, others] = [
    await loaded(["encryption.js"]),
    await loaded(["index.node.js", ...entries.filter((name) => name !== "encryption.js")]),
  ];
  for (const trace of [/invalid tag/, /poly1305/i, /argon2/i, /blake2/i, /hmac/i])
    expect([trace.test(own), trace.test(others)], String(trace)).toEqual([true, false]);
  expect(readFileSync(join(dist, "THIRD-PARTY.txt"), "utf8")).toContain('"@noble/ciphers"');
});
