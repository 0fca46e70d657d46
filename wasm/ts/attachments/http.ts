/** Makes the transfers' requests to the relays. `Request` in the client core describes each kind. */

import type { TransferAnswer, TransferCommand } from "../core.js";
import { DriftwoodError } from "../error.js";
import {
  type Call,
  type Connection,
  type Endpoint,
  onAnyEndpoint,
  readBody,
  type Service,
  TransientError,
} from "../relay-http.js";

export { type Connection, isReachable, TransientError } from "../relay-http.js";

/** The way of one upload. All of its parts go to the relay that has begun it. */
export interface Route {
  readonly connection: Connection;
  endpoint?: Endpoint;
  /** The relay has taken a part. */
  progressed(): void;
}

const KINDS: ReadonlySet<string> = new Set(["limits", "listRemote", "begin", "send", "receive", "status"]);

/** Browsers open only six connections to a host. */
const LONG_POLLS_MAX = 2;
let longPolls = 0;

const ATTACHMENTS: Service = {
  name: "attachments",
  offlineError: () =>
    new TransientError("OFFLINE", "the attachment cannot be transferred, because no relay is connected"),
  unsupportedError: (base, status) => {
    const problem = status === 413 ? "refuses request bodies of 1 MiB" : `answered with status ${status}`;
    return new DriftwoodError(
      "ATTACHMENTS_UNSUPPORTED",
      `${base} ${problem}; upgrade the relay or configure its proxy`,
    );
  },
};

/** A relay that is assembling the file ends the search, because another one would only receive it a second time. */
function isFinal(error: unknown): boolean {
  return error instanceof TransientError && error.code === "NOT_STORED_YET";
}

export function isRequest(kind: string): boolean {
  return KINDS.has(kind);
}

/** Tries each relay until one succeeds. */
export async function request(
  [kind, , document, sha256, value, size = 0, offset = 0, timeoutMs = 0]: TransferCommand,
  connection: Connection,
  route: Route | undefined,
  signal: AbortSignal,
): Promise<TransferAnswer> {
  const path = `/${sha256}`;
  const call = <T>(what: Call<T>, upload?: Route): Promise<T> => {
    const attempt = (endpoint: Endpoint): Promise<T> => {
      if (upload !== undefined) upload.endpoint = endpoint;
      return endpoint.call({ ...what, signal });
    };
    return onAnyEndpoint(ATTACHMENTS, upload?.connection ?? connection, document, attempt, isFinal);
  };
  switch (kind) {
    case "limits":
      return ["limits", await call({ timeoutMs })];
    case "listRemote":
      return ["listing", (await call<{ attachments: unknown[] }>({ query: {}, timeoutMs })).attachments];
    case "begin": {
      const query = { size: String(size), ...(value === true && { copy: "true" }) };
      return ["status", await call({ method: "POST", path, query, timeoutMs }, route)];
    }
    case "send": {
      const [endpoint, body] = [route!.endpoint!, value as Uint8Array<ArrayBuffer>];
      const [query, headers] = [{ size: String(size) }, { "upload-offset": String(offset) }];
      try {
        const status = await endpoint.call({ method: "PUT", path, query, headers, body, timeoutMs, signal });
        route!.progressed();
        return ["status", status];
      } catch (error) {
        if (!isFinal(error)) endpoint.tryLast();
        throw error;
      }
    }
    case "receive": {
      const parse = async (response: Response, progressed: () => void): Promise<TransferAnswer> => {
        const isPartial = response.status === 206;
        // A proxy that ignores the range sends the whole file.
        const isUseless = !isPartial && Number(response.headers.get("content-length")) > size;
        if (isUseless) await response.body?.cancel();
        return ["range", isUseless ? new Uint8Array() : await readBody(response, progressed), isPartial];
      };
      // Each chunk restarts the default timeout.
      return call({ path, query: {}, headers: { range: `bytes=${offset}-${offset + size - 1}` }, parse });
    }
    default: {
      const waits = value !== undefined && longPolls < LONG_POLLS_MAX;
      longPolls += Number(waits);
      const status = call({ path: `${path}/status`, query: waits ? { wait: value as string } : {}, timeoutMs });
      return ["status", await status.finally(() => (longPolls -= Number(waits)))];
    }
  }
}
