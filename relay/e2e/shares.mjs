// A guest's workspace of individually shared documents. It runs on one relay, and on two that share a database.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { workspace } from "../../wasm/dist/index.node.js";
import { fileStorage } from "../../wasm/dist/file-storage.js";
import { scratch, service, signingKey, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

const key = signingKey();

/**
 * @typedef {import("./support.mjs").Relay} Relay
 * @param {import("./support.mjs").Test} t
 * @param {(flags: string[]) => Promise<{ first: Relay, second: Relay }>} start The app's server uses the first relay, and the guest the second.
 */
export async function checkShares(t, start) {
  /** @type {Map<string, string>} */
  const shares = new Map();
  const app = await service(t, ({ body }) => {
    const { document } = JSON.parse(body);
    if (document !== undefined) return { right: shares.get(document) ?? "none" };
    return { right: "none", prefix: "", documents: Array.from(shares, ([name, right]) => ({ name, right })) };
  });
  const { first, second } = await start([
    "--auth-key",
    key.file,
    "--authorize-url",
    app.url,
    "--authorize-cache-seconds",
    "3600",
  ]);
  const share = async (/** @type {string} */ document, /** @type {string} */ right) => {
    shares.set(document, right);
    assert.equal(
      (await first.request("/api/revocations", key.admin, { action: "recheck", user: "guest", document })).status,
      200,
    );
  };
  for (const name of ["issues/1", "issues/2", "issues/3", "plans/1"]) await first.write(name, 1, key.admin);

  const token = key.token({ sub: "guest" });
  const issues = await workspace("issues/", {
    relay: second.url,
    token,
    namespace: randomUUID(),
    storage: fileStorage(scratch()),
  });
  t.after(() => closeLosingEdits(issues));
  /** @type {string[]} */
  const errors = [];
  issues.on("error", ({ code }) => errors.push(code));
  const lists = async (/** @type {string[]} */ ...names) => {
    await until(`the names [${names.join()}]`, () => isDeepStrictEqual(issues.names(), names));
    await issues.synced();
  };
  await issues.synced();
  assert.deepEqual(issues.names(), []);

  for (const [name, right] of [
    ["plans/1", "read"],
    ["issues/1", "read"],
    ["issues/2", "write"],
    ["issues/4", "read"],
  ])
    await share(name, right);
  await lists("issues/1", "issues/2");
  const { documents } = JSON.parse((await second.request("/api/documents?prefix=issues/", token)).text);
  assert.deepEqual(
    documents.map((/** @type {{ name: string }} */ { name }) => name),
    ["issues/1", "issues/2"],
  );

  for (const name of ["issues/3", "issues/1", "issues/4"]) await first.write(name, 2, key.admin);
  await lists("issues/1", "issues/2", "issues/4");
  await until("the change arrives", async () => isDeepStrictEqual(await issues.read("issues/1"), { m: { value: 2 } }));

  const { updated, failed } = await issues
    .update(issues.names(), (issue) => issue.map("m").set("value", "guest"))
    .catch((error) => error);
  assert.deepEqual([updated, failed.map(({ error }) => error.code)], [["issues/2"], ["FORBIDDEN", "FORBIDDEN"]]);
  await issues.synced();
  assert.match((await first.request("/api/documents/issues/2", key.admin)).text, /guest/);

  await share("issues/1", "none");
  await lists("issues/2", "issues/4");
  assert.deepEqual(
    (await issues.update(["issues/1"], (issue) => issue.map("m").set("value", 3)).catch((error) => error)).failed.map(
      ({ error }) => error.code,
    ),
    ["FORBIDDEN"],
  );
  const open = await issues.open("issues/2");
  await open.synced();
  await share("issues/2", "none");
  await until("the open document leaves the list", () => isDeepStrictEqual(issues.names(), ["issues/4"]));
  await open.close();

  issues.offline(true);
  await share("issues/4", "none");
  await share("issues/1", "write");
  issues.offline(false);
  await lists("issues/1");
  assert.deepEqual(errors, []);
}
