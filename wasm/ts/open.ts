import { attachmentHooks } from "./attachment-hooks.js";
import { checkedCharacters, checkedNamespace, checkedText, checkOptions } from "./check.js";
import { type Login, openWith, type Setup, type Sink } from "./core.js";
import { DocumentFace } from "./document.js";
import { asDriftwoodError, DriftwoodError } from "./error.js";
import { guardedAsync, load, type Locate } from "./load.js";
import { parseToken, requestLogin } from "./login.js";
import { storageSetup } from "./storage/setup.js";
import { warmUpStorage } from "./storage/warm-up.js";
import type { Doc, OpenOptions } from "./types.js";

/** A document that is open in this page, and how many have opened it. */
interface Holding {
  readonly name: string;
  readonly database: string;
  /** The namespace, relays and storage, as JSON. Together with `identity` it selects the connection. */
  readonly route: string;
  identity: string;
  readonly document: Promise<DocumentFace>;
  holders: number;
  ending?: Promise<void>;
}

/** A `destroy` in progress, or a `wipe` if it has no name. */
interface Removal {
  readonly database: string;
  readonly name: string | undefined;
  readonly done: Promise<void>;
}

/** The keys of {@link OpenOptions}. */
export const OPTIONS = ["relay", "token", "namespace", "presence", "storage", "journal", "wasm"];

/** The open documents, by name. */
const holdings = new Map<string, readonly Holding[]>();
const removals = new Set<Removal>();

/** Identifies the documents that one `wipe` covers. */
const databaseOf = ({ namespace, adapter }: Setup): string => JSON.stringify([namespace, adapter]);

const allHoldings = (): Holding[] => [...holdings.values()].flat();

/** Opens a document; see `open` in the package's entry. */
export async function openAt(locate: Locate, name: string, given?: OpenOptions): Promise<Doc> {
  checkedCharacters(name, "the document name");
  checkOptions("open", given, OPTIONS);
  const options = given ?? {};
  const relays = relayAddresses(options.relay);
  const namespace = checkedNamespace(options.namespace);
  const storage = storageSetup(options.storage);
  warmUpStorage(storage);
  const { token } = options;
  let login: Login | undefined;
  let tokenError: DriftwoodError | undefined;
  if (typeof token === "function") {
    const requested = requestLogin(token).catch((error: unknown) => void (tokenError = asDriftwoodError(error)));
    [login] = await Promise.all([requested, load(locate, options.wasm)]);
  } else if (token !== undefined) {
    login = parseToken(token);
  }

  const [route, identity] = [JSON.stringify([namespace, relays, storage]), login?.identity ?? ""];
  const database = databaseOf({ namespace, ...storage });
  const held = () => holdings.get(name)?.find((other) => other.route === route && other.identity === identity);
  const removal = () => [...removals].find((other) => other.database === database && (other.name ?? name) === name);
  // It is being closed or deleted: what is stored last must be there before it is read again.
  for (let busy; (busy = held()?.ending ?? removal()?.done) !== undefined;) await busy.catch(() => undefined);
  const shared = held();
  const holding: Holding = shared ?? {
    name, database, route, identity, holders: 0,
    document: load(locate, options.wasm).then(() => begin(holding, { namespace, relays, login, ...storage })),
  };
  if (shared === undefined) holdings.set(name, [...(holdings.get(name) ?? []), holding]);
  // In the task that called: who closes it right after is not the last.
  holding.holders += 1;
  try {
    const document = await holding.document;
    if (shared !== undefined && login?.identity === holding.identity) document.offerLogin(login);
    if (typeof token === "function") document.useTokenProvider(token);
    if (attachmentHooks.forDocument) await document.loadAttachments();
    if (options.journal === true) await document.keepJournal();
    if (options.presence !== undefined) document.presence.set(options.presence);
    if (tokenError !== undefined) setTimeout((error) => document.report(error), 0, tokenError);
    return document;
  } catch (error) {
    // Others may have it open; but what could not be opened nobody has.
    await release(holding).catch(() => undefined);
    throw error;
  }
}

async function begin(holding: Holding, setup: Setup): Promise<DocumentFace> {
  const early: Parameters<Sink["tell"]>[] = [];
  // It would be offline for ever, and nobody knew why.
  if (setup.relays?.length && typeof WebSocket === "undefined") {
    early.push([4, "NO_WEBSOCKET", "globalThis.WebSocket is missing; use Node 22 or later, or assign the WebSocket of the ws package"]);
  }
  holding.identity = setup.login?.identity ?? "";
  let document: DocumentFace | undefined;
  let open: Holding | undefined = holding;
  const sink: Sink = {
    tell(...news) {
      if (news[0] === 9) return rename(open, news[1] as string);
      if (news[0] === 7) void closeForAll(open).catch(() => undefined);
      if (document === undefined) early.push(news);
      else document.hear(...news);
    },
    // Nothing was described yet as long as the document is not there.
    changed(handle) { document?.changed(handle); },
    // What comes while it is opened is told afterwards.
    listens: () => document?.listens ?? 2,
  };
  const { name } = holding;
  const raw = await guardedAsync(() => openWith(name, setup, sink));
  // The module holds the sink for as long as somebody holds the document: one that led back to it would keep both for ever.
  const ended = () => { document = open = undefined; };
  return (document = new DocumentFace(name, raw, early, () => release(open), ended, setup.adapter !== undefined));
}

/** A connection has a token with another identity. Opening one of its documents with that token gives the same `Doc`. */
function rename(holding: Holding | undefined, identity: string): void {
  if (holding === undefined || holding.identity === identity) return;
  const connected = allHoldings().filter((other) => other.route === holding.route && other.identity === holding.identity);
  for (const other of connected) other.identity = identity;
}

async function release(holding: Holding | undefined): Promise<void> {
  if (holding === undefined) return;
  holding.holders -= 1;
  if (holding.holders <= 0) await closeForAll(holding);
}

async function closeForAll(holding: Holding | undefined): Promise<void> {
  if (holding === undefined) return;
  holding.ending ??= holding.document.then((document) => document.end()).finally(() => {
    const others = holdings.get(holding.name)?.filter((other) => other !== holding) ?? [];
    if (others.length > 0) holdings.set(holding.name, others);
    else holdings.delete(holding.name);
  });
  await holding.ending;
}

/** Closes one document of a namespace, or all of them, and runs `remove`. Calls of `open` wait until it has finished. */
export async function whileRemoving(setup: Setup, name: string | undefined, remove: () => Promise<void>): Promise<void> {
  const database = databaseOf(setup);
  const open = allHoldings().filter((holding) => holding.database === database && holding.name === (name ?? holding.name));
  const done: Promise<void> = Promise.allSettled(open.map(closeForAll)).then(remove).finally(() => removals.delete(removal));
  const removal: Removal = { database, name, done };
  removals.add(removal);
  await done;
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
  let url: URL;
  try {
    url = new URL(checkedText(address, "relay"));
  } catch (error) {
    throw new DriftwoodError("INVALID_ARGUMENT", `"${String(address)}" is not a valid relay URL`, { cause: error });
  }
  url.protocol = url.protocol.replace("http", "ws");
  if (url.protocol !== "ws:" && url.protocol !== "wss:") {
    throw new DriftwoodError("INVALID_ARGUMENT", "the relay URL must begin with ws:// or wss://");
  }
  if (url.pathname === "/") url.pathname = "/sync";
  url.hash = "";
  return url.href;
}
