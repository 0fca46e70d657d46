//! The [`Store`] trait and the types in its interface.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, PurgeId, PurgeRecord};

use crate::base::error::StoreError;
use crate::checkpoint;

/// Options for opening a store on disk.
#[derive(Debug, Clone)]
pub struct StoreOptions {
    /// How long to wait for the folder's lock. A killed process can hold it briefly after its exit.
    pub lock_wait: Duration,
    /// Appends fail with [`StoreError::Full`] while the disk has fewer free bytes than this. A delta that discards
    /// its document may use that reserve.
    pub free_bytes_min: u64,
    /// Whether opening upgrades the folder's format, after which earlier releases refuse it. Without that, the caller must only read.
    pub raises_format: bool,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            lock_wait: Duration::from_secs(2),
            free_bytes_min: 64 << 20,
            raises_format: true,
        }
    }
}

/// A document's metadata, available without reading its log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    /// The document's name.
    pub name: DocumentName,
    /// The join of the versions of all appended deltas.
    pub version: VersionVector,
    /// The size of the document's log, including the checkpoint. Highly compressed records count as more than their
    /// length; see [`counted_bytes`](driftwood_sync::counted_bytes).
    pub bytes: u64,
    /// Whether one of its records is corrupt. Operations on the document then fail with [`StoreError::Corrupt`],
    /// except appends if [`Store::begins_anew`] is true.
    pub damaged: bool,
    /// Whether the document was given a new, empty log after corruption, and has not yet regained its earlier version.
    pub healing: bool,
}

/// The binding of a replica ID to the user who writes under it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The document in which the binding applies.
    pub document: DocumentName,
    /// The replica ID.
    pub replica: ReplicaId,
    /// The user.
    pub principal: Arc<str>,
}

/// An append-only log of deltas per document. All methods block and may be called concurrently.
///
/// A store keeps deltas as received, in order. It merges them only for a *checkpoint*, which replaces the older
/// part of a log with one state. Every implementation guarantees:
///
/// 1. Everything appended before [`flush`](Store::flush) returns survives a crash or power loss.
/// 2. Loads return records in append order, so a reader can merge them without gaps. Only a
///    [sealed](driftwood_crdt::codec::sealed) state moves ahead of older records. Loads never return a bundle.
/// 3. A failed append changes nothing.
/// 4. A corrupt record affects only its own document.
pub trait Store: Send + Sync {
    /// Returns the metadata of every document, sorted by name.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn documents(&self) -> Result<Vec<Stored>, StoreError>;

    /// Returns a document's metadata, or `None` if it is unknown.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn document(&self, name: &DocumentName) -> Result<Option<Stored>, StoreError> {
        let mut all = self.documents()?.into_iter();
        Ok(all.find(|stored| stored.name == *name))
    }

    /// Returns the metadata of those documents that exist. `names` must be sorted.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn describe(&self, names: &[DocumentName]) -> Result<Vec<Stored>, StoreError> {
        let found = names.iter().map(|name| self.document(name));
        found.filter_map(Result::transpose).collect()
    }

    /// Returns up to `max` names in ascending order, starting at `from` inclusive.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn names(&self, from: &str, max: usize) -> Result<Vec<DocumentName>, StoreError> {
        let all = self.documents()?.into_iter().map(|stored| stored.name);
        Ok(all.filter(|name| name.as_str() >= from).take(max).collect())
    }

    /// Returns a document's version, including unflushed appends, or `None` if it is unknown.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when the document is damaged.
    fn version(&self, document: &DocumentName) -> Result<Option<VersionVector>, StoreError>;

    /// Appends an encoded delta to a document's log. `to` must be the delta's [`to`](driftwood_crdt::Delta::to)
    /// version.
    ///
    /// # Errors
    /// [`StoreError::Full`] and [`StoreError::Corrupt`] leave the log as it was; others are fatal.
    fn append(
        &self,
        document: &DocumentName,
        delta: &[u8],
        to: &VersionVector,
    ) -> Result<(), StoreError>;

    /// Binds a replica ID in a document to a user. The first binding wins.
    ///
    /// # Errors
    /// [`StoreError::Full`] leaves everything as it was; others are fatal.
    fn bind(
        &self,
        document: &DocumentName,
        replica: ReplicaId,
        principal: &str,
    ) -> Result<(), StoreError>;

    /// Returns all replica ID bindings.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn owners(&self) -> Result<Vec<Owner>, StoreError>;

    /// Returns the replica ID bindings of one document.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn owners_of(&self, document: &DocumentName) -> Result<Vec<Owner>, StoreError> {
        let mut owners = self.owners()?;
        owners.retain(|it| it.document == *document);
        Ok(owners)
    }

    /// Whether appending to a corrupt document starts a new, empty log for it instead of failing. The old records stay on disk.
    fn begins_anew(&self) -> bool {
        false
    }

    /// Stores the record that a document was purged (permanently deleted), replacing any earlier record for that document.
    ///
    /// # Errors
    /// Always fatal.
    fn mark(&self, mark: &PurgeRecord) -> Result<(), StoreError> {
        Err(purge_unsupported(mark.id))
    }

    /// Returns all purge records.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn marks(&self) -> Result<Vec<PurgeRecord>, StoreError> {
        Ok(Vec::new())
    }

    /// Deletes documents that have a purge record, with their replica ID bindings. Their bytes can stay on disk
    /// until [`scrub`](Store::scrub). O(documents).
    ///
    /// # Errors
    /// Always fatal.
    fn purge(&self, ids: &BTreeSet<PurgeId>) -> Result<(), StoreError> {
        ids.first().map_or(Ok(()), |id| Err(purge_unsupported(*id)))
    }

    /// Removes purged data from every file, which reads the whole store. Returns `false` if a corrupt segment may
    /// still contain some.
    ///
    /// # Errors
    /// After [`StoreError::Full`], call it again when there is space. Other errors are fatal.
    fn scrub(&self) -> Result<bool, StoreError> {
        Ok(true)
    }

    /// Makes all earlier writes durable.
    ///
    /// # Errors
    /// Always fatal.
    fn flush(&self) -> Result<(), StoreError>;

    /// Checks that the data folder has not been deleted, moved or replaced.
    ///
    /// # Errors
    /// [`StoreError::Gone`] if it has.
    fn check_place(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Returns the first records that a reader at `version` lacks, in append order.
    ///
    /// It stops once the records reach `bytes_max`. A checkpoint's catch-up deltas count as one record. Call it
    /// again with the resulting version to continue. It reads at most the log since the last checkpoint. An unknown
    /// document has no records.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when the document is damaged.
    fn load_some(
        &self,
        document: &DocumentName,
        version: &VersionVector,
        bytes_max: usize,
    ) -> Result<Vec<Arc<[u8]>>, StoreError>;

    /// Like [`load_some`](Store::load_some), without a size limit.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when the document is damaged.
    fn load_since(
        &self,
        document: &DocumentName,
        version: &VersionVector,
    ) -> Result<Vec<Arc<[u8]>>, StoreError> {
        self.load_some(document, version, usize::MAX)
    }

    /// Returns the whole document as deltas, in merge order.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when the document is damaged.
    fn load(&self, document: &DocumentName) -> Result<Vec<Arc<[u8]>>, StoreError> {
        self.load_since(document, &VersionVector::new())
    }

    /// Loads and merges the whole document in memory.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] if a record is corrupt or the log cannot be merged. Appends do not merge, so a log
    /// can contain a delta that references garbage-collected tombstones. An encrypted document fails in the same way,
    /// but is not marked as damaged.
    fn merged(&self, document: &DocumentName) -> Result<Doc, StoreError> {
        let deltas = self.load(document)?;
        let merged = checkpoint::document(deltas.iter().map(|delta| &**delta));
        merged.map_err(|reason| StoreError::Corrupt {
            document: document.clone(),
            reason,
        })
    }

    /// Returns the documents that need a [checkpoint](Store::checkpoint), because their log is long or contains
    /// erased content.
    fn due(&self) -> Vec<DocumentName>;

    /// Replaces the older part of a document's log with its merged state.
    ///
    /// Up to [`TAIL_RECORDS`](crate::TAIL_RECORDS) recent deltas stay unmerged, but none from before an erasure.
    /// The whole document is built in memory. Reads and appends continue meanwhile.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when the log cannot be merged; the log is then left as it was.
    fn checkpoint(&self, document: &DocumentName) -> Result<(), StoreError>;

    /// Like [`checkpoint`](Store::checkpoint), but leaves only the current state, so that
    /// [`Stored::bytes`] no longer includes deleted content. A lagging reader then downloads the whole state.
    ///
    /// # Errors
    /// As [`checkpoint`](Store::checkpoint).
    fn compact(&self, document: &DocumentName) -> Result<(), StoreError> {
        self.checkpoint(document)
    }

    /// Whether [`tidy`](Store::tidy) has pending work.
    fn is_untidy(&self) -> bool {
        false
    }

    /// Runs background maintenance, such as reclaiming disk space. Reads and appends continue meanwhile.
    ///
    /// # Errors
    /// [`StoreError::Full`] leaves everything as it was; others are fatal.
    fn tidy(&self) -> Result<(), StoreError> {
        Ok(())
    }
}

fn purge_unsupported(id: PurgeId) -> StoreError {
    StoreError::Engine(format!(
        "this storage engine does not support purge record {id}"
    ))
}

/// Fails if the document is marked as corrupt.
pub(crate) fn check_intact(
    damaged: Option<&'static str>,
    document: &DocumentName,
) -> Result<(), StoreError> {
    match damaged {
        None => Ok(()),
        Some(reason) => Err(StoreError::Corrupt {
            document: document.clone(),
            reason,
        }),
    }
}
