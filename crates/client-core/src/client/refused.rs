//! A client's state of refused work and lost access, apart from the stored entries.

use driftwood_crdt::VersionVector;
use driftwood_crdt::ordered::BTreeSet;
use driftwood_sync::DocumentName;

use super::Core;

pub(crate) struct Refused<E> {
    /// The document and the refusal of each commit that was set aside since the client started.
    pub(crate) set_aside: Vec<(DocumentName, E)>,
    /// The number of refusals that the app may know of, and whose entries are not queued yet.
    pub(crate) unlisted: u32,
    /// The documents whose upload may have ended a blocked entry, each with its acknowledged version, until the entries are read.
    pub(crate) uploaded: Vec<(DocumentName, VersionVector)>,
    /// The numbers of retries and drops that the app has asked for, and that have finished.
    pub(crate) decisions_made: u64,
    pub(crate) decisions_finished: u64,
}

impl<E> Refused<E> {
    pub(super) fn new() -> Self {
        Self {
            set_aside: Vec::new(),
            unlisted: 0,
            uploaded: Vec::new(),
            decisions_made: 0,
            decisions_finished: 0,
        }
    }
}

#[derive(Default)]
pub(crate) struct Revocations {
    /// The documents to check. Each is held.
    pub(crate) suspects: BTreeSet<DocumentName>,
    pub(crate) is_running: bool,
    /// The documents whose copy a denial does not remove, until a relay serves them or the grants change. Such a copy is this
    /// device's own creation, or another tab has stored it with a better token.
    pub(crate) spared: BTreeSet<DocumentName>,
}

impl<E> Core<E> {
    /// Returns whether this client speaks for the user whose copies it holds, and can hear from all of its relays.
    pub(crate) fn may_revoke(&self) -> bool {
        let setup = &self.setup;
        // A data folder has one user, so the Rust client does not read the token's.
        let has_user =
            setup.user().is_some() || setup.login.is_some() && !self.options.has_outbox();
        has_user && !setup.isolated && self.connection.has_all_relay_links()
    }

    /// Holds a document whose access may have ended. Returns whether the caller must start checking the suspects.
    pub(crate) fn suspect(&mut self, name: &DocumentName) -> bool {
        if self.revocations.suspects.insert(name.clone()) {
            self.acquire(name, crate::status::Goal::Upload);
        }
        !std::mem::replace(&mut self.revocations.is_running, true)
    }

    /// Returns whether every refusal that the app may know of has its entry.
    pub(crate) fn has_listed_refusals(&self) -> bool {
        self.refused.unlisted == 0 && !self.revocations.is_running
    }
}
