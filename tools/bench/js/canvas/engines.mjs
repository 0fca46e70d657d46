/**
 * A board on each engine: a root map with one child map for each shape. `listen` reports each changed field with its new value,
 * which is what a renderer needs.
 * @typedef {Record<string, string | number | boolean | null>} Shape
 * @typedef {(id: string, field: string, value: unknown) => void} Listener
 * @typedef {object} Board
 * @property {(shapes: [id: string, shape: Shape][]) => void} add
 * @property {(ids: string[], x: number, y: number) => void} move
 * @property {(listener: Listener) => () => void} listen
 * @property {(send: (delta: Uint8Array) => void) => void} onDelta
 * @property {(bytes: Uint8Array) => void} merge
 * @property {() => Uint8Array} save
 * @property {(id: string) => Shape} shape
 * @property {() => Record<string, Shape>} all
 */

let documents = 0;

/** @type {Record<string, () => Promise<Board>>} */
export const engines = {
  async driftwood() {
    const { open } = await import("driftwood-sync");
    const doc = await open(`board-${++documents}`, { storage: "memory" });
    const shapes = doc.map("shapes");
    return {
      add: (all) => shapes.assign(Object.fromEntries(all), { depth: 1 }),
      move: (ids, x, y) =>
        doc.transact(() => {
          for (const id of ids) {
            const shape = shapes.map(id);
            shape.set("x", x);
            shape.set("y", y);
          }
        }),
      listen: (listener) =>
        shapes.observe(({ changes }) => {
          for (const { path, value } of changes) listener(path[0], path[1], value);
        }),
      onDelta: (send) => void doc.on("delta", send),
      merge: (bytes) => void doc.import(bytes),
      save: () => doc.export(),
      shape: (id) => shapes.map(id).toJSON(),
      all: () => shapes.toJSON(),
    };
  },

  async yjs() {
    const Y = await import("yjs");
    const doc = new Y.Doc();
    const shapes = doc.getMap("shapes");
    return {
      add: (all) =>
        doc.transact(() => {
          for (const [id, fields] of all) shapes.set(id, new Y.Map(Object.entries(fields)));
        }),
      move: (ids, x, y) =>
        doc.transact(() => {
          for (const id of ids) {
            const shape = shapes.get(id);
            shape.set("x", x);
            shape.set("y", y);
          }
        }),
      listen(listener) {
        const observer = (events) => {
          for (const { path, keysChanged, target } of events)
            for (const field of keysChanged) listener(path[0], field, target.get(field));
        };
        shapes.observeDeep(observer);
        return () => shapes.unobserveDeep(observer);
      },
      onDelta: (send) => void doc.on("update", (update, origin) => origin !== "peer" && send(update)),
      merge: (bytes) => Y.applyUpdate(doc, bytes, "peer"),
      save: () => Y.encodeStateAsUpdate(doc),
      shape: (id) => shapes.get(id).toJSON(),
      all: () => shapes.toJSON(),
    };
  },

  async loro() {
    const { LoroDoc, LoroMap } = await import("loro-crdt");
    const doc = new LoroDoc();
    const shapes = doc.getMap("shapes");
    return {
      add(all) {
        for (const [id, fields] of all) {
          const shape = shapes.setContainer(id, new LoroMap());
          for (const [field, value] of Object.entries(fields)) shape.set(field, value);
        }
        doc.commit();
      },
      move(ids, x, y) {
        for (const id of ids) {
          const shape = shapes.get(id);
          shape.set("x", x);
          shape.set("y", y);
        }
        doc.commit();
      },
      listen: (listener) =>
        shapes.subscribe(({ events }) => {
          for (const { path, diff } of events)
            for (const [field, value] of Object.entries(diff.updated)) listener(path[1], field, value);
        }),
      onDelta: (send) => void doc.subscribeLocalUpdates(send),
      merge: (bytes) => void doc.import(bytes),
      save: () => doc.export({ mode: "snapshot" }),
      shape: (id) => shapes.get(id).toJSON(),
      all: () => shapes.toJSON(),
    };
  },
};
