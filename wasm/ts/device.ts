/** `list`, `unsent`, `destroy` and `wipe`. They are documented in the package's entry. */
import { attachmentHooks } from "./attachment-hooks.js";
import { checkedCharacters, checkedNamespace, checkOptions } from "./check.js";
import { destroyStored, listStored, listUnsent, type Setup, wipeStored } from "./core.js";
import { guardedAsync, load, type Locate } from "./load.js";
import { parseToken, requestLogin } from "./login.js";
import { OPTIONS, whileRemoving } from "./open.js";
import { storageSetup } from "./storage/setup.js";
import type { StorageOptions } from "./types.js";

/** The options of `open` are accepted too, so that an app can pass one object everywhere. */
function checked(caller: string, options: StorageOptions | undefined): StorageOptions {
  checkOptions(caller, options, OPTIONS);
  checkedNamespace(options?.namespace);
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
  return { ...locationOf(options), login: typeof token === "function" ? await requestLogin(token) : parseToken(token) };
}

function sorted(names: readonly string[]): string[] {
  return [...new Set(names)].sort();
}

export async function listAt(locate: Locate, options?: StorageOptions): Promise<string[]> {
  const setup = await prepare(locate, checked("list", isOptions(options) ? options : undefined));
  return sorted(await guardedAsync(() => listStored(setup)));
}

export async function unsentAt(locate: Locate, options?: StorageOptions): Promise<string[]> {
  const setup = await prepare(locate, checked("unsent", options));
  const [names, inMemory = []] = await Promise.all([
    guardedAsync(() => listUnsent(setup)),
    attachmentHooks.unsent?.(setup),
  ]);
  return sorted([...names, ...inMemory]);
}

export async function destroyAt(locate: Locate, name: string, given?: StorageOptions): Promise<void> {
  checkedCharacters(name, "the document name");
  // `Set.forEach(destroy)` passes each name twice.
  const options = checked("destroy", given === name ? undefined : given);
  await whileRemoving(locationOf(options), name, async () => {
    const setup = await prepare(locate, options);
    await attachmentHooks.finishCopies?.();
    await attachmentHooks.remove?.(setup, name);
    await guardedAsync(() => destroyStored(name, setup));
  });
}

export async function wipeAt(locate: Locate, options?: StorageOptions): Promise<void> {
  const setup = locationOf(checked("wipe", options));
  await whileRemoving(setup, undefined, async () => {
    await load(locate, options?.wasm);
    await attachmentHooks.remove?.(setup);
    await guardedAsync(() => wipeStored(setup));
  });
}
