/** Relates the inline content of an edited line to the stored characters, in runs, so that the cost does not grow with the line's length. */
import type { Node } from "prosemirror-model";

import type { Hunk } from "../text-diff.js";
import type { Attributes } from "../types.js";
import { bisect } from "./blocks.js";
import type { Block } from "./blocks.js";
import { lengthOf, startOf } from "./lines.js";

/** Displayed characters that are consecutive in the text and have the same stored marks, or one inline node. */
export interface StoredRun {
  readonly line: Block;
  /** The position in the displayed document. */
  readonly pos: number;
  readonly node: Node;
  /** Empty for an inline node. */
  readonly text: string;
  /** The offset in the text. */
  readonly at: number;
  readonly attributes: Attributes;
  /** The stored inline node, if the text is only its placeholder. */
  readonly embed: Attributes | undefined;
}

/** A part of one inline node of an edited line. */
export interface Run {
  readonly node: Node;
  /** Empty for an inline node that is not text. */
  text: string;
  /** The stored characters that it keeps: those of `source` from the text offset `at`. */
  kept: { readonly source: StoredRun; readonly at: number } | undefined;
  /** If it keeps none, the stored characters that it replaces as their copy. */
  copied?: Run["kept"];
}

/** A run's length in the text. */
export const storedLength = ({ text }: Pick<Run, "text">): number => text.length || 1;

export function storedRuns(line: Block): StoredRun[] {
  const runs: StoredRun[] = [];
  let [index, used, pos] = [0, 0, line.pos + 1];
  for (const segment of line.extent?.segments ?? []) {
    let at = startOf(segment);
    for (const piece of segment.pieces) {
      const { attributes = {} } = piece;
      for (const end = at + lengthOf(piece); at < end; at += storedLength(runs.at(-1)!)) {
        const node = line.node.child(index);
        const text = node.text?.slice(used, used + end - at) ?? "";
        const embed = node.isText && typeof piece.insert !== "string" ? piece.insert : undefined;
        runs.push({ line, pos, node, text, at, attributes, embed });
        pos += text.length || node.nodeSize;
        used += text.length || node.nodeSize;
        if (used === node.nodeSize) [index, used] = [index + 1, 0];
      }
    }
  }
  return runs;
}

/** The runs of a line that keeps all its characters. */
export const unchangedRuns = (line: Block): Run[] =>
  storedRuns(line).map((source) => ({ node: source.node, text: source.text, kept: { source, at: source.at } }));

/** The runs of a new line, each linked to the stored characters that it keeps. `stored` is in document order. */
export function matchRuns(
  line: Pick<Block, "node" | "pos">,
  hunks: readonly Hunk[],
  stored: readonly StoredRun[],
): Run[] {
  const runs: Run[] = [];
  line.node.forEach((node, offset) => {
    const first = runs.length;
    const add = (text: string, kept?: Run["kept"]): void => {
      const last = runs.length > first ? runs.at(-1)! : undefined;
      if (last && !last.kept && !kept) last.text += text;
      else runs.push({ node, text, kept });
    };
    const start = line.pos + 1 + offset;
    const end = start + (node.text?.length ?? 1);
    for (let pos = start; pos < end;) {
      const next = bisect(hunks, ({ fromB }) => fromB > pos);
      const { toA = 0, toB = 0 } = hunks[next - 1] ?? {};
      const old = pos - toB + toA;
      const source = pos < toB ? undefined : stored[bisect(stored, (run) => run.pos > old) - 1];
      const rest = source ? source.pos + storedLength(source) - old : 0;
      const length = Math.min(
        end - pos,
        rest > 0 ? Math.min(rest, (hunks[next]?.fromB ?? end) - pos) : Math.max(1, toB - pos),
      );
      const text = node.text?.slice(pos - start, pos - start + length) ?? "";
      pos += length;
      if (
        !source ||
        rest <= 0 ||
        source.node.type !== node.type ||
        source.text.slice(old - source.pos, old - source.pos + length) !== text
      ) {
        add(text);
      } else if (text === "") {
        add(text, { source, at: source.at });
      } else {
        // A step may replace half of a surrogate pair. The other half is then written anew as well.
        const [from, to] = [Number(isHalf(text, 0, 0xdc00)), length - Number(isHalf(text, length - 1, 0xd800))];
        if (from > 0) add(text.slice(0, from));
        if (from < to) add(text.slice(from, to), { source, at: source.at + old - source.pos + from });
        if (to < length) add(text.slice(to));
      }
    }
  });
  return runs;
}

const isHalf = (text: string, index: number, half: number): boolean => (text.charCodeAt(index) & 0xfc00) === half;

/** Returns a function that lists the parts of a stored run which none of `runs` keeps. */
export function droppedParts(runs: readonly Run[]): (source: StoredRun) => [at: number, length: number][] {
  const users = new Map<StoredRun, Run[]>();
  for (const run of runs) if (run.kept && !users.get(run.kept.source)?.push(run)) users.set(run.kept.source, [run]);
  return (source) => {
    const parts: [number, number][] = [];
    let { at } = source;
    for (const run of users.get(source) ?? []) {
      parts.push([at, run.kept!.at - at]);
      at = run.kept!.at + storedLength(run);
    }
    parts.push([at, source.at + storedLength(source) - at]);
    return parts;
  };
}
