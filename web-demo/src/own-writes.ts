/**
 * How far what a tab has to answer for is saved. `doc.status` is about all that a document holds, and a relay may take two seconds to
 * tell a reader that it has what somebody else wrote: a badge that went by it alone would fall back with each of the other's keys.
 */
import type { Doc } from "driftwood-sync";

/** "On two relays" is said only of all that is shown: one of them may have gone since this tab wrote. */
const LEVELS = ["local", "relay"] as const;

export class OwnWrites {
  private written = 0;
  /** For each level how many writes are saved there, and whether more are waited for. */
  private readonly levels = LEVELS.map((name) => ({ name, saved: 0, isAwaited: false }));

  /** `moved` is called whenever a level is reached. */
  constructor(private readonly doc: Doc, private readonly moved: () => void) {}

  /** The highest level that has it all: 0 none, 1 this device, 2 a relay. */
  get level(): number {
    return this.levels.findLastIndex(({ saved }) => saved === this.written) + 1;
  }

  /** All that the document holds now is this tab's to answer for. */
  add(): void {
    this.written += 1;
    for (const level of this.levels) if (!level.isAwaited) void this.follow(level);
  }

  /** One wait at a time, however much is written offline. */
  private async follow(level: OwnWrites["levels"][number]): Promise<void> {
    level.isAwaited = true;
    while (level.saved < this.written) {
      const written = this.written;
      // Without a relay or a store, or closed, it will never be: no need to ask again.
      if (!(await this.doc.saved(level.name, { rejectOnRefusal: false }).then(() => true, () => false))) return;
      level.saved = written;
    }
    level.isAwaited = false;
    this.moved();
  }
}
