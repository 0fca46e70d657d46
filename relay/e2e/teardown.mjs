/** Closes a document or workspace in memory, which the test may have left with edits that cannot be uploaded. @param {{ close(): Promise<void> }} target */
export const closeLosingEdits = (target) =>
  target.close().catch((error) => {
    if (error.code !== "UNSENT_CHANGES") throw error;
  });
