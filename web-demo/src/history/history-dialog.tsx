import { diffWordsWithSpace } from "diff";
import { memo, useMemo, useState } from "react";
import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import { useSnapshot } from "driftwood-sync/react";
import { Dialog } from "../components/dialog";
import { plainText } from "../content";
import { Time } from "./time";
import { restoreVersion, saveVersion, versionsOf } from "./versions";
import type { Version } from "./versions";

const DIFF_TIMEOUT_MS = 200;

/** Lists a note's versions, previews one, and restores it. */
export function HistoryDialog({ doc, onClose }: { doc: Doc; onClose: () => void }): ReactNode {
  const [versions, setVersions] = useState(() => versionsOf(doc));
  const [label, setLabel] = useState<string>();
  const [name, setName] = useState("");
  const [failure, setFailure] = useState("");
  const selected = versions.find((version) => version.label === label) ?? versions[0];

  const save = (event: Pick<Event, "preventDefault">): void => {
    event.preventDefault();
    saveVersion(doc, name.trim() || "Saved version");
    setVersions(versionsOf(doc));
    setLabel(undefined);
    setName("");
  };
  const restore = (event: Pick<Event, "preventDefault">): void => {
    try {
      restoreVersion(doc, selected!);
    } catch (error) {
      event.preventDefault();
      setFailure(`The version was not restored. ${String(error)}`);
    }
  };
  return (
    <Dialog title="Version history" className="history" onClose={onClose}>
      <form className="save-version" onSubmit={save}>
        <input className="field" aria-label="Version name" placeholder="Name this version" maxLength={80} value={name} onChange={(event) => setName(event.target.value)} />
        <button className="button">Save</button>
      </form>
      <ul className="versions" aria-label="Versions">
        {versions.map((version) => (
          <li key={version.label}>
            <button type="button" aria-current={version === selected} onClick={() => setLabel(version.label)}>
              <bdi>{version.name || "Automatic"}</bdi>
              <Time ms={version.time} />
            </button>
          </li>
        ))}
      </ul>
      <section className="preview" aria-label="Preview" tabIndex={0}>
        {selected ? <Comparison doc={doc} version={selected} /> : <p className="legend">No versions yet. One is saved whenever editing pauses for 30 seconds.</p>}
      </section>
      <form method="dialog" className="restore" onSubmit={restore}>
        {failure ? <p role="alert">{failure}</p> : <p>History stays on this device. A restore reaches everyone, and saves the current version first.</p>}
        <button className="button primary" disabled={!selected}>
          Restore this version
        </button>
      </form>
    </Dialog>
  );
}

/** The words that a restore would add and remove. */
const Comparison = memo(function Comparison({ doc, version }: { doc: Doc; version: Version }): ReactNode {
  const current = plainText(useSnapshot(doc));
  const past = useMemo(() => textAt(doc, version), [doc, version]);
  if (past === null) return <p className="legend">This version is no longer in the history.</p>;
  const parts = diffWordsWithSpace(current, past, { timeout: DIFF_TIMEOUT_MS });
  return (
    <>
      <p className="legend">
        {current === past ? "The text is the same as now." : parts ? <>A restore <ins>adds</ins> and <del>removes</del> the marked text.</> : "Too much differs to mark it."}{" "}
        Formatting is not shown.
      </p>
      <p className="comparison">
        {parts?.map(({ added, removed, value }, index) => (added ? <ins key={index}>{value}</ins> : removed ? <del key={index}>{value}</del> : value)) ?? past}
      </p>
    </>
  );
});

function textAt(doc: Doc, { version }: Version): string | null {
  try {
    return plainText(doc.journal.at(version));
  } catch {
    return null;
  }
}
