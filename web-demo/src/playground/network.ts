/**
 * Three real replicas on a simulated network, in a chain: laptop, phone, tablet.
 *
 * When a device's version changes, it sends each neighbour its version vector and the changes that the neighbour's last
 * vector lacks. Merging is idempotent, so lost, repeated and reordered messages do no harm.
 */
import { open } from "driftwood-sync";
import type { Doc } from "driftwood-sync";
import { decodeVersion } from "driftwood-sync/inspector";
import { Store } from "../store";

export const DEVICE_NAMES = ["Laptop", "Phone", "Tablet"] as const;
export type DeviceName = (typeof DEVICE_NAMES)[number];
export type Trip = { packing: string; plan: { day?: string }; tickets: number };
export type LinkMode = "Fast" | "Slow" | "Cut";

const LATENCY_MS = { Fast: 350, Slow: 2_500 };

export interface Device {
  readonly name: DeviceName;
  readonly doc: Doc<Trip>;
}

export interface Message {
  readonly id: number;
  readonly from: Device;
  readonly version: Uint8Array;
  /** Absent in a message that only acknowledges. */
  readonly delta: Uint8Array | undefined;
  readonly latencyMs: number;
}

export interface Link {
  readonly ends: readonly [Device, Device];
  mode: LinkMode;
  readonly inFlight: Set<Message>;
  /** The last version that each end has reported to the other. */
  readonly reported: Map<Device, Uint8Array>;
}

export class Network {
  /** Increases whenever a device or a link changes. */
  readonly revision = new Store(0);
  readonly links: readonly Link[];
  readonly #owners = new Map<string, DeviceName>();
  #messages = 0;

  private constructor(readonly devices: readonly [Device, Device, Device]) {
    const [laptop, phone, tablet] = devices;
    laptop.doc.text("packing").insert(0, "tent\nmap");
    this.#owners.set(laptop.doc.replica, laptop.name);
    for (const { doc } of [phone, tablet]) doc.import(laptop.doc.export());

    this.links = [connect(laptop, phone), connect(phone, tablet)];
    for (const device of devices) device.doc.on("delta", () => this.#gossip(device));
  }

  static async open(): Promise<Network> {
    // A random name keeps the playgrounds of two tabs apart.
    const device = async (name: DeviceName): Promise<Device> => ({
      name,
      doc: await open<Trip>(`${name}-${Math.random()}`, { storage: "memory" }),
    });
    return new Network(await Promise.all([device("Laptop"), device("Phone"), device("Tablet")]));
  }

  /** The device that writes under a replica ID. */
  ownerOf(replica: string): DeviceName | undefined {
    return this.#owners.get(replica) ?? this.devices.find(({ doc }) => doc.replica === replica)?.name;
  }

  /** One entry of a version vector: how many of the changes of `author` have reached `holder`. */
  count(holder: Device, author: Device): number {
    const entries = [...decodeVersion(holder.doc.version())];
    return entries.reduce((sum, [replica, count]) => sum + (this.ownerOf(replica) === author.name ? count : 0), 0);
  }

  /** How many changes exist that a device has not received. */
  missing(device: Device): number {
    return this.devices.reduce((sum, author) => sum + this.count(author, author) - this.count(device, author), 0);
  }

  get converged(): boolean {
    return this.devices.every((device) => this.missing(device) === 0);
  }

  setMode(link: Link, mode: LinkMode): void {
    link.mode = mode;
    link.inFlight.clear();
    for (const device of link.ends) this.#send(link, device);
    this.#notify();
  }

  #gossip(device: Device): void {
    this.#owners.set(device.doc.replica, device.name);
    for (const link of this.links) if (link.ends.includes(device)) this.#send(link, device);
    this.#notify();
  }

  #send(link: Link, from: Device): void {
    if (link.mode === "Cut") return;
    const to = link.ends[link.ends[0] === from ? 1 : 0];
    const version = from.doc.version();
    const since = link.reported.get(to)!;
    const delta = isAhead(version, since) ? from.doc.export({ since }) : undefined;
    const message = { id: (this.#messages += 1), from, version, delta, latencyMs: LATENCY_MS[link.mode] };
    link.inFlight.add(message);
    setTimeout(() => this.#deliver(link, message, to), message.latencyMs);
  }

  #deliver(link: Link, message: Message, to: Device): void {
    // Changing a link's mode drops its messages.
    if (!link.inFlight.delete(message)) return;
    link.reported.set(message.from, message.version);
    if (message.delta && isAhead(message.version, to.doc.version())) {
      to.doc.import(message.delta);
      this.#gossip(to);
    }
    this.#notify();
  }

  #notify(): void {
    this.revision.set(this.revision.get() + 1);
  }
}

function connect(...ends: [Device, Device]): Link {
  return { ends, mode: "Fast", inFlight: new Set(), reported: new Map(ends.map((end) => [end, end.doc.version()])) };
}

/** Whether `version` has a change that `other` lacks. */
function isAhead(version: Uint8Array, other: Uint8Array): boolean {
  const held = decodeVersion(other);
  return [...decodeVersion(version)].some(([replica, count]) => count > (held.get(replica) ?? 0));
}
