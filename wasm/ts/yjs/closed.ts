/** Decides whether a document still takes imports. */
import { decodeVersion } from "../inspector/version.js";
import type { Session } from "../session.js";
import { isImport } from "./draft.js";
import type { Ledger } from "./ledger.js";

/** The reserved replica IDs of sync/src/base/deletion.rs. */
const [MARKER_PREFIX, COUNTED] = ["de1e7e", "de1e7f0000000001"];

export function isClosed(session: Session, { records }: Ledger): boolean {
  const version = decodeVersion(session.ask((raw) => raw.version()));
  const replicas = [...version.keys()];
  // A discard or expiry leaves two markers that differ in their lowest bit, or an even count.
  const hasMarkers = replicas.some(
    (replica) => replica.startsWith(MARKER_PREFIX) && version.has((BigInt(`0x${replica}`) ^ 1n).toString(16)),
  );
  if (hasMarkers || (version.get(COUNTED) ?? 1) % 2 === 0) return true;
  // The record of a late import survives a concurrent removal of the others, but does not list what they had received.
  const hasFirstRecord = [...records.values()].some(({ generation }) => generation === 0);
  return !hasFirstRecord && replicas.some(isImport);
}
