/** Queues a microtask on the path of an edit. `queueMicrotask` takes several times as long as a promise. */
export function microtask(callback: () => void): void {
  void Promise.resolve().then(callback);
}
