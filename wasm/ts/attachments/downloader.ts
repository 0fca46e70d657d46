/** Downloads attachments into a store, one part per request, and verifies them. */
import { pollPause } from "../core.js";
import { DriftwoodError } from "../error.js";
import type { AttachmentOptions } from "../types.js";
import { Semaphore } from "./async.js";
import type { Link } from "./link.js";
import { type AttachmentStore, type FileId, isComplete, PART_BYTES } from "./store.js";

const REQUESTS_MAX = 4;

export type Requester = Pick<Link, "request" | "retry" | "pause">;

export class Downloader {
  readonly #slots = new Semaphore(REQUESTS_MAX);
  /** The running request of each file, which concurrent callers share. */
  readonly #requests = new Map<string, Promise<number>>();

  constructor(
    private readonly store: AttachmentStore,
    private readonly link: Requester,
  ) {}

  /** The content of a file. A damaged local copy is downloaded again, unless it is the only copy. */
  async blob(id: FileId, type: string, options: AttachmentOptions): Promise<Blob> {
    for (let attempt = 0; attempt < 2; attempt++) {
      await this.fetch(id, options);
      const blob = await this.store.blob(id, type);
      if (blob !== undefined) return blob;
      await this.store.delete(({ state }, sha256) => sha256 === id.sha256 && state !== "local");
    }
    throw this.store.damaged(id.sha256);
  }

  /** Makes sure that the store has the whole file. */
  async fetch(id: FileId, options: AttachmentOptions): Promise<void> {
    const file = await this.store.file(id.sha256);
    if (isComplete(file)) {
      if (file!.size !== id.size) throw mismatch(id);
      return;
    }
    try {
      if (id.size === 0) await this.store.append(id, 0, new Uint8Array(), true);
      for (let received = file?.size === id.size ? file.received : 0; received < id.size;) {
        received = await this.#nextPart(id, received, options);
        options.onProgress?.({ received, total: id.size });
      }
    } catch (error) {
      // A file that does not fit must not keep the space that documents need.
      if ((error as DriftwoodError | undefined)?.code === "STORAGE_FULL") await this.store.deletePartial(id.sha256);
      throw error;
    }
    if (!(await this.store.verify(id))) throw mismatch(id);
  }

  /** A reference can arrive before its file, so a missing file is awaited. */
  async #nextPart(id: FileId, offset: number, options: AttachmentOptions): Promise<number> {
    const { link } = this;
    for (let attempt = 0; ; attempt++) {
      try {
        return await link.retry(() => this.#sharedRequest(id, offset), options);
      } catch (error) {
        if ((error as DriftwoodError | undefined)?.code !== "ATTACHMENT_MISSING") throw error;
        if (options.wait === false && attempt > 0) throw error;
        if (await this.#copyAgain(id)) continue;
        if (options.wait === false) throw error;
      }
      const { stored } = await link.retry(() => link.request((relay) => relay.poll(id.sha256, "stored")), options);
      if (!stored) await link.pause(pollPause(), options.signal);
    }
  }

  /** Repeats a request for a copy, whose source may have reached the relay since. Returns whether the relay has the file now. */
  async #copyAgain(id: FileId): Promise<boolean> {
    if (!(await this.store.file(id.sha256))?.wasWanted) return false;
    // After a refusal, the caller goes on waiting for the file as for any other.
    return this.link
      .request((relay) => relay.begin(id, true))
      .then(
        ({ stored }) => stored,
        () => false,
      );
  }

  #sharedRequest(id: FileId, offset: number): Promise<number> {
    const key = id.sha256 + String(id.size);
    const request =
      this.#requests.get(key) ??
      this.#slots.run(() => this.#request(id, offset)).finally(() => this.#requests.delete(key));
    this.#requests.set(key, request);
    return request;
  }

  async #request(id: FileId, offset: number): Promise<number> {
    const end = Math.min(offset + PART_BYTES, id.size);
    const bytes = await this.link.request((relay) => relay.receive(id, offset, end));
    if (bytes.length !== end - offset) throw mismatch(id);
    return this.store.append(id, offset, bytes, true);
  }
}

function mismatch({ sha256 }: FileId): DriftwoodError {
  return new DriftwoodError(
    "HASH_MISMATCH",
    `the content of attachment ${sha256} does not match the hash and size in its reference`,
  );
}
