/** `workspace()`: checks its arguments and builds the public object. */
import {
  checkedCharacters,
  checkedFlag,
  checkedFunction,
  checkedName,
  checkedNamespace,
  checkOptions,
} from "../check.js";
import type { RawCall, WorkspaceAction } from "../core.js";
import { DocumentFace } from "../document.js";
import { missingVaultError, prepareEncryption } from "../encryption-hooks.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { guardedAsync, load, type Locate, startEarly } from "../load.js";
import { firstLogin, fixedLogin, parseToken, requestLogin, verification } from "../login.js";
import { afterRemovals, drafts, openAt, relayAddresses, watchWipes } from "../open.js";
import { claimFreshName } from "../random-id.js";
import { listRefused, watchRefused } from "../refused.js";
import { companionOf } from "../reserved-names.js";
import { checkTransactions, prepareSchema } from "../schema-hooks.js";
import type { SchemaOptions } from "../schema-types.js";
import { storageSetup } from "../storage/setup.js";
import { callBack } from "../trap.js";
import type { Doc, OpenOptions } from "../types.js";
import type { WipeWatch } from "../wipe-watch.js";
import { newScope } from "../workerd.js";
import { checkedHolding } from "./holding.js";
import { internals, type WorkspaceInternals } from "./internals.js";
import { Publisher, unreadableError } from "./publisher.js";
import { Summarizer, type SummaryOptions } from "./summarizer.js";
import type { UpdateResult, Workspace, WorkspaceOptions } from "./types.js";
import { checkedResult, reportedUnlessAwaited } from "./update-error.js";
import { update, type UpdateHost } from "./update.js";

const PREFIX_BYTES_MAX = 256;
/** `update` opens a larger document. */
const DRAFT_BYTES_MAX = 32 * 1024;
/** How long `open` waits for earlier calls, which may be waiting for a relay. The document shows their edits when they are made. */
const OPEN_PATIENCE_MS = 1_000;
/** A connection that fails sooner shows that the device is offline, where `read` takes an unlisted name for absent. */
const SILENCE_MS = 1_000;

/** `isNode` says that a host without IndexedDB is normal, so that keeping the documents in memory is no error. */
export async function workspaceAt<S, T>(
  locate: Locate,
  prefix: string,
  options?: WorkspaceOptions<S, T> & SchemaOptions,
  isNode = false,
): Promise<Workspace<S, T>> {
  const watch = watchWipes(options ?? {});
  try {
    return await startWorkspace(locate, prefix, options, isNode, watch);
  } finally {
    watch.end();
  }
}

async function startWorkspace<S, T>(
  locate: Locate,
  prefix: string,
  options: (WorkspaceOptions<S, T> & SchemaOptions) | undefined,
  isNode: boolean,
  watch: WipeWatch,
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
    "cacheBytes",
    "summarize",
    "summaryVersion",
    "schema",
    "schemaVersion",
    "vault",
    "plain",
    "newRelay",
    "storeFirst",
    "waitForDownload",
  ]);
  const {
    keep,
    keepAttachments,
    cacheBytes,
    summarize,
    summaryVersion,
    token,
    waitForDownload = true,
    ...connection
  } = options ?? {};
  const holding = checkedHolding(prefix, { keep, keepAttachments, cacheBytes, summarize } as WorkspaceOptions<
    never,
    unknown
  >);
  checkedFlag(waitForDownload, "waitForDownload");
  const storesFirst = checkedFlag(connection.storeFirst ?? false, "storeFirst");
  const newRelay = checkedFlag(connection.newRelay ?? false, "newRelay");
  if (summarize !== undefined) checkedFunction(summarize, "summarize");
  const configure = prepareEncryption(prefix, connection, "workspace");
  const schema = prepareSchema(connection);
  const [namespace, relays] = [checkedNamespace(connection.namespace), relayAddresses(connection.relay)];
  const storage = storageSetup(connection.storage);
  startEarly({ namespace, relays, ...storage }, token);

  const errors: unknown[] = [];
  if (relays.length > 0 && typeof WebSocket === "undefined") {
    errors.push(
      new DriftwoodError(
        "NO_WEBSOCKET",
        "globalThis.WebSocket is missing; assign an implementation to it, or omit the relay",
      ),
    );
  }
  const { failure, ...login } =
    typeof token === "function" ? await firstLogin(token, namespace, load(locate, connection.wasm)) : fixedLogin(token);
  await load(locate, connection.wasm);
  await verification.verify?.({ namespace, relays, login: login.login, ...storage }, () =>
    load(locate, connection.wasm),
  );
  await afterRemovals({ namespace, ...storage });
  watch.check();
  const scope = newScope(relays);
  const verifiesLogins = verification.verify !== undefined;
  const setup = { namespace, relays, scope, configure, newRelay, verifiesLogins, ...login, ...storage };
  const summarizer = new Summarizer({ summarize, summaryVersion } as SummaryOptions);
  const publisher = new Publisher(prefix, setup, holding, summarizer);
  const expectsMemory = isNode && connection.storage == null && !("indexedDB" in globalThis);
  for (const error of errors) publisher.error(error);
  void failure?.then((error) => error && publisher.error(error));
  await guardedAsync(() => publisher.start(schema, expectsMemory));
  if (watch.isWiped) await publisher.close().finally(() => watch.check());
  if (storesFirst) publisher.raw.client().storeFirst();
  if (typeof token === "function") publisher.raw.setTokenProvider(requestLogin.bind(undefined, token));
  await guardedAsync(() => publisher.finishOpening(waitForDownload));
  const beginDraft = drafts(setup);
  let known = { token: undefined as string | undefined, identity: login.provider === undefined ? "" : undefined };
  const draftHost: DraftHost = {
    beginDraft(name) {
      const current = publisher.raw.token();
      if (current !== undefined && current !== known.token)
        known = { token: current, identity: parseToken(current).identity };
      return beginDraft(name, known.identity);
    },
    guard: (document) => schema?.attach(document),
  };
  // The current token, or else the token function, selects the workspace's own connection.
  const currentToken = (): string | undefined => publisher.raw.token();
  const { workspace, reserve } = facade<S, T>(prefix, publisher, draftHost, (name, extra) => {
    const current = currentToken();
    // Another call may have declared the name plain on this connection, and the workspace then lists it.
    const plain =
      connection.vault === undefined && (connection.plain === true || !publisher.raw.client().isEncrypted(name));
    return openAt(
      locate,
      name,
      { ...connection, ...extra, plain, ...(current !== undefined && { token: current }) },
      { provider: login.provider, scope, checkAccount: () => publisher.checkAccount(), token: currentToken },
    );
  });
  internals.set(workspace, {
    publisher,
    isEncrypted: connection.vault !== undefined,
    reserve,
    summarize:
      summarize &&
      ((content, name) => {
        const part = summarizer.visiblePart(content, name);
        return part && summarize(part, name);
      }),
    summary: (name) => publisher.currentCatalog.summary(name),
    isLive(name) {
      publisher.raw.emitEntries(false);
      return publisher.catalog.live.has(name);
    },
  });
  return workspace;
}

function withinPatience(turn: Promise<unknown>): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, OPEN_PATIENCE_MS);
    turn.finally(() => clearTimeout(timer)).then(resolve, reject);
  });
}

type DraftHost = Pick<UpdateHost, "beginDraft" | "guard">;

function facade<S, T>(
  prefix: string,
  publisher: Publisher,
  draftHost: DraftHost,
  open: (name: string, options?: OpenOptions) => Promise<Doc>,
): { workspace: Workspace<S, T> } & Pick<WorkspaceInternals, "reserve"> {
  const { raw, catalog, events } = publisher;
  const check = (name: string): void => {
    publisher.checkAccount();
    if (!checkedCharacters(name, "the document name").startsWith(prefix)) {
      throw new DriftwoodError(
        "INVALID_ARGUMENT",
        `"${name}" is outside this workspace; pass the full name, which starts with "${prefix}"`,
      );
    }
    if (!raw.covers(name)) throw missingVaultError(name);
  };
  /** Runs a call once the earlier ones are done with its document. */
  const inTurn = async <R>(
    name: string,
    kind: "write" | "read" | "open",
    work: () => Promise<R>,
    reserved?: RawCall,
  ): Promise<R> => {
    if (reserved === undefined) publisher.checkOpen();
    check(name);
    const call = reserved ?? raw.call([name], kind === "write");
    try {
      const turn = call.turn();
      if (turn !== undefined) {
        await (kind === "open" ? withinPatience(turn) : turn);
        publisher.checkAccount();
      }
      return await work();
    } finally {
      callBack(() => call.end());
    }
  };
  /** Most documents have no companion, and a token then needs no grant for one. Offline, only a stored companion is known. */
  const discardCompanion = async (name: string): Promise<void> => {
    try {
      const isOnline = raw.status().state === "online";
      if (!isOnline && (await guardedAsync(() => raw.inspect(name, false))) === undefined) return;
      const options = { waitForDownload: isOnline, schema: undefined, schemaVersion: undefined };
      const companion = await open(name, options);
      try {
        const content = companion.toJSON();
        if ("proposals" in content || "decisions" in content) await guardedAsync(() => raw.run(name, "discard"));
      } finally {
        await companion.close();
      }
    } catch (error) {
      if (!["FORBIDDEN", "PURGED", "LIMIT_NAME"].includes(asDriftwoodError(error).code)) throw error;
    }
  };
  const isFragment = (name: string): boolean => publisher.currentCatalog.copies.get(name)?.isFragment === true;
  /** Downloads the rest of a document that was edited before its download, so that no call takes those edits for all of it. */
  const complete = (name: string): Promise<unknown> => guardedAsync(() => raw.run(name, "download"));
  const run = (name: string, action: WorkspaceAction, reserved?: RawCall): Promise<boolean> =>
    inTurn(
      name,
      "write",
      async () => {
        if (isFragment(name)) await complete(name);
        const hasChanged = await guardedAsync(() => raw.run(name, action));
        if (action === "discard") {
          await publisher.attachments?.discarded(name);
          await discardCompanion(companionOf(name));
        }
        if (action === "recover" && hasChanged) await publisher.attachments?.recovered(name);
        publisher.publish();
        return hasChanged;
      },
      reserved,
    );
  /** Downloads a document if the use needs that. The driver decides, and rejects if the use must not proceed. */
  const prepare = (name: string, purpose: "read" | "edit" | "create"): Promise<unknown> =>
    downloading(name, async () => {
      if (isFragment(name)) await complete(name);
      return guardedAsync(() => raw.run(name, purpose));
    });
  /** Runs work that may download a document. */
  const downloading = async <R>(name: string, work: () => Promise<R>): Promise<R> => {
    const wasDeleted = catalog.deleted.has(name);
    const result = await work();
    // A deleted document is listed while its content is stored and its deletion is not yet.
    if (wasDeleted && catalog.live.has(name)) publisher.publish();
    return result;
  };
  /** Opens a document, and closes it again if `finish` fails or the account has gone meanwhile. After a `wipe` it would otherwise be stored again. */
  const openChecked = async (name: string, options?: OpenOptions, finish?: () => Promise<void>): Promise<Doc> => {
    const document = await open(name, options);
    try {
      publisher.checkAccount();
      await finish?.();
      return document;
    } catch (error) {
      await document.close();
      throw error;
    }
  };
  const isMember = (name: string): boolean => {
    try {
      check(name);
      return true;
    } catch {
      return false;
    }
  };
  const updateHost: UpdateHost = {
    ...draftHost,
    call: (names) => raw.call(names.filter(isMember), true),
    functions: publisher.functions,
    isLight: (name) =>
      (catalog.copies.get(name)?.bytes ?? 0) <= DRAFT_BYTES_MAX &&
      !catalog.copies.get(name)?.isFragment &&
      !publisher.attachments?.unsent.includes(name),
    async open(name, isFresh, aborted) {
      check(name);
      return openChecked(name, { waitForDownload: false }, async () => {
        await Promise.race([prepare(name, isFresh ? "create" : "edit"), aborted]);
        publisher.checkAccount();
      });
    },
    report: (error) =>
      events.error.size > 0 && !publisher.status.closed ? publisher.error(error) : console.error(error),
    async close(document) {
      await document.close();
      if (!DocumentFace.sessionOf(document as DocumentFace).closed)
        await guardedAsync(() => raw.run(document.name, "store"));
    },
  };
  const reserve: WorkspaceInternals["reserve"] = (edited, deleted) => {
    publisher.checkOpen();
    const [whole, editing] = [updateHost.call([]), updateHost.call(edited)];
    const deleting = new Map(deleted.map((name) => [name, updateHost.call([name])]));
    return {
      update: (edit) =>
        update({ ...updateHost, call: () => editing, checksItself: true }, edited, edit).finally(() =>
          publisher.publish(),
        ),
      delete: (name) => run(name, "delete", deleting.get(name)),
      // A turn could come after that of a reservation which waits for this one.
      restore: (name) => run(name, "restore", updateHost.call([])).then(() => undefined),
      end() {
        for (const call of [editing, ...deleting.values(), whole]) callBack(() => call.end());
      },
    };
  };
  const workspace: Workspace<S, T> = {
    prefix,
    get status() {
      return publisher.currentStatus;
    },
    names: () => catalog.names(),
    deletedNames: () => catalog.deletedNames(),
    has: (name) => catalog.live.has(name),
    isStored(name) {
      const copy = publisher.currentCatalog.copies.get(name);
      return copy === undefined ? !publisher.status.closed && raw.isStored(name) : !copy.isFragment;
    },
    summaries: () => publisher.currentCatalog.summaries() as ReadonlyMap<string, T>,
    revision: (name) => catalog.copies.get(name)?.revision.toString(36),
    read: (name: string, options?: Pick<OpenOptions, "waitForDownload">) =>
      inTurn(name, "read", async () => {
        // `names.map(notes.read)` passes an index.
        if (typeof options !== "number") checkOptions("workspace.read", options, ["waitForDownload"]);
        const waits = checkedFlag(options?.waitForDownload ?? true, "waitForDownload");
        const isListed = catalog.live.has(name) || catalog.deleted.has(name);
        if (waits && (isListed || !claimFreshName(name))) {
          const startMs = performance.now();
          // For an unlisted name, a refusal is an answer.
          await prepare(name, "read").catch((error: unknown) => {
            const isSilent = asDriftwoodError(error).code === "OFFLINE" && performance.now() - startMs > SILENCE_MS;
            if (isListed || isSilent) throw error;
          });
        }
        if (raw.withholds(name)) throw new DriftwoodError("FORBIDDEN", `the token may not read "${name}"`);
        const { unreadable } = raw.status();
        let copy = await guardedAsync(() => raw.inspect(name, true));
        if (copy === undefined && waits && !unreadable && catalog.live.has(name)) {
          // Another tab has just evicted the copy. One zero byte encodes the empty version.
          raw.setStored(name, new Uint8Array(1), false);
          await prepare(name, "read");
          copy = await guardedAsync(() => raw.inspect(name, true));
        }
        if (copy !== undefined) await guardedAsync(async () => raw.checkCopy(name));
        publisher.checkAccount();
        if (copy === undefined && unreadable) throw unreadableError();
        return copy?.[4] as Partial<S> | undefined;
      }),
    open: <D, P>(name: string, options?: OpenOptions<P>) =>
      inTurn(name, "open", async () => {
        checkOptions("workspace.open", options, ["presence", "journal", "view", "waitForDownload"]);
        return (await downloading(name, () => openChecked(name, options))) as unknown as Doc<D, P>;
      }),
    update(names, edit, options) {
      const updating = async (): Promise<UpdateResult> => {
        publisher.checkOpen();
        const result = await update(updateHost, names, edit as (document: unknown, name: string) => void, options);
        publisher.publish();
        return checkedResult(result, options?.signal);
      };
      return reportedUnlessAwaited(updating(), (error) => updateHost.report(error));
    },
    async delete(name, options) {
      checkOptions("workspace.delete", options, ["discard"]);
      await run(name, options?.discard === true ? "discard" : "delete");
    },
    async restore(name) {
      await run(name, "restore");
    },
    async expiredNames() {
      publisher.checkOpen();
      const names = new Set(await guardedAsync(() => raw.expiredNames()));
      return [...names].filter((name) => raw.covers(name) && !catalog.blocked.has(name)).sort();
    },
    recover: (name) => run(name, "recover"),
    async refused() {
      publisher.checkOpen();
      return listRefused((call) => call(raw.client()), undefined, prefix);
    },
    on(event, listener) {
      checkedName(event, Object.keys(events), "the event");
      return events[event].add(listener);
    },
    synced: () => publisher.synced(),
    offline(off, options) {
      publisher.checkOpen();
      checkTransactions();
      raw.setOffline(off, options?.remember ?? false);
      publisher.showSwitch();
    },
    setToken(token) {
      publisher.checkOpen();
      checkTransactions();
      raw.setLogin(parseToken(token));
    },
    close: () => publisher.close(),
  };
  publisher.unwatchRefused = watchRefused(workspace, () => raw.client(), events.refused);
  return { workspace, reserve };
}
