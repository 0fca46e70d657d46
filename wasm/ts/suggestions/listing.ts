/** Reads the suggestions of one page from its companion and its ledger. It does not look at the page's text. */
import type { Schema } from "prosemirror-model";

import { isObject, isSame } from "../prosemirror/values.js";
import type { Attributes, Value } from "../types.js";
import type { Records } from "./ledger.js";
import { decodeProposal, encodeProposal, isSuggestionId, isTime, originOf } from "./proposal.js";
import type { Proposal } from "./proposal.js";
import { remainderOf } from "./remainder.js";
import { isRemoved } from "./removal.js";
import type { Suggestion } from "./types.js";

export type Verdict = "accepted" | "rejected";

/** A suggestion's latest revision, or the one that was decided. */
export interface Listed {
  readonly proposal: Proposal;
  readonly verdict?: Verdict;
  readonly decision?: Suggestion["decision"];
  /** Set if the page has accepted a revision that the companion lacks. */
  readonly isUnknownRevision?: boolean;
}

export const decisionKey = (verdict: Verdict, id: string, revision: string): string => `${verdict} ${id} ${revision}`;

/** For a proposal: the accepted one that it was last compared with, and the remainder. */
const remainders = new WeakMap<Proposal, readonly [accepted: Proposal, remainder: Value]>();

function remainderAfter(id: string, accepted: Proposal, current: Proposal): Value {
  if (remainders.get(current)?.[0] !== accepted) {
    let value: Value = null;
    try {
      value = encodeProposal(current, remainderOf(originOf(id), accepted, current));
    } catch {
      // A remainder that exceeds the limits is left out, as such a proposal is.
    }
    remainders.set(current, [accepted, value]);
  }
  return remainders.get(current)![1];
}

/** The new revisions between two snapshots of the proposals. Returns `undefined` if the list may have changed in any other way. */
export function revisionsBetween<T extends Listed>(
  schema: Schema,
  before: Attributes,
  now: Attributes,
  listed: ReadonlyMap<string, T>,
): [T, Proposal][] | undefined {
  const [oldIds, ids, revisions] = [Object.keys(before), Object.keys(now), [] as [T, Proposal][]];
  if (oldIds.length !== ids.length) return undefined;
  for (let i = 0; i < ids.length; i += 1) {
    const id = ids[i]!;
    if (id !== oldIds[i]) return undefined;
    if (before[id] === now[id]) continue;
    const [known, proposal] = [listed.get(id), decodeProposal(schema, now[id])];
    if (!known || known.verdict || !proposal) return undefined;
    const { time, serial, path } = known.proposal;
    if (proposal.time !== time || proposal.serial === serial || !isSame(proposal.path, path)) return undefined;
    revisions.push([known, proposal]);
  }
  return revisions;
}

/** Leaves out what is malformed, and what belongs to another text than the one at `path`. */
export function listSuggestions(
  schema: Schema,
  path: readonly string[],
  proposals: Attributes,
  decisions: Attributes,
  { revisions }: Records,
): Map<string, Listed> {
  const decode = (value: Value | undefined): Proposal | undefined => {
    const proposal = decodeProposal(schema, value);
    return proposal?.path.length === path.length && proposal.path.every((key, i) => key === path[i])
      ? proposal
      : undefined;
  };
  const decided = new Map<string, Listed>();
  const offer = (id: string, other: Listed): void => {
    const best = decided.get(id);
    const isBetter =
      best?.verdict === other.verdict
        ? (other.proposal.serial - best!.proposal.serial ||
            other.proposal.revision.localeCompare(best!.proposal.revision)) > 0
        : !best || other.verdict === "accepted";
    if (isBetter) decided.set(id, other);
  };
  for (const [key, value] of Object.entries(decisions)) {
    const [verdict, id = "", revision = ""] = key.split(" ");
    const { by, time, proposal: seen } = isObject(value) ? value : ({} as Attributes);
    const proposal = decode(seen);
    // Only the page can say that a suggestion is accepted.
    const isValid = verdict === "rejected" || (verdict === "accepted" && revisions.get(id)?.has(revision));
    if (isValid && proposal?.revision === revision && typeof by === "string" && isTime(time))
      offer(id, { proposal, verdict: verdict as Verdict, decision: { by, time } });
  }

  const listed = new Map<string, Listed>();
  const visit = (id: string, remainder?: Value): void => {
    if (listed.has(id) || !isSuggestionId(id) || isRemoved(decisions, id)) return;
    const current = decode(Object.hasOwn(proposals, id) ? proposals[id] : remainder);
    if (current && revisions.get(id)?.has(current.revision)) offer(id, { proposal: current, verdict: "accepted" });
    const best = decided.get(id);
    const proposal = best?.proposal ?? current;
    if (!proposal) return;
    if (revisions.has(id) && best?.verdict !== "accepted")
      return void listed.set(id, { proposal, verdict: "accepted", isUnknownRevision: true });
    listed.set(id, best ?? { proposal });
    if (!best || !current || current.serial <= proposal.serial || current.revision === proposal.revision) return;
    visit(`${id}+`, best.verdict === "accepted" ? remainderAfter(id, proposal, current) : current.value);
  };
  // A remainder must come after the suggestion from which it is derived.
  for (const id of [...Object.keys(proposals), ...decided.keys()].sort((a, b) => a.length - b.length)) visit(id);
  return listed;
}
