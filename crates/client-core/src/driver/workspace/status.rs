//! Decides whether the documents under a prefix are synced.

use std::rc::Rc;

use driftwood_sync::{DocumentName, Level, Liveness};

use crate::driver::io::Shell;
use crate::driver::{Driver, State};
use crate::workspace::Outcome;

/// The shell's own unfinished work on the documents.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backlog {
    /// Whether it is still reading or indexing local copies.
    pub is_indexing: bool,
    /// Whether attachments are being transferred, or another client is still downloading documents.
    pub has_transfers: bool,
    /// Whether it may have local copies that it cannot read.
    pub is_unreadable: bool,
}

/// The answer to the app's wait until everything is synced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyncState<E> {
    /// Work remains, or no relay is connected.
    Pending,
    /// Everything is stored, downloaded and uploaded.
    Synced,
    /// As `Synced`, but the client may have slept, and the relay has not answered since. The wait goes on.
    Unconfirmed,
    /// The relay refuses the login or the listing.
    Refused(E),
    /// Everything else is done, but the local copies cannot be read.
    Unreadable,
    /// Everything else is done, but this document cannot sync.
    Failed(DocumentName),
    /// Everything else is done, but this many downloads have failed and wait for a retry.
    DownloadsFailed(usize),
}

impl<S: Shell> Driver<S> {
    /// Returns why the relay refuses the login, or the listing of a workspace.
    pub fn workspace_refusal(&self, prefix: &str) -> Option<S::Error> {
        if self.connectivity().0 == State::Refused {
            return self.refusal();
        }
        Some(self.node().workspace_status(prefix)?.error?.into())
    }

    /// Returns whether an edit under a prefix is still being written, and storage is working. O(open documents).
    pub fn is_storing(&self, prefix: &str) -> bool {
        let covers = |name: &DocumentName| self.core().covers(prefix, name);
        let is_storing = |it: &Rc<S::Content>| {
            covers(&it.name) && it.is_stored() && it.unsaved(Level::Local) > 0
        };
        self.shell().write_failure().is_none()
            && (self.batches.borrow().is_busy(&covers, false)
                || self.documents.borrow().values().any(is_storing))
    }

    /// Returns whether an edit of this device under a prefix has yet to be stored or uploaded. O(documents).
    pub(super) fn has_own_work(&self, prefix: &str) -> bool {
        let covers = |name: &DocumentName| self.core().covers(prefix, name);
        let is_unstored = |it: &Rc<S::Content>| {
            let progress = it.progress();
            covers(&it.name) && it.is_stored() && !progress.local.includes(&progress.to_upload)
        };
        !self.unsent(prefix).is_empty()
            || self.batches.borrow().is_busy(&covers, true)
            || self.documents.borrow().values().any(is_unstored)
    }

    /// Returns the open documents under a prefix whose only unsent changes are edits that the core has not seen yet.
    fn with_new_edits(&self, prefix: &str) -> Vec<DocumentName> {
        let mut names = Vec::new();
        for (name, document) in &*self.documents.borrow() {
            let is_covered = self.options.settings.has_relay && self.core().covers(prefix, name);
            if is_covered && !document.has_unsent() && document.unsent() > 0 {
                names.push(name.clone());
            }
        }
        names
    }

    /// Returns the documents under a prefix with changes that this device still has to upload. O(documents).
    pub fn unsent(&self, prefix: &str) -> Vec<DocumentName> {
        let mut names = self.core().unsent(prefix);
        names.append(&mut self.with_new_edits(prefix));
        let core = self.core();
        let is_new = |name: &DocumentName| core.covers(prefix, name) && !core.is_in_outbox(name);
        let edited = self.batches.borrow().edited().into_iter();
        names.extend(edited.filter(|it| self.options.settings.has_relay && is_new(it)));
        names
    }

    /// Returns whether a failed read may hide unsent changes under a prefix.
    pub(super) fn hides_copies(&self, prefix: &str) -> bool {
        let is_unread =
            |it: &Rc<S::Content>| self.core().covers(prefix, &it.name) && it.is_unread();
        self.core().storage.hides_unsent
            || self.core().has_comparison_failed()
            || self.documents.borrow().values().any(is_unread)
    }

    /// Returns whether the documents under a prefix are synced, and with them the workspaces in `nested`. O(documents).
    pub fn sync_state(
        &self,
        prefix: &str,
        nested: &[&str],
        backlog: Backlog,
    ) -> SyncState<S::Error> {
        if let Some(refusal) = self.workspace_refusal(prefix) {
            return SyncState::Refused(refusal);
        }
        let (state, liveness) = (self.connectivity().0, self.liveness());
        if backlog.is_indexing || self.is_storing(prefix) {
            return SyncState::Pending;
        }
        let mut outcome = Outcome::Synced;
        if state != State::Local {
            let core = self.core();
            outcome =
                (nested.iter()).fold(core.outcome(prefix), |all, it| all.and(core.outcome(it)));
            let has_work = backlog.has_transfers
                || self.core().revocations.is_running
                || self
                    .batches
                    .borrow()
                    .is_busy(&|name| core.covers(prefix, name), true)
                || !self.with_new_edits(prefix).is_empty();
            if has_work || state != State::Online || liveness == Liveness::Stale {
                outcome = outcome.and(Outcome::Pending);
            }
        }
        let is_unreadable = backlog.is_unreadable || self.hides_copies(prefix);
        match outcome {
            Outcome::Refused(error) => SyncState::Refused(error.into()),
            Outcome::Pending => SyncState::Pending,
            _ if is_unreadable => SyncState::Unreadable,
            Outcome::Failed(name) => SyncState::Failed(name),
            Outcome::DownloadsFailed(count) => SyncState::DownloadsFailed(count),
            Outcome::Synced if liveness == Liveness::Confirmed => SyncState::Synced,
            Outcome::Synced => SyncState::Unconfirmed,
        }
    }
}
