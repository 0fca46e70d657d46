/** An open document's requests to its relays: they wait while offline, retry, and end when the document closes. */
import { type ClientInfo, pollPause, type RawClient, retryDelay } from "../core.js";
import { DriftwoodError } from "../error.js";
import type { Session } from "../session.js";
import type { AttachmentOptions } from "../types.js";
import { abortable, Notifier } from "./async.js";
import { isReachable, offlineError, onAnyRelay, type RelayApi, retryRule } from "./http.js";

export class Link {
  readonly #stateChanged = new Notifier();
  #state: string | undefined;

  constructor(
    private readonly client: RawClient,
    private readonly session: Session,
    private readonly document: string,
  ) {}

  /** `undefined` once the document is closed. */
  info(): ClientInfo | undefined {
    return this.session.closed ? undefined : this.client.info();
  }

  checkOpen(): ClientInfo {
    const info = this.info();
    if (info === undefined) throw new DriftwoodError("CLOSED", "the document was closed");
    return info;
  }

  /** Ends all pauses if the connection state has changed. */
  update(): void {
    // This runs after every edit, and reading the status costs more than the edit.
    if (this.#stateChanged.hasWaiters) this.#readState();
  }

  #readState(): void {
    const state = this.session.closed ? undefined : this.session.status.current.state;
    if (state !== this.#state) this.#stateChanged.notify();
    this.#state = state;
  }

  async pause(ms: number, signal?: AbortSignal): Promise<void> {
    this.checkOpen();
    this.#readState();
    await abortable(this.#stateChanged.wait(ms), signal);
  }

  request<T>(task: (relay: RelayApi) => Promise<T>): Promise<T> {
    return onAnyRelay(() => this.info(), this.document, task);
  }

  /** Runs `attempt` once a relay is reachable, and again after transient failures. */
  async retry<T>(attempt: () => Promise<T>, { signal, wait = true }: AttachmentOptions = {}): Promise<T> {
    for (let failures = 0; ; failures++) {
      while (!isReachable(this.checkOpen())) {
        const { refusal, state } = this.session.status.current;
        if (state === "local")
          throw new DriftwoodError(
            "ATTACHMENT_MISSING",
            "the attachment is not on this device, and the document has no relay",
          );
        if (refusal !== undefined) throw new DriftwoodError(refusal.code, refusal.message);
        if (!wait) throw offlineError();
        await this.pause(pollPause(), signal);
        failures = 0;
      }
      try {
        signal?.throwIfAborted();
        return await abortable(attempt(), signal);
      } catch (error) {
        this.checkOpen();
        const delayMs = retryDelay(retryRule(error), failures);
        if (delayMs < 0) throw error;
        await this.pause(delayMs, signal);
      }
    }
  }
}
