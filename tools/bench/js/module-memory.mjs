/** Finds the memory of the page's WebAssembly module. Import it before the module loads. */

/** @type {WebAssembly.Memory | undefined} */
let memory;
for (const method of ["instantiate", "instantiateStreaming"]) {
  const instantiate = WebAssembly[method];
  WebAssembly[method] = async (/** @type {unknown[]} */ ...args) => {
    const result = await instantiate(...args);
    memory = (result.instance ?? result).exports.memory ?? memory;
    return result;
  };
}

export const moduleBytes = () => memory?.buffer.byteLength ?? 0;
