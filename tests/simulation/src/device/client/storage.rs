//! The driver's storage, on the real storage layer.

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use driftwood_client_core::ComparisonState;
use driftwood_client_core::account::Destination;
use driftwood_client_core::driver::io::{
    self, Evictable, Evicted, Found, FoundListing, OutboxRow, Record,
};
use driftwood_client_core::driver::{Owner, StorageEvent};
use driftwood_client_core::refused::{NewCopy, Plan, StoredCommits};
use driftwood_client_core::storage::backend::Lock;
use driftwood_client_core::storage::compaction::{KnownRecords, is_plain};
use driftwood_client_core::storage::copy::StoredCopy;
use driftwood_client_core::storage::database::Freshness;
use driftwood_client_core::storage::layout::{CopyId, JOURNALS};
use driftwood_client_core::storage::queries::{self, Content as Records};
use driftwood_client_core::storage::replica_pool::{self, Lease};
use driftwood_client_core::storage::store::{Store, StoreEvent};
use driftwood_client_core::storage::view::View;
use driftwood_client_core::storage::{
    adoption, comparison, copy, inventory, listing, loading, provenance,
};
use driftwood_crdt::{Delta, ReplicaId, VersionVector};
use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{DocumentName, KeyUse, Time};

use super::content::{Decoded, format_of};
use super::{Client, Failure};
use crate::content;
use crate::device::{Effect, TabNotice};
use crate::story::{Profile, User};

type Copy = io::StoredCopy<Records>;

impl Client {
    /// Returns whose copies an owner stands for. A data folder has no owners, and belongs to the user who runs the client.
    pub(in crate::device) fn user_of(&self, owner: &Owner) -> User {
        let mut all = User::ALL.into_iter();
        let named = all.find(|it| Some(it.name()) == owner.as_deref());
        named.or(self.connection.folder).unwrap_or(User::Guest)
    }

    pub(in crate::device) fn user(&self) -> User {
        self.user_of(&self.setup().owner())
    }

    /// Returns the current owner in the storage, and the destination of their changes.
    pub(in crate::device) fn account(&self) -> (Option<&'static str>, Destination) {
        (self.user().owner(), self.setup().destination())
    }

    pub(super) fn copy_id(&self, owner: &Owner, name: &DocumentName) -> CopyId {
        CopyId::new(self.user_of(owner).owner(), name)
    }

    pub(super) fn store(&self) -> Option<Rc<Store>> {
        self.store.borrow().clone()
    }

    /// Returns the store for a read. The Rust client's reads block until its running writes have ended.
    pub(super) fn reader(&self) -> Result<Rc<Store>, Failure> {
        while self.profile == Profile::Native && self.connection.reply() {}
        self.store().ok_or(Failure::Disk)
    }

    async fn query<T>(&self, query: impl Fn(&View<'_>) -> T) -> Result<T, Failure> {
        Ok(self.reader()?.database().read(query).await?)
    }

    fn on_store_event(&self, event: StoreEvent) {
        let removal;
        self.on_storage_event(match event {
            StoreEvent::Flushed(versions) => {
                // The client may have closed its store when it heard of the same write's recovery.
                let store = self.host().disk.store.upgrade();
                let store = store.expect("the store is reporting this");
                let mut host = self.host();
                if store.failure().is_none() {
                    host.disk.on_written(host.now);
                }
                for (name, version) in &versions {
                    let user = self.user_of(&store.copy_of(name).owner);
                    host.disk.on_stored(user, name, version);
                }
                StorageEvent::Flushed(versions)
            }
            StoreEvent::Failed(error) => {
                self.calls.forget_changes();
                StorageEvent::Failed(error.into())
            }
            StoreEvent::Recovered => StorageEvent::Recovered,
            StoreEvent::Emptied => StorageEvent::Emptied,
            StoreEvent::Removed(entry) => {
                removal = entry;
                self.host().disk.on_removal(&removal);
                self.calls.forget_changes();
                StorageEvent::Removed(&removal)
            }
            StoreEvent::Replaced(mut replacement) => {
                self.cached_acks.borrow_mut().remove(&replacement.name);
                let copy = std::mem::take(&mut replacement.copy);
                replacement.copy = self.as_seen_by_driver(&replacement.name, copy);
                self.is_restarting.set(true);
                self.on_copy_replaced(*replacement);
                return self.is_restarting.set(false);
            }
            StoreEvent::Damaged(error) | StoreEvent::Cleared(error) => {
                panic!("no story damages a row: {}", error.message)
            }
            StoreEvent::Disconnected | StoreEvent::Upgrading => {
                unreachable!("no story closes a connection")
            }
        });
    }

    /// Merges the stored key history, and queues the entries that it lacks.
    pub(super) fn exchange_key_history(&self, stored: &[KeyUse]) {
        self.merge_key_history(stored, true);
        let merged = self.node().key_history().to_vec();
        for entry in merged.iter().filter(|it| !stored.contains(it)) {
            if let Some(store) = self.store() {
                store.queue_key_use(entry);
                store.commit();
            }
        }
    }

    /// Makes a copy look as it does in a data folder, which has no owners, and salts only for the copies that were replaced.
    fn as_seen_by_driver(&self, name: &DocumentName, mut copy: Copy) -> Copy {
        if self.profile == Profile::Native {
            let cached = self.cached_acks.borrow().get(name).cloned();
            let plans = self
                .store()
                .map_or_default(|it| it.plans(name, self.user().owner()));
            let salt = plans.last().map_or(0, |it| it.entry);
            copy.metadata = Some((cached.unwrap_or_else(|| copy.acks()), salt));
            copy.owner = None;
        }
        copy
    }
}

impl io::Storage for Client {
    type Records = Records;
    type Decoded = Decoded;
    type Lock = Lock;

    fn is_connected(&self) -> bool {
        self.store.borrow().is_some()
    }

    async fn open_storage(&self, _: Duration) -> Result<(), Failure> {
        if self.is_connected() {
            return Ok(());
        }
        let database = self.connection.database();
        database.migrate().await?;
        let client = Rc::downgrade(&self.shell());
        let emit = move |event| drop(client.upgrade().inspect(|it| it.on_store_event(event)));
        let mut store = self.store.borrow_mut();
        let store = store.get_or_insert_with(|| Store::new(database, Box::new(emit)));
        self.host().disk.store = Rc::downgrade(store);
        Ok(())
    }

    fn close_storage(&self) {
        self.store.take();
    }

    fn commit(&self) {
        self.store().inspect(|it| it.commit());
    }

    fn commit_now(&self) {
        self.store().inspect(|it| it.commit_now());
    }

    fn write_failure(&self) -> Option<Failure> {
        self.store()?.failure().map(Failure::from)
    }

    fn is_idle(&self) -> bool {
        self.store().is_none_or(|it| it.is_idle())
    }

    fn is_intact(&self) -> bool {
        self.store().is_none_or(|it| it.is_intact())
    }

    fn has_written(&self, mark: u64) -> bool {
        self.store().is_none_or(|it| it.has_written(mark))
    }

    async fn find(&self, name: &DocumentName, owner: Owner) -> Result<Found<Records>, Failure> {
        if self.profile == Profile::Native {
            self.commit();
        }
        let (mut found, history) = self.reader()?.find(&self.copy_id(&owner, name)).await?;
        self.replaced.take();
        history.inspect(|it| self.exchange_key_history(it));
        found.own = self.as_seen_by_driver(name, found.own);
        Ok(found)
    }

    async fn read(&self, name: &DocumentName, owner: Owner) -> Result<Copy, Failure> {
        let (store, id) = (self.reader()?, self.copy_id(&owner, name));
        let copy = store.read(Freshness::Latest, |view| StoredCopy::read(view, &id));
        Ok(self.as_seen_by_driver(name, copy.await?.for_driver(name)))
    }

    async fn read_all(
        &self,
        names: &[DocumentName],
        owner: Owner,
        is_exact: bool,
    ) -> Result<Vec<(DocumentName, Copy)>, Failure> {
        let copies = (self
            .reader()?
            .read_all(names, self.user_of(&owner).owner(), is_exact))
        .await?;
        let all = names.iter().zip(copies);
        let seen = all.map(|(name, it)| (name, self.as_seen_by_driver(name, it.for_driver(name))));
        Ok(seen.map(|it| (it.0.clone(), it.1)).collect())
    }

    async fn read_journal(&self, name: &DocumentName, copy: &mut Copy) -> Result<(), Failure> {
        let id = self.copy_id(&copy.owner, name);
        copy.records.journal = self.reader()?.read_row(&id, JOURNALS).await?;
        Ok(())
    }

    fn combine(records: &mut Records, other: Records) {
        records.combine(other);
    }

    fn adopt(
        &self,
        name: &DocumentName,
        user: Rc<str>,
    ) -> impl Future<Output = Result<(), Failure>> + 'static {
        let begun = (self.reader()).map(|it| adoption::adopt(it.database(), name, &user));
        async { Ok(begun?.await?) }
    }

    fn decode(&self, replica: ReplicaId, copy: Records) -> Result<io::Decoded<Decoded>, Failure> {
        let loaded = loading::load(replica, &copy.records, &copy.version)?;
        Ok(io::Decoded {
            version: loaded.doc.version().clone(),
            is_damaged: !loaded.damaged.is_empty(),
            is_plain: is_plain(&loaded),
            content: Decoded {
                loaded,
                known: KnownRecords::default(),
                copy,
            },
        })
    }

    fn remember_user(&self, user: &str) -> impl Future<Output = bool> + 'static {
        let begun = (self.store()).map(|it| inventory::set_last_user(it.database(), user));
        async {
            match begun {
                Some(begun) => begun.await.is_ok(),
                None => false,
            }
        }
    }

    async fn read_outbox(&self, user: Owner, is_exact: bool) -> Result<Vec<OutboxRow>, Failure> {
        let freshness = [Freshness::Own, Freshness::Latest][usize::from(is_exact)];
        let query = |view: &View<'_>| inventory::outbox(view, self.user_of(&user).owner());
        Ok(self.reader()?.database().read_as(freshness, query).await?)
    }

    async fn read_comparison(&self) -> Result<Option<ComparisonState>, Failure> {
        let (owner, connection) = self.account();
        (self.query(|view| comparison::read(view, owner, &connection))).await
    }

    fn store_record(&self, owner: Owner, record: Record<'_>) {
        if let Some(store) = self.store() {
            store.queue_record(self.user_of(&owner).owner(), &self.account().1, &record);
        }
    }

    async fn list_copies(
        &self,
        _: &ComparisonState,
        is_first: bool,
    ) -> Result<Vec<DocumentName>, Failure> {
        let (owner, connection) = self.account();
        let query = |view: &View<'_>| match self.profile {
            Profile::Browser => comparison::copies(view, owner, &connection, is_first),
            Profile::Native => copy::names(view, owner, ""),
        };
        self.query(query).await
    }

    async fn read_known_relays(&self) -> Result<io::KnownRelays, Failure> {
        let (owner, Destination { relays, .. }) = self.account();
        (self.query(|view| provenance::known_relays(view, owner, &relays))).await
    }

    async fn list_origins(&self, prefix: &str) -> Result<Vec<io::CopyOrigin>, Failure> {
        let owner = self.account().0;
        (self.query(|view| provenance::origins(view, owner, prefix))).await
    }

    async fn read_commits(
        &self,
        name: &DocumentName,
        owner: Owner,
        _: &VersionVector,
    ) -> Result<StoredCommits, Failure> {
        Ok(self
            .reader()?
            .read_commits(&self.copy_id(&owner, name))
            .await?)
    }

    async fn replace_copy(&self, mut copy: NewCopy) -> Result<bool, Failure> {
        let (store, user, mut doc) = (self.reader()?, self.user_of(&copy.owner), copy.base.clone());
        let deltas = copy
            .commits
            .iter()
            .map(|it| Delta::decode(it).expect("it was encoded here"));
        let changes = deltas
            .flat_map(|it| content::replayed(&mut doc, &it))
            .collect();
        (self.host().effects).push(Effect::Replacing(
            copy.plan.entry,
            user,
            copy.name.clone(),
            changes,
        ));
        copy.owner = user.owner().map(Into::into);
        let format = format_of(&copy.name);
        let Some(removal) = store.replace_copy(copy, format).await? else {
            return Ok(false);
        };
        self.notify(TabNotice::Removed(removal.clone()));
        self.on_removal_announced(&removal);
        store.apply_removals().await?;
        Ok(true)
    }

    fn plans(&self, name: &DocumentName, owner: Option<&str>) -> Vec<Plan> {
        self.store().map_or_default(|it| it.plans(name, owner))
    }

    async fn read_refused(&self, user: Owner) -> Result<Vec<(DocumentName, Vec<u8>)>, Failure> {
        Ok(self
            .reader()?
            .read_refused(self.user_of(&user).owner())
            .await?)
    }

    async fn apply_removals(&self) -> Result<(), Failure> {
        Ok(self.reader()?.apply_removals().await?)
    }

    async fn evict(
        &self,
        owner: Owner,
        copies: Vec<Evictable>,
        limits: (u64, std::ops::Range<Time>),
    ) -> Result<Evicted, Failure> {
        Ok(self.reader()?.evict(owner, copies, limits).await?)
    }

    async fn read_listing(
        &self,
        prefix: &str,
        user: Owner,
    ) -> Result<Option<FoundListing>, Failure> {
        if is_reserved(prefix) {
            let store = self.reader()?;
            self.exchange_key_history(&store.read(Freshness::Latest, queries::key_history).await?);
        }
        let owner = self.user_of(&user).owner();
        let relays = self.setup().relays.clone();
        (self.query(|view| listing::read(view, owner, prefix, &relays))).await
    }

    async fn lease(&self, wanted: Option<ReplicaId>) -> Lease {
        let Some(store) = self.store() else {
            return Lease::for_session(self.rng.replica());
        };
        let lease = replica_pool::lease(store.database(), wanted);
        match self.profile {
            Profile::Browser => lease.await,
            Profile::Native => self.connection.block_on(lease),
        }
    }

    async fn retire(&self, replica: ReplicaId) -> bool {
        match (self.store(), self.profile) {
            (Some(store), Profile::Browser) => store.retire(replica).await,
            (Some(store), Profile::Native) => self.connection.block_on(store.retire(replica)),
            (None, _) => false,
        }
    }

    fn may_send_first(&self) -> bool {
        self.profile == Profile::Browser
    }

    fn return_to_pool(&self, lease: &Lease) {
        self.store().inspect(|it| it.return_id(lease.replica));
    }

    /// A browser marks the ID outside a database that fails.
    fn retire_without_storage(&self, replica: ReplicaId, failure: &Failure) -> bool {
        let is_broken = !matches!(failure, Failure::DiskFull);
        if is_broken {
            self.host().disk.mark_retired(replica);
        }
        is_broken
    }
}
