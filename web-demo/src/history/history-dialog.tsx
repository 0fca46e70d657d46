/** The versions that the relay keeps of a note. Every device sees the same list. */
import { useRef, useState } from "react";
import type { ReactNode } from "react";
import type { Doc, DriftwoodErrorShape } from "driftwood-sync";
import { history } from "driftwood-sync/history";
import type { Version } from "driftwood-sync/history";
import { useVersions } from "driftwood-sync/history/react";
import { useSnapshot, useStatus } from "driftwood-sync/react";
import { Dialog } from "../components/dialog";
import type { NoteKind } from "../content";
import { keepingAuthors } from "./authors";
import { explain, NEEDS_CONNECTION } from "./failures";
import { Time } from "./time";
import { User } from "./user";
import { VersionPreview } from "./version-preview";

const PAGE_SIZE = 50;
/** The relay lists up to 3,000 versions, and one more is requested than is shown. */
const SHOWN_MAX = 2_999;

export function HistoryDialog({ doc, kind, onClose }: { doc: Doc; kind: NoteKind; onClose: () => void }): ReactNode {
  return (
    <Dialog title="Version history" className="history" onClose={onClose}>
      {doc.name.includes(".e2ee/") ? (
        <p role="status">A private notebook has no history, because the relay cannot read its notes.</p>
      ) : (
        <Versions doc={doc} kind={kind} />
      )}
    </Dialog>
  );
}

/** Lists the versions, previews one, and names or restores it. */
function Versions({ doc, kind }: { doc: Doc; kind: NoteKind }): ReactNode {
  const [shown, setShown] = useState(PAGE_SIZE);
  // The last version shown is compared with the one before it.
  const { data: versions, error, reload } = useVersions(doc, { limit: shown + 1 });
  const { state } = useStatus(doc);
  const [selectedId, setSelectedId] = useState<string>();
  const [draft, setDraft] = useState<string>();
  const [failure, setFailure] = useState("");
  const [isRestoring, setRestoring] = useState(false);
  const footer = useRef<HTMLDivElement>(null);
  // The latest version is the present until the note changes, because listing ends the current version.
  const content = useSnapshot(doc);
  const [listedContent] = useState(content);

  if (state === "offline" || error) return <p role="status">{error ? explain(error) : NEEDS_CONNECTION}</p>;
  const selected = versions?.find(({ id }) => id === selectedId) ?? versions?.[0];
  if (!versions || !selected) return <p role="status">{versions ? "No versions yet." : "Loading the history…"}</p>;
  const isPresent = selected === versions[0] && content === listedContent;
  const name = draft ?? selected.label ?? "";

  const select = ({ id }: Version): void => {
    setSelectedId(id);
    setDraft(undefined);
    setFailure("");
  };
  const save = (): void => {
    setSelectedId(selected.id);
    setFailure("");
    // Without the ID, the name would go to the present, which may have edits that the preview lacks.
    history(doc)
      .name(name.trim(), selected.id)
      .then(reload, (cause: DriftwoodErrorShape) => setFailure(`The version was not named. ${explain(cause)}`));
  };
  const restore = (): void => {
    setRestoring(true);
    keepingAuthors(doc, () => history(doc).restore(selected.id)).then(
      () => footer.current?.closest("dialog")?.close(),
      (cause: DriftwoodErrorShape) => {
        setRestoring(false);
        setFailure(`The version was not restored. ${explain(cause)}`);
      },
    );
  };
  return (
    <>
      <form
        className="save-version"
        onSubmit={(event) => {
          event.preventDefault();
          save();
        }}
      >
        <input
          className="field"
          aria-label="Version name"
          placeholder="Name this version"
          autoFocus
          maxLength={80}
          value={name}
          onChange={(event) => setDraft(event.target.value)}
        />
        <button className="button" disabled={name.trim() === ""}>
          Save
        </button>
      </form>
      <ul className="versions" aria-label="Versions">
        {versions.slice(0, shown).map((version, index) => (
          <li key={version.id}>
            <button type="button" aria-current={version === selected} onClick={() => select(version)}>
              <Summary version={version} isLatest={index === 0} />
            </button>
          </li>
        ))}
        {versions.length > shown && shown < SHOWN_MAX && (
          <li>
            <button type="button" className="older" onClick={() => setShown(Math.min(shown * 2, SHOWN_MAX))}>
              Show older versions
            </button>
          </li>
        )}
      </ul>
      <section className="preview" aria-label="Preview" tabIndex={0}>
        <VersionPreview
          doc={doc}
          kind={kind}
          id={selected.id}
          previousId={versions[versions.indexOf(selected) + 1]?.id}
        />
      </section>
      <div ref={footer} className="restore">
        {failure ? (
          <p role="alert">{failure}</p>
        ) : (
          <p>
            {isPresent
              ? "This is the current version."
              : "A restore reaches everyone, and the current version stays in the history."}
          </p>
        )}
        <button type="button" className="button primary" disabled={isPresent || isRestoring} onClick={restore}>
          Restore this version
        </button>
      </div>
    </>
  );
}

function Summary({ version, isLatest }: { version: Version; isLatest: boolean }): ReactNode {
  const { label, time, users, verified } = version;
  return (
    <>
      <bdi className={label ? "" : "unnamed"}>{label || (isLatest ? "Latest" : "Automatic")}</bdi>
      <Time ms={time} />
      {users.length > 0 && (
        <span className="users">
          {users.map((user) => (
            <User key={user} user={user} />
          ))}
          {!verified && <span>partly unverified</span>}
        </span>
      )}
    </>
  );
}
