/** The first save and the first load of a small document, each in a page that has only loaded the engine. */
const TEXT = "The quick brown fox jumps over the lazy dog. ".repeat(20);

/** @param {{ prepare?: (copies: number) => Promise<void>, create: Function }} engine A module of `../contenders`. */
export async function save(engine) {
  await engine.prepare?.(1);
  const copy = engine.create(1);
  copy.insert(0, TEXT);
  for (let key = 0; key < 20; key++) copy.set(`key ${key}`, key);
  const start = performance.now();
  const saved = copy.save();
  return { ms: performance.now() - start, saved: [...saved] };
}

/** @param {{ prepare?: (copies: number) => Promise<void>, load: Function }} engine @param {number[]} saved */
export async function load(engine, saved) {
  await engine.prepare?.(1);
  const bytes = new Uint8Array(saved);
  const start = performance.now();
  const [text, , map] = engine.load(2, bytes).read();
  const ms = performance.now() - start;
  if (text !== TEXT || Object.keys(map).length !== 20)
    throw new Error("the loaded document differs from the saved one");
  return ms;
}
