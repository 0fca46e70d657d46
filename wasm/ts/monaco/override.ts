import type { Unsubscribe } from "../types.js";

/** Replaces methods of one object. Returns the function that puts the earlier ones back. */
export function override(target: object, methods: object): Unsubscribe {
  const earlier = Object.keys(methods).map((name) => [name, Object.getOwnPropertyDescriptor(target, name)] as const);
  Object.assign(target, methods);
  return () => {
    for (const [name, property] of earlier) {
      if (property) Object.defineProperty(target, name, property);
      else Reflect.deleteProperty(target, name);
    }
  };
}
