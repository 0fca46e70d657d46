/** A relay of another protocol version, played by a proxy in front of a real one. */
import { expect, test, vi } from "vitest";

import { workspace } from "driftwood-sync";
import { body, device, openDoc, startProxy, startRelay, syncedDoc, TAG } from "./encryption-support.js";

const relay = await startRelay();
const patience = { timeout: 30_000 };

test.each([
  { side: "relay", step: -1, token: undefined, words: /^the relay is outdated .*; upgrade the relay/ },
  { side: "app", step: 1, token: undefined, words: /^this app is outdated .*; reload or upgrade the app/ },
  { side: "relay of a signed-in user", step: -1, token: () => "sesame", words: /^the relay is outdated/ },
])("an outdated $side gives one error, and the edits sync once the versions match", patience, async (row) => {
  const proxy = await startProxy(relay);
  let refusals = 0;
  proxy.rewrite = (message) => {
    if (message[0] !== TAG.hello) return [message];
    refusals++;
    return [message.fill(message[2]! + row.step, 1, 3)];
  };
  const doc = await openDoc(row.side, { ...device(proxy), ...(row.token && { token: row.token }) });
  const errors: { code: string; message: string }[] = [];
  doc.on("error", (error) => errors.push(error));
  doc.text("body").insert(0, "Boots");
  await vi.waitFor(() => expect(refusals).toBeGreaterThan(2), patience);
  await expect(doc.synced()).rejects.toMatchObject({ code: "UNSUPPORTED_VERSION" });
  expect(doc.status.state).toBe("refused");

  proxy.rewrite = (message) => [message];
  await vi.waitFor(() => expect(doc.status.state).toBe("online"), patience);
  await doc.saved("relay");
  expect(body(await syncedDoc(row.side, device(relay)))).toBe("Boots");
  expect(errors.map(({ code }) => code)).toEqual(["UNSUPPORTED_VERSION"]);
  expect(errors[0]!.message).toMatch(row.words);
});

test("a workspace that opens after the refusal gets the error too", patience, async () => {
  const proxy = await startProxy(relay);
  proxy.rewrite = (message) => [message[0] === TAG.hello ? message.fill(message[2]! + 1, 1, 3) : message];
  const options = device(proxy);
  const doc = await openDoc("first", options);
  await vi.waitFor(() => expect(doc.status.state).toBe("refused"), patience);
  const notes = await workspace("notes/", options);
  const codes: string[] = [];
  notes.on("error", ({ code }) => codes.push(code));
  await vi.waitFor(() => expect(codes).toEqual(["UNSUPPORTED_VERSION"]), patience);
  await notes.close();
});
