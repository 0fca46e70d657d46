/** What the version vector says about a document: whether it still takes imports, and whether a user has edited it. */
import { decodeVersion } from "../inspector/version.js";
import { seedIdentity } from "../keyed-hash.js";
import type { Session } from "../session.js";
import { isImport } from "./draft.js";
import type { Ledger } from "./ledger.js";
import { rootsOf } from "./target.js";

/** The reserved replica IDs of crates/sync/src/base/deletion.rs. */
const [MARKER_PREFIX, RESTORE_PREFIX, COUNTED] = ["de1e7e", "de1e7f", "de1e7f0000000001"];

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

export const emptyRootSeed = (name: string, kind: string): string => `yjs:${kind}:${name}`;

/** Whether only imports have written to the document. Moving it to the trash and back is no edit. */
export function isUnedited(session: Session): boolean {
  // Version 0.1.3 gives an encrypted document the plain names too.
  const names = [...rootsOf(session)].map(([name, { kind }]) => emptyRootSeed(name, kind));
  const seeds = names.flatMap((name) => [name, seedIdentity(session, name).name]).map(seedPrefix);
  const prefixes = [MARKER_PREFIX, RESTORE_PREFIX, ...seeds];
  return [...decodeVersion(session.ask((raw) => raw.version())).keys()].every(
    (replica) => isImport(replica) || prefixes.some((prefix) => replica.startsWith(prefix)),
  );
}

/** The high half of a seed's replica ID, as crdt/src/doc/seed.rs derives it from the name. */
function seedPrefix(name: string): string {
  const wrap = (value: bigint): bigint => BigInt.asUintN(64, value);
  let hash = new TextEncoder()
    .encode(name)
    .reduce((sum, byte) => wrap((sum ^ BigInt(byte)) * 0x100000001b3n), 0xcbf29ce484222325n);
  hash = wrap(hash + 0x9e3779b97f4a7c15n);
  hash = wrap((hash ^ (hash >> 30n)) * 0xbf58476d1ce4e5b9n);
  hash = wrap((hash ^ (hash >> 27n)) * 0x94d049bb133111ebn);
  return ((hash ^ (hash >> 31n)) >> 32n).toString(16).padStart(8, "0");
}
