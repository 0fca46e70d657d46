import { startUploads } from "./attachment-hooks.js";
import init, { checkLinks, initSync, onPanic, onRefused, onRestart, onUpload, setAdapterOpener, setPreloader, setSharedSocketOpener, type Setup, type Source } from "./core.js";
import { inheritVaults } from "./encryption-hooks.js";
import { DriftwoodError } from "./error.js";
import { openHatch } from "./hatch.js";
import { requestLogin } from "./login.js";
import { databaseName } from "./preview/database.js";
import { tellRefused } from "./refused.js";
import { dialEarly } from "./shared-socket/early-socket.js";
import { canShareSockets, groupName, openSharedSocket } from "./shared-socket/socket.js";
import { preload, takePreloaded } from "./storage/preload.js";
import { openAdapter } from "./storage/setup.js";
import { checkSound, fromModule, poisonWith } from "./trap.js";
import type { OpenOptions } from "./types.js";
import { isWorkerd } from "./workerd.js";

/** How a host gets at `core.wasm`. */
export type Locate = () => Source | Promise<Source>;

let loading: Promise<void> | undefined;
let isLoaded = false;

/** Reads IndexedDB and dials the relays while the module loads. The client takes over whatever has succeeded. */
export function startEarly({ namespace, relays = [], memory, adapter }: Pick<Setup, "namespace" | "relays" | "memory" | "adapter">, token: OpenOptions["token"]): void {
  if (isLoaded || adapter !== undefined || !canShareSockets()) return;
  const database = databaseName(namespace);
  if (memory !== true) preload(database);
  const dial = (): void => relays.forEach((relay) => void dialEarly(relay, groupName(relay, database), () => !isLoaded));
  // A socket is of no use without the token. The caller shares this call of the function, and reports its failure.
  if (typeof token === "function") requestLogin(token).then(dial, () => undefined);
  else dial();
}

/** Loads the WebAssembly once; a failed attempt can be repeated. */
export function load(locate: Locate, source: Source | Promise<Source | undefined> | undefined): Promise<void> {
  let found: Source | undefined;
  const instantiated = async () => {
    const given = source instanceof Promise ? await source : source;
    return instantiate((found = given ?? (await locate())), given === undefined);
  };
  loading ??= instantiated().catch((cause: unknown) => {
    loading = undefined;
    const from = typeof found === "string" || found instanceof URL ? ` from ${found}` : "";
    const reason = typeof WebAssembly === "undefined" ? "WebAssembly is turned off, as in Lockdown Mode" : String(cause);
    // Another location does not help against a policy or a lack of memory.
    const help = source === undefined && !/Lockdown|-eval|CSP|memory/.test(reason) ? "; pass its location: open(name, { wasm })" : "";
    throw new DriftwoodError("LOAD_FAILED", `the WebAssembly of driftwood-sync could not be loaded${from} (${reason})${help}`, { cause });
  });
  return loading;
}

async function instantiate(found: Source, isLocated: boolean): Promise<void> {
  // To find out what it is given, `init` asks for `Request`, for which Node loads all of `fetch`: a third of what the first
  // document takes. In workerd, other requests must not wait for this one. Browsers do not compile or start a large module at once.
  const startsAtOnce = (isLocated || isWorkerd) && found instanceof WebAssembly.Module;
  const { memory } = startsAtOnce ? initSync({ module: found }) : await init({ module_or_path: found });
  isLoaded = true;
  openHatch(memory);
  onPanic(poisonWith);
  setAdapterOpener(openAdapter);
  setPreloader(takePreloaded);
  setSharedSocketOpener(openSharedSocket);
  onUpload(startUploads);
  onRestart(inheritVaults);
  onRefused(tellRefused);
  // The check must start before the app's own listener calls `synced()`, so these listeners capture.
  for (const event of ["visibilitychange", "resume", "online"]) {
    globalThis.document?.defaultView?.addEventListener(event, checkLinks, true);
  }
}

/** Makes a call into the module; what it throws is a {@link DriftwoodError}. */
export function guarded<T, A>(call: (on: A) => T, on: A): T {
  checkSound();
  try {
    return call(on);
  } catch (error) {
    throw fromModule(error);
  }
}

/** The same for a call that answers later. */
export async function guardedAsync<T>(call: () => Promise<T>): Promise<T> {
  checkSound();
  try {
    return await call();
  } catch (error) {
    throw fromModule(error);
  }
}
