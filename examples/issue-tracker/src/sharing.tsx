/** The guests' rights on one issue. They live on the app's server, so changing them needs a connection. */
import { useWorkspaceStatus } from "driftwood-sync/react";
import { type ReactNode, useCallback, useEffect, useState } from "react";
import { GUESTS, type Right } from "../shared/users.ts";
import { showError } from "./errors.tsx";
import { callApi } from "./session.ts";
import { documents } from "./store.ts";

export function Sharing({ name }: { name: string }): ReactNode {
  const isOnline = useWorkspaceStatus(documents).state === "online";
  const [rights, setRights] = useState<Record<string, Right>>();
  const [problem, setProblem] = useState<string>();
  // The user did not ask for this request, and it fails whenever the connection drops, so its error appears in place.
  const load = useCallback((): void => {
    setProblem(undefined);
    callApi<Record<string, Right>>(`shares?name=${encodeURIComponent(name)}`).then(setRights, (error: Error) =>
      setProblem(error.message),
    );
  }, [name]);
  useEffect(() => {
    if (isOnline) load();
  }, [load, isOnline]);

  const share = (user: string, right: Right): void => {
    callApi("shares", { user, name, right }).then(() => setRights((old) => ({ ...old, [user]: right })), showError);
  };

  if (!isOnline) return <p className="hint">Sharing needs a connection.</p>;
  if (problem && !rights)
    return (
      <p className="hint">
        The shares could not be loaded: {problem} <button onClick={load}>Try again</button>
      </p>
    );
  return (
    rights &&
    GUESTS.map((guest) => (
      <label key={guest.id} className="field">
        <span>Share with {guest.name}</span>
        <select value={rights[guest.id]} onChange={({ target }) => share(guest.id, target.value as Right)}>
          <option value="none">Not shared</option>
          <option value="read">Can read</option>
          <option value="write">Can edit</option>
        </select>
      </label>
    ))
  );
}
