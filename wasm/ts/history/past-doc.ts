/** A version as a read-only document. */
import { type Handle, openWith, type RawDocument, type Sink } from "../core.js";
import { DriftwoodError } from "../error.js";
import { isHiddenRoot } from "../hidden-roots.js";
import { guarded, guardedAsync } from "../load.js";
import { KINDS } from "../node.js";
import { Session } from "../session.js";
import { put } from "../snapshot.js";
import type { Doc, DocSnapshot, Value } from "../types.js";
import type { PastDoc } from "./types.js";

const NO_EVENTS: Sink = { tell: () => undefined, changed: () => undefined, listens: () => 0 };

/** Every write of a container goes through one of these two methods. */
export class PastSession extends Session {
  /** The session of the document that this is a version of. */
  present: Session | undefined;

  override demand(): never {
    throw new DriftwoodError(
      "READ_ONLY",
      "a past version cannot be edited; restore it, or copy its content into the document",
    );
  }

  override replace(): never {
    return this.demand();
  }
}

/** Keeps the decoded documents apart from all other documents and tabs. */
let namespace: string | undefined;
/** Versions are decoded one at a time under one name, because the module keeps a record for each name that it has opened. */
let queue: Promise<unknown> = Promise.resolve();

/** The module's document is closed at once. It stays readable, and the garbage collector frees it. */
async function decode(state: Uint8Array): Promise<RawDocument> {
  namespace ??= `history ${crypto.getRandomValues(new Uint32Array(4)).join()}`;
  const raw = await guardedAsync(() => openWith("version", { namespace, relays: [], memory: true }, NO_EVENTS));
  try {
    guarded((bytes) => raw.importChanges(bytes), state);
  } finally {
    const upload = await guardedAsync(() => raw.close());
    await upload?.[0];
  }
  return raw;
}

/** Decodes a version of `doc`, whose session is `present`. */
export async function decodeVersion(state: Uint8Array, doc: Doc, present: Session): Promise<PastDoc> {
  const decoding = queue.then(() => decode(state));
  queue = decoding.then(
    () => undefined,
    () => undefined,
  );
  const raw = await decoding;
  const session = new PastSession(
    raw,
    () => undefined,
    () => [],
    { size: 0, came: 0 },
  );
  session.present = present;
  let snapshot: DocSnapshot | undefined;
  const containers = Object.fromEntries(
    KINDS.map((kind) => [kind, (name: string, ...extra: unknown[]) => session.root(name, kind, extra)]),
  );
  const rest: Pick<PastDoc, "name" | "toJSON" | "attachment"> = {
    name: doc.name,
    toJSON: () => (snapshot ??= snapshotOf(session)),
    attachment: (ref, options) => doc.attachment(ref, options),
  };
  return Object.freeze({ ...containers, ...rest }) as PastDoc;
}

function snapshotOf(session: Session): DocSnapshot {
  const snapshot: Record<string, Value> = {};
  const roots = session.ask((raw) => raw.roots());
  for (let i = 0; i < roots.length; i += 2)
    if (!isHiddenRoot(roots[i]))
      put(snapshot, roots[i] as string, session.node(roots[i + 1] as Handle).toJSON() as Value);
  return Object.freeze(snapshot);
}
