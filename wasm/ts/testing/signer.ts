/** Signs the tokens of a test relay. */
import { generateKeyPairSync, sign } from "node:crypto";

import { DriftwoodError } from "../error.js";
import type { Claims, Grant } from "./types.js";

const LIFETIME_S = 24 * 3600;

export class Signer {
  readonly #pair = generateKeyPairSync("ed25519");
  /** A JSON Web Key. */
  readonly publicKey = JSON.stringify(this.#pair.publicKey.export({ format: "jwk" }));

  constructor(private readonly defaultGrants: readonly Grant[]) {}

  sign({ docs = this.defaultGrants, ...claims }: Claims): string {
    const iat = Math.floor(Date.now() / 1000);
    const signed = [{ alg: "EdDSA" }, { iat, exp: iat + LIFETIME_S, docs, ...claims }]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
      .join(".");
    return `${signed}.${sign(null, Buffer.from(signed), this.#pair.privateKey).toString("base64url")}`;
  }
}

export function checkedClaims(claims: Claims): Claims {
  const { sub } = Object(claims) as Partial<Claims>;
  if (typeof sub !== "string" || sub === "")
    throw new DriftwoodError("INVALID_ARGUMENT", 'the claims must name a user, as in { sub: "ada" }');
  return claims;
}
