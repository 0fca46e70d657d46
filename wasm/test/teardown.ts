import { DriftwoodError } from "driftwood-sync";

/** Closes a document or workspace in memory, which the test may have left with edits that cannot be uploaded. */
export async function closeLosingEdits(target: { close(): Promise<void> }): Promise<void> {
  await target.close().catch((error: unknown) => {
    if (!(error instanceof DriftwoodError && error.code === "UNSENT_CHANGES")) throw error;
  });
}
