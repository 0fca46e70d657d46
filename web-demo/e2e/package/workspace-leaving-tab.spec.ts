/** A tab that ends in the middle of a bulk edit, without a relay. It cannot announce its last writes. */
import { crash, expect, test } from "./fixtures";
import { openWorkspace } from "./workspace-helpers";

test.use({ hasRealClock: true });

const endings = {
  // The event arrives while a transaction runs, as it can when the tab closes.
  "is hidden": (tab) => tab.run(() => editUntil(() => dispatchEvent(new PageTransitionEvent("pagehide")))),
  // The other tab notices that only when a ping times out.
  "crashes @full": async (tab) => {
    await tab.run(() => editUntil(() => undefined));
    await crash(tab.page);
  },
};

for (const [how, end] of Object.entries(endings)) {
  test(`a workspace lists all that a sibling has stored when it ${how}`, async ({ tab, newTab }) => {
    const sibling = await newTab(tab);
    for (const each of [tab, sibling]) await openWorkspace(each);
    await sibling.run(() => {
      const names = Array.from({ length: 2000 }, (_, index) => `notes/${index}`);
      window.editUntil = (last) =>
        new Promise((resolve) => {
          const controller = new AbortController();
          const onProgress = ({ done }) => done === 150 && queueMicrotask(() => resolve(last(controller.abort())));
          ws.update(names, (note) => note.text("body").insert(0, "Title"), {
            onProgress,
            signal: controller.signal,
          }).catch(() => undefined);
        });
    });
    await end(sibling);
    const stored = await tab.call("list");
    expect(stored.length).toBeGreaterThanOrEqual(150);
    await expect.poll(() => tab.run(() => [...ws.summaries().keys()])).toEqual(expect.arrayContaining(stored));
  });
}
