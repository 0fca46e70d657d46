/** Offers a reload after a deploy. */
import { useWorkspaceStatus } from "driftwood-sync/react";
import { type ReactNode, useEffect, useState } from "react";
import { documents } from "./store.ts";
import { checkForUpdate, updateReady } from "./updates.ts";

export function UpdateNotice(): ReactNode {
  const [isReady, setReady] = useState(false);
  useEffect(() => void updateReady.then(() => setReady(true)), []);

  // A new connection, or an edit by a newer release, suggests that there was a deploy.
  const isOnline = useWorkspaceStatus(documents).state === "online";
  useEffect(() => {
    if (isOnline) checkForUpdate();
    return documents.on("error", ({ code }) => code === "SCHEMA_TOO_NEW" && checkForUpdate());
  }, [isOnline]);

  return (
    isReady && (
      <p className="notice">
        A new version is ready. Your edits are kept. <button onClick={() => location.reload()}>Reload</button>
      </p>
    )
  );
}
