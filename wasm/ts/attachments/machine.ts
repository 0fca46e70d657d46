/** Runs the transfers of the WebAssembly module, which decide every step. It makes their requests, and reads and writes their content. */

import {
  type RawClient,
  RawTransfers,
  type TransferAnswer,
  type TransferCommand,
  type TransferError,
  type TransferTask,
} from "../core.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { guarded } from "../load.js";
import { callBack } from "../trap.js";
import { isWork, perform } from "./content.js";
import { isRequest, request, type Route, TransientError } from "./http.js";
import type { AttachmentStore } from "./store.js";

/** The target of the machine's commands. */
export interface Shell {
  /** The store for the content of a file. */
  storeOf(document: string, sha256: string): AttachmentStore;
  /** The route of a file's running upload. */
  routeOf?(document: string, sha256: string): Route | undefined;
  /** Executes any other command. */
  execute?(command: TransferCommand): void;
  /** The machine's state may have changed. */
  advanced?(): void;
}

export interface TaskOptions {
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: ((received: number) => void) | undefined;
  /** Receives the content of a download when it is verified. */
  readonly onVerified?: (content: Blob) => void;
}

interface Running extends TaskOptions {
  readonly task: TransferTask;
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: unknown) => void;
}

export function errorOf([code, message]: TransferError): DriftwoodError {
  return new DriftwoodError(code, message);
}

/** The answer for a failed command. */
export function failed(thrown: unknown): TransferAnswer {
  const { code, message } = asDriftwoodError(thrown);
  return ["error", code, message, thrown instanceof TransientError ? (thrown.retryAfterMs ?? 0) : -1];
}

export class Machine {
  readonly #raw: RawTransfers;
  readonly #tasks = new Map<number, Running>();
  readonly #requests = new Map<number, AbortController>();
  #timer: ReturnType<typeof setTimeout> | undefined;
  #holdsClient = false;

  constructor(
    private readonly client: RawClient,
    private readonly shell: Shell,
  ) {
    this.#raw = guarded(() => new RawTransfers(client), undefined);
  }

  /** Whether a task may be waiting for the connection. */
  get hasTasks(): boolean {
    return this.#tasks.size > 0;
  }

  /** Calls the machine without executing any commands. */
  ask<T>(question: (raw: RawTransfers) => T): T {
    return guarded(question, this.#raw);
  }

  /** Reports an event, and executes the commands that follow. */
  update(event?: (raw: RawTransfers) => void): void {
    const [commands, deadline, isBusy] = this.ask((raw) => {
      event?.(raw);
      return raw.advance(performance.now());
    });
    clearTimeout(this.#timer);
    if (deadline >= 0)
      this.#timer = setTimeout(() => callBack(() => this.update()), Math.max(deadline - performance.now(), 1));
    if (isBusy !== this.#holdsClient) {
      this.#holdsClient = isBusy;
      if (isBusy) this.client.retain();
      else queueMicrotask(() => callBack(() => this.client.release()));
    }
    for (const command of commands) this.#execute(command);
    this.shell.advanced?.();
  }

  /** Like {@link update}, for an event that comes from inside the module. Its commands wait until the module has returned. */
  updateSoon(event: (raw: RawTransfers) => void): void {
    this.ask(event);
    this.client.retain();
    queueMicrotask(() =>
      callBack(() => {
        this.update();
        this.client.release();
      }),
    );
  }

  /** Passes the result of some work to the machine. */
  answer(work: Promise<TransferAnswer>, report: (raw: RawTransfers, answer: TransferAnswer) => void): Promise<unknown> {
    return work.catch(failed).then((answer) => callBack(() => this.update((raw) => report(raw, answer))));
  }

  /** Runs a call of the app. */
  run<T>(task: TransferTask, options: TaskOptions = {}): Promise<T> {
    const { signal } = options;
    let ticket = -1;
    const abort = (): void => this.#cancel(ticket, signal!.reason);
    return new Promise<unknown>((resolve, reject) => {
      signal?.throwIfAborted();
      signal?.addEventListener("abort", abort);
      this.update((raw) => this.#tasks.set((ticket = raw.start(task)), { ...options, task, resolve, reject }));
    }).finally(() => signal?.removeEventListener("abort", abort)) as Promise<T>;
  }

  /** Rejects the tasks of a document. */
  endTasks(document: string, error: DriftwoodError): void {
    for (const [ticket, { task }] of this.#tasks) if (task.document === document) this.#cancel(ticket, error);
  }

  #cancel(ticket: number, reason: unknown): void {
    this.#tasks.get(ticket)?.reject(reason);
    if (this.#tasks.delete(ticket)) callBack(() => this.update((raw) => raw.cancel(ticket)));
  }

  #execute(command: TransferCommand): void {
    const [kind, ticket, document, sha256, value, received] = command;
    const complete = (raw: RawTransfers, answer: TransferAnswer): void => raw.complete(ticket, answer);
    if (isRequest(kind)) {
      const controller = new AbortController();
      this.#requests.set(ticket, controller);
      const response = request(
        command,
        () => this.client.info(),
        this.shell.routeOf?.(document, sha256),
        controller.signal,
      );
      void this.answer(
        response.finally(() => this.#requests.delete(ticket)),
        complete,
      );
    } else if (isWork(kind)) {
      const verified = (content: Blob): void => {
        for (const { task, onVerified } of this.#tasks.values())
          if (task.document === document && task.sha256 === sha256) onVerified?.(content);
      };
      void this.answer(perform(command, this.shell.storeOf(document, sha256), verified), complete);
    } else if (kind === "abort") this.#requests.get(ticket)?.abort();
    else if (kind === "progressed") {
      try {
        this.#tasks.get(ticket)?.onProgress?.(received!);
      } catch (error) {
        this.#cancel(ticket, error);
      }
    } else if (kind === "finished" || kind === "failed") {
      const running = this.#tasks.get(ticket);
      this.#tasks.delete(ticket);
      if (kind === "finished") running?.resolve(value);
      else running?.reject(errorOf(value as TransferError));
    } else this.shell.execute?.(command);
  }
}
