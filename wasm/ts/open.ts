import { attachmentHooks } from "./attachment-hooks.js";
import { checkedCharacters, checkedFlag, checkedFunction, checkedNamespace, checkedText, checkOptions } from "./check.js";
import { type Login, openWith, type RawDocument, type Setup, type Sink } from "./core.js";
import { DocumentFace } from "./document.js";
import { prepareEncryption } from "./encryption-hooks.js";
import { asDriftwoodError, DriftwoodError } from "./error.js";
import { guardedAsync, load, type Locate, startEarly } from "./load.js";
import { firstLogin, fixedLogin, parseToken, verification } from "./login.js";
import { claimFreshName } from "./random-id.js";
import { relayKey } from "./relay-url.js";
import { isRemovedWith } from "./reserved-names.js";
import { prepareSchema } from "./schema-hooks.js";
import type { SchemaOptions } from "./schema-types.js";
import { storageSetup } from "./storage/setup.js";
import { checkSound } from "./trap.js";
import type { Doc, OpenOptions } from "./types.js";
import { beginWipe, WipeWatch } from "./wipe-watch.js";
import { newScope } from "./workerd.js";

/** A document that is open in this page, and how many have opened it. */
interface Holding {
  readonly name: string;
  readonly database: string;
  /** The namespace, relays, storage and scope, as JSON. Together with `identity` it selects the connection. */
  readonly route: string;
  /** The identity of the connection's token. It is `undefined` until a namespace's token function has returned one. */
  identity: string | undefined;
  /** The token function, if the document was opened before that function had returned a token. */
  readonly unanswered: object | undefined;
  /** See {@link Opener.token}. */
  readonly token?: Opener["token"];
  isOpen?: true;
  document: Promise<DocumentFace>;
  holders: number;
  ending?: Promise<void>;
}

/** A `destroy` in progress, or a `wipe` if it has no name. */
interface Removal {
  readonly database: string;
  readonly name: string | undefined;
  readonly done: Promise<void>;
  /** Whether it is a `wipe` that still waits for uploads and for the calls of workspaces, which must be able to open documents. */
  awaitsCalls: boolean;
}

/** The workspace through which a document is opened. */
interface Opener extends Pick<Setup, "provider" | "scope"> {
  /** Throws if a `wipe` or another user has ended the workspace. */
  readonly checkAccount: () => void;
  /** The token of the workspace's connection, which `setToken` can replace until the module begins to open the document. */
  readonly token?: (() => string | undefined) | undefined;
}

/** The keys of {@link OpenOptions} and {@link SchemaOptions}. */
export const OPTIONS = ["relay", "token", "namespace", "presence", "storage", "journal", "view", "wasm", "schema", "schemaVersion", "vault", "plain", "newRelay", "storeFirst", "waitForDownload"];

/** The open documents, by name. */
const holdings = new Map<string, readonly Holding[]>();
const removals = new Set<Removal>();

/** The number of holdings for each value of {@link Holding.unanswered}. */
const unanswered = new Map<object, number>();
/**
 * Each unanswered token function gets its own connection, because its grants are unknown. This limit protects an app that creates
 * a function for each of many documents: further calls of `open` wait for their token.
 */
const UNANSWERED_MAX = 8;

/** Identifies the documents that one `wipe` covers. */
const databaseOf = ({ namespace, adapter }: Setup): string => JSON.stringify([namespace, adapter]);

const routeOf = ({ namespace, relays, adapter, memory, scope }: Setup): string => JSON.stringify([namespace, relays, adapter, memory, scope]);

const allHoldings = (): Holding[] => [...holdings.values()].flat();

/** Opens a document; see `open` in the package's entry. A workspace passes its own token function and scope. */
export async function openAt(locate: Locate, name: string, given?: OpenOptions & SchemaOptions, workspace?: Opener): Promise<Doc> {
  checkedCharacters(name, "the document name");
  checkOptions("open", given, OPTIONS);
  const options = given ?? {};
  // A workspace notices a wipe itself.
  const watch = workspace ? undefined : watchWipes(options);
  try {
    return await openChecked(locate, name, options, workspace, watch);
  } finally {
    watch?.end();
  }
}

export const watchWipes = ({ namespace, storage }: Pick<OpenOptions, "namespace" | "storage">): WipeWatch =>
  new WipeWatch(databaseOf({ namespace: checkedNamespace(namespace), ...storageSetup(storage) }));

async function openChecked(locate: Locate, name: string, options: OpenOptions & SchemaOptions, workspace: Opener | undefined, watch: WipeWatch | undefined): Promise<Doc> {
  const checkAccount = (): void => (workspace ? workspace.checkAccount() : watch?.check());
  const inherited = workspace?.provider;
  const storesFirst = checkedFlag(options.storeFirst ?? false, "storeFirst");
  const isFresh = claimFreshName(name);
  const waits = checkedFlag(options.waitForDownload ?? true, "waitForDownload") && !isFresh;
  const newRelay = checkedFlag(options.newRelay ?? false, "newRelay");
  const configure = prepareEncryption(name, options, workspace ? "member" : "document");
  const schema = prepareSchema(options);
  const relays = relayAddresses(options.relay);
  const namespace = checkedNamespace(options.namespace);
  const storage = storageSetup(options.storage);
  const scope = workspace?.scope ?? newScope(relays);
  const { token, view = false } = options;
  if (typeof view !== "boolean") checkedFunction(view, "view, unless it is true or false,");
  startEarly({ namespace, relays, ...storage }, token);
  const first = typeof token === "function" ? await firstLogin(token, namespace, load(locate, options.wasm)) : fixedLogin(token);
  let { login, provider = inherited, lateLogin } = first;
  if (login === undefined && provider !== inherited && unanswered.size >= UNANSWERED_MAX && !unanswered.has(provider!)) {
    [login, provider, lateLogin] = [await lateLogin, undefined, undefined];
  }
  // A workspace passes its connection's token.
  const verifying = workspace ? undefined : verification.verify?.({ namespace, relays, login, ...storage }, () => load(locate, options.wasm));
  if (verifying) await verifying;
  const flags = { newRelay, hasTokenFailed: first.hasTokenFailed, verifiesLogins: verification.verify !== undefined };

  const [route, identity] = [routeOf({ namespace, relays, scope, ...storage }), login?.identity ?? (provider === undefined ? "" : undefined)];
  const database = databaseOf({ namespace, ...storage });
  const held = () => {
    const routed = holdings.get(name)?.filter((other) => other.route === route);
    const isSibling = (other: Holding): boolean => !other.isOpen && other.token !== undefined && other.token === workspace?.token;
    return routed?.find((other) => other.identity === identity || isSibling(other)) ?? routed?.find((other) => mayMatch(other.identity, identity));
  };
  const latestLogin = (): Login | undefined => {
    const latest = workspace?.token?.();
    return latest === undefined || latest === token ? login : fixedLogin(latest).login;
  };
  const removal = () => [...removals].find((other) => other.database === database && isRemovedWith(other.name, name) && !(workspace && other.awaitsCalls));
  // It is being closed or deleted: what is stored last must be there before it is read again.
  for (let busy; (busy = held()?.ending ?? removal()?.done) !== undefined;) await busy.catch(() => undefined);
  checkAccount();
  const shared = held();
  const holding: Holding = shared ?? {
    name, database, route, identity, holders: 0, unanswered: login === undefined ? provider : undefined, token: workspace?.token,
    document: load(locate, options.wasm).then(() => (watch?.check(), begin(holding, { namespace, relays, login: latestLogin(), provider, lateLogin, scope, configure, ...flags, ...storage }))),
  };
  if (shared === undefined) {
    holdings.set(name, [...(holdings.get(name) ?? []), holding]);
    countUnanswered(holding, 1);
  }
  // In the task that called: who closes it right after is not the last.
  holding.holders += 1;
  try {
    const document = await holding.document;
    checkSound();
    try {
      checkAccount();
    } catch (error) {
      // Reading the copy has revealed a wipe. The relay's answer must not store the document again.
      if (holding.holders === 1 && asDriftwoodError(error).code === "DESTROYED") DocumentFace.sessionOf(document).isDestroyed = true;
      throw error;
    }
    DocumentFace.sessionOf(document).opening ??= [locate, options, { provider, scope }];
    const access = holding.ending ? undefined : DocumentFace.sessionOf(document).askState((raw) => raw.checkAccess());
    if (access !== undefined) await guardedAsync(() => access);
    if (storesFirst) DocumentFace.sessionOf(document).ask((raw) => raw.client().storeFirst());
    if (newRelay && shared !== undefined) DocumentFace.sessionOf(document).ask((raw) => raw.client().allowNewRelay());
    if (shared !== undefined && options.vault !== undefined) {
      const session = DocumentFace.sessionOf(document);
      if (!session.isEncrypted) throw new DriftwoodError("INVALID_ARGUMENT", `"${name}" is open with { plain: true }; import its content under a new name to encrypt it`);
      configure?.(session.raw.client());
    }
    const signIn = (offered: Login | undefined): void => {
      if (holding.ending !== undefined || (holding.identity !== undefined && holding.identity !== (offered?.identity ?? ""))) return;
      if (offered !== undefined) document.offerLogin(offered);
      if (typeof token === "function") document.useTokenProvider(token);
    };
    // A document that is already open keeps its token and token function, unless this call's token has the same grants.
    if (shared === undefined && typeof token === "function") document.useTokenProvider(token);
    else if (shared !== undefined && lateLogin === undefined) signIn(login);
    else void lateLogin?.then(signIn).catch((error: unknown) => document.report(asDriftwoodError(error)));
    if (attachmentHooks.forDocument) await document.loadAttachments();
    if (options.journal === true) await document.keepJournal();
    schema?.attach(document);
    if (view && storage.adapter === undefined) document.keepView(() => (view === true ? document.toJSON() : view(document)));
    if (options.presence !== undefined) document.presence.set(options.presence);
    void first.failure?.then((error) => error && setTimeout(() => holding.ending ?? document.report(error)));
    const download = waits && !holding.ending ? DocumentFace.sessionOf(document).askState((raw) => raw.download()) : undefined;
    if (download !== undefined) await guardedAsync(() => download);
    document.opened();
    return document;
  } catch (error) {
    // Others may have it open; but what could not be opened nobody has.
    await release(holding).catch(() => undefined);
    throw error;
  }
}

/** Whether two tokens may turn out to be equivalent, because one is not known yet. An empty identity stands for no token. */
const mayMatch = (a: string | undefined, b: string | undefined): boolean => a !== "" && b !== "" && (a === undefined || b === undefined);

function countUnanswered({ unanswered: provider }: Holding, change: number): void {
  if (provider === undefined) return;
  const count = (unanswered.get(provider) ?? 0) + change;
  if (count > 0) unanswered.set(provider, count);
  else unanswered.delete(provider);
}

async function begin(holding: Holding, setup: Setup): Promise<DocumentFace> {
  const early: Parameters<Sink["tell"]>[] = [];
  // It would be offline for ever, and nobody knew why.
  if (setup.relays?.length && typeof WebSocket === "undefined") {
    early.push(["error", "NO_WEBSOCKET", "globalThis.WebSocket is missing; assign an implementation to it, or omit the relay"]);
  }
  if (holding.identity !== undefined) holding.identity = setup.login?.identity ?? "";
  const { sink, faceOf } = sinkOf(holding, early);
  const raw = await guardedAsync(() => openWith(holding.name, setup, sink));
  // The connection may already have had a token, or have received one meanwhile.
  const token = holding.identity === undefined ? raw.client().info()?.token : undefined;
  if (token !== undefined) holding.identity = parseToken(token).identity;
  return faceOf(raw, setup);
}

/** The receiver of a document's events, and the function that builds the document once the module has loaded it. */
function sinkOf(holding: Holding, early: Parameters<Sink["tell"]>[]): { sink: Sink; faceOf: (raw: RawDocument, setup: Setup) => DocumentFace } {
  let document: DocumentFace | undefined;
  let open: Holding | undefined = holding;
  const sink: Sink = {
    tell(event, a, b) {
      if (event === "identity") return rename(open, a as string);
      if (event === "evicted") void closeForAll(open).catch(() => undefined);
      if (document === undefined) early.push([event, a, b]);
      else document.hear(event, a, b);
    },
    // Nothing was described yet as long as the document is not there.
    changed(handle) { document?.changed(handle); },
    // What comes while it is opened is told afterwards.
    listens: () => document?.listens ?? 2,
  };
  // The module holds the sink for as long as somebody holds the document: one that led back to it would keep both for ever.
  const ended = () => { document = open = undefined; };
  const faceOf = (raw: RawDocument, { adapter }: Setup): DocumentFace => {
    const self = open as Holding;
    self.isOpen = true;
    return (document = new DocumentFace(self.name, raw, early, () => release(open), ended, adapter !== undefined));
  };
  return { sink, faceOf };
}

/** A document that a workspace edits without opening it. Calls of `open` share it from {@link load} until it is dropped or closed. */
export interface Draft {
  readonly sink: Sink;
  load(raw: RawDocument): DocumentFace;
  /** Forgets the draft, unless another call is opening or closing it. Returns whether it did. */
  drop(): boolean;
}

/** Returns a function that begins a draft, unless the document is open or being removed. `identity` is that of the connection's token. */
export function drafts(setup: Setup): (name: string, identity: string | undefined) => Draft | undefined {
  const [database, route] = [databaseOf(setup), routeOf(setup)];
  return (name, identity) => {
    if (holdings.get(name)?.some((other) => other.database === database) || removals.size > 0) return undefined;
    const holding = { name, database, route, identity, holders: 1, unanswered: undefined } as Holding;
    const { sink, faceOf } = sinkOf(holding, []);
    return {
      sink,
      load(raw) {
        const document = faceOf(raw, setup);
        holding.document = Promise.resolve(document);
        holdings.set(name, [...(holdings.get(name) ?? []), holding]);
        return document;
      },
      drop() {
        const isAlone = holding.holders === 1 && holding.ending === undefined;
        if (isAlone) forget(holding);
        return isAlone;
      },
    };
  };
}

/** A connection has a token with another identity. Opening one of its documents with that token gives the same `Doc`. */
function rename(holding: Holding | undefined, identity: string): void {
  if (holding === undefined || holding.identity === identity) return;
  // An open document is told by its own connection. One that is still loading is not, and an unknown identity is read once it has loaded.
  const isLoading = (other: Holding) => !other.isOpen && other.route === holding.route && other.identity === holding.identity;
  if (holding.identity !== undefined) for (const other of allHoldings().filter(isLoading)) other.identity = identity;
  holding.identity = identity;
}

async function release(holding: Holding | undefined): Promise<void> {
  if (holding === undefined) return;
  holding.holders -= 1;
  if (holding.holders <= 0) await closeForAll(holding);
}

async function closeForAll(holding: Holding | undefined): Promise<void> {
  if (holding === undefined) return;
  holding.ending ??= holding.document.then((document) => document.end()).finally(() => forget(holding));
  await holding.ending;
}

function forget(holding: Holding): void {
  countUnanswered(holding, -1);
  const others = holdings.get(holding.name)?.filter((other) => other !== holding) ?? [];
  if (others.length > 0) holdings.set(holding.name, others);
  else holdings.delete(holding.name);
}

/** Closes one document of a namespace, or all of them, and runs `remove`, unless `check` rejects. Calls of `open` wait until it has finished. */
export async function whileRemoving(setup: Setup, name: string | undefined, check: Promise<void> | undefined, remove: () => Promise<void>): Promise<void> {
  const database = databaseOf(setup);
  const onRemoved = name === undefined ? beginWipe(database) : undefined;
  const closeAndRemove = (): Promise<void> => {
    const open = allHoldings().filter((holding) => holding.database === database && isRemovedWith(name, holding.name));
    for (const { document } of open) document.then((it) => { DocumentFace.sessionOf(it).isDestroyed = true; }, () => undefined);
    return Promise.allSettled(open.map(closeForAll)).then(remove).then(onRemoved);
  };
  const afterCheck = (): Promise<void> => {
    removal.awaitsCalls = false;
    return closeAndRemove();
  };
  const done: Promise<void> = (check?.then(afterCheck) ?? closeAndRemove()).finally(() => removals.delete(removal));
  const removal: Removal = { database, name, done, awaitsCalls: name === undefined && check !== undefined };
  removals.add(removal);
  await done;
}

/** The open documents of a namespace, each once for every call of `close` that it needs. */
export function heldDocuments(setup: Setup): Promise<Doc[]> {
  const open = allHoldings().filter(({ database, isOpen, ending }) => database === databaseOf(setup) && isOpen && !ending);
  return Promise.all(open.flatMap(({ document, holders }) => Array.from({ length: holders }, () => document)));
}

/** Waits for the calls of `destroy` and `wipe` that are running in a namespace. */
export async function afterRemovals(setup: Setup): Promise<void> {
  await Promise.allSettled([...removals].filter((removal) => removal.database === databaseOf(setup)).map(({ done }) => done));
}

/** Relay addresses in one form and order: who names the same relays shares their connections. */
export function relayAddresses(relay: OpenOptions["relay"]): string[] {
  return [...new Set([relay ?? []].flat().map(relayAddress))].sort();
}

function relayAddress(address: unknown): string {
  const text = checkedText(address, "relay");
  try {
    return relayKey(text);
  } catch {
    // The module's parser refuses it, with the message that all clients share.
    return text;
  }
}
