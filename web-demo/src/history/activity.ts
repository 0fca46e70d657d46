/** Turns the result of `doc.changesSince()` into phrases, grouped by author. Edits that cancel out are left out. */
import type { Difference, Differences, Doc } from "driftwood-sync";
import { decodeVersion } from "driftwood-sync/inspector";
import { EMBED, asFields, asRows, asString, kindOf, truncate } from "../content";
import { PLAIN_COLOUR } from "../identity";
import type { Identity } from "../identity";
import { authorOf } from "./authors";
import type { WasSeen } from "./read-marks";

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
export function activitySince(doc: Doc, since: Uint8Array, wasSeen: WasSeen, self: Identity): Activity[] {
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
    const phrases = [...new Set(describe(doc, changes, wasSeen))];
    // A document remembers deletions only for a while.
    if (!complete && phrases.length === 0) phrases.push("Deleted or replaced content");
    return { author, time, phrases };
  });
  return activities.filter(({ phrases }) => phrases.length > 0).sort((a, b) => b.time - a.time);
}

function* describe(doc: Doc, changes: Changes, wasSeen: WasSeen): Generator<string> {
  const content = doc.toJSON();
  const { title } = asFields(content["meta"]);
  if (!wasSeen({ title })) {
    if (shownIn(changes, "meta").length > 0) yield `Set the title to ${quote(title)}`;
    else if (hasTyped(changes, "title")) yield "Edited the title";
  }
  yield* describeText(doc, changes, wasSeen);

  const list = inRoot(changes, "todos");
  for (const [index, { text, done }] of asRows(content["todos"]).entries()) {
    const edits = shownIn(changes, "todos", index);
    const isTick = (edit: Difference): boolean => "key" in edit && edit.key === "done";
    const todo = `the to-do ${quote(text)}`;
    if (list.some((change) => change.type === "insert" && change.at === index)) yield `Added ${todo}`;
    else if (!wasSeen({ text, done })) {
      if (!edits.every(isTick) || hasTyped(changes, doc.list("todos").cursor(index, "right"))) yield `Edited ${todo}`;
      if (edits.some(isTick)) yield `${done === true ? "Completed" : "Reopened"} ${todo}`;
    }
  }
  yield* describeRemovals(list, "to-do");

  for (const change of inRoot(changes, "tags")) {
    if ("value" in change) yield `${change.type === "add" ? "Added" : "Removed"} the tag ${quote(change.value)}`;
  }
  if (inRoot(changes, "likes").length > 0) yield "Liked this note";
}

function* describeText(doc: Doc, all: Changes, wasSeen: WasSeen): Generator<string> {
  const root = kindOf(doc.name) === "page" ? "page" : "body";
  let changes = inRoot(all, root);
  if (changes.length === 0) return;
  // A passage arrives in pieces if it was corrected or took more than a minute to type.
  const inserted: { start: number; end: number }[] = [];
  for (const { at, text } of changes.filter((change) => "text" in change).sort((a, b) => a.at - b.at)) {
    const last = inserted.at(-1);
    if (last?.end === at) last.end += text.length;
    else inserted.push({ start: at, end: at + text.length });
  }

  // An undo writes a copy beside the deleted text, which leaves its lines as they were.
  const stored = doc.text(root).toString();
  const passages = inserted.filter(({ start, end }) => {
    const here = changes.filter((change) =>
      change.type === "mark"
        ? change.start >= start && change.end <= end
        : "at" in change && change.at >= start && change.at <= end,
    );
    const lines = stored.slice(stored.slice(0, start).lastIndexOf("\n") + 1, `${stored}\n`.indexOf("\n", end));
    const isUndo = removedBy(here) === end - start && lines.split("\n").every(wasSeen);
    if (isUndo) changes = changes.filter((change) => !here.includes(change));
    return !isUndo;
  });

  const shown = doc.text(root).toDelta().map(characters).join("");
  for (const { start, end } of passages) {
    const text = shown.slice(start, end);
    const words = text.replaceAll(EMBED, "").trim();
    if (words !== "") yield `Wrote ${quote(words)}`;
    if (text.includes(EMBED)) yield "Added a picture";
    else if (words === "") yield text.includes("\n") ? "Added a new line" : "Added a space";
  }
  yield* describeRemovals(changes, "character");
  if (passages.length === 0 && changes.some(({ type }) => type === "mark")) yield "Changed the formatting";
}

/** The embeds of a page are pictures, line breaks and rules. */
function characters({ insert }: { insert: unknown }): string {
  if (typeof insert === "string") return insert;
  return JSON.stringify(insert).includes("attachment:") ? EMBED : "\n";
}

function* describeRemovals(changes: readonly Difference[], noun: string): Generator<string> {
  const count = removedBy(changes);
  if (count > 0) yield `Deleted ${count.toLocaleString()} ${noun}${count === 1 ? "" : "s"}`;
}

function removedBy(changes: readonly Difference[]): number {
  return changes.reduce((sum, change) => sum + (change.type === "remove" ? change.count : 0), 0);
}

/** The changes at a path, except values that lost to a concurrent one. */
function shownIn(changes: Changes, ...prefix: (string | number)[]): Difference[] {
  return changes
    .flatMap(({ path, differences }) => (prefix.every((step, at) => path[at] === step) ? differences : []))
    .filter((change) => change.type !== "set" || change.shown);
}

/** Whether the merging text of a one-line field was edited. Its seed has no time, and is no edit. */
function hasTyped(changes: Changes, field: string): boolean {
  return changes.some(
    ({ path: [root, name], differences }) =>
      root === "texts" && String(name).startsWith(`${field} `) && differences.some(({ time }) => time > 0),
  );
}

function inRoot(changes: Changes, root: string): readonly Difference[] {
  return changes.find(({ path }) => path.length === 1 && path[0] === root)?.differences ?? [];
}

function quote(value: unknown): string {
  return `“${truncate(asString(value).replace(/\s+/g, " "), QUOTE_LENGTH)}”`;
}
