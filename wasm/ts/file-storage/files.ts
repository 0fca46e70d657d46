/** Durable file operations. Files and folders are private to their owner. */
import { mkdir, open } from "node:fs/promises";
import { dirname } from "node:path";

export const FILE_MODE = 0o600;

export function hasCode(error: unknown, ...codes: string[]): boolean {
  return codes.includes((error as { code?: string }).code ?? "");
}

/** Makes the creation and renaming of a folder's entries durable. Windows has no such call. */
export async function syncFolder(path: string): Promise<void> {
  if (process.platform === "win32") return;
  const folder = await open(path, "r");
  await folder.sync().finally(() => folder.close());
}

/** Creates a folder and its missing ancestors. `path` is absolute. */
export async function createFolder(path: string): Promise<void> {
  const first = await mkdir(path, { recursive: true, mode: 0o700 });
  if (first === undefined) return;
  for (let created = path; created.length >= first.length; created = dirname(created))
    await syncFolder(dirname(created));
}
