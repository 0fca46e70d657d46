//! Gives the core what it needs to compare the stored documents with a relay that may have lost data.

use super::Driver;
use super::io::Shell;
use crate::comparison_state::ComparisonState;

impl<S: Shell> Driver<S> {
    /// Reads the stored state, or lists the copies for a state and for whether it is the device's first.
    pub(super) fn read_for_comparison(&self, listing: Option<(ComparisonState, bool)>) {
        let client = self.retain();
        let user = self.setup().destination().user;
        self.spawn(async move {
            // A relay can answer before the storage is open.
            client.started().await;
            client.commit_unless_failing();
            let (mut state, mut names) = (None, Vec::new());
            let result = match &listing {
                // Storage that opens later may have copies to compare.
                _ if !client.is_connected() => {
                    let failure = client.open_failure().filter(|it| !S::is_denial(it));
                    failure.map_or(Ok(()), Err)
                }
                None => client.read_comparison().await.map(|it| state = it),
                Some((state, is_first)) => {
                    let copies = client.list_copies(state, *is_first).await;
                    copies.map(|it| names = it)
                }
            };
            let has_outbox = client.options.has_outbox();
            let is_complete = client.write_failure().is_none() || !client.options.outlives_storage;
            if client.setup().destination().user == user {
                client.update(|core| match (result, listing) {
                    // Reading the outbox or a document fails too, and reports the cause.
                    (Err(_), _) => core.comparison_failed(client.now()),
                    (Ok(()), None) => core.comparison_read(state),
                    (Ok(()), Some((_, is_first))) => {
                        // A device's first list holds the copies with unsent edits of version 0.1.0, which had no outbox.
                        if is_first && has_outbox {
                            core.open_all_copies();
                        }
                        core.copies_listed(names, is_complete);
                    }
                });
            }
            client.release();
        });
    }
}
