//! The driver's storage, on IndexedDB or a storage adapter.

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use driftwood_client_core::ComparisonState;
use driftwood_client_core::account::Destination;
use driftwood_client_core::driver::StorageEvent;
use driftwood_client_core::driver::io::{self, Content as _, Found, OutboxRow, Record, Storage};
use driftwood_client_core::identity::Trust;
use driftwood_crdt::ReplicaId;
use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{DocumentName, WorkspaceEntry};

use crate::platform::error::Failure;
use crate::platform::locks::Lock;
use crate::platform::{host, local_storage};
use crate::runtime::client::{Client, encryption, key_history, stashing};
use crate::runtime::document::compaction::is_plain;
use crate::runtime::document::{Decoded, Records, Stored};
use crate::setup::Owner;
use crate::storage::database::{Database, has_backend};
use crate::storage::layout::{self, Key, RECEIPT, StoredCopy};
use crate::storage::loading::{self, Metadata};
use crate::storage::replica_pool::{self, Lease};
use crate::storage::store::{Store, StoreEvent};
use crate::storage::{
    comparison, copy_reads, grants, indexeddb, listing, namespace_move, outbox_entry, provenance,
    stash,
};

type Copy = io::StoredCopy<Records>;

fn for_driver(name: &DocumentName, copy: StoredCopy) -> Copy {
    Copy {
        exists: copy.exists(),
        metadata: Metadata::decode(copy.metadata.as_deref()),
        receipt: (copy.revision.strip_prefix(RECEIPT)).and_then(|it| it.parse().ok()),
        bytes: copy.records.iter().map(|(_, bytes)| bytes.len()).sum(),
        owner: copy.owner,
        outbox: copy.outbox,
        origin: copy.origin,
        records: Records {
            name: Some(name.clone()),
            records: copy.records,
            revision: copy.revision,
            journal: None,
        },
    }
}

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
        StoreEvent::Flushed(versions) => StorageEvent::Flushed(versions.into_iter().collect()),
        StoreEvent::Failed(failure) => StorageEvent::Failed(failure),
        StoreEvent::Recovered => StorageEvent::Recovered,
        StoreEvent::Disconnected => StorageEvent::Disconnected,
        StoreEvent::Upgrading => return store_before_upgrade(client),
        StoreEvent::Cleared(failure) => StorageEvent::Cleared(failure),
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
            Some(store) => store.database().check_version(),
            None => self.outdated().map_or(Ok(()), Err),
        }
    }

    /// The store, for an operation that needs one.
    pub(crate) fn connected_store(&self) -> Result<Rc<Store>, Failure> {
        let unavailable = || Failure::new("STORAGE_UNAVAILABLE", "storage is not connected");
        self.store().ok_or_else(unavailable)
    }

    fn connected_database(&self) -> Result<Rc<Database>, Failure> {
        Ok(self.connected_store()?.database())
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
        has_backend(&self.setup.borrow())
    }

    async fn open_storage(&self, extra: Duration) -> Result<(), Failure> {
        if self.is_connected() {
            return Ok(());
        }
        let database =
            Database::open_with_extra_time(&self.database(), extra.as_millis() as f64).await?;
        let setup = self.setup.borrow().clone();
        // The copies stay where they are, and the next start tries again.
        let _ = namespace_move::run(&database, &setup).await;
        let weak = self.weak();
        let store = Store::new(database, move |event| {
            if let Some(client) = weak.upgrade() {
                on_store_event(&client, event);
            }
        });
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
            "FORMAT_TOO_NEW" | "KEY_MISSING" | "DECRYPTION_FAILED"
        )
    }

    fn is_denial(failure: &Failure) -> bool {
        indexeddb::is_denial(failure)
    }

    fn commit(&self) {
        self.store().iter().for_each(Store::commit);
    }

    fn commit_now(&self) {
        self.store().iter().for_each(Store::commit_now);
    }

    fn write_failure(&self) -> Option<Failure> {
        self.store.borrow().as_ref()?.failure()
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
        let rows = copy_reads::read(&self.connected_store()?, name, owner.clone()).await?;
        if is_reserved(name.as_str()) {
            key_history::on_read(self, &rows);
        }
        Ok(Found {
            has_guest_copy: owner.is_some() && StoredCopy::from_rows(None, &rows).exists(),
            own: for_driver(
                name,
                StoredCopy::from_rows(owner, &rows).with_batches(name, &layout::batches(&rows)),
            ),
        })
    }

    async fn read(&self, name: &DocumentName, owner: Owner) -> Result<Copy, Failure> {
        Ok(for_driver(
            name,
            self.connected_store()?.read_copy(name, owner).await?,
        ))
    }

    async fn read_all(
        &self,
        runs: &[Vec<DocumentName>],
        owner: Owner,
    ) -> Result<Vec<(DocumentName, Copy)>, Failure> {
        let copies = copy_reads::read_all(&self.connected_store()?, runs, owner.clone()).await?;
        // Only opening a document merges its stashed changes.
        let stashed = stashing::visible(self, owner.as_deref());
        let whole =
            (copies.into_iter()).filter(|(name, _)| stashed.iter().all(|it| it.name != *name));
        Ok(whole
            .map(|(name, copy)| (name.clone(), for_driver(&name, copy)))
            .collect())
    }

    fn read_memory(&self, name: &DocumentName) -> Copy {
        if is_reserved(name.as_str()) {
            key_history::on_read(self, &Vec::new());
        }
        let copy = self.memory_copies.borrow().get(name).cloned();
        for_driver(name, *copy.unwrap_or_default())
    }

    fn forget_memory(&self, is_new_user: bool) {
        self.memory_copies.take();
        if is_new_user {
            self.expired.take();
        }
    }

    async fn read_journal(&self, name: &DocumentName, copy: &mut Copy) -> Result<(), Failure> {
        let (store, key) = (self.connected_store()?, Key::Journal(name.clone()));
        copy.records.journal = store.get_of(&key, copy.owner.as_deref()).await?;
        Ok(())
    }

    async fn complete_copies(&self) -> bool {
        match self.connected_database() {
            Ok(database) => stash::replay(&database, &self.database()).await.is_ok(),
            Err(_) => false,
        }
    }

    fn combine(records: &mut Records, other: Records) {
        records.records.extend(other.records);
    }

    fn decode(
        &self,
        replica: ReplicaId,
        copy: Records,
    ) -> Result<io::Decoded<Box<Decoded>>, Failure> {
        // The driver opens a copy that it cannot read as an empty one, and waits for the storage. That wait would never end.
        self.check_version()?;
        let loaded = loading::load(replica, &copy.records)?;
        if let Some(name) = &copy.name {
            encryption::check(self, name, loaded.format)?;
        }
        Ok(io::Decoded {
            version: loaded.doc.version().clone(),
            is_damaged: !loaded.damaged.is_empty(),
            is_plain: is_plain(&loaded),
            content: Box::new(Decoded {
                loaded,
                stored: Stored {
                    revision: copy.revision,
                    ..Stored::default()
                },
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
        let queued = (self.connected_database()).and_then(|it| layout::adopt(&it, name, user));
        async { queued?.complete().await.map(drop) }
    }

    fn remember_user(&self, user: &str) -> impl Future<Output = bool> + 'static {
        let writes = layout::set_last_user(user);
        let queued = writes.and_then(|it| self.connected_database()?.write(&it, &[]));
        async {
            match queued {
                Ok(queued) => queued.complete().await.is_ok(),
                Err(_) => false,
            }
        }
    }

    async fn read_outbox(&self, user: Owner) -> Result<Vec<OutboxRow>, Failure> {
        layout::outbox(&*self.connected_database()?, user.as_deref()).await
    }

    fn unstored_outbox(&self, user: Option<&str>) -> Vec<(DocumentName, Destination)> {
        let stashed = stashing::visible(self, user).into_iter();
        let entry = |it: stash::Changes| Some((it.name, outbox_entry::from_bytes(&it.outbox)?));
        stashed.filter_map(entry).collect()
    }

    async fn read_comparison(&self) -> Result<Option<ComparisonState>, Failure> {
        let (setup, database) = (self.setup.borrow().clone(), self.connected_database()?);
        comparison::read(&database, setup.owner().as_deref(), &setup.destination()).await
    }

    fn store_record(&self, owner: Owner, record: Record<'_>) {
        let Some(store) = self.store() else {
            return;
        };
        match record {
            Record::Comparison(state) => {
                comparison::put(&store, owner, &self.setup.borrow().destination(), &state);
            }
            Record::Related(home) => {
                provenance::put_related(&store, &self.setup.borrow().destination().relays, home);
            }
            Record::Outbox(name, key, entry) => {
                let bytes = outbox_entry::encode(entry);
                store.queue_for(owner, Key::Outbox(name.clone(), key.clone()), Some(bytes));
            }
            Record::Batch(key, entry) => {
                let bytes = entry.map(|(names, it)| outbox_entry::encode_batch(names, it));
                let user = host::fingerprint(&[owner.as_deref().unwrap_or_default()]);
                if let Ok(user) = DocumentName::new(&user) {
                    store.queue_for(owner, Key::Batch(user, key.clone()), bytes);
                }
            }
        }
    }

    async fn list_copies(
        &self,
        _: &ComparisonState,
        is_first: bool,
    ) -> Result<Vec<DocumentName>, Failure> {
        let (setup, database) = (self.setup.borrow().clone(), self.connected_database()?);
        comparison::copies(
            &database,
            setup.owner().as_deref(),
            &setup.destination(),
            is_first,
        )
        .await
    }

    async fn read_known_relays(&self) -> Result<io::KnownRelays, Failure> {
        let (setup, database) = (self.setup.borrow().clone(), self.connected_database()?);
        let relays = setup.destination().relays;
        provenance::known_relays(&database, setup.owner().as_deref(), &relays).await
    }

    async fn record_grants(&self) -> Result<(), Failure> {
        let (setup, database) = (self.setup.borrow().clone(), self.connected_database()?);
        grants::record(&database, &setup).await
    }

    async fn has_other_grants(&self) -> Result<bool, Failure> {
        let (setup, database) = (self.setup.borrow().clone(), self.connected_database()?);
        grants::has_others(&database, &setup).await
    }

    async fn list_origins(&self, prefix: &str) -> Result<Vec<io::CopyOrigin>, Failure> {
        let (user, database) = (self.setup.borrow().owner(), self.connected_database()?);
        provenance::origins(&database, user.as_deref(), prefix).await
    }

    async fn apply_removals(&self) -> Result<(), Failure> {
        (self.connected_store()?.read_rows(Vec::new()).await).map(drop)
    }

    async fn read_listing(
        &self,
        prefix: &str,
        user: Owner,
    ) -> Result<Option<(Vec<WorkspaceEntry>, Vec<u8>)>, Failure> {
        if is_reserved(prefix) {
            let range = layout::key_history_range()?;
            key_history::on_read(self, &self.connected_store()?.read_rows(vec![range]).await?);
        }
        let key = layout::listing_key(user.as_deref(), prefix, &self.setup.borrow().relays);
        listing::read(&*self.connected_store()?, &key).await
    }

    async fn lease(&self, wanted: Option<ReplicaId>) -> Lease {
        match self.connected_database() {
            Ok(database) => replica_pool::lease(&database, wanted).await,
            Err(_) => Lease::for_session(replica_pool::random_id()),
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
        store.keep_id(replica);
        replica_pool::retire(&store.database(), replica)
            .await
            .is_ok()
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
        failure.code != "STORAGE_FULL"
            && replica_pool::retire_without_database(&self.setup.borrow(), replica)
    }
}
