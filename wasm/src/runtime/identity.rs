//! Chooses the replica ID under which a document is written.
//!
//! A leased ID may have been used elsewhere, if the browser profile was copied or restored from a backup. Two changes
//! would then share a dot. Edits therefore use a new private ID until a relay confirms the leased ID's sequence number.
//! The leased ID is trusted without confirmation if there is no relay, or if the document already has many IDs.
//!
//! Each document salts the pool's IDs, so that an app can merge one document into another.

use std::cell::{Cell, RefCell};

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

/// The replica IDs of an open document.
#[derive(Default)]
pub(crate) struct ReplicaIds {
    /// See [`salted`].
    pub(crate) salt: Cell<u64>,
    /// The IDs used since the document was opened.
    pub(crate) used: RefCell<Vec<ReplicaId>>,
    /// Whether the current ID is private to this session, rather than leased from the pool.
    pub(crate) is_private: Cell<bool>,
    /// Whether the leased ID is known not to have been used elsewhere.
    pub(crate) is_lease_trusted: Cell<bool>,
    /// The leased ID and its sequence number, while a private ID replaces it pending verification.
    pub(crate) unverified_lease: Cell<Option<(ReplicaId, u64)>>,
    /// A private ID that this tab created for the document and is not using.
    pub(crate) spare: Cell<Option<ReplicaId>>,
    /// The last change of the ID that wrote this unstored document when it was open before.
    pub(crate) resumable: Cell<Option<Dot>>,
    /// Whether the app wrote too early to resume that ID; see [`crate::runtime::retained`].
    pub(crate) writes_before_sync: Cell<bool>,
}

impl ReplicaIds {
    pub(crate) fn new(
        current: ReplicaId,
        salt: u64,
        is_private: bool,
        is_lease_trusted: bool,
    ) -> Self {
        Self {
            salt: Cell::new(salt),
            used: RefCell::new(vec![current]),
            is_private: Cell::new(is_private),
            is_lease_trusted: Cell::new(is_lease_trusted),
            ..Self::default()
        }
    }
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
    /// Whether no other session can write under the current replica ID.
    pub(crate) fn has_private_id(&self) -> bool {
        self.ids.is_private.get()
    }

    /// How far it was written, under each id that it has or had here.
    pub(crate) fn written(&self) -> VersionVector {
        let doc = self.doc.borrow();
        let ids = self.ids.used.borrow();
        let ids = ids.iter().copied().chain(self.ids.spare.get());
        ids.map(|id| (id, doc.version().get(id))).collect()
    }

    /// Switches to another replica ID.
    pub(crate) fn switch_replica(&self, replica: ReplicaId, private: bool) {
        self.commit();
        if self.ids.is_private.replace(private) && !private {
            self.ids.spare.set(Some(self.replica()));
        }
        if replica == self.replica() {
            return;
        }
        let rest = self.doc.borrow_mut().set_replica(replica);
        debug_assert!(rest.is_empty(), "everything was committed");
        self.ids.used.borrow_mut().push(replica);
    }

    /// Remembers the replica IDs of a closing document.
    pub(crate) fn remember_ids(&self) {
        let own = Some(self.replica());
        // Without a relay, the leased ID is trusted but not confirmed.
        let asks = !self.client.setup.borrow().relays.is_empty();
        let mut previous = PreviousIds {
            wrote: self.written(),
            verified: own
                .filter(|_| asks && !self.has_private_id() && self.ids.is_lease_trusted.get()),
            private: own
                .filter(|_| self.has_private_id())
                .or(self.ids.spare.get()),
        };
        if let Some(last) = self.ids.resumable.get() {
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
        self.ids.salt.set(host::random_u64());
        self.ids.spare.set(None);
        self.ids.unverified_lease.set(None);
        self.ids.resumable.set(None);
    }

    /// Restores the replica IDs of an earlier open.
    pub(crate) fn restore_ids(&self, previous: &PreviousIds) {
        if !self.persistent.get() {
            let used = previous.private.filter(|&id| previous.wrote.get(id) > 0);
            return self
                .ids
                .resumable
                .set(used.map(|id| Dot::new(id, previous.wrote.get(id))));
        }
        if !previous.is_within(self.doc.borrow().version()) {
            return;
        }
        self.ids.spare.set(previous.private);
        if previous.verified == Some(self.replica()) {
            self.ids.is_lease_trusted.set(true);
        }
    }
}

impl Client {
    /// Whether the leased ID may be used without a relay's confirmation.
    pub(crate) fn is_lease_trusted(&self, ids: usize) -> bool {
        let is_unique = self.lease.borrow().as_ref().is_none_or(Lease::is_unique);
        is_unique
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
            if let Some(last) = document.ids.resumable.take() {
                self.resume_id(document, last);
            }
            return;
        }
        let leased = self.leased(document.ids.salt.get());
        if leased.is_none() || !document.ids.is_lease_trusted.get() {
            let seen = |leased| (leased, document.doc.borrow().version().get(leased));
            document.ids.unverified_lease.set(leased.map(seen));
            self.switch_to_private_id(document);
        }
    }

    /// Continues under the ID of an earlier open, if the document has all changes of that ID by now.
    fn resume_id(&self, document: &Document, last: Dot) {
        if document.doc.borrow().version().get(last.replica) == last.seq {
            document.switch_replica(last.replica, true);
            self.announce(document);
        } else {
            document.ids.writes_before_sync.set(true);
        }
    }

    /// Switches to a private replica ID.
    pub(crate) fn switch_to_private_id(&self, document: &Document) {
        let private = document.ids.spare.take();
        document.switch_replica(
            private.unwrap_or_else(|| Lease::for_session().replica),
            true,
        );
        self.announce(document);
    }

    /// After a sync with a relay, returns to the leased ID, or retires it if it was used elsewhere.
    pub(crate) fn verify_leased_id(&self, document: &Document) {
        document.ids.is_lease_trusted.set(true);
        let Some((leased, seen)) = document.ids.unverified_lease.take() else {
            return;
        };
        // A page that was suspended may hold another lease by now.
        if self.leased(document.ids.salt.get()) != Some(leased) {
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
