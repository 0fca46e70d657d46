/** Keeps the requests of a Cloudflare Worker apart. There, a socket or timer works only in the request that created it. */
import type { Setup } from "./core.js";
import { randomId } from "./random-id.js";

export const isWorkerd = "WebSocketPair" in globalThis;

/** The {@link Setup.scope} for a call of `open` or `workspace`. workerd does not tell which request calls, so each call gets its own. */
export const newScope = (relays: readonly string[]): Setup["scope"] =>
  isWorkerd && relays.length > 0 ? randomId() : undefined;
