import { startUploads } from "./attachment-hooks.js";
import init, { initSync, onPanic, onUpload, setAdapterOpener, setSharedSocketOpener, type Source } from "./core.js";
import { asDriftwoodError, DriftwoodError } from "./error.js";
import { openHatch } from "./hatch.js";
import { openSharedSocket } from "./shared-socket/socket.js";
import { openAdapter } from "./storage/setup.js";

/** How a host gets at `core.wasm`. */
export type Locate = () => Source | Promise<Source>;

let loading: Promise<void> | undefined;
/** Why nothing in the module can be called any more. */
let poison: DriftwoodError | undefined;
const watchers = new Set<(error: DriftwoodError) => void>();

/** Loads the WebAssembly once; a failed attempt can be repeated. */
export function load(locate: Locate, source: Source | undefined): Promise<void> {
  let found: Source | undefined;
  const instantiated = async () => instantiate((found = source ?? (await locate())), source === undefined);
  loading ??= instantiated().catch((error: unknown) => {
    loading = undefined;
    const from = typeof found === "string" || found instanceof URL ? ` from ${found}` : "";
    const help = source === undefined ? "; pass its location: open(name, { wasm })" : "";
    throw new DriftwoodError("LOAD_FAILED", `the WebAssembly of driftwood-sync could not be loaded${from}${help}`, { cause: error });
  });
  return loading;
}

async function instantiate(found: Source, isLocated: boolean): Promise<void> {
  // To find out what it is given, `init` asks for `Request`, for which Node loads all of `fetch`: a third of what the first
  // document takes. Browsers do not compile or start a large module at once.
  const isOurs = isLocated && found instanceof WebAssembly.Module;
  const { memory } = isOurs ? initSync({ module: found }) : await init({ module_or_path: found });
  openHatch(memory);
  onPanic(poisonWith);
  setAdapterOpener(openAdapter);
  setSharedSocketOpener(openSharedSocket);
  onUpload(startUploads);
}

function poisonWith(message: string): DriftwoodError {
  if (poison === undefined) {
    poison = new DriftwoodError("PANIC", `driftwood-sync crashed; reload the page (${message})`);
    for (const watcher of watchers) watcher(poison);
    watchers.clear();
  }
  return poison;
}

/** Tells `watcher` when the module panics. Returns how to stop. */
export function onPoison(watcher: (error: DriftwoodError) => void): () => void {
  watchers.add(watcher);
  return () => watchers.delete(watcher);
}

/** Throws once the module has panicked. */
export function checkSound(): void {
  if (poison !== undefined) throw poison;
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

/** What to throw for what a call into the module threw. */
export function fromModule(error: unknown): DriftwoodError {
  // After a trap the module's memory cannot be trusted, and its borrow flags are stuck.
  if (!(error instanceof WebAssembly.RuntimeError)) return asDriftwoodError(error);
  const failure = poisonWith(error.message);
  // The trap has the stack trace.
  failure.cause ??= error;
  return failure;
}
