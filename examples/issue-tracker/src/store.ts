/** The issues: a Driftwood workspace, and a TanStack DB collection of its summaries. */
import { createCollection } from "@tanstack/react-db";
import { randomId, workspace } from "driftwood-sync";
import "driftwood-sync/schema";
import { workspaceCollectionOptions } from "driftwood-sync/tanstack";
import { keep, PREFIX, workspaceOptions } from "../shared/issue.ts";
import { showError, showSyncError } from "./errors.tsx";
import { showFailure } from "./first-render.tsx";
import type { Row } from "./layout.tsx";
import { getToken, user } from "./session.ts";

// With a namespace, this resolves with the local data even if no token can be fetched.
export const documents = await workspace(PREFIX, {
  // The board shows the progress of the first download.
  waitForDownload: false,
  ...workspaceOptions,
  keep,
  relay: import.meta.env.RELAY_URL,
  namespace: user.id,
  token: getToken,
}).catch((error: unknown) => {
  showFailure(error);
  throw error;
});
documents.on("error", showSyncError);

export const issues = createCollection(
  workspaceCollectionOptions({ workspace: documents, map: "meta", containers: { title: "text", labels: "set" } }),
);
// Otherwise the first render would replace the preview with an empty board.
await issues.preload();

export function createIssue(title: string): void {
  issues
    .insert({ id: randomId(), title, state: "Open", created: Date.now(), assignee: "", labels: [] })
    .when("settled")
    .catch(showError);
}

/** Writes only the fields that `edit` changes. If the schema refuses them, the row rolls back. */
export function updateIssue(id: string, edit: (issue: Row) => void): void {
  issues.update(id, edit).when("settled").catch(showError);
}
