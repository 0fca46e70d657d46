//! The driver's storage, on the simulated disk.

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use driftwood_client_core::ComparisonState;
use driftwood_client_core::driver::io::{self, Decoded, Found, OutboxRow, Record};
use driftwood_client_core::driver::{Lease, Owner, StorageEvent};
use driftwood_crdt::ReplicaId;
use driftwood_sync::{DocumentName, WorkspaceEntry};

use super::{Client, Failure};
use crate::device::disk::{Lock, StoredCopy, Write, try_lock};
use crate::story::{Profile, User};

impl Client {
    /// Returns whose copies an owner stands for. A data folder has no owners, and belongs to the user who runs the client.
    pub(in crate::device) fn user_of(&self, owner: &Owner) -> User {
        let named = User::ALL
            .into_iter()
            .find(|it| Some(it.name()) == owner.as_deref());
        named.unwrap_or_else(|| match self.profile {
            Profile::Browser => User::Guest,
            Profile::Native => self.host().user,
        })
    }

    pub(in crate::device) fn user(&self) -> User {
        self.user_of(&self.setup.borrow().owner())
    }

    /// The key of the pool of replica IDs. All users of a browser share one.
    fn pool(&self) -> Option<User> {
        (self.profile == Profile::Native).then(|| self.user())
    }

    /// Waits for as long as a read takes, and applies the removals that it finds. The native client's reads block.
    pub(in crate::device) async fn wait_for_read(&self) -> Result<(), Failure> {
        let due = self.host().after_disk_latency();
        self.sleep_until(due, true).await;
        // A read sees the transactions that began before it.
        self.finish_commit();
        self.end_read()
    }

    fn end_read(&self) -> Result<(), Failure> {
        let host = self.host();
        let is_readable = self.is_storage_open.get() && !host.disk.is_broken(host.now);
        drop(host);
        // The app of a native client notices a failure itself, because the content is read on demand.
        if !is_readable && self.profile == Profile::Browser {
            return Err(Failure::Disk);
        }
        self.apply_removals();
        Ok(())
    }

    fn apply_removals(&self) {
        loop {
            let Some(removal) = self.host().disk.next_removal() else {
                return;
            };
            self.calls.forget_changes();
            self.on_storage_event(StorageEvent::Removed(&removal));
        }
    }

    /// Ends the running transaction, if there is one.
    pub(in crate::device) fn finish_commit(&self) {
        if self.commit_due.take().is_none() {
            return;
        }
        let is_fenced = self.end_read().is_ok();
        let (user, mut host) = (self.user(), self.host());
        let now = host.now;
        let flushed = (is_fenced || !host.disk.is_idle()).then(|| host.disk.commit(now));
        let flushed = flushed.flatten();
        drop(host);
        let Some(flushed) = flushed else {
            self.is_failing.set(true);
            self.calls.forget_changes();
            return self.on_storage_event(StorageEvent::Failed(Failure::Disk));
        };
        if self.is_failing.take() {
            self.on_storage_event(StorageEvent::Recovered);
        }
        let own =
            (flushed.into_iter()).filter(|((owner, _), _)| [user, User::Guest].contains(owner));
        let versions = own.map(|((_, name), version)| (name, version));
        self.on_storage_event(StorageEvent::Flushed(versions.collect()));
    }

    fn stored_copy(&self, name: &DocumentName, owner: Owner) -> io::StoredCopy<StoredCopy> {
        let (user, host) = (self.user_of(&owner), self.host());
        let stored = host.disk.own_copy(user, name);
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
        let own = (copy.outbox.iter()).map(|(key, it)| (Rc::from(&**key), it.clone()));
        io::StoredCopy {
            owner,
            exists: stored.is_some_and(|it| it.salt.is_some() || !it.version.is_empty()),
            metadata,
            bytes: copy.bytes(),
            outbox: own.collect(),
            origin: copy.origin.clone(),
            records: copy,
        }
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
    type Lock = Rc<()>;

    fn is_connected(&self) -> bool {
        self.is_storage_open.get()
    }

    async fn open_storage(&self, _: Duration) -> Result<(), Failure> {
        let host = self.host();
        if !self.is_connected() && host.disk.is_broken(host.now) {
            return Err(Failure::Disk);
        }
        self.is_storage_open.set(true);
        Ok(())
    }

    fn close_storage(&self) {
        self.is_storage_open.set(false);
    }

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
        self.wait_for_read().await?;
        // Changes can arrive while the result is on its way.
        let due = self.host().after_disk_latency();
        self.sleep_until(due, true).await;
        self.end_read()?;
        self.replaced.take();
        self.exchange_key_history();
        let is_user = self.user_of(&owner) != User::Guest;
        let has_guest_copy = is_user && self.host().disk.own_copy(User::Guest, name).is_some();
        Ok(Found {
            own: self.stored_copy(name, owner),
            has_guest_copy,
        })
    }

    async fn read_all(
        &self,
        names: &[DocumentName],
        owner: Owner,
    ) -> Result<Vec<(DocumentName, io::StoredCopy<StoredCopy>)>, Failure> {
        self.commit();
        self.wait_for_read().await?;
        let read = |name: &DocumentName| (name.clone(), self.stored_copy(name, owner.clone()));
        let copies = names.iter().map(read).collect();
        // The copies can change while the result is on its way.
        let due = self.host().after_disk_latency();
        self.sleep_until(due, true).await;
        Ok(copies)
    }

    fn combine(records: &mut StoredCopy, other: StoredCopy) {
        records.combine(&other);
    }

    fn adopt(
        &self,
        name: &DocumentName,
        user: Rc<str>,
    ) -> impl Future<Output = Result<(), Failure>> + 'static {
        let (client, name) = (self.shell(), name.clone());
        let write = Write::Adopt(self.user_of(&Some(user)), self.rng.next());
        self.host().disk.put(User::Guest, &name, write);
        self.begin_commit();
        async move {
            client.wait_for_read().await?;
            let remains = client.host().disk.own_copy(User::Guest, &name).is_some();
            (!remains).then_some(()).ok_or(Failure::Disk)
        }
    }

    fn decode(&self, _: ReplicaId, content: StoredCopy) -> Result<Decoded<StoredCopy>, Failure> {
        Ok(Decoded {
            version: content.version.clone(),
            content,
            is_damaged: false,
            is_plain: true,
        })
    }

    fn remember_user(&self, _: &str) -> impl Future<Output = bool> + 'static {
        let host = self.host();
        std::future::ready(host.disk.fault(host.now).is_none())
    }

    async fn read_outbox(&self, user: Owner, _: bool) -> Result<Vec<OutboxRow>, Failure> {
        self.wait_for_read().await?;
        let user = self.user_of(&user);
        Ok(self.host().disk.outbox(user))
    }

    async fn read_comparison(&self) -> Result<Option<ComparisonState>, Failure> {
        let user = self.user();
        self.wait_for_read().await?;
        Ok(self.host().disk.comparisons.get(&user).cloned())
    }

    fn store_record(&self, owner: Owner, record: Record<'_>) {
        let user = self.user_of(&owner);
        let disk = &mut self.host().disk;
        match record {
            Record::Comparison(state) => drop(disk.records.comparisons.insert(user, state)),
            Record::Related(home) => {
                let own = self.setup.borrow().destination().relays;
                disk.records.related.push((own, home.to_owned()));
            }
            Record::Outbox(name, key, entry) => {
                disk.put(
                    user,
                    name,
                    Write::Outbox(key.to_string(), Some(entry.clone())),
                );
            }
        }
    }

    async fn list_copies(
        &self,
        _: &ComparisonState,
        is_first: bool,
    ) -> Result<Vec<DocumentName>, Failure> {
        let (user, connection) = (self.user(), self.setup.borrow().destination());
        self.wait_for_read().await?;
        let disk = &self.host().disk;
        Ok(match self.profile {
            Profile::Browser => disk.copies_for(user, &connection, is_first),
            Profile::Native => disk.names(user),
        })
    }

    async fn read_known_relays(&self) -> Result<io::KnownRelays, Failure> {
        let (user, own) = (self.user(), self.setup.borrow().destination().relays);
        self.wait_for_read().await?;
        let disk = &self.host().disk;
        let earlier = (disk.earlier_relays.iter()).filter(|it| [user, User::Guest].contains(&it.0));
        let related = disk.related.iter().filter(|it| it.0 == own);
        Ok(io::KnownRelays {
            met: earlier.map(|it| (it.1.clone(), it.2.clone())).collect(),
            listings: Vec::new(),
            related: related.map(|it| it.1.clone()).collect(),
        })
    }

    async fn list_origins(&self, prefix: &str) -> Result<Vec<io::CopyOrigin>, Failure> {
        let user = self.user();
        self.wait_for_read().await?;
        let (disk, mut origins) = (&self.host().disk, Vec::new());
        for ((owner, name), copy) in &disk.copies {
            if [user, User::Guest].contains(owner) && name.as_str().starts_with(prefix) {
                origins.push(io::CopyOrigin {
                    name: name.clone(),
                    origin: copy.origin.clone(),
                    outbox: copy.outbox.values().cloned().collect(),
                    acknowledged: copy.acks.relay.clone(),
                });
            }
        }
        Ok(origins)
    }

    async fn apply_removals(&self) -> Result<(), Failure> {
        self.wait_for_read().await
    }

    async fn read_listing(
        &self,
        _: &str,
        user: Owner,
    ) -> Result<Option<(Vec<WorkspaceEntry>, Vec<u8>)>, Failure> {
        self.wait_for_read().await?;
        let user = self.user_of(&user);
        let entries = self.host().disk.listings.get(&user).cloned();
        Ok(entries.map(|it| (it, Vec::new())))
    }

    async fn lease(&self, wanted: Option<ReplicaId>) -> Lease<Rc<()>> {
        let (pool, mut host) = (self.pool(), self.host());
        let (new, now) = (host.rng.replica(), host.now);
        let relative = host.disk.pool.iter().find(|it| it.0 == pool);
        let fresh = relative.map_or(new, |it| driftwood_sync::family::member(it.1, new));
        let is_readable = pool.is_some() || !host.disk.is_broken(now);
        let is_writable = host.disk.fault(now).is_none();
        let all = host.disk.pool.iter_mut();
        let free = all.filter(|it| is_readable && it.0 == pool && it.2.strong_count() == 0);
        let (replica, lock) = match free.min_by_key(|it| Some(it.1) != wanted) {
            Some((_, replica, lock)) => (*replica, try_lock(lock)),
            None if !is_writable => return Lease::for_session(fresh),
            None => {
                let mut lock = Lock::new();
                let guard = try_lock(&mut lock);
                host.disk.pool.push((pool, fresh, lock));
                (fresh, guard)
            }
        };
        Lease {
            replica,
            lock,
            // A data folder detects that it was copied.
            is_unique: replica == fresh || pool.is_some(),
            is_retired: false,
        }
    }

    /// Deleting an entry needs no room.
    async fn retire(&self, replica: ReplicaId) -> bool {
        let mut host = self.host();
        let succeeds = self.profile == Profile::Native || !host.disk.is_broken(host.now);
        host.disk.records.returned_id.take_if(|it| it.0 == replica);
        host.disk.pool.retain(|it| it.1 != replica || !succeeds);
        succeeds
    }

    fn may_send_first(&self) -> bool {
        self.profile == Profile::Browser
    }

    fn return_to_pool(&self, lease: &Lease<Rc<()>>) {
        let lock = lease.lock.as_ref().map(Rc::downgrade);
        self.host().disk.records.returned_id = lock.map(|it| (lease.replica, it));
    }

    /// A browser marks the ID outside a database that fails.
    fn retire_without_storage(&self, replica: ReplicaId, _: &Failure) -> bool {
        let mut host = self.host();
        let is_broken = host.disk.is_broken(host.now);
        host.disk.pool.retain(|it| it.1 != replica || !is_broken);
        is_broken
    }
}
