/** The guests' rights on one issue. They live on the app's server, so changing them needs a connection. */
import type { Doc } from "driftwood-sync";
import { useOthers, useWorkspaceStatus } from "driftwood-sync/react";
import { type ReactNode, useEffect, useState } from "react";
import type { Issue, Person } from "../shared/issue.ts";
import { GUESTS, type Right } from "../shared/users.ts";
import { showError } from "./errors.tsx";
import { callApi } from "./session.ts";
import { documents } from "./store.ts";
import { explain } from "./words.ts";

export function Sharing({ doc }: { doc: Doc<Issue, Person> }): ReactNode {
  const { name } = doc;
  const isOnline = useWorkspaceStatus(documents).state === "online";
  const [rights, setRights] = useState<Record<string, Right>>();
  const [problem, setProblem] = useState<string>();
  const [requests, setRequests] = useState(0);
  const reload = (): void => setRequests((count) => count + 1);
  // A member announces a change through presence. The others then ask the server, which alone knows the rights.
  const announcements = [...useOthers(doc).values()].map((person) => person?.sharedAt ?? 0).join();

  useEffect(() => {
    if (!isOnline) return undefined;
    let isLatest = true;
    setProblem(undefined);
    // The user did not ask for this request, and it fails whenever the connection drops, so its error appears in place.
    callApi<Record<string, Right>>(`shares?name=${encodeURIComponent(name)}`).then(
      (loaded) => isLatest && setRights(loaded),
      (error: unknown) => isLatest && setProblem(explain(error)),
    );
    return () => void (isLatest = false);
  }, [name, isOnline, announcements, requests]);

  async function share(user: string, right: Right): Promise<void> {
    // The user may close the panel before the server answers, so this keeps the document open for the announcement.
    const issue = await documents.open<Issue, Person>(name);
    try {
      await callApi("shares", { user, name, right });
      reload();
      issue.presence.set({ ...issue.presence.self, sharedAt: Date.now() });
    } finally {
      await issue.close();
    }
  }

  if (!isOnline) return <p className="hint">Sharing needs a connection.</p>;
  if (problem)
    return (
      <p className="hint">
        The shares could not be loaded. {problem} <button onClick={reload}>Try again</button>
      </p>
    );
  return (
    rights &&
    GUESTS.map((guest) => (
      <label key={guest.id} className="field">
        <span>Share with {guest.name}</span>
        <select
          value={rights[guest.id]}
          onChange={({ target }) => void share(guest.id, target.value as Right).catch(showError)}
        >
          <option value="none">Not shared</option>
          <option value="read">Can read</option>
          <option value="write">Can edit</option>
        </select>
      </label>
    ))
  );
}
