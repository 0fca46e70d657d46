/** The steps of `importYjs`. docs/internals/yjs.md explains the design. */
import type * as Y from "yjs";

import { checkOptions } from "../check.js";
import { DocumentFace } from "../document.js";
import { DriftwoodError } from "../error.js";
import type { Session } from "../session.js";
import { seedIdentity } from "../keyed-hash.js";
import { untilPoisoned } from "../trap.js";
import type { DocText } from "../types.js";
import { findErased, findMissing, findPossibleCopies, type PossibleCopy } from "./audit.js";
import { ContainerMerger, type PageMergers } from "./containers.js";
import { convertPosition } from "./cursors.js";
import { type Draft, draft, importsIn } from "./draft.js";
import { IdSet } from "./ids.js";
import { Ledger, storeRecord } from "./ledger.js";
import { caughtUp, checkedDocument, schemaLookup } from "./options.js";
import { findPictures, type Picture, sealPictures } from "./pictures.js";
import { reconcile } from "./reconcile.js";
import { Run, type RunOptions } from "./run.js";
import { partsOf, readSource, type Shared, type Source } from "./source.js";
import { findOutgoing } from "./spared.js";
import { createEmpty } from "./target.js";
import type { ImportYjsOptions, PageSchema, YjsImport, YjsPages, YjsPath } from "./types.js";
import { emptyRootSeed, isClosed, isUnedited } from "./version.js";
import { mayWrite, watch } from "./watch.js";

const ATTACH_ABOVE = 32 * 1024;
const ADDED =
  "this was added, but may be a copy that Yjs made of content that was deleted or moved in Driftwood; check it, and delete or erase it if so";
const LEFT_OUT =
  "this was left out, because it may be a copy that Yjs made of content that was erased in Driftwood; add the value if it is new";

interface Outcome {
  readonly run: Run;
  readonly merger: ContainerMerger;
  readonly changed: boolean;
  readonly possibleCopies: readonly PossibleCopy[];
}

export async function importDocument(
  target: unknown,
  ydoc: Y.Doc,
  options: ImportYjsOptions | undefined,
): Promise<YjsImport> {
  const doc = checkedDocument(target);
  checkOptions("importYjs", options, ["pages", "attachAbove", "mergeUnrelated", "signal"]);
  const { attachAbove = ATTACH_ABOVE, mergeUnrelated = false, signal } = options ?? {};
  if (typeof attachAbove !== "number" || !(attachAbove >= 0))
    throw new DriftwoodError("INVALID_ARGUMENT", "attachAbove must be a number of characters, or Infinity");
  const [session, source] = [DocumentFace.sessionOf(doc), readSource(ydoc)];
  const pages = findPages(source, options?.pages);
  // An app without pages need not install ProseMirror.
  const support = pages.size > 0 ? await import("./pages.js") : undefined;
  const mergers = new Map(
    [...pages].map(([shared, { schema, path }]) => [
      shared,
      (run: Run, text: DocText) => support!.mergePage(run, shared, text, schema, path),
    ]),
  );
  const found = await findPictures(source, attachAbove);
  // A copy that lacks the relay's import would write all of it again, including what has been deleted since.
  await caughtUp(doc, () => importsIn(session).length > 0, signal);
  const pictures = session.isEncrypted ? await sealPictures(session, found) : found;

  const attached = new Set<Picture>();
  for (;;) {
    signal?.throwIfAborted();
    const reconciled = mayWrite(session) ? reconcile(session) : { changed: false, problems: [] };
    const edit = prepare(session, source, mergers, mergeUnrelated, {
      pictures,
      attachesEverywhere: options?.attachAbove !== undefined,
    });
    const { run, merger, changed } = edit.result;
    const xml = options?.pages === undefined ? run.problems.find(({ code }) => code === "NO_SCHEMA") : undefined;
    if (xml)
      throw new DriftwoodError(
        "INVALID_ARGUMENT",
        `${JSON.stringify(xml.path)} is XML, which needs a ProseMirror schema; pass it in the option pages, or pass pages: {} to leave the XML out`,
      );
    if (changed && !mayWrite(session))
      throw new DriftwoodError(
        "FORBIDDEN",
        "the Yjs document has edits that are not imported yet, but this user may only read; import them with the right to write",
      );
    const missing = neededPictures(session, run, pictures).filter((picture) => !attached.has(picture));
    for (const picture of missing) {
      await untilPoisoned(doc.attachments().attach(picture.blob, picture.key));
      attached.add(picture);
    }
    // The document may have changed meanwhile.
    if (missing.length > 0) continue;
    const isFirst = importsIn(session).length === 0;
    const replica = changed ? edit.apply() : undefined;
    // Which empty roots a Y.Doc has depends on the process, so they must not affect the import's replica ID.
    if (isFirst && mayWrite(session))
      for (const [root, kind] of merger.emptyRoots) {
        const { name, mask } = seedIdentity(session, emptyRootSeed(root, kind));
        session.checked(() => {
          session.guard?.beginSeed();
          session.seed(name, (empty) => createEmpty(empty.root(root, kind)), false, mask);
        });
        session.settle();
      }
    watch(doc, session, replica);
    return {
      changed: changed || reconciled.changed,
      problems: [...reconciled.problems, ...run.problems],
      cursor: (position) =>
        convertPosition(
          session,
          source,
          position,
          (shared) =>
            pages.has(shared) && ((text, offset) => support!.positionAt(pages.get(shared)!.schema, text, offset)),
        ),
    };
  }
}

function findPages(
  { roots }: Source,
  option: YjsPages | undefined,
): Map<Shared, { schema: PageSchema; path: YjsPath }> {
  const [schemaAt, pages] = [schemaLookup(option), new Map<Shared, { schema: PageSchema; path: YjsPath }>()];
  const visit = (shared: Shared, path: YjsPath): void => {
    // The root of a page with inline content holds only texts, like an array of texts.
    const isAmbiguous =
      path.length === 1 &&
      shared.kind === "list" &&
      shared.pieces.every(
        (piece) => piece.type === "deleted" || (piece.type === "shared" && piece.shared.kind === "text"),
      );
    const mayBePage = shared.kind === "xml" || shared.kind === undefined || isAmbiguous;
    const schema = mayBePage || typeof option === "object" ? schemaAt(path) : undefined;
    if (schema && !mayBePage)
      throw new DriftwoodError(
        "INVALID_ARGUMENT",
        `pages names "${path[0]}", which is a ${shared.kind} and not an XML fragment`,
      );
    if (schema) pages.set(shared, { schema, path });
    else if (shared.kind === "map" || shared.kind === "list")
      for (const [step, piece] of partsOf(shared)) if (piece.type === "shared") visit(piece.shared, [...path, step]);
  };
  for (const [name, root] of roots) visit(root, [name]);
  return pages;
}

function prepare(
  session: Session,
  source: Source,
  pages: PageMergers,
  mergeUnrelated: boolean,
  options: RunOptions,
): Draft<Outcome> {
  const ledger = new Ledger(session, source.clients);
  if (source.known.size > 0 && isClosed(session, ledger)) {
    throw new DriftwoodError(
      "IMPORT_CLOSED",
      "the document was discarded, has expired or has lost its import records, so an import would bring back deleted content; import into a new document",
    );
  }
  const isRelated = IdSet.union([ledger.handled, ledger.failed, ledger.declined]).intersection(source.known).size > 0;
  if (!isRelated && !mergeUnrelated && ledger.written.size > 0 && source.known.size > 0) {
    throw new DriftwoodError(
      "IMPORT_UNRELATED",
      "this Yjs document shares no edit with the imported one; check its name, or pass mergeUnrelated to add all of its content",
    );
  }
  const [hasEdits, hasErasures] = [!isUnedited(session), session.ask((raw) => raw.hasErasures())];
  const pass = (more: RunOptions, withheld?: readonly PossibleCopy[]): Draft<Outcome> =>
    draft(session, (copy, replica) => {
      const run = new Run(source, ledger, { ...options, ...more });
      const merger = new ContainerMerger(run, pages);
      if (source.hasPending)
        run.report(
          [],
          "INCOMPLETE",
          "Yjs holds back updates whose predecessors are missing; apply the full state to the Y.Doc, and import it again",
        );
      const erased = hasEdits ? findErased(run, copy) : [];
      // A document does not tell which of its deletions were erasures.
      const missing = hasEdits && hasErasures && run.added.size > 0 ? findMissing(run, copy) : new IdSet();
      const outgoing = missing.size > 0 && !withheld ? findOutgoing(run, copy) : undefined;
      merger.mergeRoots(copy);
      const possibleCopies = withheld ?? findPossibleCopies(run, erased, missing, outgoing);
      for (const found of possibleCopies)
        run.report(found.path, "POSSIBLE_COPY", found.withheld.length > 0 ? LEFT_OUT : ADDED, found.value);
      const record = run.record();
      if (record) storeRecord(copy, replica, record, source.clients);
      return { run, merger, possibleCopies, changed: record !== undefined };
    });

  const unknown = IdSet.union([ledger.handled.difference(source.known), ledger.deleted.difference(source.deleted)]);
  if (!hasEdits && unknown.size === 0 && mayWrite(session)) {
    const mayHaveCopies = ledger.written.difference(ledger.deleted).intersection(source.deleted).size > 0;
    const exact = pass({ isExact: true, copies: mayHaveCopies ? pass({}).result.run.copies : [] });
    // An exact pass with a smaller schema would delete what only that schema lacks.
    if (!exact.result.run.hasRefusedImported) return exact;
  }
  const merged = pass({});
  const { possibleCopies } = merged.result;
  const withheld = new IdSet(possibleCopies.flatMap((found) => found.withheld));
  return withheld.size > 0 ? pass({ withheld }, possibleCopies) : merged;
}

/** Includes the pictures that the document already refers to, because an interrupted process may not have uploaded them. */
function neededPictures(session: Session, run: Run, pictures: ReadonlyMap<string, Picture>): Picture[] {
  const referenced = new Set(
    pictures.size > 0 && mayWrite(session) ? session.ask((raw) => raw.references()).map(([sha256]) => sha256) : [],
  );
  return [...pictures.values()].filter((picture) => run.usedPictures.has(picture) || referenced.has(picture.sha256));
}
