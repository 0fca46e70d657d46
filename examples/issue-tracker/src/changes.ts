/** Puts the changes of a version, or of refused work, into the user's words. */
import type { RefusedChange } from "driftwood-sync";
import type { VersionChange } from "driftwood-sync/history";

/** Refused work does not have the content that it has removed. */
export function describe(change: VersionChange | RefusedChange): string[] {
  const [root] = change.path;
  if (root !== "meta" && root !== "description") return [];
  const [to, from] = root === "meta" ? [" to the title", " from the title"] : ["", ""];
  if (change.kind === "set" && typeof change.value === "string") return [`Set ${change.key} to “${change.value}”`];
  if (change.container === "text" && change.kind === "insert") return [`Added “${change.value.trim()}”${to}`];
  if (change.container === "text" && change.kind === "remove")
    return ["removed" in change ? `Removed “${change.removed.trim()}”${from}` : `Removed some text${from}`];
  if (change.container === "set" && change.kind === "insert")
    return change.value.map((label) => `Added the label ${label as string}`);
  if (change.container === "set" && change.kind === "remove")
    return "removed" in change
      ? change.removed.map((label) => `Removed the label ${label as string}`)
      : ["Removed a label"];
  return change.kind === "format" ? ["Changed the formatting"] : [];
}
