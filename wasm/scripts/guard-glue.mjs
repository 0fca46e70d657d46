/** Rewrites wasm-bindgen's glue so that no trap goes unnoticed and the module does not run after one; see `ts/trap.ts`. */

/** The exports through which the host runs closures, listeners and finalizers, and those that must show a client as ended after a trap. */
const CALLBACK = /closures_+invoke|destroy_closure|^checkLinks$|^__wbg_\w+_free$|^rawclient_(info|retain|release)$/;
/** The glue's own helpers, and the exports on the path of a keystroke, which `Session` guards. */
const GUARDED_BY_CALLER = /^(__|rawdocument_|hatch$|takeLong$)/;
/** The import with which `future_to_promise` creates its promise. */
const FUTURE = /(__wbg_new_typed_\w+: function[^]*?)new Promise\(cb0\)/;
/** How the glue creates its finalizers; see `ts/finalizers.ts`. */
const REGISTRY = "new FinalizationRegistry(";

/**
 * @param {string} glue The generated JavaScript.
 * @param {string} signatures The generated declarations of the module's exports.
 * @returns {string}
 */
export function guardGlue(glue, signatures) {
  if (!FUTURE.test(glue) || !glue.includes(REGISTRY) || !/wasm\.\w+closures_+invoke/.test(glue)) {
    throw new Error("wasm-bindgen's glue has changed: update the patterns in wasm/scripts/guard-glue.mjs");
  }
  // These must not be inlined; see `callExport`.
  const returnsObject = new Set(Array.from(signatures.matchAll(/const (\w+): .*=> any;/g), ([, name]) => name));
  const guarded = glue.replaceAll(/\bwasm\.(\w+)\(/g, (call, name) => {
    if (CALLBACK.test(name))
      return `callBack(${returnsObject.has(name) ? `new Proxy(wasm.${name}, {})` : `wasm.${name}`}, `;
    return GUARDED_BY_CALLER.test(name) && !returnsObject.has(name) ? call : `callExport(wasm.${name}, `;
  });
  return `import { finalizers } from "./finalizers.js";\nimport { callBack, callExport, untilPoisoned } from "./trap.js";\n${guarded}`
    .replaceAll(REGISTRY, "finalizers(")
    .replace(FUTURE, "$1untilPoisoned(new Promise(cb0))")
    // A callback that was skipped has no result.
    .replaceAll(/(= callBack\(.*\s*if \(ret)\[/g, "$1?.[");
}
