/** A note's versions: those that the relay keeps for all devices or, if they are out of reach, those in this device's journal. */
import { useState } from "react";
import type { Doc } from "driftwood-sync";
import { history } from "driftwood-sync/history";
import { useVersions } from "driftwood-sync/history/react";
import { useStatus } from "driftwood-sync/react";
import { keepingAuthors } from "./authors";
import { saveVersion, versionsOf } from "./journal";

const PAGE_SIZE = 50;
/** The relay lists up to 3,000 versions, and one more is requested than is shown. */
const SHOWN_MAX = 2_999;

export type Entry = { readonly key: string; readonly name: string; readonly time: number } & (
  | {
      readonly source: "relay";
      readonly users: readonly string[];
      readonly verified: boolean;
      readonly previousId: string | undefined;
    }
  | { readonly source: "journal"; readonly version: Uint8Array }
);

export interface Timeline {
  /** Newest first, or `undefined` while the relay is being asked. */
  readonly entries: readonly Entry[] | undefined;
  /** The reason, if the entries come from the journal. */
  readonly fallback: string | undefined;
  readonly showOlder: (() => void) | undefined;
  /** Names one of the relay's versions, or else the current state. Resolves to the key of a named version on the relay. */
  name(label: string, entry: Entry | undefined): Promise<string | undefined>;
  restore(entry: Entry): Promise<void>;
}

const FALLBACKS: Readonly<Record<string, string>> = {
  OFFLINE: "The shared history needs a connection.",
  NO_RELAY: "This notebook has no relay.",
  HISTORY_UNSUPPORTED: "The relay keeps no history.",
  HISTORY_FORBIDDEN: "Your login may not read the shared history.",
};

export function useTimeline(doc: Doc): Timeline {
  const [shown, setShown] = useState(PAGE_SIZE);
  const [journal, setJournal] = useState(() => versionsOf(doc));
  // The last version shown is compared with the one before it.
  const { data: versions, error, reload } = useVersions(doc, { limit: shown + 1 });
  const isOffline = useStatus(doc).state === "offline";
  const fallback = isOffline
    ? FALLBACKS["OFFLINE"]
    : error && (FALLBACKS[error.code] ?? `The shared history failed to load: ${error.message}.`);

  const entries = fallback
    ? journal.map(({ label, name, time, version }): Entry => ({ source: "journal", key: label, name, time, version }))
    : versions?.slice(0, shown).map(({ id, label = "", time, users, verified }, index): Entry => ({
        source: "relay",
        key: id,
        name: label,
        time,
        users,
        verified,
        previousId: versions[index + 1]?.id,
      }));
  const hasOlder = !fallback && versions !== undefined && versions.length > shown && shown < SHOWN_MAX;
  return {
    entries,
    fallback,
    showOlder: hasOlder ? () => setShown(Math.min(shown * 2, SHOWN_MAX)) : undefined,

    async name(label, entry) {
      const id = entry?.source === "relay" ? entry.key : undefined;
      if (id === undefined) {
        // The journal gets the name too, so that it is there offline.
        saveVersion(doc, label);
        setJournal(versionsOf(doc));
      }
      if (fallback) return undefined;
      try {
        const named = await history(doc).name(label, id);
        reload();
        return named.id;
      } catch (failure) {
        // While the list is loading, the dialog does not know yet that it must fall back to the journal.
        if (versions === undefined && (failure as { code: string }).code in FALLBACKS) return undefined;
        throw failure;
      }
    },

    async restore(entry) {
      saveVersion(doc, "Before restore");
      // Listing ends the current version, so that the state before the restore stays in the history.
      if (entry.source === "relay") await history(doc).list({ limit: 1 });
      await keepingAuthors(doc, () =>
        entry.source === "relay" ? history(doc).restore(entry.key) : doc.revert(entry.version),
      );
    },
  };
}
