import { useState } from "react";
import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import type { Vault } from "driftwood-sync/encryption";
import { useStatus } from "driftwood-sync/react";
import { LoginForm } from "../components/login-form";
import { OfflineSwitch } from "../components/offline-switch";
import { TroubleBanner } from "../components/trouble-banner";
import { asString } from "../content";
import { recall, remember } from "../device-state";
import { useNoteInHash, useStore } from "../hooks";
import { addressOf, rememberToken } from "../settings";
import { openingTrouble, relayTrouble, wantsToken } from "../words";
import { createVault, lockedNotebooks, privateScopeOf, unlockVault } from "./keyring";

const PASSPHRASE_LENGTH_MIN = 8;
/** Among several notebooks, the form preselects the one in the address, or else the one that this browser opened last. */
const LAST_SCOPE = "last-private-notebook";
const NOT_HERE = "This device does not have the linked notebook. Check the link and your connection.";

/** Asks for the passphrase of a private notebook, or creates one. */
export function UnlockForm({
  keyring,
  onVault,
}: {
  keyring: Doc;
  onVault: (vault: Vault) => Promise<void>;
}): ReactNode {
  const notebooks = lockedNotebooks(
    useStore({ get: () => keyring.toJSON()["vaults"], subscribe: (listener) => keyring.on("change", listener) }),
  );
  const { state, synced } = useStatus(keyring);
  const [wantsNew, setWantsNew] = useState<boolean>();
  const [picked, setPicked] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  const [problem, setProblem] = useState("");
  const linked = privateScopeOf(useNoteInHash());
  const creates = wantsNew ?? (notebooks.length === 0 && linked === undefined);
  const choices = new Map(
    notebooks.map(({ scope, created }) => [scope, `Created ${new Date(created).toLocaleString()}`]),
  );
  if (linked) choices.set(linked, "The one with the linked note");
  const chosen = [picked, linked, asString(recall(LAST_SCOPE)), ...choices.keys()].find(
    (scope) => scope && choices.has(scope),
  );
  if (problem === NOT_HERE && notebooks.some(({ scope }) => scope === chosen)) setProblem("");

  const submit = async (fields: FormData): Promise<void> => {
    const passphrase = asString(fields.get("passphrase"));
    if (creates && passphrase !== fields.get("repeated")) return setProblem("The two passphrases differ.");
    const candidates = notebooks.filter(({ scope }) => scope === chosen);
    if (!creates && candidates.length === 0) return setProblem(NOT_HERE);
    // Dates hardly tell notebooks apart, so the passphrase may choose. A link must not lead into another notebook.
    if (chosen !== linked) candidates.push(...notebooks.filter(({ scope }) => scope !== chosen));
    setProblem("");
    setWantsNew(creates);
    setBusy(true);
    try {
      const vault = await (creates ? createVault(keyring, passphrase) : unlockVault(candidates, passphrase));
      if (vault) {
        remember(LAST_SCOPE, vault.scope);
        return await onVault(vault);
      }
      setProblem(
        chosen === linked && choices.size > 1
          ? "This passphrase is wrong for the notebook with the linked note."
          : "This passphrase is wrong.",
      );
    } catch (error) {
      const { title, advice } = openingTrouble(error);
      setProblem(`${title}. ${advice}`);
    }
    setBusy(false);
  };

  return (
    <main className="message unlock">
      <h1>{creates ? "Create a private notebook" : "Unlock your private notebook"}</h1>
      <p>
        Its notes and pictures are encrypted before they leave this browser. The relay cannot read them, and cannot
        reset a forgotten passphrase.
      </p>
      <ConnectionHelp keyring={keyring} />
      {notebooks.length === 0 && state !== "local" && !synced && (
        <p role="status">
          This device has not heard from the relay. If you already have a private notebook, it appears here once you are
          connected. A new one does not replace it.
        </p>
      )}
      <form
        onSubmit={(event) => {
          event.preventDefault();
          void submit(new FormData(event.currentTarget));
        }}
      >
        {!creates && choices.size > 1 && (
          <label>
            Notebook
            <select className="field" value={chosen} onChange={({ target }) => setPicked(target.value)}>
              {[...choices].map(([scope, label]) => (
                <option key={scope} value={scope}>
                  {label}
                </option>
              ))}
            </select>
          </label>
        )}
        <label>
          Passphrase
          <input
            className="field"
            type="password"
            name="passphrase"
            required
            autoFocus
            minLength={creates ? PASSPHRASE_LENGTH_MIN : 1}
            autoComplete={creates ? "new-password" : "current-password"}
          />
        </label>
        {creates && (
          <label>
            Repeat the passphrase
            <input className="field" type="password" name="repeated" required autoComplete="new-password" />
          </label>
        )}
        {problem && <p role="alert">{problem}</p>}
        <div className="actions">
          <button type="submit" className="button primary" disabled={isBusy}>
            {isBusy ? "Deriving the key…" : creates ? "Create" : "Unlock"}
          </button>
          {choices.size > 0 && !isBusy && (
            <button type="button" className="button" onClick={() => setWantsNew(!creates)}>
              {creates ? "Unlock an existing one" : "Create another"}
            </button>
          )}
          <a className="button bare" href={addressOf("shared")}>
            Shared notebook
          </a>
        </div>
      </form>
      <p>
        The copy in this browser is not encrypted, even while the notebook is locked. Changes that no relay has yet are
        sent after you unlock it.
      </p>
    </main>
  );
}

/** Offers the login or the switch that stands between this tab and the relay. */
function ConnectionHelp({ keyring }: { keyring: Doc }): ReactNode {
  const { refusal, switchedOff } = useStatus(keyring);
  const logIn = (token: string): void => {
    rememberToken(token);
    keyring.setToken(token);
  };
  if (switchedOff)
    return (
      <div>
        <OfflineSwitch off onChange={(off) => keyring.offline(off)} />
      </div>
    );
  return (
    refusal && (
      <TroubleBanner trouble={relayTrouble(refusal)}>
        {wantsToken(refusal) && <LoginForm onToken={logIn} />}
      </TroubleBanner>
    )
  );
}
