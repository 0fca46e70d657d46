// Copying a file between documents, when the authorization endpoint decides which of its holders the caller may read.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { service, signingKey, startRelay } from "./support.mjs";

const LOGO = "the company's logo";
const HASH = createHash("sha256").update(LOGO).digest("hex");
const HOLDERS = Array.from({ length: 40 }, (_, index) => `team${index}/template`);

await test("a file is copied from the one readable document among many that hold it", async (t) => {
  const key = signingKey();
  /** @type {Record<string, string>} */
  const readable = { member: "team7/template", guest: "team23/template", reader: "team31/template" };
  const app = await service(t, ({ body }) => {
    const { user, document } = JSON.parse(body);
    return { right: document.endsWith(`/${user}`) ? "write" : document === readable[user] ? "read" : "none" };
  });
  const relay = await startRelay(t, ["--auth-key", key.file, "--authorize-url", app.url]);
  const url = `http://${relay.host}/api/attachments/${HASH}?size=${LOGO.length}`;
  /** @param {string} token @param {string} query @param {RequestInit} init @returns {Promise<boolean>} */
  const isStored = async (token, query, init) => {
    const response = await fetch(`${url}&${query}`, { ...init, headers: { authorization: `Bearer ${token}` } });
    assert.equal(response.status, 200);
    return (await response.json()).stored;
  };
  /** @param {string} token @param {string} document */
  const copy = async (token, document) => {
    const before = app.requests.length;
    const stored = await isStored(token, `document=${document}&copy=true`, { method: "POST" });
    return { stored, questions: app.requests.length - before };
  };
  for (const holder of HOLDERS)
    assert.ok(await isStored(key.admin, `document=${holder}`, { method: "PUT", body: LOGO }));
  for (const holder of Object.values(readable)) assert.equal((await relay.write(holder, HASH, key.admin)).status, 200);

  assert.deepEqual(await copy(key.token({ sub: "stranger" }), "own/stranger"), {
    stored: false,
    questions: 1 + HOLDERS.length,
  });
  assert.deepEqual(
    await copy(key.token({ sub: "member" }), "team7/member"),
    { stored: true, questions: 2 },
    "a neighbour is tried first",
  );
  const reader = key.token({ sub: "reader" });
  assert.equal((await relay.request(`/api/attachments?document=${readable.reader}`, reader)).status, 200);
  assert.deepEqual(
    await copy(reader, "own/reader"),
    { stored: true, questions: 1 },
    "a document that the user has just read is tried first",
  );
  assert.ok((await copy(key.token({ sub: "guest" }), "own/guest")).stored);
});

await test("only a writer copies a file that its document does not refer to", async (t) => {
  const key = signingKey();
  const relay = await startRelay(t, ["--auth-key", key.file]);
  const url = `http://${relay.host}/api/attachments/${HASH}?size=${LOGO.length}`;
  const send = async (token, query, init) => {
    const response = await fetch(`${url}&${query}`, { ...init, headers: { authorization: `Bearer ${token}` } });
    return (await response.json()).stored;
  };
  assert.ok(await send(key.admin, "document=shared/page", { method: "PUT", body: LOGO }));
  assert.equal((await relay.write("shared/page", 1, key.admin)).status, 200);
  for (const right of ["read", "write"]) {
    const docs = [
      { prefix: "shared/", right },
      { prefix: `${right}/`, right: "write" },
    ];
    const stored = await send(key.token({ sub: right, docs }), `document=${right}/own&copy=true`, { method: "POST" });
    assert.equal(stored, right === "write");
  }
});
