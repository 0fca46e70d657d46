import type { ErrorCode } from "./error-code.js";
import type { DriftwoodErrorShape } from "./types.js";

const BRAND = Symbol.for("DriftwoodError");

/** Every error of this package: an `Error` with a `code` that stays the same while messages may change. */
export class DriftwoodError extends Error implements DriftwoodErrorShape {
  override readonly name = "DriftwoodError";

  constructor(
    readonly code: ErrorCode,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
    Object.defineProperty(this, BRAND, { value: true });
  }

  /** An entry point that works without the WebAssembly module has its own copy of this class. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    if (this !== DriftwoodError) return super[Symbol.hasInstance](value);
    return typeof value === "object" && value !== null && BRAND in value;
  }
}

/** The rejection of `wipe` and `destroy` with the code `UNSENT_CHANGES`. Nothing was deleted. */
export class UnsentError extends DriftwoodError {
  constructor(
    message: string,
    /** The documents with refused work, or with changes or files that no relay has acknowledged. */
    readonly names: readonly string[],
  ) {
    super("UNSENT_CHANGES", message);
  }
}

/** Takes an error that crossed over from WebAssembly for what it is. */
export function asDriftwoodError(error: unknown): DriftwoodError {
  if (error instanceof DriftwoodError) return error;
  if (error instanceof Error) {
    const code: unknown = (error as { code?: unknown }).code;
    // The original is no cause, but the same thing in another shape.
    if (error.name === "DriftwoodError" && typeof code === "string") return new DriftwoodError(code, error.message);
    return new DriftwoodError("INTERNAL", error.message, { cause: error });
  }
  return new DriftwoodError("INTERNAL", String(error));
}

/** What to do about what a relay answers most. */
const ADVICE: { readonly [code: string]: string } = {
  UNAUTHENTICATED: "pass a valid token to open() or doc.setToken()",
  FORBIDDEN: "refused() lists the changes that the relay refuses",
};

/** A problem with a relay or another tab, and what was said of it. */
export function linkError(code: string, said: string): DriftwoodError {
  const advice = ADVICE[code];
  return new DriftwoodError(code, advice === undefined ? said : `${said} (${advice})`);
}

/** Hands an error of a subscriber to the host, as event listeners' errors are: it must not stop the others. */
export function reportUncaught(error: unknown): void {
  // A trap is reported once, and then ends every background task.
  if (error instanceof DriftwoodError && error.code === "PANIC") return;
  if (typeof reportError === "function") reportError(error);
  else queueMicrotask(() => { throw error; });
}
