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
