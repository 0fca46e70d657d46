/** Replays the start of a recorded session with each edit in its own task, as people type. It runs in Node and in a page. */

/** @typedef {[at: number, deleted: number, inserted: string]} Patch */

/** The text that the patches produce. @param {Patch[]} patches */
export function textAfter(patches) {
  /** The characters before the cursor, and those after it in reverse. @type {string[][]} */
  const [before, after] = [[], []];
  for (const [at, deleted, inserted] of patches) {
    while (before.length > at) after.push(before.pop());
    while (before.length < at) before.push(after.pop());
    after.length -= deleted;
    for (const character of inserted) before.push(character);
  }
  return before.join("") + after.reverse().join("");
}

/** Returns a function that queues `task` without the minimum delay of a timer. @param {() => void} task */
function scheduler(task) {
  if (globalThis.setImmediate) return () => void setImmediate(task);
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = task;
  return () => port2.postMessage(0);
}

/**
 * @param {{ insert: (at: number, text: string) => void, delete: (at: number, count: number) => void }} text
 * @param {Patch[]} patches
 * @param {() => boolean} isOver Whether the time limit has passed.
 * @returns {Promise<number>} The number of patches that were applied.
 */
export function typeInTurns(text, patches, isOver) {
  return new Promise((resolve) => {
    let done = 0;
    const next = scheduler(turn);
    function turn() {
      if (done === patches.length || (done % 64 === 0 && isOver())) return resolve(done);
      const [at, deleted, inserted] = patches[done++];
      if (deleted > 0) text.delete(at, deleted);
      if (inserted) text.insert(at, inserted);
      next();
    }
    next();
  });
}
