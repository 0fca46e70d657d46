// What a relay on PostgreSQL shows and refuses under default settings.
import * as checks from "../defaults.mjs";
import { needsSeaweed, readyRelay, startSeaweed, startServer, storeFlags, suite } from "./support.mjs";

const AUTH = ["--auth-key", checks.key.file];

/** @param {import("../support.mjs").Test} t @param {import("./support.mjs").Server} server @param {string[]} flags @param {object} [env] */
const start = async (t, server, flags = [], env = {}) =>
  readyRelay(t, [...(await server.createDatabase()).flags, ...flags], env);

await suite("defaults", 1, (test) => {
  test("a new reader receives no deleted content", async (t, server) =>
    checks.sendsNewReadersNoDeletedContent(t, await start(t, server)));

  test(
    "readers get only the files that the document or its history refers to",
    async (t, server) => {
      const flags = [...AUTH, "--history", "kept/", "--attachments", "s3://files"];
      await checks.servesOnlyReferencedFiles(t, await start(t, server, flags, await startSeaweed(t)));
    },
    needsSeaweed(),
  );

  test("the HTTP API hides deleted documents", async (t, server) =>
    checks.hidesDeletedDocuments(t, await start(t, server)));

  // It takes minutes on a database. The gate runs it on a data folder.
  if (process.env.DRIFTWOOD_FULL_SCALE)
    test("a document without free replica IDs can be deleted, restored and discarded", async (t, server) =>
      checks.deletesAFullDocument(t, await start(t, server)));

  test("a revoked user's token without iat is refused", async (t, server) =>
    checks.refusesRevokedTokensWithoutIssueTime(await start(t, server, AUTH)));

  test("a device refills a restored disk snapshot", async (t) => {
    const server = await startServer(t);
    await checks.refillsARestoredSnapshot(t, await readyRelay(t, storeFlags(server.url)), () => server.snapshot());
  });
});
