import { checkedFunction } from "./check.js";
import type { Doc, Unsubscribe } from "./types.js";

/**
 * How what was written here stands: `"saved"` by a relay, or on this device where the document was opened without one; `"saving"`, on
 * the way there; `"offline"` and `"refused"` as `Status` has them. A refused attachment is `"refused"` too.
 */
export type SavingState = "saved" | "saving" | "offline" | "refused";

/** Writes that follow each other so closely are one matter: what says "saved" between two keystrokes flickers. */
const PAUSE_MS = 500;

/**
 * Tells `fn` how what was written here stands, now and whenever that changes: for the badge that says "saved". What others write does not
 * count, nor does what came by `import`. While somebody types it stays at "saving": "saved" comes half a second after the last key or later.
 *
 * ```js
 * const off = onSaving(doc, (state) => { badge.textContent = { saved: "Saved", saving: "Saving…" }[state] ?? "Offline"; });
 * ```
 */
export function onSaving(doc: Pick<Doc, "on" | "saved" | "status">, fn: (state: SavingState) => void): Unsubscribe {
  checkedFunction(fn);
  const level = doc.status.state === "local" ? "local" : "relay";
  let [written, isSaving, isOver, wasRejected] = [0, false, false, false];
  let told: SavingState | undefined;
  let unsavedWhenFull = Infinity;
  // Unlike `saved`, `unsaved` leaves out the changes that came from a relay.
  const isOwnWorkSaved = () => doc.status.unsaved === 0;
  const look = () => {
    const { state, upload, refusal, unsaved } = doc.status;
    // Each edit ends a refusal for lack of room until the relay repeats it. Only an acknowledgement shows that there is room.
    if (refusal !== undefined) unsavedWhenFull = /^(QUOTA_|LIMIT_DOCUMENT_SIZE)/.test(refusal.code) && unsaved > 0 ? unsaved : Infinity;
    else if (unsaved < unsavedWhenFull) unsavedWhenFull = Infinity;
    // A refused attachment was accepted or discarded since.
    if (wasRejected && isOwnWorkSaved()) isSaving = wasRejected = false;
    const now = state === "offline" || state === "refused" ? state : (wasRejected && upload) || unsaved >= unsavedWhenFull ? "refused" : isSaving || upload ? "saving" : "saved";
    if (isOver || now === told) return;
    told = now;
    fn(now);
  };
  const follow = async () => {
    isSaving = true;
    look();
    for (let seen; seen !== written && !isOver;) {
      seen = written;
      await new Promise((resolve) => { setTimeout(resolve, PAUSE_MS); });
      // Where it cannot be, nothing is ever said to be saved.
      wasRejected = !isOwnWorkSaved() && await doc.saved(level, { rejectOnRefusal: false }).then(() => false, () => true);
      if (wasRejected) return look();
    }
    isSaving = false;
    look();
  };
  const ends = [
    doc.on("status", look),
    doc.on("delta", () => {
      written += 1;
      if (!isSaving) follow().catch(unlessCrashed);
    }),
  ];
  if (isOwnWorkSaved()) look();
  else follow().catch(unlessCrashed);
  return () => {
    isOver = true;
    for (const end of ends) end();
  };
}

/** The document reports a crash of the module itself, and the state stays "saving". */
function unlessCrashed(error: unknown): void {
  if ((error as { code?: unknown } | undefined)?.code !== "PANIC") throw error;
}
