import { useStatus } from "driftwood-sync/react";
import { useStore } from "../hooks";
import type { Notebook } from "../notebook";
import { Connection } from "./connection";
import { Icon } from "./icon";
import { OfflineSwitch } from "./offline-switch";
import { SavedBadge } from "./saved-badge";

/** Takes the place of the status bar while the page shows previews. */
export function OpeningStatus() {
  return (
    <section className="status" aria-label="Saving and connection">
      <span className="badge" data-level="nothing">
        <Icon name="saving" />
        Opening…
      </span>
    </section>
  );
}

/** How things stand. It changes several times with each key, and so is drawn by itself. */
export function StatusBar({ notebook, shared }: { notebook: Notebook; shared: boolean }) {
  const status = useStore(notebook.status);
  const { switchedOff } = useStatus(notebook.doc);
  return (
    <section className="status" aria-label="Saving and connection">
      <SavedBadge status={status} />
      <Connection status={status} switchedOff={switchedOff} />
      {shared && <OfflineSwitch off={switchedOff} onChange={(off) => notebook.workOffline(off)} />}
    </section>
  );
}
