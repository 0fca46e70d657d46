/**
 * Compiles every TypeScript sample under `strict` against the built package, except those marked `ts old`, and runs those marked `ts run`.
 * Also checks that every page with a Rust sample is a doctest. internals/writing-docs.md has the conventions.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";

import { pages, report, root } from "./pages.js";

const compilerOptions = {
  strict: true,
  skipLibCheck: true,
  noEmit: true,
  target: "es2023",
  module: "esnext",
  moduleResolution: "bundler",
  moduleDetection: "force",
  jsx: "react-jsx",
  types: ["node"],
};

/** Defines, for a running sample, the globals that sample-globals.d.ts declares. */
const PRELUDE = `import { deepStrictEqual } from "node:assert";
globalThis.doc = await (await import("driftwood-sync")).open("sample");
globalThis.text = globalThis.doc.text("body");
`;

const folder = join(root, "docs/.samples");
const doctests = readFileSync(join(root, "docs/rust-samples/src/lib.rs"), "utf8");
/** @type {{ file: string, path: string, line: number, code: string, runs: boolean }[]} */
const samples = [];
/** @type {string[]} */
const problems = [];

rmSync(folder, { recursive: true, force: true });
mkdirSync(folder);
for (const { path, tokens } of pages) {
  for (const [i, { type, info, content: code, map }] of tokens.entries()) {
    if (type !== "fence") continue;
    const [language, flag] = info.split(/[ ,]/);
    const line = (map?.[0] ?? 0) + 2;
    if (flag === "old") continue;
    if (language === "ts" || language === "tsx") {
      const context = /^<!-- context:(.*)-->/s.exec(tokens[i - 1]?.content ?? "")?.[1] ?? "";
      const file = join(folder, `${samples.length}.${language}`);
      // The context goes last, so that line numbers match the page.
      writeFileSync(file, code + context);
      // The tutorial's samples import each other by the file names that the page gives them.
      const name = /^(?:Create|Replace) `([\w.]+)`:$/.exec(tokens[i - 2]?.content ?? "")?.[1];
      if (name) writeFileSync(join(folder, name), code);
      if (/crypto\.(randomUUID|subtle)/.test(code))
        problems.push(`${path}:${line}: this sample fails on plain HTTP; use randomId, and avoid crypto.subtle`);
      samples.push({ file, path, line, code, runs: flag === "run" });
    } else if (["js", "jsx", "javascript", "typescript"].includes(language)) {
      problems.push(`${path}:${line}: label this sample ts or tsx, so that it is compiled`);
    } else if (language === "rust" && !doctests.includes(`"../../../${path}"`)) {
      problems.push(`${path}:${line}: add this page to docs/rust-samples/src/lib.rs`);
    }
  }
}

const files = [join(root, "docs/scripts/sample-globals.d.ts"), ...samples.map(({ file }) => file)];
writeFileSync(join(folder, "tsconfig.json"), JSON.stringify({ compilerOptions, files }));
// This is the package's compiler. The older one in docs/ is for TypeDoc.
const tsc = spawnSync(process.execPath, [join(root, "node_modules/typescript/bin/tsc"), "--pretty", "false"], {
  cwd: folder,
  encoding: "utf8",
});
if (tsc.status !== 0) {
  const output = tsc.stdout.replace(/^(.+?)\((\d+),\d+\)/gm, (position, file, line) => {
    const sample = samples.find((candidate) => candidate.file === resolve(folder, file));
    return sample ? `${sample.path}:${sample.line + Number(line) - 1}` : position;
  });
  problems.push(...(output + tsc.stderr).trim().split(/\n(?! )/));
}

const runnable = samples.filter(({ runs }) => runs);
for (const { file, path, line, code } of runnable) {
  const asserted = code.replace(/^(.+); +\/\/ => (.+)$/gm, "deepStrictEqual($1, $2);");
  writeFileSync(`${file}.mts`, PRELUDE + asserted);
  const { status, stderr, error } = spawnSync(process.execPath, [`${file}.mts`], {
    encoding: "utf8",
    timeout: 120_000,
  });
  if (status !== 0) problems.push(`${path}:${line}: the sample failed\n${error?.message ?? stderr}`);
}
report(`${samples.length} TypeScript samples compiled, ${runnable.length} run`, problems);
