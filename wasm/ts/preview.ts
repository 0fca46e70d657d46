/**
 * `driftwood-sync/preview`: the content for the first render, before the WebAssembly module has loaded.
 *
 * This entry point is bundled by itself and must stay under 3 KB gzipped, so it imports only the smallest modules.
 */
import { begin, owners, result, rowKey } from "./preview/database.js";
import { type Head, readHeads } from "./preview/heads.js";
import type {
  CommonPreviewOptions,
  Preview,
  PreviewOptions,
  WorkspacePreview,
  WorkspacePreviewOptions,
} from "./preview/types.js";
import { apiUrl, relayKey } from "./relay-url.js";
import { isReserved } from "./reserved-names.js";
import type { DocSnapshot } from "./types.js";
import type { HiddenRow } from "./workspace/hidden-names.js";
import type { StoredRow } from "./workspace/local-index.js";

export type * from "./preview/types.js";

interface Sources {
  /** Reads a row of each of the {@link owners}, and the heads of their copies under the same name or prefix. */
  readonly read: <T>(
    section: string,
    name: string,
    isExact: boolean,
  ) => Promise<[row: T | undefined, heads: Map<string, Head>, key: string[]][]>;
  readonly relays: readonly string[];
  readonly getToken: () => Promise<string | undefined>;
  readonly signal: AbortSignal;
}

/**
 * Reads the view that `open(name, { view })` has stored. If this device has no copy of the document, it asks the relays, unless the document is encrypted.
 *
 * ```ts
 * const opening = import("driftwood-sync").then(({ open }) => open(name, { ...options, view: true }));
 * const early = await preview<{ body?: string }>(name, options);
 * ```
 *
 * It resolves to `undefined` if there is no current view, and never rejects: `open` reports invalid options and failures.
 */
export function preview<V = DocSnapshot>(
  name: string,
  options: PreviewOptions<V> = {},
): Promise<Preview<V> | undefined> {
  return attempt<Preview<V>>(options, async ({ read, relays, getToken, signal }) => {
    for (const [view, heads, key] of await read<[Uint8Array, V]>("view", name, true)) {
      const head = heads.get(name);
      if (view && head?.isAt(view[0])) return { value: view[1], source: "device" };
      if (view) await deleteView(options.namespace, key, view[0]);
      // The relay may lack this copy's latest changes.
      if (head) return undefined;
    }
    // A relay could forge the content of an encrypted document.
    if (options.vault || (isReserved(name) && options.plain !== true)) return undefined;
    const {
      view,
      fromRelay = typeof view !== "function" && ((content) => content as V),
      texts = "plain",
      maxBytes = 1 << 20,
    } = options;
    // A URL cannot have "." or ".." as a path segment.
    if (!fromRelay || relays.length === 0 || /^\.\.?$/.test(name)) return undefined;
    const token = await getToken();
    const content = await Promise.any(
      relays.map(async (relay): Promise<DocSnapshot> => {
        const url = `${apiUrl(relay, "documents")}/${encodeURIComponent(name)}?max=${maxBytes}&texts=${texts}&trees=nodes&deleted=hide`;
        // The HTTP cache would keep the content after `wipe()`.
        const response = await fetch(url, {
          headers: token ? { authorization: `Bearer ${token}` } : {},
          cache: "no-store",
          signal,
        });
        if (!response.ok) throw new Error(response.statusText);
        return response.json();
      }),
    );
    return { value: fromRelay(content), source: "relay" };
  });
}

/** Deletes an outdated view, unless a tab has replaced it meanwhile. A tab that had missed an erasure may have stored it. */
async function deleteView(namespace: string | undefined, key: string[], version: Uint8Array): Promise<void> {
  const rows = (await begin(namespace))?.rows;
  const stored = rows && (await result<[Uint8Array] | undefined>(rows.get(key)));
  if (stored?.[0].join() === version.join()) rows?.delete(key);
}

/**
 * Reads the names and summaries that `workspace(prefix)` has stored on this device. It asks no relay.
 *
 * It resolves to `undefined` if the workspace was never opened here with this `summaryVersion`, and never rejects.
 */
export function previewWorkspace<T = unknown>(
  prefix: string,
  options: WorkspacePreviewOptions = {},
): Promise<WorkspacePreview<T> | undefined> {
  return attempt<WorkspacePreview<T>>(options, async ({ read }) => {
    const owned = await read<HiddenRow>("hidden", prefix, false);
    const list = owned[0]?.[0];
    if (!list || list[0] !== options.summaryVersion) return undefined;
    const [hidden, found] = [new Set(list[2]), new Map<string, unknown>()];
    for (const [name, head] of owned.flatMap(([, heads]) => [...heads])) {
      if (hidden.has(name) || found.has(name)) continue;
      const [, summarizer, summary] = JSON.parse(head.row(prefix) ?? "[]") as StoredRow;
      found.set(name, summarizer === list[1] ? summary : undefined);
    }
    const names = [...new Set([...found.keys(), ...(list[3] ?? [])])]
      .filter((name) => options.plain || isReserved(prefix) || !isReserved(name))
      .sort();
    return {
      names,
      summaries: new Map(
        names.flatMap((name) => (found.get(name) === undefined ? [] : [[name, found.get(name) as T]])),
      ),
      source: "device",
    };
  });
}

/** Selects the same database and owners as `open`, and calls `read`. Any failure, and the timeout, result in `undefined`. */
async function attempt<R>(
  options: CommonPreviewOptions,
  read: (sources: Sources) => Promise<R | undefined>,
): Promise<R | undefined> {
  const controller = new AbortController();
  let timer: ReturnType<typeof setTimeout> | undefined;
  const run = async (): Promise<R | undefined> => {
    const { relay, token, namespace, storage } = options;
    // A storage adapter may hold changes that no relay has.
    if (storage && typeof storage !== "string") return undefined;
    const relays = [...new Set([relay ?? []].flat().map(relayKey))].sort();
    let pending: Promise<string | undefined> | undefined;
    const getToken = (): Promise<string | undefined> =>
      (pending ??= Promise.resolve(typeof token === "function" ? token() : token));
    // In a namespace, the copies do not depend on the token.
    const ownerToken = namespace === undefined ? await getToken() : undefined;
    const readStored: Sources["read"] = async (section, name, isExact) => {
      const [stores, all] = [storage === "memory" ? undefined : await begin(namespace), owners(ownerToken)];
      if (!stores) return [];
      const keys = all.map((owner) => rowKey(section, owner, name));
      const [rows, heads] = await Promise.all([
        Promise.all(keys.map((key) => result(stores.rows.get(key)))),
        readHeads(stores, () => begin(namespace), all, name, isExact),
      ]);
      return heads.map((own, index) => [rows[index], own, keys[index]!]);
    };
    return read({ read: readStored, relays, getToken, signal: controller.signal });
  };
  try {
    return await Promise.race([
      run(),
      new Promise<undefined>((resolve) => {
        timer = setTimeout(() => resolve(undefined), Math.min(options.timeoutMs ?? 3_000, 2 ** 31 - 1));
      }),
    ]);
  } catch {
    return undefined;
  } finally {
    clearTimeout(timer);
    controller.abort();
  }
}
