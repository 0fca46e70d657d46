/** A TanStack DB collection over a Yjs map of records. It supports only what the benchmark does: loading and updating rows. */
import { idOf, PREFIX } from "./records.mjs";

/** @param {import("yjs").Map<import("yjs").Map<unknown>>} records */
export function yjsCollectionOptions(records) {
  return {
    getKey: (/** @type {{ id: string }} */ { id }) => id,
    sync: {
      rowUpdateMode: "full",
      sync({ begin, write, commit, markReady }) {
        /** @param {"insert" | "update"} type @param {Iterable<string>} names */
        const send = (type, names) => {
          begin();
          for (const name of names) write({ type, value: { ...records.get(name).toJSON(), id: idOf(name) } });
          commit();
        };
        send("insert", records.keys());
        records.observeDeep((events) =>
          send(
            "update",
            events.map(({ path }) => path[0]),
          ),
        );
        markReady();
      },
    },
    async onUpdate({ transaction }) {
      records.doc.transact(() => {
        for (const { key, changes } of transaction.mutations) {
          for (const [field, value] of Object.entries(changes)) records.get(PREFIX + key).set(field, value);
        }
      });
    },
  };
}
