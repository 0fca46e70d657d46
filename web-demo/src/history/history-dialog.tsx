import { useRef, useState } from "react";
import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import { useSnapshot } from "driftwood-sync/react";
import { Dialog } from "../components/dialog";
import type { NoteKind } from "../content";
import { JournalPreview } from "./journal-preview";
import { useTimeline } from "./timeline";
import type { Entry } from "./timeline";
import { Time } from "./time";
import { User } from "./user";
import { VersionPreview } from "./version-preview";

type Submit = Pick<Event, "preventDefault">;

/** Lists a note's versions, previews one, and names or restores it. */
export function HistoryDialog({ doc, kind, onClose }: { doc: Doc; kind: NoteKind; onClose: () => void }): ReactNode {
  const timeline = useTimeline(doc);
  const [key, setKey] = useState<string>();
  const [name, setName] = useState("");
  const [failure, setFailure] = useState("");
  const [isRestoring, setRestoring] = useState(false);
  const footer = useRef<HTMLFormElement>(null);
  const { entries = [], fallback } = timeline;
  const selected = entries.find((entry) => entry.key === key) ?? entries[0];
  // The relay's latest version is the present until the note changes, because listing ends the current version.
  const content = useSnapshot(doc);
  const [listedContent] = useState(content);
  const isPresent =
    selected?.source === "journal"
      ? selected.version.join() === doc.version().join()
      : selected !== undefined && selected === entries[0] && content === listedContent;

  const save = (event: Submit): void => {
    event.preventDefault();
    setFailure("");
    setName("");
    timeline
      .name(name.trim() || "Saved version", selected === entries[0] ? undefined : selected)
      .then(setKey, (error: Error) => {
        setName(name);
        setFailure(`The version was not named: ${error.message}.`);
      });
  };
  const restore = (event: Submit): void => {
    event.preventDefault();
    setRestoring(true);
    timeline.restore(selected!).then(
      () => footer.current?.closest("dialog")?.close(),
      (error: Error) => {
        setRestoring(false);
        setFailure(`The version was not restored: ${error.message}.`);
      },
    );
  };
  const placeholder = !timeline.entries
    ? "Loading the history…"
    : fallback
      ? "No versions yet. One is saved whenever editing pauses for 30 seconds."
      : "No versions yet.";
  return (
    <Dialog title="Version history" className="history" onClose={onClose}>
      <form className="save-version" onSubmit={save}>
        <input
          className="field"
          aria-label="Version name"
          placeholder={fallback ? "Name the current version" : "Name this version"}
          maxLength={80}
          value={name}
          onChange={(event) => setName(event.target.value)}
        />
        <button className="button">Save</button>
      </form>
      <ul className="versions" aria-label="Versions">
        {entries.map((entry) => (
          <li key={entry.key}>
            <button type="button" aria-current={entry === selected} onClick={() => setKey(entry.key)}>
              <Summary entry={entry} isLatest={entry === entries[0]} />
            </button>
          </li>
        ))}
        {timeline.showOlder && (
          <li>
            <button type="button" className="older" onClick={timeline.showOlder}>
              Show older versions
            </button>
          </li>
        )}
      </ul>
      <section className="preview" aria-label="Preview" tabIndex={0}>
        {!selected && <p className="legend">{placeholder}</p>}
        {selected?.source === "relay" && (
          <VersionPreview doc={doc} kind={kind} id={selected.key} previousId={selected.previousId} />
        )}
        {selected?.source === "journal" && <JournalPreview doc={doc} version={selected.version} />}
      </section>
      <form ref={footer} className="restore" onSubmit={restore}>
        {failure ? (
          <p role="alert">{failure}</p>
        ) : (
          <p>
            {fallback
              ? `${fallback} These are the versions on this device.`
              : isPresent
                ? "This is the current version."
                : "A restore reaches everyone, and the current version stays in the history."}
          </p>
        )}
        <button className="button primary" disabled={!selected || isPresent || isRestoring}>
          Restore this version
        </button>
      </form>
    </Dialog>
  );
}

function Summary({ entry, isLatest }: { entry: Entry; isLatest: boolean }): ReactNode {
  const isShared = entry.source === "relay";
  return (
    <>
      <bdi className={entry.name ? "" : "unnamed"}>{entry.name || (isShared && isLatest ? "Latest" : "Automatic")}</bdi>
      <Time ms={entry.time} />
      {isShared && entry.users.length > 0 && (
        <span className="users">
          {entry.users.map((user) => (
            <User key={user} user={user} />
          ))}
          {!entry.verified && <span>partly unverified</span>}
        </span>
      )}
    </>
  );
}
