//! Keeps the uploaded documents of a bulk edit open for a moment.
//!
//! Closing a document stores its acknowledgements and its index row, which takes more writes than its edit. Those writes can wait
//! until the remaining edits have reached the relay.

use std::time::Duration;

use driftwood_crdt::ordered::BTreeSet;
use driftwood_sync::{DocumentName, Time};

/// The longest wait. It also ends a wait for `synced()` inside the bulk edit.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The documents close in groups with a pause between them, so that the app stays responsive.
const GROUP: usize = 48;
const PAUSE: Duration = Duration::from_millis(4);

#[derive(Debug, Default)]
pub(crate) struct Bulk {
    /// The number of workspaces with a running bulk edit.
    pub(crate) running: usize,
    /// The open documents whose upload has ended.
    pub(crate) uploaded: BTreeSet<DocumentName>,
    /// When the next group closes at the latest.
    pub(super) due: Option<Time>,
    is_closing: bool,
}

impl Bulk {
    /// Returns the documents to close now. `may_wait` is whether there is room, and `is_uploading` whether uploads remain.
    pub(super) fn take_due(
        &mut self,
        now: Time,
        may_wait: bool,
        is_uploading: bool,
    ) -> Vec<DocumentName> {
        let mut names = Vec::new();
        if !self.uploaded.is_empty() {
            let waits = self.is_closing || may_wait && (self.running > 0 || is_uploading);
            if !waits || now >= *self.due.get_or_insert(now + WAIT_MAX) {
                while names.len() < GROUP && !self.uploaded.is_empty() {
                    names.extend(self.uploaded.pop_first());
                }
                (self.due, self.is_closing) = (Some(now + PAUSE), true);
            }
        }
        if self.uploaded.is_empty() {
            (self.due, self.is_closing) = (None, false);
        }
        names
    }
}
