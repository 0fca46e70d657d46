// Puts what wasm-bindgen built (wasm/pkg, optimised by `cargo xtask build`) beside the compiled facade, and all JavaScript of
// both into one file: a page that loads the package as it is would else ask for one after the other, and gzip finds more
// that is alike in it (28.8 → 21.6 KB, and 16.5 without white space and with short names).
import { copyFile, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { build } from "rolldown";

const at = (path) => new URL(`../${path}`, import.meta.url);
const module = at("pkg/driftwood_wasm_bg.wasm");
await stat(module).catch(() => {
  throw new Error("wasm/pkg is missing: run `cargo xtask build`, which builds it first");
});
await copyFile(module, at("dist/core.wasm"));
await copyFile(at("pkg/driftwood_wasm.js"), at("dist/core.js"));
for (const types of ["core.d.ts", "core.wasm.d.ts"]) await copyFile(at(`ts/${types}`), at(`dist/${types}`));

// Editors and frameworks are those of the app.
const entries = ["index.js", "index.node.js", "attachments.js", "conformance.js", "file-storage.js", "codemirror.js", "inspector.js", "prosemirror.js", "react.js"];
const { output } = await build({
  input: entries.map((name) => fileURLToPath(at(`dist/${name}`))),
  external: /^(node:|@codemirror\/|prosemirror-|react$)/,
  output: {
    chunkFileNames: "[name].js",
    // What both editors use is in a file of its own.
    codeSplitting: {
      groups: [
        { name: "editors", test: /\/editors\//, priority: 2 },
        // The Node entry shares the attachment code with its own entry. Browsers load it only through the latter.
        { name: "driftwood", test: (id) => !/dist[\\/]attachments[\\/]|@noble/.test(id), minShareCount: 2, priority: 1 },
        { name: "attachments-shared", minShareCount: 2 },
      ],
    },
    // Functions keep their names, so that the trace of an error says something.
    minify: { mangle: { keepNames: true } },
  },
  write: false,
});
for (const name of await readdir(at("dist"), { recursive: true })) {
  if (name.endsWith(".js")) await rm(at(`dist/${name}`));
}
for (const { fileName, code } of output) await writeFile(at(`dist/${fileName}`), code);
// The licences of bundled packages require their notices to ship with them.
const notices = [["diff", "diff/package.json"], ["@noble/hashes", "@noble/hashes/sha2.js"]].map(async ([name, file]) =>
  `This package bundles part of the npm package "${name}".\n\n${await readFile(new URL("LICENSE", import.meta.resolve(file)), "utf8")}`);
await writeFile(at("dist/THIRD-PARTY.txt"), (await Promise.all(notices)).join("\n\n"));
const size = gzipSync(await readFile(at("dist/core.wasm")), { level: 9 }).length;
console.log(`driftwood-sync: core.wasm is ${(size / 1024).toFixed(1)} KiB gzipped`);
