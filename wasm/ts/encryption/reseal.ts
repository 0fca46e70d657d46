/** Reseals a document, or all documents of a workspace. */
import { DocumentFace } from "../document.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { guardedAsync } from "../load.js";
import { openCompanion } from "../suggestions/companion.js";
import type { Doc } from "../types.js";
import { internals } from "../workspace/internals.js";
import { forEachLimited } from "../workspace/scheduling.js";
import type { Publisher } from "../workspace/publisher.js";
import type { Workspace } from "../workspace/types.js";

const CONCURRENT_RESEALS = 8;
const LISTING_POLL_MS = 100;

/** Options of {@link reseal}. */
export interface ResealOptions {
  /** Called after each document of a workspace. `done` counts those that were resealed. */
  readonly onProgress?: (progress: { readonly done: number; readonly total: number }) => void;
}

/**
 * Uploads the whole document under the vault's first key, so that the relay can drop the records under older keys. It is not an edit.
 * If this device has all of the relay's changes, the vault need not be able to read the relay's copy. The document's suggestions are
 * resealed too, unless the token may not read them.
 *
 * Resolves when a relay has stored it, and stays pending while offline. Rejects with the document's refusal, `CLOSED`, `NO_RELAY`,
 * or `INVALID_ARGUMENT` for a plain document or workspace.
 *
 * For a workspace it waits for the relay's listing and reseals every document, including the deleted and discarded ones. It continues
 * after a failure, and then rejects with the first error, whose message names the document.
 */
export async function reseal<S, P, T>(target: Doc<S, P> | Workspace<S, T>, options: ResealOptions = {}): Promise<void> {
  const workspace = internals.get(target);
  if (workspace?.isEncrypted) return resealWorkspace(target as Workspace<S, T>, workspace.publisher, options);
  const session = target instanceof DocumentFace ? DocumentFace.sessionOf(target) : undefined;
  if (!session?.isEncrypted)
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "reseal needs an encrypted document or workspace; pass one that was opened with { vault }",
    );
  if (!session.closed && target.status.state === "local")
    throw new DriftwoodError("NO_RELAY", "this document was opened without a relay");
  await guardedAsync(() => session.demand((raw) => raw.reseal()));
  await resealCompanion(target as unknown as DocumentFace);
}

/** Most documents have no companion, and a token then needs no grant for one. */
async function resealCompanion(doc: DocumentFace): Promise<void> {
  const companion = await openCompanion(doc).catch((error: unknown) => {
    if (!["FORBIDDEN", "LIMIT_NAME"].includes(asDriftwoodError(error).code)) throw error;
  });
  if (companion === undefined) return;
  try {
    await companion.synced();
    // The empty version is one zero byte.
    if (companion.version().length > 1)
      await guardedAsync(() => DocumentFace.sessionOf(companion as DocumentFace).demand((raw) => raw.reseal()));
  } catch (error) {
    if (companion.status.access !== "none") throw error;
  } finally {
    await companion.close();
  }
}

/** Includes the documents that appear meanwhile, because their writer may still have had the old key. */
async function resealWorkspace<S, T>(
  workspace: Workspace<S, T>,
  publisher: Publisher,
  { onProgress }: ResealOptions,
): Promise<void> {
  const [seen, errors] = [new Set<string>(), [] as DriftwoodError[]];
  let done = 0;
  for (;;) {
    await waitForListing(publisher);
    const { live, deleted } = publisher.catalog;
    const names = [...live, ...deleted].filter((name) => !seen.has(name));
    if (names.length === 0) break;
    for (const name of names) seen.add(name);
    await forEachLimited(names, CONCURRENT_RESEALS, async (name) => {
      try {
        const doc = await workspace.open(name);
        await reseal(doc).finally(() => doc.close());
        done += 1;
      } catch (cause) {
        const { code, message } = asDriftwoodError(cause);
        errors.push(new DriftwoodError(code, `cannot reseal "${name}": ${message}`, { cause }));
      }
      onProgress?.({ done, total: seen.size });
    });
    if (errors[0] !== undefined) throw errors[0];
  }
}

/** Downloads every document, and rejects if the keys fail for one. An outdated list must not displace a newer key from the app's storage. */
export async function checkKeys<S, T>(workspace: Workspace<S, T>, publisher: Publisher): Promise<void> {
  await waitForListing(publisher);
  const { live, deleted } = publisher.catalog;
  await forEachLimited([...live, ...deleted], CONCURRENT_RESEALS, async (name) => {
    try {
      const doc = await workspace.open(name);
      await doc.synced().finally(() => doc.close());
    } catch (cause) {
      const { code, message } = asDriftwoodError(cause);
      if (isKeyError(code)) throw new DriftwoodError(code, `cannot rotate because of "${name}": ${message}`, { cause });
    }
  });
}

const isKeyError = (code: string): boolean => code === "KEY_MISSING" || code === "DECRYPTION_FAILED";

async function waitForListing(publisher: Publisher): Promise<void> {
  // No event tells of an unchanged listing, and `synced()` rejects as soon as one document fails.
  while (!isListed(publisher)) await new Promise((resolve) => setTimeout(resolve, LISTING_POLL_MS));
  publisher.publish();
}

/** Throws if no listing can arrive. A document that cannot be decrypted does not prevent one. */
function isListed(publisher: Publisher): boolean {
  publisher.checkOpen();
  const { state, refusal, listed } = publisher.raw.status();
  if (state === "local") throw new DriftwoodError("NO_RELAY", "this workspace was opened without a relay");
  if (refusal && !isKeyError(refusal.code)) throw new DriftwoodError(refusal.code, refusal.message);
  return listed;
}
