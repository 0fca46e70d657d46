/** The work that relays have refused: its entries, and who is told when they change. */
import type { ErrorCode } from "./error-code.js";
import { attachmentHooks } from "./attachment-hooks.js";
import { checkedFunction } from "./check.js";
import type { RawClient, RawRefused } from "./core.js";
import { Listeners } from "./emitter.js";
import { reportUncaught } from "./error.js";
import { isHiddenRoot } from "./hidden-roots.js";
import type { VersionChange } from "./history/types.js";
import { guardedAsync } from "./load.js";
import type { Unsubscribe, Value } from "./types.js";

type Unattributed<Change> = Change extends { readonly kind: "remove"; readonly start: number }
  ? Omit<Change, "user" | "verified" | "time" | "removed"> & { readonly count: number }
  : Omit<Change, "user" | "verified" | "time" | "removed">;

/**
 * One step of refused work. It has the form of a history's `VersionChange`, without an author and without the removed content.
 * A removal from a text or list has its `count` instead.
 */
export type RefusedChange =
  | Unattributed<Exclude<VersionChange, { readonly container: "list" | "set" }>>
  | (Unattributed<Extract<VersionChange, { readonly container: "list" | "set" }>> & { readonly container: "list" })
  | {
      readonly path: VersionChange["path"];
      readonly container: "set";
      readonly kind: "insert";
      readonly value: readonly Value[];
    }
  | {
      readonly path: VersionChange["path"];
      readonly container: "set";
      readonly kind: "remove";
      readonly count: number;
    };

/** Work that a relay has refused. It stays on this device until the app retries or drops it. */
export interface Refused {
  /** The document's name. */
  readonly name: string;
  /** Identifies the entry among those of its document. */
  readonly id: string;
  /** When the refusal arrived, in Unix milliseconds. */
  readonly time: number;
  /** The relay's error code, such as `RULE_REFUSED`, `FORBIDDEN` or `QUOTA_BYTES`. */
  readonly code: ErrorCode;
  /** The rule's message, or the explanation of the code. */
  readonly message: string;
  /** The paths that the rule or schema objects to, such as `meta.author`. */
  readonly paths: readonly string[];
  /** The refused transaction, and the later ones that depend on it. */
  readonly changes: readonly RefusedChange[];
  /** Whether the work also deletes or restores the document. */
  readonly action: "edit" | "delete" | "restore";
  /** Whether the work is still in the document, because its refusal may end. The client then retries it by itself. */
  readonly applied: boolean;
  /**
   * Writes the changes as a new edit, and removes the entry. Applied work is uploaded again at once. After a loss of access it downloads
   * the document first, and rejects with `FORBIDDEN` or `OFFLINE` if that fails.
   */
  readonly retry: () => Promise<void>;
  /** Removes the entry, and with it the work. It rejects as {@link setAside} does. */
  readonly drop: () => Promise<void>;
  /**
   * Takes applied work out of the document, so that later edits can upload, and keeps it as a new entry. It rejects with `OFFLINE`
   * unless a relay confirms the refusal.
   */
  readonly setAside: () => Promise<void>;
}

/** Lends a client to a call. */
export type WithClient = <T>(call: (client: RawClient) => Promise<T>) => Promise<T>;

interface News {
  readonly client: RawClient;
  readonly name: string;
  /** A new entry, unless another tab has made it. */
  readonly entry: RawRefused | undefined;
}

const news = new Listeners<[News]>();

/** The module calls this from inside, so the listeners are called later. */
export function tellRefused(client: RawClient, name: string, entry: RawRefused | undefined): void {
  queueMicrotask(() => news.call({ client, name, entry }));
}

function stringsOf(value: unknown): string {
  if (typeof value === "string") return value;
  return typeof value === "object" && value !== null && !ArrayBuffer.isView(value)
    ? Object.values(value).map(stringsOf).join()
    : "";
}

function entryOf(raw: RawRefused, withClient: WithClient): Refused {
  const resolve = (action: 0 | 1 | 2) => (): Promise<void> =>
    guardedAsync(() =>
      withClient(async (client) => {
        await client.resolveRefused(raw.name, raw.id, action);
        // Nothing else looks at the references of a closed document.
        if (action === 0 && !raw.applied) await attachmentHooks.retried?.(client, raw.name, stringsOf(raw.changes));
      }),
    );
  const changes = raw.changes.filter(
    (change) => !isHiddenRoot(change.path[0] ?? ("key" in change ? change.key : undefined)),
  );
  return Object.freeze({ ...raw, changes, retry: resolve(0), drop: resolve(1), setAside: resolve(2) });
}

/** The entries of one document, of a workspace's prefix, or with neither of all documents. */
export async function listRefused(withClient: WithClient, name?: string, prefix?: string): Promise<Refused[]> {
  const entries = await guardedAsync(() => withClient((client) => client.refused(name, prefix)));
  return entries.map((entry) => entryOf(entry, withClient));
}

/** A document or a workspace. */
export type RefusedSource = {
  refused(): Promise<Refused[]>;
} & ({ readonly name: string } | { readonly prefix: string });

const covers = (source: RefusedSource, name: string): boolean =>
  "prefix" in source ? name.startsWith(source.prefix) : name === source.name;

/** Returns a function that passes the current list to `show`. Calls during a read cause one more read. */
function reader(source: RefusedSource, show: (entries: Refused[]) => void): () => void {
  let requests = 0;
  const read = async (): Promise<void> => {
    for (let served = 0; served < requests;) {
      served = requests;
      // The source's own events report that it has closed, or that its storage fails.
      const entries = await source.refused().catch(() => undefined);
      try {
        if (entries) show(entries);
      } catch (error) {
        reportUncaught(error);
      }
    }
    requests = 0;
  };
  return () => void (requests++ === 0 && read());
}

/**
 * Calls `listener` with the refused work of a document or workspace: once it is read, and after each change in any tab.
 *
 * ```js
 * const off = onRefused(issues, (entries) => { badge.textContent = entries.length; });
 * ```
 */
export function onRefused(source: RefusedSource, listener: (entries: readonly Refused[]) => void): Unsubscribe {
  checkedFunction(listener);
  let isOver = false;
  const read = reader(source, (entries) => {
    if (!isOver) listener(entries);
  });
  const stop = news.add(({ name }) => covers(source, name) && read());
  read();
  return () => {
    isOver = true;
    stop();
  };
}

/** Emits each new entry of a source once, for its event `refused`. */
export function watchRefused(
  source: RefusedSource,
  ownClient: () => RawClient,
  listeners: Listeners<[Refused]>,
): Unsubscribe {
  const [sinceMs, seen] = [Date.now(), new Set<string>()];
  const emit = (entry: Refused): void => {
    const key = `${entry.id} ${entry.time} ${entry.name}`;
    if (seen.size < seen.add(key).size) listeners.call(entry);
  };
  const read = reader(source, (entries) => entries.filter(({ time }) => time >= sinceMs).forEach(emit));
  return news.add(({ client, name, entry }) => {
    if (listeners.size === 0 || !covers(source, name) || client !== ownClient()) return;
    if (entry) emit(entryOf(entry, (call) => call(client)));
    else read();
  });
}
