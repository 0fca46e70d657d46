/** The ProseMirror bindings of the released page formats, built from the repository's history. */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { build } from "rolldown";

import type * as current from "driftwood-sync/prosemirror";

export const RELEASES = {
  "format 1": "2cbfc452",
  "format 2": "6e1fd041",
  "format 3": "90f7e4cc",
  "format 4": "04cf472a",
};
const root = join(import.meta.dirname, "../..");
export const hasHistory = Object.values(RELEASES).every(
  (commit) => spawnSync("git", ["cat-file", "-e", commit], { cwd: root }).status === 0,
);

export async function releasedBinding(commit: string): Promise<typeof current> {
  const cache = join(root, "node_modules/.cache/driftwood-released");
  mkdirSync(cache, { recursive: true });
  // Test files run in parallel, so each builds in a folder of its own.
  const folder = mkdtempSync(join(cache, commit));
  execFileSync("tar", ["x", "-C", folder], {
    input: execFileSync("git", ["archive", commit, "wasm/ts"], { cwd: root, maxBuffer: 1 << 26 }),
  });
  const file = join(folder, "binding.mjs");
  // The old binding runs on today's documents, where this internal method has another name.
  const plugins = [
    { name: "internals", transform: (code: string) => code.replace("TextNode).observe(", "TextNode).watchPatches(") },
  ];
  await build({ input: join(folder, "wasm/ts/prosemirror.ts"), external: /^prosemirror-/, plugins, output: { file } });
  const binding = (await import(file)) as typeof current;
  rmSync(folder, { recursive: true });
  return binding;
}
