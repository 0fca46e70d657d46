/** A document's history requests. They wait for a connection that is starting, but never for one that is down. */
import type { ClientInfo } from "../core.js";
import { DriftwoodError } from "../error.js";
import {
  type Call,
  isReachable,
  onAnyEndpoint,
  QUERY_TIMEOUT_MS,
  type Service,
  TransientError,
} from "../relay-http.js";
import type { Session } from "../session.js";

const POLL_MS = 10;
/** How long a request waits for the upload of recent edits. A throttled client then asks without them. */
const FLUSH_TIMEOUT_MS = 5_000;
const PURGE_CHECK_MS = 1_000;
/** The number of the level `"relay"` in the module. */
const RELAY_LEVEL = 1;

const HISTORY: Service = {
  name: "history",
  offlineError: () =>
    new TransientError(
      "OFFLINE",
      "the history is on the relay, and no relay is connected; try again when the document is online",
    ),
  unsupportedError: (base, status) =>
    new DriftwoodError(
      "HISTORY_UNSUPPORTED",
      `${base} answered with status ${status}; upgrade the relay and start it with --history, and let its proxy forward this URL`,
    ),
};

export class HistoryLink {
  constructor(
    private readonly session: Session,
    private readonly document: string,
  ) {}

  async request<T>(call: Call<T>): Promise<T> {
    await this.#connect(call.signal);
    try {
      return await this.#send(call);
    } catch (error) {
      call.signal?.throwIfAborted();
      // A lost connection or a closed document explains the failure better than the aborted request does.
      if (error instanceof TransientError) this.#checkConnected();
      throw error;
    }
  }

  /** Lets the edits so far reach the relay, so that the next response covers them. Edits that the relay refuses are left out. */
  async flush(signal: AbortSignal | undefined): Promise<void> {
    await this.#connect(signal);
    const { session } = this;
    const version = session.ask((raw) => raw.version());
    const isSaved = (): boolean => session.ask((raw) => raw.isVersionSaved(RELAY_LEVEL, version));
    if (!isSaved()) session.ask((raw) => raw.requestAck());
    await poll(
      () => session.closed || session.status.current.state !== "online" || isSaved(),
      signal,
      FLUSH_TIMEOUT_MS,
    );
  }

  /** Waits for a promise of the document that would stay pending while it is offline or refused, and rejects in those cases. */
  async whileOnline(start: () => Promise<void>, signal: AbortSignal | undefined): Promise<void> {
    await this.#connect(signal);
    let isSettled = false;
    const promise = start();
    void promise
      .catch(() => undefined)
      .then(() => {
        isSettled = true;
      });
    await poll(() => {
      if (isSettled) return true;
      this.#checkConnected();
      const { refusal } = this.session.status.current;
      if (refusal !== undefined) throw new DriftwoodError(refusal.code, refusal.message);
      return false;
    }, signal);
    await promise;
  }

  /** Waits until the relay has sent a change that makes `condition` true. */
  async until(condition: () => boolean, signal: AbortSignal | undefined): Promise<void> {
    const isMet = (): boolean => {
      this.#checkConnected();
      return condition();
    };
    if (!(await poll(isMet, signal, QUERY_TIMEOUT_MS)))
      throw new TransientError(
        "UNAVAILABLE",
        "the history has changes that have not reached this device; try again later",
      );
  }

  async #send<T>(call: Call<T>): Promise<T> {
    return onAnyEndpoint(
      HISTORY,
      () => this.#info(),
      this.document,
      (endpoint) => endpoint.call({ query: {}, ...call }),
    );
  }

  async #connect(signal: AbortSignal | undefined): Promise<void> {
    // The relay cannot read the document, so any history that it served would be forged.
    if (this.session.isEncrypted)
      throw new DriftwoodError("HISTORY_UNSUPPORTED", "an encrypted document has no shared history; use doc.journal");
    const hasStarted = (): boolean => this.session.closed || this.session.status.current.state !== "connecting";
    if (!(await poll(hasStarted, signal, PURGE_CHECK_MS))) {
      // A purged document never comes online, so the relay is asked whether that is the cause.
      let purged: DriftwoodError | undefined;
      void this.#send({ path: "/authors", signal, parse: async (response) => response.body?.cancel() }).catch(
        (error: unknown) => {
          if (error instanceof DriftwoodError && error.code === "PURGED") purged = error;
        },
      );
      if (!(await poll(() => hasStarted() || purged !== undefined, signal, QUERY_TIMEOUT_MS)))
        throw HISTORY.offlineError();
      if (purged !== undefined) throw purged;
    }
    this.#checkConnected();
  }

  #info(): ClientInfo | undefined {
    return this.session.closed ? undefined : this.session.ask((raw) => raw.client().info());
  }

  #checkConnected(): void {
    const info = this.#info();
    if (info === undefined) throw new DriftwoodError("CLOSED", "the document was closed");
    if (isReachable(info)) return;
    const { state, refusal } = this.session.status.current;
    if (state === "local")
      throw new DriftwoodError(
        "NO_RELAY",
        "the history is on the relay, and this document was opened without one; pass { relay } to open(), or use doc.journal",
      );
    throw refusal === undefined ? HISTORY.offlineError() : new DriftwoodError(refusal.code, refusal.message);
  }
}

/** Resolves to whether the condition became true before the timeout. */
async function poll(condition: () => boolean, signal: AbortSignal | undefined, timeoutMs = Infinity): Promise<boolean> {
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    signal?.throwIfAborted();
    if (condition()) return true;
    if (performance.now() > deadline) return false;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}
