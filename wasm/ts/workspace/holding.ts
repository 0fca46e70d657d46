/** Checks the options that say what a device holds of a workspace. */
import { attachmentHooks } from "../attachment-hooks.js";
import { checkedCount, checkedFlag } from "../check.js";
import { DriftwoodError } from "../error.js";
import { isReserved } from "../reserved-names.js";
import type { Choice } from "./rows.js";
import type { WorkspaceOptions } from "./types.js";

const CACHE_BYTES = 50_000_000;

export interface Holding {
  readonly keep: "all" | "opened" | Choice;
  readonly keepAttachments: boolean | Choice;
  /** Without it, nothing is evicted. */
  readonly cacheBytes: number | undefined;
}

export function checkedHolding(prefix: string, options: WorkspaceOptions<never, unknown>): Holding {
  const { keep = "all", keepAttachments = false, summarize } = options;
  const [hasRows, choosesFiles] = [typeof keep === "function", typeof keepAttachments === "function"];
  const { cacheBytes = hasRows ? CACHE_BYTES : Infinity } = options;
  if (!hasRows && keep !== "all" && keep !== "opened")
    throw new DriftwoodError("INVALID_ARGUMENT", 'keep must be "all", "opened" or a function');
  if (!choosesFiles) checkedFlag(keepAttachments, "keepAttachments");
  if (cacheBytes !== Infinity) checkedCount(cacheBytes, "cacheBytes");
  if ((hasRows || choosesFiles) && summarize === undefined)
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "a keep or keepAttachments function gets summaries, so pass summarize too",
    );
  if (cacheBytes !== Infinity && keep === "all")
    throw new DriftwoodError("INVALID_ARGUMENT", 'cacheBytes needs a keep function or keep: "opened"');
  if (hasRows && isReserved(prefix)) {
    throw new DriftwoodError(
      "FIELDS_UNAVAILABLE",
      'a relay cannot list the fields of encrypted documents, so use keep: "all" or "opened"',
    );
  }
  if (keepAttachments !== false && attachmentHooks.forWorkspace === undefined) {
    throw new DriftwoodError(
      "ATTACHMENTS_NOT_IMPORTED",
      'to use keepAttachments, add: import "driftwood-sync/attachments"',
    );
  }
  return { keep, keepAttachments, cacheBytes: cacheBytes === Infinity ? undefined : cacheBytes };
}
