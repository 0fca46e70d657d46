import fs, { cpSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { Server } from "node:net";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { destroy, list, open, type StorageConnection, wipe } from "driftwood-sync";
import { storageConformance } from "driftwood-sync/conformance";
import { fileStorage } from "driftwood-sync/node";
import { describe, expect, onTestFinished, test, vi } from "vitest";

import { decodeKey, encodeKey } from "../ts/storage/encoding.js";
import { dice } from "./dice.js";
import { dump, filesUnder, released, temporaryFolder } from "./folders.js";

const logOf = (folder: string): string => join(folder, "default/log");

/** Opens the document "note", appends to it and closes it. */
async function append(folder: string, text: string): Promise<{ text: string; replica: string }> {
  const doc = await open("note", { storage: fileStorage(folder) });
  const body = doc.text("body");
  await body.insert(body.length, text).saved("local");
  const result = { text: body.toString(), replica: doc.replica };
  await doc.close();
  await released(folder);
  return result;
}

describe("conformance", () => {
  for (const { name, run } of storageConformance(() => fileStorage(temporaryFolder()))) test(name, run);

  test.each<[string, (real: StorageConnection) => Partial<StorageConnection>]>([
    ["grants a lock", () => ({ tryLock: async () => () => undefined })],
    ["keeps the data and the epoch", () => ({ epoch: crypto.randomUUID() })],
    [
      "lists keys",
      (real) => ({
        transact: (run) =>
          real.transact((reader) =>
            run({
              ...reader,
              keys: async (first, last) => (await reader.keys(first, last)).filter((key) => key !== last),
            }),
          ),
      }),
    ],
  ])("a faulty adapter fails the test that %s", async (name, fault) => {
    const adapter = fileStorage(temporaryFolder());
    const tests = storageConformance(() => ({
      name,
      open: (namespace) => adapter.open(namespace).then((real) => ({ ...real, ...fault(real) })),
    }));
    await expect(tests.find((candidate) => candidate.name.startsWith(name))!.run()).rejects.toThrow("expected");
  });
});

test("encoded keys keep IndexedDB's order", () => {
  const keys = [
    [],
    ["a"],
    ["a", 2],
    ["a", 10],
    ["a", ""],
    ["a", "b"],
    ["a\n"],
    ["a!"],
    ["a%0021"],
    ["a&"],
    ["a}"],
    ["a~"],
    ["aé"],
    ["a😀"],
  ];
  expect(keys.map(encodeKey).sort().map(decodeKey)).toEqual(keys);
  expect(keys.map(encodeKey).join("")).toMatch(/^[!-~]+$/);
});

test("two connections agree with a Map through compactions, in a folder with a long path", async () => {
  const folder = join(temporaryFolder(), "ü ".repeat(60), "data");
  const connections = [await fileStorage(folder).open(""), await fileStorage(folder).open("")];
  const [random, model] = [dice(1), new Map<string, number>()];
  for (let step = 0; step < 150; step++) {
    const [key, value] = [`key${random(8)}`, random(4) === 0 ? undefined : new Uint8Array(random(160_000)).fill(step)];
    await connections[random(2)]!.transact(async (reader) => {
      expect(await reader.keys("", "~")).toEqual([...model.keys()].sort());
      for (const [stored, checksum] of model) expect(crc32((await reader.get(stored))!)).toBe(checksum);
      return new Map([[key, value]]);
    });
    if (value === undefined) model.delete(key);
    else model.set(key, crc32(value));
  }
  for (const connection of connections) await connection.close();
  expect(dump(folder).length).toBeLessThan(2_500_000);
});

describe("the replica ID", () => {
  test("is kept by the folder, and not by a copy", async () => {
    const [folder, copy] = [temporaryFolder(), temporaryFolder()];
    const { replica } = await append(folder, "a");
    cpSync(folder, copy, { recursive: true, preserveTimestamps: true });
    expect(await append(folder, "b")).toEqual({ text: "ab", replica });
    const copied = await append(copy, "c");
    expect(copied.replica).not.toBe(replica);
    expect(await append(copy, "d")).toEqual({ text: "acd", replica: copied.replica });
  });

  test.each([
    ["all files are", ""],
    ["only the log is", "log"],
  ])("changes when %s restored in place", async (_, suffix) => {
    const folder = temporaryFolder();
    const { replica } = await append(folder, "a");
    const backup = filesUnder(folder)
      .filter((file) => file.endsWith(suffix))
      .map((file) => [file, readFileSync(file)] as const);
    await append(folder, "b");
    for (const [file, bytes] of backup) writeFileSync(file, bytes);
    expect(await append(folder, "c")).toEqual({ text: "ac", replica: expect.not.stringMatching(replica) });
  });
});

test("a transaction that was cut at any byte is applied whole or not at all", async () => {
  const folder = temporaryFolder();
  await append(folder, "a");
  const before = readFileSync(logOf(folder));
  await append(folder, "b");
  const frame = readFileSync(logOf(folder)).subarray(before.length);
  for (const length of [1, 8, 30, frame.length - 10, frame.length]) {
    // A power cut can leave zeros in place of the missing bytes.
    for (const padding of [0, 4_096]) {
      writeFileSync(logOf(folder), Buffer.concat([before, frame.subarray(0, length), Buffer.alloc(padding)]));
      expect((await append(folder, "c")).text).toBe(length === frame.length ? "abc" : "ac");
    }
  }
});

test("a change is not saved until fsync has succeeded", async () => {
  const folder = temporaryFolder();
  const doc = await open("note", { storage: fileStorage(folder) });
  const events: string[] = [];
  doc.on("storage", ({ code }) => events.push(code));
  const fsync = vi
    .spyOn(fs, "fsync")
    .mockImplementationOnce((_, done) => done(Object.assign(new Error("no space"), { code: "ENOSPC" })));
  syncBuiltinESMExports();
  onTestFinished(() => {
    fsync.mockRestore();
    syncBuiltinESMExports();
  });
  await doc.text("body").insert(0, "a").saved("local");
  expect(events).toEqual(["STORAGE_FULL", "STORAGE_RECOVERED"]);
  await doc.close();
  expect((await append(folder, "b")).text).toBe("ab");
});

test.each<[string, string, (log: Buffer) => Buffer]>([
  ["is truncated", "STORE_CORRUPT", (log) => log.subarray(0, -1)],
  ["is damaged at byte 28", "STORE_CORRUPT", (log) => log.fill(0, 40, 41)],
  ["has a damaged header", "STORE_CORRUPT", (log) => log.fill(9, 8, 9)],
  [
    "was converted as text",
    "STORE_CORRUPT",
    (log) => Buffer.from(log.toString("latin1").replaceAll("\n", "\r\n"), "latin1"),
  ],
  [
    "was written by a newer",
    "FORMAT_TOO_NEW",
    (log) => {
      log.writeUInt32LE(crc32(log.fill(3, 8, 9).subarray(0, 24)), 24);
      return log;
    },
  ],
])("a log is refused and left untouched: %s", async (problem, code, damage) => {
  const folder = temporaryFolder();
  await append(folder, "a");
  const damaged = damage(readFileSync(logOf(folder)));
  writeFileSync(logOf(folder), damaged);
  await expect(append(folder, "b")).rejects.toMatchObject({ code, message: expect.stringContaining(problem) });
  expect(readFileSync(logOf(folder))).toEqual(damaged);
});

test("a damaged record is reported, and its replica ID does not continue", async () => {
  const folder = temporaryFolder();
  await append(folder, "a");
  const { replica } = await append(folder, "marker");
  writeFileSync(logOf(folder), readFileSync(logOf(folder), "latin1").replace("marker", "market"), "latin1");
  const doc = await open("note", { storage: fileStorage(folder) });
  expect(
    await new Promise((resolve) => {
      doc.on("storage", resolve);
    }),
  ).toMatchObject({ code: "STORE_CORRUPT" });
  expect([doc.toJSON(), doc.replica === replica]).toEqual([{ body: "a" }, false]);
  await doc.close();
});

test("an unusable folder or adapter is an error", async () => {
  const file = join(temporaryFolder(), "file");
  writeFileSync(file, "");
  await expect(open("note", { storage: fileStorage(file) })).rejects.toMatchObject({
    code: "STORAGE_UNAVAILABLE",
    message: expect.stringContaining(file),
  });
  await expect(open("note", { storage: "./data" as never })).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  expect(() => fileStorage("")).toThrow("path");
});

test.skipIf(process.platform === "win32").each(["EIO", "ENOTSUP", "EPERM"])(
  "a folder that refuses sockets with %s is explained",
  async (code) => {
    const folder = temporaryFolder();
    const listen = vi.spyOn(Server.prototype, "listen").mockImplementation(function (this: Server) {
      process.nextTick(() => this.emit("error", Object.assign(new Error(`listen ${code}`), { code })));
      return this;
    });
    onTestFinished(() => listen.mockRestore());
    const message = expect.stringMatching(`Unix socket that locks ${folder}.*${code}.*named volume`);
    await expect(append(folder, "a")).rejects.toMatchObject({ code: "STORAGE_UNAVAILABLE", message });
    listen.mockRestore();
    expect((await append(folder, "b")).text).toBe("b");
  },
);

test("list, destroy and wipe cover one namespace of one folder, and remove content from the disk", async () => {
  const folder = temporaryFolder();
  const options = { storage: fileStorage(folder), namespace: "account" };
  const elsewhere = await open("../first é", { ...options, storage: fileStorage(temporaryFolder()) });
  await append(folder, "kept");
  for (const [name, content] of [
    ["../first é", "secret-1"],
    ["second", "secret-2"],
  ] as const) {
    const doc = await open(name, options);
    await doc.text("body").insert(0, content).saved();
    expect(doc.status).toMatchObject({ persistent: true, evictable: false });
  }
  expect(await list(options)).toEqual(["../first é", "second"]);
  await destroy("../first é", { ...options, discardUnsent: true });
  expect(await list(options)).toEqual(["second"]);
  expect(dump(folder).match(/secret-./g)).toEqual(["secret-2"]);
  await wipe({ ...options, discardUnsent: true });
  expect(dump(folder)).not.toMatch(/secret|second/);
  expect(await list({ storage: options.storage })).toEqual(["note"]);
  if (process.platform !== "win32") expect(statSync(logOf(folder)).mode & 0o777).toBe(0o600);
  await elsewhere.text("body").insert(0, "still open").saved();
  await elsewhere.close();
});
