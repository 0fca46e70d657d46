/** `workspace.update()`: edits many documents, of which only a few are in memory at a time. */
import { checkedFunction, checkOptions } from "../check.js";
import { DocumentFace } from "../document.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import type { Doc } from "../types.js";
import { forEachInGroups, nextTask, SLICE_MS } from "./scheduling.js";
import type { UpdateOptions, UpdateResult } from "./types.js";

/** The most documents that one call has open. They form two groups, so that the page edits one while the database serves the other. */
const OPEN_DOCUMENTS_MAX = 64;

/** What an update needs from its workspace. */
export interface UpdateHost {
  /** Opens a document with its content, or rejects if it cannot be edited. Once `aborted` resolves, it no longer waits for the content. */
  open(name: string, aborted: Promise<unknown>): Promise<Doc>;
  /** Closes a document, and waits until it is stored even if the app still has it open. */
  close(document: Doc): Promise<void>;
  /** Runs an edit of more documents than are open at a time. */
  inBulk(edit: () => Promise<void>): Promise<void>;
  /** Emits the workspace's `error` event, or logs the error if that has no listener. */
  report(error: DriftwoodError): void;
}

export async function update(
  host: UpdateHost,
  names: Iterable<string>,
  edit: (document: Doc, name: string) => unknown,
  options?: UpdateOptions,
): Promise<UpdateResult> {
  if (typeof names !== "object" || typeof names?.[Symbol.iterator] !== "function") {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "workspace.update takes an array or another iterable of document names",
    );
  }
  checkedFunction(edit, "the edit callback");
  checkOptions("workspace.update", options, ["onProgress", "signal"]);
  const { onProgress, signal } = options ?? {};
  if (onProgress !== undefined) checkedFunction(onProgress, "onProgress");

  const [all, errors] = [[...new Set(names)], new Map<string, Error>()];
  const unstored = new Set<string>();
  let [done, busyMs, hasReported] = [0, 0, false];
  let nextSlice: Promise<void> | undefined;
  const checkSignal = (): void => {
    if (signal?.aborted)
      throw new DriftwoodError("ABORTED", "the update was aborted before it reached this document", {
        cause: signal.reason,
      });
  };
  let onAbort = (): void => undefined;
  const aborted = new Promise<void>((resolve) => {
    onAbort = resolve;
  });
  signal?.addEventListener?.("abort", onAbort);
  const updateOne = async (name: string): Promise<void> => {
    checkSignal();
    const document = await host.open(name, aborted);
    const session = DocumentFace.sessionOf(document as DocumentFace);
    let isEdited = false;
    try {
      // Many documents open in the same task, so slow callbacks would add up to one long task.
      while (busyMs > SLICE_MS) await nextSlice;
      nextSlice ??= nextTask().then(() => {
        [busyMs, nextSlice] = [0, undefined];
      });
      checkSignal();
      const startMs = performance.now();
      // A schema checks a transaction as a whole. Without one, it refuses only the invalid write and keeps those before it.
      const result = session.guard?.hasSchema ? edit(document, name) : document.transact(() => edit(document, name));
      busyMs += performance.now() - startMs;
      await result;
      isEdited = true;
    } finally {
      await host.close(document).catch((error: unknown) => {
        if (isEdited) unstored.add(name);
        throw error;
      });
    }
    if (session.isDestroyed)
      throw new DriftwoodError("DESTROYED", `"${name}" was removed from this device during its edit`);
  };
  const updateAll = (): Promise<void> =>
    forEachInGroups(all, OPEN_DOCUMENTS_MAX, OPEN_DOCUMENTS_MAX / 2, async (name) => {
      await updateOne(name).catch((error: unknown) =>
        errors.set(name, error instanceof Error ? error : asDriftwoodError(error)),
      );
      if (signal?.aborted && errors.has(name)) return;
      done += 1;
      try {
        onProgress?.({ done, total: all.length });
      } catch (cause) {
        if (!hasReported)
          host.report(
            new DriftwoodError("PROGRESS_FAILED", `onProgress failed, and the update continues: ${String(cause)}`, {
              cause,
            }),
          );
        hasReported = true;
      }
    });
  await (all.length > OPEN_DOCUMENTS_MAX ? host.inBulk(updateAll) : updateAll());
  signal?.removeEventListener?.("abort", onAbort);
  return {
    updated: all.filter((name) => !errors.has(name)),
    failed: all
      .filter((name) => errors.has(name))
      .map((name) => ({
        name,
        error: errors.get(name) as Error,
        ...(unstored.has(name) && { edited: true as const }),
      })),
  };
}
