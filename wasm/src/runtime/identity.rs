//! Applies the core's choice of replica IDs to a document; see [`driftwood_client_core::identity`].

use std::cell::RefCell;

use driftwood_client_core::identity::{salted, Identity, Opening, PreviousIds, Trust, Verdict};
use driftwood_crdt::{Dot, ReplicaId};
use driftwood_sync::DocumentName;

use crate::platform::{host, local_storage};
use crate::runtime::client::storage::Storage;
use crate::runtime::client::{durability, Client};
use crate::runtime::document::Document;
use crate::setup::Setup;
use crate::storage::loading::{Loaded, Metadata};
use crate::storage::replica_pool::{random_id, Lease};
use crate::util::sorted_map::SortedMap;

thread_local! {
    /// The replica IDs that this tab used in the documents that it has closed.
    static PREVIOUS_IDS: RefCell<SortedMap<String, PreviousIds>> = const { RefCell::new(SortedMap::new()) };
}

fn key(setup: &Setup, owner: Option<&str>, name: &DocumentName) -> String {
    let storage = if setup.memory { "memory" } else { "stored" };
    host::fingerprint(&[
        &setup.database(),
        storage,
        owner.unwrap_or_default(),
        name.as_str(),
    ])
}

/// Removes and returns the replica IDs that this tab used when it last had the document open.
pub(crate) fn take_previous(
    setup: &Setup,
    owner: Option<&str>,
    name: &DocumentName,
) -> Option<PreviousIds> {
    PREVIOUS_IDS.with_borrow_mut(|previous| previous.remove(&key(setup, owner, name)))
}

/// Offers a document the replica ID that a relay has lent, or else returns the ID.
pub(crate) fn on_lent(client: &Client, name: &DocumentName, last: Dot) {
    let document = client.documents.get(name).filter(|it| !it.persistent.get());
    if !document.is_some_and(|it| it.ids.borrow_mut().borrow(last, it.doc.borrow().version())) {
        client.driver.core_mut().return_replica_id(name, last);
    }
}

/// Returns the replica IDs of a client without storage to its relay, because the process may be about to end.
pub(crate) fn return_ids(client: &Client) {
    if !client.driver.node().can_return_replica_ids() {
        return;
    }
    let give = |name: &DocumentName, last: Option<Dot>| {
        if let Some(last) = last {
            client.update(|core| core.return_replica_id(name, last));
        }
    };
    for document in client
        .documents
        .all()
        .iter()
        .filter(|it| !it.persistent.get())
    {
        let mut ids = document.ids.borrow_mut();
        let (loan, own) = (
            ids.take_loan(),
            ids.surrender(document.doc.borrow().version(), &random_id),
        );
        drop(ids);
        document.announce();
        give(&document.name, loan);
        give(&document.name, own);
    }
    let owner = client.setup.borrow().owner();
    for (name, ()) in client.closed_in_memory.take() {
        let key = key(&client.setup.borrow(), owner.as_deref(), &name);
        let last = PREVIOUS_IDS.with_borrow_mut(|all| {
            let mut previous = all.remove(&key)?;
            let last = previous.surrender();
            all.insert(key, previous);
            last
        });
        give(&name, last);
    }
}

/// The client's leased replica ID as it appears in a document with this salt, or a random ID if there is no lease.
pub(crate) fn leased(storage: &Storage, salt: u64) -> ReplicaId {
    storage
        .leased_id()
        .map_or_else(random_id, |lease| salted(lease, salt))
}

/// Chooses the first replica ID of a document that was just read from storage.
pub(crate) fn open(
    client: &Client,
    loaded: &mut Loaded,
    metadata: &Metadata,
    persistent: bool,
    previous: &PreviousIds,
) -> Identity {
    // Without stored metadata the document gets a new random salt, so its salted replica ID cannot have been used before.
    let is_unique =
        metadata.acks.is_none() || client.storage.lease().as_ref().is_none_or(Lease::is_unique);
    let trust = if is_unique || client.setup.borrow().relays.is_empty() {
        Trust::Always
    } else if local_storage::exists() {
        Trust::WithManyIds
    } else {
        Trust::Never
    };
    let opening = Opening {
        lease: client.storage.leased_id(),
        trust,
        salt: metadata.salt,
        version: loaded.doc.version(),
        is_volatile: !persistent,
        is_damaged: !loaded.damaged.is_empty(),
    };
    let identity = Identity::open(&opening, previous, &random_id);
    if identity.current() != loaded.doc.replica() {
        let _nothing_uncommitted = loaded.doc.set_replica(identity.current());
    }
    identity
}

impl Document {
    /// Applies this document's salt, which converts a replica ID from the pool to the ID used in the document, or back.
    pub(crate) fn salted(&self, replica: ReplicaId) -> ReplicaId {
        salted(replica, self.ids.borrow().salt())
    }

    /// Switches to a safe replica ID if necessary.
    pub(crate) fn before_edit(&self) {
        let has_changed = self.ids.borrow_mut().before_edit(
            self.client.storage.leased_id(),
            self.doc.borrow().version(),
            &random_id,
        );
        if has_changed {
            self.announce();
        }
    }

    /// Chooses the replica ID of the next edit and keeps it, because the app is about to read it.
    pub(crate) fn pin_id(&self) {
        if self.seeding.get() || !self.client.documents.contains(self) {
            return;
        }
        let has_changed = self.ids.borrow_mut().pin(
            self.client.storage.leased_id(),
            self.doc.borrow().version(),
            &random_id,
        );
        if has_changed {
            self.announce();
        }
    }

    pub(crate) fn use_private_id(&self) {
        self.ids.borrow_mut().use_private(&random_id);
        self.announce();
    }

    /// Switches to a newly leased ID, with the salt of the stored copy.
    pub(crate) fn use_lease(&self, lease: ReplicaId, salt: u64) {
        self.ids.borrow_mut().set_salt(salt);
        self.ids.borrow_mut().use_lease(lease);
        self.announce();
    }

    /// After a sync with a relay, returns to the leased ID, or retires it if it was used elsewhere.
    pub(crate) fn verify_leased_id(&self) {
        if self.doc.borrow().version().get(self.replica()) == 0 {
            self.can_borrow_id.set(true);
        }
        let verdict = self
            .ids
            .borrow_mut()
            .verify(self.client.storage.leased_id(), self.doc.borrow().version());
        match verdict {
            Some(Verdict::Confirmed) => self.announce(),
            Some(Verdict::Retire(replica)) => durability::retire(&self.client, replica),
            None => {}
        }
    }

    /// Gives the document a new random replica ID and salt, so that none of its earlier IDs can write in this copy again.
    pub(crate) fn restart_ids(&self) {
        self.ids.borrow_mut().restart(&random_id);
        self.apply_id();
    }

    /// Commits the edits under the previous ID, and makes the document write under the current one.
    fn apply_id(&self) {
        self.commit();
        let replica = self.ids.borrow().current();
        if replica != self.replica() {
            let rest = self.doc.borrow_mut().set_replica(replica);
            debug_assert!(rest.is_empty(), "everything was committed");
        }
    }

    /// Switches to the current ID, and declares it to the peers.
    pub(crate) fn announce(&self) {
        self.apply_id();
        self.client
            .update(|core| core.set_replica(&self.name, self.replica()));
    }

    /// Remembers the replica IDs of a closing document.
    pub(crate) fn remember_ids(&self) {
        let setup = self.client.setup.borrow();
        let previous = self
            .ids
            .borrow()
            .close(self.doc.borrow().version(), !setup.relays.is_empty());
        let key = key(&setup, self.owner.borrow().as_deref(), &self.name);
        PREVIOUS_IDS.with_borrow_mut(|all| all.insert(key, previous));
        let has_written = self.doc.borrow().version().get(self.replica()) > 0;
        if !self.persistent.get() && self.can_borrow_id.get() && has_written {
            self.client
                .closed_in_memory
                .borrow_mut()
                .insert(self.name.clone(), ());
        }
    }
}
