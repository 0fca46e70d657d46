/** The client of the relay's HTTP interface for attachments. */
import { type ClientInfo, retryRuleOf } from "../core.js";
import { DriftwoodError } from "../error.js";
import type { FileId } from "./store.js";

export interface Limits {
  readonly max_bytes: number;
  readonly part_bytes: number;
}

export interface RemoteStatus {
  readonly stored: boolean;
  readonly replicated: boolean;
  readonly offset: number;
}

/** The relay answers a long poll within 20 seconds. */
const QUERY_TIMEOUT_MS = 30_000;
const PART_TIMEOUT_MS = 300_000;
const CONNECTION_CHECK_MS = 200;
/** Browsers open only six connections to a host. */
const LONG_POLLS_MAX = 2;

let longPolls = 0;
/** The relays whose last request got no response. They are tried last. */
const unresponsive = new Set<string>();

/** A failure that a retry may overcome. */
export class TransientError extends DriftwoodError {
  /** Set if the relay is throttling this client. */
  retryAfterMs: number | undefined;
}

/** The retry rule of an error, as the attachment queue takes it. */
export function retryRule(error: unknown): number {
  return error instanceof TransientError ? (error.retryAfterMs ?? 0) : -1;
}

export function isReachable(info: ClientInfo | undefined): info is ClientInfo {
  return info?.state === "online" || info?.state === "connecting";
}

export function offlineError(): TransientError {
  return new TransientError("OFFLINE", "the attachment cannot be transferred, because no relay is connected");
}

/** Returns the current login and connection state, or `undefined` once the transfer must stop. */
export type Connection = () => ClientInfo | undefined;

/** Tries `task` on each relay until it succeeds. A relay's answer is thrown in preference to a transient failure. */
export async function onAnyRelay<T>(connection: Connection, document: string, task: (relay: RelayApi) => Promise<T>): Promise<T> {
  let failure: unknown = offlineError();
  for (const url of [...(connection()?.relays ?? [])].sort((a, b) => Number(unresponsive.has(a)) - Number(unresponsive.has(b)))) {
    try {
      return await task(new RelayApi(url, document, connection));
    } catch (error) {
      // This relay is assembling the file, so another one would only receive it a second time.
      if (error instanceof TransientError && error.code === "NOT_STORED_YET") throw error;
      if (failure instanceof TransientError) failure = error;
    }
  }
  throw failure;
}

interface Call<T> {
  readonly path?: string;
  readonly query?: Record<string, string>;
  readonly method?: string;
  readonly headers?: Record<string, string>;
  readonly body?: Uint8Array<ArrayBuffer>;
  readonly timeoutMs?: number;
  /** Reads the response. Calling `progressed` restarts the timeout. */
  readonly parse?: (response: Response, progressed: () => void) => Promise<T>;
}

/** The attachments of one document on one relay. */
export class RelayApi {
  readonly #base: string;

  constructor(private readonly url: string, private readonly document: string, private readonly connection: Connection) {
    const { origin, pathname } = new URL(url.replace(/^ws/, "http"));
    this.#base = `${origin}${pathname.replace(/\/(sync)?$/, "")}/api/attachments`;
  }

  limits(timeoutMs: number = QUERY_TIMEOUT_MS): Promise<Limits> {
    return this.#call({ timeoutMs });
  }

  async list(): Promise<FileId[]> {
    return (await this.#call<{ attachments: FileId[] }>({ query: {} })).attachments;
  }

  /**
   * Starts or resumes an upload. The relay checks rights, size and quota before any content is sent.
   * With `copies`, it takes the content from another document, if the user may read one that has it.
   */
  async begin({ sha256, size }: FileId, copies: boolean): Promise<RemoteStatus> {
    try {
      return await this.#call({ method: "POST", path: `/${sha256}`, query: { size: String(size), ...(copies && { copy: "true" }) } });
    } catch (error) {
      if ((error as DriftwoodError).code !== "FORBIDDEN") throw error;
      // A user who may only read can still learn that no upload is needed.
      const status = await this.#call<RemoteStatus>({ path: `/${sha256}/status`, query: {} }).catch(() => undefined);
      if (!status?.stored) throw error;
      return status;
    }
  }

  send({ sha256, size }: FileId, offset: number, body: Uint8Array<ArrayBuffer>): Promise<RemoteStatus> {
    const headers = { "upload-offset": String(offset) };
    return this.#call({ method: "PUT", path: `/${sha256}`, query: { size: String(size) }, headers, body, timeoutMs: PART_TIMEOUT_MS });
  }

  receive({ sha256, size }: FileId, start: number, end: number): Promise<Uint8Array<ArrayBuffer>> {
    const parse = async (response: Response, progressed: () => void): Promise<Uint8Array<ArrayBuffer>> => {
      if (response.status !== 206 && end - start < size) throw this.#unsupported("ignores Range headers");
      const body = response.body?.pipeThrough(new TransformStream<Uint8Array, Uint8Array>({
        transform(chunk, output): void {
          progressed();
          output.enqueue(chunk);
        },
      }));
      return new Uint8Array(await new Response(body).arrayBuffer());
    };
    return this.#call({ path: `/${sha256}`, query: {}, headers: { range: `bytes=${start}-${end - 1}` }, parse });
  }

  /** The file's status. If a connection can be spared, the relay holds the request until `wait` is true or 20 seconds have passed. */
  async poll(sha256: string, wait: "stored" | "replicated"): Promise<RemoteStatus> {
    const path = `/${sha256}/status`;
    if (longPolls >= LONG_POLLS_MAX) return this.#call({ path, query: {} });
    longPolls += 1;
    return this.#call<RemoteStatus>({ path, query: { wait } }).finally(() => { longPolls -= 1; });
  }

  async #call<T>({ path = "", query, headers, timeoutMs = QUERY_TIMEOUT_MS, parse, ...init }: Call<T>): Promise<T> {
    const info = this.connection();
    if (!isReachable(info)) throw offlineError();
    const url = this.#base + path + (query ? `?${new URLSearchParams({ ...query, document: this.document })}` : "");
    const abort = new AbortController();
    let deadline = performance.now() + timeoutMs;
    // The WebSocket has a heartbeat, so it notices a dead network long before a request times out.
    const watchdog = setInterval(() => {
      if (!isReachable(this.connection()) || performance.now() > deadline) abort.abort();
    }, CONNECTION_CHECK_MS);
    try {
      const authorization = query && info.token ? { authorization: `Bearer ${info.token}` } : {};
      const response = await fetch(url, { ...init, headers: { ...headers, ...authorization }, signal: abort.signal });
      unresponsive.delete(this.url);
      if (!response.ok) throw await this.#refusal(response);
      return await (parse?.(response, () => { deadline = performance.now() + timeoutMs; }) ?? (response.json() as Promise<T>));
    } catch (cause) {
      if (cause instanceof DriftwoodError) throw cause;
      unresponsive.add(this.url);
      // A browser hides the 404 of a relay without attachments, because it has no CORS headers.
      const advice = "check that the relay supports attachments, and that proxies and the Content-Security-Policy allow this URL";
      throw new TransientError("TRANSFER_FAILED", `a request to ${this.#base} failed (${String(cause)}); ${advice}`, { cause });
    } finally {
      clearInterval(watchdog);
    }
  }

  async #refusal(response: Response): Promise<DriftwoodError> {
    const { status, headers } = response;
    const { code, error } = Object(await response.json().catch(() => undefined)) as { code?: string; error?: string };
    const rule = retryRuleOf(status, Number(headers.get("retry-after")));
    if (rule >= 0) {
      const failure = new TransientError(code ?? "TRANSFER_FAILED", error ?? `${this.#base} answered with status ${status}`);
      if (rule > 0) failure.retryAfterMs = rule;
      return failure;
    }
    if (code !== undefined) return new DriftwoodError(code, error ?? code);
    return this.#unsupported(status === 413 ? "refuses request bodies of 1 MiB" : `answered with status ${status}`);
  }

  #unsupported(problem: string): DriftwoodError {
    return new DriftwoodError("ATTACHMENTS_UNSUPPORTED", `${this.#base} ${problem}; upgrade the relay or configure its proxy`);
  }
}
