/**
 * The app's data. Each note is a document, and a workspace keeps all of them on this device without opening them.
 *
 * One more document, which the command-line client shares, says which notes belong to the notebook:
 * map "notes" (document name to `{ created }`), map "names" (file names from the CLI), tree "pages" (their order)
 * and map "trash" (the time of each deletion).
 */
import { open, persist, unsent, workspace } from "driftwood-sync";
import type { Doc, DocSnapshot, Value, Workspace } from "driftwood-sync";
import type { Vault } from "driftwood-sync/encryption";
import { kindOf, PREVIEW_VERSION, previewOf } from "./content";
import type { NoteKind, Preview } from "./content";
import { recall } from "./device-state";
import { viewOf } from "./early";
import { signChanges } from "./history/authors";
import { ReadMarks } from "./history/read-marks";
import { IdentityStore, sessionStorageOrNull } from "./identity";
import { begin } from "./note";
import { GENERATED_ID, summaryOf } from "./note-summary";
import type { NoteSummary } from "./note-summary";
import { OpenNotes } from "./open-notes";
import { PageStatusStore } from "./page-status";
import { watchReview } from "./rich-text/review";
import { SearchIndex } from "./search";
import { connectionOptions, login, rememberToken } from "./settings";
import type { Settings } from "./settings";
import { Store } from "./store";
import { PageTree } from "./tree/page-tree";
import type { TreeRow } from "./tree/page-tree";
import { Typed } from "./typed";
import type { Words } from "./typed";

export type { NoteSummary };

export class Notebook {
  readonly tree: PageTree;
  readonly search: SearchIndex;
  readonly readMarks = new ReadMarks(() => this.#refresh());
  /** The deleted notes, most recent first. */
  readonly trash = new Store<readonly NoteSummary[]>([]);
  readonly #documents: OpenNotes;
  readonly #typed: Typed;
  readonly #notes = new Store<readonly NoteSummary[]>([]);
  /** The last list entry of each note, including deleted ones, for `putBack`. */
  readonly #entries = new Map<string, Value>();
  #rows: readonly TreeRow[] = [];
  #trashRows: readonly TreeRow[] = [];
  #persistence: Promise<boolean> | undefined;

  /** The notes in tree order. The array and its items keep their identity until they change. */
  readonly notes = this.#notes.get;
  readonly subscribe = this.#notes.subscribe;

  /** With a vault, it opens the private notebook in the vault's scope. */
  static async open(settings: Settings, identity: IdentityStore = new IdentityStore(null), vault?: Vault): Promise<Notebook> {
    await adoptOldSwitch(settings);
    // The page shows the downloads as they arrive.
    const options = { ...connectionOptions(settings), ...(vault && { vault }), waitForDownload: false };
    const doc = await open(vault ? `${vault.scope}notebook` : settings.notebook, { ...options, view: true });
    const status = new PageStatusStore();
    status.watch(doc);
    // The shared prefix is empty because the CLI lets users choose any name. A new app would use one such as "notes/".
    const prefix = vault?.scope ?? "";
    const documents = await workspace<DocSnapshot, Preview>(prefix, { ...options, keep: "all", summarize: previewOf, summaryVersion: PREVIEW_VERSION });
    if (!vault && settings.relays.length > 0) uploadOldNamespaces(doc, options).catch(status.showError);
    await status.watchWorkspace(documents, async () => (await unsent(login())).filter((name) => scopeOf(name) === prefix));
    return new Notebook(doc, documents, status, identity);
  }

  private constructor(
    readonly doc: Doc,
    readonly workspace: Workspace<DocSnapshot, Preview>,
    readonly status: PageStatusStore,
    identity: IdentityStore,
  ) {
    this.tree = new PageTree(doc);
    this.search = new SearchIndex(workspace);
    this.#documents = new OpenNotes(
      (id) => workspace.open(id, { view: viewOf, waitForDownload: false }),
      (note) => {
        const stops = [status.watch(note), signChanges(note, identity.get)];
        if (kindOf(note.name) === "page") stops.push(watchReview(note, status));
        return () => stops.forEach((stop) => stop());
      },
    );
    // Another user has signed in, and has other copies of all documents.
    doc.on("error", ({ code }) => code === "ACCOUNT_CHANGED" && location.reload());
    doc.on("change", () => this.#readList());
    workspace.on("change", () => this.#refresh());
    this.#readList();

    this.#typed = new Typed(`driftwood-typed ${doc.name}`);
    for (const id of this.#typed.notes) {
      // The reload may have lost the list entry too.
      if (!this.has(id)) this.putBack(id);
      void this.write(id);
    }
  }

  /** Cuts or restores the link to the relays, for every tab of this browser. The choice survives a reload. */
  workOffline(off: boolean): void {
    this.workspace.offline(off, { remember: true });
  }

  /** Whether another notebook, which is private, has unsent edits on this device. */
  async hasLockedEdits(): Promise<boolean> {
    return (await unsent(login())).some((name) => !["", this.workspace.prefix].includes(scopeOf(name)));
  }

  /** Logs in for the lifetime of this tab. */
  setToken(token: string): void {
    this.status.dismissError();
    rememberToken(token);
    this.workspace.setToken(token);
  }

  has(id: string): boolean {
    return Object.hasOwn(this.doc.map("notes").toJSON(), id);
  }

  /** Opens a note. The notebook closes it when it is no longer among the recently used ones. */
  note(id: string): Promise<Doc> {
    return this.#documents.get(id);
  }

  noteIfOpen(id: string): Doc | null {
    return this.#documents.ifOpen(id);
  }

  /** Keeps text that was typed before a new note was open, until `write` has stored it. */
  keepTyped(id: string, words: Words): void {
    if (words.title !== "" || words.text !== "") this.#typed.keep(id, words);
  }

  /** Writes the text from `keepTyped` into its note. */
  async write(id: string): Promise<void> {
    const words = this.#typed.get(id);
    if (words === undefined) return;
    try {
      const doc = await this.note(id);
      begin(doc, words);
      await doc.saved("local", { rejectOnRefusal: false });
      this.#typed.forget(id);
    } catch {
      // The status banner reports the cause, and the text stays in session storage.
    }
  }

  /** Adds a note at the top of the tree and returns its document name. */
  create(kind: NoteKind = "note"): string {
    const id = this.workspace.prefix + randomName(kind);
    this.doc.transact(() => {
      this.doc.map("notes").set(id, { created: Date.now() });
      this.tree.add(id);
    });
    // Firefox shows a prompt, so ask once per visit, and only when there is something to keep.
    this.#persistence ??= persist();
    return id;
  }

  /** Moves a note to the trash. Unlike `workspace.delete()`, this keeps the document, so that it can be undone. */
  remove(id: string): void {
    this.doc.transact(() => {
      this.doc.map("notes").delete(id);
      this.doc.map("trash").set(id, Date.now());
    });
  }

  /** Whether a name from the address bar may belong to a deleted note. */
  canPutBack(id: string): boolean {
    return this.#entries.has(id) || this.doc.map("trash").has(id) || (GENERATED_ID.test(id) && scopeOf(id) === this.workspace.prefix);
  }

  putBack(id: string): void {
    this.doc.transact(() => {
      this.doc.map("notes").set(id, this.#entries.get(id) ?? { created: Date.now() });
      this.doc.map("trash").delete(id);
    });
  }

  #readList(): void {
    for (const [id, entry] of Object.entries(this.doc.map("notes").toJSON())) this.#entries.set(id, entry);
    this.#rows = this.tree.rows();
    // The CLI and earlier releases record no deletion, but leave the note's node in the tree.
    const times = this.doc.map("trash").toJSON();
    this.#trashRows = [...new Set([...Object.keys(times), ...this.tree.placed()])]
      .filter((id) => !this.has(id))
      .sort((a, b) => Number(times[b] ?? 0) - Number(times[a] ?? 0))
      .map((id) => ({ id, ancestors: [] }));
    this.#refresh();
  }

  #refresh(): void {
    this.#summarize(this.#rows, this.#notes);
    this.#summarize(this.#trashRows, this.trash);
  }

  #summarize(rows: readonly TreeRow[], store: Store<readonly NoteSummary[]>): void {
    const before = store.get();
    const byId = new Map(before.map((note) => [note.id, note]));
    const notes = rows.map((row) => {
      const old = byId.get(row.id);
      const next = summaryOf(row, this.doc.toJSON(), this.workspace.summaries().get(row.id), this.readMarks, !this.workspace.has(row.id));
      return old && JSON.stringify(old) === JSON.stringify(next) ? old : next;
    });
    const isSame = notes.length === before.length && notes.every((note, index) => note === before[index]);
    store.set(isSame ? before : notes);
  }
}

/** Earlier releases kept Work offline in the tab's session storage. Call this before opening any stored document. */
export async function adoptOldSwitch(settings: Settings): Promise<void> {
  if (settings.relays.length === 0 || sessionStorageOrNull()?.getItem("driftwood-offline") !== "true") return;
  // A client in memory shares the switch, but cannot upload the stored edits.
  const doc = await open("offline-switch", { ...connectionOptions(settings), storage: "memory", waitForDownload: false });
  doc.offline(true, { remember: true });
  sessionStorageOrNull()?.removeItem("driftwood-offline");
  await doc.close();
}

/** Earlier releases stored a tab's offline edits in the namespaces "device-2" and up. Some may still be unsent. */
async function uploadOldNamespaces(notebook: Doc, connection: ReturnType<typeof connectionOptions>): Promise<void> {
  for (let device = 2; device <= Number(recall("device-count")); device += 1) {
    const options = { ...connection, namespace: `device-${device}` };
    if ((await unsent(options)).length === 0) continue;
    // A tab that still runs such a release holds this lock, and may be working offline.
    if ((await navigator.locks?.query())?.held?.some(({ name }) => name === `driftwood-demo-device ${device}`)) continue;
    // Each namespace has a switch of its own, so the library does not hold these edits back.
    if (notebook.status.switchedOff) await new Promise<void>((resolve) => notebook.on("status", () => notebook.status.switchedOff || resolve()));
    const documents = await workspace("", { ...options, keep: "opened" });
    await documents.synced().finally(() => documents.close());
  }
}

export function randomName(kind: string): string {
  const random = crypto.getRandomValues(new Uint8Array(8));
  return `${kind}-${[...random].map((byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}

/** The scope of an encrypted document, or "" for a plain one. */
function scopeOf(name: string): string {
  return /^.*\.e2ee\//.exec(name.replace(/^suggestions\//, ""))?.[0] ?? "";
}
