/** On a server, tokens come from callers. A relay verifies each one before it selects a user's copies or connection. */
import { createHash } from "node:crypto";

import { checkStoredLogin, type Setup, verifyLogin } from "./core.js";
import { asDriftwoodError } from "./error.js";
import { guardedAsync } from "./load.js";
import { verification } from "./login.js";

/** After a relay's acceptance, a token is not checked again for this long. It bounds how long a revoked token can open stored copies. */
const ACCEPTANCE_MS = 10_000;
/** The most tokens that the process remembers. */
const ACCEPTED_MAX = 10_000;

/** When a relay last accepted each token, by its digest. The oldest comes first. */
const accepted = new Map<string, number>();
/** Checks in progress, so that documents that open together share one. */
const pending = new Map<string, Promise<void>>();

const hash = (text: string): string => createHash("sha256").update(text).digest("base64url");

export function installVerification(): void {
  verification.verify = verify;
}

function verify(setup: Setup, load: () => Promise<unknown>): Promise<void> | undefined {
  const { login, relays = [], namespace, adapter } = setup;
  if (login === undefined) return undefined;
  if (relays.length === 0) {
    if (namespace !== undefined || adapter === undefined || login.user === undefined) return undefined;
    return load().then(() => guardedAsync(() => checkStoredLogin(setup, hash(login.token))));
  }
  const digest = `${hash(login.token)} ${hash(JSON.stringify(relays))}`;
  // Each storage records the accepted tokens itself.
  const key = JSON.stringify([digest, adapter, namespace]);
  const acceptedAt = accepted.get(key);
  const isFresh = Date.now() < Math.min((acceptedAt ?? 0) + ACCEPTANCE_MS, login.expiresMs ?? Infinity);
  if (isFresh) return undefined;

  const check = async (): Promise<void> => {
    await load();
    try {
      if (!(await guardedAsync(() => verifyLogin(setup, digest, acceptedAt !== undefined)))) return;
    } catch (error) {
      if (asDriftwoodError(error).code === "UNAUTHENTICATED") accepted.delete(key);
      throw error;
    }
    accepted.delete(key);
    accepted.set(key, Date.now());
    if (accepted.size > ACCEPTED_MAX) accepted.delete(accepted.keys().next().value!);
  };
  const running = pending.get(key) ?? check().finally(() => pending.delete(key));
  pending.set(key, running);
  return running;
}
