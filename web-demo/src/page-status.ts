/**
 * Sums up how the page's documents stand: changes count as saved somewhere only when all documents say so.
 * While a relay is in touch, what others write is left to them.
 */
import type { Doc, DriftwoodErrorShape, Status, StorageReport, Unsubscribe, Workspace } from "driftwood-sync";
import { holdsAnything } from "./note";
import { OwnWrites } from "./own-writes";

export type SavedLevel = "nothing" | "trouble" | "saving" | "local" | "relay" | "replicated";

export interface PageStatus {
  readonly state: Status["state"];
  readonly level: SavedLevel;
  /** Changes that no relay holds yet, in the documents where this tab waits for one. */
  readonly unsaved: number;
  /** Closed documents with changes that no relay holds yet. */
  readonly unsentNotes: number;
  /** What is wrong with this device's storage, or null. */
  readonly storage: StorageReport | null;
  /** The last thing a relay complained about, or null. */
  readonly error: DriftwoodErrorShape | null;
}

interface Entry {
  /** As it was when the document last told something; asking all of them on each key would take longer than the key. */
  status: Status;
  readonly own: OwnWrites;
  storage: StorageReport | null;
  /** Whether the document holds any change; once it does, it always will. */
  used: boolean;
}

const LEVELS = ["saving", "local", "relay", "replicated"] as const;

export class PageStatusStore {
  /** The open documents by name, the notebook first. */
  private readonly entries = new Map<string, Entry>();
  /** The documents in the outbox, open or closed. */
  private unsent: readonly string[] = [];
  /** A storage problem with a closed document. */
  private workspaceStorage: StorageReport | null = null;
  private readonly listeners = new Set<() => void>();
  private error: DriftwoodErrorShape | null = null;
  private current: PageStatus = { state: "connecting", level: "nothing", unsaved: 0, unsentNotes: 0, storage: null, error: null };

  readonly get = (): PageStatus => this.current;

  readonly subscribe = (fn: () => void): (() => void) => {
    this.listeners.add(fn);
    return () => this.listeners.delete(fn);
  };

  readonly showError = (error: DriftwoodErrorShape): void => {
    // The banner shows only advice, so the details go to the console.
    console.warn(error);
    this.error = error;
    this.update();
  };

  /** Counts in the closed documents, which the workspace uploads in the background. */
  async watchWorkspace(workspace: Pick<Workspace, "on" | "status">, listUnsent: () => Promise<string[]>): Promise<void> {
    const refresh = async (): Promise<void> => {
      // The open documents report a storage failure.
      const unsent = workspace.status.unsent > 0 ? await listUnsent().catch(() => this.unsent) : [];
      // The upload may have finished meanwhile.
      if (workspace.status.unsent === 0 && unsent.length > 0) return;
      this.unsent = unsent;
      if (workspace.status.synced && this.workspaceStorage?.code !== "STORE_CORRUPT") this.workspaceStorage = null;
      this.update();
    };
    workspace.on("error", (error) => {
      const { code, message } = error;
      if (code === "STORE_CORRUPT") this.workspaceStorage = { code: "STORE_CORRUPT", message };
      else if (code === "STORAGE_FULL") this.workspaceStorage ??= { code: "STORAGE_FULL", message };
      else if (code === "STORAGE_FAILED") this.workspaceStorage ??= { code: "STORAGE_FAILED", message };
      // Every open document reports missing storage itself.
      else if (code !== "STORAGE_UNAVAILABLE") this.error = error;
      this.update();
    });
    workspace.on("warning", this.showError);
    workspace.on("status", () => void refresh());
    await refresh();
  }

  /** Counts a document in until the returned function is called. */
  watch(doc: Doc): Unsubscribe {
    const own = new OwnWrites(doc, () => this.update());
    const entry: Entry = { status: doc.status, own, storage: null, used: false };
    this.entries.set(doc.name, entry);
    const look = (isOwn: boolean): void => {
      entry.status = doc.status;
      // With no relay in touch, what another tab wrote is on this device alone as well.
      if (isOwn || entry.status.state !== "online") own.add();
      entry.used ||= holdsAnything(doc);
      this.update();
    };
    doc.on("status", () => look(false));
    // A change is unsaved from the moment it is made, before the status says so.
    doc.on("change", ({ origin }) => look(origin === "local"));
    doc.on("storage", (report) => {
      // The workspace reports this as an error, which stays visible after the recovery.
      if (report.code === "STORAGE_CLEARED") return;
      entry.storage = report.code === "STORAGE_RECOVERED" ? null : report;
      this.update();
    });
    doc.on("error", this.showError);
    doc.on("warning", this.showError);
    // What an earlier visit left counts too.
    look(true);
    return () => {
      this.entries.delete(doc.name);
      this.update();
    };
  }

  /** Takes note that a damaged record was left out. Other trouble stays until it is over. */
  dismissStorage(): void {
    this.workspaceStorage = null;
    for (const entry of this.entries.values()) if (entry.storage?.code === "STORE_CORRUPT") entry.storage = null;
    this.update();
  }

  dismissError(): void {
    this.error = null;
    this.update();
  }

  private update(): void {
    const next = this.sum();
    if (JSON.stringify(next) === JSON.stringify(this.current) && next.error === this.current.error) return;
    this.current = next;
    for (const fn of this.listeners) fn();
  }

  private sum(): PageStatus {
    let lowest: number = LEVELS.length - 1;
    let used = false;
    let unsaved = 0;
    let storage: StorageReport | null = null;
    // All documents share the links to the relays; the notebook, watched first, speaks for them; but one may be refused.
    const all = [...this.entries.values()];
    const refused = all.some(({ status }) => status.state === "refused");
    const state = refused ? "refused" : all[0]?.status.state ?? "connecting";
    const unsentNotes = this.unsent.filter((name) => !this.entries.has(name)).length;
    if (unsentNotes > 0) lowest = LEVELS.indexOf("local");
    for (const entry of all) {
      const { status } = entry;
      const level = Math.max(levelOf(status), entry.own.level);
      if (level < LEVELS.indexOf("relay")) unsaved += status.unsaved;
      // An empty document is "saved" everywhere, which would be a strange thing to say.
      used ||= entry.used;
      if (entry.used) lowest = Math.min(lowest, level);
      storage ??= entry.storage ?? (status.persistent ? null : MEMORY_ONLY);
    }
    storage ??= this.workspaceStorage;
    return { state, level: nameLevel(used ? lowest : null, storage), unsaved, unsentNotes, storage, error: this.error };
  }
}

const MEMORY_ONLY: StorageReport = { code: "STORAGE_UNAVAILABLE", message: "This browser keeps nothing for this page." };

function levelOf({ saved }: Status): number {
  return saved.replicated ? 3 : saved.relay ? 2 : saved.local ? 1 : 0;
}

function nameLevel(lowest: number | null, storage: StorageReport | null): SavedLevel {
  switch (storage?.code) {
    case "STORAGE_FULL":
    case "STORAGE_FAILED":
      return "trouble";
    case "STORAGE_UNAVAILABLE":
      // Nothing stays on this device, but a relay may have it.
      return lowest !== null && lowest >= 2 ? LEVELS[lowest]! : "trouble";
    default:
      return lowest === null ? "nothing" : LEVELS[lowest]!;
  }
}
