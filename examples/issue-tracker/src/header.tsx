import type { WorkspaceStatus } from "driftwood-sync";
import { useWorkspaceStatus } from "driftwood-sync/react";
import type { ReactNode } from "react";
import { HeaderBar } from "./layout.tsx";
import { documents } from "./store.ts";

function describe({ state, synced, unsent, refusal, refused }: WorkspaceStatus): string {
  if (refusal) return `Not syncing: ${refusal.message}`;
  if (state !== "online")
    return unsent > 0 ? `Offline, ${unsent} unsent` : state === "connecting" ? "Connecting…" : "Offline";
  if (refused.length > 0) return `${refused.length} refused`;
  return synced ? "Synced" : "Syncing…";
}

export function Header(): ReactNode {
  const status = useWorkspaceStatus(documents);
  return (
    <HeaderBar state={status.state} status={describe(status)} onOffline={(isOffline) => documents.offline(isOffline)} />
  );
}
