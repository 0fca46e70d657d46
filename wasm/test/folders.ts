import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished, vi } from "vitest";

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

/** The bytes of all files, as one string. */
export function dump(folder: string): string {
  return filesUnder(folder)
    .map((file) => readFileSync(file, "latin1"))
    .join();
}

/** Waits until no connection uses the folder. */
export async function released(folder: string): Promise<void> {
  await vi.waitUntil(() => !filesUnder(folder).some((file) => /locks.open\./.test(file)), {
    interval: 5,
  });
}
