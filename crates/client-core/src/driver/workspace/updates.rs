//! Brings a batch of closed copies up to date without opening them.
//!
//! The shell reads the copies, passes each to [`Workspace::merge_update`] and appends the results, all in one transaction. It then
//! reports every document to [`Workspace::download_ended`]. Only plain edits take this path. A document that needs any decision
//! is opened instead: one with unsent changes, a deletion, an erasure, an expiry, a repair, a hidden edit or a missing
//! tombstone.

use std::sync::Arc;

use driftwood_crdt::{Delta, Doc};
use driftwood_sync::{DocumentName, Level, deletion};

use super::{DownloadResult, Workspace};
use crate::driver::Owner;
use crate::driver::io::Shell;
use crate::progress::Acks;

impl<S: Shell> Workspace<S> {
    /// Returns the next batch of up to `max` documents, and whose copies to read. It is empty if there is no work.
    pub fn start_updates(&self, max: usize) -> (Vec<DocumentName>, Owner) {
        let client = &self.client;
        let max = if self.can_update() { max } else { usize::MAX };
        let mut names = client.core_mut().start_updates(&self.prefix, max);
        if !self.can_update() {
            for name in std::mem::take(&mut names) {
                self.download_ended(&name, DownloadResult::Superseded);
            }
        } else if !names.is_empty() {
            // The transaction must find the writes of a document that has just closed.
            client.commit_now();
        }
        (names, client.setup().owner())
    }

    fn can_update(&self) -> bool {
        self.is_stored() && self.client.is_intact() && self.client.write_failure().is_none()
    }

    /// Merges a document of a batch into its stored content and acknowledgements, and returns the deltas to append.
    ///
    /// After `None`, the shell discards `doc`, writes nothing and reports [`DownloadResult::Superseded`].
    pub fn merge_update(
        &self,
        (name, owner): (&DocumentName, &Owner),
        doc: &mut Doc,
        acks: &mut Acks,
    ) -> Option<Vec<Arc<[u8]>>> {
        let client = &self.client;
        let update = client.core_mut().take_update(name)?;
        let is_closed = client.is_at_rest(name) && !client.core().is_tracked(name);
        // The workspace also knows of changes that wait in memory or in a guest copy.
        let is_whole = (client.node().workspace_entry(&self.prefix, name))
            .is_some_and(|it| it.is_stored() && it.digest() == doc.version().digest());
        let is_own = *owner == client.setup().owner();
        if !(is_closed && is_whole && is_own && self.can_update()) {
            return None;
        }
        doc.keep_tombstones(true);
        // These are from loading the copy.
        doc.take_newly_hidden();
        let mut deltas = Vec::new();
        for delta in update.deltas {
            let (_, to) = Delta::span(&delta).ok()?;
            if doc.version().includes(&to) {
                continue;
            }
            let decoded = Delta::decode(&delta).ok()?;
            if deletion::may_change_state(&to) || Delta::is_erasing(&delta) {
                return None;
            }
            doc.merge_as_writer(&decoded).ok()?;
            deltas.push(delta);
        }
        // The first two fail if the copy has unsent changes, or the relay has lost data.
        let is_done = doc.version().digest() == update.digest
            && doc.version().includes(&acks.relay)
            && !doc.newly_needs_repair()
            && doc.take_newly_hidden().is_empty();
        (is_done && !deltas.is_empty()).then(|| {
            acks.add(Level::Relay, doc.version());
            deltas
        })
    }
}
