import { useEffect } from "react";
import { useStore } from "../hooks";
import type { Notebook } from "../notebook";
import { relayTrouble, storageTrouble, wantsToken, wantsUnlocking } from "../words";
import { LoginForm } from "./login-form";
import { TroubleBanner } from "./trouble-banner";

/** What is wrong with this device's storage and with the relays, if anything is. */
export function Troubles({ notebook }: { notebook: Notebook }) {
  const { storage, error } = useStore(notebook.status);
  useEffect(() => {
    const withdraw = (): unknown => notebook.status.get().error === error && notebook.status.dismissError();
    if (error?.code === "PICTURE_OMITTED") {
      const listening = new AbortController();
      for (const type of ["paste", "hashchange"]) addEventListener(type, withdraw, { capture: true, signal: listening.signal });
      return () => listening.abort();
    }
    if (!wantsUnlocking(error)) return;
    // No event reports that another tab has sent the edits.
    const timer = setInterval(() => notebook.hasLockedEdits().then((has) => has || withdraw(), console.warn), 1000);
    return () => clearInterval(timer);
  }, [notebook, error]);
  return (
    <>
      {storage && (
        <TroubleBanner
          trouble={storageTrouble(storage)}
          onDismiss={storage.code === "STORE_CORRUPT" ? () => notebook.status.dismissStorage() : undefined}
        />
      )}
      {error && (
        <TroubleBanner trouble={relayTrouble(error)} onDismiss={() => notebook.status.dismissError()}>
          {wantsToken(error) && <LoginForm onToken={(token) => notebook.setToken(token)} />}
        </TroubleBanner>
      )}
    </>
  );
}
