/** Finds where a proposal applies in a page. */
import type { Transform } from "prosemirror-transform";

import type { Page } from "../prosemirror/page.js";
import type { LocatedPart } from "./accept.js";
import { Locator } from "./anchors.js";
import { partsIn } from "./ledger.js";
import type { Records } from "./ledger.js";
import { transformOf } from "./parts.js";
import { decodeProposal, originOf, originalsOf } from "./proposal.js";
import type { Proposal } from "./proposal.js";

/** The parts of a proposal in the order of a page, and the steps that apply them. */
export interface Placement {
  readonly parts: readonly LocatedPart[];
  readonly transform: Transform;
}

/** Returns `undefined` if the proposal is outdated. */
export function placeProposal(
  id: string,
  { value }: Proposal,
  page: Page,
  { revisions, accepted }: Records,
  locator = new Locator(page),
): Placement | undefined {
  const proposal = decodeProposal(page.schema, value);
  if (!proposal) return undefined;
  // Readers would take its text for a copy of text that was accepted earlier.
  if (revisions.size > 0 && partsIn(originalsOf(originOf(id), proposal), accepted).length > 0) return undefined;
  const parts: LocatedPart[] = [];
  for (const part of proposal.parts) {
    const [from, to] = locator.find(part, part.slice) ?? [];
    if (from === undefined) return undefined;
    parts.push({ ...part, from, to: to! });
  }
  parts.sort((a, b) => a.from - b.from || a.to - b.to);
  if (parts.some(({ from }, i) => from < (parts[i - 1]?.to ?? 0))) return undefined;
  const transform = transformOf(page.doc, parts);
  return transform && { parts, transform };
}
