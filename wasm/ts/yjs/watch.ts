/** Reconciles concurrent imports as they arrive. */
import type { DocumentFace } from "../document.js";
import { asDriftwoodError } from "../error.js";
import { IMPORTS } from "../hidden-roots.js";
import type { Session } from "../session.js";
import { Clients } from "./ids.js";
import { Ledger } from "./ledger.js";
import { reconcile } from "./reconcile.js";

/** For each watched document, its own imports that no repair has touched, and whether the user has edited since. */
const watched = new WeakMap<DocumentFace, Map<string, boolean>>();

export const mayWrite = ({ status }: Session): boolean => status.current.access !== "read";

/** `replica` is the ID of the import that the document has just made, if any. */
export function watch(doc: DocumentFace, session: Session, replica: string | undefined): void {
  if (!watched.has(doc)) watched.set(doc, subscribe(doc, session));
  if (replica) watched.get(doc)!.set(replica, false);
}

function subscribe(doc: DocumentFace, session: Session): Map<string, boolean> {
  const own = new Map<string, boolean>();
  const warn = (message: string): void => doc.hear("warning", "IMPORT_DUPLICATE", message);
  doc.on("delta", () => own.forEach((_, replica) => own.set(replica, true)));
  doc.map(IMPORTS).subscribe((_, { origin }) => {
    if (session.closed || !mayWrite(session)) return;
    try {
      for (const replica of own.size > 0
        ? [...new Ledger(session, new Clients()).records.values()].flatMap(({ retired }) => [...retired.keys()])
        : []) {
        // The merged state does not show whether the user had deleted a character too.
        if (origin !== "local" && own.get(replica))
          warn(
            "another device removed this device's import as a duplicate; check that the edits since that import are in place",
          );
        own.delete(replica);
      }
      if (origin !== "local")
        for (const { path, message } of reconcile(session).problems) warn(`${JSON.stringify(path)}: ${message}`);
    } catch (error) {
      doc.report(asDriftwoodError(error));
    }
  });
  return own;
}
