import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { expect, test } from "./fixtures";
import { append, expectTitles, openWorkspace, status, synced } from "./workspace-helpers";

test("every tab of a guest follows grants and revocations, without taking over the downloads", async ({
  newTab,
  startRelay,
}) => {
  const shared = new Set();
  const endpoint = createServer((request, response) => {
    void json(request).then(({ document }) =>
      response.end(
        JSON.stringify({
          right: shared.has(document) ? "read" : "none",
          documents: Array.from(shared, (name) => ({ name, right: "read" })),
        }),
      ),
    );
  });
  await new Promise((resolve) => {
    endpoint.listen(0, "127.0.0.1", resolve).unref();
  });
  const relay = await startRelay({
    guarded: true,
    args: ["--authorize-url", `http://127.0.0.1:${endpoint.address().port}/`],
  });
  const recheck = (document) =>
    fetch(`http://127.0.0.1:${relay.port}/api/revocations`, {
      method: "POST",
      headers: { authorization: `Bearer ${relay.token("backend", "*:admin")}` },
      body: JSON.stringify({ action: "recheck", user: "guest", document }),
    });

  const [owner, leader] = [await newTab(), await newTab()];
  const follower = await newTab(leader);
  await openWorkspace(owner, { relay: relay.url, token: relay.token("ada", "*:write") });
  for (const name of ["a", "b", "c"]) await append(owner, `notes/${name}`, name);
  await synced(owner);
  const guest = { relay: relay.url, token: relay.sign({ sub: "guest" }) };
  await openWorkspace(leader, guest);
  await expect.poll(() => status(leader)).toMatchObject({ leader: true, synced: true, documents: 0 });
  await openWorkspace(follower, guest);

  for (const name of ["notes/a", "notes/b"]) {
    shared.add(name);
    await recheck(name);
  }
  for (const tab of [leader, follower]) await expectTitles(tab, { "notes/a": "a", "notes/b": "b" });
  shared.delete("notes/a");
  await recheck("notes/a");
  for (const tab of [leader, follower]) {
    await expectTitles(tab, { "notes/b": "b" });
    await synced(tab);
    expect(await tab.codes()).toEqual([]);
  }
  expect(await status(follower)).toMatchObject({ leader: false });
  endpoint.close();
});
