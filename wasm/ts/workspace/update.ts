/** `workspace.update()`: runs the app's function for the driver's bulk edit. */
import { attachmentHooks } from "../attachment-hooks.js";
import { checkedFunction, checkOptions } from "../check.js";
import type { RawCall, RawDocument, RawEditor, Sink } from "../core.js";
import { DocumentFace } from "../document.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import type { Draft } from "../open.js";
import { claimFreshName } from "../random-id.js";
import { callBack, untilPoisoned } from "../trap.js";
import type { Doc } from "../types.js";
import type { RunningFunctions } from "./running-functions.js";
import { nextTask, SLICE_MS } from "./scheduling.js";
import type { UpdateOptions, UpdateResult } from "./types.js";

/** What an update needs from its workspace. */
export interface UpdateHost {
  /** Takes the next turn for the names that belong to the workspace. */
  call(names: string[]): RawCall;
  readonly functions: RunningFunctions;
  /** Whether a document is small, and has no unsent files. */
  isLight(name: string): boolean;
  beginDraft(name: string): Draft | undefined;
  /** Gives a draft the workspace's schema. */
  guard(document: DocumentFace): void;
  /** Opens a document with its content, or rejects if it cannot be edited. Once `aborted` resolves, it no longer waits for the content. */
  open(name: string, isFresh: boolean, aborted: Promise<unknown>): Promise<Doc>;
  /** Closes a document, and waits until it is stored even if the app still has it open. */
  close(document: Doc): Promise<void>;
  /** Emits the workspace's `error` event, or logs the error if that has no listener. */
  report(error: DriftwoodError): void;
  /** Whether the function makes its own transactions, and so runs outside one if the document has a schema. */
  readonly checksItself?: boolean;
}

type Edit = (document: Doc, name: string) => unknown;

export async function update(
  host: UpdateHost,
  names: Iterable<string>,
  edit: Edit,
  options?: UpdateOptions,
): Promise<UpdateResult> {
  if (typeof names !== "object" || typeof names?.[Symbol.iterator] !== "function") {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "workspace.update takes an array or another iterable of document names",
    );
  }
  checkedFunction(edit, "the edit callback");
  checkOptions("workspace.update", options, ["onProgress", "signal"]);
  if (options?.onProgress !== undefined) checkedFunction(options.onProgress, "onProgress");
  return new Update(host, [...new Set(names)], edit, options ?? {}).run();
}

class Update implements RawEditor {
  readonly #call: RawCall;
  readonly #unfinished: Set<string>;
  readonly #fresh: Set<string>;
  readonly #errors = new Map<string, Error>();
  /** The documents of which only the storing has failed. */
  readonly #unstored = new Set<string>();
  /** The drafts that have been opened, each with the result of the app's function. */
  readonly #opened = new Map<string, [DocumentFace, Promise<unknown>]>();
  readonly #aborted: Promise<void>;
  #onAbort = (): void => undefined;
  #draft: Draft | undefined;
  #closed: DriftwoodError | undefined;
  /** Set once the workspace's `close` has abandoned a run of the function. The remaining documents are then skipped. */
  #abandoned: DriftwoodError | undefined;
  #done = 0;
  #busyMs = 0;
  #nextSlice: Promise<void> | undefined;
  #hasReported = false;

  constructor(
    private readonly host: UpdateHost,
    private readonly names: string[],
    private readonly change: Edit,
    private readonly options: UpdateOptions,
  ) {
    this.#unfinished = new Set(names);
    this.#fresh = new Set(names.filter(claimFreshName));
    this.#aborted = new Promise((resolve) => {
      this.#onAbort = resolve;
    });
    this.#call = host.call(names);
  }

  async run(): Promise<UpdateResult> {
    const [{ signal }, errors] = [this.options, this.#errors];
    signal?.addEventListener?.("abort", this.#onAbort);
    await untilPoisoned(Promise.resolve(this.#call.update(this))).catch(() => undefined);
    // These names are invalid, or the module has crashed. Opening each gives its error.
    for (const name of this.#unfinished) await this.editOpen(name).then(() => this.ended(name, undefined));
    callBack(() => this.#call.end());
    signal?.removeEventListener?.("abort", this.#onAbort);
    return {
      updated: this.names.filter((name) => !errors.has(name)),
      failed: this.names
        .filter((name) => errors.has(name))
        .map((name) => ({
          name,
          error: errors.get(name) as Error,
          ...(this.#unstored.has(name) && { edited: true as const }),
        })),
    };
  }

  get #isStopped(): boolean {
    return this.options.signal?.aborted === true || this.#abandoned !== undefined;
  }

  wants(name: string): boolean {
    return !this.#isStopped && this.host.isLight(name);
  }

  isFresh(name: string): boolean {
    return this.#fresh.has(name);
  }

  /** Many documents are ready in the same task, so slow functions would add up to one long task. */
  pause(): Promise<void> | undefined {
    if (this.#busyMs <= 2 * SLICE_MS) return undefined;
    return (this.#nextSlice ??= nextTask().then(() => {
      [this.#busyMs, this.#nextSlice] = [0, undefined];
    }));
  }

  begin(name: string): Sink | undefined {
    this.#draft = this.#isStopped ? undefined : this.host.beginDraft(name);
    return this.#draft?.sink;
  }

  edit(raw: RawDocument): void {
    const draft = this.#draft as Draft;
    const document = draft.load(raw);
    const session = DocumentFace.sessionOf(document);
    if (attachmentHooks.forDocument) raw.hasWrittenHashes(false);
    let result: Promise<unknown> | undefined;
    try {
      this.host.guard(document);
      result = this.#apply(document);
    } catch (error) {
      this.#fail(document.name, error);
    }
    const isDone = result === undefined && !session.isAwaited && session.attachments === undefined;
    if (isDone && raw.staysDraft() && draft.drop())
      return document.endDraft((this.#closed ??= new DriftwoodError("CLOSED", "the document was closed")));
    raw.keepOpen();
    document.opened();
    if (document.presence.self !== undefined) document.presence.set(document.presence.self);
    // `editOpen` awaits it in a later microtask.
    result?.catch(() => undefined);
    this.#opened.set(document.name, [document, result ?? Promise.resolve()]);
  }

  async editOpen(name: string): Promise<void> {
    await this.#editOpen(name).catch((error: unknown) => this.#fail(name, error));
  }

  async #editOpen(name: string): Promise<void> {
    const [opened, result] = this.#opened.get(name) ?? [];
    this.#opened.delete(name);
    if (opened === undefined) this.#checkStopped();
    const document = opened ?? ((await this.host.open(name, this.isFresh(name), this.#aborted)) as DocumentFace);
    let isEdited = false;
    try {
      if (opened === undefined) {
        for (let pause; (pause = this.pause()) !== undefined;) await pause;
        this.#checkStopped();
        await this.#apply(document);
      } else await Promise.all([result, attachmentHooks.forDocument && opened.loadAttachments()]);
      isEdited = !this.#errors.has(name);
    } finally {
      await this.host.close(document).catch((error: unknown) => {
        if (isEdited) this.#unstored.add(name);
        throw error;
      });
    }
    if (DocumentFace.sessionOf(document).isDestroyed) throw destroyedError(name);
  }

  /** Runs the app's function. Returns a promise only if the function does. */
  #apply(document: DocumentFace): Promise<unknown> | undefined {
    const [startMs, before] = [performance.now(), this.#call.last()];
    try {
      const result = this.#transact(document);
      if (!isThenable(result)) return undefined;
      const end = this.#call.awaitFunction(before);
      return this.host.functions
        .watch(document.name, result, (error) => (this.#abandoned = error))
        .finally(() => callBack(() => end?.()));
    } finally {
      this.#busyMs += performance.now() - startMs;
    }
  }

  /** Runs the app's function in a transaction, which ends at the function's first `await`. */
  #transact(document: DocumentFace): unknown {
    if (this.host.checksItself && DocumentFace.sessionOf(document).guard?.hasSchema)
      return this.change(document, document.name);
    let result: unknown;
    try {
      return document.transact(() => (result = this.change(document, document.name)));
    } catch (refusal) {
      if (!isThenable(result)) throw refusal;
      // The schema has refused the writes so far, but the function is still running.
      return Promise.resolve(result).then(() => Promise.reject(refusal));
    }
  }

  ended(name: string, failure: unknown): void {
    if (!this.#unfinished.delete(name)) return;
    if (failure !== undefined) {
      const error = asDriftwoodError(failure);
      const isEdited = error.code !== "DESTROYED" && error.code !== "CALL_BLOCKED";
      if (isEdited && !this.#errors.has(name)) this.#unstored.add(name);
      this.#fail(name, error.code === "DESTROYED" ? destroyedError(name) : error);
    }
    if (this.options.signal?.aborted && this.#errors.has(name)) return;
    this.#done += 1;
    try {
      this.options.onProgress?.({ done: this.#done, total: this.names.length });
    } catch (cause) {
      const message = `onProgress failed, and the update continues: ${String(cause)}`;
      if (!this.#hasReported) this.host.report(new DriftwoodError("PROGRESS_FAILED", message, { cause }));
      this.#hasReported = true;
    }
  }

  #fail(name: string, error: unknown): void {
    this.#errors.set(name, error instanceof Error ? error : asDriftwoodError(error));
  }

  #checkStopped(): void {
    if (this.#abandoned !== undefined) throw this.#abandoned;
    const { signal } = this.options;
    if (signal?.aborted)
      throw new DriftwoodError("ABORTED", "the update was aborted before it reached this document", {
        cause: signal.reason,
      });
  }
}

const isThenable = (value: unknown): boolean =>
  typeof (value as Partial<Promise<unknown>> | undefined)?.then === "function";

const destroyedError = (name: string): DriftwoodError =>
  new DriftwoodError("DESTROYED", `"${name}" was removed from this device during its edit`);
