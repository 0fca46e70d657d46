/** Reads the data in `fixtures/`, which earlier releases stored. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { gunzipSync } from "node:zlib";

import { temporaryFolder } from "./folders.js";

/** An export, and the JSON of the page that its author saw. */
interface StoredPage {
  readonly saved: string;
  readonly shown: unknown;
}

interface StoredPages {
  /** `PAGE` of `intent/commands.ts`. */
  readonly page: string;
  /** That page, after two users have taken turns at random commands and moves. */
  readonly edited: readonly StoredPage[];
  /** The paragraphs "top", "pay 10 euros" and "end". */
  readonly three: string;
  /** Those paragraphs, after the edit that the key describes. */
  readonly unsent: Readonly<Record<string, StoredPage>>;
}

const read = (name: string): unknown =>
  JSON.parse(gunzipSync(readFileSync(join(import.meta.dirname, "fixtures", `${name}.json.gz`))).toString());

export const storedPages = (release: string): StoredPages => read(`${release}-pages`) as StoredPages;

/** Unpacks a `fileStorage` folder for the current test. */
export function storedFolder(name: string): string {
  const folder = temporaryFolder();
  for (const [path, bytes] of Object.entries(read(name) as Record<string, string>)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), bytes, "base64");
  }
  return folder;
}
