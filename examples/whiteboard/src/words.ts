/** Puts errors into the user's words. The library's messages are written for developers, so the code chooses the text. */
const PICTURE = "A picture could not be loaded. Reload the page, or add the picture again.";
const FULL = "This board is full. Delete some shapes or pictures.";
const OUTDATED = "This version of the app is out of date. Reload the page.";
export const TEXT_DELETED = "Another user deleted the text that you were editing. Press Escape to continue.";

const WORDS: Record<string, string> = {
  ATTACHMENT_MISSING: PICTURE,
  FILE_UNREADABLE: PICTURE,
  HASH_MISMATCH: PICTURE,
  TRANSFER_FAILED: "Pictures cannot reach the server at the moment. Yours stay on this device until they can.",
  FORBIDDEN: "You may not edit this board. Your edits stay on this device.",
  QUOTA_BYTES: FULL,
  LIMIT_DOCUMENT_SIZE: FULL,
  LIMIT_DELTA: "That edit was too large, and was taken back. Make it in smaller parts.",
  CLOCK_AHEAD: "This device's clock is ahead. Correct its date.",
  STORAGE_FULL: "This device is out of space. Free some before you close the tab.",
  STORAGE_FAILED: "This device could not store your edits. Keep the tab open until it shows “Saved”.",
  STORAGE_UNAVAILABLE: "This browser cannot store the board. Keep the tab open until it shows “Saved”.",
  UNRELATED_RELAY: "This device has the board of another server. Clear the site's data to start afresh.",
  UNSUPPORTED_VERSION: OUTDATED,
  FORMAT_TOO_NEW: OUTDATED,
};

export function explain(error: unknown): string {
  const code = (error as { code?: string } | undefined)?.code ?? "";
  return WORDS[code] ?? "Something went wrong. Try again, or reload the page.";
}
