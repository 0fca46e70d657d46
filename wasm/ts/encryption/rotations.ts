/**
 * Keeps a tab with outdated keys from sealing, because it also uploads the edits of the tabs that have rotated.
 * The stored key history does the same, but only for keys that the device has written with and that their successors can read.
 *
 * The tabs of one storage share a list of rotations, each as "OLD NEW". Both are key IDs for the scope, which reveal no key.
 * A third field orders the rotations: it is one more than the highest that the announcing tab knew.
 */
import type { Cipher, RawClient } from "../core.js";
import type { Keyring } from "./keyring.js";

/** The rotations that do not restrict a connection: its own, and those from before its `setKeys` has brought a key back. */
const ignoredBy = new WeakMap<RawClient, Set<string>>();

function parse(text: string): { text: string; from: string; to: string; order: number } {
  const [from = "", to = "", order] = text.split(" ");
  return { text, from, to, order: Number(order) };
}

/** The rotations that no later one has reversed. An app may distribute a key for reading before it makes that key the first. */
function inForce(texts: readonly string[]): ReturnType<typeof parse>[] {
  const all = texts.map(parse);
  return all.filter(
    ({ from, to, order }) => !all.some((other) => other.from === to && other.to === from && other.order > order),
  );
}

/** Whether a running tab has announced a successor of the writing key. */
export function isRotatedBySibling(client: RawClient, keyring: Keyring): boolean {
  const [writing] = keyring.ids();
  return inForce(client.rotations()).some(({ from }) => from === writing);
}

/** Announces the keys that a keyring supersedes. Returns a cipher that stops sealing when another tab supersedes its writing key. */
export function coordinate(client: RawClient, keyring: Keyring, previous: Keyring | undefined): Cipher {
  const [rotations, ids, ignored] = [client.rotations(), keyring.ids(), ignoredBy.get(client) ?? new Set<string>()];
  const [writing, known, before] = [ids[0], inForce(rotations), previous?.ids() ?? ids];
  ignoredBy.set(client, ignored);
  for (const { text, from, to } of known)
    if (from === writing && from !== before[0] && before.includes(to)) ignored.add(text);
  const order = 1 + Math.max(0, ...known.map((rotation) => rotation.order));
  for (const id of new Set([...ids, before[0]])) {
    if (id === writing || known.some(({ from, to }) => from === id && to === writing)) continue;
    const text = `${id} ${writing} ${order}`;
    ignored.add(text);
    if (!rotations.includes(text)) rotations.push(text);
  }
  client.announceRotations();

  let [checked, isSuperseded] = [0, false];
  return {
    fingerprints: () => keyring.fingerprints(),
    keyId: (name) => keyring.keyId(name),
    hasKey: (name, id) => keyring.hasKey(name, id),
    open: (...parts) => keyring.open(...parts),
    seal(...parts) {
      if (checked < rotations.length) {
        checked = rotations.length;
        isSuperseded = inForce(rotations).some(
          ({ text, from, to }) => from === writing && !ids.includes(to) && !ignored.has(text),
        );
      }
      return isSuperseded ? undefined : keyring.seal(...parts);
    },
  };
}
