/** Reads the CPU time of a process from /proc, so it needs Linux. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";

const ticksPerSecond = Number(execFileSync("getconf", ["CLK_TCK"]));

/** User and system time of all its threads, in seconds. @param {import("node:child_process").ChildProcess} child */
export function cpuSecondsOf(child) {
  const fields = readFileSync(`/proc/${child.pid}/stat`, "utf8").split(") ")[1].split(" ");
  return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond;
}
