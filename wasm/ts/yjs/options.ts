/** The arguments that `importYjs` and `exportYjs` share. */
import { DocumentFace } from "../document.js";
import { DriftwoodError } from "../error.js";
import type { Doc } from "../types.js";
import type { PageSchema, YjsPages, YjsPath } from "./types.js";

export function checkedDocument(doc: unknown): DocumentFace {
  if (!(doc instanceof DocumentFace))
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "the first argument must be a Driftwood document, as open() returns it",
    );
  return doc;
}

/** Returns a function that gives the schema of the page at a path. */
export function schemaLookup(pages: YjsPages = {}): (path: YjsPath) => PageSchema | undefined {
  const checked = (schema: PageSchema, path: YjsPath): PageSchema => {
    if (typeof schema?.nodeFromJSON === "function") return schema;
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      `pages must give a ProseMirror schema for ${JSON.stringify(path)}; use getSchema(extensions) in Tiptap, or editor.pmSchema in BlockNote`,
    );
  };
  if (typeof pages === "function") {
    return (path) => {
      const schema = pages(path);
      return schema ? checked(schema, path) : undefined;
    };
  }
  if (typeof pages !== "object" || pages === null || Symbol.iterator in pages || "nodeFromJSON" in pages) {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "pages must be an object of schemas by name, such as { default: schema }, or a function",
    );
  }
  const schemas = new Map<unknown, PageSchema>(
    Object.entries(pages).map(([name, schema]) => [name, checked(schema, [name])]),
  );
  return (path) => (path.length === 1 ? schemas.get(path[0]) : undefined);
}

/** Waits until the document has caught up with its relay, or until it is offline and `mayBeOffline` holds. */
export async function caughtUp(doc: Doc, mayBeOffline: () => boolean, signal: AbortSignal | undefined): Promise<void> {
  signal?.throwIfAborted();
  let stop = (): void => undefined;
  await new Promise<void>((resolve, reject) => {
    const abort = (): void => reject(signal!.reason);
    const check = (): void => {
      if (doc.status.state === "offline" && mayBeOffline()) resolve();
    };
    const unsubscribe = doc.on("status", check);
    signal?.addEventListener("abort", abort);
    stop = () => {
      unsubscribe();
      signal?.removeEventListener("abort", abort);
    };
    doc.synced().then(resolve, reject);
    check();
  }).finally(() => stop());
}
