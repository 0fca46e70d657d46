/** Actions that several of the storage tests share. */
import type { AttachmentRef, OpenOptions } from "driftwood-sync";
import { readIndexedDb, type Row } from "../../../wasm/test/stored-rows";
import { CLEAR_PATH } from "./harness/site";
import type { Tab } from "./harness/tab";

/** Files above 16 MiB are stored in parts. */
export const LARGE_BYTES: number = 17 << 20;

/** Attaches a text file to the tab's document, under this key of the map `files`. */
export const attach = (tab: Tab, key: string, content: string): Promise<void> =>
  tab.run(
    async ({ attachments, doc }, [key, content]) => {
      await attachments();
      await doc
        .map("files")
        .set(key, await doc.attach(new Blob([content])))
        .saved("local");
    },
    [key, content] as const,
  );

/** Reads a file that `attach` has added, without waiting for an upload. */
export const attached = (tab: Tab, key: string): Promise<string> =>
  tab.run(async ({ attachments, doc }, key) => {
    await attachments();
    return (await doc.attachment(doc.map("files").get(key) as AttachmentRef, { wait: false })).text();
  }, key);

/** The size and the last three characters of such a file. */
export const attachedEnd = (tab: Tab, key: string): Promise<[number, string]> =>
  tab.run(async ({ attachments, doc }, key) => {
    await attachments();
    const blob = await doc.attachment(doc.map("files").get(key) as AttachmentRef, { wait: false });
    return [blob.size, await blob.slice(-3).text()] as [number, string];
  }, key);

/** Has the browser delete the site's storage. */
export const evict = (tab: Tab): Promise<string> => tab.run(async (_, path) => (await fetch(path)).text(), CLEAR_PATH);

/** The rows of the default database. */
export async function storedRows(tab: Tab): Promise<Row[]> {
  // A tab's results travel as JSON.
  const toJson = `([key, value]) => (value instanceof Uint8Array ? { key, bytes: [...value] } : { key, value })`;
  const source = `async () => (await (${readIndexedDb.toString()})()).map(${toJson})`;
  const rows = await tab.run<{ key: unknown[]; bytes?: number[]; value?: unknown }[]>(source as never);
  return rows.map(({ key, bytes, value }) => [key, bytes ? Uint8Array.from(bytes) : value]);
}

/** Stores a document with this text, and closes it. */
export async function store(tab: Tab, name: string, text: string, options: OpenOptions = {}): Promise<void> {
  await tab.read(name, options);
  await tab.write(text);
  await tab.run(({ doc }) => doc.close());
}

/** Opens the workspace `notes/`, and returns the text of each document that it lists once it is loaded. */
export const listing = (tab: Tab): Promise<Record<string, unknown>> =>
  tab.run(async (app) => {
    const notes = await (await app.package()).workspace("notes/");
    await new Promise<void>((resolve) => {
      const check = (): void => {
        if (notes.status.loaded) resolve();
      };
      notes.on("status", check);
      check();
    });
    const rows = await Promise.all(
      notes.names().map(async (name) => [name, (await notes.read(name))?.["body"]] as const),
    );
    await notes.close();
    return Object.fromEntries(rows);
  });
