/** An origin that is not a secure context. It lacks `crypto.randomUUID`, `crypto.subtle`, Web Locks and `navigator.storage`. */
import type * as driftwood from "driftwood-sync";
import { inFirefox } from "../support/browser";
import { expect, respond, type Tab, test } from "./fixtures";
import { append, expectTitles, openWorkspace } from "./workspace-helpers";

test.skip(
  inFirefox,
  "the page gets its insecure origin from Playwright's routes, which this test uses only in Chromium",
);

declare const dw: typeof driftwood;
declare const doc: driftwood.Doc;

async function visit(tab: Tab): Promise<Tab> {
  await tab.page.route("http://app.test/**", async (route) =>
    route.fulfill(await respond(new URL(route.request().url()).pathname)),
  );
  await tab.page.goto("http://app.test/");
  expect(await tab.run(() => [isSecureContext, "randomUUID" in crypto, "subtle" in crypto])).toEqual([
    false,
    false,
    false,
  ]);
  return tab;
}

test("documents, workspaces and attachments work on plain HTTP", async ({ tab, newTab }) => {
  const [writer, reader] = [await visit(tab), await visit(await newTab(tab))];
  for (const each of [writer, reader]) {
    await each.run((path: string) => import(path).then(() => undefined), "/attachments.js");
    await openWorkspace(each);
  }
  const [id, other] = await writer.run(() => [dw.randomId(), dw.randomId()]);
  expect(id).toMatch(/^[\da-f]{32}$/);
  expect(other).not.toBe(id);
  await append(writer, `notes/${id}`, "High tide");
  await expectTitles(reader, { [`notes/${id}`]: "High tide" });

  await writer.open("files");
  const file = await writer.run(() => doc.attach(new Blob(["chart"])));
  await reader.open("files");
  expect(await reader.run(async (ref: driftwood.AttachmentRef) => (await doc.attachment(ref)).text(), file)).toBe(
    "chart",
  );
  expect([await writer.call("persist"), await writer.codes(), await reader.codes()]).toEqual([false, [], []]);
});
