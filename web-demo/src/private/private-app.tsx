/** The page of a private notebook. Only this folder imports the encryption entry, and the shared notebook does not load it. */
import { useState } from "react";
import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import type { Vault } from "driftwood-sync/encryption";
import { App } from "../app";
import { Icon } from "../components/icon";
import type { IdentityStore } from "../identity";
import { resumeLastNote } from "../last-note";
import { Notebook } from "../notebook";
import { noteInHash } from "../settings";
import type { Settings } from "../settings";
import { RelayPanel } from "./relay-panel";
import { UnlockForm } from "./unlock-form";
import "./private.css";

export function PrivateApp({
  keyring,
  identity,
  settings,
}: {
  keyring: Doc;
  identity: IdentityStore;
  settings: Settings;
}): ReactNode {
  const [notebook, setNotebook] = useState<Notebook>();
  const [showsRelay, setShowsRelay] = useState(() => matchMedia("(min-width: 1201px)").matches);
  const openWith = async (vault: Vault): Promise<void> => {
    const opened = await Notebook.open(settings, identity, vault);
    // Other devices cannot read the notes until the relay has the wrapped key too.
    opened.status.watch(keyring);
    if (noteInHash(location.hash)?.startsWith(vault.scope) === false) history.replaceState(null, "", location.search);
    resumeLastNote(opened);
    setNotebook(opened);
  };
  if (notebook === undefined) return <UnlockForm keyring={keyring} onVault={openWith} />;

  const [relay] = settings.relays;
  const links = (
    <>
      {relay && (
        <button
          type="button"
          className="button bare side-link"
          aria-pressed={showsRelay}
          onClick={() => setShowsRelay(!showsRelay)}
        >
          <Icon name="relay" />
          What the relay sees
        </button>
      )}
      <button type="button" className="button bare side-link" onClick={() => void lock(notebook)}>
        <Icon name="lock" />
        Lock
      </button>
    </>
  );
  const panel = relay && showsRelay && (
    <RelayPanel notebook={notebook} relay={relay} onClose={() => setShowsRelay(false)} />
  );
  return (
    <App
      notebook={notebook}
      startup={{ notes: [], opening: Promise.resolve(notebook), trouble: null }}
      identity={identity}
      settings={settings}
      links={links}
      panel={panel}
    />
  );
}

/** The key exists only in this page's memory, so a reload removes it. */
async function lock({ status }: Notebook): Promise<void> {
  while (status.get().level === "saving") {
    await new Promise<void>((resolve) => {
      const unsubscribe = status.subscribe(() => {
        unsubscribe();
        resolve();
      });
    });
  }
  if (
    status.get().level !== "trouble" ||
    confirm("This device could not store your latest changes, so locking may lose them. Lock anyway?")
  )
    location.reload();
}
