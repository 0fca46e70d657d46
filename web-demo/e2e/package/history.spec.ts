import { once } from "node:events";
import { createServer } from "node:http";
import { connect } from "node:net";
import { expect, test } from "./fixtures";

test("blame names the user whose tab was closed before its offline edit was uploaded", async ({
  newTab,
  startRelay,
}) => {
  const relay = await startRelay({ guarded: true, args: ["--history", "*"] });
  const as = (user) => ({ relay: relay.url, token: relay.token(user, "*:write") });
  const [laptop, phone] = [await newTab(), await newTab()];
  await laptop.open("note", as("ada"));
  await laptop.synced();
  await laptop.run(() => doc.offline(true));
  await laptop.write("offline");
  await laptop.page.close();
  await (await newTab(laptop)).open("other", as("ada"));

  await phone.open("note", as("grace"));
  await expect.poll(phone.text).toBe("offline");
  expect(await phone.run(async () => (await import("/history.js")).history(doc).blame(doc.text("body")))).toMatchObject(
    [{ start: 0, end: 7, user: "ada", verified: true }],
  );
});

test("an older relay's 404 without CORS headers is HISTORY_UNSUPPORTED, and a network failure is not", async ({
  tab,
  relay,
}) => {
  let isBroken = false;
  const proxy = createServer((_, response) => (isBroken ? response.destroy() : response.writeHead(404).end())).on(
    "upgrade",
    ({ url, headers }, socket) => {
      const upstream = connect(relay.port, "127.0.0.1").on("error", () => socket.destroy());
      upstream.write(
        `GET ${url} HTTP/1.1\r\n${Object.entries(headers)
          .map((header) => `${header.join(": ")}\r\n`)
          .join("")}\r\n`,
      );
      socket
        .on("error", () => upstream.destroy())
        .pipe(upstream)
        .pipe(socket);
    },
  );
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  try {
    await tab.open("note", { relay: `ws://127.0.0.1:${proxy.address().port}` });
    const list = () =>
      tab.run(async () =>
        (await import("/history.js"))
          .history(doc)
          .list()
          .catch(({ code }) => code),
      );
    expect(await list()).toBe("HISTORY_UNSUPPORTED");
    isBroken = true;
    expect(await list()).toBe("TRANSFER_FAILED");
  } finally {
    proxy.close().closeAllConnections();
  }
});
