/** HTTP requests to a document's relays. Attachments and history share this module, and the core does not load it. */
import { type ClientInfo, retryRuleOf } from "./core.js";
import { DriftwoodError } from "./error.js";
import { apiUrl } from "./relay-url.js";

/** The relay answers a long poll within 20 seconds. */
export const QUERY_TIMEOUT_MS = 30_000;
const CONNECTION_CHECK_MS = 200;

/** The relays whose last request got no response. They are tried last. */
const unresponsive = new Set<string>();

/** A failure that a retry may overcome. */
export class TransientError extends DriftwoodError {
  /** Set if the relay is throttling this client. */
  retryAfterMs: number | undefined;
}

export function isReachable(info: ClientInfo | undefined): info is ClientInfo {
  return info?.state === "online" || info?.state === "connecting";
}

/** Returns the current login and connection state, or `undefined` once the request must stop. */
export type Connection = () => ClientInfo | undefined;

/** The routes under `/api/NAME`. */
export interface Service {
  readonly name: string;
  offlineError(): TransientError;
  /** The error for a response that does not come from these routes. */
  unsupportedError(base: string, status: number): DriftwoodError;
}

export interface Call<T> {
  readonly path?: string;
  /** A call without a query sends neither the document's name nor the token. */
  readonly query?: Record<string, string>;
  readonly method?: string;
  readonly headers?: Record<string, string>;
  readonly body?: Uint8Array<ArrayBuffer> | string;
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal | undefined;
  /** Reads the response. Calling `progressed` restarts the timeout. */
  readonly parse?: (response: Response, progressed: () => void) => Promise<T>;
}

/** Tries `task` on each relay until it succeeds or its error `isFinal`. A relay's answer is thrown in preference to a transient failure. */
export async function onAnyEndpoint<T>(
  service: Service,
  connection: Connection,
  document: string,
  task: (endpoint: Endpoint) => Promise<T>,
  isFinal?: (error: unknown) => boolean,
): Promise<T> {
  let failure: unknown = service.offlineError();
  for (const url of [...(connection()?.relays ?? [])].sort(
    (a, b) => Number(unresponsive.has(a)) - Number(unresponsive.has(b)),
  )) {
    try {
      return await task(new Endpoint(service, url, document, connection));
    } catch (error) {
      if (isFinal?.(error)) throw error;
      if (failure instanceof TransientError) failure = error;
    }
  }
  throw failure;
}

/** Reads a response body, and calls `progressed` for each chunk. */
export async function readBody(response: Response, progressed: () => void): Promise<Uint8Array<ArrayBuffer>> {
  // Firefox has `TransformStream` only from version 102.
  const [reader, chunks] = [response.body?.getReader(), [] as Uint8Array<ArrayBuffer>[]];
  for (let chunk; (chunk = (await reader?.read())?.value) !== undefined; progressed()) chunks.push(chunk);
  const body = new Uint8Array(chunks.reduce((length, chunk) => length + chunk.length, 0));
  let offset = 0;
  for (const chunk of chunks) {
    body.set(chunk, offset);
    offset += chunk.length;
  }
  return body;
}

/** One service of one relay, for one document. */
export class Endpoint {
  readonly base: string;

  constructor(
    private readonly service: Service,
    private readonly url: string,
    private readonly document: string,
    private readonly connection: Connection,
  ) {
    this.base = apiUrl(url, service.name);
  }

  /** Makes later calls try the other relays first. */
  tryLast(): void {
    unresponsive.add(this.url);
  }

  async call<T>({
    path = "",
    query,
    headers,
    timeoutMs = QUERY_TIMEOUT_MS,
    signal,
    parse,
    ...init
  }: Call<T>): Promise<T> {
    signal?.throwIfAborted();
    const info = this.connection();
    if (!isReachable(info)) throw this.service.offlineError();
    const url = this.base + path + (query ? `?${new URLSearchParams({ ...query, document: this.document })}` : "");
    const controller = new AbortController();
    const abort = (): void => controller.abort();
    signal?.addEventListener("abort", abort);
    let deadline = performance.now() + timeoutMs;
    // The WebSocket has a heartbeat, so it notices a dead network long before a request times out.
    const watchdog = setInterval(() => {
      if (!isReachable(this.connection()) || performance.now() > deadline) abort();
    }, CONNECTION_CHECK_MS);
    try {
      const authorization = query && info.token ? { authorization: `Bearer ${info.token}` } : {};
      const response = await fetch(url, {
        ...init,
        headers: { ...headers, ...authorization },
        signal: controller.signal,
      });
      unresponsive.delete(this.url);
      if (!response.ok) throw await this.#refusal(response);
      return await (parse?.(response, () => {
        deadline = performance.now() + timeoutMs;
      }) ?? (response.json() as Promise<T>));
    } catch (cause) {
      signal?.throwIfAborted();
      if (cause instanceof DriftwoodError) throw cause;
      unresponsive.add(this.url);
      // A browser hides the 404 of a relay without these routes, because it has no CORS headers.
      const advice = `check that the relay supports ${this.service.name}, and that proxies and the Content-Security-Policy allow this URL`;
      throw new TransientError("TRANSFER_FAILED", `a request to ${this.base} failed (${String(cause)}); ${advice}`, {
        cause,
      });
    } finally {
      clearInterval(watchdog);
      signal?.removeEventListener("abort", abort);
    }
  }

  async #refusal(response: Response): Promise<DriftwoodError> {
    const { status, headers } = response;
    const { code, error } = Object(await response.json().catch(() => undefined)) as { code?: string; error?: string };
    const rule = retryRuleOf(status, Number(headers.get("retry-after")));
    if (rule >= 0) {
      const failure = new TransientError(
        code ?? "TRANSFER_FAILED",
        error ?? `${this.base} answered with status ${status}`,
      );
      if (rule > 0) failure.retryAfterMs = rule;
      return failure;
    }
    return code === undefined
      ? this.service.unsupportedError(this.base, status)
      : new DriftwoodError(code, error ?? code);
  }
}
