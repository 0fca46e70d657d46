/**
 * `driftwood-sync/preview`: the content for the first render, before the WebAssembly module has loaded.
 *
 * This entry point is bundled by itself and must stay under 2 KB gzipped, so it imports only the smallest modules.
 */
import { begin, markerText, owners, result } from "./preview/database.js";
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
import type { Row } from "./workspace/local-index.js";

export type * from "./preview/types.js";

interface Sources {
  /** A transaction on the database, unless there is none. It ends with the current task if it has no request. */
  readonly store: IDBObjectStore | undefined;
  /** See {@link owners}. */
  readonly suffixes: readonly string[];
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
  return attempt<Preview<V>>(options, async ({ store, suffixes, relays, getToken, signal }) => {
    for (const suffix of suffixes) {
      const [metadata, marker, view] = await Promise.all(
        ["doc", "rev", "view"].map((kind) => result(store!.get([kind + suffix, name]))),
      );
      if (metadata && view?.[0] === markerText(marker)) return { value: view[1], source: "device" };
      // A tab of an earlier release may have erased or destroyed the content of an outdated view.
      if (view) store!.delete([`view${suffix}`, name]);
      // The relay may lack this copy's latest changes.
      if (metadata) return undefined;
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

/**
 * Reads the names and summaries that `workspace(prefix)` has stored on this device. It asks no relay.
 *
 * It resolves to `undefined` if the workspace was never opened here with this `summaryVersion`, and never rejects.
 */
export function previewWorkspace<T = unknown>(
  prefix: string,
  options: WorkspacePreviewOptions = {},
): Promise<WorkspacePreview<T> | undefined> {
  return attempt<WorkspacePreview<T>>(options, async ({ store, suffixes }) => {
    const list: HiddenRow | undefined = store && (await result(store.get([`hidden${suffixes[0]}`, prefix])));
    if (!list || list[0] !== options.summaryVersion) return undefined;
    const [hidden, found] = [new Set(list[2]), new Map<string, unknown>()];
    for (const suffix of suffixes) {
      const [copies, markers, rows] = await Promise.all(
        ["doc", "rev", "idx"].map(async (kind) => {
          const range = IDBKeyRange.bound([kind + suffix, prefix], [kind + suffix, `${prefix}\uffff`]);
          const [keys, values] = await Promise.all([result(store!.getAllKeys(range)), result(store!.getAll(range))]);
          // Only the keys of index rows have a third part, which is their workspace's prefix.
          return new Map(
            (keys as string[][]).flatMap(([, name, of = prefix], index) =>
              of === prefix ? [[name!, values[index]]] : [],
            ),
          );
        }),
      );
      for (const [name, text] of rows!) {
        if (!copies!.has(name) || hidden.has(name) || found.has(name)) continue;
        const [format, marker, , , summarizer, summary] = JSON.parse(text) as Row;
        found.set(
          name,
          format === 1 && marker === markerText(markers!.get(name)) && summarizer === list[1] ? summary : undefined,
        );
      }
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
    const store = storage === "memory" ? undefined : await begin(namespace).catch(() => undefined);
    return read({
      store,
      suffixes: store ? owners(ownerToken) : [],
      relays,
      getToken,
      signal: controller.signal,
    });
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
