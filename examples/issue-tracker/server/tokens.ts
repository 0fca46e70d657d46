/** Signs and verifies tokens with a key pair. The relay gets only the public key. */
import { createPrivateKey, createPublicKey, generateKeyPairSync } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { type JWTPayload, jwtVerify, SignJWT } from "jose";
import { DATA } from "./config.ts";

const PRIVATE_KEY_FILE = `${DATA}/private-key.pem`;
export const PUBLIC_KEY_FILE = `${DATA}/public-key.json`;

if (!existsSync(PRIVATE_KEY_FILE)) {
  mkdirSync(DATA, { recursive: true });
  const pair = generateKeyPairSync("ed25519");
  writeFileSync(PRIVATE_KEY_FILE, pair.privateKey.export({ type: "pkcs8", format: "pem" }), { mode: 0o600 });
}
const privateKey = createPrivateKey(readFileSync(PRIVATE_KEY_FILE));
const publicKey = createPublicKey(privateKey);
writeFileSync(PUBLIC_KEY_FILE, JSON.stringify(publicKey.export({ format: "jwk" })));

export function signToken(user: string, claims: JWTPayload = {}): Promise<string> {
  return new SignJWT(claims)
    .setProtectedHeader({ alg: "EdDSA" })
    .setSubject(user)
    .setIssuedAt()
    .setExpirationTime("1h")
    .sign(privateKey);
}

/** The user of an `Authorization` header, or `undefined` if its token is missing or invalid. */
export function userOf(header = ""): Promise<string | undefined> {
  return jwtVerify(header.replace(/^Bearer /, ""), publicKey).then(
    ({ payload }) => payload.sub,
    () => undefined,
  );
}
