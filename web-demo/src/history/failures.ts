/** Explains a failed history request in a user's words. */
import type { DriftwoodErrorShape } from "driftwood-sync";

export const NEEDS_CONNECTION =
  "The history is kept on the relay, so it needs a connection. Your edits are not affected.";

const EXPLANATIONS: Readonly<Record<string, string>> = {
  OFFLINE: NEEDS_CONNECTION,
  NO_RELAY: "There is no history, because this notebook has no relay to keep it.",
  HISTORY_UNSUPPORTED: "There is no history, because this relay does not keep one. Its operator can turn it on.",
  HISTORY_FORBIDDEN: "Your login does not allow this. Ask for the right to edit this note.",
  UNAUTHENTICATED: "Log in to use the history.",
  UNKNOWN_VERSION: "The relay no longer has this version. Choose another one.",
  HISTORY_FULL: "This note has too many named versions. Rename one of those instead.",
  HISTORY_TOO_LARGE: "This note’s history is too large to continue. You can still copy text from a version.",
};

export function explain({ code }: DriftwoodErrorShape): string {
  return EXPLANATIONS[code] ?? "The relay could not do this. Try again in a moment.";
}
