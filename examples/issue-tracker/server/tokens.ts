/** Signs and verifies tokens with a key that the relay also has. */
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { importJWK, type JWTPayload, jwtVerify, SignJWT } from "jose";
import { DATA } from "./config.ts";

export const KEY_FILE = `${DATA}/key.json`;

if (!existsSync(KEY_FILE)) {
  mkdirSync(DATA, { recursive: true });
  writeFileSync(KEY_FILE, JSON.stringify({ kty: "oct", alg: "HS256", k: randomBytes(32).toString("base64url") }), {
    mode: 0o600,
  });
}
const key = await importJWK(JSON.parse(readFileSync(KEY_FILE, "utf8")));

export function signToken(user: string, claims: JWTPayload = {}): Promise<string> {
  return new SignJWT(claims)
    .setProtectedHeader({ alg: "HS256" })
    .setSubject(user)
    .setIssuedAt()
    .setExpirationTime("1h")
    .sign(key);
}

/** The user of an `Authorization` header, or `undefined` if its token is missing or invalid. */
export function userOf(header = ""): Promise<string | undefined> {
  return jwtVerify(header.replace(/^Bearer /, ""), key).then(
    ({ payload }) => payload.sub,
    () => undefined,
  );
}
