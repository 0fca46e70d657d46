/**
 * Keeps copies of a large workspace's index rows in a few stored values. IndexedDB takes far longer for each row than for its bytes.
 *
 * Packs are a cache, and earlier releases ignore them. A packed row is valid on the same terms as its original: while it quotes the
 * document's revision marker. A copy that is removed and downloaded again has no marker either time, so a pack also quotes the
 * position in the removal log.
 */
import type { RawWorkspace, Row as StoredRow, RowKey } from "../core.js";
import type { Row } from "./local-index.js";
import { batches, nextTask } from "./scheduling.js";

/** `src/storage/layout.rs` has the same sections. */
const [PACKS, MARKERS, REMOVALS] = ["pack", "rev", "removed"];
const PACK_FORMAT = 1;
const PACK_COUNT = 256;
const PACKS_PER_TASK = 32;
/** A smaller workspace reads its rows fast enough. */
const DOCUMENTS_MIN = 1_000;
/** Changed rows wait until they are one in this many, so that an edit costs the same in a workspace of any size. */
const CHANGED_SHARE = 16;

type Pack = [tag: string, rows: [name: string, row: Row][]];

export class IndexPacks {
  /** The rows that differ from the stored packs, for each pack. `undefined` removes a row. */
  readonly #changes = new Map<number, Map<string, Row | undefined>>();
  /** The tag at the last {@link read}. */
  #tag: string | undefined;
  #exist = false;
  /** Whether a pack may hold content that has been removed since. */
  #isUrgent = false;

  constructor(
    private readonly raw: RawWorkspace,
    private readonly prefix: string,
    private readonly copies: ReadonlyMap<string, unknown>,
    private readonly signal: AbortSignal,
  ) {}

  /** The valid packed rows. The caller must then {@link set} the row of every other local copy. */
  async read(): Promise<Map<string, Row>> {
    const rows = new Map<string, Row>();
    this.#changes.clear();
    [this.#tag, this.#isUrgent] = [this.#currentTag(), false];
    if (this.#tag === undefined) return rows;
    const packs = await this.#readRows([[PACKS, this.prefix]]);
    this.#exist = packs.length > 0;
    if (!this.#exist) return rows;
    const [owner, decoder] = [this.raw.owner(), new TextDecoder()];
    const stored = await this.#readRows(owner === undefined ? [[MARKERS]] : [[MARKERS], [`${MARKERS}@${owner}`]]);
    const markers = new Map(
      stored.map(([[, name], bytes]) => [name, bytes instanceof Uint8Array ? decoder.decode(bytes) : ""]),
    );
    for (const batch of batches(packs, PACKS_PER_TASK)) {
      for (const [[, , number], text] of batch) {
        const entries = this.#parse(text);
        // An invalid pack must be replaced, because it may hold erased content.
        if (entries === undefined) this.#changesOf(number as number);
        this.#isUrgent ||= entries === undefined;
        for (const [name, row] of entries ?? []) {
          if (row[1] === (markers.get(name) ?? "")) rows.set(name, row);
          else this.#changesOf(packOf(name)).set(name, undefined);
        }
      }
      await nextTask();
    }
    return rows;
  }

  set(name: string, row: Row | undefined): void {
    if (this.#tag === undefined) return;
    this.#changesOf(packOf(name)).set(name, row);
    this.#isUrgent ||= row === undefined || row[6] === true;
  }

  /** Writes the changed packs if that is due. The other rows are read from the index on the next visit. */
  async store(): Promise<void> {
    const all = [...this.#changes];
    const changed = all.reduce((sum, [, rows]) => sum + rows.size, 0);
    const isDue = this.#isUrgent || changed * CHANGED_SHARE >= this.copies.size;
    if (!isDue || !(this.#exist || this.copies.size >= DOCUMENTS_MIN)) return;
    [this.#exist, this.#isUrgent] = [true, false];
    this.#changes.clear();
    for (const batch of batches(all, PACKS_PER_TASK)) {
      // After a removal or a change of the owner, a scan follows.
      if (this.signal.aborted || this.#tag !== this.#currentTag()) return;
      const keys = batch.map(([number]) => [PACKS, this.prefix, number]);
      await this.raw
        .client()
        .update(keys, (stored) => this.#merge(stored, batch))
        .catch(() => undefined);
    }
  }

  /** The module adds the entries of the removal log that are new to this tab. */
  async #readRows(prefixes: readonly RowKey[]): Promise<StoredRow[]> {
    return (await this.raw.client().read(prefixes)).filter(([[section]]) => section !== REMOVALS);
  }

  #merge(stored: StoredRow[], changes: readonly [number, Map<string, Row | undefined>][]): StoredRow[] {
    if (stored.some(([[section]]) => section === REMOVALS)) return [];
    return changes.map(([number, changed]) => {
      const kept =
        this.#parse(stored.find(([key]) => key[2] === number)?.[1])?.filter(([name]) => !changed.has(name)) ?? [];
      return [
        [PACKS, this.prefix, number],
        JSON.stringify([this.#tag, [...kept, ...[...changed].filter(([, row]) => row !== undefined)]]),
      ];
    });
  }

  #changesOf(number: number): Map<string, Row | undefined> {
    let changes = this.#changes.get(number);
    if (changes === undefined) this.#changes.set(number, (changes = new Map()));
    return changes;
  }

  /** Identifies the packs that are valid now. It is `undefined` without storage. */
  #currentTag(): string | undefined {
    const fence = this.raw.fence();
    return fence === undefined ? undefined : JSON.stringify([PACK_FORMAT, this.raw.owner(), fence]);
  }

  #parse(text: unknown): Pack[1] | undefined {
    try {
      const [tag, rows] = JSON.parse(text as string) as Pack;
      return tag === this.#tag ? rows : undefined;
    } catch {
      return undefined;
    }
  }
}

/** FNV-1a of the name's UTF-16 code units. It is part of the stored format. */
function packOf(name: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < name.length; index++) hash = Math.imul(hash ^ name.charCodeAt(index), 0x01000193);
  return (hash >>> 0) % PACK_COUNT;
}
