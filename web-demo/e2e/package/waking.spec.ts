/** Pages that wake. A jump of the wall clock, which no timer has counted, is what a page sees after its laptop has slept. */
import type { Doc, Workspace } from "driftwood-sync";
import { Line } from "../support/line";
import { expect, type Tab, test } from "./fixtures";
import { openWorkspace, synced } from "./workspace-helpers";

declare const doc: Doc;
declare const ws: Workspace;
/** The text at the times when the document's and the workspace's `synced()` resolved. */
declare const answers: string[];
/** The values of `synced` in the document's status events. */
declare const reports: boolean[];

async function openNote(tab: Tab, relay: string): Promise<Tab> {
  await openWorkspace(tab, { relay });
  await tab.open("notes/a", { relay });
  await tab.synced();
  await synced(tab);
  await tab.run(() => {
    Object.assign(window, { answers: [], reports: [] });
    doc.on("status", (status) => reports.push(status.synced));
    document.addEventListener("wake", askBoth);
    document.addEventListener("visibilitychange", askBoth);
    function askBoth(): void {
      for (const source of [doc, ws]) void source.synced().then(() => answers.push(doc.text("body").toString()));
    }
  });
  return tab;
}

/** Lets time pass, dispatches an event whose listener waits for both `synced()`, and returns the status right after it. */
const wake = (tab: Tab, sleptMs: number, event: string): Promise<unknown> =>
  tab.run(
    ([ms, name]: [number, string]) => {
      const now = Date.now;
      Date.now = () => now() + ms;
      document.dispatchEvent(new Event(name, { bubbles: true }));
      return [doc.status.state, doc.status.synced, ws.status.synced];
    },
    [sleptMs, event],
  );

const expectAnswers = (tab: Tab, expected: string[]): Promise<void> =>
  expect.poll(() => tab.run(() => answers)).toEqual(expected);

for (const [name, sleptMs, event, status] of [
  ["a long sleep", 60_000, "wake", ["connecting", false, false]],
  ["a sleep that only delays its timers", 15_000, "wake", ["online", true, true]],
  ["a sleep that only its visibility shows", 0, "visibilitychange", ["online", true, true]],
] as const) {
  test(`after ${name}, no tab resolves synced() on a dead socket`, async ({ tab, newTab, relay }) => {
    const [line, writer] = [new Line(relay.port), await newTab()];
    const url = await line.listen();
    const tabs = [await openNote(tab, url), await openNote(await newTab(tab), url)];
    await writer.open("notes/a", { relay: relay.url });
    line.forget();
    await writer.write("B7", "relay");
    for (const sleeper of tabs) expect(await wake(sleeper, sleptMs, event)).toEqual(status);
    // This gives the workspace's background work a turn, in which it could answer wrongly.
    for (const sleeper of tabs) await sleeper.run(() => ws.read("notes/a"));
    line.reset();
    for (const sleeper of tabs) await expectAnswers(sleeper, ["B7", "B7"]);
  });
}

test("a throttled tab stays synced on its connection, and a tab that has slept keeps a working one", async ({
  tab,
  relay,
}) => {
  const line = new Line(relay.port);
  await openNote(tab, await line.listen());
  expect(await wake(tab, 13_000, "visibilitychange")).toEqual(["online", true, true]);
  await expectAnswers(tab, ["", ""]);
  expect(await tab.run(() => reports)).not.toContain(false);

  expect(await wake(tab, 60_000, "wake")).toEqual(["connecting", false, false]);
  await expectAnswers(tab, ["", "", "", ""]);
  expect([await tab.run(() => reports.slice(-2)), line.sockets, await tab.codes()]).toEqual([[false, true], 1, []]);
});
