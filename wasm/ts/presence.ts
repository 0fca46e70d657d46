import { checkedJson } from "./check.js";
import { DriftwoodError } from "./error.js";
import { opaque } from "./opaque.js";
import type { Session } from "./session.js";
import type { Presence } from "./types.js";

/** What fits into one announcement. */
const BYTES_MAX = 4096;
/** Sealing adds a header, padding and a tag. */
const ENCRYPTED_BYTES_MAX = 3900;

/** Who else is here. What people say about themselves travels as JSON. */
export class PresenceState implements Presence {
  static {
    opaque(this);
  }

  #self: unknown;
  #others: ReadonlyMap<string, unknown> = new Map();
  /** What they said, as it came: they say it again every few seconds, so that they are known to be there still. */
  readonly #heard = new Map<string, string>();

  constructor(private readonly session: Session) {}

  get self(): unknown {
    return this.#self;
  }

  get others(): ReadonlyMap<string, unknown> {
    return this.#others;
  }

  set(state: unknown): void {
    if (state === null || state === undefined) {
      this.session.demand((raw) => raw.setPresence(undefined));
      this.#self = undefined;
      return;
    }
    const bytesMax = this.session.isEncrypted ? ENCRYPTED_BYTES_MAX : BYTES_MAX;
    const tooLong = () => new DriftwoodError("LIMIT_PRESENCE", `a presence has at most ${bytesMax} bytes as JSON`);
    // The first check is an estimate that also counts omitted properties, so it has a margin.
    const bytes = new TextEncoder().encode(checkedJson(state, 16 * BYTES_MAX, tooLong));
    if (bytes.length > bytesMax) throw tooLong();
    this.session.demand((raw) => raw.setPresence(bytes));
    this.#self = state;
  }

  /** Takes in what somebody else said; `undefined` when they are gone. Whether it made a difference. */
  receive(peer: string, bytes: Uint8Array | undefined): boolean {
    const json = bytes && new TextDecoder().decode(bytes);
    if (json === this.#heard.get(peer)) return false;
    if (json === undefined) this.#heard.delete(peer);
    else this.#heard.set(peer, json);
    const state = parsed(json);
    if (state === undefined && !this.#others.has(peer)) return false;
    const others = new Map(this.#others);
    if (state === undefined) others.delete(peer);
    else others.set(peer, state);
    this.#others = others;
    return true;
  }
}

/** JSON of somebody else's making: what is none counts as nothing said. */
function parsed(json = ""): unknown {
  try {
    return JSON.parse(json) as unknown;
  } catch {
    return undefined;
  }
}
