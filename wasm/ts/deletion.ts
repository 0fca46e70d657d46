import { microtask } from "./microtask.js";
import { ContainerNode } from "./node.js";

/**
 * Another replica's deletion of a map, after which only a new lookup of its key may start a new map.
 *
 * All lookups of a key share one node, which an open form or editor may hold. A lookup therefore returns a proxy of the node, and only
 * calls through that proxy may write. They may until the next microtask, so that a render cannot hand a lasting permit to an editor.
 */
export class Deletion {
  #isLookedUp = false;
  #calls = 0;
  readonly #proxies = new WeakMap<object, object>();

  /** Whether the current call may re-create the map. */
  get permitsWrite(): boolean {
    return this.#isLookedUp && this.#calls > 0;
  }

  /** Returns the result of a new lookup of the deleted map. */
  lookUp<C extends object>(map: C): C {
    if (!this.#isLookedUp) microtask(() => (this.#isLookedUp = false));
    this.#isLookedUp = true;
    return this.#proxyOf(map);
  }

  #proxyOf<C extends object>(node: C): C {
    const get = (_: C, key: PropertyKey): unknown => {
      const value = this.#run(() => Reflect.get(node, key));
      if (typeof value !== "function" || key === "constructor") return value;
      return (...args: unknown[]): unknown => {
        const result = this.#run((): unknown => Reflect.apply(value, node, args));
        return result instanceof ContainerNode ? this.#proxyOf(result) : result;
      };
    };
    if (!this.#proxies.has(node)) this.#proxies.set(node, new Proxy(node, { get }));
    return this.#proxies.get(node) as C;
  }

  #run(call: () => unknown): unknown {
    this.#calls += 1;
    try {
      return call();
    } finally {
      this.#calls -= 1;
    }
  }
}
