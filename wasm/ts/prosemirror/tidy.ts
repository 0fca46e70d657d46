/** Stores a page as it is displayed, before an edit. The text that it moves is linked, so replicas that tidy at once do not double it. */
import type { TextNode } from "../text.js";
import type { Attributes, DocText } from "../types.js";
import type { Arrangement, Part } from "./arrangement.js";
import { runsIn } from "./dots.js";
import { Edits } from "./edits.js";
import {
  BLOCK,
  COPY,
  DELETED,
  DELETED_IDS_MAX,
  MOVE,
  ROOT,
  decodeDescriptor,
  encodeDescriptor,
  idOf,
  isDeletion,
} from "./format.js";
import type { Page } from "./page.js";
import { changedKeys } from "./values.js";

/** Text that has followed one move can be stranded by another. */
const ROUNDS_MAX = 4;

/** Afterwards the page has no arrangement, so its offsets are those of the text. Undo does not revert this. */
export function tidy(page: Page): void {
  if (!page.arrangement) return;
  const { doc, text } = page;
  (text as TextNode).session.transact(() => {
    for (let round = 0; page.arrangement; round += 1) {
      if (round < ROUNDS_MAX) store(page, page.arrangement);
      else unlink(page);
      page.refresh();
    }
  }, false);
  if (page.doc.eq(doc)) page.adopt(doc);
}

/**
 * How many milliseconds an open editor waits before it tidies. If two do that at once, the text holds both copies until one tidies again.
 * So the author of the text goes first, the others follow much later and in an order of their own, and a spare copy goes at once.
 */
export function settlingDelay({ shown, hidden }: Arrangement, text: DocText, replica: string): number {
  const copied = shown.find(({ rewrite }) => rewrite);
  if (!copied && hidden.length > 0) return 0;
  const isAuthor =
    copied?.rewrite === "copy" && runsIn(text, copied.at, copied.at + copied.length)[0]?.replica === replica;
  return isAuthor ? 500 : 3_000 + (Number.parseInt(replica.slice(-3), 16) || 0);
}

function store({ schema, text, random }: Page, { shown, hidden, gaps, clock }: Arrangement): void {
  // The engine drops the marks that cover nothing when a character beside them is deleted.
  for (const gap of new Set(gaps)) {
    text.insert(gap, " ");
    text.delete(gap, 1);
  }
  const edits = new Edits(schema, text, random);
  let [at, isWholeLine] = [0, true];
  for (const part of shown) {
    const { insert, attributes, stored, rewrite, isTerminator } = part;
    isWholeLine &&= rewrite === "copy";
    if (rewrite === "new") edits.insert(at, insert, attributes);
    else if (rewrite && !isTerminator) edits.insert(at, insert, attributes, { from: part.at, clock });
    else if (rewrite)
      edits.insert(at, insert, part.place ? attributes : asMoved(attributes, clock, random), {
        from: part.at,
        clock,
        line: isWholeLine ? idOf(part.line.descriptor) : "",
      });
    else {
      if (attributes !== stored)
        edits.mark(
          part.at,
          part.length,
          Object.fromEntries(changedKeys(stored, attributes).map((name) => [name, attributes[name] ?? null])),
        );
      at = part.at + part.length;
    }
    isWholeLine ||= isTerminator;
  }
  const stretches: Part[][] = [];
  for (const part of [...hidden, ...shown.filter(({ rewrite }) => rewrite)].sort((a, b) => a.at - b.at)) {
    const last = stretches.at(-1)?.at(-1);
    if (last && last.at + last.length === part.at) stretches.at(-1)!.push(part);
    else stretches.push([part]);
  }
  for (const parts of stretches) {
    const ids = parts.flatMap(({ isTerminator, line }) => (isTerminator && idOf(line.descriptor)) || []);
    // Other text is under the deletion mark of its move already.
    const needsMark = parts.some(({ isTerminator, stored }) => isTerminator || stored[COPY]);
    const deletion = needsMark ? { ids: ids.slice(0, DELETED_IDS_MAX), parent: ROOT, isMove: true } : undefined;
    for (const part of parts) edits.delete(part.at, part.length, deletion);
  }
  edits.apply();
}

/** Gives a terminator the clock of its link, because older clients rank copies by their descriptors. */
function asMoved(attributes: Attributes, clock: number, random: () => number): Attributes {
  const descriptor = decodeDescriptor(attributes[BLOCK]);
  if (descriptor.isLegacy) return attributes;
  const { id, props } = descriptor.path.at(-1)!;
  const moved = { id, props: { ...props, [MOVE]: [clock, random().toString(36).slice(2, 11), 0] } };
  return {
    ...attributes,
    [BLOCK]: encodeDescriptor({ ...descriptor, path: [...descriptor.path.slice(0, -1), moved] }),
  };
}

/** The last resort for links that contradict each other, as forged ones can. The text is then displayed as it is stored. */
function unlink({ text }: Page): void {
  const names = text
    .toDelta()
    .flatMap(({ attributes = {} }) =>
      Object.keys(attributes).filter((name) => name.startsWith(DELETED) && isDeletion(attributes[name])),
    );
  for (const name of new Set([COPY, ...names])) text.unmark(0, text.length, name);
}
