/** A device of a test: a namespace in a folder of its own, with the client's offline switch as its network. */
import { checkedFlag } from "../check.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { fileStorage } from "../file-storage.js";
import { open, workspace } from "../index.node.js";
import { heldDocuments } from "../open.js";
import { randomId } from "../random-id.js";
import type { SchemaOptions } from "../schema-types.js";
import { storageSetup } from "../storage/setup.js";
import type { StorageAdapter } from "../storage/types.js";
import type { Doc, DocSnapshot, OpenOptions, Status } from "../types.js";
import type { Workspace, WorkspaceOptions } from "../workspace/types.js";
import type { Signer } from "./signer.js";
import type { Claims, TestDevice } from "./types.js";

/** A client ends within milliseconds of its last document. */
const SHUTDOWN_TIMEOUT_MS = 30_000;

/** A document or a workspace. Either controls the connection of the whole device. */
type Handle = Pick<Doc, "offline" | "setToken"> & { readonly status: Pick<Status, "switchedOff"> };

export class Device implements TestDevice {
  readonly options: TestDevice["options"];
  readonly #signer: Signer;
  #claims: Claims;
  #isOffline = false;
  #isClosed = false;
  /** What {@link open} and {@link workspace} have returned since the last restart. Some may be closed. */
  #handles: Handle[] = [];
  readonly #openings = new Set<Promise<unknown>>();
  /** The end of the restarts and of the changes to the connection that are in progress. */
  #ready: Promise<void> = Promise.resolve();
  #unfinished = 0;
  /** Each resolves when one of the client's connections to the storage has closed. */
  readonly #storageUses = new Set<Promise<void>>();

  constructor(relay: string, folder: string, signer: Signer, claims: Claims) {
    [this.#signer, this.#claims] = [signer, claims];
    const storage = this.#watched(fileStorage(folder));
    this.options = Object.freeze({ relay, storage, namespace: claims.sub, token: () => signer.sign(this.#claims) });
  }

  get user(): string {
    return this.#claims.sub;
  }

  open<S = DocSnapshot, P = unknown>(
    name: string,
    options?: OpenOptions<NoInfer<P>> & SchemaOptions<S>,
  ): Promise<Doc<S, P>> {
    return this.#track(() => open<S, P>(name, { ...options, ...this.options }));
  }

  workspace<S = DocSnapshot, T = never>(
    prefix: string,
    options?: WorkspaceOptions<S, T> & SchemaOptions<S>,
  ): Promise<Workspace<S, T>> {
    return this.#track(() => workspace<S, T>(prefix, { ...options, ...this.options }));
  }

  offline(off: boolean): void {
    this.#checkOpen();
    this.#isOffline = checkedFlag(off, "the argument of offline");
    this.#onConnection((connection) => connection.offline(off));
  }

  setClaims(claims: Partial<Claims>): void {
    this.#checkOpen();
    if ((claims.sub ?? this.user) !== this.user)
      throw new DriftwoodError("INVALID_ARGUMENT", `this is a device of ${this.user}; add another for ${claims.sub}`);
    this.#claims = { ...claims, sub: this.user };
    this.#onConnection((connection) => connection.setToken(this.#signer.sign(this.#claims)));
  }

  async restart(): Promise<void> {
    this.#checkOpen();
    const wasOffline = this.#isOffline;
    await this.#quit(() => (wasOffline ? undefined : this.#withConnection((connection) => connection.offline(false))));
  }

  /** Skips the client's backoff. */
  reconnect(): void {
    if (this.#isOffline) return;
    this.#onConnection((connection) => {
      if (connection.status.switchedOff) return;
      connection.offline(true);
      connection.offline(false);
    });
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.#quit();
  }

  /** What is open, or `undefined` if the test or the app has switched the device off. */
  async whileOnline(): Promise<{ documents: Doc[]; workspaces: Workspace[] } | undefined> {
    await Promise.all([this.#ready, Promise.allSettled(this.#openings)]);
    const [documents, workspaces] = [[...new Set(await this.#documents())], this.#workspaces()];
    const isOffline = [...documents, ...workspaces][0]?.status.switchedOff ?? this.#isOffline;
    return isOffline ? undefined : { documents, workspaces };
  }

  #checkOpen(): void {
    if (this.#isClosed) throw new DriftwoodError("CLOSED", "the test relay was closed");
  }

  async #track<H extends Handle>(start: () => Promise<H>): Promise<H> {
    this.#checkOpen();
    const opening = this.#ready.then(start).then((handle) => {
      this.#handles.push(handle);
      return handle;
    });
    this.#openings.add(opening);
    return opening.finally(() => this.#openings.delete(opening));
  }

  /** These include the documents that a workspace or a review has opened. */
  #documents(): Promise<Doc[]> {
    return heldDocuments({ namespace: this.user, ...storageSetup(this.options.storage) });
  }

  #workspaces(): Workspace[] {
    return this.#handles
      .filter((handle): handle is Workspace => "prefix" in handle)
      .filter(({ status }) => !status.closed);
  }

  /** Runs work after the earlier work, and before later calls. A failure rejects those calls. */
  #enqueue(work: () => Promise<void>): Promise<void> {
    this.#unfinished += 1;
    this.#ready = this.#ready.then(work).finally(() => (this.#unfinished -= 1));
    this.#ready.catch(() => undefined);
    return this.#ready;
  }

  /** Changes the connection at once if a handle is open, and otherwise before the device's next call. */
  #onConnection(change: (connection: Handle) => void): void {
    if (this.#unfinished > 0 || !this.#handles.some((handle) => ifOpen(() => change(handle))))
      void this.#enqueue(() => this.#withConnection(change));
  }

  /** Only a document or a workspace reaches the connection, so this opens an empty document if necessary. */
  async #withConnection(change: (connection: Handle) => void): Promise<void> {
    if ([...(await this.#documents()), ...this.#workspaces()].some((handle) => ifOpen(() => change(handle)))) return;
    const empty = await open(randomId(), { ...this.options, waitForDownload: false });
    change(empty);
    await empty.close();
  }

  /** Closes everything while offline, and waits until the client has let go of the storage. The next client then knows only what is stored. */
  #quit(next?: () => Promise<void> | undefined): Promise<void> {
    const openings = [...this.#openings];
    // A relay must close even after a failure.
    this.#ready = this.#ready.catch(() => undefined);
    return this.#enqueue(async () => {
      await this.#withConnection((connection) => connection.offline(true));
      await Promise.allSettled(openings);
      const closings = await Promise.allSettled(this.#workspaces().map((open) => open.close()));
      closings.push(...(await Promise.allSettled((await this.#documents()).map((held) => held.close()))));
      this.#handles = [];
      await this.#storageReleased();
      await next?.();
      for (const closing of closings) if (closing.status === "rejected") throw closing.reason;
    });
  }

  async #storageReleased(): Promise<void> {
    const timeout = AbortSignal.timeout(SHUTDOWN_TIMEOUT_MS);
    await Promise.race([
      Promise.all(this.#storageUses),
      new Promise((done) => timeout.addEventListener("abort", done)),
    ]);
    if (timeout.aborted)
      throw new DriftwoodError(
        "CALL_BLOCKED",
        `the device of ${this.user} is still in use; close the workspaces that were opened with its options`,
      );
  }

  #watched(storage: StorageAdapter): StorageAdapter {
    return {
      name: storage.name,
      open: async (namespace) => {
        const connection = await storage.open(namespace);
        let release: () => void;
        const use = new Promise<void>((done) => (release = done));
        this.#storageUses.add(use);
        const close = (): Promise<void> =>
          connection.close().finally(() => {
            this.#storageUses.delete(use);
            release();
          });
        return { ...connection, close };
      },
    };
  }
}

/** The codes with which a closed document or workspace refuses calls. */
const ENDED = new Set(["CLOSED", "DESTROYED", "ACCOUNT_CHANGED", "FORBIDDEN"]);

/** Returns whether the call's document or workspace was still open. */
function ifOpen(call: () => void): boolean {
  try {
    call();
    return true;
  } catch (error) {
    if (ENDED.has(asDriftwoodError(error).code)) return false;
    throw error;
  }
}
