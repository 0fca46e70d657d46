//! Under which id a document is written.
//!
//! The id that a page leases may have gone on somewhere else: the profile was copied, or a backup restored. Two changes
//! would then have one name, and each copy of the document would keep the one that it heard of first. A relay knows how
//! far an id has come. So until one has shown what it holds of a document, what is written there gets an id that is new.
//! Whoever starts away from the relays and writes thus adds an id to the document, as others add one whenever a page is
//! opened; where there are many already, and where no relay will ever say anything, the leased one is trusted.
//!
//! A page writes many documents, and an app may merge one into another: a copy of a note that was edited apart, say. So
//! each document makes its own ids of those of the pool.

use std::cell::RefCell;

use driftwood_crdt::{Dot, ReplicaId, VersionVector};
use driftwood_sync::DocumentName;

use crate::platform::host;
use crate::runtime::client::Client;
use crate::runtime::document::Document;
use crate::setup::Setup;
use crate::storage::replica_pool::{self, Lease};
use crate::util::sorted_map::Table;

/// With more ids than this a document gets no more for being careful. Each takes up to 16 bytes wherever its version is said.
const CAREFUL_IDS: usize = 128;

/// The id that one of the pool is in a document with this salt, and the other way round.
pub(crate) fn salted(replica: ReplicaId, salt: u64) -> ReplicaId {
    ReplicaId::new(replica.get() ^ salt)
}

thread_local! {
    static LEFT: RefCell<Table<String, Left>> = const { RefCell::new(Table::new()) };
}

/// What this page knows of a document that it had open.
#[derive(Default)]
pub(crate) struct Left {
    /// How far it wrote, under each id.
    wrote: VersionVector,
    /// The leased id that a relay knew no more of.
    sure: Option<ReplicaId>,
    /// The id that was made for it.
    made: Option<ReplicaId>,
}

impl Left {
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
        LEFT.with_borrow_mut(|left| left.remove(&Self::key(setup, owner, name)))
            .unwrap_or_default()
    }

    /// Whether `version` has everything that was written. If not, none of the remembered IDs may write yet.
    pub(crate) fn is_within(&self, version: &VersionVector) -> bool {
        version.includes(&self.wrote)
    }
}

impl Document {
    /// Has the page remember what it wrote, as the document is closed.
    pub(crate) fn leave(&self) {
        let own = Some(self.replica());
        // Who has no relay trusts the leased one without having asked.
        let asks = !self.client.setup.borrow().relays.is_empty();
        let mut left = Left {
            wrote: self.written(),
            sure: own.filter(|_| asks && !self.has_private_id() && self.is_sure_of_id.get()),
            made: own.filter(|_| self.has_private_id()).or(self.made_id.get()),
        };
        if let Some(last) = self.resumable.get() {
            // Nothing was written this time.
            left.wrote = [(last.replica, last.seq)].into_iter().collect();
            left.made = Some(last.replica);
        }
        let key = Left::key(
            &self.client.setup.borrow(),
            self.owner.borrow().as_deref(),
            &self.name,
        );
        LEFT.with_borrow_mut(|all| all.insert(key, left));
    }

    /// Makes sure that no ID of the pool, and no earlier private ID, continues in this copy.
    pub(crate) fn forget_replica_ids(&self) {
        self.salt.set(host::random_u64());
        self.made_id.set(None);
        self.left_leased_at.set(None);
        self.resumable.set(None);
    }

    /// Takes up what the page remembers of it.
    pub(crate) fn take_up(&self, left: &Left) {
        if !self.persistent.get() {
            let used = left.made.filter(|&id| left.wrote.get(id) > 0);
            return self
                .resumable
                .set(used.map(|id| Dot::new(id, left.wrote.get(id))));
        }
        if !left.is_within(self.doc.borrow().version()) {
            return;
        }
        self.made_id.set(left.made);
        if left.sure == Some(self.replica()) {
            self.is_sure_of_id.set(true);
        }
    }
}

impl Client {
    /// Whether nobody else can have written to a document under the leased id, or nothing will ever tell.
    pub(crate) fn is_sure_of_id(&self, ids: usize) -> bool {
        let is_new = self.lease.borrow().as_ref().is_none_or(Lease::is_new);
        is_new
            || self.setup.borrow().relays.is_empty()
            || ids > CAREFUL_IDS && replica_pool::has_local_storage()
    }

    /// The leased id, as a document with this salt has it.
    pub(crate) fn leased(&self, salt: u64) -> Option<ReplicaId> {
        let leased = self.lease.borrow().as_ref().map(|lease| lease.replica);
        leased.map(|leased| salted(leased, salt))
    }

    /// Sees to it that a document may be written under the id it has.
    pub(crate) fn before_edit(&self, document: &Document) {
        if document.has_private_id() {
            if let Some(last) = document.resumable.take() {
                self.resume_id(document, last);
            }
            return;
        }
        let leased = self.leased(document.salt.get());
        if leased.is_none() || !document.is_sure_of_id.get() {
            let seen = |leased| (leased, document.doc.borrow().version().get(leased));
            document.left_leased_at.set(leased.map(seen));
            self.take_new_id(document);
        }
    }

    /// Continues under the ID of an earlier open, if the document has all changes of that ID by now.
    fn resume_id(&self, document: &Document, last: Dot) {
        if document.doc.borrow().version().get(last.replica) == last.seq {
            document.take_replica(last.replica, true);
            self.announce(document);
        } else {
            document.writes_before_sync.set(true);
        }
    }

    /// Goes on under an id that nobody else has.
    pub(crate) fn take_new_id(&self, document: &Document) {
        let made = document.made_id.take();
        document.take_replica(made.unwrap_or_else(|| Lease::for_session().replica), true);
        self.announce(document);
    }

    /// A relay has given all that it had of a document: from now on the leased id serves, if nobody else wrote under it.
    pub(crate) fn relay_told(&self, document: &Document) {
        document.is_sure_of_id.set(true);
        let Some((leased, seen)) = document.left_leased_at.take() else {
            return;
        };
        // A page that was put away may have another one by now.
        if self.leased(document.salt.get()) != Some(leased) {
            return;
        }
        if document.doc.borrow().version().get(leased) > seen {
            self.retire(document.salted(leased));
        } else {
            document.take_replica(leased, false);
            self.announce(document);
        }
    }
}
