import { useEffect, useState } from "react";
import type { ReactNode } from "react";
import { useStatus } from "driftwood-sync/react";
import { Icon } from "../components/icon";
import { useNoteInHash, useStore } from "../hooks";
import type { Notebook } from "../notebook";
import { login } from "../settings";
import { RelayObserver } from "./relay-observer";

const RECORDS_SHOWN = 5;
const BYTES_SHOWN = 160;

/** The relay's own listing of a private notebook, and its stored records of the open note. */
export function RelayPanel({
  notebook,
  relay,
  onClose,
}: {
  notebook: Notebook;
  relay: string;
  onClose: () => void;
}): ReactNode {
  const { prefix } = notebook.workspace;
  const isOnline = useStatus(notebook.doc).state === "online";
  const name = useNoteInHash() ?? notebook.doc.name;
  const [observer, setObserver] = useState<RelayObserver>();
  useEffect(() => {
    const started = isOnline ? new RelayObserver(relay, prefix, login().token) : undefined;
    setObserver(started);
    return () => started?.close();
  }, [relay, prefix, isOnline]);
  useEffect(() => observer?.select(name), [observer, name]);

  return (
    <aside className="inspector relay-panel" aria-label="What the relay sees">
      <header>
        <h2>What the relay sees</h2>
        <button type="button" className="button bare square" aria-label="Close the relay’s view" onClick={onClose}>
          <Icon name="close" />
        </button>
      </header>
      <p>
        Read live from the relay, without a key. The relay also sees who connects, when they type, and the sizes of
        pictures.
      </p>
      {observer ? (
        <StoredData observer={observer} prefix={prefix} selected={name} />
      ) : (
        <p role="status">This view needs a connection.</p>
      )}
    </aside>
  );
}

function StoredData({
  observer,
  prefix,
  selected,
}: {
  observer: RelayObserver;
  prefix: string;
  selected: string;
}): ReactNode {
  const { sizes, records, hasFailed } = useStore(observer);
  if (hasFailed) return <p role="alert">The relay did not list this notebook. Open this view again to retry.</p>;
  if (sizes === undefined) return <p>Asking the relay…</p>;
  return (
    <>
      <h3 className="heading">Documents</h3>
      <code>{prefix}</code>
      {sizes.size === 0 && <p>None yet.</p>}
      <ul className="listed" aria-label="Documents">
        {[...sizes].map(([name, size]) => (
          <li key={name} aria-current={name === selected}>
            <code>{name.slice(prefix.length)}</code> {size.toLocaleString()} B
          </li>
        ))}
      </ul>
      {records && <h3 className="heading">Latest sealed records</h3>}
      {records?.length === 0 && (
        <p>The relay does not send this document in one message, because it is large or busy.</p>
      )}
      <ul className="records" aria-label="Sealed records">
        {records
          ?.slice(-RECORDS_SHOWN)
          .reverse()
          .map((record, age) => (
            <li key={records.length - age}>
              Record {records.length - age}, {record.length.toLocaleString()} bytes
              <code>
                {hexOf(record.subarray(0, BYTES_SHOWN))}
                {record.length > BYTES_SHOWN && "…"}
              </code>
            </li>
          ))}
      </ul>
    </>
  );
}

const hexOf = (bytes: Uint8Array): string => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
