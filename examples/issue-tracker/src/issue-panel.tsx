/** One issue. Its fields come from the collection, and its texts and history from the open document. */
import { eq, useLiveQuery } from "@tanstack/react-db";
import type { Doc } from "driftwood-sync";
import { useDoc, useSnapshot, useStatus, useStored } from "driftwood-sync/react";
import { schemaStatus } from "driftwood-sync/schema";
import { type ReactNode, useEffect } from "react";
import { type Issue, LABELS, type Person, PREFIX, type State, STATES } from "../shared/issue.ts";
import { MEMBERS } from "../shared/users.ts";
import { Description } from "./description.tsx";
import { showError, showSyncError } from "./errors.tsx";
import { History } from "./history.tsx";
import type { Row } from "./layout.tsx";
import { user } from "./session.ts";
import { Sharing } from "./sharing.tsx";
import { documents, issues, updateIssue } from "./store.ts";
import { Title } from "./title.tsx";

export function IssuePanel({ id, onClose }: { id: string; onClose: (focusId: string) => void }): ReactNode {
  const { data: row } = useLiveQuery(
    (query) =>
      query
        .from({ issue: issues })
        .where(({ issue }) => eq(issue.id, id))
        .findOne(),
    [id],
  );
  const close = (): void => onClose(`card-${id}`);
  const moveToTrash = (): void => {
    onClose("trash");
    documents.delete(PREFIX + id).catch(showError);
  };
  return (
    <aside
      aria-label="Issue"
      onKeyDown={({ key, nativeEvent }) => key === "Escape" && !nativeEvent.isComposing && close()}
    >
      <div className="actions">
        {row && user.isMember && <button onClick={moveToTrash}>Move to trash</button>}
        <button autoFocus onClick={close}>
          Close
        </button>
      </div>
      {row ? (
        <OpenIssue row={row} />
      ) : (
        <p className="empty">This issue is in the trash, or you no longer have access to it.</p>
      )}
    </aside>
  );
}

/** Keeps the document open only while the issue is listed, because a loss of access closes it and removes the local copy. */
function OpenIssue({ row }: { row: Row }): ReactNode {
  const doc = useDoc(
    () => documents.open<Issue, Person>(PREFIX + row.id, { presence: { name: user.name, colour: user.colour } }),
    [row.id],
  );
  return doc && <Details doc={doc} row={row} />;
}

function Details({ doc, row }: { doc: Doc<Issue, Person>; row: Row }): ReactNode {
  const { access, loaded, state } = useStatus(doc);
  // An issue that was created offline is stored, although it has never been downloaded.
  const isStored = useStored(documents, doc.name);
  useEffect(() => doc.on("error", showSyncError), [doc]);
  // Any change can come from a newer release, so each one renders this component again.
  useSnapshot(doc);
  const { outdated } = schemaStatus(doc);
  const isEditable = !outdated && access !== "read" && access !== "none";

  // Until its download, the document is empty. An edit would be merged into a text that the user has not seen.
  if (!loaded && !isStored) {
    return (
      <>
        <strong>{row.title}</strong>
        <Fields row={row} isEditable={false} />
        <p className="hint" role="status">
          {state === "online" ? "Downloading…" : "This issue is not on this device. Go online to read or edit it."}
        </p>
      </>
    );
  }
  return (
    <>
      <Title doc={doc} isEditable={isEditable} />
      <Fields row={row} isEditable={isEditable} />
      {outdated && <p className="notice">A newer version of the app has edited this issue, so it is read-only here.</p>}
      {access === "read" && <p className="hint">You can read this issue, but not edit it.</p>}
      <Description doc={doc} isEditable={isEditable} />
      {user.isMember && <Sharing doc={doc} />}
      {user.isMember && <History doc={doc} isEditable={isEditable} />}
    </>
  );
}

function Fields({ row, isEditable }: { row: Row; isEditable: boolean }): ReactNode {
  const toggle = (label: string): void =>
    updateIssue(row.id, (issue) => {
      issue.labels = issue.labels.includes(label)
        ? issue.labels.filter((other) => other !== label)
        : [...issue.labels, label];
    });

  return (
    <fieldset disabled={!isEditable}>
      <label className="field">
        <span>State</span>
        <select
          value={row.state}
          onChange={({ target }) =>
            updateIssue(row.id, (issue) => {
              issue.state = target.value as State;
            })
          }
        >
          {STATES.map((state) => (
            <option key={state}>{state}</option>
          ))}
        </select>
      </label>
      <label className="field">
        <span>Assignee</span>
        <select
          value={row.assignee}
          onChange={({ target }) =>
            updateIssue(row.id, (issue) => {
              issue.assignee = target.value;
            })
          }
        >
          <option value="">Nobody</option>
          {MEMBERS.map(({ id, name }) => (
            <option key={id} value={id}>
              {name}
            </option>
          ))}
        </select>
      </label>
      <div className="field" role="group" aria-label="Labels">
        <span>Labels</span>
        <div>
          {LABELS.map((label) => (
            <label key={label}>
              <input type="checkbox" checked={row.labels.includes(label)} onChange={() => toggle(label)} /> {label}
            </label>
          ))}
        </div>
      </div>
    </fieldset>
  );
}
