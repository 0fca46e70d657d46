import { memo, useMemo } from "react";
import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import { useSnapshot } from "driftwood-sync/react";
import { plainText } from "../content";
import { markWords } from "./word-diff";

/** The words that restoring a version of the journal would add and remove. */
export const JournalPreview = memo(function JournalPreview({
  doc,
  version,
}: {
  doc: Doc;
  version: Uint8Array;
}): ReactNode {
  const current = plainText(useSnapshot(doc));
  const past = useMemo(() => textAt(doc, version), [doc, version]);
  if (past === null) return <p className="legend">This version is no longer in the history.</p>;
  const marked = markWords(current, past);
  return (
    <>
      <p className="legend">
        {current === past ? (
          "The text is the same as now."
        ) : marked ? (
          <>
            A restore <ins>adds</ins> and <del>removes</del> the marked text.
          </>
        ) : (
          "Too much differs to mark it."
        )}{" "}
        Formatting is not shown.
      </p>
      <p className="comparison">{marked ?? past}</p>
    </>
  );
});

function textAt(doc: Doc, version: Uint8Array): string | null {
  try {
    return plainText(doc.journal.at(version));
  } catch {
    return null;
  }
}
