import type { ReactNode } from "react";
import { useWorkspaceStatus } from "driftwood-sync/react";
import type { Notebook } from "../notebook";

/** A download of fewer documents ends too soon to read a progress bar. */
const DOCUMENTS_MIN = 10;

export function DownloadProgress({ workspace }: { workspace: Notebook["workspace"] }): ReactNode {
  const { progress } = useWorkspaceStatus(workspace);
  if (!progress || progress.total < DOCUMENTS_MIN) return null;
  return (
    <label className="download">
      Downloading {progress.done.toLocaleString()} of {progress.total.toLocaleString()}
      <progress value={progress.done} max={progress.total} />
    </label>
  );
}
