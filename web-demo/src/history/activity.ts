/** Turns the result of `doc.changesSince()` into phrases, grouped by author. */
import type { Difference, Differences, Doc } from "driftwood-sync";
import { decodeVersion } from "driftwood-sync/inspector";
import { EMBED, asRows, asString, truncate } from "../content";
import type { Content } from "../content";
import { PLAIN_COLOUR } from "../identity";
import type { Identity } from "../identity";
import { authorOf } from "./authors";

export interface Activity {
  readonly author: Identity;
  /** The time of the latest change, or 0 if it is unknown. */
  readonly time: number;
  readonly phrases: readonly string[];
}

type Changes = Differences["containers"];

const UNKNOWN_AUTHOR: Identity = { person: "", name: "Another device", colour: PLAIN_COLOUR };
const QUOTE_LENGTH = 80;

/** What other people have changed since a version, most recent author first. */
export function activitySince(doc: Doc, since: Uint8Array, self: Identity): Activity[] {
  const seen = decodeVersion(since);
  const people = new Map<string, { author: Identity; replicas: string[] }>();
  for (const [replica, count] of decodeVersion(doc.version())) {
    const author = authorOf(doc, replica) ?? UNKNOWN_AUTHOR;
    if (count <= (seen.get(replica) ?? 0) || author.person === self.person) continue;
    const key = author.person || author.name;
    people.set(key, { author, replicas: [...(people.get(key)?.replicas ?? []), replica] });
  }
  if (people.size === 0) return [];

  const { containers, complete } = doc.changesSince(since);
  const activities = [...people.values()].map(({ author, replicas }) => {
    const changes = containers.map((container) => ({
      ...container,
      differences: container.differences.filter(({ replica }) => replicas.includes(replica)),
    }));
    const time = changes
      .flatMap(({ differences }) => differences)
      .reduce((latest, difference) => Math.max(latest, difference.time), 0);
    const phrases = [...new Set(describe(changes, doc.toJSON()))];
    // A document remembers deletions only for a while.
    if (!complete && phrases.length === 0) phrases.push("Deleted or replaced content");
    return { author, time, phrases };
  });
  return activities.filter(({ phrases }) => phrases.length > 0).sort((a, b) => b.time - a.time);
}

function* describe(changes: Changes, content: Content): Generator<string> {
  for (const change of inRoot(changes, "meta")) {
    if (change.type === "set" && change.key === "title") yield `Set the title to ${quote(change.value)}`;
  }
  yield* describeText([...inRoot(changes, "body"), ...inRoot(changes, "page")]);
  yield* describeList(changes, content, "todos", "to-do");
  for (const change of inRoot(changes, "tags")) {
    if ("value" in change) yield `${change.type === "add" ? "Added" : "Removed"} the tag ${quote(change.value)}`;
  }
  if (inRoot(changes, "likes").length > 0) yield "Liked this note";
}

function* describeText(changes: readonly Difference[]): Generator<string> {
  // A passage arrives in pieces if it was corrected or took more than a minute to type.
  const passages: { at: number; text: string }[] = [];
  for (const { at, text } of changes.filter((change) => "text" in change).sort((a, b) => a.at - b.at)) {
    const last = passages.at(-1);
    if (last && last.at + last.text.length === at) last.text += text;
    else passages.push({ at, text });
  }
  for (const { text } of passages) {
    const words = text.replaceAll(EMBED, "").trim();
    if (words !== "") yield `Wrote ${quote(words)}`;
    if (text.includes(EMBED)) yield "Added a picture";
  }
  yield* describeRemovals(changes, "character");
  if (passages.every(({ text }) => text.trim() === "") && changes.some(({ type }) => type !== "remove"))
    yield "Changed the formatting";
}

function* describeList(changes: Changes, content: Content, root: string, noun: string): Generator<string> {
  const items = asRows(content[root]);
  const item = (index: number): string => `the ${noun} ${quote(items[index]?.["text"])}`;
  const added = new Set<number>();
  for (const change of inRoot(changes, root)) if (change.type === "insert") added.add(change.at);
  for (const index of added) yield `Added ${item(index)}`;

  for (const {
    path: [name, index],
    differences,
  } of changes) {
    if (name !== root || typeof index !== "number" || index < 0 || added.has(index)) continue;
    for (const change of differences) {
      if (change.type !== "set") continue;
      if (change.key === "text") yield `Edited ${item(index)}`;
      if (change.key === "done") yield `${change.value === true ? "Completed" : "Reopened"} ${item(index)}`;
    }
  }
  yield* describeRemovals(inRoot(changes, root), noun);
}

function* describeRemovals(changes: readonly Difference[], noun: string): Generator<string> {
  const count = changes.reduce((sum, change) => sum + (change.type === "remove" ? change.count : 0), 0);
  if (count > 0) yield `Deleted ${count.toLocaleString()} ${noun}${count === 1 ? "" : "s"}`;
}

function inRoot(changes: Changes, root: string): readonly Difference[] {
  return changes.find(({ path }) => path.length === 1 && path[0] === root)?.differences ?? [];
}

function quote(value: unknown): string {
  return `“${truncate(asString(value).replace(/\s+/g, " "), QUOTE_LENGTH)}”`;
}
