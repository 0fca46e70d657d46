import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished, vi } from "vitest";

import { withInflatedRows } from "./stored-rows.js";

/** A folder that is deleted after the current test. */
export function temporaryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "driftwood-"));
  onTestFinished(async () => {
    await released(folder);
    rmSync(folder, { recursive: true });
  });
  return folder;
}

export function filesUnder(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
}

/** The bytes of all files and of their compressed rows, as one string. */
export function dump(folder: string): string {
  return filesUnder(folder)
    .map((file) => withInflatedRows(readFileSync(file)).toString("latin1"))
    .join();
}

/** Waits until no connection uses the folder. */
export async function released(folder: string): Promise<void> {
  await vi.waitUntil(() => !filesUnder(folder).some((file) => /locks.open\./.test(file)), {
    interval: 5,
  });
}
