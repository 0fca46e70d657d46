/** `driftwood-sync/conformance`: the tests that every storage adapter must pass. They work with any test runner. */
import type { StorageAdapter, StorageConnection, StorageReader } from "./storage/types.js";

/** One test. `run` rejects if the adapter fails it. */
export interface ConformanceTest {
  readonly name: string;
  readonly run: () => Promise<void>;
}

/**
 * Returns the tests for an adapter. Each test calls `create`, which must return an adapter for a new, empty location.
 *
 * ```js
 * for (const { name, run } of storageConformance(() => myAdapter(temporaryFile()))) test(name, run);
 * ```
 *
 * The tests run in one process, so they cannot check durability after a power cut or the release of a crashed process's locks.
 */
export function storageConformance(create: () => StorageAdapter | Promise<StorageAdapter>): ConformanceTest[] {
  return Object.entries(TESTS).map(([name, test]) => ({ name, run: async () => runTest(await create(), test) }));
}

interface Fixture {
  readonly open: (namespace?: string) => Promise<StorageConnection>;
  readonly close: (connection: StorageConnection) => Promise<void>;
}

type Test = (fixture: Fixture) => Promise<void>;

async function runTest(adapter: StorageAdapter, test: Test): Promise<void> {
  const connections = new Set<StorageConnection>();
  expectEqual(typeof adapter.name, "string", "the type of the adapter's name");
  try {
    await test({
      async open(namespace = "") {
        const connection = await adapter.open(namespace);
        connections.add(connection);
        return connection;
      },
      close(connection) {
        connections.delete(connection);
        return connection.close();
      },
    });
  } finally {
    for (const connection of connections) await connection.close();
  }
}

function expectEqual(actual: unknown, expected: unknown, what: string): void {
  const [got, wanted] = [JSON.stringify(actual), JSON.stringify(expected)];
  if (got !== wanted) throw new Error(`${what}: expected ${wanted}, got ${got}`);
}

async function read<T>(
  connection: StorageConnection,
  query: (reader: StorageReader) => Promise<T>,
): Promise<T | undefined> {
  let result: T | undefined;
  await connection.transact(async (reader) => {
    result = await query(reader);
    return new Map();
  });
  return result;
}

/** Writes one-byte values. */
function write(connection: StorageConnection, values: Record<string, number | undefined>): Promise<void> {
  return connection.transact(
    async () =>
      new Map(Object.entries(values).map(([key, byte]) => [key, byte === undefined ? undefined : Uint8Array.of(byte)])),
  );
}

/** All keys, each with the first byte of its value. */
function contents(connection: StorageConnection): Promise<object | undefined> {
  return read(connection, async (reader) => {
    const values: Record<string, number | null> = {};
    for (const key of await reader.keys("", "~")) values[key] = (await reader.get(key))?.[0] ?? null;
    return values;
  });
}

const TESTS: Record<string, Test> = {
  async "writes, replaces and deletes values"({ open }) {
    const connection = await open();
    expectEqual(await contents(connection), {}, "a new namespace");
    await write(connection, { a: 1, b: 2, c: 3 });
    await write(connection, { a: 4, b: undefined, missing: undefined });
    expectEqual(await contents(connection), { a: 4, c: 3 }, "the contents");
    expectEqual(await read(connection, (reader) => reader.get("b")), undefined, "a deleted value");
  },

  async "returns empty, binary and large values unchanged"({ open }) {
    const connection = await open();
    for (const size of [0, 1_000, 3_000_000]) {
      const value = new Uint8Array(size + 2).map((_, index) => index % 257).subarray(1, -1);
      await connection.transact(async () => new Map([["key", value]]));
      const stored = await read(connection, (reader) => reader.get("key"));
      expectEqual(stored instanceof Uint8Array && stored.length, size, "the length of the Uint8Array");
      expectEqual(
        value.findIndex((byte, index) => byte !== stored?.[index]),
        -1,
        "the first differing offset",
      );
    }
  },

  async "lists keys in byte order, with inclusive bounds"({ open }) {
    const connection = await open();
    const keys = [
      "k",
      ...Array.from({ length: 94 }, (_, index) => `k${String.fromCharCode(33 + index)}`),
      "l/../k",
      "m".repeat(4_000),
    ];
    await write(connection, Object.fromEntries(keys.map((key) => [key, 1] as const).reverse()));
    for (const [first, last] of [
      ["", "~"],
      ["kY", "kb"],
      ["k%", "k%"],
      ["kaa", "kab"],
    ] as const) {
      const expected = keys.filter((key) => first <= key && key <= last);
      expectEqual(
        await read(connection, (reader) => reader.keys(first, last)),
        expected,
        `the keys from "${first}" to "${last}"`,
      );
    }
  },

  async "keeps the data and the epoch after reopening"({ open, close }) {
    const first = await open();
    const { epoch } = first;
    await write(first, { a: 1, b: 2 });
    await write(first, { b: undefined });
    await close(first);
    const second = await open();
    expectEqual(await contents(second), { a: 1 }, "the contents");
    expectEqual(second.epoch, epoch, "the epoch");
  },

  async "keeps namespaces apart"({ open }) {
    for (const namespace of ["", "default", "user", "User", "../user", "a'\"\n:", "é".repeat(1_024)]) {
      const connection = await open(namespace);
      expectEqual(await contents(connection), {}, `the new namespace "${namespace}"`);
      await write(connection, { key: 1 });
    }
  },

  async "passes on the error of a failed transaction and stays usable"({ open }) {
    const connection = await open();
    const error = new Error("aborted");
    const thrown = await connection.transact(() => Promise.reject(error)).catch((reason: unknown) => reason);
    expectEqual(thrown === error, true, "rejecting with the same error");
    await write(await open(), { a: 1 });
    expectEqual(await contents(connection), { a: 1 }, "the contents");
  },

  async "isolates the transactions of concurrent connections"({ open }) {
    const connections = await Promise.all([open(), open(), open()]);
    const increment = async (reader: StorageReader): Promise<Map<string, Uint8Array>> => {
      const count = (await reader.get("a"))?.[0] ?? 0;
      await new Promise((resolve) => {
        setTimeout(resolve, 1);
      });
      expectEqual((await reader.get("b"))?.[0] ?? 0, count, "a value that was written in the same transaction");
      return new Map(["a", "b"].map((key) => [key, Uint8Array.of(count + 1)]));
    };
    await Promise.all(
      connections.map(async (connection) => {
        for (let round = 0; round < 10; round++) await connection.transact(increment);
      }),
    );
    expectEqual(await contents(connections[0]), { a: 30, b: 30 }, "the counters");
  },

  async "grants a lock to one holder until it is released"({ open }) {
    const connections = [await open(), await open()] as const;
    const granted = (await Promise.all(connections.map((connection) => connection.tryLock("a/b:é")))).filter(
      (release) => release !== undefined,
    );
    expectEqual(granted.length, 1, "the number of holders");
    for (const connection of connections)
      expectEqual(typeof (await connection.tryLock("a/b:é")), "undefined", "a held lock");
    expectEqual(typeof (await connections[1].tryLock("other")), "function", "another lock");
    await granted[0]?.();
    expectEqual(typeof (await connections[1].tryLock("a/b:é")), "function", "a released lock");
  },

  async "releases the locks of a closed connection"({ open, close }) {
    const [first, second] = [await open(), await open()];
    await first.tryLock("lock");
    await close(first);
    expectEqual(typeof (await second.tryLock("lock")), "function", "the lock");
  },
};
