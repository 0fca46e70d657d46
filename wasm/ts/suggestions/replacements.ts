/**
 * Looks after the accepted characters of a page. Concurrent accepts write one copy each, and these must behave as one character.
 *
 * The engine repeats deletions and undos only in the copies of real originals, so this file does that for invented ones.
 */
import { isMarks } from "../delta.js";
import { Atoms } from "../prosemirror/atoms.js";
import type { Copy } from "../prosemirror/atoms.js";
import { DotMap, formatDot, formatRuns, plus } from "../prosemirror/dots.js";
import type { DotRun } from "../prosemirror/dots.js";
import { DELETED, idOf } from "../prosemirror/format.js";
import type { StoredLine } from "../prosemirror/lines.js";
import { linkKey } from "../prosemirror/links.js";
import type { Link, Links } from "../prosemirror/links.js";
import type { Page } from "../prosemirror/page.js";
import { settle } from "../prosemirror/write.js";
import type { TextNode } from "../text.js";
import type { Doc, DocText, TextPatch } from "../types.js";
import type { Written } from "./accept.js";
import { linksOfPage } from "./anchors.js";
import { partsIn } from "./ledger.js";
import type { Ledger, Records } from "./ledger.js";
import { FIRST_INVENTED } from "./proposal.js";
import { mapRanges } from "./watch.js";

/** How many of its own accepts a client can undo in the copies of others. It is the default depth of an undo manager. */
const OWN_ACCEPTS_MAX = 100;

/** Runs of an own accept's characters, with their originals. */
type OwnAccept = DotMap<{ readonly own: DotRun; readonly originals: DotRun }>;

const originalsOf = ({ copy, count }: Copy): DotRun => ({ ...copy.original, count });

/** Only invented originals have sequence numbers of 15 digits. */
const hasInvented = ({ links }: StoredLine): boolean =>
  links?.some((link) => Array.isArray(link) && /\d{15}\+/.test(String(link[1]))) ?? false;

export class Replacements {
  /** The live copies of invented originals at the last scan. */
  private copies: readonly Copy[] = [];
  /** The originals that this client has accepted since then. */
  private readonly unscanned: DotRun[] = [];
  private hasLosers = false;
  /** Their offsets, or `undefined` once a change has touched one. */
  private ranges: number[] | undefined;
  /** Whether marks have changed since the last scan. New links are marks. */
  private hasMarks = false;
  private scanned: { links: Links | undefined; records?: Records } = { links: undefined };
  private readonly ownAccepts: OwnAccept[] = [];
  /** The links that hold this client's own characters, or have been tied to them. */
  private readonly tied = new Set<unknown>();

  constructor(
    private readonly doc: Doc,
    private readonly text: DocText,
    private readonly ledger: Ledger,
    private readonly current: () => Page,
  ) {}

  /** The originals that have a live copy. */
  get alive(): DotMap<Copy> {
    return new DotMap(this.copies, originalsOf);
  }

  /** Records a change to the text. It may run inside the module. */
  invalidate(patches: readonly TextPatch[] | undefined): void {
    this.hasMarks ||= patches?.some(isMarks) ?? true;
    if (!patches || (this.ranges && mapRanges(this.ranges, patches))) this.ranges = undefined;
  }

  noteOwnAccept(written: readonly Written[]): void {
    const pairs: { own: DotRun; originals: DotRun }[] = [];
    for (const { dot, original } of written) {
      const last = pairs.at(-1);
      const count = last?.own.count ?? 0;
      const continues = last && last.own.seq + count === dot.seq && last.originals.seq + count === original.seq;
      if (continues)
        pairs[pairs.length - 1] = {
          own: { ...last.own, count: count + 1 },
          originals: { ...last.originals, count: count + 1 },
        };
      else pairs.push({ own: { ...dot, count: 1 }, originals: { ...original, count: 1 } });
    }
    if (this.ownAccepts.push(new DotMap(pairs, ({ originals }) => originals)) > OWN_ACCEPTS_MAX)
      this.ownAccepts.shift();
    for (const { originals } of pairs) this.unscanned.push(originals);
    this.ranges = undefined;
  }

  /** Catches up with the text, and repairs it if the user may write. Returns whether accepted characters may have changed. */
  update(isLocal: boolean): boolean {
    const { records } = this.ledger;
    if (records.revisions.size === 0 && this.copies.length === 0) return false;
    const { scanned } = this;
    const hasNewLinks = this.hasMarks && linksOfPage(this.current()) !== scanned.links;
    this.hasMarks = false;
    if (this.ranges && !hasNewLinks && records === scanned.records) return false;

    const before = [...(isLocal ? this.outsideDeletedBlocks() : []).map(originalsOf), ...this.unscanned.splice(0)];
    this.scan();
    if (isLocal) this.ledger.recordDeletion(partsIn(before, this.alive, false));
    // A relay would refuse a reader's repair, and everything that the device writes later.
    const mayWrite = this.doc.status.access === "write";
    if (mayWrite && (this.hasLosers || this.deletedRanges().length > 0)) {
      this.doc.transact(() => this.deleteSpareCopies(), { undo: false });
    }
    if (this.doc.status.access !== "read" && (this.text as TextNode).session.recorders > 0) this.tieToOwnAccepts();
    this.scanned.records = this.ledger.records;
    return true;
  }

  /** The copies of the last scan, without those whose block is deleted. A concurrent move keeps such a block, and must keep it whole. */
  private outsideDeletedBlocks(): Copy[] {
    const { storedLines, byId } = this.current();
    const deleted = new Set(
      storedLines.flatMap(({ deletions }) => deletions.flatMap(({ ids, isMove }) => (isMove ? [] : ids))),
    );
    return this.copies.filter(({ line }) => byId.has(idOf(line.descriptor)) || !deleted.has(idOf(line.descriptor)));
  }

  private scan(): void {
    const page = this.current();
    const { all, losers } = new Atoms(this.text, page.storedLines, hasInvented);
    this.copies = all.filter((atom): atom is Copy => (atom.copy?.original.seq ?? 0) >= FIRST_INVENTED);
    this.hasLosers = this.copies.some((copy) => losers.has(copy));
    this.ranges = this.copies.flatMap(({ at, length }) => [at, at + length]);
    this.scanned = { links: linksOfPage(page) };
  }

  private deleteSpareCopies(): void {
    settle(this.current());
    this.scan();
    for (const [from, to] of this.deletedRanges().reverse()) this.text.delete(from, to - from);
    this.scan();
  }

  /** The copies whose originals a user has deleted in another copy. What an undo or a restore has brought back stays. */
  private deletedRanges(): [from: number, to: number][] {
    const { deleted } = this.ledger.records;
    const candidates = this.copies.filter(
      (atom) => atom.copy.link.revivals.length === 0 && partsIn([originalsOf(atom)], deleted).length > 0,
    );
    if (candidates.length === 0) return [];
    const ranges: [number, number][] = [];
    for (const atom of candidates) {
      const { at, length, count, copy, isTerminator, line } = atom;
      for (let i = 0; i < count; i += 1) {
        if (deleted.find(plus(copy.original, i)).length === 0) continue;
        const [from, to] = [at + (i * length) / count, at + ((i + 1) * length) / count];
        const last = ranges.at(-1)?.[1] === from ? ranges.at(-1) : undefined;
        // A line of its own keeps its terminator for as long as it has other text.
        if (isTerminator && copy.link.line && (last?.[0] ?? from) > to - line.length) continue;
        if (last) last[1] = to;
        else ranges.push([from, to]);
      }
    }
    return ranges;
  }

  /**
   * Undoing an insertion deletes the copies of its characters. Another accept or a move names the invented originals instead, so this
   * adds a link that names this client's characters. It has no clock, and therefore only the engine reads it.
   */
  private tieToOwnAccepts(): void {
    const byLink = new Map<Link, { copies: DotRun[]; own: DotRun[]; from: number; to: number }>();
    for (const atom of this.ownAccepts.length > 0 ? this.copies : []) {
      const { link } = atom.copy;
      // The terminator of a moved line also ends other text.
      if (
        this.tied.has(linkKey(link.value)) ||
        (atom.isTerminator && link.parts.some(({ original }) => original.seq < FIRST_INVENTED))
      )
        continue;
      for (const accept of this.ownAccepts) {
        for (const run of partsIn([originalsOf(atom)], accept)) {
          const [[{ own }, index]] = accept.find(run) as [[{ own: DotRun; originals: DotRun }, number]];
          const [copy, mine] = [plus(atom, run.seq - atom.copy.original.seq), plus(own, index)];
          if (formatDot(copy) === formatDot(mine)) continue;
          const tie = byLink.get(link) ?? { copies: [], own: [], from: atom.at, to: 0 };
          tie.copies.push({ ...copy, count: run.count });
          tie.own.push({ ...mine, count: run.count });
          byLink.set(link, { ...tie, to: atom.at + atom.length });
        }
      }
    }
    if (byLink.size === 0) return;
    this.doc.transact(
      () => {
        for (const [link, { copies, own, from, to }] of byLink) {
          this.tied.add(linkKey(link.value));
          const links = [[formatRuns(copies), formatRuns(own), null, ""]];
          this.text.mark(from, to, `${DELETED}accepted:${this.doc.replica}`, { links }, { expand: "none" });
        }
      },
      { undo: false },
    );
    this.scan();
  }
}
