//! Chooses the replica ID under which a document is written.
//!
//! A leased ID may have been used elsewhere, if the browser profile was copied or restored from a backup. Two changes
//! would then share a dot. Edits therefore use a new private ID until a relay confirms the leased ID's sequence number.
//! The leased ID is trusted without confirmation if there is no relay, or if the document already has many IDs.
//!
//! Each document salts the pool's IDs, so that an app can merge one document into another.

use std::cell::RefCell;

use driftwood_crdt::{Dot, ReplicaId, VersionVector};
use driftwood_sync::DocumentName;

use crate::platform::host;
use crate::runtime::client::Client;
use crate::runtime::document::Document;
use crate::setup::Setup;
use crate::storage::replica_pool::{self, Lease};
use crate::util::sorted_map::SortedMap;

/// A document with more IDs than this trusts the leased ID. Each ID adds up to 16 bytes to the version vector.
const VERIFIED_IDS_MAX: usize = 128;

/// Converts between a pool ID and the ID in a document with this salt, in either direction.
pub(crate) fn salted(replica: ReplicaId, salt: u64) -> ReplicaId {
    ReplicaId::new(replica.get() ^ salt)
}

thread_local! {
    static PREVIOUS_IDS: RefCell<SortedMap<String, PreviousIds>> = const { RefCell::new(SortedMap::new()) };
}

/// The replica IDs that this tab used in a document that it has closed.
#[derive(Default)]
pub(crate) struct PreviousIds {
    /// How far it wrote, under each id.
    wrote: VersionVector,
    /// The leased ID, if a relay confirmed it.
    verified: Option<ReplicaId>,
    /// The private ID.
    private: Option<ReplicaId>,
}

impl PreviousIds {
    fn key(setup: &Setup, owner: Option<&str>, name: &DocumentName) -> String {
        let storage = if setup.memory { "memory" } else { "stored" };
        host::fingerprint(&[
            &setup.database(),
            storage,
            owner.unwrap_or_default(),
            name.as_str(),
        ])
    }

    /// Takes what is remembered of a copy, to open it again.
    pub(crate) fn take(setup: &Setup, owner: Option<&str>, name: &DocumentName) -> Self {
        PREVIOUS_IDS
            .with_borrow_mut(|previous| previous.remove(&Self::key(setup, owner, name)))
            .unwrap_or_default()
    }

    /// Whether `version` has everything that was written. If not, none of the remembered IDs may write yet.
    pub(crate) fn is_within(&self, version: &VersionVector) -> bool {
        version.includes(&self.wrote)
    }
}

impl Document {
    /// Remembers the replica IDs of a closing document.
    pub(crate) fn remember_ids(&self) {
        let own = Some(self.replica());
        // Without a relay, the leased ID is trusted but not confirmed.
        let asks = !self.client.setup.borrow().relays.is_empty();
        let mut previous = PreviousIds {
            wrote: self.written(),
            verified: own.filter(|_| asks && !self.has_private_id() && self.is_lease_trusted.get()),
            private: own.filter(|_| self.has_private_id()).or(self.made_id.get()),
        };
        if let Some(last) = self.resumable.get() {
            // Nothing was written this time.
            previous.wrote = [(last.replica, last.seq)].into_iter().collect();
            previous.private = Some(last.replica);
        }
        let key = PreviousIds::key(
            &self.client.setup.borrow(),
            self.owner.borrow().as_deref(),
            &self.name,
        );
        PREVIOUS_IDS.with_borrow_mut(|all| all.insert(key, previous));
    }

    /// Makes sure that no ID of the pool, and no earlier private ID, continues in this copy.
    pub(crate) fn forget_replica_ids(&self) {
        self.salt.set(host::random_u64());
        self.made_id.set(None);
        self.left_leased_at.set(None);
        self.resumable.set(None);
    }

    /// Restores the replica IDs of an earlier open.
    pub(crate) fn restore_ids(&self, previous: &PreviousIds) {
        if !self.persistent.get() {
            let used = previous.private.filter(|&id| previous.wrote.get(id) > 0);
            return self
                .resumable
                .set(used.map(|id| Dot::new(id, previous.wrote.get(id))));
        }
        if !previous.is_within(self.doc.borrow().version()) {
            return;
        }
        self.made_id.set(previous.private);
        if previous.verified == Some(self.replica()) {
            self.is_lease_trusted.set(true);
        }
    }
}

impl Client {
    /// Whether the leased ID may be used without a relay's confirmation.
    pub(crate) fn is_lease_trusted(&self, ids: usize) -> bool {
        let is_new = self.lease.borrow().as_ref().is_none_or(Lease::is_new);
        is_new
            || self.setup.borrow().relays.is_empty()
            || ids > VERIFIED_IDS_MAX && replica_pool::has_local_storage()
    }

    /// The leased id, as a document with this salt has it.
    pub(crate) fn leased(&self, salt: u64) -> Option<ReplicaId> {
        let leased = self.lease.borrow().as_ref().map(|lease| lease.replica);
        leased.map(|leased| salted(leased, salt))
    }

    /// Switches to a safe replica ID if necessary.
    pub(crate) fn before_edit(&self, document: &Document) {
        if document.has_private_id() {
            if let Some(last) = document.resumable.take() {
                self.resume_id(document, last);
            }
            return;
        }
        let leased = self.leased(document.salt.get());
        if leased.is_none() || !document.is_lease_trusted.get() {
            let seen = |leased| (leased, document.doc.borrow().version().get(leased));
            document.left_leased_at.set(leased.map(seen));
            self.switch_to_private_id(document);
        }
    }

    /// Continues under the ID of an earlier open, if the document has all changes of that ID by now.
    fn resume_id(&self, document: &Document, last: Dot) {
        if document.doc.borrow().version().get(last.replica) == last.seq {
            document.switch_replica(last.replica, true);
            self.announce(document);
        } else {
            document.writes_before_sync.set(true);
        }
    }

    /// Switches to a private replica ID.
    pub(crate) fn switch_to_private_id(&self, document: &Document) {
        let private = document.made_id.take();
        document.switch_replica(
            private.unwrap_or_else(|| Lease::for_session().replica),
            true,
        );
        self.announce(document);
    }

    /// After a sync with a relay, returns to the leased ID, or retires it if it was used elsewhere.
    pub(crate) fn verify_leased_id(&self, document: &Document) {
        document.is_lease_trusted.set(true);
        let Some((leased, seen)) = document.left_leased_at.take() else {
            return;
        };
        // A page that was suspended may hold another lease by now.
        if self.leased(document.salt.get()) != Some(leased) {
            return;
        }
        if document.doc.borrow().version().get(leased) > seen {
            self.retire(document.salted(leased));
        } else {
            document.switch_replica(leased, false);
            self.announce(document);
        }
    }
}
