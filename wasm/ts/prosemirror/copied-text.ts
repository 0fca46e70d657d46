/** Finds the text that an edit deletes in one block and inserts in another. It is written as a linked copy, so two such edits do not double it. */
import { diffTokens } from "../text-diff.js";
import type { Hunk } from "../text-diff.js";
import type { Block } from "./blocks.js";
import type { Matching } from "./match.js";
import { droppedParts } from "./runs.js";
import type { Run } from "./runs.js";

/** A shorter text is too likely to occur by chance. */
const LENGTH_MIN = 3;
/** The search is quadratic, so a larger edit is stored without links. */
const COMPARISONS_MAX = 10_000;

/** A word with the spaces after it, or any other character. */
const SPACED_WORDS = /[\p{Lu}\p{Ll}\p{N}\p{M}]+ *|[^]/gu;
const CHARACTERS = /[^]/gu;

/** A repair moves each word with its spaces. A finer diff can delete " word" and insert "word ", which is no copy of it. */
export const diffForRepair = (a: string, b: string): Hunk[] => diffTokens(a, b, SPACED_WORDS);

type Source = NonNullable<Run["copied"]>;

/** Consecutive characters of one inline node that the edit deletes. */
interface Dropped {
  readonly line: Block;
  text: string;
  readonly parts: (Source & { readonly text: string })[];
}

const isLong = ({ text }: Pick<Run, "text">): boolean => text.trim().length >= LENGTH_MIN;
const copiesOf = (run: Run, { parts }: Dropped): Run[] =>
  parts.map(({ source, at, text }) => ({ ...run, text, copied: { source, at } }));

/** The part `from..to` of a dropped text. */
function slice({ line, text, parts }: Dropped, from: number, to: number): Dropped {
  let start = 0;
  const within = parts.flatMap((part) => {
    const [first, last] = [Math.max(0, from - start), Math.max(0, to - start)];
    start += part.text.length;
    return first < Math.min(last, part.text.length)
      ? { ...part, at: part.at + first, text: part.text.slice(first, last) }
      : [];
  });
  return { line, text: text.slice(from, to), parts: within };
}

/**
 * Sets `copied` in the runs of the edited lines. A repair only puts text back where it was displayed, so it also links a part of a deleted
 * text, text that stays in its block, and text of any length.
 */
export function findCopiedText({ old, edited, replaced, moved }: Matching, isRepair: boolean): void {
  const isNew = ({ kept, copied, text }: Run): boolean =>
    !kept && !copied && text.length >= (isRepair ? 1 : LENGTH_MIN);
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
  const dropped = new Set(all.filter((one) => isRepair || isLong(one)).sort((a, b) => b.text.length - a.text.length));
  if (dropped.size * lines.length > COMPARISONS_MAX) return;
  /** Links the deleted texts that a run contains. */
  const divide = (run: Run, line: Block): Run[] => {
    const mayLink = (one: Dropped): boolean => isLong(one) && (isRepair || one.line !== old.get(line));
    const found = isNew(run) ? [...dropped].find((one) => mayLink(one) && run.text.includes(one.text)) : undefined;
    if (!found) return run.node.isText && run.text === "" ? [] : [run];
    dropped.delete(found);
    const index = run.text.indexOf(found.text);
    return [
      ...divide({ ...run, text: run.text.slice(0, index) }, line),
      ...copiesOf(run, found),
      ...divide({ ...run, text: run.text.slice(index + found.text.length) }, line),
    ];
  };
  /** Links a run that a deleted text contains. */
  const cutOut = (run: Run): Run[] => {
    const whole = isLong(run) && [...dropped].find((one) => one.text.includes(run.text));
    if (!whole) return [run];
    const from = whole.text.indexOf(run.text);
    const to = from + run.text.length;
    dropped.delete(whole);
    dropped.add(slice(whole, 0, from)).add(slice(whole, to, Infinity));
    return copiesOf(run, slice(whole, from, to));
  };
  const linkAll = (link: (run: Run, line: Block) => Run[]): void => {
    for (const [line] of lines)
      edited.set(
        line,
        edited.get(line)!.flatMap((run) => (isNew(run) ? link(run, line) : run)),
      );
  };
  if (!isRepair) return linkAll(divide);
  // Longer matches come first, because a single word or character may occur several times.
  for (const link of [cutOut, divide, cutOut]) linkAll(link);
  for (const token of [SPACED_WORDS, CHARACTERS]) linkAll(tokenLinker(dropped, token));
}

/** Cuts the `dropped` texts into tokens. Returns a function that links each token of a run to the first equal one, which leaves the set. */
function tokenLinker(dropped: Set<Dropped>, token: RegExp): (run: Run) => Run[] {
  const tokens = [...dropped].flatMap((one) =>
    [...one.text.matchAll(token)].map(({ index, 0: text }) => slice(one, index, index + text.length)),
  );
  dropped.clear();
  for (const one of tokens) dropped.add(one);
  const byText = new Map<string, Dropped[]>();
  for (const one of tokens.reverse()) if (!byText.get(one.text)?.push(one)) byText.set(one.text, [one]);
  return (run) =>
    run.text.match(token)!.flatMap((text) => {
      const found = byText.get(text)?.pop();
      return found && dropped.delete(found) ? copiesOf(run, found) : { ...run, text };
    });
}
