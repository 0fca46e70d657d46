/** Runs scripts that use the built package in new Node processes. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";

const PRELUDE = `import * as dw from "driftwood-sync"; import { fileStorage } from "driftwood-sync/node";
  const { folder, ...options } = JSON.parse(process.argv[1]);
  if (folder) options.storage = fileStorage(folder);
  const print = (value) => console.log(JSON.stringify(value));`;

/** The script sees `dw`, `options` and `print`. `printed` resolves when the process has exited by itself or was killed by SIGKILL. */
export function startScript(options: object, script: string) {
  const args = ["--input-type=module", "--eval", PRELUDE + script, JSON.stringify(options)];
  const child = spawn(process.execPath, args, { cwd: import.meta.dirname, timeout: 300_000 });
  const values: unknown[] = [];
  let stderr = "";
  child.stderr.on("data", (chunk: Buffer) => {
    stderr += chunk.toString();
  });
  const lines = createInterface(child.stdout).on("line", (line) => values.push(JSON.parse(line)));
  const printed = once(child, "close").then(([code, signal]) => {
    if (code !== 0 && signal !== "SIGKILL") throw new Error(`the script ended with ${code ?? signal}:\n${stderr}`);
    return values;
  });
  return { child, lines, values, printed };
}

export const runScript = (options: object, script: string): Promise<unknown[]> => startScript(options, script).printed;
