/** The sync status, the offline switch and sign-out. */
import { UnsentError, wipe, type WorkspaceStatus } from "driftwood-sync";
import { useWorkspaceStatus } from "driftwood-sync/react";
import { type ReactNode, useEffect, useState } from "react";
import { showError } from "./errors.tsx";
import { HeaderBar } from "./layout.tsx";
import { user } from "./session.ts";
import { documents } from "./store.ts";
import { explain } from "./words.ts";

function describe({ state, synced, unsent, refusal, refused }: WorkspaceStatus): string {
  if (refusal) return `Not syncing. ${explain(refusal)}`;
  if (state !== "online")
    return unsent > 0 ? `Offline, ${unsent} unsent` : state === "connecting" ? "Connecting…" : "Offline";
  if (refused.length > 0) return `${refused.length} refused`;
  return synced ? "Synced" : "Syncing…";
}

const leave = (): void => location.replace("/");

/** `wipe` waits a few seconds for uploads, and deletes nothing if edits are still unsent or refused. */
async function signOut(): Promise<void> {
  try {
    await wipe({ namespace: user.id });
  } catch (error) {
    if (!(error instanceof UnsentError)) throw error;
    const issues = error.names.length === 1 ? "1 issue" : `${error.names.length} issues`;
    if (!confirm(`Your edits of ${issues} are only on this device. Sign out and lose them?`)) return;
    await wipe({ namespace: user.id, discardUnsent: true });
  }
  leave();
}

export function Header(): ReactNode {
  const status = useWorkspaceStatus(documents);
  const [isSigningOut, setSigningOut] = useState(false);
  // A sign-out closes the workspace in every tab. The tab that signs out must stay until its wipe has finished.
  useEffect(
    () => documents.on("error", ({ code }) => code === "DESTROYED" && !isSigningOut && leave()),
    [isSigningOut],
  );

  function onSignOut(): void {
    if (isSigningOut) return;
    setSigningOut(true);
    signOut()
      .catch(showError)
      .finally(() => setSigningOut(false));
  }

  return (
    <HeaderBar
      state={status.state}
      status={isSigningOut ? "Signing out…" : describe(status)}
      isOffline={status.switchedOff}
      onOffline={(isTicked) => documents.offline(isTicked, { remember: true })}
      onSignOut={onSignOut}
    />
  );
}
