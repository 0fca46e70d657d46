//! A client's connection to its store, and the replica ID that it has leased from that store's pool.

use std::cell::{Ref, RefCell};
use std::rc::Rc;

use driftwood_crdt::ReplicaId;

use crate::platform::error::Failure;
use crate::runtime::client::recovery::Recovery;
use crate::runtime::client::{durability, stashing, Client};
use crate::storage::database::Database;
use crate::storage::replica_pool::Lease;
use crate::storage::store::Store;

/// The store and the lease of a client.
pub(crate) struct Storage {
    store: RefCell<Option<Rc<Store>>>,
    open_failure: RefCell<Option<Failure>>,
    lease: RefCell<Option<Lease>>,
    /// The lease of a hidden page. It only keeps other tabs from the ID until its changes are stored.
    expired_lease: RefCell<Option<Lease>>,
    recovery: Recovery,
}

impl Storage {
    /// Starts without a store; see [`connect`].
    pub(super) fn new(recovery: Recovery) -> Self {
        Self {
            store: RefCell::default(),
            open_failure: RefCell::default(),
            lease: RefCell::default(),
            expired_lease: RefCell::default(),
            recovery,
        }
    }

    /// The persistent store, or `None` if storage is disabled or not available yet.
    pub(crate) fn store(&self) -> Option<Rc<Store>> {
        self.store.borrow().clone()
    }

    /// The store's database.
    pub(super) fn database(&self) -> Option<Rc<Database>> {
        Some(self.store()?.database())
    }

    /// Drops the store, after the client has shut down.
    pub(super) fn disconnect(&self) {
        self.store.take();
    }

    /// See [`Store::commit_before_reading`].
    pub(crate) fn commit_before_reading(&self) {
        if let Some(store) = self.store() {
            store.commit_before_reading();
        }
    }

    /// Why the store could not be opened.
    pub(crate) fn open_failure(&self) -> Option<Failure> {
        self.open_failure.borrow().clone()
    }

    pub(super) fn set_open_failure(&self, failure: Failure) {
        self.open_failure.replace(Some(failure));
    }

    pub(super) fn recovery(&self) -> &Recovery {
        &self.recovery
    }

    /// The lease on a replica ID. A suspended page has none.
    pub(crate) fn lease(&self) -> Ref<'_, Option<Lease>> {
        self.lease.borrow()
    }

    pub(crate) fn leased_id(&self) -> Option<ReplicaId> {
        self.lease().as_ref().map(|lease| lease.replica)
    }

    /// See [`Lease::locked_id`].
    pub(super) fn locked_id(&self) -> Option<ReplicaId> {
        self.lease().as_ref().and_then(Lease::locked_id)
    }

    pub(super) fn set_lease(&self, lease: Option<Lease>) {
        self.lease.replace(lease);
        self.expired_lease.take();
    }

    /// Ends the writing under the leased ID. Its lock is held until [`Self::set_lease`].
    pub(super) fn expire_lease(&self) {
        if let Some(lease) = self.lease.take() {
            self.expired_lease.replace(Some(lease));
        }
    }

    #[cfg(test)]
    pub(crate) fn holds_lock(&self) -> bool {
        self.lease().is_some() || self.expired_lease.borrow().is_some()
    }

    /// Records that the leased ID has left the pool. Returns `false` if `replica` is not the leased ID.
    pub(super) fn retire_lease(&self, replica: ReplicaId) -> bool {
        let mut lease = self.lease.borrow_mut();
        let own = lease.as_mut().filter(|lease| lease.replica == replica);
        own.map(Lease::retired).is_some()
    }
}

/// Opens the database, waiting `extra_ms` longer than usual.
pub(crate) async fn connect(client: &Client, extra_ms: f64) -> Result<Rc<Store>, Failure> {
    if let Some(store) = client.storage.store() {
        return Ok(store);
    }
    let name = client.setup.borrow().database();
    let database = Database::open_with_extra_time(&name, extra_ms).await?;
    let weak = client.lifetime.weak();
    let store = Store::new(database, move |news| {
        if let Some(client) = weak.upgrade() {
            durability::on_store_event(&client, news);
        }
    });
    client.storage.open_failure.take();
    let store = client
        .storage
        .store
        .borrow_mut()
        .get_or_insert(store)
        .clone();
    stashing::take_over(client, Vec::new());
    Ok(store)
}
