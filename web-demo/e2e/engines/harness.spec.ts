/** The other tests prove nothing unless the harness really causes the events that it names. */
import { expect, test } from "./harness/test";

test("Back restores a page from the back/forward cache, and a reload does not", async ({ tab }) => {
  await tab.run(() => {
    document.title = "first";
  });
  await tab.followLink();
  expect(await tab.run(() => document.title)).toBe("");
  await tab.back();
  expect([await tab.isRestored(), await tab.run(() => document.title)]).toEqual([true, "first"]);
  await tab.reload();
  expect([await tab.isRestored(), await tab.run(() => document.title)]).toEqual([false, ""]);
});

test("a killed tab gets no pagehide and loses its lock, and its sibling keeps running", async ({
  device,
  tab,
  newTab,
}) => {
  const sibling = await newTab();
  await tab.run(
    () =>
      new Promise((resolve) => {
        addEventListener("pagehide", () => localStorage.setItem("hidden", "yes"));
        void navigator.locks.request("held", () => new Promise(() => resolve(null)));
      }),
  );
  await device.killTab(tab);
  expect(await sibling.run(() => navigator.locks.request("held", () => localStorage.getItem("hidden")))).toBeNull();
});

test("what IndexedDB has committed outlasts a killed browser", async ({ device, tab, newTab }) => {
  await tab.read("note");
  await tab.write("kept");
  await device.restart();
  expect(await (await newTab()).read("note")).toBe("kept");
});
