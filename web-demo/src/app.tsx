import { useCallback, useEffect, useMemo, useRef, useState } from "react";
import type { ReactNode } from "react";
import { flushSync } from "react-dom";
import { useOthers } from "driftwood-sync/react";
import { Icon } from "./components/icon";
import { InspectorPanel } from "./components/inspector-panel";
import { NotePane } from "./components/note-pane";
import { Overview } from "./components/overview";
import { People } from "./components/people";
import { ShortcutsDialog } from "./components/shortcuts-dialog";
import { Sidebar } from "./components/sidebar";
import { OpeningStatus, StatusBar } from "./components/status-bar";
import { Troubles } from "./components/troubles";
import { UndoToast } from "./components/undo-toast";
import { Welcome } from "./components/welcome";
import type { NoteKind } from "./content";
import { createExample } from "./example";
import { useKeys, useNoteInHash, useStore } from "./hooks";
import type { IdentityStore } from "./identity";
import type { Notebook, NoteSummary } from "./notebook";
import { notebookPresence, visitorsOf } from "./presence";
import { hashOf, notebookTitle, noteInHash } from "./settings";
import type { Settings } from "./settings";

/** The state of the page while the notebook opens. */
export interface Startup {
  /** The previewed list of notes. */
  readonly notes: readonly NoteSummary[];
  readonly opening: Promise<Notebook>;
  /** Says why the notebook has not opened, if an attempt has failed. */
  readonly trouble: ReactNode;
}

const ignore = (): (() => void) => () => undefined;
const NOBODY_PRESENT = { on: ignore, presence: { self: undefined, others: new Map<string, unknown>(), set: ignore } };

interface Props {
  /** Null while the page shows previews. Only the text of a Markdown note can be edited then. */
  notebook: Notebook | null;
  startup: Startup;
  identity: IdentityStore;
  settings: Settings;
  /** Replaces the link to the private notebook in the sidebar. */
  links?: ReactNode;
  /** Takes the inspector's place while that is closed. */
  panel?: ReactNode;
}

/** The whole page: the list on one side, the open note on the other, and how things stand above. */
export function App({ notebook, startup, identity, settings, links, panel }: Props) {
  const notes = useStore(notebook ? { get: notebook.notes, subscribe: notebook.subscribe } : { get: () => startup.notes, subscribe: ignore });
  const self = useStore(identity);
  const visitors = visitorsOf(useOthers(notebook?.doc ?? NOBODY_PRESENT));
  const open = useNoteInHash();
  const [fresh, setFresh] = useState<string | null>(null);
  // Opened again it is a note like any other.
  if (fresh !== null && fresh !== open) setFresh(null);
  const [removed, setRemoved] = useState<NoteSummary | null>(null);
  /** The notes that this tab has deleted, oldest first. */
  const undoStack = useRef<string[]>([]);
  const [shortcuts, setShortcuts] = useState(false);
  const [inspecting, setInspecting] = useState(false);
  const search = useRef<HTMLInputElement>(null);
  const pane = useRef<HTMLElement>(null);

  useEffect(() => notebook?.doc.presence.set(notebookPresence(self, open)), [notebook, self, open]);
  useFocusAcrossPanes(open, pane);

  const titleOf = (id: string): string => notes.find((note) => note.id === id)?.title || "Untitled";
  const create = (kind: NoteKind): void => {
    if (notebook === null) return;
    const id = notebook.create(kind);
    location.hash = hashOf(id);
    // At once: the next key is for the new note's title.
    flushSync(() => setFresh(id));
  };
  const showExample = (): void => {
    if (notebook !== null) createExample(notebook).then((id) => (location.hash = hashOf(id)), notebook.status.showError);
  };
  // The same for as long as the notebook is: the lines of a long list are drawn anew only where something changed.
  const remove = useCallback(
    (note: NoteSummary): void => {
      if (notebook === null) return;
      notebook.remove(note.id);
      undoStack.current.push(note.id);
      setRemoved(note);
      if (note.id === noteInHash(location.hash)) location.hash = hashOf(null);
    },
    [notebook],
  );
  const forgetRemoved = useCallback(() => setRemoved(null), []);
  const restore = (id: string): void => {
    undoStack.current = undoStack.current.filter((other) => other !== id);
    flushSync(() => {
      notebook?.putBack(id);
      setRemoved(null);
    });
    // The control that had the focus may be gone.
    if (!focusInList(id)) pane.current?.focus();
  };

  useKeys((event) => {
    // Nothing happens behind a dialog, nor by a key that the editor or an input method has made use of.
    if (document.querySelector("dialog[open]") || event.defaultPrevented || event.isComposing) return;
    const command = (event.ctrlKey || event.metaKey) && !event.altKey && !event.shiftKey;
    if (command && event.key.toLowerCase() === "k") {
      // At once, where that is possible: the next key may come before the next frame.
      search.current?.focus();
      if (document.activeElement !== search.current) {
        // On a phone the list comes into view only after the hash has changed.
        location.hash = hashOf(null);
        requestAnimationFrame(() => search.current?.focus());
      }
    } else if (command && event.key.toLowerCase() === "z" && !isField(event.target)) {
      const last = undoStack.current.findLast((id) => !notebook?.has(id));
      if (last !== undefined) restore(last);
    } else if (event.altKey && event.code === "KeyN" && !writesLetters(event)) {
      if (!event.repeat) create("note");
    } else if (event.key === "Escape" && pane.current?.contains(event.target as Node)) leaveNote(open);
    else return;
    event.preventDefault();
  });

  const listed = useMemo(() => new Set(notes.map(({ id }) => id)), [notes]);
  return (
    <div className="app" aria-busy={notebook === null} data-pane={open !== null ? "note" : notes.length > 0 ? "list" : "empty"}>
      <Sidebar
        title={notebookTitle(settings)}
        notebook={notebook}
        notes={notes}
        open={open}
        fresh={fresh}
        visitors={visitors}
        self={self}
        identity={identity}
        search={search}
        links={links}
        onNew={create}
        onRemove={remove}
        onRestore={restore}
        onShortcuts={() => setShortcuts(true)}
      />
      {notebook ? <StatusBar notebook={notebook} shared={settings.relays.length > 0} /> : <OpeningStatus />}
      <header className="people-bar">
        <a className="button bare back" href={hashOf(null)}>
          <Icon name="back" />
          Notes
        </a>
        <People visitors={visitors} self={self} note={open} titleOf={titleOf} />
      </header>
      <main className="note-pane" ref={pane} tabIndex={-1}>
        {notebook ? <Troubles notebook={notebook} /> : startup.trouble}
        {open !== null ? (
          <NotePane
            key={open}
            notebook={notebook}
            opening={startup.opening}
            settings={settings}
            notes={notes}
            id={open}
            listed={listed.has(open)}
            fresh={fresh === open}
            self={self}
            inspecting={inspecting}
            onInspect={() => setInspecting(!inspecting)}
          />
        ) : notes.length > 0 ? (
          <Overview notes={notes} />
        ) : (
          <Welcome shared={settings.relays.length > 0} onNew={() => create("note")} onExample={showExample} />
        )}
      </main>
      {notebook && inspecting && open !== null && listed.has(open) ? <InspectorPanel notebook={notebook} id={open} onClose={() => setInspecting(false)} /> : panel}
      {removed && (
        <UndoToast
          key={removed.id}
          title={removed.title || "Untitled"}
          onUndo={() => restore(removed.id)}
          onDone={forgetRemoved}
        />
      )}
      {shortcuts && <ShortcutsDialog onClose={() => setShortcuts(false)} />}
    </div>
  );
}

/** Where only one pane is in view at a time, opening and leaving a note must not lose the focus with the other pane. */
function useFocusAcrossPanes(open: string | null, pane: { readonly current: HTMLElement | null }): void {
  const last = useRef(open);
  useEffect(() => {
    if (last.current === open) return;
    const left = last.current;
    last.current = open;
    if (isShown(document.activeElement) && document.activeElement !== document.body) return;
    if (open !== null) pane.current?.focus();
    else if (left !== null) focusInList(left);
  }, [open, pane]);
}

function leaveNote(open: string | null): void {
  if (open === null) return;
  if (!focusInList(open)) location.hash = hashOf(null);
}

/** Puts the focus on a note of the list; false where the list is not in view. */
function focusInList(id: string): boolean {
  const link = document.querySelector<HTMLElement>(`[data-note="${CSS.escape(id)}"]`);
  if (!link || !isShown(link)) return false;
  link.focus();
  return true;
}

/** On a Mac the Alt key writes letters, the ñ with N say, which are not to be missed in a field. */
function writesLetters({ target }: KeyboardEvent): boolean {
  return navigator.platform.startsWith("Mac") && isField(target);
}

function isField(target: EventTarget | null): boolean {
  return (target as Element).matches("input:not([type=checkbox]), textarea, [contenteditable]");
}

function isShown(element: Element | null): boolean {
  return element !== null && element.getClientRects().length > 0;
}
