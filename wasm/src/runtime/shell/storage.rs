//! The driver's storage, on IndexedDB or a storage adapter.

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use driftwood_client_core::ComparisonState;
use driftwood_client_core::account::Destination;
use driftwood_client_core::code;
use driftwood_client_core::driver::StorageEvent;
use driftwood_client_core::driver::io::{
    self, Content as _, Evictable, Evicted, Found, FoundListing, OutboxRow, Record, Storage,
};
use driftwood_client_core::identity::Trust;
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
    adoption, comparison, destination, grants, inventory, listing, loading, provenance,
};
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{DocumentName, Time};

use crate::platform::error::Failure;
use crate::platform::{host, local_storage, memory};
use crate::runtime::client::removal::announce;
use crate::runtime::client::{Client, encryption, key_history, stashing};
use crate::runtime::document::Decoded;
use crate::runtime::document::sink::Event;
use crate::setup::Owner;
use crate::storage::indexeddb::{self, page_cache};
use crate::storage::{opening, retired_ids, stash};

type Copy = io::StoredCopy<Records>;

/// Starts to write all edits. The stash could take them too, but it is small, and a worker has none.
fn store_before_upgrade(client: &Client) {
    for document in client.documents() {
        document.commit();
        document.store_journal();
    }
    client.commit_now();
}

fn on_store_event(client: &Client, event: StoreEvent) {
    if matches!(event, StoreEvent::Recovered | StoreEvent::Emptied) {
        // This also subscribes WebKit to `storage` events again, after it has lost its storage process.
        stashing::take_over(client, Vec::new());
        key_history::publish(client, &[]);
    }
    let removal;
    client.on_storage_event(match event {
        StoreEvent::Flushed(versions) => StorageEvent::Flushed(versions),
        StoreEvent::Failed(error) => StorageEvent::Failed(error.into()),
        StoreEvent::Recovered => StorageEvent::Recovered,
        StoreEvent::Disconnected => StorageEvent::Disconnected,
        StoreEvent::Upgrading => return store_before_upgrade(client),
        StoreEvent::Cleared(error) => StorageEvent::Cleared(error.into()),
        StoreEvent::Damaged(error) => {
            for document in client.documents() {
                document.tell(Event::Storage(error.clone().into()));
            }
            return;
        }
        StoreEvent::Replaced(replacement) => return client.on_copy_replaced(*replacement),
        StoreEvent::Emptied => StorageEvent::Emptied,
        StoreEvent::Removed(it) => {
            removal = it;
            StorageEvent::Removed(&removal)
        }
    });
}

impl Client {
    /// Fails with `FORMAT_TOO_NEW` from the start of an upgrade. The driver learns of it only when the last writes have ended.
    pub(crate) fn check_version(&self) -> Result<(), Failure> {
        match self.store() {
            Some(store) => Ok(store.database().check_version()?),
            None => self.outdated().map_or(Ok(()), Err),
        }
    }

    /// The store, for an operation that needs one.
    pub(crate) fn connected_store(&self) -> Result<Rc<Store>, Failure> {
        let unavailable = || Failure::new(code::STORAGE_UNAVAILABLE, "storage is not connected");
        self.store().ok_or_else(unavailable)
    }

    /// Runs a query on the latest stored state.
    pub(crate) async fn query<T>(&self, query: impl Fn(&View<'_>) -> T) -> Result<T, Failure> {
        Ok(self.connected_store()?.database().read(query).await?)
    }

    /// The current user, and the destination of their changes.
    fn account(&self) -> (Owner, Destination) {
        let setup = self.setup();
        (setup.owner(), setup.destination())
    }
}

impl Storage for Client {
    type Records = Records;
    type Decoded = Box<Decoded>;
    type Lock = Lock;

    fn is_connected(&self) -> bool {
        self.store.borrow().is_some()
    }

    fn may_connect(&self) -> bool {
        opening::has_backend(&self.setup())
    }

    async fn open_storage(&self, extra: Duration) -> Result<(), Failure> {
        if self.is_connected() {
            return Ok(());
        }
        let database = opening::connect_client(&self.database(), extra).await?;
        database.migrate().await.map_err(|error| match error.code {
            // That code would tell the app that a write is retried, but its documents are only in memory.
            code::STORAGE_FAILED => Failure::new(code::STORAGE_UNAVAILABLE, error.message),
            _ => error.into(),
        })?;
        let setup = self.setup();
        // A client without a relay leaves the move to a later one. After a failure, the next start tries again.
        if !setup.relays.is_empty() {
            let _ = opening::take_over_copies(&database, &setup).await;
        }
        let weak = self.weak();
        let emit = move |event| {
            if let Some(client) = weak.upgrade() {
                on_store_event(&client, event);
            }
        };
        let store = Store::new(database, Box::new(emit));
        self.store.borrow_mut().get_or_insert(store);
        stashing::take_over(self, Vec::new());
        Ok(())
    }

    fn close_storage(&self) {
        self.store.take();
    }

    fn is_permanent(failure: &Failure) -> bool {
        matches!(
            failure.code,
            code::FORMAT_TOO_NEW | code::KEY_MISSING | code::DECRYPTION_FAILED
        )
    }

    fn is_denial(failure: &Failure) -> bool {
        indexeddb::is_denial(failure)
    }

    fn commit(&self) {
        self.store().inspect(|it| it.commit());
    }

    fn commit_now(&self) {
        self.store().inspect(|it| it.commit_now());
    }

    fn write_failure(&self) -> Option<Failure> {
        self.store.borrow().as_ref()?.failure().map(Failure::from)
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
        let id = CopyId::new(owner.as_deref(), name);
        let (found, history) = self.connected_store()?.find(&id).await?;
        history.inspect(|it| key_history::on_read(self, it));
        Ok(found)
    }

    async fn read(&self, name: &DocumentName, owner: Owner) -> Result<Copy, Failure> {
        let (store, id) = (self.connected_store()?, CopyId::new(owner.as_deref(), name));
        let copy = store.read(Freshness::Latest, |view| StoredCopy::read(view, &id));
        Ok(copy.await?.for_driver(name))
    }

    async fn read_all(
        &self,
        names: &[DocumentName],
        owner: Owner,
        is_exact: bool,
    ) -> Result<Vec<(DocumentName, Copy)>, Failure> {
        let copies = (self
            .connected_store()?
            .read_all(names, owner.as_deref(), is_exact))
        .await?;
        // Only opening a document merges its stashed changes.
        let stashed = stashing::visible(self, owner.as_deref());
        let whole =
            (names.iter().zip(copies)).filter(|it| stashed.iter().all(|other| other.name != *it.0));
        Ok((whole.map(|(name, copy)| (name.clone(), copy.for_driver(name)))).collect())
    }

    fn read_memory(&self, name: &DocumentName) -> Copy {
        if is_reserved(name.as_str()) {
            key_history::on_read(self, &[]);
        }
        let copy = self.memory_copies.borrow().get(name).cloned();
        copy.unwrap_or_default().for_driver(name)
    }

    fn forget_memory(&self, is_new_user: bool) {
        self.memory_copies.take();
        if is_new_user {
            self.expired.take();
        }
    }

    async fn read_journal(&self, name: &DocumentName, copy: &mut Copy) -> Result<(), Failure> {
        let id = CopyId::new(copy.owner.as_deref(), name);
        copy.records.journal = self.connected_store()?.read_row(&id, JOURNALS).await?;
        Ok(())
    }

    async fn complete_copies(&self) -> bool {
        match self.store() {
            Some(store) => stash::replay(store.database(), &self.database())
                .await
                .is_ok(),
            None => false,
        }
    }

    fn combine(records: &mut Records, other: Records) {
        records.combine(other);
    }

    fn decode(
        &self,
        replica: ReplicaId,
        copy: Records,
    ) -> Result<io::Decoded<Box<Decoded>>, Failure> {
        // The driver opens a copy that it cannot read as an empty one, and waits for the storage. That wait would never end.
        self.check_version()?;
        memory::reserve_for(copy.records.iter().map(|it| it.1.len()).sum());
        let loaded = loading::load(replica, &copy.records, &copy.version)?;
        if let Some(name) = &copy.name {
            encryption::check(self, name, loaded.format)?;
        }
        Ok(io::Decoded {
            version: loaded.doc.version().clone(),
            is_damaged: !loaded.damaged.is_empty(),
            is_plain: is_plain(&loaded),
            content: Box::new(Decoded {
                loaded,
                stored: KnownRecords::default(),
                verified_ms: None,
                journal: copy.journal,
                records: copy.records,
            }),
        })
    }

    fn adopt(
        &self,
        name: &DocumentName,
        user: Rc<str>,
    ) -> impl Future<Output = Result<(), Failure>> + 'static {
        let queued = (self.connected_store()).map(|it| adoption::adopt(it.database(), name, &user));
        async { Ok(queued?.await?) }
    }

    fn remember_user(&self, user: &str) -> impl Future<Output = bool> + 'static {
        let queued = (self.store()).map(|it| inventory::set_last_user(it.database(), user));
        async {
            match queued {
                Some(queued) => queued.await.is_ok(),
                None => false,
            }
        }
    }

    async fn read_outbox(&self, user: Owner, is_exact: bool) -> Result<Vec<OutboxRow>, Failure> {
        let freshness = if is_exact {
            Freshness::Latest
        } else {
            Freshness::Own
        };
        let query = |view: &View<'_>| inventory::outbox(view, user.as_deref());
        Ok((self.connected_store()?.database().read_as(freshness, query)).await?)
    }

    fn unstored_outbox(&self, user: Option<&str>) -> Vec<(DocumentName, Destination)> {
        let stashed = stashing::visible(self, user).into_iter();
        let entry = |it: stash::Changes| Some((it.name, destination::decode(&it.outbox)?));
        stashed.filter_map(entry).collect()
    }

    async fn read_comparison(&self) -> Result<Option<ComparisonState>, Failure> {
        let (owner, connection) = self.account();
        (self.query(|view| comparison::read(view, owner.as_deref(), &connection))).await
    }

    fn store_record(&self, owner: Owner, record: Record<'_>) {
        if let Some(store) = self.store() {
            store.queue_record(owner.as_deref(), &self.account().1, &record);
        }
    }

    async fn list_copies(
        &self,
        _: &ComparisonState,
        is_first: bool,
    ) -> Result<Vec<DocumentName>, Failure> {
        let (owner, connection) = self.account();
        (self.query(|view| comparison::copies(view, owner.as_deref(), &connection, is_first))).await
    }

    async fn read_known_relays(&self) -> Result<io::KnownRelays, Failure> {
        let (owner, Destination { relays, .. }) = self.account();
        (self.query(|view| provenance::known_relays(view, owner.as_deref(), &relays))).await
    }

    async fn record_grants(&self) -> Result<(), Failure> {
        Ok(grants::record(self.connected_store()?.database(), &self.account().1).await?)
    }

    async fn has_other_grants(&self) -> Result<bool, Failure> {
        let connection = self.account().1;
        (self.query(|view| grants::has_others(view, &connection))).await
    }

    async fn list_origins(&self, prefix: &str) -> Result<Vec<io::CopyOrigin>, Failure> {
        let owner = self.account().0;
        (self.query(|view| provenance::origins(view, owner.as_deref(), prefix))).await
    }

    async fn read_commits(
        &self,
        name: &DocumentName,
        owner: Owner,
        _: &VersionVector,
    ) -> Result<StoredCommits, Failure> {
        let id = CopyId::new(owner.as_deref(), name);
        Ok(self.connected_store()?.read_commits(&id).await?)
    }

    async fn replace_copy(&self, copy: NewCopy) -> Result<bool, Failure> {
        let (store, format) = (self.connected_store()?, self.format_of(&copy.name));
        let Some(removal) = store.replace_copy(copy, format).await? else {
            return Ok(false);
        };
        announce(&self.database(), &removal);
        store.apply_removals().await?;
        Ok(true)
    }

    fn plans(&self, name: &DocumentName, owner: Option<&str>) -> Vec<Plan> {
        self.store().map_or_default(|it| it.plans(name, owner))
    }

    async fn read_refused(&self, user: Owner) -> Result<Vec<(DocumentName, Vec<u8>)>, Failure> {
        Ok(self
            .connected_store()?
            .read_refused(user.as_deref())
            .await?)
    }

    async fn apply_removals(&self) -> Result<(), Failure> {
        Ok(self.connected_store()?.apply_removals().await?)
    }

    async fn evict(
        &self,
        owner: Owner,
        copies: Vec<Evictable>,
        limits: (u64, std::ops::Range<Time>),
    ) -> Result<Evicted, Failure> {
        Ok(self.connected_store()?.evict(owner, copies, limits).await?)
    }

    async fn read_listing(
        &self,
        prefix: &str,
        user: Owner,
    ) -> Result<Option<FoundListing>, Failure> {
        if is_reserved(prefix) {
            let store = self.connected_store()?;
            key_history::on_read(
                self,
                &store.read(Freshness::Latest, queries::key_history).await?,
            );
        }
        let relays = self.setup().relays.clone();
        (self.query(|view| listing::read(view, user.as_deref(), prefix, &relays))).await
    }

    async fn lease(&self, wanted: Option<ReplicaId>) -> Lease {
        let Some(store) = self.store() else {
            return Lease::for_session(ReplicaId::new(host::random_u64()));
        };
        loop {
            // A page that was hidden meanwhile may have lost the lock.
            let hidings = if store.database().has_preloaded_lock() {
                0
            } else {
                page_cache::hidings()
            };
            let lease = replica_pool::lease(store.database(), wanted).await;
            if lease.lock.is_none() || hidings == page_cache::hidings() {
                return lease;
            }
        }
    }

    fn trust(&self) -> Trust {
        // A worker cannot mark an ID as retired while IndexedDB hangs.
        if local_storage::exists() {
            Trust::WithManyIds
        } else {
            Trust::Never
        }
    }

    async fn retire(&self, replica: ReplicaId) -> bool {
        let Some(store) = self.store() else {
            return false;
        };
        store.retire(replica).await
    }

    fn may_send_first(&self) -> bool {
        self.is_in_view.get() && !self.stores_first.get()
    }

    fn return_to_pool(&self, lease: &Lease) {
        self.store()
            .iter()
            .for_each(|it| it.return_id(lease.replica));
    }

    fn retire_without_storage(&self, replica: ReplicaId, failure: &Failure) -> bool {
        failure.code != code::STORAGE_FULL && retired_ids::retire(&self.setup(), replica)
    }
}
