/**
 * Gives the WebAssembly module a clock that advances only when one of its timers of at most five seconds fires.
 *
 * The client driver has periodic fallbacks, such as the outbox round every 30 seconds. With this clock they stay away, so a test can
 * wait patiently and still fails if only a fallback would do the work. The driver runs all its deadlines on one timer and compares
 * them with its clock, so postponing that timer would not be enough.
 *
 * Call it before the module loads. It refers to nothing outside itself, so it also works as the init script of a page.
 */
export function stopClockWhenIdle(): void {
  type Import = (...args: unknown[]) => number;
  const SHORT_MS_MAX = 5_000;
  let nowMs = 0;

  /** The names of the imports are minified, so they are found by their source. */
  function replace(imports: WebAssembly.Imports, source: RegExp, wrap: (real: Import) => Import): void {
    const found = Object.values(imports).flatMap((module) =>
      Object.keys(module)
        .filter((name) => source.test(String(module[name] as Import)))
        .map((name) => ({ module, name })),
    );
    if (found.length === 0) throw new Error(`no import of the module matches ${source}; update stopClockWhenIdle`);
    for (const { module, name } of found) module[name] = wrap(module[name] as Import);
  }

  function takeOver([module, imports]: unknown[]): unknown[] {
    const own = imports as WebAssembly.Imports;
    // This is the HTTP parser of Node's `WebSocket` and `fetch`.
    if ("env" in own) return [module, imports];
    nowMs = performance.now();
    replace(own, /\bperformance\.now\(\)/, () => () => nowMs);
    // Some tests move or stop the page's clocks. The module follows a jump of the date, and stays behind a stopped clock.
    replace(own, /\bDate\.now\(\)/, (real) => () => Math.floor(real() - (performance.now() - nowMs)));
    replace(own, /\bsetTimeout\(/, (real) => (callback, ms) => {
      if (Number(ms) > SHORT_MS_MAX) return real(callback, ms);
      const [startMs, realStartMs] = [nowMs, performance.now()];
      return real(() => {
        nowMs = Math.max(nowMs, startMs + Math.min(Number(ms), performance.now() - realStartMs));
        (callback as () => void)();
      }, ms);
    });
    Object.assign(globalThis, { hasIdleClock: true });
    return [module, imports];
  }

  for (const name of ["instantiate", "instantiateStreaming", "Instance"] as const) {
    const loader = new Proxy(WebAssembly[name], {
      apply: (real, self, args) => Reflect.apply(real, self, takeOver(args)),
      construct: (real, args) => Reflect.construct(real, takeOver(args)),
    });
    Object.assign(WebAssembly, { [name]: loader });
  }
}
