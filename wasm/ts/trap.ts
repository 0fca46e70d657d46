/**
 * Stops all use of the WebAssembly module after a trap, because its memory can no longer be trusted.
 *
 * `scripts/pack.mjs` routes wasm-bindgen's glue through {@link callExport}, {@link callBack} and {@link untilPoisoned}.
 */
import { asDriftwoodError, DriftwoodError } from "./error.js";

/** Why nothing in the module can be called any more. */
let poison: DriftwoodError | undefined;
const watchers = new Set<(error: DriftwoodError) => void>();

export function poisonWith(message: string): DriftwoodError {
  if (poison === undefined) {
    poison = new DriftwoodError("PANIC", `driftwood-sync crashed; reload the page (${message})`);
    // The app may have no listener and no pending call.
    console.error(poison);
    for (const watcher of watchers) watcher(poison);
    watchers.clear();
  }
  return poison;
}

/** Tells `watcher` when the module traps. Returns how to stop. */
export function onPoison(watcher: (error: DriftwoodError) => void): () => void {
  watchers.add(watcher);
  return () => watchers.delete(watcher);
}

/** Throws once the module has trapped. */
export function checkSound(): void {
  if (poison !== undefined) throw poison;
}

function trapped(error: Error): DriftwoodError {
  // A panic has reported itself by now. Rust aborts without one only if an allocation fails.
  const failure = poisonWith(/unreachable/i.test(error.message) ? "out of memory" : error.message);
  // The trap has the stack trace.
  failure.cause ??= error;
  return failure;
}

/** What to throw for what a call into the module threw. */
export function fromModule(error: unknown): DriftwoodError {
  return error instanceof WebAssembly.RuntimeError ? trapped(error) : asDriftwoodError(error);
}

type Export = (...args: unknown[]) => unknown;

/** Calls an export of the module, unless it has trapped. */
export function callExport(call: Export, ...args: unknown[]): unknown {
  checkSound();
  try {
    // V8 11 (Chrome 110 to 119) can crash if it deoptimises a function during an inlined WebAssembly call that returns an
    // object. A call through a proxy is never inlined.
    return new Proxy(call, {})(...args);
  } catch (error) {
    throw error instanceof WebAssembly.RuntimeError ? trapped(error) : error;
  }
}

/** Runs the module for a timer, an event or a finalizer. No caller would catch a trap there, and after one it does nothing. */
export function callBack(call: Export, ...args: unknown[]): unknown {
  try {
    return poison ? undefined : call(...args);
  } catch (error) {
    // A `RangeError` means that the stack or JavaScript's memory ran out. It has ended the module's task halfway too.
    if (error instanceof WebAssembly.RuntimeError || error instanceof RangeError) trapped(error);
    if (poison === undefined) throw error;
    return undefined;
  }
}

/** Settles as `promise` does, but rejects as soon as the module traps. */
export function untilPoisoned<T>(promise: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    void promise.then(resolve, reject).then(onPoison(reject));
    checkSound();
  });
}
