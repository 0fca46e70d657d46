import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";

// Starting precise coverage makes V8 discard all optimised code. The script does that in `push`, which the module calls in `stats`.
const SCRIPT = `
  import { Session } from "node:inspector";
  import { open } from ${JSON.stringify(new URL("../dist/index.node.js", import.meta.url).href)};
  const [doc, inspector, { push }] = [await open("a"), new Session(), Array.prototype];
  inspector.connect();
  inspector.post("Profiler.enable");
  let isArmed = false;
  Array.prototype.push = function (...args) {
    if (isArmed && args[0] instanceof Uint8Array) {
      isArmed = false;
      inspector.post("Profiler.startPreciseCoverage", { callCount: true });
    }
    return push.apply(this, args);
  };
  for (let i = 0; i < 20_000; i++) doc.stats();
  isArmed = true;
  doc.stats();
  console.log(isArmed ? "not deoptimised" : "survived");
`;

test("Node survives a deoptimisation during a call that returns an object", () => {
  const flags = ["--no-concurrent-recompilation", "--invocation-count-for-turbofan=100", "--input-type=module"];
  expect(execFileSync(process.execPath, [...flags, "--eval", SCRIPT], { encoding: "utf8" }).trim()).toBe("survived");
});
