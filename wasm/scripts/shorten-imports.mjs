/** Renames the module's imports to numbers. wasm-bindgen ends each name with a hash, which gzip cannot compress in either file. */
import { createHash } from "node:crypto";

const [HEADER_BYTES, IMPORT_SECTION, FUNCTION] = [8, 2, 0];
const CHANGED = "wasm-bindgen's imports have changed: update wasm/scripts/shorten-imports.mjs";

/** @param {number} number @returns {number[]} */
const leb128 = (number) => (number < 0x80 ? [number] : [(number & 0x7f) | 0x80, ...leb128(number >>> 7)]);
/** @param {string} ascii */
const encodeName = (ascii) => [...leb128(ascii.length), ...Buffer.from(ascii)];

/** Returns the imports, and the position of their section's size and content. @param {Buffer} module */
function readImports(module) {
  let at = HEADER_BYTES;
  /** @returns {number} */
  function number() {
    const byte = module.readUInt8(at++);
    return byte < 0x80 ? byte : (byte & 0x7f) + 0x80 * number();
  }
  function bytes() {
    const length = number();
    return module.subarray(at, (at += length));
  }
  while (number() !== IMPORT_SECTION) bytes();
  const start = at;
  number();
  const imports = Array.from({ length: number() }, () => ({
    from: bytes().toString(),
    name: bytes().toString(),
    kind: number(),
    type: number(),
  }));
  return { imports, start, end: at };
}

/** @param {string} glue @param {string} from @param {string} to */
function renameKey(glue, from, to) {
  const parts = glue.split(` ${from}: `);
  if (parts.length !== 2) throw new Error(CHANGED);
  return parts.join(` ${to}: `);
}

/**
 * @param {Buffer} module
 * @param {string} glue The generated JavaScript.
 * @returns {{ module: Buffer, glue: string }}
 */
export function shortenImports(module, glue) {
  const { imports, start, end } = readImports(module);
  if (imports.some(({ from, kind }) => from !== imports[0].from || kind !== FUNCTION)) throw new Error(CHANGED);
  // A module of another release must fail to link, instead of calling the wrong functions.
  const namespace = createHash("sha256")
    .update(imports.map(({ name }) => name).join())
    .digest("hex")
    .slice(0, 12);
  const entries = imports.flatMap(({ type }, index) => [
    ...encodeName(namespace),
    ...encodeName(String(index)),
    FUNCTION,
    ...leb128(type),
  ]);
  const section = [...leb128(imports.length), ...entries];
  return {
    module: Buffer.concat([
      module.subarray(0, start),
      Buffer.from([...leb128(section.length), ...section]),
      module.subarray(end),
    ]),
    glue: imports.reduce(
      (text, { name }, index) => renameKey(text, name, String(index)),
      renameKey(glue, `"${imports[0].from}"`, `"${namespace}"`),
    ),
  };
}
