/**
 * The fast path of stranded.ts, for an edit within one line under the deletion mark of a move. An undo leaves such a mark on all that it
 * restores. The check reads that line and its Fugue ancestors. It may reject an edit that strands nothing, but accepts none that does.
 */
import type { DocText } from "../types.js";
import { DotMap, formatDot, gapMarksIn, lineageOf, parseRuns, plus, runsIn } from "./dots.js";
import type { Dot } from "./dots.js";
import { deletionsIn, idOf } from "./format.js";
import { lengthOf, piecesOf } from "./lines.js";
import type { StoredLine } from "./lines.js";
import type { Links } from "./links.js";
import { isSame } from "./values.js";

/** Valid for as long as `line` is the only one that changes. The text must have had no arrangement. */
export class InPlaceCheck {
  /** The characters of other lines whose descendants stay in place. */
  private readonly anchors = new Set<string>();

  constructor(
    private readonly text: DocText,
    private readonly links: Links,
    readonly line: StoredLine,
  ) {}

  /** Whether the line's new version is displayed where it is stored. Insertions alone cannot strand a mark. */
  accepts(fresh: StoredLine, hasOnlyInsertions: boolean): boolean {
    const { text, links } = this;
    const [{ id = idOf(fresh.descriptor) } = {}, second] = fresh.segments;
    if (!fresh.terminator || second || id !== idOf(fresh.descriptor) || !isSame(this.line.descriptor, fresh.descriptor))
      return false;
    if (!hasOnlyInsertions && this.hasMarkOnTombstones(fresh)) return false;
    let end = fresh.at;
    for (const piece of piecesOf(fresh)) {
      const start = end;
      end += lengthOf(piece);
      for (const { keeps } of deletionsIn(piece.attributes)) {
        if (keeps === undefined) continue;
        const kept = new DotMap(parseRuns(keeps), (run) => run);
        for (const run of runsIn(text, start, end)) {
          for (let done = 0; done < run.count;) {
            const rest = { ...plus(run, done), count: run.count - done };
            const isExempt = kept.find(rest).length > 0 || links.byCopy.find(rest)[0]?.[0].link.line;
            if (!isExempt && !this.isAnchored(rest, fresh)) return false;
            done += Math.min(kept.uniform(rest), links.byCopy.uniform(rest));
          }
        }
      }
    }
    return true;
  }

  private hasMarkOnTombstones({ at, length }: StoredLine): boolean {
    return gapMarksIn(this.text, at, at + length).some(({ start, end }) =>
      [start, end].every(({ dot }) => !lineageOf(this.text, dot)?.isAlive),
    );
  }

  /** Whether a character descends from text that is in place, with no moved character in between. */
  private isAnchored(start: Dot, { at, length }: StoredLine): boolean {
    const { text, links, anchors } = this;
    const passed: string[] = [];
    for (let [dot, lineage] = [start, lineageOf(text, start)!]; ;) {
      // The lineage skips a run of tombstones, which may contain a linked one.
      const seq = Math.max(links.byCopy.lastBefore(dot), links.byOriginal.lastBefore(dot));
      const parent = seq >= lineage.first ? { replica: dot.replica, seq } : lineage.parent?.dot;
      if (!parent || anchors.has(formatDot(parent))) break;
      [dot, lineage] = [parent, lineageOf(text, parent)!];
      const link = links.byCopy.find(dot)[0]?.[0].link;
      if (lineage.isAlive) {
        // `accepts` checks that ancestor too. The next edit may delete it, so the result is not cached.
        if (at <= lineage.offset && lineage.offset < at + length) return true;
        if (link?.line) break;
        passed.push(formatDot(dot));
      } else if (link) {
        const last = link.parts.at(-1)!;
        if (!link.line || !lineageOf(text, plus(last, last.count - 1))?.isAlive) return false;
        break;
      } else if (links.byOriginal.find(dot).length > 0) return false;
    }
    for (const key of passed) anchors.add(key);
    return true;
  }
}
