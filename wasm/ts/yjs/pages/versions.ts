/** The text of a block before and after the late edits, without Driftwood's edits. */
import type { Id } from "../ids.js";
import type { Run } from "../run.js";
import type { Shared } from "../source.js";
import { type Branch, descendants, type Outline } from "./outline.js";

/** A code point, or "" for an inline node. Its text is unknown if both sides have deleted it. */
export interface Letter {
  readonly id: Id;
  readonly text: string | undefined;
}

const letter = (id: Id, content: unknown): Letter => ({ id, text: typeof content === "string" ? content : "" });

export const spelled = (letters: readonly Letter[]): string | undefined =>
  letters.some(({ text }) => text === undefined) ? undefined : letters.map(({ text }) => text).join("");

/** The textblocks in a block, or the block itself if it is one. */
export const linesIn = (branch: Branch): Branch[] =>
  [branch, ...descendants(branch).map(({ value }) => value)].filter(({ markup }) => markup.inlineContent);

export function lettersBefore({ source, added, erased }: Run, outline: Outline, { units, glyphs }: Branch): Letter[] {
  if (!units)
    return glyphs
      .slots()
      .filter(({ id, isNew }) => !isNew && source.known.has(id))
      .map(({ id, value }) => letter(id!, value.insert));
  return units
    .filter(({ id }) => !added.has(id))
    .flatMap(({ id, content = outline.glyphs.get(id)?.value.insert }) => {
      if (content !== undefined) return letter(id, content);
      return erased.has(id) ? { id, text: undefined } : [];
    });
}

export const lettersAfter = ({ units = [] }: Branch): Letter[] =>
  units.flatMap(({ id, content }) => (content === undefined ? [] : letter(id, content)));

export const textOf = ({ pieces }: Shared): string =>
  pieces
    .map((piece) => (piece.type === "shared" ? textOf(piece.shared) : piece.type === "string" ? piece.text : ""))
    .join("");
