/**
 * Decides which changes the user has missed. The user is present while the note is open in a visible tab and synced.
 * Changes that arrive then count as read. All others are reported until the user dismisses them or leaves the note.
 */
import type { Doc } from "driftwood-sync";
import type { Identity } from "../identity";
import { holdsAnything } from "../note";
import { noteInHash } from "../settings";
import { activitySince } from "./activity";
import type { Activity } from "./activity";
import type { ReadMarks } from "./read-marks";

const CHECK_DELAY_MS = 250;

export class AbsenceTracker {
  readonly #stops: (() => void)[];
  #wasAway = true;
  #missed: readonly Activity[] = [];
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private readonly doc: Doc,
    private readonly marks: ReadMarks,
    private readonly self: Identity,
    private readonly report: (missed: readonly Activity[]) => void,
  ) {
    document.addEventListener("visibilitychange", this.#onEvent);
    this.#stops = [
      doc.on("change", this.#onEvent),
      doc.on("status", this.#onEvent),
      () => document.removeEventListener("visibilitychange", this.#onEvent),
    ];
    this.#check();
  }

  dismiss(): void {
    this.marks.markRead(this.doc);
    this.report((this.#missed = []));
  }

  stop(): void {
    for (const stop of this.#stops) stop();
    clearTimeout(this.#timer);
    // React also stops and restarts effects of a note that stays open.
    if (noteInHash(location.hash) !== this.doc.name && this.#hasContent) this.marks.markRead(this.doc);
  }

  get #isPresent(): boolean {
    return !document.hidden && this.doc.status.synced;
  }

  /** The first download of a note is not news. The workspace may have stored only its beginning, so the first mark waits for the rest. */
  get #hasContent(): boolean {
    const { loaded, synced, state } = this.doc.status;
    const isDownloading = !synced && (state === "online" || state === "connecting");
    if (isDownloading && this.marks.get(this.doc.name) === null) return false;
    return loaded || holdsAnything(this.doc);
  }

  readonly #onEvent = (): void => {
    // Set the first mark, and mark the start of an absence, at once, before anything else can arrive.
    if (this.marks.get(this.doc.name) === null || (!this.#wasAway && !this.#isPresent)) this.#check();
    else this.#timer ??= setTimeout(() => this.#check(), CHECK_DELAY_MS);
  };

  #check(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const mark = this.marks.get(this.doc.name);
    if (this.#wasAway && mark)
      this.report((this.#missed = activitySince(this.doc, mark.version, this.marks.seenIn(this.doc.name), this.self)));
    if (this.#missed.length === 0 && this.#hasContent) this.marks.markRead(this.doc);
    this.#wasAway = !this.#isPresent;
  }
}
