//! The driver's storage, on the simulated disk.

use std::rc::Rc;

use driftwood_client_core::account::Destination;
use driftwood_client_core::driver::io::{self, Decoded, Found};
use driftwood_client_core::driver::{Lease, Owner, StorageEvent};
use driftwood_client_core::ComparisonState;
use driftwood_crdt::ReplicaId;
use driftwood_sync::{DocumentName, WorkspaceEntry};

use super::{Client, Failure};
use crate::device::disk::StoredCopy;
use crate::story::{Profile, User};

impl Client {
    /// Returns whose copies an owner stands for. A data folder has no owners, and belongs to the user who runs the client.
    pub(in crate::device) fn user_of(&self, owner: &Owner) -> User {
        let named = User::ALL
            .into_iter()
            .find(|it| Some(it.name()) == owner.as_deref());
        named.unwrap_or_else(|| self.host().user)
    }

    pub(in crate::device) fn user(&self) -> User {
        self.user_of(&self.setup.borrow().owner())
    }

    /// The key of the pool of replica IDs. All users of a browser share one.
    fn pool(&self) -> Option<User> {
        (self.profile == Profile::Native).then(|| self.user())
    }

    /// Ends the running transaction, if there is one.
    pub(in crate::device) fn finish_commit(&self) {
        if self.commit_due.take().is_none() {
            return;
        }
        let (user, mut host) = (self.user(), self.host());
        let now = host.now;
        let flushed = host.disk.commit(now);
        drop(host);
        let Some(flushed) = flushed else {
            self.is_failing.set(true);
            return self.on_storage_event(StorageEvent::Failed(Failure::Disk));
        };
        if self.is_failing.take() {
            self.on_storage_event(StorageEvent::Recovered);
        }
        let own = flushed.into_iter().filter(|((owner, _), _)| *owner == user);
        let versions = own.map(|((_, name), version)| (name, version));
        self.on_storage_event(StorageEvent::Flushed(versions.collect()));
    }

    fn begin_commit(&self) {
        let host = self.host();
        if self.commit_due.get().is_none() && (self.is_failing.get() || !host.disk.is_idle()) {
            self.commit_due.set(Some(host.after_disk_latency()));
        }
    }
}

impl io::Storage for Client {
    type Records = StoredCopy;
    type Decoded = StoredCopy;
    type Lock = ();

    fn commit(&self) {
        if !self.is_failing.get() {
            self.begin_commit();
        }
    }

    fn commit_now(&self) {
        self.begin_commit();
    }

    fn write_failure(&self) -> Option<Failure> {
        self.is_failing.get().then_some(Failure::Disk)
    }

    fn is_idle(&self) -> bool {
        self.host().disk.is_idle()
    }

    async fn find(&self, name: &DocumentName, owner: Owner) -> Result<Found<StoredCopy>, Failure> {
        self.commit();
        self.wait_for_disk().await;
        let (user, host) = (self.user_of(&owner), self.host());
        let stored = host.disk.copy(user, name);
        let copy = stored.cloned().unwrap_or_default();
        let metadata = match self.profile {
            Profile::Browser => copy.salt.map(|salt| (copy.acks.clone(), salt)),
            // The native client's cache has the acknowledgements that are not written yet.
            Profile::Native => Some((
                host.disk
                    .queued_acks(user, name)
                    .unwrap_or(&copy.acks)
                    .clone(),
                0,
            )),
        };
        let outbox = copy
            .outbox
            .iter()
            .map(|(key, it)| (Rc::from(&**key), it.clone()));
        let own = io::StoredCopy {
            owner,
            exists: stored.is_some(),
            metadata,
            outbox: outbox.collect(),
            origin: copy.origin.clone(),
            records: copy,
        };
        Ok(Found {
            own,
            ..Found::default()
        })
    }

    fn decode(&self, _: ReplicaId, content: StoredCopy) -> Result<Decoded<StoredCopy>, Failure> {
        Ok(Decoded {
            version: content.version.clone(),
            content,
            is_damaged: false,
        })
    }

    async fn read_outbox(&self, user: Owner) -> Result<Vec<(DocumentName, Destination)>, Failure> {
        self.wait_for_disk().await;
        let user = self.user_of(&user);
        Ok(self.host().disk.outbox(user))
    }

    async fn read_comparison(&self) -> Result<Option<ComparisonState>, Failure> {
        let user = self.user();
        self.wait_for_disk().await;
        Ok(self.host().disk.comparisons.get(&user).cloned())
    }

    fn store_comparison(&self, state: ComparisonState) {
        let user = self.user();
        self.host().disk.queued_comparisons.insert(user, state);
    }

    async fn list_copies(
        &self,
        _: &ComparisonState,
        _: bool,
    ) -> Result<Vec<DocumentName>, Failure> {
        let user = self.user();
        self.wait_for_disk().await;
        Ok(self.host().disk.names(user))
    }

    async fn read_listing(
        &self,
        _: &str,
        user: Owner,
    ) -> Result<Option<Vec<WorkspaceEntry>>, Failure> {
        self.wait_for_disk().await;
        let user = self.user_of(&user);
        Ok(self.host().disk.listings.get(&user).cloned())
    }

    async fn lease(&self, _: Option<ReplicaId>) -> Lease<()> {
        let (pool, mut host) = (self.pool(), self.host());
        let pooled = host.disk.pool.get(&pool).copied();
        let replica = pooled.unwrap_or_else(|| host.rng.replica());
        if pooled.is_none() && host.disk.fault(host.now).is_some() {
            return Lease::for_session(replica);
        }
        host.disk.pool.insert(pool, replica);
        Lease {
            replica,
            lock: Some(()),
            // A data folder detects that it was copied.
            is_unique: pooled.is_none() || pool.is_some(),
            is_retired: false,
        }
    }

    /// Deleting an entry needs no room.
    async fn retire(&self, replica: ReplicaId) -> bool {
        self.host().disk.pool.retain(|_, it| *it != replica);
        true
    }
}
