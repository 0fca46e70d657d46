/**
 * The suggestions of one page: their list, their states, and the calls that change them.
 *
 * A state is computed on reading. It is computed again only when an edit touches the lines on which it depends.
 */
import type { Schema } from "prosemirror-model";
import type { Step, Transform } from "prosemirror-transform";

import { checkedCharacters, checkedFunction, checkOptions } from "../check.js";
import { DocumentFace } from "../document.js";
import { Listeners } from "../emitter.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { pageOf, rebaseOn, refuse, watchUndos } from "../prosemirror/headless.js";
import type { Page } from "../prosemirror/page.js";
import { sanitize } from "../prosemirror/sanitize.js";
import { isSame } from "../prosemirror/values.js";
import { settle } from "../prosemirror/write.js";
import { randomId } from "../random-id.js";
import { TextNode } from "../text.js";
import type { Attributes, Doc, DocMap, DocText, TextPatch, Unsubscribe } from "../types.js";
import { writeAccepted } from "./accept.js";
import { Locator, anchorOf } from "./anchors.js";
import { missingGrant, openCompanion } from "./companion.js";
import { checkPictures, textOf } from "./content.js";
import { Ledger, partsIn } from "./ledger.js";
import { decisionKey, listSuggestions, revisionsBetween } from "./listing.js";
import type { Listed, Verdict } from "./listing.js";
import { partsBetween } from "./parts.js";
import { placeProposal } from "./placement.js";
import type { Placement } from "./placement.js";
import { decodeProposal, encodeProposal, numberParts, originOf, originalsOf, reuseDecoded } from "./proposal.js";
import type { Header, Proposal } from "./proposal.js";
import { eraseRemoved, isRemoved, recordRemoval, replacingIn } from "./removal.js";
import { Replacements } from "./replacements.js";
import type { ProposeOptions, Review, ReviewOptions, Suggestion, SuggestionPart, SuggestionState } from "./types.js";
import { mapRanges } from "./watch.js";

interface Entry extends Listed {
  readonly id: string;
  proposal: Proposal;
  suggestion?: Suggestion | undefined;
  isOwn?: boolean;
  /** The offsets on which its state depends, or `undefined` if the state must be computed. */
  watched?: number[] | undefined;
  /** Whether it names a character or a block that the page lacks. */
  hasUnknown?: boolean;
  /** Its place in a page, for as long as the text is unchanged. */
  placed?: { readonly page: Page; readonly placement: Placement | undefined } | undefined;
}

type News = readonly [all: readonly Suggestion[], changed: ReadonlySet<string>];

const NO_PARTS: readonly SuggestionPart[] = Object.freeze([]);

/** The revision that each suggestion object shows. */
const shown = new WeakMap<Suggestion, Proposal>();

/** Implements `suggestions`. */
export async function openReview(doc: Doc, text: DocText, schema: Schema, options?: ReviewOptions): Promise<Reviewer> {
  checkOptions("suggestions", options, ["author"]);
  if (!(doc instanceof DocumentFace) || !(text instanceof TextNode) || text.session !== DocumentFace.sessionOf(doc))
    throw new DriftwoodError("INVALID_ARGUMENT", "suggestions takes an open document and one of its texts");
  if (typeof schema?.nodeFromJSON !== "function")
    throw new DriftwoodError("INVALID_ARGUMENT", "the third argument of suggestions must be a ProseMirror schema");
  if (text.path().some((key) => typeof key !== "string"))
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "a page inside a list cannot have suggestions; keep its text in a map",
    );
  if (options?.author !== undefined) checkedCharacters(options.author, "author");
  const companion = await openCompanion(doc);
  return new Reviewer(doc, text, schema, companion, options?.author ?? text.session.raw.client().info()?.user ?? "");
}

export class Reviewer implements Review {
  /** Holds each suggestion's latest revision. Decisions are elsewhere, so an undo manager for this map never takes one back. */
  readonly proposals: DocMap;
  private readonly decisions: DocMap;
  private readonly path: readonly string[];
  private readonly ledger: Ledger;
  private readonly replacements: Replacements;
  private readonly listeners = new Listeners<[News]>();
  private readonly stops: readonly Unsubscribe[];
  /** The pages of the open editors. Sharing one spares a keystroke the update of a second page. */
  private readonly editorPages: (() => Page)[] = [];
  /** By the ID of each suggestion that this review has written, its next number. An undo must not make a number free again. */
  private readonly written = new Map<string, number>();
  private entries = new Map<string, Entry>();
  /** The oldest first. */
  private ordered: readonly Entry[] = [];
  private undecided: readonly Entry[] = [];
  /** The snapshots from which the entries were listed. */
  private sources: readonly [proposals?: Attributes, ...others: object[]] = [];
  private list: readonly Suggestion[] | undefined;
  private changed = new Set<string>();
  private isBusy = false;
  private latestTime = 0;
  private closing: Promise<void> | undefined;

  constructor(
    readonly doc: Doc,
    readonly text: DocText,
    readonly schema: Schema,
    readonly companion: Doc,
    public author: string,
  ) {
    [this.proposals, this.decisions] = [companion.map("proposals"), companion.map("decisions")];
    this.path = text.path() as string[];
    this.ledger = new Ledger(doc);
    this.replacements = new Replacements(doc, text, this.ledger, () => this.page());
    const { session } = text as TextNode;
    session.companions.add(this);
    this.stops = [
      (text as TextNode).watchPatches((patches) => this.invalidate(patches)),
      text.subscribe((_, { origin, marked }) => {
        // What a suggestion lacks can arrive at any offset. A move or an undo that brings it back writes marks.
        for (const entry of origin === "remote" || marked ? this.undecided : [])
          if (marked ? entry.suggestion?.state === "outdated" : entry.hasUnknown) entry.watched = undefined;
        this.update(origin === "local");
      }),
      this.ledger.map.subscribe(() => this.update(false)),
      onAccessChange(doc, () => {
        this.replacements.invalidate(undefined);
        this.update(false);
      }),
      companion.on("change", ({ origin }) => (origin === "remote" ? this.update(false, true) : this.notify())),
      onAccessChange(companion, () => this.update(false, true)),
      companion.on("error", ({ code, message }) => {
        if (!session.closed) this.report(new DriftwoodError(code, `in the companion "${companion.name}": ${message}`));
      }),
    ];
    this.update(false, true);
  }

  get all(): readonly Suggestion[] {
    this.refresh();
    return (this.list ??= Object.freeze(this.ordered.map(({ suggestion }) => suggestion!)));
  }

  /** The user's open suggestions, the oldest first. */
  get own(): Suggestion[] {
    this.refresh();
    return this.undecided
      .filter((entry) => entry.isOwn && entry.suggestion!.state === "open")
      .map(({ suggestion }) => suggestion!);
  }

  get(id: string): Suggestion | undefined {
    this.refresh();
    return this.entries.get(id)?.suggestion;
  }

  subscribe(fn: (all: readonly Suggestion[], changed: ReadonlySet<string>) => void): Unsubscribe {
    checkedFunction(fn);
    const { all } = this;
    if (this.listeners.size === 0) this.changed.clear();
    fn(all, new Set(all.map(({ id }) => id)));
    return this.listeners.add((news) => fn(...news));
  }

  propose(transform: Transform, options?: ProposeOptions): Suggestion {
    checkOptions("propose", options, ["note"]);
    const suggestion = this.write(undefined, transform, checkedCharacters(options?.note ?? "", "note"));
    if (!suggestion)
      throw new DriftwoodError("INVALID_ARGUMENT", "the transform changes nothing, so there is nothing to propose");
    return suggestion;
  }

  /** Replaces the parts of an open suggestion, or withdraws it if the transform changes nothing. Any other suggestion stays, and a new one is proposed. */
  revise(suggestion: Suggestion, transform: Transform): Suggestion | undefined {
    const entry = this.entryOf(suggestion);
    const isOpen = entry?.suggestion!.state === "open";
    const revised = this.write(isOpen ? entry : undefined, transform, suggestion.note);
    if (!revised && isOpen) this.withdraw(suggestion);
    return revised;
  }

  /** Deletes an undecided suggestion. Unlike {@link remove}, it can be undone. */
  withdraw(suggestion: Suggestion): void {
    this.checkCompanionAccess();
    const entry = this.entryOf(suggestion);
    if (!entry || entry.verdict) return;
    // A remainder without a key would be derived again.
    if (entry.id.endsWith("+")) this.proposals.set(entry.id, null);
    else this.proposals.delete(entry.id);
  }

  accept(suggestion: Suggestion): void {
    const { doc } = this;
    const [entry, seen] = this.toDecide(suggestion);
    if (["read", "none"].includes(doc.status.access))
      throw new DriftwoodError("FORBIDDEN", `the user may not write "${doc.name}", and so cannot accept a suggestion`);
    if (isRemoved(this.decisions.toJSON(), suggestion.id))
      throw new DriftwoodError("EDIT_CONFLICT", "the suggestion was removed; propose it again");
    if (entry?.verdict === "accepted") return;
    if (entry?.verdict) throw new DriftwoodError("EDIT_CONFLICT", "the suggestion was rejected; propose it again");
    const [{ id }, page] = [suggestion, this.page()];
    const place = (): Placement => {
      const placement = placeProposal(id, seen, page, this.ledger.records);
      if (placement) return placement;
      throw new DriftwoodError(
        "EDIT_CONFLICT",
        "the suggestion is outdated, because its text has changed or has not arrived; reject it, or wait for the page to sync",
      );
    };
    let { parts, transform } = place();
    sanitize(page.doc, transform.doc, [], refuse);
    this.quietly(() => {
      doc.transact(() => {
        if (page.arrangement) {
          settle(page);
          ({ parts, transform } = place());
        }
        watchUndos(doc, page);
        const origin = originOf(id);
        this.replacements.noteOwnAccept(writeAccepted(page, transform.doc, parts, origin, seen.revision));
        this.ledger.recordAccept(id, seen.revision, originalsOf(origin, seen));
      });
      (this.text as TextNode).session.afterCommit(() => {
        if (!this.closing && this.mayWriteCompanion) this.decide("accepted", id, seen);
      });
    });
  }

  reject(suggestion: Suggestion): void {
    const [entry, seen] = this.toDecide(suggestion);
    this.checkCompanionAccess();
    if (entry?.verdict === "accepted")
      throw new DriftwoodError("EDIT_CONFLICT", "the suggestion was accepted; edit the page to take it back");
    if (entry && !entry.verdict) this.decide("rejected", entry.id, seen);
  }

  remove(suggestion: Suggestion): void {
    this.checkCompanionAccess();
    if (!this.entryOf(suggestion)) return;
    const [{ id }, { proposals }] = [suggestion, this];
    const remainder = this.entries.get(`${id}+`);
    this.companion.transact(
      () => {
        if (remainder && !proposals.has(remainder.id)) proposals.set(remainder.id, remainder.proposal.value);
        recordRemoval(this.companion, id);
      },
      { undo: false },
    );
  }

  close(): Promise<void> {
    if (this.closing) return this.closing;
    for (const stop of this.stops) stop();
    const { session } = this.text as TextNode;
    if (!session.closed) session.companions.delete(this);
    return (this.closing = this.companion.close());
  }

  /** A suggestion that replaces erased text can never apply, and may repeat that text, as a move does. */
  prepareErase(text: object, from: number, to: number): () => void {
    const isAffected = text === this.text && to <= this.text.length && this.mayWriteCompanion;
    const replacing = isAffected && this.all.length > 0 ? replacingIn(this.page(), from, to, this.ordered) : [];
    return () => {
      for (const { suggestion } of replacing) if (!this.closing) this.remove(suggestion!);
    };
  }

  /** Shares an editor's page until the result is called. `current` returns that page, brought up to date. */
  usePage(current: () => Page): Unsubscribe {
    this.editorPages.push(current);
    return () => {
      if (this.editorPages.includes(current)) this.editorPages.splice(this.editorPages.indexOf(current), 1);
    };
  }

  /** The parts of an open suggestion, in the schema of the editor that was last given to {@link usePage}. */
  partsOf(suggestion: Suggestion): readonly SuggestionPart[] {
    return this.placementOf(suggestion)?.parts ?? NO_PARTS;
  }

  /** The steps that apply an open suggestion to the current page, in the same schema as {@link partsOf}. */
  stepsOf(suggestion: Suggestion): readonly Step[] {
    return this.placementOf(suggestion)?.transform.steps ?? [];
  }

  /** An editor's page if there is one. Tiptap creates a schema object for each editor, so `schema` may select another. */
  private page(schema?: Schema): Page {
    for (let i = this.editorPages.length - 1; i >= 0; i -= 1) {
      const page = this.editorPages[i]!();
      if (page.schema === (schema ?? page.schema)) return page;
    }
    return pageOf(schema ?? this.schema, this.text);
  }

  private get mayWriteCompanion(): boolean {
    return !["read", "none"].includes(this.companion.status.access);
  }

  private checkOpen(): void {
    if (this.closing) throw new DriftwoodError("CLOSED", "the review was closed; call suggestions() again");
  }

  private checkCompanionAccess(): void {
    this.checkOpen();
    if (!this.mayWriteCompanion) throw missingGrant(this.companion, "write");
  }

  private report(error: DriftwoodError): void {
    (this.doc as DocumentFace).report(error);
  }

  private entryOf(suggestion: Suggestion): Entry | undefined {
    if (typeof suggestion?.id !== "string")
      throw new DriftwoodError("INVALID_ARGUMENT", "expected a suggestion; take it from review.all or review.get(id)");
    this.refresh();
    return this.entries.get(suggestion.id);
  }

  /** The current entry of a suggestion, and the revision that the user saw. */
  private toDecide(suggestion: Suggestion): [entry: Entry | undefined, seen: Proposal] {
    this.checkOpen();
    const entry = this.entryOf(suggestion);
    // A framework may pass a copy or a proxy of the object.
    const seen =
      shown.get(suggestion) ?? (entry?.proposal.revision === suggestion.revision ? entry.proposal : undefined);
    if (!seen) throw new DriftwoodError("EDIT_CONFLICT", "the suggestion was revised or removed; read it again");
    if (!entry && (!isSame(seen.path, this.path) || this.ledger.records.revisions.has(suggestion.id)))
      throw new DriftwoodError("EDIT_CONFLICT", "the suggestion was removed, or belongs to another page");
    return [entry, seen];
  }

  private decide(verdict: Verdict, id: string, { revision, value }: Proposal): void {
    const decision = { by: this.author, time: Date.now(), proposal: value };
    this.companion.transact(() => this.decisions.set(decisionKey(verdict, id, revision), decision), { undo: false });
  }

  /** Writes a new suggestion, or the next revision of an entry. Writes nothing if the transform changes nothing. */
  private write(entry: Entry | undefined, transform: Transform, note: string): Suggestion | undefined {
    this.checkCompanionAccess();
    if (!Array.isArray(transform?.steps))
      throw new DriftwoodError("INVALID_ARGUMENT", "expected a ProseMirror Transform or Transaction");
    const page = this.page(transform.doc.type.schema);
    const [edit] = rebaseOn(page, transform);
    const parts = partsBetween(page.doc, edit.doc, edit.mapping.maps);
    if (parts.length === 0) return undefined;
    sanitize(page.doc, edit.doc, [], refuse);

    const [id, previous] = [entry?.id ?? randomId().slice(0, 20), entry?.proposal];
    const [numbered, next] = numberParts(
      parts.map((part) => ({ ...part, ...anchorOf(page, part.from, part.to) })),
      previous && decodeProposal(page.schema, previous.value),
      Math.max(previous?.next ?? 0, this.written.get(id) ?? 0),
    );
    // Suggestions that are made within a millisecond keep their order.
    if (!previous) this.latestTime = Math.max(Date.now(), this.latestTime + 1);
    const { path, author, companion, latestTime: time } = this;
    const first = { path, author, replica: companion.replica, time, note };
    const header: Header = { ...(previous ?? first), serial: (previous?.serial ?? 0) + 1, next };
    const value = encodeProposal(header, numbered);
    checkPictures(page, value);
    const proposal = decodeProposal(this.schema, value);
    if (!proposal)
      throw new DriftwoodError(
        "INVALID_ARGUMENT",
        "the edit does not fit the schema that was passed to suggestions(); correct its content",
      );
    this.written.set(id, next);
    let suggestion: Suggestion | undefined;
    this.quietly(() => {
      this.proposals.set(id, value);
      reuseDecoded(this.schema, proposal, this.proposals.toJSON()[id]);
      suggestion = this.get(id);
    });
    return suggestion;
  }

  private placementOf(suggestion: Suggestion, schema?: Schema): Placement | undefined {
    const entry = this.entryOf(suggestion);
    if (entry?.suggestion!.state !== "open" || suggestion.state !== "open" || this.closing) return undefined;
    const [page, proposal] = [this.page(schema), shown.get(suggestion) ?? entry.proposal];
    if (proposal.revision !== entry.proposal.revision)
      return placeProposal(entry.id, proposal, page, this.ledger.records);
    if (entry.placed?.page !== page)
      entry.placed = { page, placement: placeProposal(entry.id, proposal, page, this.ledger.records) };
    return entry.placed.placement;
  }

  /** It may run inside the module. */
  private invalidate(patches: readonly TextPatch[] | undefined): void {
    this.replacements.invalidate(patches);
    for (const entry of this.undecided) {
      entry.placed = undefined;
      if (!patches || (entry.watched && mapRanges(entry.watched, patches))) entry.watched = undefined;
    }
  }

  /** Catches up with the companion, the ledger and the text. */
  private refresh(): void {
    if (this.closing) return;
    const sources = [this.proposals.toJSON(), this.decisions.toJSON(), this.ledger.records] as const;
    const [before, hasNewDecisions] = [
      this.sources[0],
      sources[1] !== this.sources[1] || sources[2] !== this.sources[2],
    ];
    this.sources = sources;
    if (hasNewDecisions || (before !== sources[0] && !this.takeRevisions(before!, sources[0])))
      this.setEntries(listSuggestions(this.schema, this.path, ...sources));
    for (const entry of this.undecided) {
      if (entry.watched) continue;
      const page = this.page();
      const locator = new Locator(page);
      const placement = placeProposal(entry.id, entry.proposal, page, this.ledger.records, locator);
      [entry.watched, entry.hasUnknown, entry.placed] = [
        locator.watched,
        locator.hasUnknown && !placement,
        { page, placement },
      ];
      this.setState(entry, placement ? "open" : "outdated");
    }
  }

  /** The fast path for typing. Returns `false` unless the only changes are revisions of undecided suggestions. */
  private takeRevisions(before: Attributes, now: Attributes): boolean {
    const revisions = revisionsBetween(this.schema, before, now, this.entries);
    for (const [entry, proposal] of revisions ?? [])
      Object.assign(entry, { proposal, suggestion: undefined, watched: undefined, placed: undefined });
    return revisions !== undefined;
  }

  private setEntries(listed: ReadonlyMap<string, Listed>): void {
    const old = this.entries;
    this.entries = new Map();
    for (const [id, now] of listed) {
      const known = old.get(id);
      const isUnchanged =
        known?.verdict === now.verdict &&
        (known?.proposal === now.proposal || isSame(known?.proposal.value, now.proposal.value)) &&
        known!.isUnknownRevision === now.isUnknownRevision &&
        isSame(known!.decision, now.decision);
      const entry: Entry = isUnchanged ? known! : { ...now, id };
      this.entries.set(id, entry);
      if (entry.verdict) this.setState(entry, entry.verdict);
    }
    for (const id of old.keys()) if (!listed.has(id)) this.noteChange(id);
    this.ordered = [...this.entries.values()].sort(
      (a, b) => a.proposal.time - b.proposal.time || (a.id < b.id ? -1 : 1),
    );
    this.undecided = this.ordered.filter(({ verdict }) => !verdict);
  }

  private setState(entry: Entry, state: SuggestionState): void {
    if (entry.suggestion?.state === state) return;
    const { id, proposal, decision, isUnknownRevision } = entry;
    const { revision, author, replica, time, note } = proposal;
    const partsOf = (): readonly SuggestionPart[] =>
      this.placementOf(suggestion, this.schema)?.parts.map(({ from, to, slice, marks }) => ({
        from,
        to,
        slice,
        ...(marks && { marks }),
      })) ?? NO_PARTS;
    entry.isOwn =
      replica === this.companion.replica || this.written.has(id.replace(/\++$/, "")) || this.written.has(id);
    const suggestion: Suggestion = Object.freeze({
      id,
      revision,
      author,
      time,
      note,
      state,
      isOwn: entry.isOwn,
      decision: decision && Object.freeze(decision),
      text: isUnknownRevision ? "" : textOf(proposal),
      get parts() {
        return partsOf();
      },
    });
    shown.set((entry.suggestion = suggestion), proposal);
    this.noteChange(id);
  }

  private noteChange(id: string): void {
    this.changed.add(id);
    this.list = undefined;
  }

  /** Runs after each change of the page, and after news from the companion. */
  private update(isLocal: boolean, hasCompanionNews = false): void {
    const { session } = this.text as TextNode;
    if (this.closing || session.closed) return;
    try {
      if (hasCompanionNews && this.companion.status.access === "write") eraseRemoved(this.companion);
      const hasChanged = this.replacements.update(isLocal);
      const mayHoldErased = hasChanged || hasCompanionNews || this.text.length === 0;
      if (mayHoldErased && session.ask((raw) => raw.hasErasures())) this.removeErased();
    } catch (error) {
      this.report(asDriftwoodError(error));
    }
    this.notify();
  }

  /** A suggestion must not keep text that was erased from the page. The engine does not tell which text that is, so any deleted text counts. */
  private removeErased(): void {
    if (this.companion.status.access !== "write") return;
    const [{ alive }, isEmpty] = [this.replacements, this.text.length === 0];
    this.refresh();
    for (const { id, proposal, verdict, suggestion } of [...this.entries.values()]) {
      const originals = verdict === "accepted" ? originalsOf(originOf(id), proposal, ({ node }) => node.isInline) : [];
      if (partsIn(originals, alive, false).length > 0 || (isEmpty && suggestion!.state !== "open"))
        this.remove(suggestion!);
    }
  }

  /** Calls subscribers once, after all the writes of `fn`. */
  private quietly(fn: () => void): void {
    const wasBusy = this.isBusy;
    this.isBusy = true;
    try {
      fn();
    } finally {
      this.isBusy = wasBusy;
      this.notify();
    }
  }

  private notify(): void {
    if (this.isBusy || this.closing) return;
    if (this.listeners.size === 0) return this.changed.clear();
    this.isBusy = true;
    try {
      for (this.refresh(); this.changed.size > 0; this.refresh()) {
        const news = [this.all, this.changed] as const;
        this.changed = new Set();
        this.listeners.call(news);
      }
    } finally {
      this.isBusy = false;
    }
  }
}

function onAccessChange(doc: Doc, listener: () => void): Unsubscribe {
  let known = doc.status.access;
  return doc.on("status", ({ access }) => {
    if (access === known) return;
    known = access;
    listener();
  });
}
