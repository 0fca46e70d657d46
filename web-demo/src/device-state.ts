/** Reading state that the tabs of one browser share and that is never synced. Losing it loses no content. */
import { localStorageOrNull } from "./identity";

export function recall(key: string): unknown {
  try {
    return JSON.parse(localStorageOrNull()?.getItem(`driftwood-${key}`) ?? "null");
  } catch {
    return null;
  }
}

export function remember(key: string, value: unknown): void {
  try {
    localStorageOrNull()?.setItem(`driftwood-${key}`, JSON.stringify(value));
  } catch {
    // The storage is full. The documents report that themselves.
  }
}
