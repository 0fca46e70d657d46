// Tokens and key sets as identity providers issue them.
import assert from "node:assert/strict";
import { truncateSync } from "node:fs";
import { test } from "node:test";
import { EVERYTHING, run, scratch, service, signingKey, startRelay } from "./support.mjs";

/** Discovery, with the key set behind a redirect. @param {import("./support.mjs").Test} t @param {object[]} keys */
async function provider(t, keys) {
  const server = await service(t, ({ url }, response) => {
    if (url === "/moved") response.writeHead(302, { location: "/keys" });
    return url === "/keys" ? { keys } : { issuer: `${server.url}/`, jwks_uri: `${server.url}/moved` };
  });
  return {
    ...server,
    claims: { iss: `${server.url}/`, aud: "notes" },
    flags: ["--auth-issuer", server.url, "--auth-audience", "notes"],
  };
}

await test("every algorithm verifies, with or without kid, and foreign claims are ignored", async (t) => {
  const keys = ["RS256", "PS256", "ES256", "EdDSA"].map((alg) => signingKey(alg));
  const { flags, claims, requests } = await provider(
    t,
    keys.map((key) => key.jwk),
  );
  const relay = await startRelay(t, [...flags, "--auth-rule", "users/{sub}/*: write"]);
  for (const key of keys) {
    for (const header of [{ typ: "at+jwt", vendor: 7 }, { kid: undefined }]) {
      const token = key.token({ ...claims, role: "authenticated", aud: ["other", "notes"] }, header);
      assert.equal((await relay.write("users/ada/plan", 1, token)).status, 200);
      assert.equal((await relay.write("users/adam/plan", 1, token)).status, 403);
      const altered = token
        .split(".")
        .with(1, key.token({ ...claims, sub: "bob" }).split(".")[1])
        .join(".");
      assert.match((await relay.read("plan", altered)).text, /signature is invalid/);
    }
  }
  assert.equal((await relay.read("users/ada/plan", keys[3].token(claims, { alg: "Ed25519" }))).status, 200);
  assert.match(requests[0].headers["user-agent"], /^driftwood-relay\/\d/);
});

await test("a 401 gives its reason in the response and the log", async (t) => {
  const [key, forEncryption, pss] = [signingKey("ES256"), signingKey("ES256"), signingKey("PS256")];
  const { flags, claims } = await provider(t, [
    key.jwk,
    { ...forEncryption.jwk, use: "enc" },
    { ...pss.jwk, alg: "RS256" },
  ]);
  const relay = await startRelay(t, flags);
  const cases = [
    ...[undefined, "https://other.example", 7].map((iss) => [key.token({ ...claims, iss }), /\(iss\)/]),
    ...[undefined, "other", [], 7].map((aud) => [key.token({ ...claims, aud }), /\(aud\)/]),
    [key.token({ ...claims, exp: 1 }), /expired/],
    [key.token({ ...claims, sub: undefined }), /`sub`/],
    [key.token(claims, { crit: ["b64"] }), /malformed/],
    [forEncryption.token(claims), /no configured key/],
    [pss.token(claims), /no configured key/],
    [undefined, /missing `Authorization/],
  ];
  for (const [token, reason] of cases) {
    const { status, text } = await relay.read("plan", token);
    assert.equal(status, 401);
    assert.match(text, reason);
  }
  await relay.stop();
  for (const [, reason] of cases) assert.match(relay.log(), reason);
});

await test("a key set without an issuer works, with a warning", async (t) => {
  const key = signingKey();
  const relay = await startRelay(t, ["--auth-keys-url", `${(await provider(t, [key.jwk])).url}/keys`]);
  assert.equal((await relay.write("plan", 1, key.admin)).status, 200);
  await relay.stop();
  assert.match(relay.log(), /WARN.*without --auth-issuer/);
});

await test("an audience makes `aud` mandatory, unless the relay opts out", async (t) => {
  const [published, local] = [signingKey(), signingKey()];
  const { url, flags: withIssuer, claims } = await provider(t, [published.jwk]);
  const flags = ["--auth-keys-url", `${url}/keys`, "--auth-key", local.file, "--auth-audience", "notes"];
  const peer = { role: "relay", docs: EVERYTHING };
  const tokens = [published, local].flatMap((key) =>
    [{ aud: "notes" }, { aud: "other" }, {}, peer].map((more) => key.token(more)),
  );
  /** @param {import("./support.mjs").Relay} relay */
  const statuses = (relay) =>
    Promise.all(tokens.map(async (token) => (await relay.request("/api/documents", token)).status));
  const strict = await startRelay(t, flags);
  assert.deepEqual(await statuses(strict), [200, 401, 401, 401, 200, 401, 401, 200]);
  assert.match((await strict.read("plan", published.token())).text, /no audience \(aud\).*--auth-audience-optional/);
  for (const optOut of [["--auth-audience-optional"], ["--config", scratch("auth-audience-optional = true")]]) {
    assert.deepEqual(
      await statuses(await startRelay(t, [...flags, ...optOut])),
      [200, 401, 200, 200, 200, 401, 200, 200],
    );
  }
  const bound = await startRelay(t, [...withIssuer, "--auth-audience-optional"]);
  assert.equal((await bound.read("plan", published.token({ iss: claims.iss }))).status, 401);
});

await test("the log escapes control characters that a user supplies", async (t) => {
  const key = signingKey();
  const relay = await startRelay(t, ["--auth-key", key.file]);
  const user = "a\u001b[2J\u007f\u0080\u0085\u009b31m\u009f\u2028\u2029\u00a0é";
  await relay.request("/api/revocations", key.admin, { action: "disconnect", user });
  await relay.stop();
  assert.deepEqual(relay.log().match(/(?!\n)[\p{Cc}\p{Zl}\p{Zp}]/gu), null);
  assert.ok(
    relay
      .log()
      .trim()
      .split("\n")
      .some((line) => JSON.parse(line).principal === user),
    relay.log(),
  );
});

await test("a wrong file in place of a key, a token, settings or a data folder is named", async () => {
  const huge = scratch("");
  truncateSync(huge, 17 << 20);
  for (const flags of [
    ["--auth-key", huge],
    ["--config", huge],
    ["--peer-token", huge],
  ]) {
    const { ok, output } = await run([...flags, "--listen", "127.0.0.1:0"]);
    assert.ok(!ok && output.includes(huge) && output.includes("exceeds the limit of 16 MiB"), output);
  }
  assert.match(
    (await run(["migrate", "--from", huge, "--to", scratch()])).output,
    /is a file, not a data folder.*restore/,
  );
});

await test("doctor fetches the key set and verifies the peer token", async (t) => {
  const key = signingKey();
  const { flags, url } = await provider(t, [key.jwk]);
  const peer = { role: "relay", docs: EVERYTHING };
  /** @param {string} token */
  const withToken = (token) => ["--auth-key", key.file, "--peer-token", scratch(token)];
  for (const [args, ok, finding] of [
    [flags, true, /usable keys: 1/],
    [(await provider(t, [])).flags, false, /key set has no/],
    [flags.with(1, `${url}/tenant`), false, /provider's issuer is/],
    [withToken(key.token(peer)), true, /is valid/],
    [withToken("garbage"), false, /malformed/],
    [withToken(key.admin), false, /not a peer token/],
    [withToken(signingKey().token(peer, { kid: key.jwk.kid })), false, /signature is invalid/],
    [withToken(signingKey().token(peer)), true, /warn .*does not match/],
  ]) {
    const result = await run(["doctor", ...args]);
    assert.match(result.output, finding);
    assert.equal(result.ok, ok, result.output);
  }
});
