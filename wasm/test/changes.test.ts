import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";

import { DriftwoodError } from "driftwood-sync";
import { changes, type ChangesOptions, type FeedChange } from "driftwood-sync/changes";
import { type TestRelay, testRelay } from "driftwood-sync/testing";

const { program, scratch, service } = createRequire(import.meta.filename)("../../relay/e2e/support.mjs");

const RULES = '[[documents]]\nnames = "issues/*"\nsummary = ["meta"]';
const EMPTY_PAGE = { changes: [], next: "end", more: false };

beforeEach(() => {
  vi.stubEnv("DRIFTWOOD_RELAY_BIN", program);
  return () => vi.unstubAllEnvs();
});

/** Sets a document's title over HTTP, or purges the document. */
async function write(team: TestRelay, name: string, title: string | undefined): Promise<void> {
  const token = team.token({ sub: "admin", docs: [{ prefix: "", right: "admin" }] });
  const body = JSON.stringify({ changes: [{ op: "set", at: ["meta"], key: "$title", value: title }] });
  const response = await fetch(`${team.url}/api/documents/${name}`, {
    headers: { authorization: `Bearer ${token}`, "content-type": "application/json", connection: "close" },
    ...(title === undefined ? { method: "DELETE" } : { method: "POST", body }),
  });
  expect(response.ok, await response.text()).toBe(true);
}

async function all(options: ChangesOptions): Promise<FeedChange[]> {
  const found: FeedChange[] = [];
  for await (const change of changes("issues/", { follow: false, ...options })) found.push(change);
  return found;
}

const namesOf = (found: FeedChange[]): string[] => found.map(({ name }) => name);

test("the loop follows edits and purges across a crash of the relay, until its signal aborts", async () => {
  await using team = await testRelay({ rules: scratch(RULES) });
  const [stop, retries] = [new AbortController(), [] as string[]];
  const feed = changes("issues/", {
    relay: team.url.replace("http", "ws"),
    token: () => team.token({ sub: "indexer" }),
    signal: stop.signal,
    onRetry: ({ code }) => retries.push(code),
  });
  await write(team, "notes/a", "Outside");
  await write(team, "issues/a", "Ferry");
  // The relay wraps a map with such a key.
  const fields = { meta: { $title: "Ferry" } };
  expect((await feed.next()).value).toMatchObject({ name: "issues/a", state: "live", fields });

  await team.stop();
  const purge = (async () => {
    for (let change; !(change = await feed.next()).done;) if (change.value.state !== "live") return change.value;
    return undefined;
  })();
  await expect.poll(() => retries).toContain("TRANSFER_FAILED");
  await team.restart();
  await write(team, "issues/a", undefined);
  expect(await purge).toMatchObject({ name: "issues/a", state: "purged", version: undefined, fields: undefined });

  const waiting = feed.next();
  stop.abort();
  expect((await waiting).done).toBe(true);
});

test("resuming from any change skips nothing, and another relay's cursor starts the feed again", async () => {
  await using team = await testRelay();
  await using other = await testRelay();
  const [here, there] = [team, other].map((it) => ({ relay: it.url, token: it.token({ sub: "indexer" }) }));
  for (const name of ["a", "b", "c"]) await write(team, `issues/${name}`, name);
  await write(other, "issues/z", "z");
  await expect.poll(async () => [...(await all(here!)), ...(await all(there!))]).toHaveLength(4);

  const found = await all(here!);
  for (const [index, { cursor }] of found.entries()) {
    const resumed = namesOf(await all({ ...here!, after: cursor }));
    expect(resumed).toEqual(index === 2 ? [] : expect.arrayContaining(namesOf(found.slice(index + 1))));
  }

  const [after, events] = [found[2]!.cursor, [] as string[]];
  const onReset = (): Promise<unknown> => new Promise(setImmediate).then(() => events.push("reset"));
  for await (const { name } of changes("issues/", { ...there!, after, follow: false, onReset })) events.push(name);
  expect(events).toEqual(["reset", "issues/z"]);
  const warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  expect(namesOf(await all({ ...there!, after }))).toEqual(["issues/z"]);
  expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining("CURSOR_GONE"));

  const refusal = (options: Partial<ChangesOptions>): Promise<unknown> =>
    all({ ...here!, ...options }).catch((error: unknown) => error instanceof DriftwoodError && error.code);
  expect(await refusal({ token: () => there!.token })).toBe("UNAUTHENTICATED");
  expect(await all({ ...here!, token: team.token({ sub: "eve", docs: [] }) })).toEqual([]);
  expect(await refusal({ relay: `${team.url}/wrong` })).toBe("CHANGES_UNSUPPORTED");
  expect(await refusal({ relay: "localhost:4455" })).toBe("INVALID_ARGUMENT");
});

test("overload and a failing token function are retried, and a refused token is renewed", async () => {
  const statuses = [429, 503, 401, 200, 200];
  const { url, requests } = await service({ after: onTestFinished }, (_: unknown, response: { statusCode: number }) => {
    response.statusCode = statuses.shift()!;
    return response.statusCode === 200 ? { ...EMPTY_PAGE, more: statuses.length > 0 } : {};
  });
  const [tokens, retries] = [[undefined, "first", "second"], [] as string[]];
  const token = async (): Promise<string> => tokens.shift() ?? Promise.reject(new Error("down"));
  await all({ relay: url, token, onRetry: ({ code }) => retries.push(code) });
  expect(retries).toEqual(["TOKEN_FAILED", "RATE_LIMITED", "UNAVAILABLE"]);
  expect(requests.map(({ headers }: { headers: { authorization: string } }) => headers.authorization)).toEqual(
    ["first", "first", "first", "second", "second"].map((it) => `Bearer ${it}`),
  );
  expect(requests.at(-1).url).toContain("after=end");
});

test("a browser's bundle of the entry has no WebAssembly", async () => {
  const input = fileURLToPath(import.meta.resolve("driftwood-sync/changes"));
  const { output } = await build({ input, platform: "browser", write: false, output: { minify: true } });
  expect(output).toHaveLength(1);
  expect(output[0].code.match(/WebAssembly|core\.wasm|node:/g)).toBeNull();
});
