/** The migration script of the manual, for its test and its benchmark. */
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";

const root = join(import.meta.dirname, "../../..");

/**
 * Sets up a folder as the guide does, with an empty database in the layout of Hocuspocus's SQLite extension.
 * @param {string} folder @param {string} pages The source of `pages.mjs`.
 * @returns {(name: string, data: Uint8Array) => void} Stores a document.
 */
export function prepareMigration(folder, pages) {
  const [, script] = /```ts\n(\/\/ node migrate\.mjs.*?)```/s.exec(
    readFileSync(join(root, "docs/guides/from-yjs.md"), "utf8"),
  );
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, "migrate.mjs"), script);
  writeFileSync(join(folder, "pages.mjs"), pages);
  symlinkSync(join(root, "node_modules"), join(folder, "node_modules"), "junction");
  const database = new DatabaseSync(join(folder, "hocuspocus.sqlite"));
  database.exec(
    "PRAGMA synchronous = OFF; CREATE TABLE documents (name varchar(255) NOT NULL UNIQUE, data blob NOT NULL)",
  );
  const store = database.prepare("INSERT OR REPLACE INTO documents VALUES (?, ?)");
  return (name, data) => void store.run(name, data);
}

/** The arguments for Node in that folder. @param {string} relay @returns {string[]} */
export const migrationArguments = (relay) => ["migrate.mjs", "hocuspocus.sqlite", relay, "pages.mjs"];
