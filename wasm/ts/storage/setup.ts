/** Validates the `storage` option, and lets the WebAssembly module find adapters by name. */
import type { Setup } from "../core.js";
import { DriftwoodError } from "../error.js";
import type { OpenOptions } from "../types.js";
import { Bridge } from "./bridge.js";
import type { StorageAdapter } from "./types.js";

const adapters = new Map<string, StorageAdapter>();
const bridges = new Map<string, Bridge>();

export function storageSetup(storage: OpenOptions["storage"]): Pick<Setup, "memory" | "adapter"> {
  if (storage == null || storage === "indexeddb" || storage === "memory") return { memory: storage === "memory" };
  if (typeof storage.name !== "string" || typeof storage.open !== "function") {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      'storage must be "indexeddb", "memory" or an adapter with a name and an open function',
    );
  }
  // JSON has no line feed, which separates the fields of a database name.
  const adapter = JSON.stringify(storage.name);
  adapters.set(adapter, storage);
  return { memory: false, adapter };
}

/** Returns whether this process has opened a namespace in a storage adapter. */
export function isInAdapter(namespace = ""): boolean {
  return [...adapters.keys()].some((adapter) => bridges.has(`${adapter}\n${namespace}`));
}

/** `database` is an adapter's registered name, a line feed, and the namespace. */
export function openAdapter(database: string): Promise<Bridge> {
  const bridge = bridges.get(database) ?? new Bridge();
  bridges.set(database, bridge);
  const separator = database.indexOf("\n");
  return bridge.open(adapters.get(database.slice(0, separator))!, database.slice(separator + 1));
}
