/** The client of the relay's HTTP interface for attachments. */
import { DriftwoodError } from "../error.js";
import {
  type Connection,
  type Endpoint,
  onAnyEndpoint,
  QUERY_TIMEOUT_MS,
  readBody,
  type Service,
  TransientError,
} from "../relay-http.js";
import type { FileId } from "./store.js";

export { type Connection, isReachable, TransientError } from "../relay-http.js";

export interface Limits {
  readonly max_bytes: number;
  readonly part_bytes: number;
}

export interface RemoteStatus {
  readonly stored: boolean;
  readonly replicated: boolean;
  readonly offset: number;
}

const PART_TIMEOUT_MAX_MS = 300_000;
/** Browsers open only six connections to a host. */
const LONG_POLLS_MAX = 2;

let longPolls = 0;
/** The upload part from which the next timeout is derived. */
let lastPart = { ms: 0, bytes: 0 };

/** The retry rule of an error, as the attachment queue takes it. */
export function retryRule(error: unknown): number {
  return error instanceof TransientError ? (error.retryAfterMs ?? 0) : -1;
}

export function offlineError(): TransientError {
  return new TransientError("OFFLINE", "the attachment cannot be transferred, because no relay is connected");
}

function unsupportedError(base: string, problem: string): DriftwoodError {
  return new DriftwoodError("ATTACHMENTS_UNSUPPORTED", `${base} ${problem}; upgrade the relay or configure its proxy`);
}

const ATTACHMENTS: Service = {
  name: "attachments",
  offlineError,
  unsupportedError: (base, status) =>
    unsupportedError(base, status === 413 ? "refuses request bodies of 1 MiB" : `answered with status ${status}`),
};

/** Tries `task` on each relay until it succeeds. */
export function onAnyRelay<T>(
  connection: Connection,
  document: string,
  task: (relay: RelayApi) => Promise<T>,
): Promise<T> {
  // A relay that is assembling the file ends the search, because another one would only receive it a second time.
  const isFinal = (error: unknown): boolean => error instanceof TransientError && error.code === "NOT_STORED_YET";
  return onAnyEndpoint(ATTACHMENTS, connection, document, (endpoint) => task(new RelayApi(endpoint)), isFinal);
}

/** The attachments of one document on one relay. */
export class RelayApi {
  constructor(private readonly endpoint: Endpoint) {}

  limits(timeoutMs: number = QUERY_TIMEOUT_MS): Promise<Limits> {
    return this.endpoint.call({ timeoutMs });
  }

  async list(): Promise<FileId[]> {
    return (await this.endpoint.call<{ attachments: FileId[] }>({ query: {} })).attachments;
  }

  /**
   * Starts or resumes an upload. The relay checks rights, size and quota before any content is sent.
   * With `copies`, it takes the content from another document, if the user may read one that has it.
   */
  async begin({ sha256, size }: FileId, copies: boolean): Promise<RemoteStatus> {
    try {
      return await this.endpoint.call({
        method: "POST",
        path: `/${sha256}`,
        query: { size: String(size), ...(copies && { copy: "true" }) },
      });
    } catch (error) {
      if ((error as DriftwoodError).code !== "FORBIDDEN") throw error;
      // A user who may only read can still learn that no upload is needed.
      const status = await this.endpoint
        .call<RemoteStatus>({ path: `/${sha256}/status`, query: {} })
        .catch(() => undefined);
      if (!status?.stored) throw error;
      return status;
    }
  }

  /**
   * `fetch` hides the progress within a part, so a stall looks like a slow link. A part therefore gets three times as long as the
   * last one took, whether that succeeded or timed out. A smaller part does not shorten that time.
   */
  send({ sha256, size }: FileId, offset: number, body: Uint8Array<ArrayBuffer>): Promise<RemoteStatus> {
    const headers = { "upload-offset": String(offset) };
    const [start, timeoutMs] = [
      performance.now(),
      Math.min(Math.max(3 * lastPart.ms, QUERY_TIMEOUT_MS), PART_TIMEOUT_MAX_MS),
    ];
    return this.endpoint
      .call<RemoteStatus>({
        method: "PUT",
        path: `/${sha256}`,
        query: { size: String(size) },
        headers,
        body,
        timeoutMs,
      })
      .finally(() => {
        const ms = performance.now() - start;
        if (ms > lastPart.ms || body.length >= lastPart.bytes) lastPart = { ms, bytes: body.length };
      });
  }

  receive({ sha256, size }: FileId, start: number, end: number): Promise<Uint8Array<ArrayBuffer>> {
    const parse = async (response: Response, progressed: () => void): Promise<Uint8Array<ArrayBuffer>> => {
      if (response.status !== 206 && end - start < size)
        throw unsupportedError(this.endpoint.base, "ignores Range headers");
      return readBody(response, progressed);
    };
    return this.endpoint.call({
      path: `/${sha256}`,
      query: {},
      headers: { range: `bytes=${start}-${end - 1}` },
      parse,
    });
  }

  /** The file's status. If a connection can be spared, the relay holds the request until `wait` is true or 20 seconds have passed. */
  async poll(sha256: string, wait: "stored" | "replicated"): Promise<RemoteStatus> {
    const path = `/${sha256}/status`;
    if (longPolls >= LONG_POLLS_MAX) return this.endpoint.call({ path, query: {} });
    longPolls += 1;
    return this.endpoint.call<RemoteStatus>({ path, query: { wait } }).finally(() => {
      longPolls -= 1;
    });
  }
}
