// Starts the real relay, and stand-ins for the services around it, on loopback.
import { execFile, execFileSync, spawn } from "node:child_process";
import { constants, generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { delimiter, extname, join, resolve } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

/** @typedef {import("node:test").TestContext} Test */
/** @typedef {Awaited<ReturnType<typeof startRelay>>} Relay */

export const root = fileURLToPath(new URL("../..", import.meta.url));
export const program =
  process.env.DRIFTWOOD_RELAY_BIN ?? resolve(root, process.env.CARGO_TARGET_DIR ?? "target", "debug/driftwood-relay");
const browsers = process.env.PATH.split(delimiter).flatMap((folder) =>
  ["chromium-headless-shell", "chromium"].map((name) => join(folder, name)),
);
export const chromiumPath = process.env.CHROMIUM_PATH ?? browsers.find((path) => existsSync(path));
export const EVERYTHING = [{ prefix: "", right: "admin" }];

export const FULL_SCALE = process.env.DRIFTWOOD_FULL_SCALE === "1";

/** @param {string} path */
function freeBytes(path) {
  if (!existsSync(path)) return 0;
  const { bavail, bsize } = statfsSync(path);
  return bavail * bsize;
}

/**
 * The parent of temporary folders. The tests kill processes but never the machine, so a file system in memory checks the same,
 * without the waits for a disk. A run at full scale uses the disk, because its data is large.
 */
export const temporaryRoot = !FULL_SCALE && freeBytes("/dev/shm") >= 4 * 2 ** 30 ? "/dev/shm" : tmpdir();

const folder = mkdtempSync(join(temporaryRoot, "driftwood-e2e-"));
process.on("exit", () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));

const inherited = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^(AWS_|DRIFTWOOD_|OTEL_|PORT$)|_proxy$/i.test(name)),
);

/** A new temporary path, with `content` if given. @param {string | Buffer} [content] */
export function scratch(content) {
  const path = join(folder, randomUUID().slice(0, 8));
  if (content !== undefined) writeFileSync(path, content, { mode: 0o600 });
  return path;
}

/** Waits until a document is on two relays. The relay that is dialled has no peer until the other one has connected. @param {{ saved(level: "replicated"): Promise<void> }} target */
export const replicated = (target) =>
  until("the change is replicated", () =>
    target.saved("replicated").then(
      () => true,
      (error) => {
        if (error.code !== "NOT_REPLICATED") throw error;
        return false;
      },
    ),
  );

/** Waits for a truthy result. @template T @param {string} what @param {() => T | Promise<T>} condition */
export async function until(what, condition) {
  // The pauses grow, because the requests of many waiting tests would otherwise keep a core busy.
  for (const start = Date.now(); Date.now() < start + 60_000;) {
    const result = await condition();
    if (result) return result;
    await sleep(Math.min(25 + (Date.now() - start) / 5, 400));
  }
  throw new Error(`timed out: ${what}`);
}

/** Why a test cannot run, for its `skip` option. Throws in CI. @param {Record<string, unknown>} programs */
export function missing(programs) {
  const names = Object.keys(programs).filter((name) => !programs[name]);
  const reason = names.length > 0 && `install ${names.join(" and ")}`;
  if (reason && process.env.CI === "true") throw new Error(reason);
  return reason;
}

/** The first of these programs that runs. @param {string} versionFlag @param {string[]} names */
export function installed(versionFlag, ...names) {
  return names.find((name) => {
    try {
      return execFileSync(name, [versionFlag], { stdio: "pipe" });
    } catch {
      return false;
    }
  });
}

/**
 * Runs a program without blocking the event loop. Concurrent tests share that loop, and the relay closes a connection whose
 * request is five seconds late.
 */
export const execute = promisify(execFile);

/** A self-signed certificate for 127.0.0.1 and `service.test`. */
export async function certificate() {
  const [cert, key] = [scratch(), scratch()];
  const options =
    "req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1,DNS:service.test";
  const config = scratch("[req]\ndistinguished_name=name\n[name]\n");
  await execute("openssl", [...options.split(" "), "-config", config, "-out", cert, "-keyout", key]);
  return { cert, key };
}

/** A key pair that signs tokens with Node's own cryptography. @param {"RS256" | "PS256" | "ES256" | "EdDSA"} alg */
export function signingKey(alg = "EdDSA") {
  const type = { RS256: "rsa", PS256: "rsa", ES256: "ec", EdDSA: "ed25519" }[alg];
  const { publicKey, privateKey } = generateKeyPairSync(type, { modulusLength: 2048, namedCurve: "P-256" });
  const jwk = { ...publicKey.export({ format: "jwk" }), kid: randomUUID() };
  const padding = alg === "PS256" ? { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 } : {};
  /** @param {object} claims @param {object} header */
  const token = (claims = {}, header = {}) => {
    const iat = Math.floor(Date.now() / 1000);
    const parts = [
      { alg, kid: jwk.kid, ...header },
      { sub: "ada", iat, exp: iat + 3600, ...claims },
    ];
    const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    const signature = sign(alg === "EdDSA" ? null : "sha256", Buffer.from(signed), {
      key: privateKey,
      dsaEncoding: "ieee-p1363",
      ...padding,
    });
    return `${signed}.${signature.toString("base64url")}`;
  };
  const privateJwk = { ...jwk, ...privateKey.export({ format: "jwk" }) };
  return {
    jwk,
    privateJwk,
    publicKey,
    token,
    file: scratch(JSON.stringify(jwk)),
    admin: token({ sub: "backend", docs: EVERYTHING }),
  };
}

/** Listens until the test ends, and returns the port. @param {Test} t @param {import("node:http").Server} server */
export async function listen(t, server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return server.address().port;
}

/**
 * A server that records its requests and answers with the handler's result as JSON.
 * @param {Test} t
 * @param {(request: { url: string, body: string }, response: import("node:http").ServerResponse) => unknown} handler
 */
export async function service(t, handler = () => ({}), server = createServer()) {
  /** @type {{ url: string, method: string, body: string, headers: import("node:http").IncomingHttpHeaders }[]} */
  const requests = [];
  server.on("request", (request, response) => {
    text(request)
      .then(async (body) => {
        requests.push({ url: request.url, method: request.method, headers: request.headers, body });
        response.end(JSON.stringify(await handler({ url: request.url, body }, response)));
      })
      .catch(() => response.destroy());
  });
  const port = await listen(t, server);
  return { url: `http://127.0.0.1:${port}`, port, requests, server };
}

/**
 * Serves the package under `/dist/` and one file under every other path, and returns their origin.
 * @param {Test} t @param {string} app The file's path in the repository. @param {() => object} settings The JSON at `/settings`.
 */
export async function serveApp(t, app, settings = () => ({})) {
  const types = {
    ".html": "text/html",
    ".js": "text/javascript",
    ".mjs": "text/javascript",
    ".wasm": "application/wasm",
  };
  const server = createServer(({ url }, response) => {
    const { pathname } = new URL(url, "http://localhost");
    const file = pathname.startsWith("/dist/") ? join(root, "wasm", pathname) : join(root, app);
    if (pathname === "/settings") response.end(JSON.stringify(settings()));
    else response.setHeader("content-type", types[extname(file)]).end(readFileSync(file));
  });
  return `http://127.0.0.1:${await listen(t, server)}`;
}

/** Runs the relay program to its end. @param {string[]} args @param {object} env @returns {Promise<{ ok: boolean, output: string }>} */
export function run(args, env = {}) {
  const options = { env: { ...inherited, DRIFTWOOD_DATA: scratch(), ...env }, timeout: 60_000 };
  return new Promise((done) =>
    execFile(program, args, options, (error, out, log) => done({ ok: !error, output: out + log })),
  );
}

/** @param {Test} t @param {string[]} args @param {object} env @param {string[]} launcher A command that replaces itself with its arguments. */
export async function startRelay(t, args = [], env = {}, launcher = []) {
  const [command, ...rest] = [...launcher, program, ...args];
  const child = spawn(command, rest, {
    // A killed relay leaves a file in its temporary folder.
    env: { ...inherited, TMPDIR: folder, DRIFTWOOD_LISTEN: "127.0.0.1:0", DRIFTWOOD_DATA: scratch(), ...env },
  });
  const exited = once(child, "close");
  const stop = async () => {
    child.kill("SIGKILL");
    await exited;
  };
  t.after(stop);
  let log = "";
  child.stderr.on("data", (bytes) => (log += bytes));
  const [line] = await Promise.race([once(child.stdout, "data"), exited]);
  const url = /wss?:\S+/.exec(`${line}`)?.[0];
  if (!url) throw new Error(`the relay did not start: ${log}`);
  const { host, port } = new URL(url);
  /** A GET, or a POST of `body`. @param {string} path @param {string} [token] @param {object} [body] @param {object} [more] */
  const request = async (path, token, body, more) => {
    const headers = {
      connection: "close",
      "content-type": "application/json",
      ...(token && { authorization: `Bearer ${token}` }),
      ...more,
    };
    const response = await fetch(`http://${host}${path}`, {
      headers,
      ...(body && { method: "POST", body: JSON.stringify(body) }),
    });
    return { status: response.status, text: await response.text() };
  };
  return {
    url,
    host,
    port: Number(port),
    pid: child.pid,
    stop,
    request,
    log: () => log,
    hasExited: () => child.exitCode !== null || child.signalCode !== null,
    /** Reads a document, even a deleted one. @param {string} name @param {string} [token] */
    read: (name, token) => request(`/api/documents/${name}?deleted=show`, token),
    /** Sets `m.value`. @param {string} name @param {unknown} value @param {string} [token] */
    write: (name, value, token) =>
      request(`/api/documents/${name}`, token, { changes: [{ op: "set", at: ["m"], key: "value", value }] }),
  };
}
