/** `workspace()`: checks its arguments and builds the public object. */
import { attachmentHooks } from "../attachment-hooks.js";
import { checkedCharacters, checkedFunction, checkedName, checkedNamespace, checkOptions } from "../check.js";
import type { WorkspaceAction } from "../core.js";
import { DocumentFace } from "../document.js";
import { missingVaultError, prepareEncryption } from "../encryption-hooks.js";
import { DriftwoodError } from "../error.js";
import { guardedAsync, load, type Locate } from "../load.js";
import { firstLogin, fixedLogin, parseToken, requestLogin } from "../login.js";
import { afterRemovals, openAt, relayAddresses } from "../open.js";
import { checkTransactions, prepareSchema } from "../schema-hooks.js";
import type { SchemaOptions } from "../schema-types.js";
import { storageSetup } from "../storage/setup.js";
import { warmUpStorage } from "../storage/warm-up.js";
import type { Doc, OpenOptions } from "../types.js";
import { newScope } from "../workerd.js";
import { internals } from "./internals.js";
import type { IndexOptions } from "./local-index.js";
import { Synchronizer, unreadableError } from "./synchronizer.js";
import type { Workspace, WorkspaceOptions } from "./types.js";
import { update, type UpdateHost } from "./update.js";

const PREFIX_BYTES_MAX = 256;
/** How long `read` and `open` wait for the download of a deleted document. */
const DOWNLOAD_WAIT_MS = 5_000;

/** `isNode` says that a host without IndexedDB is normal, so that keeping the documents in memory is no error. */
export async function workspaceAt<S, T>(
  locate: Locate,
  prefix: string,
  options?: WorkspaceOptions<S, T> & SchemaOptions,
  isNode = false,
): Promise<Workspace<S, T>> {
  if (new TextEncoder().encode(checkedCharacters(prefix, "the prefix")).length > PREFIX_BYTES_MAX) {
    throw new DriftwoodError("LIMIT_NAME", `the prefix is longer than ${PREFIX_BYTES_MAX} bytes`);
  }
  checkOptions("workspace", options, [
    "relay",
    "token",
    "namespace",
    "storage",
    "wasm",
    "keep",
    "keepAttachments",
    "summarize",
    "summaryVersion",
    "schema",
    "schemaVersion",
    "vault",
    "plain",
  ]);
  const { keep = "all", keepAttachments = false, summarize, summaryVersion, token, ...connection } = options ?? {};
  checkedName(keep, ["all", "opened"], "keep");
  if (typeof keepAttachments !== "boolean")
    throw new DriftwoodError("INVALID_ARGUMENT", "keepAttachments must be true or false");
  if (keepAttachments && attachmentHooks.forWorkspace === undefined) {
    throw new DriftwoodError(
      "ATTACHMENTS_NOT_IMPORTED",
      'to use keepAttachments, add: import "driftwood-sync/attachments"',
    );
  }
  if (summarize !== undefined) checkedFunction(summarize, "summarize");
  const configure = prepareEncryption(prefix, connection, "workspace");
  const schema = prepareSchema(connection);
  const [namespace, relays] = [checkedNamespace(connection.namespace), relayAddresses(connection.relay)];
  const storage = storageSetup(connection.storage);
  warmUpStorage(storage);

  const errors: unknown[] = [];
  if (relays.length > 0 && typeof WebSocket === "undefined") {
    errors.push(
      new DriftwoodError(
        "NO_WEBSOCKET",
        "globalThis.WebSocket is missing; use Node 22 or later, or assign the WebSocket of the ws package",
      ),
    );
  }
  const { failure, ...login } =
    typeof token === "function" ? await firstLogin(token, namespace, load(locate, connection.wasm)) : fixedLogin(token);
  await load(locate, connection.wasm);
  await afterRemovals({ namespace, ...storage });
  const scope = newScope(relays);
  const synchronizer = new Synchronizer(
    prefix,
    { namespace, relays, scope, configure, ...login, ...storage },
    keep === "all",
  );
  synchronizer.expectsMemory = isNode && connection.storage == null && !("indexedDB" in globalThis);
  for (const error of errors) synchronizer.error(error);
  void failure?.then((error) => error && synchronizer.error(error));
  await guardedAsync(() => synchronizer.start({ summarize, summaryVersion, schema } as IndexOptions, keepAttachments));
  if (typeof token === "function") synchronizer.raw.setTokenProvider(requestLogin.bind(undefined, token));
  const workspace = facade<S, T>(prefix, synchronizer, (name, extra) => {
    // The current token, or else the token function, selects the workspace's own connection.
    const current = synchronizer.raw.token();
    // Another call may have declared the name plain on this connection, and the workspace then lists it.
    const plain =
      connection.vault === undefined && (connection.plain === true || !synchronizer.raw.client().isEncrypted(name));
    return openAt(
      locate,
      name,
      { ...connection, ...extra, plain, ...(current !== undefined && { token: current }) },
      { provider: login.provider, scope, checkAccount: () => synchronizer.checkAccount() },
    );
  });
  internals.set(workspace, {
    synchronizer,
    isEncrypted: connection.vault !== undefined,
    summarize,
    summary: (name) => synchronizer.currentCatalog.summary(name),
  });
  return workspace;
}

function facade<S, T>(
  prefix: string,
  synchronizer: Synchronizer,
  open: (name: string, options?: OpenOptions) => Promise<Doc>,
): Workspace<S, T> {
  const { raw, catalog, events } = synchronizer;
  const check = (name: string): void => {
    synchronizer.checkOpen();
    if (!checkedCharacters(name, "the document name").startsWith(prefix)) {
      throw new DriftwoodError(
        "INVALID_ARGUMENT",
        `"${name}" is outside this workspace; pass the full name, which starts with "${prefix}"`,
      );
    }
    if (!raw.covers(name)) throw missingVaultError(name);
  };
  const run = async (name: string, action: WorkspaceAction): Promise<boolean> => {
    check(name);
    const hasChanged = await guardedAsync(() => raw.run(name, action));
    if (action === "discard") await synchronizer.discarded(name);
    if (action === "recover" && hasChanged) await synchronizer.recovered(name);
    synchronizer.publish();
    return hasChanged;
  };
  /** Downloads a document if the use needs that. The core decides, and rejects if the use must not proceed. */
  const prepare = (name: string, purpose: "open" | "read" | "edit"): Promise<unknown> =>
    guardedAsync(() => raw.run(name, purpose));
  const prepareInTime = (name: string, purpose: "open" | "read"): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const timer = setTimeout(
        () =>
          reject(new DriftwoodError("OFFLINE", `"${name}" must be downloaded first, and the relay does not answer`)),
        DOWNLOAD_WAIT_MS,
      );
      const wasDeleted = catalog.deleted.has(name);
      // A deleted document is listed while its content is stored and its deletion is not yet.
      const unlist = (): void => {
        if (wasDeleted && catalog.live.has(name)) synchronizer.publish();
      };
      prepare(name, purpose)
        .then(unlist)
        .then(resolve, reject)
        .finally(() => clearTimeout(timer));
    });
  /** Opens a document, and closes it again if `finish` fails or the account has gone meanwhile. After a `wipe` it would otherwise be stored again. */
  const openChecked = async (name: string, options?: OpenOptions, finish?: () => Promise<void>): Promise<Doc> => {
    const document = await open(name, options);
    try {
      synchronizer.checkAccount();
      await finish?.();
      return document;
    } catch (error) {
      await document.close();
      throw error;
    }
  };
  const updateHost: UpdateHost = {
    async open(name, aborted) {
      check(name);
      return openChecked(name, undefined, async () => {
        await Promise.race([prepare(name, "edit"), aborted]);
        synchronizer.checkAccount();
      });
    },
    inBulk: (edit) => synchronizer.duringBulkEdit(edit),
    report: (error) => (events.error.size > 0 ? synchronizer.error(error) : console.error(error)),
    async close(document) {
      await document.close();
      if (!DocumentFace.sessionOf(document as DocumentFace).closed)
        await guardedAsync(() => raw.run(document.name, "store"));
    },
  };
  return {
    prefix,
    get status() {
      return synchronizer.currentStatus;
    },
    names: () => catalog.names(),
    deletedNames: () => [...catalog.deleted].filter((name) => !catalog.discarded.has(name)).sort(),
    has: (name) => catalog.live.has(name),
    summaries: () => synchronizer.currentCatalog.summaries() as ReadonlyMap<string, T>,
    revision: (name) => catalog.copies.get(name)?.revision.toString(36),
    async read(name) {
      check(name);
      if (catalog.live.has(name) || catalog.deleted.has(name)) await prepareInTime(name, "read");
      // Before the first listing, the relay may have a document that this device has never heard of.
      else if (!synchronizer.status.loaded) await prepareInTime(name, "read").catch(() => undefined);
      const { unreadable } = raw.status();
      const copy = await guardedAsync(() => raw.inspect(name, true));
      synchronizer.checkAccount();
      // A closed workspace sees no copy.
      if (copy === undefined) synchronizer.checkOpen();
      if (copy === undefined && unreadable) throw unreadableError();
      return copy?.[5] as Partial<S> | undefined;
    },
    async open<D, P>(name: string, options?: OpenOptions<P>) {
      check(name);
      checkOptions("workspace.open", options, ["presence", "journal", "view"]);
      // The document's status shows a download that is slow or fails.
      await prepareInTime(name, "open").catch(() => undefined);
      synchronizer.checkAccount();
      return (await openChecked(name, options)) as unknown as Doc<D, P>;
    },
    async update(names, edit, options) {
      synchronizer.checkOpen();
      const result = await update(updateHost, names, edit as (document: unknown, name: string) => void, options);
      synchronizer.publish();
      return result;
    },
    async delete(name, options) {
      checkOptions("workspace.delete", options, ["discard"]);
      await run(name, options?.discard === true ? "discard" : "delete");
    },
    async restore(name) {
      await run(name, "restore");
    },
    async expiredNames() {
      synchronizer.checkOpen();
      const names = new Set(await guardedAsync(() => raw.expiredNames()));
      return [...names].filter((name) => raw.covers(name) && !catalog.blocked.has(name)).sort();
    },
    recover: (name) => run(name, "recover"),
    on(event, listener) {
      checkedName(event, Object.keys(events), "the event");
      return events[event].add(listener);
    },
    synced: () => synchronizer.synced(),
    offline(off) {
      synchronizer.checkOpen();
      checkTransactions();
      raw.setOffline(off);
    },
    setToken(token) {
      synchronizer.checkOpen();
      checkTransactions();
      raw.setLogin(parseToken(token));
    },
    close: () => synchronizer.close(),
  };
}
