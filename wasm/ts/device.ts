/** `list`, `unsent`, `refused`, `destroy` and `wipe`. They are documented in the package's entry. */
import { attachmentHooks } from "./attachment-hooks.js";
import { checkedCharacters, checkedFlag, checkedNamespace, checkOptions } from "./check.js";
import {
  destroyStored,
  listSetAside,
  listStored,
  listUnsent,
  retainClient,
  type Setup,
  uploadUnsent,
  wipeStored,
} from "./core.js";
import { asDriftwoodError, DriftwoodError, UnsentError } from "./error.js";
import { guarded, guardedAsync, load, type Locate } from "./load.js";
import { firstLogin, fixedLogin, parseToken, requestLogin, verification } from "./login.js";
import { afterRemovals, OPTIONS, relayAddresses, whileRemoving } from "./open.js";
import { listRefused, type Refused, type WithClient } from "./refused.js";
import { companionOf, isRemovedWith } from "./reserved-names.js";
import { isInAdapter, storageSetup } from "./storage/setup.js";
import type { RemovalOptions, StorageOptions } from "./types.js";
import { newScope } from "./workerd.js";

const REMOVAL_OPTIONS = [...OPTIONS, "discardUnsent"];
/** How long a removal waits for uploads. It polls, because no event tells of the acknowledgements that other tabs receive. */
const UPLOAD_WAIT_MS = 5_000;
const POLL_MIN_MS = 20;
const POLL_MAX_MS = 250;

/** The options of `open` are accepted too, so that an app can pass one object everywhere. */
function checked(caller: string, options: RemovalOptions | undefined, names = OPTIONS): RemovalOptions {
  checkOptions(caller, options, names);
  const namespace = checkedNamespace(options?.namespace);
  // The call would find nothing, and report success.
  if (options?.storage == null && !("indexedDB" in globalThis) && isInAdapter(namespace)) {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      `this process keeps the namespace in a storage adapter; pass that storage to ${caller}, or storage: "memory"`,
    );
  }
  return options ?? {};
}

/** `list` is also used as a callback, as in `promise.then(list)`. It ignores an argument that cannot be meant as options. */
function isOptions(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null;
  return isPlain || ["namespace", "token", "storage", "wasm"].some((name) => name in value);
}

function locationOf({ namespace, storage }: StorageOptions): Setup {
  return { namespace, ...storageSetup(storage) };
}

async function prepare(locate: Locate, options: StorageOptions): Promise<Setup> {
  const { namespace, token, wasm } = options;
  await load(locate, wasm);
  if (token === undefined || namespace !== undefined) return locationOf(options);
  const login = typeof token === "function" ? await requestLogin(token) : parseToken(token);
  const setup = { ...locationOf(options), login };
  await verification.verify?.({ ...setup, relays: relayAddresses(options.relay) }, () => load(locate, wasm));
  return setup;
}

function sorted(names: readonly string[]): string[] {
  return [...new Set(names)].sort();
}

export async function listAt(locate: Locate, options?: StorageOptions): Promise<string[]> {
  const setup = await prepare(locate, checked("list", isOptions(options) ? options : undefined));
  return sorted(await guardedAsync(() => listStored(setup)));
}

async function unsentOf(setup: Setup, ofAllUsers: boolean): Promise<string[]> {
  // The module is asked last, so that its answer includes the latest edits.
  const inMemory = (await attachmentHooks.unsent?.(setup)) ?? [];
  return sorted([...inMemory, ...(await guardedAsync(() => listUnsent(setup, ofAllUsers)))]);
}

export async function unsentAt(locate: Locate, options?: StorageOptions): Promise<string[]> {
  return unsentOf(await prepare(locate, checked("unsent", options)), false);
}

export async function refusedAt(locate: Locate, given?: StorageOptions): Promise<Refused[]> {
  const options = checked("refused", given);
  const { namespace, token, wasm } = options;
  const [location, relays] = [locationOf(options), relayAddresses(options.relay)];
  // An entry can outlive the client that has listed it, so each call selects one as `open` does.
  const withClient: WithClient = async (call) => {
    const loading = load(locate, wasm);
    const [login] = await Promise.all([
      typeof token === "function" ? firstLogin(token, namespace, loading) : fixedLogin(token),
      loading,
    ]);
    const verifiesLogins = verification.verify !== undefined;
    const setup = { ...location, ...login, relays, scope: newScope(relays), verifiesLogins };
    await verification.verify?.(setup, () => loading);
    await afterRemovals(setup);
    const client = await retainClient(setup);
    try {
      return await call(client);
    } finally {
      client.release();
    }
  };
  return listRefused(withClient);
}

function unsentError(names: string[], isRefused = false): UnsentError {
  const what = names.length > 1 ? `"${names[0]}" and ${names.length - 1} more have` : `"${names[0]}" has`;
  const [work, remedy] = isRefused
    ? ["work that a relay has refused", "retry or drop the entries of refused()"]
    : ["changes that no relay has acknowledged", "sync first"];
  return new UnsentError(`${what} ${work}, so nothing was deleted; ${remedy}, or pass { discardUnsent: true }`, names);
}

/** Waits briefly for the upload of one document, or of all users' documents, and rejects if anything remains unsent or was set aside. */
async function checkSent(setup: Setup, name: string | undefined): Promise<void> {
  const deadlineMs = performance.now() + UPLOAD_WAIT_MS;
  const isRemoved = (other: string): boolean => isRemovedWith(name, other);
  for (let pauseMs = POLL_MIN_MS; ; pauseMs = Math.min(2 * pauseMs, POLL_MAX_MS)) {
    await attachmentHooks.finishCopies?.();
    const names = (await unsentOf(setup, name === undefined)).filter(isRemoved);
    if (
      performance.now() >= deadlineMs ||
      !names.some((other) => guarded(() => uploadUnsent(setup, other), undefined))
    ) {
      // These are read last, because an upload may have ended in a refusal.
      const setAside = (await guardedAsync(() => listSetAside(setup, name === undefined))).filter(isRemoved);
      if (names.length + setAside.length === 0) return;
      throw unsentError(sorted([...names, ...setAside]), names.length === 0);
    }
    await new Promise((resolve) => {
      setTimeout(resolve, pauseMs);
    });
  }
}

/** Runs a deletion, which refuses if another tab has stored an edit since {@link checkSent}. That edit gets one chance to upload. */
async function removeStored(setup: Setup, name: string | undefined, remove: () => Promise<string[]>): Promise<void> {
  if ((await guardedAsync(remove)).length === 0) return;
  await checkSent(setup, name);
  const names = await guardedAsync(remove);
  if (names.length > 0) throw unsentError(sorted(names));
}

const discardsUnsent = (options: RemovalOptions): boolean =>
  checkedFlag(options.discardUnsent ?? false, "discardUnsent");

export async function destroyAt(locate: Locate, name: string, given?: RemovalOptions): Promise<void> {
  checkedCharacters(name, "the document name");
  // `Set.forEach(destroy)` passes each name twice.
  const options = checked("destroy", given === name ? undefined : given, REMOVAL_OPTIONS);
  const prepared = discardsUnsent(options) ? undefined : prepare(locate, options);
  await whileRemoving(
    locationOf(options),
    name,
    prepared?.then((setup) => checkSent(setup, name)),
    async () => {
      const setup = await (prepared ?? prepare(locate, options));
      await attachmentHooks.finishCopies?.();
      await attachmentHooks.remove?.(setup, name);
      const remove = (one: string): Promise<void> =>
        removeStored(setup, one, () => destroyStored(one, setup, prepared !== undefined));
      await remove(name);
      await remove(companionOf(name)).catch(async (error: unknown) => {
        const { code } = asDriftwoodError(error);
        // A long name has no companion, and on a full disk even the removal of a missing one fails.
        if (code === "LIMIT_NAME") return;
        if (code !== "STORAGE_FULL" || (await guardedAsync(() => listStored(setup))).includes(companionOf(name)))
          throw error;
      });
    },
  );
}

export async function wipeAt(locate: Locate, given?: RemovalOptions): Promise<void> {
  const options = checked("wipe", given, REMOVAL_OPTIONS);
  const setup = locationOf(options);
  const check = discardsUnsent(options)
    ? undefined
    : load(locate, options.wasm).then(() => checkSent(setup, undefined));
  await whileRemoving(setup, undefined, check, async () => {
    await load(locate, options.wasm);
    await attachmentHooks.remove?.(setup);
    await removeStored(setup, undefined, () => wipeStored(setup, check !== undefined));
  });
}
