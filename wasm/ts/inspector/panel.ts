/** Draws the inspector into a shadow root and keeps it current. It uses only the public `Doc` API. */
import type { Doc, Unsubscribe } from "../types.js";
import { ChangeLog, type SavedVersions } from "./change-log.js";
import { findConflicts } from "./conflicts.js";
import { type Content, element, formatBytes, note, Section, table } from "./dom.js";
import { STYLE } from "./style.js";
import { SAMPLE_INTERVAL_MS, TrafficChart } from "./traffic.js";
import { decodeVersion, type VersionVector } from "./version.js";

const REFRESH_DELAY_MS = 100;
/** A refresh reads the whole document. The next one waits this many times as long as the last one took. */
const IDLE_FACTOR = 10;
const VALUE_LENGTH_MAX = 120;
const LEVEL_NAMES = { memory: "Memory", local: "Device", relay: "Relay", replicated: "2+ relays" };

export class Panel {
  readonly #host = element("div", "driftwood-inspector");
  readonly #header = element("div", "header");
  readonly #sections = {
    version: new Section("Version vector"),
    unsent: new Section("Unsent changes"),
    changes: new Section("Recent changes"),
    conflicts: new Section("Conflicts"),
    storage: new Section("Storage"),
    traffic: new Section("Traffic"),
  };
  readonly #log = new ChangeLog();
  readonly #chart = new TrafficChart();
  readonly #subscriptions: Unsubscribe[];
  readonly #sampling: ReturnType<typeof setInterval>;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #delayMs = REFRESH_DELAY_MS;

  constructor(
    private readonly doc: Doc,
    parent: Element | undefined,
    private readonly replicaName: ((replica: string) => string | undefined) | undefined,
  ) {
    this.#refresh();
    this.#sample();
    this.#mount(parent);
    this.#subscriptions = [
      doc.on("status", () => this.#refreshSoon()),
      doc.on("change", (change) => {
        this.#log.observe(change);
        this.#refreshSoon();
      }),
    ];
    this.#sampling = setInterval(() => this.#sample(), SAMPLE_INTERVAL_MS);
  }

  destroy(): void {
    for (const unsubscribe of this.#subscriptions) unsubscribe();
    clearInterval(this.#sampling);
    clearTimeout(this.#timer);
    this.#host.remove();
  }

  #mount(parent: Element | undefined): void {
    const root = this.#host.attachShadow({ mode: "open" });
    // Unlike a <style> element, a constructed sheet needs no 'unsafe-inline' in a Content Security Policy.
    const sheet = new CSSStyleSheet();
    sheet.replaceSync(STYLE);
    root.adoptedStyleSheets = [sheet];
    const content = [this.#header, ...Object.values(this.#sections).map((section) => section.element)];
    if (parent) root.append(...content);
    else
      root
        .appendChild(element("details", "", element("summary", "", "Driftwood inspector"), ...content))
        .toggleAttribute("open");
    (parent ?? document.body).append(this.#host);
  }

  #refreshSoon(): void {
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      const start = performance.now();
      this.#refresh();
      this.#delayMs = Math.max(REFRESH_DELAY_MS, IDLE_FACTOR * (performance.now() - start));
    }, this.#delayMs);
  }

  #refresh(): void {
    const { doc } = this;
    const version = decodeVersion(doc.version());
    const { local, relay, replicated } = doc.stats().saved;
    const saved = { local: decodeVersion(local), relay: decodeVersion(relay), replicated: decodeVersion(replicated) };
    const { state, refusal } = doc.status;
    this.#log.advance(version, doc.replica);
    this.#header.replaceChildren(
      element("code", "", doc.name),
      element("span", `pill ${state}`, refusal?.code ?? state),
    );
    this.#sections.version.show(this.#version(version, saved));
    this.#sections.unsent.show(this.#unsent(relay));
    this.#sections.changes.show(this.#changes(saved));
    this.#sections.conflicts.show(this.#conflicts());
  }

  /** Storage size and traffic change without an event. */
  #sample(): void {
    const { storedBytes, traffic } = this.doc.stats();
    const { persistent, evictable } = this.doc.status;
    const stored = [
      `${formatBytes(storedBytes)} on this device`,
      note(evictable ? "The browser may evict it." : "Exempt from eviction."),
    ];
    this.#sections.storage.show(persistent ? stored : [note("In memory only.")]);
    this.#sections.traffic.show(this.#chart.sample(traffic));
  }

  #version(version: VersionVector, saved: SavedVersions): Content[] {
    if (version.size === 0) return [note("The document is empty.")];
    const own = this.doc.replica;
    const entries = [...version].sort(
      ([a, aCount], [b, bCount]) => Number(b === own) - Number(a === own) || bCount - aCount,
    );
    return table(["Replica", "Memory", "Device", "Relay"], entries, ([replica, count]) => [
      this.#replica(replica),
      ...[version, saved.local, saved.relay].map((vector) => {
        const held = vector.get(replica) ?? 0;
        return element("span", held < count ? "behind" : "", String(held));
      }),
    ]);
  }

  #unsent(onRelay: Uint8Array): Content[] {
    const { state, unsaved } = this.doc.status;
    if (state === "local") return [note("The document has no relay.")];
    if (unsaved === 0) return [note("None. A relay has every change.")];
    return [
      element("p", "behind", `${unsaved} not acknowledged by a relay`),
      ...table(["Container", "Operations"], this.doc.changesSince(onRelay).containers, ({ path, differences }) => [
        element("code", "", path.join(".")),
        [...new Set(differences.map(({ type }) => type))].join(", "),
      ]),
    ];
  }

  #changes(saved: SavedVersions): Content[] {
    const ranges = this.#log.ranges(saved);
    if (ranges.length === 0) return [note("None.")];
    return table(["Replica", "Changes", "Saved in"], ranges, ({ replica, first, last, roots, level }) => [
      element("span", "", this.#name(replica), " ", element("code", "muted", roots)),
      first === last ? `${last}` : `${first}–${last}`,
      element("span", `pill ${level}`, LEVEL_NAMES[level]),
    ]);
  }

  #conflicts(): Content[] {
    const conflicts = findConflicts(this.doc);
    if (conflicts.length === 0) return [note("None.")];
    return table(["Key", "Concurrent values"], conflicts, ({ path, values }) => [
      element("code", "", path),
      element(
        "div",
        "values",
        ...values.flatMap(({ text, replica, shown }) => [
          element("code", "", text.length > VALUE_LENGTH_MAX ? `${text.slice(0, VALUE_LENGTH_MAX)}…` : text),
          note(`${this.#name(replica)}, ${shown ? "shown" : "hidden"}`),
        ]),
      ),
    ]);
  }

  #name(replica: string): string {
    return replica === this.doc.replica ? "This tab" : (this.replicaName?.(replica) ?? replica.slice(0, 6));
  }

  #replica(replica: string): HTMLElement {
    const label = element("bdi", "", this.#name(replica));
    label.title = replica;
    return label;
  }
}
