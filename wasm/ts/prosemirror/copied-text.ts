/** Finds the text that an edit deletes in one block and inserts in another. It is written as a linked copy, so two such edits do not double it. */
import type { Block } from "./blocks.js";
import type { Matching } from "./match.js";
import { droppedParts } from "./runs.js";
import type { Run } from "./runs.js";

/** A shorter text is too likely to occur by chance. */
const LENGTH_MIN = 3;
/** The search is quadratic, so a larger edit is stored without links. */
const COMPARISONS_MAX = 10_000;

type Source = NonNullable<Run["copied"]>;

/** Consecutive characters of one inline node that the edit deletes. */
interface Dropped {
  readonly line: Block;
  text: string;
  readonly parts: (Source & { readonly text: string })[];
}

const copiesOf = (run: Run, { parts }: Dropped): Run[] => parts.map(({ source, at, text }) => ({ ...run, text, copied: { source, at } }));

/** The part `from..to` of a dropped text. */
function slice({ line, text, parts }: Dropped, from: number, to: number): Dropped {
  let start = 0;
  const within = parts.flatMap((part) => {
    const [first, last] = [Math.max(0, from - start), Math.max(0, to - start)];
    start += part.text.length;
    return first < Math.min(last, part.text.length) ? { ...part, at: part.at + first, text: part.text.slice(first, last) } : [];
  });
  return { line, text: text.slice(from, to), parts: within };
}

/**
 * Sets `copied` in the runs of the edited lines. A repair only puts text back where it was displayed, so it also links a part of a deleted
 * text, and text that stays in its block.
 */
export function findCopiedText({ old, edited, replaced, moved }: Matching, isRepair: boolean): void {
  const isNew = ({ kept, copied, text }: Run): boolean => !kept && !copied && text.length >= LENGTH_MIN;
  const lines = [...edited].filter(([line, runs]) => !moved.has(line) && runs.some(isNew));
  if (lines.length === 0) return;
  const partsOf = droppedParts([...edited.values()].flat().map((run) => ({ ...run, kept: run.kept ?? run.copied })));
  const [originals, all]: [Set<Block>, Dropped[]] = [new Set(moved.values()), []];
  for (const [line, stored] of replaced) {
    let end: { node: unknown; pos: number } | undefined;
    for (const source of originals.has(line) ? [] : stored) {
      for (const [at, length] of source.text === "" ? [] : partsOf(source)) {
        if (length <= 0) continue;
        const [from, text] = [at - source.at, source.text.slice(at - source.at, at - source.at + length)];
        if (end?.node !== source.node || end.pos !== source.pos + from) all.push({ line, text: "", parts: [] });
        all.at(-1)!.text += text;
        all.at(-1)!.parts.push({ source, at, text });
        end = { node: source.node, pos: source.pos + from + length };
      }
    }
  }
  const dropped = new Set(all.filter(({ text }) => text.trim().length >= LENGTH_MIN).sort((a, b) => b.text.length - a.text.length));
  if (dropped.size * lines.length > COMPARISONS_MAX) return;
  const divide = (line: Block, run: Run): Run[] => {
    const whole = isRepair && isNew(run) && [...dropped].find((one) => one.text.includes(run.text));
    if (whole) {
      const from = whole.text.indexOf(run.text);
      const to = from + run.text.length;
      dropped.delete(whole);
      for (const rest of [slice(whole, 0, from), slice(whole, to, Infinity)]) if (rest.text.length >= LENGTH_MIN) dropped.add(rest);
      return copiesOf(run, slice(whole, from, to));
    }
    const found = isNew(run) ? [...dropped].find((one) => (isRepair || one.line !== old.get(line)) && run.text.includes(one.text)) : undefined;
    if (!found) return run.node.isText && run.text === "" ? [] : [run];
    dropped.delete(found);
    const index = run.text.indexOf(found.text);
    return [...divide(line, { ...run, text: run.text.slice(0, index) }), ...copiesOf(run, found), ...divide(line, { ...run, text: run.text.slice(index + found.text.length) })];
  };
  for (const [line, runs] of lines) edited.set(line, runs.flatMap((run) => divide(line, run)));
}
