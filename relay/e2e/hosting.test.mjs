// Settings, proxies and outgoing requests as hosting platforms provide them.
import assert from "node:assert/strict";
import { createHmac, randomBytes, verify } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { connect } from "node:net";
import { pipeline } from "node:stream";
import { test } from "node:test";
import {
  EVERYTHING,
  certificate,
  installed,
  missing,
  run,
  scratch,
  service,
  signingKey,
  startRelay,
  until,
} from "./support.mjs";

const key = signingKey();
const forwarded = { "x-forwarded-for": "203.0.113.9" };

await test("PORT applies unless an address is set, and is public only with authentication", async () => {
  for (const [address, ...args] of [
    ["127.0.0.1:8080"],
    ["0.0.0.0:8080", "--auth-key", "k"],
    ["[::1]:1", "--listen", "[::1]:1"],
  ]) {
    assert.ok((await run(["--print-config", ...args], { PORT: "8080" })).output.includes(`listen = "${address}"`));
  }
  assert.match((await run(["--print-config"], { PORT: "http" })).output, /PORT: `http` is not a port/);
});

await test("printed settings can be read back", async () => {
  const flags =
    "--auth-issuer i --auth-rule a:read --authorize-url u --authorize-cache-seconds 5 --trusted-proxy ::1 --outbound-ca c --max-document-bytes 1MB --quota a/:bytes=1,documents=2".split(
      " ",
    );
  const { output } = await run(["--print-config", "--data", "d", ...flags]);
  for (const word of flags) assert.ok(output.includes(word.replace("--", "")), word);
  assert.equal((await run(["--print-config", "--data", "d", "--config", scratch(output)])).output, output);
});

await test("an invalid setting stops the start and names the problem", async (t) => {
  const { url } = await service(t);
  for (const [flag, value, problem] of [
    ["--auth-issuer", url, /needs --auth-audience/],
    ["--authorize-url", url, /--authorize-url needs authentication/],
    ["--auth-rule", "a:read", /--auth-rule needs authentication/],
    ["--auth-key", "env:UNSET_KEY", /env:UNSET_KEY.*unset/],
    ["--trusted-proxy", "nginx", /not an IP address/],
    ["--quota", "users/*:bytes=1MB", /quota per user/],
    ["--max-document-bytes", "1GiB", /512 MiB/],
  ])
    await assert.rejects(startRelay(t, [flag, value]), problem);
});

await test("keys, tokens and settings may have a byte order mark or be UTF-16", async () => {
  const token = key.token({ role: "relay", docs: EVERYTHING });
  for (const encoding of ["utf8", "utf16le"]) {
    /** @param {string} text */
    const save = (text) => scratch(Buffer.from(`\ufeff${text}\r\n`, encoding));
    const config = save(`auth-key = ['${save(JSON.stringify(key.jwk))}']\r\npeer-token = '${save(token)}'`);
    assert.match((await run(["doctor", "--config", config])).output, /--peer-token .* is valid/);
  }
});

await test("a forwarded request is never local", async (t) => {
  const guarded = await startRelay(t, ["--auth-key", "env:KEY"], { KEY: JSON.stringify(key.jwk) });
  assert.equal((await guarded.request("/metrics")).status, 200);
  for (const [token, status] of [
    [undefined, 401],
    [key.token({ docs: [{ prefix: "", right: "write" }] }), 401],
    [key.admin, 200],
  ]) {
    assert.equal((await guarded.request("/metrics", token, undefined, forwarded)).status, status);
  }
  assert.equal(
    (await guarded.request("/metrics", undefined, undefined, { ...forwarded, authorization: `BEARER ${key.admin}` }))
      .status,
    200,
  );

  const keyless = await startRelay(t);
  for (const path of ["/sync", "/metrics", "/api/documents"]) {
    const { status, text } = await keyless.request(path, undefined, undefined, forwarded);
    assert.equal(status, 403);
    assert.match(text, /--insecure-allow-anyone/);
  }
  assert.equal((await keyless.request("/readyz", undefined, undefined, forwarded)).status, 200);
  const open = await startRelay(t, ["--insecure-allow-anyone"]);
  assert.equal((await open.request("/api/documents", undefined, undefined, forwarded)).status, 200);
});

await test("rate limits use the forwarded address only behind a trusted proxy", async (t) => {
  for (const [proxy, status] of [
    ["127.0.0.0/8", 200],
    ["10.0.0.1", 429],
  ]) {
    const relay = await startRelay(t, ["--auth-key", key.file, "--trusted-proxy", proxy, "--address-bytes", "100"]);
    const changes = [{ op: "set", at: ["m"], key: "k", value: "x".repeat(20_000) }];
    /** @param {object} headers */
    const write = async (headers) => (await relay.request("/api/documents/a", key.admin, { changes }, headers)).status;
    await until("the first client is limited", async () => (await write(forwarded)) === 429);
    assert.equal(await write({ "x-forwarded-for": "203.0.113.10" }), status);
  }
});

await test(
  "outgoing connections use HTTPS_PROXY and a private CA",
  { skip: missing({ openssl: installed("version", "openssl") }) },
  async (t) => {
    const tls = await certificate();
    const keys = await service(
      t,
      () => ({ keys: [key.jwk] }),
      createServer({ cert: readFileSync(tls.cert), key: readFileSync(tls.key) }),
    );
    const peer = await startRelay(t, ["--tls-cert", tls.cert, "--tls-key", "env:TLS_KEY", "--insecure-allow-anyone"], {
      TLS_KEY: readFileSync(tls.key, "utf8"),
    });
    // Only this proxy knows the name service.test.
    const proxy = await service(t);
    proxy.server.on("connect", ({ url }, socket) => {
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      pipeline(socket, connect(url === "service.test:443" ? keys.port : peer.port, "127.0.0.1"), socket, () => {});
    });
    /** @param {string[]} args */
    const doctor = async (...args) => (await run(["doctor", ...args], { HTTPS_PROXY: proxy.url })).output;
    assert.match(await doctor("--auth-keys-url", "https://service.test"), /WRONG.*--outbound-ca/);
    assert.match(await doctor("--auth-keys-url", "https://service.test", "--outbound-ca", tls.cert), /usable keys: 1/);
    assert.match(await doctor("--peer", "wss://service.test:4455", "--peer-ca", tls.cert), /accepts this relay/);
  },
);

await test("OTEL variables configure the export", async (t) => {
  const collector = await service(t);
  const relay = await startRelay(t, [], {
    OTEL_EXPORTER_OTLP_ENDPOINT: collector.url,
    OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: `${collector.url}/spans`,
    OTEL_EXPORTER_OTLP_HEADERS: "Authorization=Basic%20YQ==, x-team=red",
    OTEL_SERVICE_NAME: "notes-relay",
    OTEL_RESOURCE_ATTRIBUTES: "deployment.environment=staging",
  });
  await relay.write("plan", 1);
  for (const path of ["/v1/metrics", "/spans"]) {
    const { headers, body } = await until(path, () => collector.requests.find(({ url }) => url === path));
    assert.deepEqual([headers.authorization, headers["x-team"]], ["Basic YQ==", "red"]);
    assert.match(body, /staging.*notes-relay/s);
  }
  const other = await startRelay(t, [], {
    OTEL_EXPORTER_OTLP_ENDPOINT: collector.url,
    OTEL_EXPORTER_OTLP_PROTOCOL: "grpc",
  });
  await until("the error is logged", () => other.log().includes("gRPC is not supported"));
});

await test("webhooks carry Standard Webhooks signatures, survive a redirect and pick up a new key", async (t) => {
  const secrets = [randomBytes(24), randomBytes(32)];
  const file = scratch(secrets.map((secret) => `whsec_${secret.toString("base64")}`).join("\n"));
  const hook = await service(t, (_, response) => {
    if (hook.requests.length > 1) return;
    writeFileSync(file, JSON.stringify(key.privateJwk));
    response.writeHead(302, { location: "/login" });
  });
  const relay = await startRelay(t, ["--webhook", hook.url, "--webhook-key", file]);
  await relay.write("plan", 1);
  await until("the delivery is retried", () => hook.requests.length === 2);
  const [first, second] = hook.requests.map(({ headers, body }) => ({
    id: headers["webhook-id"],
    signed: Buffer.from([headers["webhook-id"], headers["webhook-timestamp"], body].join(".")),
    signature: headers["webhook-signature"],
  }));
  assert.equal(
    first.signature,
    secrets.map((secret) => `v1,${createHmac("sha256", secret).update(first.signed).digest("base64")}`).join(" "),
  );
  assert.equal(second.id, first.id);
  assert.ok(verify(null, second.signed, key.publicKey, Buffer.from(second.signature.split("v1a,")[1], "base64")));
});

await test("a webhook endpoint with a small body limit hears of every document that fits", async (t) => {
  const heard = new Set();
  let limit = 280;
  let isUp = false;
  const hook = await service(t, ({ body }, response) => {
    if (!isUp) response.statusCode = 503;
    else if (body.length > limit) response.statusCode = 413;
    else for (const { name } of JSON.parse(body).documents) heard.add(name);
  });
  const relay = await startRelay(t, ["--webhook", hook.url, "--webhook-key", scratch(JSON.stringify(key.privateJwk))]);
  const [long, names] = [
    "a".repeat(256),
    Array.from({ length: 40 }, (_, index) => `${index % 2 ? "0" : "b"}/${randomBytes(20).toString("hex")}`),
  ];
  for (const name of [long, ...names]) assert.equal((await relay.write(name, 1)).status, 200);
  isUp = true;
  await until("the short names are announced", () => names.every((name) => heard.has(name)));
  await until("the long name is reported", () => relay.log().includes("raise the endpoint's body limit"));
  await relay.write("later", 1);
  await until("a later change is announced", () => heard.has("later"));
  limit = Infinity;
  await until("the long name is announced", () => heard.has(long));
  const bodies = new Set(hook.requests.map(({ body }) => body));
  assert.equal(
    new Set(hook.requests.map(({ headers }) => headers["webhook-id"])).size,
    bodies.size,
    "an ID names one body",
  );
});
