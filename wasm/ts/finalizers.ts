/**
 * Keeps the module's finalizers from running in the back/forward cache.
 *
 * Chromium collects the garbage of a cached page, and evicts the page if a finalizer then runs. A hidden page therefore holds on
 * to every object that has a finalizer. `scripts/guard-glue.mjs` makes wasm-bindgen's glue use {@link finalizers}.
 */

type Registry<T> = {
  register(target: object, held: T, token: object): void;
  unregister(token: object): void;
};

const targets = new Set<WeakRef<object> | undefined>();
const targetOfToken = new WeakMap<object, WeakRef<object>>();
/** Strong references to the targets, while the page is hidden. */
let pinned: unknown[] | undefined;

function pin({ type }: Event): void {
  pinned = type === "pagehide" ? Array.from(targets, (target) => target?.deref()) : undefined;
}

/** Creates a stand-in for a `FinalizationRegistry`. */
export function finalizers<T>(cleanUp: (held: T) => void): Registry<T> {
  if (!("onpagehide" in globalThis)) return new FinalizationRegistry(cleanUp);
  for (const event of ["pagehide", "pageshow"]) addEventListener(event, pin);
  const registry = new FinalizationRegistry<[T, WeakRef<object>]>(([held, weak]) => {
    targets.delete(weak);
    cleanUp(held);
  });
  return {
    register(target, held, token) {
      const weak = new WeakRef(target);
      targets.add(weak);
      targetOfToken.set(token, weak);
      pinned?.push(target);
      registry.register(target, [held, weak], token);
    },
    unregister(token) {
      targets.delete(targetOfToken.get(token));
      registry.unregister(token);
    },
  };
}
