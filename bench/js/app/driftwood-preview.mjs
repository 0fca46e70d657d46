/** The Driftwood page with a preview. The package's main entry is a separate chunk, which loads after the first render. */
import { preview } from "driftwood-sync/preview";

/** @type {import("./page.mjs").OpenNote} */
export const openNote = async (name, relay) => (await import("./driftwood.mjs")).openNote(name, relay, { view: true });

/** @type {import("./page.mjs").PreviewNote} */
export async function previewNote(name, relay) {
  const early = await preview(name, { relay, fromRelay: false });
  return early && { title: early.value.fields.title, body: early.value.body };
}
