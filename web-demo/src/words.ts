/** The words for what can go wrong, and for where things are saved: what happened, then what to do. An error's code chooses them, because its message is for developers. */
import type { StorageReport } from "driftwood-sync";
import type { PageStatus } from "./page-status";

export interface Trouble {
  readonly title: string;
  readonly advice: string;
}

/** Said in a note that somebody else took off the list. */
export const DELETED: Trouble = {
  title: "Somebody deleted this note",
  advice: "It is no longer in the list of notes. What you write here is kept, and there again once you put the note back.",
};

/** Says why a document could not be opened. */
export function openingTrouble(error: unknown): Trouble {
  switch (codeOf(error)) {
    case "STORE_CORRUPT":
      return {
        title: "The notes stored in this browser are damaged",
        advice:
          "Nothing was changed. If they are on a relay or in another browser too, clear this site’s data in the browser’s settings and open the page again: they come back from there. If not, keep a copy of the browser’s profile first.",
      };
    case "FORMAT_TOO_NEW":
      return {
        title: "These notes were written by a newer version of this page",
        advice: "Nothing was changed. Close the page’s other tabs and reload this one to get the newer version.",
      };
    case "STORAGE_UNAVAILABLE":
    case "STORAGE_FAILED":
      return {
        title: "This browser does not let the page store anything",
        advice:
          "Private windows and strict cookie settings do that. Allow site data for this page, or use a normal window, then reload.",
      };
    case "STORAGE_FULL":
      return {
        title: "There is no room left on this device",
        advice: "Free some disk space, or clear the data of other sites in the browser’s settings, then reload.",
      };
    case "INVALID_ARGUMENT":
    case "LIMIT_NAME":
      return {
        title: "The address of this page is not right",
        advice: "Its part after the question mark names a relay or a notebook that cannot be used. Check the link that you followed.",
      };
    case "LOAD_FAILED":
      return {
        title: "The sync engine did not start",
        advice: "It needs WebAssembly. Check that no extension or policy blocks it, then try again.",
      };
    default:
      return {
        title: "The notes could not be opened",
        advice: "Nothing was changed. Reload the page to try again.",
      };
  }
}

/** Says what is wrong with the storage while the page is open. */
export function storageTrouble(report: StorageReport): Trouble {
  switch (report.code) {
    case "STORAGE_FULL":
      return {
        title: "There is no room left on this device",
        advice:
          "Your latest changes are in this tab only. Keep it open and free some disk space; saving is tried again by itself.",
      };
    case "STORAGE_UNAVAILABLE":
      return {
        title: "This browser keeps nothing for this page",
        advice: "Your notes last as long as this tab is open, unless a relay has them. The page keeps trying to reach its storage.",
      };
    case "STORE_CORRUPT":
      return {
        title: "A damaged record was found on this device",
        advice: "It was left out. What a relay or another browser holds of it comes back when they are reached.",
      };
    case "FORMAT_TOO_NEW":
      return {
        title: "A newer version of this page is open in another tab",
        advice: "This tab cannot store changes. Reload it to get the newer version; your changes are kept.",
      };
    default:
      return {
        title: "This device could not store your latest changes",
        advice: "They are in this tab only. Keep it open; saving is tried again by itself.",
      };
  }
}

/** Says what a relay refused. */
export function relayTrouble(error: unknown): Trouble {
  if (wantsUnlocking(error)) return { title: "A private notebook has unsent edits", advice: "They are saved on this device. Unlock that notebook to send them." };
  switch (codeOf(error)) {
    case "STORAGE_CLEARED":
      return {
        title: "The browser has deleted the notes on this device",
        advice: "The open note is stored again. Other notes and pictures return only if a relay has them.",
      };
    case "UNAUTHENTICATED":
      return {
        title: "The relay asks for a login",
        advice: "Changes stay on this device until it accepts one. Who runs the relay hands out tokens.",
      };
    case "FORBIDDEN":
      return {
        title: "The relay does not let you change this notebook, or not read it",
        advice: "Unsent changes stay on this device. Another token may help.",
      };
    case "PURGED":
      return {
        title: "This notebook was deleted for good on the relay",
        advice: "Your copy stays on this device alone. Copy what you want to keep into a notebook of another name.",
      };
    case "LIMIT_ATTACHMENT_SIZE":
      return { title: "The picture is too large", advice: "It was left out. Choose a smaller one." };
    case "ENCRYPTION_UNSUPPORTED":
      return { title: "The relay does not take this private notebook", advice: "Changes stay on this device. Ask the relay’s operator to allow encrypted notes." };
    case "UNRELATED_RELAY":
      return {
        title: "These notes belong to another relay",
        advice: "Nothing was sent. Go back to that relay, or add &new-relay to the address to upload all notes here.",
      };
    case "UNSUPPORTED_VERSION":
      return { title: "The relay speaks another version", advice: "Changes stay on this device. Reload the page. If that does not help, the relay needs an update." };
    case "PICTURE_OMITTED":
      return { title: "Pictures were left out of the paste", advice: "Copy each picture by itself, and paste it into the page." };
    case "INVALID_ARGUMENT":
      return { title: "This edit was not made", advice: "A page takes no files but pictures. To add one, or to change a table’s rows or columns, turn Suggest off." };
    case "EDIT_HIDDEN":
      return {
        title: "Another user deleted an item that you changed",
        advice: "Your change is hidden with the item. It returns if they undo the deletion within a week.",
      };
    case "CLOCK_AHEAD":
      return {
        title: "This device’s clock is ahead of the relay’s",
        advice: "Set the clock right; until then changes stay on this device.",
      };
    case "LIMIT_DOCUMENTS":
      return {
        title: "More notes are open here than the relay takes at a time",
        advice: "Changes in some of them stay on this device. Reload the page, and open those notes again.",
      };
    case "STORAGE_FULL":
      return { title: "The relay has no room left", advice: "Changes stay on this device until it has." };
    case "QUOTA_BYTES":
    case "QUOTA_DOCUMENTS":
      return { title: "Your space on the relay is used up", advice: "Changes stay on this device. Ask the relay’s operator for more space." };
    case "LIMIT_DOCUMENT_SIZE":
      return { title: "A note is too large to sync", advice: "Its changes stay on this device. Move some of its content to another note." };
    case "RULE_REFUSED":
    case "LIMIT_DELTA":
    case "LIMIT_VALUE":
    case "INVALID_VALUE":
    case "EDIT_CONFLICT":
      return { title: "A change could not be kept", advice: "It was too large, or is not allowed here. Check the note, and try a smaller change." };
    case "ORIGIN_REFUSED":
    case "REMOTE_REFUSED":
    case "WRONG_ADDRESS":
    case "UPGRADE_BLOCKED":
    case "CONNECTION_BLOCKED":
      return { title: "This page cannot connect to the relay", advice: "Changes stay on this device. Check the link that you followed, or tell the relay’s operator." };
    case "ATTACHMENT_MISSING":
    case "TRANSFER_FAILED":
      return { title: "A picture could not be transferred", advice: "The page tries again when it reconnects." };
    case "FILE_UNREADABLE":
      return { title: "The picture could not be read", advice: "Choose the file again." };
    case "KEY_MISSING":
    case "DECRYPTION_FAILED":
      return { title: "A private note could not be decrypted", advice: "Lock the notebook and unlock it again." };
    case "PANIC":
      return { title: "The page has stopped working", advice: "Your saved notes are intact. Reload the page." };
    default:
      return { title: "Something could not be saved or synced", advice: "Check your latest change. If this message returns, reload the page." };
  }
}

/** Whether another token may help. */
export function wantsToken(error: unknown): boolean {
  const code = codeOf(error);
  return code === "UNAUTHENTICATED" || code === "FORBIDDEN";
}

/** Whether an upload needs the key of a locked notebook. Only the message has the cause. */
export function wantsUnlocking(error: unknown): boolean {
  return codeOf(error) === "UPLOAD_FAILED" && (error as Error).message.includes("KEY_MISSING");
}

/** The badge: where the last change is saved. */
export function savedWords({ level, storage }: PageStatus): string {
  switch (level) {
    case "trouble":
      return `Storage problem: ${shortTrouble(storage)}`;
    case "nothing":
      return "Nothing to save yet";
    case "saving":
      return "Saving…";
    case "local":
      return "Saved on this device";
    case "relay":
      return "Saved on a relay";
    case "replicated":
      return "Saved on two relays";
  }
}

function shortTrouble(storage: StorageReport | null): string {
  switch (storage?.code) {
    case "STORAGE_FULL":
      return "no room left";
    case "STORAGE_UNAVAILABLE":
      return "nothing is kept";
    default:
      return "not stored";
  }
}

/** The connection, in a word or two. */
export function connectionWords(state: PageStatus["state"], switchedOff: boolean): string {
  if (switchedOff) return "Offline";
  switch (state) {
    case "local":
      return "This browser only";
    case "connecting":
      return "Connecting…";
    case "online":
      return "Connected";
    case "refused":
      return "Refused by the relay";
    case "offline":
      return "No relay in reach";
  }
}

/** The count and its noun, which a narrow screen leaves out. */
export function waitingWords({ unsaved, unsentNotes }: PageStatus): [count: string, noun: string] {
  // A closed note has at least one.
  if (unsentNotes > 0) return [`${(unsaved + unsentNotes).toLocaleString()}+`, "changes"];
  return [unsaved.toLocaleString(), unsaved === 1 ? "change" : "changes"];
}

function codeOf(error: unknown): string | null {
  if (typeof error !== "object" || error === null || !("code" in error)) return null;
  return typeof error.code === "string" ? error.code : null;
}
