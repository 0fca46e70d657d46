import { useDeferredValue, useEffect, useState } from "react";
import type { ReactNode, Ref } from "react";
import type { NoteKind } from "../content";
import { useStore } from "../hooks";
import type { Identity, IdentityStore } from "../identity";
import type { Notebook, NoteSummary } from "../notebook";
import type { Visitor } from "../presence";
import { addressOf, hashOf } from "../settings";
import { Store } from "../store";
import { DownloadProgress } from "./download-progress";
import { Icon } from "./icon";
import { NoteList } from "./note-list";
import { OwnName } from "./own-name";
import { Trash } from "./trash";

const NEW_KINDS = [
  { kind: "page", label: "Page", hint: "New rich-text page" },
  { kind: "note", label: "Note", hint: "New Markdown note (Alt+N)" },
] as const;

const NO_REVISION = new Store(0);
const NO_TRASH = new Store<readonly NoteSummary[]>([]);

interface Props {
  title: string;
  /** Null while the list is a preview. */
  notebook: Notebook | null;
  notes: readonly NoteSummary[];
  open: string | null;
  /** The note that was made just now, here. */
  fresh: string | null;
  visitors: readonly Visitor[];
  self: Identity;
  identity: IdentityStore;
  search: Ref<HTMLInputElement>;
  links: ReactNode;
  onNew: (kind: NoteKind) => void;
  onRemove: (note: NoteSummary) => void;
  onRestore: (id: string) => void;
  onShortcuts: () => void;
}

/** The column with the search, the list of notes and the own name. */
export function Sidebar(props: Props) {
  const { title, notebook, notes, open, fresh, visitors, self, identity, search, links, onNew, onRemove, onRestore, onShortcuts } = props;
  const [words, setWords] = useState("");
  useEffect(() => {
    // No search has found it yet, and it is to be seen in the list.
    if (fresh !== null) setWords("");
  }, [fresh]);
  const query = useDeferredValue(words);
  const filtered = query.trim() !== "";
  // What is searched for may come, or go, anywhere in a note.
  const revision = notebook?.search.revision ?? NO_REVISION;
  useStore({ get: () => (filtered ? revision.get() : 0), subscribe: revision.subscribe });
  useEffect(() => {
    if (filtered) void notebook?.search.build();
  }, [notebook, filtered]);
  const trash = useStore(notebook?.trash ?? NO_TRASH);
  const matching = (all: readonly NoteSummary[]): readonly NoteSummary[] => (filtered ? all.filter((note) => notebook?.search.matches(note, query)) : all);
  // The list may still show what was found for the letters before.
  const openFirst = async (searched: string): Promise<void> => {
    await notebook?.search.build();
    const first = notes.find((note) => notebook?.search.matches(note, searched));
    if (first) location.hash = hashOf(first.id);
  };
  return (
    <section className="side" aria-label="Notebook">
      <header className="side-head">
        <img className="logo" src="icon.svg" alt="" />
        <h1>{title}</h1>
      </header>
      <div className="search" role="search">
        <Icon name="search" />
        <input
          ref={search}
          className="field"
          type="search"
          placeholder="Search notes"
          aria-label="Search notes"
          disabled={notebook === null}
          value={words}
          onChange={(event) => setWords(event.target.value)}
          onKeyDown={(event) => {
            if (event.nativeEvent.isComposing) return;
            if (event.key === "Enter") void openFirst(event.currentTarget.value);
            else if (event.key === "ArrowDown") focusFirstNote();
            else if (event.key === "Escape" && words !== "") setWords("");
            else return;
            event.preventDefault();
            event.stopPropagation();
          }}
        />
      </div>
      <div className="create">
        {NEW_KINDS.map(({ kind, label, hint }) => (
          <button key={kind} type="button" className="button" aria-label={`New ${kind}`} title={hint} disabled={notebook === null} onClick={() => onNew(kind)}>
            <Icon name="add" />
            {label}
          </button>
        ))}
      </div>
      <NoteList
        tree={notebook?.tree ?? null}
        self={self}
        notes={matching(notes)}
        filtered={filtered}
        unsearched={filtered && notes.some(({ id }) => notebook?.workspace.has(id) && !notebook.search.has(id))}
        open={open}
        visitors={visitors}
        onRemove={onRemove}
      />
      {notebook && <DownloadProgress workspace={notebook.workspace} />}
      <Trash notes={matching(trash)} filtered={filtered} onRestore={onRestore} />
      {links ?? (
        <a className="button bare side-link" href={addressOf("private")}>
          <Icon name="lock" />
          Private notebook
        </a>
      )}
      <a className="button bare side-link intro-link" href={addressOf("intro")}>
        <Icon name="network" />
        See two devices merge
      </a>
      <footer className="side-foot">
        <OwnName self={self} store={identity} />
        <button
          type="button"
          className="button bare square"
          aria-label="Keyboard shortcuts"
          title="Keyboard shortcuts"
          onClick={onShortcuts}
        >
          <Icon name="keyboard" />
        </button>
      </footer>
    </section>
  );
}

function focusFirstNote(): void {
  document.querySelector<HTMLAnchorElement>("[data-note]")?.focus();
}
