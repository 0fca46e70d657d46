/** The client of the relay's history routes. */
import { checkedCharacters, checkOptions } from "../check.js";
import { DocumentFace } from "../document.js";
import { DriftwoodError } from "../error.js";
import { isHiddenRoot } from "../hidden-roots.js";
import { ContainerNode } from "../node.js";
import { opaque } from "../opaque.js";
import { type Call, readBody } from "../relay-http.js";
import type { Session } from "../session.js";
import { TextNode } from "../text.js";
import type { DocText, Write } from "../types.js";
import { type Authors, blameText } from "./blame.js";
import { HistoryLink } from "./link.js";
import { decodeVersion, PastSession } from "./past-doc.js";
import { untag } from "./tagged.js";
import type {
  AuthorRange,
  History,
  ListOptions,
  PastDoc,
  RequestOptions,
  RestoreOptions,
  Version,
  VersionChange,
} from "./types.js";

const LIMIT_MAX = 3_000;

interface RestoreRequest {
  readonly path: string;
  /** The handles of the containers to restore. It is empty for the whole document. */
  readonly only: Uint32Array;
  readonly signal: AbortSignal | undefined;
}

const clients = new WeakMap<DocumentFace, HistoryClient>();

export function historyOf(doc: unknown): HistoryClient {
  if (!(doc instanceof DocumentFace))
    throw new DriftwoodError("INVALID_ARGUMENT", "history needs an open document; await open() first");
  if (!clients.has(doc)) clients.set(doc, new HistoryClient(doc));
  return clients.get(doc)!;
}

export class HistoryClient implements History {
  readonly #doc: DocumentFace;
  readonly #session: Session;
  readonly #link: HistoryLink;
  #restoring: Promise<void> = Promise.resolve();

  constructor(doc: DocumentFace) {
    this.#doc = doc;
    this.#session = DocumentFace.sessionOf(doc);
    this.#link = new HistoryLink(this.#session, doc.name);
  }

  async list(options?: ListOptions): Promise<readonly Version[]> {
    const signal = signalOf("list", options, "limit", "before");
    const { limit, before } = options ?? {};
    if (limit !== undefined && !(Number.isInteger(limit) && limit >= 1 && limit <= LIMIT_MAX)) {
      throw new DriftwoodError("INVALID_ARGUMENT", `limit must be an integer from 1 to ${LIMIT_MAX}`);
    }
    const query = {
      ...(limit !== undefined && { limit: String(limit) }),
      ...(before !== undefined && { before: checkedId(before) }),
    };
    if (before === undefined) await this.#link.flush(signal);
    const { versions } = await this.#json<{ versions: unknown }>({ query, signal });
    return untag(versions) as readonly Version[];
  }

  async read(id: string, options?: RequestOptions): Promise<PastDoc> {
    return decodeVersion(await this.#state(checkedId(id), signalOf("read", options)), this.#doc, this.#session);
  }

  async diff(from: string | undefined, to: string, options?: RequestOptions): Promise<readonly VersionChange[]> {
    const query = {
      ...(from !== undefined && { from: checkedId(from) }),
      to: checkedId(to),
      values: "tagged",
      unit: "utf16",
    };
    const { changes } = await this.#json<{ changes: unknown }>({
      path: "/diff",
      query,
      signal: signalOf("diff", options),
    });
    return untag(
      (changes as VersionChange[]).filter((change) => !isHiddenRoot(change.path[0] ?? ("key" in change && change.key))),
    ) as readonly VersionChange[];
  }

  async restore(id: string, options?: RestoreOptions): Promise<Write> {
    const [session, signal] = [this.#session, signalOf("restore", options, "only")];
    const request = { path: `/versions/${checkedId(id)}/restore`, only: handlesOf(options?.only, session), signal };
    // The module prepares one restore at a time.
    const restored = this.#restoring.then(async () => {
      while (!(await this.#tryRestore(id, request)));
    });
    this.#restoring = restored.catch(() => undefined);
    await restored;
    const version = this.#doc.version();
    return Object.freeze<Write>({ saved: (level = "local") => session.saving.version(version, level) });
  }

  /** Returns false if an erasure has changed the version, or the document has merged another restore that came first. */
  async #tryRestore(id: string, { path, only, signal }: RestoreRequest): Promise<boolean> {
    const [doc, session, link] = [this.#doc, this.#session, this.#link];
    // Content that was just erased here must have left the version.
    await link.flush(signal);
    const state = await this.#state(id, signal);
    // A document that is still downloading would get the version's content twice.
    if (!doc.status.synced) await link.whileOnline(() => doc.synced(), signal);
    await link.until(() => session.demand((raw) => raw.includesState(state)), signal);
    // The relay would refuse the edit, and it would then block the document's uploads.
    if (doc.status.access === "read")
      throw new DriftwoodError(
        "HISTORY_FORBIDDEN",
        "restoring a version needs the write right, and this token may only read",
      );
    session.guard?.checkReversal(() =>
      session.demand((raw) => raw.prepareRestore(state, only) && raw.endRestore(true)),
    );
    // Edits that arrive from now on are concurrent with the restore, and so survive it.
    const body = session.demand((raw) => raw.prepareRestore(state, only));
    let applies = false;
    try {
      // Listing ends the current version, so that the content which the restore replaces stays in the history.
      await link.whileOnline(() => doc.saved("relay"), signal);
      const { admitsRestores } = await this.#json<{ admitsRestores?: boolean }>({ query: { limit: "1" }, signal });
      const isOvertaken = (): boolean => session.demand((raw) => raw.isRestoreOvertaken());
      if (body === undefined) return true;
      if (isOvertaken()) return false;
      const checksum = checksumOf(state);
      applies =
        admitsRestores !== true || (await this.#admit({ method: "PUT", path, query: { checksum }, body, signal }));
      if (!applies && checksumOf(await this.#state(id, signal)) === checksum) await link.until(isOvertaken, signal);
      return applies;
    } finally {
      if (!session.closed) {
        session.demand((raw) => raw.endRestore(applies));
        session.settle();
      }
    }
  }

  /** Asks the relay to store a restore. Returns false if another one or an erasure came first. */
  async #admit(call: Call<unknown> & { body: Uint8Array }): Promise<boolean> {
    try {
      await this.#json(call);
      // In a mesh, an upload that overtakes the keeper's copy would make the author look doubtful. If that copy does not arrive, the
      // caller applies its own.
      await this.#link
        .until(() => this.#session.demand((raw) => raw.includesState(call.body)), call.signal)
        .catch(() => undefined);
    } catch (error) {
      const code = error instanceof DriftwoodError ? error.code : undefined;
      if (code === "RESTORE_OVERTAKEN") return false;
      // An older relay in front of the keeper, or a proxy, does not take the request. The edit then syncs like any other.
      if (code !== "BAD_REQUEST" && code !== "HISTORY_UNSUPPORTED") throw error;
    }
    return true;
  }

  async name(label: string | null, id?: string, options?: RequestOptions): Promise<Version> {
    const signal = signalOf("name", options);
    const body = JSON.stringify({ label: label === null ? null : checkedCharacters(label, "the label") });
    const path = `/versions/${id === undefined ? "now" : checkedId(id)}/name`;
    if (id === undefined) await this.#link.whileOnline(() => this.#doc.saved("relay"), signal);
    return untag(
      await this.#json({ method: "PUT", path, headers: { "content-type": "application/json" }, body, signal }),
    ) as Version;
  }

  async blame(text: DocText, options?: RequestOptions): Promise<readonly AuthorRange[]> {
    return blameText(text as TextNode, await this.authors(text, signalOf("blame", options)));
  }

  /** The relay's record of authors, recent enough to cover `text`. */
  async authors(text: DocText, signal: AbortSignal | undefined): Promise<Authors> {
    const session = text instanceof TextNode ? text.session : undefined;
    if ((session instanceof PastSession ? session.present : session) !== this.#session) {
      throw new DriftwoodError("INVALID_ARGUMENT", "blame takes a text of this document, or of one of its versions");
    }
    if (session === this.#session) await this.#link.flush(signal);
    return (await this.#json<{ replicas: Authors }>({ path: "/authors", signal })).replicas;
  }

  async forget(options: { readonly before: string } & RequestOptions): Promise<number> {
    const signal = signalOf("forget", options, "before");
    return (
      await this.#json<{ dropped: number }>({ method: "DELETE", query: { before: checkedId(options?.before) }, signal })
    ).dropped;
  }

  #state(id: string, signal: AbortSignal | undefined): Promise<Uint8Array> {
    return this.#link.request({ path: `/versions/${id}`, query: { format: "binary" }, signal, parse: readBody });
  }

  /** A large diff may take longer than the timeout, so the body is read in chunks. */
  #json<T>(call: Call<T>): Promise<T> {
    return this.#link.request({
      ...call,
      parse: async (...response) => JSON.parse(new TextDecoder().decode(await readBody(...response))) as T,
    });
  }
}

opaque(HistoryClient);

/** Checks a call's options, and returns their signal. */
function signalOf(caller: string, options: RequestOptions | undefined, ...others: string[]): AbortSignal | undefined {
  const names = [...others, "signal"];
  if (options !== undefined && typeof options !== "object")
    throw new DriftwoodError("INVALID_ARGUMENT", `the options of ${caller} must be an object: { ${names.join(", ")} }`);
  checkOptions(caller, options, names);
  return options?.signal;
}

function handlesOf(only: RestoreOptions["only"], session: Session): Uint32Array {
  const containers: unknown[] = only === undefined ? [] : [only].flat();
  const isOwn = (container: unknown): container is ContainerNode =>
    container instanceof ContainerNode && container.session === session;
  if (containers.every(isOwn) && (only === undefined || containers.length > 0))
    return Uint32Array.from(containers, ({ handle }) => handle);
  throw new DriftwoodError(
    "INVALID_ARGUMENT",
    'only must be one or more containers of this document, such as doc.text("body")',
  );
}

/** The 32-bit FNV-1a hash, by which the relay recognizes a state from before an erasure. */
function checksumOf(state: Uint8Array): string {
  return String(state.reduce((hash, byte) => Math.imul(hash ^ byte, 0x01000193), 0x811c9dc5) >>> 0);
}

function checkedId(id: unknown): string {
  if (typeof id === "string" && /^[\w-]+$/.test(id)) return id;
  throw new DriftwoodError(
    "INVALID_ARGUMENT",
    "expected a version ID; pass the id of a version that list() or name() returned",
  );
}
