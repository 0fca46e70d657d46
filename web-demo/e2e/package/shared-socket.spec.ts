import type { Page, WebSocket } from "@playwright/test";
import { inFirefox } from "../support/browser";
import { FULL_SCALE } from "../support/scale";
import { crash, expect, freeze, onRelay, type Tab, test } from "./fixtures";

test.skip(inFirefox, "it observes sockets and stops tabs through Chromium's DevTools protocol");

const [DELTA, NEXT, CARRY, DETACH] = [0x04, 0x15, 0x81, 0x82];

/** Tabs of one browser profile, and the WebSockets that they open. */
class Profile {
  readonly tabs: Tab[] = [];
  deltasSent = 0;
  /** The numbers of the followers that a leader has detached. */
  readonly detached: number[] = [];
  readonly #sockets: [Tab, WebSocket][] = [];

  constructor(private readonly newTab: (beside?: Tab) => Promise<Tab>) {}

  /** Adds a tab that has synced the document "note". `prepare` runs in it first. */
  async open(options: object, prepare?: () => void): Promise<Tab> {
    const tab = await this.newTab(this.tabs[0]);
    this.tabs.push(tab);
    tab.page.on("websocket", (socket: WebSocket) => {
      this.#sockets.push([tab, socket]);
      socket.on("framesent", ({ payload }) => {
        const tag = payload[payload[0] === CARRY ? 3 : 0];
        if (tag === DELTA || tag === NEXT) this.deltasSent += 1;
        if (tag === DETACH) this.detached.push(payload[1]);
      });
    });
    if (prepare) await tab.run(prepare);
    await tab.open("note", options);
    await tab.synced();
    return tab;
  }

  /** The tab of each open socket, among `tabs`. */
  holders = (tabs: Tab[] = this.tabs): Tab[] =>
    this.#sockets.filter(([tab, socket]) => tabs.includes(tab) && !socket.isClosed()).map(([tab]) => tab);

  /** Waits until `tabs` have one socket, and returns the tab that holds it. */
  async leader(tabs: Tab[] = this.tabs): Promise<Tab> {
    let holders: Tab[] = [];
    await expect.poll(() => (holders = this.holders(tabs)).length).toBe(1);
    return holders[0];
  }
}

const sorted = (text = ""): string => text.split("").sort().join("");

/** Postpones the pings, so that a busy leader keeps the socket. */
function postponePings(): void {
  const interval = window.setInterval;
  window.setInterval = (run, ms, ...args) => interval(run, ms * 1_000, ...args);
}

/** A tab uploads a sibling's change after a second without the relay's echo. With stopped clocks, a busy machine never reaches that. */
function stopClocks(): void {
  const [monotonic, wall] = [performance.now(), Date.now()];
  performance.now = () => monotonic;
  Date.now = () => wall;
}

test(
  "several tabs use one socket, and do not upload each other's keystrokes",
  { tag: "@full" },
  async ({ newTab, relay }) => {
    const [tabs, keystrokes] = FULL_SCALE ? [10, 50] : [4, 10];
    const profile = new Profile(newTab);
    for (let count = 0; count < tabs; count++) await profile.open({ relay: relay.url }, postponePings);
    for (const tab of profile.tabs) await tab.run(stopClocks);
    const typist = profile.tabs[tabs - 1];
    for (let count = 0; count < keystrokes; count++) await typist.write("x", "relay");
    // A tab's own edit ends the deferral of the changes before it, so no upload is still to come afterwards.
    for (const [index, tab] of profile.tabs.entries()) {
      await expect.poll(tab.text, { intervals: [20] }).toHaveLength(keystrokes + index);
      await tab.run(() => doc.saved("relay"));
      await tab.write("y", "relay");
    }
    expect(await onRelay(relay, "note")).toBe("x".repeat(keystrokes) + "y".repeat(tabs));
    await expect.poll(() => profile.deltasSent).toBe(keystrokes + tabs);
    expect(profile.holders()).toHaveLength(1);
  },
);

const failures: Record<string, (page: Page) => Promise<(() => Promise<unknown>) | void>> = {
  closes: (page) => page.close(),
  freezes: freeze,
  crashes: crash,
};

for (const [failure, stop] of Object.entries(failures)) {
  test(`no edit is lost when the leading tab ${failure}`, async ({ newTab, relay }) => {
    const profile = new Profile(newTab);
    for (let count = 0; count < 3; count++) await profile.open({ relay: relay.url });
    const remote = await new Profile(newTab).open({ relay: relay.url });
    const leader = await profile.leader();
    const [first, second] = profile.tabs.filter((tab) => tab !== leader);
    // The edits of all three tabs are in flight when the leader stops.
    await leader.run(() => {
      const send = Object.getOwnPropertyDescriptor(WebSocket.prototype, "send");
      WebSocket.prototype.send = () => undefined;
      window.restoreSend = () => void Object.defineProperty(WebSocket.prototype, "send", send);
    });
    await Promise.all([leader.write("a"), first.write("b"), second.write("c")]);
    await expect.poll(first.text).toContain("a");

    const resume = await stop(leader.page);
    await Promise.all([first.write("d", "relay"), second.write("e", "relay"), remote.write("f", "relay")]);
    for (const tab of [first, second, remote]) await expect.poll(async () => sorted(await tab.text())).toBe("abcdef");
    await profile.leader([first, second]);
    expect([await first.codes(), await second.codes()]).toEqual([[], []]);

    if (!resume) return;
    await resume();
    await leader.run(() => restoreSend());
    await leader.write("g", "relay");
    expect(sorted(await onRelay(relay, "note"))).toBe("abcdefg");
    await profile.leader();
  });
}

test.describe(() => {
  // The relay drops a presence that is not renewed.
  test.use({ hasRealClock: true });

  test("each tab has its own login, status and presence on the shared socket", async ({ newTab, team }) => {
    const profile = new Profile(newTab);
    const writer = await profile.open({ ...team.first, presence: "writer" }, postponePings);
    const reader = await profile.open({ ...team.as("user-1", "note:read"), presence: "reader" }, postponePings);
    const guest = await profile.open({ ...team.guest, token: "invalid" }, postponePings);
    const remote = await new Profile(newTab).open(team.second);
    const present = (): Promise<string[]> => remote.run(() => [...doc.presence.others.values()].map(String).sort());
    await expect.poll(present).toEqual(["reader", "writer"]);
    await expect.poll(writer.status).toMatchObject({ state: "online", access: "write" });
    await expect.poll(reader.status).toMatchObject({ state: "online", access: "read" });
    await expect.poll(guest.status).toMatchObject({ state: "refused", refusal: { code: "UNAUTHENTICATED" } });
    await guest.close();
    await profile.leader();

    await crash(reader.page);
    // The leader must detach its first follower. Otherwise the presence would end too, but only by its expiry.
    await expect.poll(() => profile.detached).toContain(1);
    await expect.poll(present).toEqual(["writer"]);
  });
});

test("each tab connects by itself to a relay that does not multiplex", async ({ tab, newTab, relay }) => {
  const tags = new Set<unknown>();
  await tab.page.context().routeWebSocket(relay.url, (socket) => {
    const server = socket.connectToServer();
    server.onMessage((frame) =>
      socket.send(Buffer.from(frame.toString("latin1").replace("multiplex/1", "multiplex/0"), "latin1")),
    );
    socket.onMessage((frame) => {
      tags.add(frame[0]);
      server.send(frame);
    });
  });
  for (const text of ["a", "b"]) {
    const sibling = await newTab(tab);
    await sibling.open("note", { relay: relay.url });
    await sibling.synced();
    await sibling.write(text, "relay");
  }
  expect(await onRelay(relay, "note")).toBe("ab");
  expect(tags).toContain(DELTA);
  expect(tags).not.toContain(CARRY);
});
