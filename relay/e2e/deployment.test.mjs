// A whole deployment: an OpenID provider, nginx as documented, the relay, an app and two browser profiles.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import Provider from "oidc-provider";
import { createMemoryAdapter } from "oidc-provider/lib/adapters/memory_adapter.js";
import { chromium } from "playwright-core";
import {
  certificate,
  chromiumPath,
  installed,
  listen,
  missing,
  root,
  scratch,
  serveApp,
  service,
  signingKey,
  startRelay,
  until,
} from "./support.mjs";

/** @typedef {import("./support.mjs").Test} Test */
/** @typedef {import("playwright-core").Page} Page */

const nginx = installed("-v", "nginx", "/usr/sbin/nginx");
const skip = missing({ nginx, chromium: chromiumPath, openssl: installed("version", "openssl") });

/** Runs the configuration in the manual, and returns its host and port. @param {Test} t @param {string} upstream */
async function startNginx(t, upstream) {
  const placeholder = createServer();
  const host = `127.0.0.1:${await listen(t, placeholder)}`;
  const { cert, key } = await certificate();
  let site = /```nginx\s(.*?)```/s.exec(readFileSync(join(root, "docs/relay/hosting.md"), "utf8"))[1];
  for (const [documented, ours] of [
    ["443", host],
    ["127.0.0.1:4455;", `${upstream};`],
    ["/etc/ssl/relay/fullchain.pem", cert],
    ["/etc/ssl/relay/privkey.pem", key],
  ]) {
    assert.ok(site.includes(documented), documented);
    site = site.replace(documented, ours);
  }
  const folder = scratch();
  mkdirSync(folder);
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
    .map((name) => `${name}_temp_path ${name};`)
    .join(" ");
  const config = scratch(
    `daemon off; master_process off; pid nginx.pid; events {} http { access_log off; ${temporary} ${site} }`,
  );
  await once(placeholder.close(), "close");
  const child = spawn(nginx, ["-p", folder, "-c", config, "-e", "stderr"], { stdio: ["ignore", "ignore", "inherit"] });
  t.after(() => child.kill("SIGKILL"));
  await until("nginx listens", () => existsSync(join(folder, "nginx.pid")));
  return host;
}

/** An OpenID provider with a minimal login form. @param {Test} t @param {string} origin The app's origin. */
async function startProvider(t, origin) {
  const server = createServer();
  const issuer = `http://127.0.0.1:${await listen(t, server)}`;
  const adapter = createMemoryAdapter();
  /** Replaces the signing key. Sessions and refresh tokens survive in the adapter. */
  const rotateKey = () => {
    const provider = new Provider(issuer, {
      adapter,
      clients: [
        {
          client_id: "notes",
          redirect_uris: [`${origin}/`],
          token_endpoint_auth_method: "none",
          grant_types: ["authorization_code", "refresh_token"],
        },
      ],
      jwks: { keys: [signingKey("RS256").privateJwk] },
      cookies: { keys: ["test"] },
      features: { devInteractions: { enabled: false } },
      ttl: { AccessToken: 3600, Grant: 3600, IdToken: 3600, Interaction: 3600, RefreshToken: 3600, Session: 3600 },
      clientBasedCORS: () => true,
      issueRefreshToken: () => true,
      rotateRefreshToken: false,
      renderError: (context, error) => void (context.body = error),
      findAccount: (_, accountId) => ({ accountId, claims: () => ({ sub: accountId }) }),
    });
    provider.use(async (context, next) => {
      if (!context.path.startsWith("/interaction/")) return next();
      const accountId = context.query.user;
      if (!accountId) return void (context.body = '<form><input name="user"><button>Sign in</button></form>');
      const grant = new provider.Grant({ accountId, clientId: "notes" });
      grant.addOIDCScope("openid");
      const result = { login: { accountId }, consent: { grantId: await grant.save() } };
      return context.redirect(await provider.interactionResult(context.req, context.res, result));
    });
    server.removeAllListeners("request").on("request", provider.callback());
  };
  rotateKey();
  return { issuer, rotateKey };
}

/** @param {Page} page @param {string} text */
const shows = (page, text) =>
  until(`the page shows "${text}"`, async () => (await page.inputValue("textarea")) === text);

/** Waits for an error, then clears the page's list. @param {Page} page @param {string} code */
async function reports(page, code) {
  await until(code, async () => (await page.textContent("output")).includes(code));
  await page.locator("output").evaluate((output) => output.replaceChildren());
}

await test("an app behind nginx with an OpenID provider", { skip }, async (t) => {
  const rights = { ada: "write" };
  let health = "up";
  const authorizer = await service(t, ({ body }, response) => {
    if (health === "down") response.destroy();
    return health === "slow" ? new Promise(() => {}) : { right: rights[JSON.parse(body).user] ?? "none" };
  });
  const origin = await serveApp(t, "relay/e2e/app.html", () => ({ issuer, relay: `wss://${proxy}/sync` }));
  const { issuer, rotateKey } = await startProvider(t, origin);
  const backend = signingKey();
  const admin = backend.token({ sub: "backend", aud: "notes", docs: [{ prefix: "", right: "admin" }] });
  const relay = await startRelay(t, [
    "--auth-issuer",
    issuer,
    "--auth-audience",
    "notes",
    "--auth-key",
    backend.file,
    "--allow-origin",
    origin,
    "--authorize-url",
    authorizer.url,
    "--authorize-cache-seconds",
    "3600",
    "--trusted-proxy",
    "127.0.0.1",
  ]);
  const proxy = await startNginx(t, relay.host);
  const browser = await chromium.launch({
    executablePath: chromiumPath,
    args: ["--disable-gpu", "--disable-quic", "--disable-background-networking"],
  });
  t.after(() => browser.close());

  /** @param {string} user */
  const signIn = async (user) => {
    const page = await browser.newPage({ ignoreHTTPSErrors: true });
    page.context().setDefaultTimeout(120_000);
    page.on("pageerror", (error) => t.diagnostic(`${user}: ${error.message}`));
    await page.goto(origin, { waitUntil: "commit" });
    await page.fill("input", user);
    await page.click("button");
    await page.waitForSelector("textarea:enabled");
    return page;
  };
  const stored = async () => JSON.parse((await relay.read("plan", admin)).text).body;
  const recheck = () => relay.request("/api/revocations", admin, { action: "recheck", document: "plan" });
  const [ada, bob] = [await signIn("ada"), await signIn("bob")];

  await t.test("the owner edits, and nobody else can read", async () => {
    await ada.fill("textarea", "boots");
    await until("the edit is stored", async () => (await stored()) === "boots");
    await reports(bob, "FORBIDDEN");
    assert.equal(await bob.inputValue("textarea"), "");
    assert.equal((await bob.request.get(`https://${proxy}/metrics`)).status(), 401);
  });

  await t.test("sharing reaches the second user's open tab", async () => {
    rights.bob = "write";
    await recheck();
    await shows(bob, "boots");
    await bob.fill("textarea", "boots, map");
    await shows(ada, "boots, map");
  });

  for (const trouble of ["down", "slow"]) {
    await t.test(`edits wait while the authorization endpoint is ${trouble}`, async () => {
      await ada.locator("output").evaluate((output) => output.replaceChildren());
      health = trouble;
      await recheck();
      await reports(ada, "ACCESS_UNAVAILABLE");
      await ada.fill("textarea", trouble);
      assert.notEqual(await stored(), trouble);
      health = "up";
      await shows(bob, trouble);
    });
  }

  await t.test("open tabs and new sign-ins continue after a key rotation", async () => {
    rotateKey();
    const laptop = await signIn("ada");
    await shows(laptop, "slow");
    await until("the old key's sessions end", () => relay.log().includes("signing key was removed"));
    await laptop.fill("textarea", "rotated");
    await Promise.all([shows(ada, "rotated"), shows(bob, "rotated")]);
  });

  await t.test("unsharing cuts off the second user's open tab", async () => {
    await bob.locator("output").evaluate((output) => output.replaceChildren());
    delete rights.bob;
    await recheck();
    await reports(bob, "FORBIDDEN");
    await ada.fill("textarea", "rotated in private");
    await until("the owner's edit is stored", async () => (await stored()) === "rotated in private");
    assert.doesNotMatch(await bob.inputValue("textarea"), /private/);
  });
});
