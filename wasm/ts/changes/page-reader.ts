/** Requests one page of the change feed. It does not use `relay-http.ts`, which needs the WebAssembly module and a connection. */
import { checkedText } from "../check.js";
import type { Login } from "../core.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { requestLogin } from "../login.js";
import { apiUrl, relayKey } from "../relay-url.js";
import type { ChangesOptions, FeedChange } from "./types.js";

const WAIT_S = 20;
/** It covers the wait and the download of a page. A token is renewed if it would not last that long. */
const REQUEST_TIMEOUT_MS = 60_000;
/** The feed's errors have a status, and mostly no code. */
const FINAL_CODES: Readonly<Record<number, string>> = { 400: "BAD_REQUEST", 401: "UNAUTHENTICATED", 403: "FORBIDDEN" };

export interface Page {
  readonly changes: readonly (Pick<FeedChange, "name" | "state" | "omitted"> & {
    version: string | null;
    fields?: unknown;
  })[];
  readonly next: string;
  readonly more: boolean;
}

/** A page, or a failure that a later request may overcome. */
type Answer = { readonly page: Page } | { readonly error: DriftwoodError; readonly retryAfterMs: number };

export class PageReader {
  readonly #url: string;
  /** The token function's latest result. */
  #login: Login | undefined;

  constructor(
    relay: string,
    private readonly prefix: string,
    private readonly token: ChangesOptions["token"],
    private readonly waits: boolean,
  ) {
    this.#url = feedUrl(checkedText(relay, "relay"));
  }

  /** An empty `after` reads from the start. Rejects if a retry cannot help. */
  async read(after: string, signal: AbortSignal | undefined): Promise<Answer> {
    const earlier = this.#login;
    let response: Response, text: string;
    try {
      [response, text] = await this.#request(after, await this.#currentToken(), signal);
    } catch (error) {
      return { error: asDriftwoodError(error), retryAfterMs: 0 };
    }
    const { ok, status, headers } = response;
    if (status === 401 && earlier !== undefined && earlier === this.#login) {
      this.#login = undefined;
      return this.read(after, signal);
    }
    const body = parse(text);
    if (ok && Array.isArray(body.changes) && typeof body.next === "string") return { page: body as Page };

    const message = typeof body.error === "string" ? body.error : `${this.#url} answered with status ${status}`;
    if (body.code === "CURSOR_GONE" && after !== "")
      return { error: new DriftwoodError("CURSOR_GONE", message), retryAfterMs: 0 };
    if (status === 408 || status === 429 || (status >= 500 && status !== 501)) {
      const error = new DriftwoodError(status === 429 ? "RATE_LIMITED" : "UNAVAILABLE", message);
      return { error, retryAfterMs: 1000 * (Number(headers.get("retry-after")) || 0) };
    }
    const code = FINAL_CODES[status];
    throw code === undefined
      ? new DriftwoodError(
          "CHANGES_UNSUPPORTED",
          `${this.#url} has no change feed (status ${status}${body.error ? `: ${message}` : ""}); check the address, the relay's version and the proxy's routes`,
        )
      : new DriftwoodError(code, message);
  }

  /** Rejects with `TOKEN_FAILED`. */
  async #currentToken(): Promise<string | undefined> {
    if (typeof this.token !== "function") return this.token;
    const expiresMs = (this.#login?.expiresMs ?? Infinity) - (this.#login?.clockLagMs ?? 0);
    if (this.#login === undefined || expiresMs < Date.now() + REQUEST_TIMEOUT_MS)
      this.#login = await requestLogin(this.token);
    return this.#login.token;
  }

  /** Rejects with `TRANSFER_FAILED`. */
  async #request(
    after: string,
    token: string | undefined,
    signal: AbortSignal | undefined,
  ): Promise<[Response, string]> {
    const query = new URLSearchParams({ prefix: this.prefix, values: "tagged", wait: `${this.waits ? WAIT_S : 0}` });
    if (after !== "") query.set("after", after);
    const controller = new AbortController();
    const abort = (): void => controller.abort();
    const timer = setTimeout(abort, REQUEST_TIMEOUT_MS);
    signal?.addEventListener("abort", abort);
    try {
      signal?.throwIfAborted();
      const headers = token ? { authorization: `Bearer ${token}` } : {};
      const response = await fetch(`${this.#url}?${query}`, { headers, signal: controller.signal });
      return [response, await response.text()];
    } catch (cause) {
      // Node's `fetch` keeps the reason in its own cause.
      const reason = controller.signal.aborted ? "no answer in time" : String((cause as Error).cause ?? cause);
      throw new DriftwoodError("TRANSFER_FAILED", `a request to ${this.#url} failed: ${reason}`, { cause });
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    }
  }
}

function feedUrl(relay: string): string {
  try {
    const key = relayKey(relay);
    if (/^wss?:/.test(key)) return apiUrl(key, "changes");
  } catch {
    // The error below covers this too.
  }
  throw new DriftwoodError(
    "INVALID_ARGUMENT",
    `relay must be an address such as https://relay.example, not "${relay}"`,
  );
}

function parse(text: string): Partial<Page> & { readonly code?: unknown; readonly error?: unknown } {
  try {
    return Object(JSON.parse(text));
  } catch {
    return {};
  }
}
