/**
 * Content that an import deletes from the document was not erased. Where doubtful new content repeats it, the import writes that part.
 * Otherwise a copy that is left out would take its original with it. Each deleted character or value is written at most once.
 */
import { isSameStored } from "../same-value.js";
import type { Session } from "../session.js";
import type { Container } from "../types.js";
import type { Id } from "./ids.js";
import type { Run } from "./run.js";
import type { Letter } from "./source.js";
import { charactersOf, elementDots, itemAt, rootsOf, valuesAt } from "./target.js";

/** What the document still shows of the items that Yjs has just deleted. */
export interface Outgoing {
  readonly values: Map<Id, unknown>;
  /** `isWhole` says that Yjs has deleted all imported text of the line. */
  readonly lines: { readonly letters: Letter[]; isWhole: boolean }[];
  readonly roots: ReadonlyMap<string, Container>;
}

/** A shorter part of a line can occur in new text by chance. */
const PART_MIN = 3;

/** Call it before the merge. */
export function findOutgoing({ ledger, removed }: Run, session: Session): Outgoing {
  const { values, lines, roots }: Outgoing = { values: new Map(), lines: [], roots: rootsOf(session) };
  const visit = (container: Container): void => {
    if (container.kind === "text") {
      lines.push({ letters: [], isWhole: true });
      for (const character of charactersOf(container)) {
        const [id, text] = [ledger.idAt(character), character.insert];
        if (text === "\n") lines.push({ letters: [], isWhole: true });
        if (id === undefined || typeof text !== "string" || text === "\n") continue;
        if (removed.has(id)) lines.at(-1)!.letters.push({ id, text });
        else lines.at(-1)!.isWhole = false;
      }
    } else if (container.kind === "map" || container.kind === "list") {
      const parts =
        container.kind === "map"
          ? container.keys().map((key) => [valuesAt(container, key)[0], itemAt(container, key)] as const)
          : elementDots(container).map((dot, index) => [dot, itemAt(container, index)] as const);
      for (const [dot, item] of parts) {
        const id = dot && ledger.idAt(dot);
        if (item?.container) visit(item.container);
        else if (removed.has(id)) values.set(id!, item?.value);
      }
    }
  };
  for (const root of roots.values()) visit(root);
  return { values, lines, roots };
}

/** Returns the new values that equal an outgoing one. */
export function spareValues({ values }: Outgoing, doubtful: readonly { id: Id; value: unknown }[]): Id[] {
  const left = [...values.values()];
  return doubtful.flatMap(({ id, value }) => {
    const index = left.findIndex((stored) => isSameStored(stored, value));
    if (index >= 0) left.splice(index, 1);
    return index >= 0 ? [id] : [];
  });
}

/** Returns the new letters that spell an outgoing line, or else a whole unbroken part of one. */
export function spareLetters(
  { matched }: Run,
  { lines }: Outgoing,
  doubtful: readonly (readonly Letter[])[],
): Letter[] {
  const [texts, spared] = [[...doubtful], new Set<Letter>()];
  const spare = (wanted: readonly Letter[], find: typeof findInRow): boolean =>
    texts.some((text, index) => {
      const found = find(text, wanted);
      for (const letter of found) spared.add(letter);
      if (found.length > 0) texts[index] = text.filter((letter) => !spared.has(letter));
      return found.length > 0;
    });
  const unmatched = lines
    .map(({ letters, isWhole }) => ({ letters: letters.filter(({ id }) => !matched.has(id)), isWhole }))
    .filter(({ letters }) => letters.length > 0)
    .sort((a, b) => b.letters.length - a.letters.length);
  for (const { letters, isWhole } of unmatched) {
    if (isWhole && (spare(letters, findInRow) || spare(letters, findInOrder))) continue;
    const parts: Letter[][] = [];
    for (const letter of letters) {
      const last = parts.at(-1)?.at(-1);
      if (last && last.id + last.text.length === letter.id) parts.at(-1)!.push(letter);
      else parts.push([letter]);
    }
    for (const part of parts) if (part.length >= PART_MIN) spare(part, findInRow);
  }
  return [...spared];
}

function findInRow(text: readonly Letter[], wanted: readonly Letter[]): Letter[] {
  const start = text.findIndex((_, at) => wanted.every((letter, i) => letter.text === text[at + i]?.text));
  return start < 0 ? [] : text.slice(start, start + wanted.length);
}

/** Passes over what was erased in the line, or typed into its copy. */
function findInOrder(text: readonly Letter[], wanted: readonly Letter[]): Letter[] {
  const found: Letter[] = [];
  for (const letter of text) if (letter.text === wanted[found.length]?.text) found.push(letter);
  return found.length === wanted.length ? found : [];
}
