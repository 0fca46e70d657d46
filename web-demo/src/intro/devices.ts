/** Two replicas of one page. Their namespaces keep them apart in this tab, so they exchange edits only through the relay. */
import { DOMParser as PageParser } from "prosemirror-model";
import { open } from "driftwood-sync";
import type { Doc } from "driftwood-sync";
import { seedPage } from "driftwood-sync/prosemirror";
import { randomName } from "../notebook";
import { schema } from "../rich-text/schema";
import { connectionOptions } from "../settings";
import type { Settings } from "../settings";

export interface Device {
  readonly name: "Laptop" | "Phone";
  readonly colour: string;
  readonly doc: Doc;
}

export type Devices = readonly [laptop: Device, phone: Device];
export type Step = "cut" | "edit" | "merge";

const HTML = `
  <h2>Three days on the coast</h2>
  <p>We take the <strong>Friday ferry</strong> and walk to the lighthouse.</p>
  <ul><li>Pack the tent</li><li>Print the tide tables</li></ul>
  <blockquote>There is no signal past the harbour.</blockquote>`;
const PAGE = PageParser.fromSchema(schema).parse(new DOMParser().parseFromString(HTML, "text/html").body);

/** What each device types, and after which words. */
const EDITS = {
  Laptop: [
    ["take the ", "early "],
    ["tent", " and a stove"],
  ],
  Phone: [
    ["walk ", "north "],
    ["Pack the ", "green "],
  ],
} as const;

const KEY_MS = 70;
const PAUSE_MS = 1_200;

/** Each visit gets a page of its own, and stores nothing in the browser. */
export function openDevices(settings: Settings): Promise<Devices> {
  const page = randomName("intro");
  const openDevice = async (name: Device["name"], colour: string): Promise<Device> => {
    const options = { ...connectionOptions(settings), namespace: `${page}-${name}`, waitForDownload: false };
    const device = { name, colour, doc: await open(page, { ...options, storage: "memory" }) };
    seedPage(device.doc, device.doc.text("page"), schema, PAGE);
    showCaret(device, endOf(device, "tide tables"));
    return device;
  };
  return Promise.all([openDevice("Laptop", "#3a6fc4"), openDevice("Phone", "#c0492b")]);
}

export function cutNetwork(devices: Devices, off: boolean): void {
  for (const { doc } of devices) doc.offline(off);
}

/** Edits both devices offline and reconnects them, slowly enough to watch. */
export async function play(devices: Devices, onStep: (step: Step) => void): Promise<void> {
  onStep("cut");
  // A second run first takes back the words of the first.
  for (const { name, doc } of devices)
    for (const [after, words] of EDITS[name]) {
      const at = doc
        .text("page")
        .toString()
        .indexOf(after + words);
      if (at >= 0) doc.text("page").delete(at + after.length, words.length);
    }
  await pause(PAUSE_MS / 4);
  cutNetwork(devices, true);
  await pause(PAUSE_MS / 2);
  onStep("edit");
  await Promise.all(devices.map(typeEdits));
  await pause(PAUSE_MS);
  onStep("merge");
  cutNetwork(devices, false);
}

async function typeEdits(device: Device): Promise<void> {
  const text = device.doc.text("page");
  for (const [after, words] of EDITS[device.name]) {
    // A cursor keeps its place if the visitor types meanwhile.
    let caret = text.cursor(endOf(device, after), "left");
    for (const letter of words) {
      const at = text.resolve(caret);
      text.insert(at, letter);
      caret = showCaret(device, at + 1);
      await pause(KEY_MS);
    }
  }
  // There the name beside the caret covers no text.
  showCaret(device, endOf(device, "tide tables"));
}

/** The offset after some words, or else the end of the last block. */
function endOf({ doc }: Device, words: string): number {
  const text = doc.text("page").toString();
  return text.includes(words) ? text.indexOf(words) + words.length : text.trimEnd().length;
}

/** An editor publishes its caret only once it has had the focus. */
function showCaret({ name, colour, doc }: Device, at: number): string {
  const caret = doc.text("page").cursor(at, "left");
  doc.presence.set({ name, colour, cursor: { in: ["page"], anchor: caret, head: caret } });
  return caret;
}

function pause(ms: number): Promise<void> {
  const isInstant = matchMedia("(prefers-reduced-motion: reduce)").matches && ms === KEY_MS;
  return new Promise((resolve) => setTimeout(resolve, isInstant ? 0 : ms));
}
