/** The versions in a note's journal. They stay on this device, and stand in for the relay's history when that is out of reach. */
import type { Doc, NamedVersion, Unsubscribe } from "driftwood-sync";
import { holdsAnything } from "../note";

/** A pause of this length ends an editing session, which then gets an automatic version. */
const IDLE_MS = 30_000;
const VERSIONS_KEPT = 100;

export interface Version extends NamedVersion {
  /** Empty for an automatic version. */
  readonly name: string;
}

/** Tabs overwrite one stored journal, so all tabs with the note open record every label. */
const channels = new WeakMap<Doc, BroadcastChannel>();

/** The saved versions, newest first. */
export function versionsOf(doc: Doc): Version[] {
  return doc.journal
    .names()
    .map((named) => ({ ...named, name: named.label.replace(/^\d+ /, "") }))
    .reverse();
}

/** Saves the current version. Without a name, it does so only if the note has changed since the last one. */
export function saveVersion(doc: Doc, name = ""): void {
  if (name === "" && (!holdsAnything(doc) || doc.journal.names().at(-1)?.version.join() === doc.version().join()))
    return;
  // Labels must be unique, and names need not be.
  const label = `${Date.now()} ${name}`;
  doc.journal.name(label);
  channels.get(doc)?.postMessage(label);
  forgetOldVersions(doc);
}

/** Saves a version now and after each editing session. */
export function recordVersions(doc: Doc): Unsubscribe {
  const channel = new BroadcastChannel(`driftwood-demo-versions ${doc.name}`);
  channel.onmessage = ({ data: label }: MessageEvent<string>) => doc.journal.name(label);
  channels.set(doc, channel);
  saveVersion(doc);

  let timer: ReturnType<typeof setTimeout> | undefined;
  const unsubscribe = doc.on("change", () => {
    clearTimeout(timer);
    timer = setTimeout(() => saveVersion(doc), IDLE_MS);
  });
  return () => {
    unsubscribe();
    clearTimeout(timer);
    channel.close();
  };
}

/** A journal can only drop its oldest part, so the oldest named version keeps everything after it. */
function forgetOldVersions(doc: Doc): void {
  const versions = versionsOf(doc);
  const oldestKept = versions.findLast(({ name }, index) => name !== "" || index < VERSIONS_KEPT);
  if (oldestKept && oldestKept !== versions.at(-1)) doc.journal.forget(oldestKept.version);
}
