/** Reads a token's claims, to select the user's stored copies and connection. Only the relay verifies the token. */
import { checkedText } from "./check.js";
import { claimsOf } from "./claims.js";
import type { Login, Setup } from "./core.js";
import { asDriftwoodError, DriftwoodError } from "./error.js";
import type { TokenProvider } from "./types.js";
import { isWorkerd } from "./workerd.js";

const PROVIDER_TIMEOUT_MS = 10_000;
/** With a namespace, `open` waits this long for a token function. A cached token arrives in time, and selects a shared connection. */
const PROVIDER_PATIENCE_MS = 200;

/** Claims that describe one token or one sign-in, and not the user's rights: those of JWT, OpenID Connect and common providers. */
const VOLATILE_CLAIMS = new Set(
  "iat nbf jti nonce auth_time at_hash c_hash s_hash rt_hash sid session_id session_state amr acr aal fva uti aio rh origin_jti event_id updated_at".split(
    " ",
  ),
);

/** Calls in progress, so that documents that open together share one call. */
const pending = new WeakMap<TokenProvider, Promise<Login>>();
/** For each call, a promise that resolves when `open` stops waiting for it. */
const patiences = new WeakMap<Promise<Login>, Promise<void>>();

/**
 * Node's entry sets `verify`. It returns a promise unless the setup's token may be used at once, which rejects if no relay accepts
 * the token.
 */
export const verification: { verify?: (setup: Setup, load: () => Promise<unknown>) => Promise<void> | undefined } = {};

export function parseToken(token: string): Login {
  const { sub, iss, aud, docs, role, exp, ...others } = claimsOf(checkedText(token, "token"));
  if (typeof sub !== "string" || sub === "") return { token, identity: token };
  // Tokens with different grants cannot replace each other, and a relay's rules may derive grants from any claim.
  const values = Object.entries(others).flatMap(([name, value]) =>
    VOLATILE_CLAIMS.has(name) ? [] : ruleValues(name, value),
  );
  // The identity is stored with unsent changes. Its first line is what version 0.1.1 stored, and the hash keeps other claims off the disk.
  const identity =
    JSON.stringify([sub, iss, aud, docs, role]) + (values.length > 0 ? `\n${hash(JSON.stringify(values.sort()))}` : "");
  const clockLagMs = typeof others["iat"] === "number" ? Math.max(0, others["iat"] * 1000 - Date.now()) : 0;
  return { token, identity, user: sub, clockLagMs, ...(typeof exp === "number" && { expiresMs: exp * 1000 }) };
}

/** The strings and numbers in a claim, each with its path. These are the values that a rule can read. */
function ruleValues(path: string, value: unknown): string[] {
  if (typeof value === "string" || typeof value === "number") return [`${path}=${value}`];
  return Object.entries(value ?? {}).flatMap(([key, part]) =>
    ruleValues(Array.isArray(value) ? path : `${path}.${key}`, part),
  );
}

/** Two independent 32-bit hashes. They need not be cryptographic, because a collision only puts two tokens on one connection. */
function hash(text: string): string {
  let [first, second] = [0, 0];
  for (let index = 0; index < text.length; index++) {
    first = Math.imul(first ^ text.charCodeAt(index), 0x0100_0193);
    second = Math.imul(second ^ (second >>> 15) ^ text.charCodeAt(index), 0x5bd1_e995);
  }
  return `${first},${second}`;
}

/** The result of the `token` option when a document or a workspace opens. */
export interface FirstLogin extends Pick<Setup, "login" | "provider" | "lateLogin" | "hasTokenFailed"> {
  /** Resolves when the token function has answered, with its error if it has failed. */
  readonly failure?: Promise<DriftwoodError | undefined>;
}

export const fixedLogin = (token: string | undefined): FirstLogin => ({
  login: token === undefined ? undefined : parseToken(token),
});

/**
 * Calls the token function while the module loads. Without a namespace, the token's user selects the stored copies, so this
 * waits for the token function and rejects if it fails. With a namespace it waits only briefly, and the client receives the token later.
 */
export async function firstLogin(
  token: TokenProvider,
  namespace: string | undefined,
  loading: Promise<unknown>,
): Promise<FirstLogin> {
  const request = requestLogin(token);
  let [login, hasAnswered, answeredMs] = [undefined as Login | undefined, false, 0];
  const answer = request
    .catch(() => undefined)
    .then((result) => {
      [hasAnswered, answeredMs] = [true, Date.now()];
      return (login = result);
    });
  await Promise.all([loading, Promise.race(namespace === undefined ? [request] : [answer, patienceFor(request)])]);
  const expiresMs = (login?.expiresMs ?? Infinity) - (login?.clockLagMs ?? 0);
  // A cached token can expire during a slow download.
  if (answeredMs < expiresMs && expiresMs <= Date.now()) return firstLogin(token, namespace, loading);
  const failure = request.then(() => undefined, asDriftwoodError);
  return {
    login,
    failure,
    provider: namespace === undefined ? undefined : token,
    hasTokenFailed: hasAnswered && login === undefined,
    lateLogin: hasAnswered ? undefined : answer,
  };
}

function patienceFor(request: Promise<Login>): Promise<void> {
  const patience =
    patiences.get(request) ??
    new Promise<void>((resolve) => {
      setTimeout(resolve, PROVIDER_PATIENCE_MS);
    });
  patiences.set(request, patience);
  return patience;
}

/** Calls the app's token function. Rejects with `TOKEN_FAILED`. */
export function requestLogin(provider: TokenProvider): Promise<Login> {
  const login = pending.get(provider) ?? call(provider).finally(() => pending.delete(provider));
  // A request that ends would leave the other requests waiting for its call.
  if (!isWorkerd) pending.set(provider, login);
  return login;
}

async function call(provider: TokenProvider): Promise<Login> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(
      () => reject(new Error(`no result within ${PROVIDER_TIMEOUT_MS / 1000} s`)),
      PROVIDER_TIMEOUT_MS,
    );
  });
  try {
    return parseToken(await Promise.race([provider(), timeout]));
  } catch (cause) {
    throw new DriftwoodError("TOKEN_FAILED", `the token function failed: ${String(cause)}`, { cause });
  } finally {
    clearTimeout(timer);
  }
}
