/** `driftwood-sync/history/react`: hooks for a document's shared history. */
import { useCallback, useEffect, useMemo, useState } from "react";

import { asDriftwoodError, type DriftwoodError } from "./error.js";
import { blameText } from "./history/blame.js";
import { historyOf } from "./history/client.js";
import type { AuthorRange, ListOptions, PastDoc, Version, VersionChange } from "./history/types.js";
import type { TextNode } from "./text.js";
import type { Doc, DocText } from "./types.js";

/** The pause in editing after which {@link useBlame} asks for the authors again. */
const BLAME_PAUSE_MS = 1_000;

/** The state of a request. One that failed for lack of a connection is repeated when the document reconnects. */
export interface HistoryResult<T> {
  /** The result. It stays during a reload, and is `undefined` after a failure or a change of the hook's arguments. */
  readonly data: T | undefined;
  readonly error: DriftwoodError | undefined;
  readonly loading: boolean;
  /** Repeats the request. */
  readonly reload: () => void;
}

/**
 * The versions of a document, newest first. Listing ends the current version on the relay, so the list does not follow edits;
 * call `reload` after naming or restoring. When only `limit` changes, the previous list stays until the next one arrives.
 */
export function useVersions<S, P>(
  doc: Doc<S, P>,
  { limit, before }: Omit<ListOptions, "signal"> = {},
): HistoryResult<readonly Version[]> {
  const request = useCallback(
    (signal: AbortSignal) => historyOf(doc).list({ limit, before, signal }),
    [doc, limit, before],
  );
  return useRequest(
    doc,
    request,
    useMemo(() => ({}), [doc, before]),
  );
}

/** A version as a read-only document. Without an ID, nothing is requested. */
export function useVersion<S, P>(doc: Doc<S, P>, id: string | undefined): HistoryResult<PastDoc<S>> {
  const request = useMemo(
    () => (id === undefined ? undefined : (signal: AbortSignal) => historyOf(doc).read(id, { signal })),
    [doc, id],
  );
  return useRequest(doc, request) as HistoryResult<unknown> as HistoryResult<PastDoc<S>>;
}

/** The changes between two versions. Without `from`, they start at an empty document. Without `to`, nothing is requested. */
export function useDiff<S, P>(
  doc: Doc<S, P>,
  from: string | undefined,
  to: string | undefined,
): HistoryResult<readonly VersionChange[]> {
  const request = useMemo(
    () => (to === undefined ? undefined : (signal: AbortSignal) => historyOf(doc).diff(from, to, { signal })),
    [doc, from, to],
  );
  return useRequest(doc, request);
}

/**
 * The authors of a text of the document, or of one of its versions. The offsets follow edits at once, and the authors of new text
 * arrive after a pause in editing. Without a text, nothing is requested.
 */
export function useBlame<S, P>(doc: Doc<S, P>, text: DocText | undefined): HistoryResult<readonly AuthorRange[]> {
  const request = useMemo(() => text && ((signal: AbortSignal) => historyOf(doc).authors(text, signal)), [doc, text]);
  const { data: authors, error, loading, reload } = useRequest(doc, request);
  const [revision, setRevision] = useState(0);
  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const unsubscribe = text?.subscribe(() => {
      setRevision((count) => count + 1);
      clearTimeout(timer);
      timer = setTimeout(reload, BLAME_PAUSE_MS);
    });
    return () => {
      unsubscribe?.();
      clearTimeout(timer);
    };
  }, [text, reload]);
  const data = useMemo(() => authors && blameText(text as TextNode, authors), [text, authors, revision]);
  return { data, error, loading, reload };
}

type Request<T> = (signal: AbortSignal) => Promise<T>;

interface Outcome<T> {
  readonly request: Request<T>;
  readonly attempt: number;
  readonly subject: unknown;
  readonly data?: T;
  readonly error?: DriftwoodError;
}

/** Runs `request` whenever it changes, and aborts the previous one. A result is displayed for as long as `subject` stays the same. */
function useRequest<T>(
  doc: Pick<Doc<unknown>, "on" | "status">,
  request: Request<T> | undefined,
  subject: unknown = request,
): HistoryResult<T> {
  const [attempt, setAttempt] = useState(0);
  const [outcome, setOutcome] = useState<Outcome<T>>();
  const reload = useCallback(() => setAttempt((count) => count + 1), []);
  useEffect(() => {
    if (request === undefined) return;
    const controller = new AbortController();
    const settle = (result: Pick<Outcome<T>, "data" | "error">): void => {
      if (!controller.signal.aborted) setOutcome({ request, attempt, subject, ...result });
    };
    request(controller.signal).then(
      (data) => settle({ data }),
      (error: unknown) => settle({ error: asDriftwoodError(error) }),
    );
    return () => controller.abort();
  }, [request, attempt, subject]);

  const current = outcome?.subject === subject ? outcome : undefined;
  const error = current?.error;
  useEffect(() => {
    if (error === undefined) return;
    let wasOnline = doc.status.state === "online";
    // The connection may have returned between the failure and this effect.
    if (wasOnline && error.code === "OFFLINE") reload();
    return doc.on("status", ({ state }) => {
      if (state === "online" && !wasOnline) reload();
      wasOnline = state === "online";
    });
  }, [doc, error, reload]);
  return {
    data: current?.data,
    error,
    loading: request !== undefined && (current?.request !== request || current.attempt !== attempt),
    reload,
  };
}
