/** The messages between tabs that share a relay connection. An incompatible change needs a new {@link PREFIX}. */
import { randomId } from "../random-id.js";

/** Begins the names of the locks and channels. */
export const PREFIX = "driftwood-socket-1";

/** Whether the leader's connection takes followers: not yet, yes, or no, because it is full or the relay cannot multiplex. */
export type Vacancy = "connecting" | "open" | "closed";

/** A message on the channel of the whole group. */
export type GroupMessage =
  | { readonly kind: "ask" }
  | { readonly kind: "elected" }
  | { readonly kind: "offer"; readonly leader: string; readonly vacancy: Vacancy }
  | { readonly kind: "join"; readonly leader: string; readonly follower: string };

/** A follower's message on its own channel to the leader. */
export type FollowerMessage = Uint8Array | "ping" | "close";

/** The leader's message on that channel. A number answers a ping with the socket's `bufferedAmount`. */
export type LeaderMessage = ArrayBuffer | number | "open" | "close" | "handover";

/** A random name for a leader, or for a follower's channel and lock. */
export const uniqueName = (): string => `${PREFIX}:${randomId()}`;
