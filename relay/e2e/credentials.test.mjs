// The sources of --s3-credentials. Every relay here gets loopback stand-ins for all credential services.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { test } from "node:test";
import { Bucket, xml } from "./bucket.mjs";
import { listen, run, scratch, service, startRelay, until } from "./support.mjs";

const ROLE = "arn:aws:iam::123456789012:role/relay";

/** A bucket, and one server that acts as STS, container agent and instance metadata service. @param {import("./support.mjs").Test} t */
async function cloud(t) {
  const bucket = await Bucket.start(t);
  // Credentials that expire within five minutes are due for renewal.
  const state = { token: "first-token", key: "key-1", lifetimeMs: 60_000, isDown: false, requests: 0 };
  /** @param {import("node:http").IncomingMessage} request */
  const answer = ({ method, url, headers }) => {
    const { pathname, searchParams: query } = new URL(url, "http://localhost");
    const fields = {
      AccessKeyId: state.key,
      SecretAccessKey: "secret",
      Expiration: new Date(Date.now() + state.lifetimeMs).toISOString(),
    };
    const json = JSON.stringify({ ...fields, Token: `session-${state.key}` });
    const elements = Object.entries({ ...fields, SessionToken: `session-${state.key}` }).map(([name, value]) =>
      xml(name, value),
    );
    const hasSession = headers["x-aws-ec2-metadata-token"] === "metadata-session";
    return {
      "POST /sts":
        query.get("RoleArn") === ROLE &&
        query.get("WebIdentityToken") === state.token &&
        xml(
          "AssumeRoleWithWebIdentityResponse",
          xml("AssumeRoleWithWebIdentityResult", xml("Credentials", ...elements)),
        ),
      "GET /task": json,
      "GET /pod": headers.authorization === state.token && json,
      "PUT /latest/api/token": "metadata-session",
      "GET /latest/meta-data/iam/security-credentials/": hasSession && "relay",
      "GET /latest/meta-data/iam/security-credentials/relay": hasSession && json,
    }[`${method} ${pathname}`];
  };
  const port = await listen(
    t,
    createServer((request, response) => {
      state.requests += 1;
      const body = !state.isDown && answer(request);
      response.writeHead(body ? 200 : 403).end(body || "AccessDenied");
    }),
  );
  const [url, tokenFile] = [`http://127.0.0.1:${port}`, scratch(state.token)];
  const env = {
    ...bucket.env,
    AWS_ENDPOINT_URL_STS: `${url}/sts`,
    AWS_EC2_METADATA_SERVICE_ENDPOINT: url,
    AWS_CONTAINER_CREDENTIALS_FULL_URI: `${url}/pod`,
    AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: tokenFile,
    AWS_WEB_IDENTITY_TOKEN_FILE: tokenFile,
    AWS_ROLE_ARN: ROLE,
  };
  return { bucket, state, url, tokenFile, env };
}

/** @param {string} source */
const flags = (source) => ["--attachments", "s3://files", "--s3-credentials", source];

for (const [name, source] of [
  ["a web identity", "web-identity"],
  ["a pod identity", "container"],
  ["a task role", "container"],
  ["an instance role", "instance"],
]) {
  await test(`${name} signs requests, is renewed, and explains a refusal`, async (t) => {
    const { bucket, state, url, tokenFile, env } = await cloud(t);
    if (name === "a task role")
      Object.assign(env, {
        AWS_CONTAINER_CREDENTIALS_FULL_URI: `${url}/task`,
        AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: "",
      });
    const proxy = await service(t);
    bucket.before = ({ headers }) => {
      const isValid =
        headers.authorization.includes(`Credential=${state.key}/`) &&
        headers["x-amz-security-token"] === `session-${state.key}`;
      return isValid ? undefined : 403;
    };
    const relay = await startRelay(t, flags(source), { ...env, HTTP_PROXY: proxy.url });
    const list = async () => (await relay.request("/api/attachments?document=trip")).status;
    assert.equal(await list(), 200);

    state.isDown = true;
    const problem = new RegExp(`--s3-credentials ${source} got no credentials from ${url}; check .*403`);
    await until("the renewal fails", async () => (await list()) === 503);
    await until("the cause is logged", () => problem.test(relay.log()));
    await assert.rejects(startRelay(t, flags(source), env), problem);
    assert.match((await run(["doctor", ...flags(source)], env)).output, problem);

    writeFileSync(tokenFile, source === "container" ? "second-token\n" : "second-token");
    Object.assign(state, { isDown: false, token: "second-token", key: "key-2", lifetimeMs: 3_600_000 });
    await until("the new credentials are used", async () => (await list()) === 200);
    const { requests } = state;
    assert.equal(await list(), 200);
    assert.equal(state.requests, requests, "fresh credentials are cached");
    assert.doesNotMatch(relay.log(), /first-token|second-token|session-key|169\.254/);
    assert.deepEqual(proxy.requests, []);
  });
}

await test("a container's token can be in a variable, and a token file takes precedence", async (t) => {
  const { bucket, state, env } = await cloud(t);
  const inVariable = { ...env, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: "" };
  await startRelay(t, flags("container"), { ...inVariable, AWS_CONTAINER_AUTHORIZATION_TOKEN: state.token });
  assert.match(bucket.calls[0].headers.authorization, /Credential=key-1\//);
  await startRelay(t, flags("container"), { ...env, AWS_CONTAINER_AUTHORIZATION_TOKEN: "stale" });
  await assert.rejects(
    startRelay(t, flags("container"), { ...inVariable, AWS_CONTAINER_AUTHORIZATION_TOKEN: "stale" }),
    /403/,
  );
});

await test("without the option, no credential service is contacted", async (t) => {
  const { bucket, state, env } = await cloud(t);
  await startRelay(t, ["--attachments", "s3://files"], env);
  assert.match(bucket.calls[0].headers.authorization, /Credential=static\//);
  const keyless = { ...env, AWS_ACCESS_KEY_ID: "", AWS_SECRET_ACCESS_KEY: "" };
  await assert.rejects(
    startRelay(t, ["--attachments", "s3://files"], keyless),
    /AWS_ACCESS_KEY_ID, or a role through --s3-credentials/,
  );
  assert.equal(state.requests, 0);
});

await test("an incomplete source stops the start and names the problem", async (t) => {
  const { state, env } = await cloud(t);
  const absent = scratch();
  for (const [source, changed, problem] of [
    ["role", {}, /must be environment, web-identity, container or instance/],
    ["web-identity", { AWS_ROLE_ARN: "" }, /web-identity: set the environment variable AWS_ROLE_ARN/],
    ["web-identity", { AWS_WEB_IDENTITY_TOKEN_FILE: "" }, /set the environment variable AWS_WEB_IDENTITY_TOKEN_FILE/],
    ["web-identity", { AWS_WEB_IDENTITY_TOKEN_FILE: absent }, new RegExp(`token file '${absent}'`)],
    ["container", { AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: absent }, new RegExp(`token file '${absent}'`)],
    ["container", { AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: scratch("two\nlines") }, /must hold one line/],
    [
      "container",
      { AWS_CONTAINER_AUTHORIZATION_TOKEN: "two\nlines" },
      /AWS_CONTAINER_AUTHORIZATION_TOKEN must hold one line/,
    ],
  ])
    await assert.rejects(startRelay(t, flags(source), Object.assign({}, env, changed)), problem);
  assert.equal(state.requests, 0);
});

await test("the source can be set in the environment or the configuration file", async (t) => {
  const { bucket, env } = await cloud(t);
  await startRelay(t, ["--attachments", "s3://files"], { ...env, DRIFTWOOD_S3_CREDENTIALS: "instance" });
  await startRelay(t, ["--attachments", "s3://files", "--config", scratch('s3-credentials = "web-identity"')], env);
  for (const { headers } of bucket.calls) assert.match(headers.authorization, /Credential=key-1\//);
});

await test("a relay restarts while its bucket is down, but not with refused credentials or a new bucket", async (t) => {
  const { bucket, env } = await cloud(t);
  const [args, same] = [flags("container"), { ...env, DRIFTWOOD_DATA: scratch() }];
  await (await startRelay(t, args, same)).stop();
  bucket.before = () => 403;
  await assert.rejects(startRelay(t, args, same), /cannot use s3:/);
  bucket.before = () => 503;
  await assert.rejects(startRelay(t, args, env), /cannot use s3:/);
  const relay = await startRelay(t, args, same);
  const list = async () => (await relay.request("/api/attachments?document=trip")).status;
  assert.deepEqual([(await relay.write("trip", 1)).status < 300, await list()], [true, 503]);
  assert.match(relay.log(), /the bucket is unreachable/);
  bucket.before = () => undefined;
  assert.equal(await list(), 200);
});
