/**
 * A WebSocket that connects while the WebAssembly module loads.
 *
 * The socket is idle and unshared until the client takes it, so a slow download does not delay other tabs. If it fails, the client dials again.
 */

/** A relay closes a connection whose `Hello` has not arrived within five seconds. */
const OPEN_MS = 3000;
/** The timeout of a connection attempt, as in `net/socket.rs`. */
const DIAL_MS = 10_000;

interface EarlySocket {
  readonly socket: WebSocket;
  /** Copies of the events so far. */
  readonly events: Event[];
  readonly listening: AbortController;
  /** The end of its use, on the clock of `Date.now`. The timer may be late in a hidden tab. */
  dueMs: number;
  timer?: ReturnType<typeof setTimeout>;
}

/** By the name of the tabs' group. */
const sockets = new Map<string, EarlySocket>();

/** Dials `url`, unless another tab leads the group or `isWanted` returns false by then. */
export async function dialEarly(url: string, group: string, isWanted: () => boolean): Promise<void> {
  try {
    // Only the module knows where the socket of another address is.
    if (!new URL(url).pathname.endsWith("/sync")) return;
    // The app may have switched this relay off; see `runtime/client/offline_switch.rs`.
    if (Object.keys(globalThis.localStorage ?? {}).some((key) => key.startsWith("driftwood-offline:"))) return;
    const { held = [] } = await navigator.locks.query();
    if (isWanted() && !sockets.has(group) && !held.some(({ name }) => name === group)) dial(url, group);
  } catch {
    // The client's own attempt reports an invalid or blocked address.
  }
}

function dial(url: string, group: string): void {
  const early: EarlySocket = { socket: new WebSocket(url), events: [], listening: new AbortController(), dueMs: 0 };
  const { socket, events, listening } = early;
  const [close, options] = [() => closeEarlySocket(group), { signal: listening.signal }];
  const closeAfter = (ms: number): void => {
    clearTimeout(early.timer);
    [early.timer, early.dueMs] = [setTimeout(close, ms), Date.now() + ms];
  };
  const onOpen = (): void => {
    events.push(new Event("open"));
    closeAfter(OPEN_MS);
  };
  sockets.set(group, early);
  closeAfter(DIAL_MS);
  socket.binaryType = "arraybuffer";
  socket.addEventListener("open", onOpen, options);
  socket.addEventListener("message", ({ data }) => events.push(new MessageEvent("message", { data })), options);
  socket.addEventListener("close", close, options);
  globalThis.addEventListener?.("pagehide", close, options);
}

function remove(group: string): EarlySocket | undefined {
  const early = sockets.get(group);
  sockets.delete(group);
  early?.listening.abort();
  clearTimeout(early?.timer);
  return early;
}

export function closeEarlySocket(group: string): void {
  remove(group)?.socket.close();
}

/** Hands over the group's socket. It repeats its events so far in a microtask, so add the listeners at once. */
export function takeEarlySocket(group: string): WebSocket | undefined {
  if (Date.now() >= (sockets.get(group)?.dueMs ?? 0)) closeEarlySocket(group);
  const early = remove(group);
  if (early === undefined) return undefined;
  const { socket, events } = early;
  queueMicrotask(() => events.forEach((event) => socket.dispatchEvent(event)));
  return socket;
}
