/** Rewrites wasm-bindgen's glue so that names and keys skip `TextDecoder`, whose calls are slow in Chromium. */

const START = "function decodeText(bytes) {";
const FAST_PATH =
  "if (bytes.length <= 64 && bytes.every((byte) => byte < 128)) return String.fromCharCode.apply(null, bytes);";

/**
 * @param {string} glue The generated JavaScript.
 * @returns {string}
 */
export function decodeShortStrings(glue) {
  if (!glue.includes(START))
    throw new Error("wasm-bindgen's glue has changed: update the pattern in wasm/scripts/decode-short-strings.mjs");
  return glue.replace(START, START + FAST_PATH);
}
