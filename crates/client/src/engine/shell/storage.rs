//! The driver's storage, on the cache of the data folder.

use std::mem::take;

use driftwood_client_core::ComparisonState;
use driftwood_client_core::driver::io::{
    self, CopyOrigin, Decoded, Found, KnownRelays, Record, StoredCopy,
};
use driftwood_client_core::driver::{self, Owner, StorageEvent};
use driftwood_client_core::refused::{Entry, NewCopy, StoredCommits};
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_net::random;
use driftwood_sync::DocumentName;

use super::Shell;
use crate::engine::cache::{External, Report};
use crate::error::{Error, Result};
use crate::storage::{Lease, Storage, SyncState, Transaction};

/// The replica ID under which all documents are edited. No relay has to confirm that it is unused, because the folder's pool of IDs
/// detects a copied folder.
pub(crate) struct Pool {
    /// The ID that the driver gets next, unless it is to come from the folder.
    next: Option<ReplicaId>,
    /// `None` if the current ID does not come from the folder.
    lease: Option<Lease>,
}

impl Pool {
    /// Leases the first ID, unless the app has chosen one.
    pub(crate) fn new(storage: &Storage, chosen: Option<ReplicaId>) -> Result<Self> {
        let lease = chosen
            .is_none()
            .then(|| storage.transaction()?.lease())
            .transpose()?;
        Ok(Self {
            next: chosen.or(lease.as_ref().map(Lease::replica)),
            lease,
        })
    }

    /// Returns whether another process has retired the ID.
    pub(in crate::engine) fn is_retired(&self) -> bool {
        self.lease.as_ref().is_some_and(Lease::is_retired)
    }
}

/// A copy's durable version, and its version with the unwritten deltas.
type Versions = (VersionVector, VersionVector);

impl Shell {
    /// Makes all pending deltas and acknowledgements durable.
    pub(in crate::engine) fn write_back(&self) -> Result<()> {
        let result = self.cache.borrow_mut().write_back();
        let mut cache = self.cache.borrow_mut();
        let (flushed, has_failed) = (take(&mut cache.flushed), take(&mut cache.has_new_failure));
        drop(cache);
        self.update_keys();
        match &result {
            Err(error) if has_failed => {
                self.is_failing.set(true);
                self.on_storage_event(StorageEvent::Failed(error.clone()));
            }
            Ok(()) if self.is_failing.take() => self.on_storage_event(StorageEvent::Recovered),
            _ => {}
        }
        if !flushed.is_empty() {
            self.on_storage_event(StorageEvent::Flushed(flushed));
        }
        result
    }
}

impl io::Storage for Shell {
    type Records = Versions;
    /// The content stays in the cache, which loads it on demand.
    type Decoded = VersionVector;
    type Lock = ();

    /// The engine flushes once in each turn.
    fn commit(&self) {}

    fn commit_now(&self) {
        let _reported_by_the_engine = self.write_back();
    }

    fn write_failure(&self) -> Option<Error> {
        self.cache.borrow().failure.clone()
    }

    fn is_idle(&self) -> bool {
        !self.cache.borrow().has_pending
    }

    async fn find(&self, name: &DocumentName, _: Owner) -> Result<Found<Versions>> {
        let mut cache = self.cache.borrow_mut();
        let own = cache.entry(name).map(|entry| StoredCopy {
            exists: !entry.version.is_empty(),
            metadata: Some((entry.acknowledged.clone(), entry.salt)),
            records: (entry.stored.clone(), entry.version.clone()),
            ..StoredCopy::default()
        });
        let own = own.and_then(|it| self.read_key_history(name.as_str()).map(|()| it));
        let own = own.inspect_err(|error| _ = cache.failed(name, error.clone()))?;
        Ok(Found {
            own,
            ..Found::default()
        })
    }

    /// Merges what other processes have stored, which leaves nothing to decode.
    async fn read(&self, name: &DocumentName, owner: Owner) -> Result<StoredCopy<Versions>> {
        match self.refresh(name) {
            Ok(External::Unchanged) => {}
            Ok(change) => self.report(Report::External(name.clone(), change)),
            Err(error) => self.report(Report::Failed(name.clone(), error)),
        }
        Ok(self.find(name, owner).await?.own)
    }

    fn decode(&self, _: ReplicaId, (version, content): Versions) -> Result<Decoded<VersionVector>> {
        Ok(Decoded {
            content,
            version,
            is_damaged: false,
            is_plain: false,
        })
    }

    async fn read_comparison(&self) -> Result<Option<ComparisonState>> {
        Ok(self.cache.borrow_mut().disk.open()?.sync_state.comparison())
    }

    /// All documents of a folder belong to the relay that it has reached last.
    async fn read_known_relays(&self) -> Result<KnownRelays> {
        let mut cache = self.cache.borrow_mut();
        let unstored = cache.reached.clone();
        let facts = |it: &SyncState| (it.relay.clone(), it.comparison());
        let (stored, comparison) = match cache.disk.open() {
            Ok(store) => facts(&store.sync_state),
            // A repo whose folder fails still connects to its usual relay.
            Err(_) => facts(&cache.disk.storage.read_sync_state()),
        };
        let Some(relay) = unstored.or(stored) else {
            return Ok(KnownRelays::default());
        };
        Ok(KnownRelays {
            met: vec![(relay.clone(), comparison.unwrap_or_default().epochs)],
            listings: vec![(String::new(), relay)],
            related: Vec::new(),
        })
    }

    /// A selective repo drops acknowledgements; see [`Self::list_copies`]. If none is left, the stored versions replace them.
    async fn list_origins(&self, prefix: &str) -> Result<Vec<CopyOrigin>> {
        let mut cache = self.cache.borrow_mut();
        let store = cache.disk.open()?;
        let mut stored = store.documents()?;
        stored.retain(|it| it.name.as_str().starts_with(prefix));
        let has_acks = (stored.iter()).any(|it| !store.acknowledged(&it.name).is_empty());
        let copies = stored.into_iter().map(|it| CopyOrigin {
            acknowledged: if has_acks {
                store.acknowledged(&it.name)
            } else {
                it.version
            },
            name: it.name,
            origin: None,
            outbox: Vec::new(),
        });
        Ok(copies.collect())
    }

    /// A data folder has no outbox, and a related relay becomes its last relay.
    fn store_record(&self, _: Owner, record: Record<'_>) {
        match record {
            Record::Comparison(state) => self.cache.borrow_mut().comparison = Some(state),
            Record::Related(_) => self.has_moved.set(self.setup().new_relay),
            Record::Refused(name, id, entry) => {
                (self.cache.borrow_mut()).set_refused(name, id, entry.map(<[u8]>::to_vec));
            }
            Record::NoFiles(name) => {
                let deleted =
                    (self.cache.borrow_mut().disk.open()).and_then(|it| it.remove_files(name));
                if let Err(error) = deleted {
                    self.report(Report::Error(error));
                }
            }
            Record::Outbox(..) | Record::Used(..) => {}
        }
    }

    /// A selective repo syncs its other documents only on request, so this drops their acknowledgements. They count as unsent
    /// until then.
    async fn list_copies(&self, state: &ComparisonState, _: bool) -> Result<Vec<DocumentName>> {
        let (mut cache, mut names) = (self.cache.borrow_mut(), Vec::new());
        for stored in cache.disk.open()?.documents()? {
            if self.core().is_tracked(&stored.name) {
                names.push(stored.name);
            } else if state.is_pending(&stored.name) {
                cache.entry(&stored.name)?;
                cache.withdraw_acks(&stored.name);
            }
        }
        Ok(names)
    }

    async fn read_commits(
        &self,
        name: &DocumentName,
        _: Owner,
        since: &VersionVector,
    ) -> Result<StoredCommits> {
        let mut cache = self.cache.borrow_mut();
        let mut deltas = cache.disk.open()?.records_since(name, since)?;
        deltas.extend(cache.entry(name)?.pending().cloned());
        let snapshots = Vec::new();
        Ok(StoredCommits { deltas, snapshots })
    }

    async fn replace_copy(&self, copy: NewCopy) -> Result<bool> {
        let mut cache = self.cache.borrow_mut();
        if cache.replacement(&copy.name)?.is_some() {
            return Ok(false);
        }
        let written = cache.disk.open()?.replace_copy(&copy);
        drop(cache);
        // After a failure, this finishes the replacement if it was committed.
        let External::Replaced = self.refresh(&copy.name)? else {
            return written;
        };
        self.report(Report::External(copy.name, External::Replaced));
        Ok(true)
    }

    async fn read_refused(&self, _: Owner) -> Result<Vec<(DocumentName, Vec<u8>)>> {
        let mut cache = self.cache.borrow_mut();
        cache.disk.open()?;
        let mut entries = cache.disk.storage.refused_entries()?;
        // An entry whose retry is not stored yet must not be retried again.
        entries.retain(|(name, bytes)| {
            let queued = cache.refused.get(name).zip(Entry::decode(bytes).ok());
            queued.is_none_or(|(changes, entry)| !changes.contains_key(&entry.id))
        });
        for (name, changes) in &cache.refused {
            entries.extend(
                changes
                    .values()
                    .flatten()
                    .map(|it| (name.clone(), it.clone())),
            );
        }
        Ok(entries)
    }

    async fn read_listing(
        &self,
        prefix: &str,
        _: Owner,
    ) -> Result<Option<driver::io::FoundListing>> {
        self.read_key_history(prefix)?;
        let listing = self.cache.borrow().disk.storage.read_index(prefix);
        Ok(listing.map(|listing| driver::io::FoundListing {
            listing,
            is_filled: true,
        }))
    }

    async fn lease(&self, _: Option<ReplicaId>) -> driver::Lease<()> {
        let mut pool = self.pool.borrow_mut();
        if pool.next.is_none() {
            let leased = (self.cache.borrow_mut().disk.open()).and_then(Transaction::lease);
            pool.lease = leased
                .map_err(|error| self.report(Report::Error(error)))
                .ok();
            pool.next = pool.lease.as_ref().map(Lease::replica);
        }
        let replica = pool.next.take().unwrap_or_else(|| ReplicaId::new(random()));
        driver::Lease {
            lock: pool.lease.as_ref().map(drop),
            ..driver::Lease::for_session(replica)
        }
    }

    async fn retire(&self, _: ReplicaId) -> bool {
        let mut pool = self.pool.borrow_mut();
        let Err(error) = pool.lease.take().map_or(Ok(()), Lease::retire) else {
            return true;
        };
        // The folder could lease the same ID again.
        pool.next = Some(ReplicaId::new(random()));
        self.report(Report::Error(error));
        false
    }
}
