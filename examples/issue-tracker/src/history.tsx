/** The versions that the relay keeps of an issue. */
import type { Doc } from "driftwood-sync";
import { history, type Version, type VersionChange } from "driftwood-sync/history";
import { useWorkspaceStatus } from "driftwood-sync/react";
import { type ReactNode, useEffect, useRef, useState } from "react";
import type { Issue } from "../shared/issue.ts";
import { nameOf } from "../shared/users.ts";
import { describe } from "./changes.ts";
import { showError } from "./errors.tsx";
import { documents } from "./store.ts";

const SHOWN = 10;

type Entry = Version & { changes: string[] };

/** Listing ends the current version on the relay, so this runs on request and never on a timer. */
async function load(doc: Doc<Issue>): Promise<Entry[]> {
  const versions = await history(doc).list({ limit: SHOWN + 1 });
  return Promise.all(
    versions.slice(0, SHOWN).map(async (version, index) => {
      const previous = versions[index + 1];
      const changes = previous
        ? joinTyping(await history(doc).diff(previous.id, version.id)).flatMap(describe)
        : ["First version"];
      return { ...version, changes };
    }),
  );
}

/** A diff splits typed text at each minute, which may be in the middle of a word. */
function joinTyping(changes: readonly VersionChange[]): VersionChange[] {
  const joined: VersionChange[] = [];
  for (const change of changes) {
    const last = joined.at(-1);
    const areInsertions =
      last?.container === "text" && last.kind === "insert" && change.container === "text" && change.kind === "insert";
    if (areInsertions && last.path[0] === change.path[0] && last.start + last.value.length === change.start) {
      joined[joined.length - 1] = { ...last, value: last.value + change.value };
    } else joined.push(change);
  }
  return joined;
}

export function History({ doc, isEditable }: { doc: Doc<Issue>; isEditable: boolean }): ReactNode {
  const [entries, setEntries] = useState<Entry[]>();
  const [isOpen, setOpen] = useState(false);
  const isOnline = useWorkspaceStatus(documents).state === "online";
  const summary = useRef<HTMLElement>(null);
  useEffect(() => {
    if (isOpen && isOnline) load(doc).then(setEntries, showError);
  }, [doc, isOpen, isOnline]);

  async function restore({ id }: Version): Promise<void> {
    // The pressed button may leave the list.
    summary.current?.focus();
    // The list shows only these two containers, so everything else stays as it is.
    await history(doc).restore(id, { only: [doc.map("meta"), doc.text("description")] });
    await doc.saved("relay");
    setEntries(await load(doc));
  }

  return (
    <details onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary ref={summary}>History</summary>
      {!isOnline && <p className="hint">The history loads when you are online.</p>}
      <ol aria-label="Versions">
        {entries?.map((entry, index) => (
          <li key={entry.id}>
            {index > 0 && isEditable && isOnline && (
              <button onClick={() => void restore(entry).catch(showError)}>Restore</button>
            )}
            <strong>{entry.users.map(nameOf).join(", ")}</strong>{" "}
            <small>{new Date(entry.time).toLocaleString([], { dateStyle: "medium", timeStyle: "short" })}</small>
            {[...new Set(entry.changes)].map((change) => (
              <div key={change}>{change}</div>
            ))}
          </li>
        ))}
      </ol>
    </details>
  );
}
