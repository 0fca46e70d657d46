// Puts what wasm-bindgen built (wasm/pkg, optimised by `cargo xtask build`) beside the compiled facade, and all JavaScript of
// both into one file: a page that loads the package as it is would else ask for one after the other, and gzip finds more
// that is alike in it (28.8 → 21.6 KB, and 16.5 without white space and with short names).
import { copyFile, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { build } from "rolldown";
import { rustNotices } from "../../tools/packaging/notices.js";
import { decodeShortStrings } from "./decode-short-strings.mjs";
import { guardGlue } from "./guard-glue.mjs";
import { shortenImports } from "./shorten-imports.mjs";

const at = (path) => new URL(`../${path}`, import.meta.url);
const module = at("pkg/driftwood_wasm_bg.wasm");
await stat(module).catch(() => {
  throw new Error("wasm/pkg is missing: run `cargo xtask build`, which builds it first");
});
const glue = await Promise.all(["driftwood_wasm.js", "driftwood_wasm_bg.wasm.d.ts"].map((name) => readFile(at(`pkg/${name}`), "utf8")));
// The package makes no deprecated calls, and only a panic's message formats a JavaScript value.
const trimmed = guardGlue(...glue).replaceAll(/console\.warn\('using deprecated.*/g, "").replaceAll("= debugString(arg1);", "= String(arg1);");
const shortened = shortenImports(await readFile(module), decodeShortStrings(trimmed));
await writeFile(at("dist/core.wasm"), shortened.module);
await writeFile(at("dist/core.js"), shortened.glue);
for (const types of ["core.d.ts", "core.wasm.d.ts"]) await copyFile(at(`ts/${types}`), at(`dist/${types}`));

// Editors and frameworks are those of the app.
const entries = [
  "index.js", "index.node.js", "attachments.js", "conformance.js", "file-storage.js", "codemirror.js", "inspector.js", "monaco.js", "prosemirror.js", "react.js", "schema.js", "suggestions.js", "tanstack.js", "textarea.js",
  "history.js", "history-codemirror.js", "history-prosemirror.js", "history-react.js", "preview-codemirror.js", "yjs.js", "encryption.js", "testing.js",
];
// The encryption entry gets its own copy of the libraries. A shared one would add its helpers to the download of attachments.
const OWN_COPY = "?encryption";
const separateCiphers = {
  name: "separate-ciphers",
  async resolveId(source, importer = "") {
    const isCopied = importer.endsWith(OWN_COPY) || (source.startsWith("@noble/") && /dist[\\/]encryption[\\/]/.test(importer));
    return isCopied ? (await this.resolve(source, importer.replace(OWN_COPY, ""))).id + OWN_COPY : null;
  },
  load: (id) => (id.endsWith(OWN_COPY) ? readFile(id.replace(OWN_COPY, ""), "utf8") : null),
};
// Code that two entries share goes into a chunk that browsers load, so the test helpers import the Node entries as they are.
const separateNodeEntries = {
  name: "separate-node-entries",
  resolveId(source, importer = "") {
    const entry = /^\.\.\/(index\.node|file-storage)\.js$/.exec(source)?.[1];
    return entry && /dist[\\/]testing[\\/]/.test(importer) ? { id: `./${entry}.js`, external: "absolute" } : null;
  },
};
const { output } = await build({
  input: entries.map((name) => fileURLToPath(at(`dist/${name}`))),
  external: /^(node:|@codemirror\/|prosemirror-|react$|yjs$)/,
  plugins: [separateCiphers, separateNodeEntries],
  output: {
    chunkFileNames: "[name].js",
    // What both editors use is in a file of its own.
    codeSplitting: {
      groups: [
        { name: "early-edits", test: /codemirror[\\/](early-edits|line-ends)/, priority: 4 },
        { name: "editors", test: /\/editors\//, priority: 3 },
        // The Node entry shares the code for attachments and schemas with their own entries. Browsers load it only through those.
        { name: "driftwood", test: (id) => !/dist[\\/](attachments|history|inspector|prosemirror|schema|suggestions|yjs)[\\/]|dist[\\/]relay-http|@noble/.test(id), minShareCount: 2, priority: 2 },
        // The Yjs entry uses these modules without loading ProseMirror or the inspector.
        { name: "page-values", test: /dist[\\/]prosemirror[\\/](values|picture-source)/, priority: 1 },
        { name: "version-vector", test: /dist[\\/]inspector[\\/]version/, priority: 1 },
        { name: "hash", test: /dist[\\/]attachments[\\/]hash|@noble.*\.js$/, priority: 1 },
        { name: "yjs-shared", test: /dist[\\/]yjs[\\/]/, minShareCount: 2, priority: 1 },
        { name: "companion", test: /dist[\\/]suggestions[\\/]companion/, priority: 1 },
        { name: "relay-http", test: /dist[\\/]relay-http/, priority: 1 },
        { name: "history-style", test: /dist[\\/]history[\\/]text-changes/, priority: 1 },
        // The history entry loads no ProseMirror.
        { name: "content-widget", test: /dist[\\/]history[\\/]content-widget/, priority: 1 },
        { name: "history-shared", test: /dist[\\/]history[\\/]/, minShareCount: 2, priority: 1 },
        { name: "prosemirror-shared", test: /dist[\\/]prosemirror[\\/]/, minShareCount: 2, priority: 1 },
        { name: "schema-shared", test: /dist[\\/]schema[\\/]/, priority: 1 },
        { name: "attachments-shared", minShareCount: 2 },
      ],
    },
    // Functions keep their names, so that the trace of an error says something.
    minify: { mangle: { keepNames: true } },
  },
  write: false,
});
// These entries work without the module, so each gets its own copy of the few functions that it shares with the others.
const standalone = await Promise.all(["preview.js", "changes.js"].map((name) =>
  build({ input: fileURLToPath(at(`dist/${name}`)), output: { minify: true }, write: false })));
for (const name of await readdir(at("dist"), { recursive: true })) {
  if (name.endsWith(".js")) await rm(at(`dist/${name}`));
}
for (const { fileName, code } of [...output, ...standalone.flatMap((it) => it.output)]) await writeFile(at(`dist/${fileName}`), code);
// The licences of bundled packages require their notices to ship with them.
const notices = [["diff", "diff/package.json"], ["@noble/ciphers", "@noble/ciphers/chacha.js"], ["@noble/hashes", "@noble/hashes/sha2.js"]].map(async ([name, file]) =>
  `This package bundles part of the npm package "${name}".\n\n${await readFile(new URL("LICENSE", import.meta.resolve(file)), "utf8")}`);
await writeFile(at("dist/THIRD-PARTY.txt"), [...(await Promise.all(notices)), rustNotices("wasm32-unknown-unknown", ["driftwood-wasm"])].join("\n\n"));
const size = gzipSync(await readFile(at("dist/core.wasm")), { level: 9 }).length;
console.log(`driftwood-sync: core.wasm is ${(size / 1024).toFixed(1)} KiB gzipped`);
