/**
 * Makes an edit on a copy of the document, and merges it whole.
 *
 * The edit's replica ID is a tag and a hash of its operations. Processes that make the same edit therefore write the same dots, and the
 * edit takes effect once. An edit runs twice, first to find that hash, so it must be deterministic.
 */
import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex } from "@noble/hashes/utils.js";

import type { RawDocument } from "../core.js";
import { decodeVersion } from "../inspector/version.js";
import type { Session } from "../session.js";
import { keyedHash } from "../keyed-hash.js";

/** The high half of every import's replica ID: "yjs1" in ASCII. */
const TAG = 0x796a7331;
const PREFIX = TAG.toString(16);

export type Edit<T> = (draft: Session, replica: string) => T;

export interface Draft<T> {
  readonly result: T;
  /** Makes the edit in the document, which must not have changed since. Returns its replica ID. */
  apply(): string;
}

const replicaOf = (low: number): string => PREFIX + low.toString(16).padStart(8, "0");

export const isImport = (replica: string): boolean => replica.startsWith(PREFIX);

/** The replica IDs of all imports. They outlast the document's content. */
export const importsIn = (session: Session): string[] =>
  [...decodeVersion(session.ask((raw) => raw.version())).keys()].filter(isImport);

export function draft<T>(session: Session, edit: Edit<T>): Draft<T> {
  const [operations, result] = runApart(
    session,
    (copy) => edit(copy, replicaOf(0)),
    (raw, fill) => raw.previewDraft(TAG, 0, fill),
  );
  const apply = (): string => {
    session.guard?.beginWrite();
    const hash = session.isEncrypted
      ? keyedHash(session, "import", bytesToHex(sha256(operations)))
      : sha256(operations);
    let low = new DataView(hash.buffer, hash.byteOffset).getUint32(0);
    // After a restore has undone an import, the same edit needs other dots.
    for (const used = new Set(importsIn(session)); low === 0 || used.has(replicaOf(low));) low = (low + 1) >>> 0;
    const [changes] = runApart(
      session,
      (copy) => edit(copy, replicaOf(low)),
      (raw, fill) => raw.applyDraft(TAG, low, fill),
    );
    session.take("local", changes);
    session.settle();
    return replicaOf(low);
  };
  return { result, apply };
}

function runApart<T, R>(
  session: Session,
  edit: (copy: Session) => T,
  call: (raw: RawDocument, fill: () => void) => R,
): [R, T] {
  let result!: T;
  const errors: unknown[] = [];
  const fill = (): void =>
    session.apart((copy) => {
      try {
        result = edit(copy);
      } catch (error) {
        errors.push(error);
        throw error;
      }
    });
  try {
    return [session.demand((raw) => call(raw, fill)), result];
  } catch (error) {
    // The module passes on only the message of the edit's error.
    throw errors[0] ?? error;
  }
}
