/** Finds what a reader should see of a suggestion: replaced content, and changes of marks or blocks. */
import type { Mark, Node } from "prosemirror-model";

import { spell } from "../../prosemirror/align.js";
import type { Hunk } from "../../text-diff.js";
import { replacementsOf } from "./draft.js";
import type { Region } from "./draft.js";

/** A range of the page (`A`) and of the draft (`B`). */
export interface Difference extends Readonly<Hunk> {
  /** Set if the content stays. It then names the change, as in "add strong". */
  readonly format?: string;
}

const QUOTE_MAX = 60;

export function differencesIn(page: Node, draft: Node, region: Region): Difference[] {
  const differences: Difference[] = [];
  let { fromA, fromB } = region;
  const keep = (toA: number): void => void differences.push(...formatsIn(page, draft, fromA, toA, fromB - fromA));
  for (const hunk of replacementsOf(region)) {
    keep(hunk.fromA);
    const isStructural = !contentOf(page, hunk.fromA, hunk.toA) && !contentOf(draft, hunk.fromB, hunk.toB);
    differences.push(isStructural ? { ...hunk, format: structureOf(page, draft, hunk) } : hunk);
    [fromA, fromB] = [hunk.toA, hunk.toB];
  }
  keep(region.toA);
  return differences;
}

/** One phrase for all differences of a suggestion, as in `replace “10” with “twenty”`. */
export function summarize(page: Node, draft: Node, differences: readonly Difference[]): string {
  const quote = (doc: Node, from: number, to: number): string => {
    const letters = Array.from(contentOf(doc, from, to).replaceAll("\n", "¶"));
    return letters.length === 0
      ? ""
      : `“${letters.slice(0, QUOTE_MAX).join("")}${letters.length > QUOTE_MAX ? "…" : ""}”`;
  };
  const phrases = differences.map(({ fromA, toA, fromB, toB, format }) => {
    const [old, now] = [quote(page, fromA, toA), quote(draft, fromB, toB)];
    if (format !== undefined) return format && old ? `${format} on ${old}` : format;
    return old && now ? `replace ${old} with ${now}` : old ? `delete ${old}` : `insert ${now}`;
  });
  return [...new Set(phrases)].filter(Boolean).join(", ") || "change the nesting of blocks";
}

/** The text, leaves and ends of textblocks in a range. */
export const contentOf = (doc: Node, from: number, to: number): string =>
  from < to ? spell(doc, from, to, (node) => (node.isLeaf || node.isInline ? "▣" : "\0")).replaceAll("\0", "") : "";

/** The changes of marks and attributes in a range whose content the draft has `shift` positions later. */
function formatsIn(page: Node, draft: Node, from: number, to: number, shift: number): Difference[] {
  const formats: Difference[] = [];
  const compare = (old: Node, now: Node, fromA: number, toA: number): void => {
    if (old.sameMarkup(now)) return;
    const lacking = (a: Node, b: Node): Mark[] => a.marks.filter((mark) => !mark.isInSet(b.marks));
    const format = [
      ...(old.hasMarkup(now.type, now.attrs, old.marks) ? [] : [`set ${nameOf(now)}`]),
      ...lacking(old, now).map(({ type }) => `remove ${type.name}`),
      ...lacking(now, old).map((mark) => `add ${nameOf(mark)}`),
    ].join(", ");
    formats.push({ fromA, toA, fromB: fromA + shift, toB: toA + shift, format });
  };
  if (from >= to) return formats;
  page.nodesBetween(from, to, (old, pos) => {
    const [start, end] = [Math.max(from, pos), Math.min(to, pos + old.nodeSize)];
    if (old.isText) {
      draft.nodesBetween(start + shift, end + shift, (now, at) => {
        if (now.isText) compare(old, now, Math.max(start, at - shift), Math.min(end, at - shift + now.nodeSize));
      });
    } else if (pos >= from) compare(old, draft.nodeAt(pos + shift) ?? old, pos, pos + 1);
  });
  return formats;
}

/** Names the blocks that a range opens. A range that only closes blocks has no name, because its counterpart has one. */
function structureOf(page: Node, draft: Node, { fromA, toA, fromB, toB }: Hunk): string {
  const opened = (doc: Node, from: number, to: number): Node[] => {
    const nodes: Node[] = [];
    if (from < to)
      doc.nodesBetween(from, to, (node, pos) => {
        if (pos >= from) nodes.push(node);
      });
    return nodes;
  };
  const [[old], [now]] = [opened(page, fromA, toA), opened(draft, fromB, toB)];
  return now
    ? `${old || now.isTextblock ? "change to" : "wrap in"} ${nameOf(now)}`
    : old
      ? `remove ${old.type.name}`
      : "";
}

/** A type with its attributes, so that a reviewer sees a link's address before accepting it. */
function nameOf({ type, attrs }: Node | Mark): string {
  const set = Object.entries(attrs).filter(
    ([name, value]) => name !== "id" && value !== null && value !== type.spec.attrs?.[name]?.default,
  );
  const list = set.map(([name, value]) => `${name}: ${typeof value === "string" ? value : JSON.stringify(value)}`);
  return type.name + (list.length > 0 ? ` (${list.join(", ")})` : "");
}
