/**
 * Tabs of one browser share their storage and exchange edits directly, so cutting one tab's link to the relays isolates nothing.
 * A tab that goes offline beside another therefore becomes a device of its own: it reloads with a separate namespace.
 */
import { recall, remember } from "./device-state";
import { sessionStorageOrNull } from "./identity";

/** Keys in the tab's session storage. */
const DEVICE = "driftwood-device";
const JOINING = "driftwood-device-joining";
/** The highest device number that this browser has used. */
const DEVICE_COUNT = "device-count";

/** Device 1 is the browser's default namespace. */
export function deviceNumber(): number {
  return Number(sessionStorageOrNull()?.getItem(DEVICE) ?? 1);
}

export function namespaceOption(device: number = deviceNumber()): { namespace?: string } {
  return device === 1 ? {} : { namespace: `device-${device}` };
}

/** Plain HTTP has no Web Locks, so its tabs stay on device 1. */
const locks: LockManager | undefined = globalThis.navigator?.locks;
const lockOf = (device: number): string => `driftwood-demo-device ${device}`;

async function tabsOn(device: number): Promise<number> {
  const { held = [] } = (await locks?.query()) ?? {};
  return held.filter(({ name }) => name === lockOf(device)).length;
}

/** Lets other tabs count this one. A held lock would keep the page out of the back/forward cache. */
export function registerTab(): void {
  const hold = (): void => {
    const hidden = new Promise((resolve) => addEventListener("pagehide", resolve, { once: true }));
    // A browser that forbids storage refuses locks too. Its tabs share nothing.
    locks?.request(lockOf(deviceNumber()), { mode: "shared" }, () => hidden).catch(() => undefined);
  };
  hold();
  addEventListener("pageshow", ({ persisted }) => persisted && hold());
}

/** Reloads the page as the first unused device, if another tab shares this one's storage. */
export async function leaveSiblings(): Promise<void> {
  const session = sessionStorageOrNull();
  if (session === null || (await tabsOn(deviceNumber()).catch(() => 0)) < 2) return;
  let device = 2;
  while ((await tabsOn(device)) > 0) device += 1;
  remember(DEVICE_COUNT, Math.max(device, Number(recall(DEVICE_COUNT))));
  session.setItem(DEVICE, String(device));
  session.setItem(JOINING, "true");
  location.reload();
}

/** True from `leaveSiblings` until `endJoining`, also after a reload: the new device must download the notebook before it goes offline. */
export function mustJoin(): boolean {
  return sessionStorageOrNull()?.getItem(JOINING) === "true";
}

export function endJoining(): void {
  sessionStorageOrNull()?.removeItem(JOINING);
}

/** Calls `upload` for each further device that has no tab, because its last tab may have closed while offline. */
export async function uploadClosedDevices(upload: (options: { namespace?: string }) => Promise<void>): Promise<void> {
  for (let device = 2; device <= Number(recall(DEVICE_COUNT)); device += 1) {
    await locks?.request(lockOf(device), { ifAvailable: true }, (lock) => lock && upload(namespaceOption(device)));
  }
}
