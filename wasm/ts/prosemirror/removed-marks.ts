/**
 * Remembers the descriptors and start markers of the characters that an undo or a redo removes, for the step that restores them.
 *
 * The undo stack holds only the marks that the step itself wrote. A later change to a block replaces them, and the replacements stay on the
 * tombstones, where the engine drops them at the next adjacent deletion. Like the undo stack, this record is only in memory.
 */
import type { Attributes, DocText } from "../types.js";
import type { Atom } from "./atoms.js";
import { DotMap, formatDot, plus, runsIn } from "./dots.js";
import type { Dot } from "./dots.js";
import { BLOCK, START } from "./format.js";
import { piecesOf } from "./lines.js";
import type { StoredLine } from "./lines.js";

/** How many characters of one text are remembered. The oldest are forgotten first, because nothing reports that a step has left the stacks. */
const CHARACTERS_MAX = 100_000;

const removed = new WeakMap<DocText, Map<string, Attributes>>();

/** The characters that have a descriptor or a start marker. `lines` are all lines of the text. */
function markedCharacters(text: DocText, lines: readonly StoredLine[]): [Dot, Attributes][] {
  const runs = runsIn(text, 0, text.length);
  const found: [Dot, Attributes][] = [];
  let [run, index] = [0, 0];
  for (const line of lines) {
    for (const { insert, attributes = {} } of piecesOf(line)) {
      while (index >= runs[run]!.count) index -= runs[run++]!.count;
      if (attributes[BLOCK] || attributes[START]) found.push([plus(runs[run]!, index), attributes]);
      index += typeof insert === "string" ? insert.replace(/[\udc00-\udfff]/g, "").length : 1;
    }
  }
  return found;
}

/** Call this before an undo or a redo, and its result afterwards. */
export function traceRemovedMarks(text: DocText, lines: readonly StoredLine[]): () => void {
  const marked = markedCharacters(text, lines);
  return () => {
    const live = new DotMap(runsIn(text, 0, text.length), (run) => run);
    const known = removed.get(text) ?? new Map<string, Attributes>();
    removed.set(text, known);
    for (const dot of known.keys()) {
      if (known.size <= CHARACTERS_MAX) break;
      known.delete(dot);
    }
    for (const [dot, marks] of marked)
      if (live.find(dot).length === 0)
        known.set(formatDot(dot), { [BLOCK]: marks[BLOCK] ?? null, [START]: marks[START] ?? null });
  };
}

/** Sets the remembered marks that restored characters lack. `old` is an atom's first dot before its removal. Returns whether any was missing. */
export function restoreMarks(text: DocText, restored: readonly (Atom & { readonly old: Dot })[]): boolean {
  const known = removed.get(text);
  let wasMissing = false;
  for (const { at, length, count, attributes, old } of restored) {
    const width = length / count;
    for (let i = 0; i < count && known?.size; i += 1) {
      const dot = formatDot(plus(old, i));
      for (const [name, value] of Object.entries(known.get(dot) ?? {})) {
        if (value === null || name in attributes) continue;
        text.mark(at + i * width, at + (i + 1) * width, name, value);
        wasMissing = true;
      }
      known.delete(dot);
    }
  }
  return wasMissing;
}
