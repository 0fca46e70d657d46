/** Writes the inline content of one line. */
import type { Node } from "prosemirror-model";

import type { Attributes, Value } from "../types.js";
import type { Block } from "./blocks.js";
import { encodeEmbed, encodeMarks, inlineChanges, undisplayedMarks } from "./codec.js";
import type { Copied, Edits } from "./edits.js";
import { BLOCK, ROOT, START, VERBATIM, parseRegisterName } from "./format.js";
import { startOf } from "./lines.js";
import type { StoredLine } from "./lines.js";
import { storedLength } from "./runs.js";
import type { Run } from "./runs.js";
import { isSame } from "./values.js";

export interface LineContent {
  readonly node: Node;
  readonly runs: readonly Run[];
  /** The offset for new characters that precede all kept ones. */
  readonly start: number;
  /** The line whose terminator is kept. Without one, a terminator is inserted. */
  readonly end: StoredLine | undefined;
  /** The start marker, or `null` to store none. */
  readonly marker: Value;
  /** The new descriptor and registers, if the line's structure changes. */
  readonly structure?: { readonly descriptor: Value; readonly registers: Attributes } | undefined;
  /** The terminator that a new one replaces as its copy. */
  readonly copied?: Copied | undefined;
  /** Marks for inserted characters only. */
  readonly inherited?: Attributes;
}

/** The start marker to write for a line whose structure is unchanged. */
export function markerOf({ id, extent }: Block): Value {
  const segment = extent?.segments.find((one) => one.id === id && one.descriptor);
  const marks = segment && [...segment.pieces.map(({ attributes }) => attributes), segment.line.terminator];
  return marks?.map((attributes) => attributes?.[START]).find((marker) => typeof marker === "object") ?? (id || null);
}

/** The first character carries the start marker, so it needs a run of its own. */
function withFirstCharacterApart(runs: readonly Run[]): readonly Run[] {
  const [first, ...others] = runs;
  const [head = ""] = first?.text ?? "";
  if (!first || head === first.text) return runs;
  const { text, kept, copied } = first;
  return [
    { ...first, text: head },
    {
      ...first,
      text: text.slice(head.length),
      kept: kept && { ...kept, at: kept.at + head.length },
      copied: copied && { ...copied, at: copied.at + head.length },
    },
    ...others,
  ];
}

/** The marker that a run needs because it resumes its block in another stored line than that of the `previous` kept run. */
function resumingMarker({ source, at }: NonNullable<Run["kept"]>, previous: Run["kept"]): Value {
  const { id, extent } = source.line;
  if (previous?.source.line !== source.line || extent!.segments.length === 1) return null;
  const [before, own] = [previous.at, at].map((offset) =>
    extent!.segments.find((segment) => startOf(segment) <= offset && offset < startOf(segment) + segment.length),
  );
  return own?.id === id && own.line !== before?.line ? (source.attributes[START] ?? id) : null;
}

/** Returns the offset after the line. The caller deletes the characters that are not kept. */
export function writeLine(
  edits: Edits,
  { node, runs, start, end, marker, structure, copied, inherited }: LineContent,
): number {
  const isVerbatim = node.type.whitespace === "pre" || node.textContent.includes("\n");
  /** The structural marks that a kept character must change. */
  const restructure = (stored: Attributes, own: Attributes): Attributes => {
    const wanted: Record<string, Value> = { ...structure?.registers, ...own };
    if (structure)
      for (const name in stored) if ((parseRegisterName(name)?.[0] ?? ROOT) !== ROOT) wanted[name] ??= null;
    return Object.fromEntries(Object.entries(wanted).filter(([name, value]) => !isSame(stored[name] ?? null, value)));
  };
  const fresh = (own: Attributes): Attributes => ({ ...inherited, ...structure?.registers, ...own });

  let at = start;
  let previous: Run["kept"];
  withFirstCharacterApart(runs).forEach((run, i) => {
    const { node: inline, text, kept } = run;
    if (!kept) {
      const original = run.copied?.source;
      const own = {
        ...(original && undisplayedMarks(inline, original.attributes, original.embed !== undefined)),
        ...encodeMarks(inline.marks),
        ...(i === 0 && marker !== null && { [START]: marker }),
        ...(isVerbatim && { [VERBATIM]: true }),
      };
      const insert = original?.embed ?? (text || encodeEmbed(inline));
      return edits.insert(at, insert, fresh(own), run.copied && { from: run.copied.at });
    }
    const { node: old, attributes } = kept.source;
    const own = {
      [START]: i === 0 ? marker : resumingMarker(kept, previous),
      ...(structure && { [VERBATIM]: isVerbatim || null }),
    };
    edits.mark(kept.at, storedLength(run), {
      ...inlineChanges(old, inline, attributes),
      ...restructure(attributes, own),
    });
    at = kept.at + storedLength(run);
    previous = kept;
  });

  const own = { [START]: runs.length === 0 ? marker : null, ...(structure && { [BLOCK]: structure.descriptor }) };
  if (end) edits.mark(end.at + end.length - 1, 1, restructure(end.terminator!, own));
  else edits.insert(at, "\n", fresh(own), copied);
  return end ? end.at + end.length : at;
}
