/** The suggestions of each open page, and the tab's choice between editing and suggesting. */
import { useCallback, useEffect, useState, useSyncExternalStore } from "react";
import type { Doc } from "driftwood-sync";
import { suggestions } from "driftwood-sync/suggestions";
import type { Review, SuggestingMode } from "driftwood-sync/suggestions";
import { sessionStorageOrNull } from "../identity";
import type { Identity } from "../identity";
import type { PageStatusStore } from "../page-status";
import { schema } from "./schema";

/** A key in the tab's session storage. */
const MODE = "driftwood-mode";

const reviews = new WeakMap<Doc, Promise<Review | null>>();

/** A review closes with its page. It is null if the user has no right to the page's suggestions. */
function reviewOf(doc: Doc): Promise<Review | null> {
  if (!reviews.has(doc)) {
    const opening = suggestions(doc, doc.text("page"), schema).catch((error: { code?: string }) => {
      if (error.code !== "FORBIDDEN" && error.code !== "CLOSED") reportError(error);
      return null;
    });
    reviews.set(doc, opening);
  }
  return reviews.get(doc)!;
}

/** Makes the saved badge cover a page's suggestions, until the returned function is called. */
export function watchReview(doc: Doc, status: PageStatusStore): () => void {
  const watching = reviewOf(doc).then((review) => review && status.watch(review.companion));
  return () => void watching.then((stop) => stop?.());
}

/** The page's review, which signs with the user's current name. It is undefined until it is open. */
export function useReview(doc: Doc | null, { name }: Identity): Review | null | undefined {
  const [review, setReview] = useState<Review | null>();
  useEffect(() => {
    if (doc === null) return;
    void reviewOf(doc).then((opened) => {
      if (opened) opened.author = name;
      setReview(opened);
    });
  }, [doc, name]);
  return review;
}

/** A user who may only read the page always suggests. */
export function useMode(doc: Doc | null): {
  mode: SuggestingMode;
  mayWrite: boolean;
  choose: (mode: SuggestingMode) => void;
} {
  const [chosen, setChosen] = useState(() => sessionStorageOrNull()?.getItem(MODE));
  const subscribe = useCallback((fn: () => void) => doc?.on("status", fn) ?? (() => undefined), [doc]);
  const mayWrite = useSyncExternalStore(subscribe, () => doc?.status.access !== "read");
  const choose = (mode: SuggestingMode): void => {
    sessionStorageOrNull()?.setItem(MODE, mode);
    setChosen(mode);
  };
  return { mode: chosen === "suggest" || !mayWrite ? "suggest" : "edit", mayWrite, choose };
}
