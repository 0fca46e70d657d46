/** Puts errors into the user's words. The library's messages are written for developers, so the code chooses the text. */
const FULL = "The server has no room for this. Ask your administrator for more.";
const UNREACHABLE = "The server cannot be reached. Try again when you are online.";
const OUTDATED = "This version of the app is out of date. Reload the page.";

const WORDS: Record<string, string> = {
  OFFLINE: UNREACHABLE,
  TRANSFER_FAILED: UNREACHABLE,
  UNAUTHENTICATED: "The server does not accept your sign-in. Reload the page.",
  FORBIDDEN: "You may no longer edit this issue. Ask a member to share it with you.",
  RULE_REFUSED: "The server does not allow this edit.",
  INVALID_EDIT: "This value is not allowed.",
  UPDATE_FAILED: "Some issues were not changed. Apply the edit again.",
  QUOTA_BYTES: FULL,
  QUOTA_DOCUMENTS: FULL,
  LIMIT_DELTA: "This edit is too large. Make it in smaller parts.",
  LIMIT_DOCUMENT_SIZE: "This issue is too large. Shorten its description.",
  CLOCK_AHEAD: "This device's clock is ahead. Correct its date.",
  STORAGE_FULL: "This device is out of space. Free some before you close the tab.",
  STORAGE_FAILED: "This device could not store your edits. Keep the tab open until it shows “Synced”.",
  STORAGE_UNAVAILABLE: "This browser cannot store issues. Keep the tab open until it shows “Synced”.",
  UNRELATED_RELAY: "This device has the issues of another server. Sign out to remove them.",
  UNSUPPORTED_VERSION: OUTDATED,
  FORMAT_TOO_NEW: OUTDATED,
  SCHEMA_TOO_NEW: OUTDATED,
};

export function explain(error: unknown): string {
  const { code = "", cause } = (error ?? {}) as { code?: string; cause?: { code?: string } };
  if (code === "UPDATE_FAILED" && cause?.code === "OFFLINE")
    return "Issues that are not on this device were not changed. Apply the edit again when you are online.";
  return WORDS[code] ?? "Something went wrong. Try again, or reload the page.";
}
