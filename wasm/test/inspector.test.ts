// @vitest-environment happy-dom
import { expect, test } from "vitest";

import { open } from "driftwood-sync";
import { decodeVersion, inspect } from "driftwood-sync/inspector";

test("decodeVersion uses the replica IDs of the rest of the API, and rejects other bytes", async () => {
  const doc = await open("inspector-version");
  expect(decodeVersion(doc.version()).size).toBe(0);
  doc.text("body").insert(0, "a");
  const before = decodeVersion(doc.version()).get(doc.replica)!;
  doc.text("body").insert(1, "b".repeat(20_000));
  expect([...decodeVersion(doc.version())]).toEqual([[doc.text("body").blame()[0]!.replica, before + 20_000]]);

  for (const bytes of [
    new Uint8Array(),
    doc.version().slice(0, -1),
    Uint8Array.of(0, 0),
    new Uint8Array(40).fill(255),
  ]) {
    expect(() => decodeVersion(bytes)).toThrow(expect.objectContaining({ code: "BAD_BYTES" }));
  }
  await doc.close();
});

test("the floating panel shows nested conflicts as text, and can be removed", async () => {
  const [doc, other] = await Promise.all([open("inspector-one"), open("inspector-two")]);
  doc.map("shapes").map("a").set("fill", "<b>red</b>");
  other
    .map("shapes")
    .map("a")
    .set("fill", [2n ** 60n]);
  for (const copy of [doc, other]) copy.map("shapes").set("agreed", 1);
  const remove = inspect(doc);
  const conflicts = document
    .querySelector(".driftwood-inspector")!
    .shadowRoot!.querySelector("details [aria-label=Conflicts]")!;
  expect(conflicts.textContent).toContain("None");

  doc.import(other.export());
  await expect.poll(() => conflicts.textContent).toContain("shapes.a.fill");
  expect(conflicts.textContent).toContain("<b>red</b>");
  expect(conflicts.querySelectorAll("tbody tr")).toHaveLength(1);
  remove();
  expect(document.querySelector(".driftwood-inspector")).toBeNull();
  await Promise.all([doc.close(), other.close()]);
});

test("closing a document removes its panel, and no other", async () => {
  const [doc, other] = await Promise.all([open("inspector-closed"), open("inspector-kept")]);
  const [parent, otherParent] = [document.createElement("div"), document.createElement("div")];
  inspect(doc, { parent });
  inspect(other, { parent: otherParent });
  await doc.close();
  expect([parent.childElementCount, otherParent.childElementCount]).toEqual([0, 1]);
  await other.close();
});
