/** Answers the transfers' requests for the stored states of files. `Record` in the client core describes each kind. */

import { lossKey } from "../attachment-hooks.js";
import type { ClientInfo, RawClient, TransferAnswer, TransferCommand } from "../core.js";
import { DriftwoodError } from "../error.js";
import { guardedAsync } from "../load.js";
import { parseToken } from "../login.js";
import { addCopyNote, type CopyNote, copyNotes, removeCopyNote } from "./copy-notes.js";
import type { Connection } from "./http.js";
import { MemoryTable, memoryTableOf } from "./memory-table.js";
import { plainFileError } from "./sealing.js";
import {
  AttachmentStore,
  type Destination,
  type FileId,
  isComplete,
  isUnsent,
  lostError,
  readFiles,
  readOutbox,
  type StoredFile,
} from "./store.js";
import { DatabaseTable, type Owner, type Table } from "./table.js";

const KINDS: ReadonlySet<string> = new Set([
  "list",
  "outbox",
  "carry",
  "enqueue",
  "acknowledge",
  "reference",
  "endWant",
  "abandon",
  "requeue",
  "requeueAll",
]);

export function isRecord(kind: string): boolean {
  return KINDS.has(kind);
}

export function destinationOf({ relays, user, token }: ClientInfo): Destination {
  // The identity of a token without a user is the token itself, which must not be stored.
  return { relays, user, grants: user === undefined ? undefined : parseToken(token!).identity };
}

/** The owner of the copies that a client stores. */
export function ownerOfClient(info: ClientInfo | undefined): Owner {
  return info?.namespace === undefined ? info?.user : undefined;
}

function sharesRelay(relays: readonly string[], info: ClientInfo | undefined): boolean {
  return relays.some((relay) => info?.relays.includes(relay));
}

/** Where an unsent file is stored. Its connection ends when the user changes, because it must not travel with the next user's token. */
export interface Source {
  readonly store: AttachmentStore;
  readonly connection: Connection;
}

/** The file of a copied reference, until it is queued. */
interface Copy {
  readonly store: AttachmentStore;
  readonly note: CopyNote;
  readonly info: ClientInfo;
}

/** The calls that the records make to the rest of the client. */
export interface RecordHost {
  /** The store of an open document. */
  openStore(document: string): AttachmentStore | undefined;
  listed(store: AttachmentStore, files: Map<string, StoredFile>): void;
  /** Whether a workspace finds no reference to a file in its stored document. */
  lacksReference(document: string, sha256: string): Promise<boolean>;
  /** An earlier page has recorded that the relay has lost data. */
  lostData(): void;
  warn(document: string, warning: DriftwoodError): void;
}

/** The records that have copies to queue. */
const copying = new Set<Records>();

/** Gives up the copies of a removed document, or of a whole namespace. */
export function forgetCopies(namespace: string | undefined, document: string | undefined): void {
  for (const records of copying)
    records.endCopies(
      ({ info, note }) => info.namespace === namespace && note.document === (document ?? note.document),
    );
}

export class Records {
  readonly table: Table;
  /** The unsent files, by hash and document. */
  readonly sources = new Map<string, Source>();
  readonly #copies = new Map<string, Copy>();
  /** Whether all files were queued again since the outbox was last listed. */
  #hasRequeued = false;

  constructor(
    private readonly client: RawClient,
    private readonly host: RecordHost,
  ) {
    const info = client.info()!;
    this.table = info.stored ? new DatabaseTable(client, !info.adapter) : memoryTableOf(info);
  }

  /** The store of a document's records, which may have been closed. */
  storeOf(document: string, sha256: string = ""): AttachmentStore {
    const owner = ownerOfClient(this.client.info());
    const known = this.sources.get(sha256 + document)?.store ?? this.host.openStore(document);
    return known ?? new AttachmentStore(this.table, document, () => owner);
  }

  async answer([kind, , document, sha256, value]: TransferCommand): Promise<TransferAnswer> {
    if (kind === "carry") return this.#carry(document, value as [sha256: string, size: number][]);
    const [store, info] = [this.storeOf(document, sha256), this.client.info()];
    if (info === undefined) throw new DriftwoodError("STORAGE_UNAVAILABLE", "storage is not connected");
    switch (kind) {
      case "list":
        return this.#list(store);
      case "outbox":
        return this.#outbox(info, value === true);
      case "enqueue":
        return ["flag", await store.enqueue(sha256, destinationOf(info))];
      case "acknowledge":
        await store.acknowledge(sha256, value === true);
        return ["done"];
      case "reference":
        await store.setReference(sha256, value === true ? "present" : "removed", destinationOf(info));
        return ["done"];
      case "endWant":
        if (value === false && (await store.file(sha256))?.isLost) throw lostError(sha256);
        return ["flag", await store.abandon(sha256, (now) => now?.state !== "local")];
      case "abandon":
        return ["flag", await this.#abandonIfRemoved(store, sha256, info)];
      case "requeue": {
        const hashes = (value as string[]).join(" ");
        const hasSent = [...(await store.files())].some(([hash, file]) => hashes.includes(hash) && !isUnsent(file));
        if (hasSent) await store.enqueueAll(destinationOf(info), hashes);
        return ["flag", hasSent];
      }
      default:
        await this.#requeueAll(info);
        return ["done"];
    }
  }

  /** Notes the files of copied references, before the machine asks to queue them. */
  noteCopies(store: AttachmentStore, files: readonly FileId[]): void {
    const [info, { document }] = [this.client.info(), store];
    if (info === undefined) return;
    for (const id of files) {
      const note = { ...id, document, owner: store.owner() };
      addCopyNote(info, note);
      this.#copies.set(id.sha256 + document, { store, note, info });
      copying.add(this);
    }
  }

  endCopies(selects: (copy: Copy) => boolean): void {
    for (const [key, copy] of this.#copies) if (selects(copy)) this.#copies.delete(key);
    if (this.#copies.size === 0) copying.delete(this);
  }

  /** Whether a plain file is bound for an encrypted document. An earlier release may have queued it. */
  async isMisplaced(store: AttachmentStore, sha256: string): Promise<boolean> {
    return this.client.isEncrypted(store.document) && store.isKnownAsPlain(sha256);
  }

  /** Queues the files that an earlier page has only noted: those of one open document, or else all of the user's. Returns whether there were any. */
  async queueNoted(opened?: AttachmentStore): Promise<boolean> {
    const info = this.client.info();
    if (info === undefined) return false;
    const notes = copyNotes(info).filter(
      ({ document, sha256, owner }) =>
        !this.#copies.has(sha256 + document) &&
        // A guest's copy moves to the user who opens it.
        (opened
          ? document === opened.document && [undefined, opened.owner()].includes(owner)
          : owner === ownerOfClient(info)),
    );
    for (const note of notes) {
      const store = opened ?? new AttachmentStore(this.table, note.document, () => note.owner);
      await this.#want({ store, note, info });
      await store.copyFromOthers([note]);
    }
    return notes.length > 0;
  }

  /** Queues the unsent files that were attached without a relay or with another one, if a workspace `covers` their document. Returns whether there were any. */
  async queueEarlier(covers: (document: string) => boolean): Promise<boolean> {
    const info = this.client.info();
    let hasQueued = false;
    if (!info?.relays.length) return false;
    // A guest's copy can move to the user meanwhile, so the user's files are read last.
    for (const owner of new Set([...(info.guests ? [undefined] : []), ownerOfClient(info)])) {
      const files = (await readFiles(this.table, owner, isUnsent)).filter(({ document }) => covers(document));
      if (files.length === 0) continue;
      const entries = (await readOutbox(this.table, [owner])).filter(({ relays }) => sharesRelay(relays, info));
      const queued = new Set(entries.map(({ document, sha256 }) => sha256 + document));
      const missing = files.filter(({ document, sha256 }) => !queued.has(sha256 + document));
      for (const { document, sha256 } of missing)
        await new AttachmentStore(this.table, document, () => owner).enqueue(sha256, destinationOf(info));
      hasQueued ||= missing.length > 0;
    }
    return hasQueued;
  }

  #connection(): Connection {
    const user = this.client.info()?.user;
    return () => {
      const now = this.client.info();
      return now?.user === user ? now : undefined;
    };
  }

  async #list(store: AttachmentStore): Promise<TransferAnswer> {
    const files = await store.files();
    const source = [...files.values()].some(isUnsent) ? { store, connection: this.#connection() } : undefined;
    // Another user may have signed in, which has closed the document.
    if (this.host.openStore(store.document) !== store) return ["files", []];
    for (const [sha256, file] of files) if (isUnsent(file)) this.sources.set(sha256 + store.document, source!);
    this.host.listed(store, files);
    const known = [...files].filter(
      ([, file]) => isComplete(file) || file.isWanted === true || file.reference === "removed",
    );
    return ["files", known.map(([sha256, file]) => ({ ...file, sha256 }))];
  }

  async #outbox(before: ClientInfo, isThorough: boolean): Promise<TransferAnswer> {
    if (isThorough) {
      const mayHaveLoss = !this.#hasRequeued;
      this.#hasRequeued = false;
      await this.queueNoted();
      if (mayHaveLoss && (await this.table.read([lossKey(before)])).length > 0) this.host.lostData();
    }
    const entries = await readOutbox(this.table, [undefined, this.client.info()?.user]);
    // A file that was attached while these relays were refused as unrelated names them all the same.
    const mayBeForeign = entries.length > 0 && !(this.table instanceof MemoryTable);
    const foreign = new Set(mayBeForeign ? await guardedAsync(() => this.client.foreignDocuments()) : []);
    const [info, connection] = [this.client.info(), this.#connection()];
    const own = entries.filter(
      ({ document, owner, user, relays }) =>
        [owner, user].every((who) => who === undefined || who === info?.user) &&
        (owner !== undefined || info?.guests) &&
        sharesRelay(relays, info) &&
        !foreign.has(document),
    );
    for (const { document, sha256, owner } of [...own].reverse()) {
      const open = this.host.openStore(document);
      const store = open?.owner() === owner ? open : undefined;
      this.sources.set(sha256 + document, {
        store: store ?? new AttachmentStore(this.table, document, () => owner),
        connection,
      });
    }
    const grants = info && destinationOf(info).grants;
    // Version 0.1.1 recorded only the first line.
    const sameGrants = [grants, grants?.split("\n")[0]];
    const hasOtherGrants = (entry: Destination): boolean =>
      entry.grants !== undefined && !sameGrants.includes(entry.grants);
    return ["outbox", own.map((entry) => ({ ...entry, hasOtherGrants: hasOtherGrants(entry) }))];
  }

  /** Its transactions begin during this call. */
  async #carry(document: string, files: readonly [sha256: string, size: number][]): Promise<TransferAnswer> {
    const copies = files.flatMap(([sha256]) => this.#copies.get(sha256 + document) ?? []);
    const areWanted = await Promise.all(copies.map((copy) => this.#want(copy)));
    const wanted = copies.filter((_, index) => areWanted[index]);
    // The relay can still copy a file that does not fit into the storage.
    await wanted[0]?.store.copyFromOthers(wanted.map(({ note }) => note)).catch(() => undefined);
    const done = new Set(copies);
    this.endCopies((copy) => done.has(copy));
    return ["done"];
  }

  /** Queues the file of a copied reference, which ends the need for its note. Returns whether the document lacks its content. */
  async #want({ store, note, info }: Copy): Promise<boolean> {
    const isWanted = await store.want(note, destinationOf(info));
    const isMisplaced = await this.isMisplaced(store, note.sha256);
    if (isMisplaced) {
      await store.delete((file, sha256) => sha256 === note.sha256 && !isComplete(file));
      await store.abandon(note.sha256, () => true);
      this.host.warn(store.document, plainFileError(store.document, note.sha256));
    }
    removeCopyNote(info, note);
    return isWanted && !isMisplaced;
  }

  /** Gives up a refused file whose reference was removed. For a closed document, another device may have done that. */
  async #abandonIfRemoved(store: AttachmentStore, sha256: string, info: ClientInfo): Promise<boolean> {
    const isClosed = (): boolean => this.host.openStore(store.document) === undefined;
    const mayBeRemoved = isClosed() && (await store.file(sha256))?.reference === "present";
    if (mayBeRemoved && (await this.host.lacksReference(store.document, sha256)) && isClosed())
      await store.setReference(sha256, "removed", destinationOf(info));
    return store.abandon(sha256, (file) => file?.reference === "removed");
  }

  /** Queues all files that came from this client's relays or went to them. An upload begins by asking whether it is needed. */
  async #requeueAll(info: ClientInfo): Promise<void> {
    const [{ table }, owner] = [this, ownerOfClient(info)];
    this.#hasRequeued = true;
    // A database can also hold the documents of other relays.
    const synced =
      table instanceof MemoryTable ? undefined : new Set(await guardedAsync(() => this.client.syncedDocuments()));
    // The grants under which a file was stored are unknown, so this token may not cover it.
    const destination = { ...destinationOf(info), grants: info.user && "" };
    const files = await readFiles(table, owner, (file) => isComplete(file) || file.wasWanted === true);
    for (const document of new Set(files.map((file) => file.document))) {
      if (synced?.has(document) === false) continue;
      // The files of an unreadable document are all kept.
      const hashes = await guardedAsync(() => this.client.unerasedHashes(document)).catch(() => undefined);
      await new AttachmentStore(table, document, () => owner).enqueueAll(destination, hashes);
    }
    // The files are queued. A mark that stays only makes the next scan repeat that.
    await table.update([], () => [[lossKey(info), undefined]]).catch(() => undefined);
  }
}
