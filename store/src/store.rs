//! Where deltas live: an append-only log per document, behind one trait.
//!
//! A store keeps the very bytes that came in, in the order in which they were accepted, and beside
//! them the version each document has reached. It merges no delta, except to make a
//! *checkpoint*: then the older part of a log is merged into one state, and that state takes the
//! place of the records it was made of. Who has most of them is given a few deltas that stand for the rest.
//!
//! The rules every implementation keeps, and `tests/relay/store_contract.rs` checks on each:
//!
//! 1. After [`Store::flush`] has returned, everything appended before survives a crash and a power
//!    cut.
//! 2. [`Store::load_since`] gives records in append order, so a reader that holds `version` can
//!    merge them one by one and never meets a gap.
//! 3. A failed append leaves no trace.
//! 4. A damaged record refuses its own document and no other; where the store begins it anew, until the next append.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, Mark, MarkId};

use crate::base::error::StoreError;
use crate::checkpoint;

/// How to open a store on disk.
#[derive(Debug, Clone)]
pub struct StoreOptions {
    /// How long to wait for a folder that another process has open; a killed process may hold it a
    /// little longer.
    pub lock_wait: Duration,
    /// Appends are refused with [`StoreError::Full`] while the disk has less room than this.
    pub free_bytes_min: u64,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            lock_wait: Duration::from_secs(2),
            free_bytes_min: 64 << 20,
        }
    }
}

/// What a store knows of one document without reading its log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    /// The document's name.
    pub name: DocumentName,
    /// How far it has come: the join of what was appended.
    pub version: VersionVector,
    /// What its log takes, its checkpoint included.
    pub bytes: u64,
    /// Whether a record of it failed its checksum; every use of it then answers
    /// [`StoreError::Corrupt`], but for an append where [`Store::begins_anew`].
    pub damaged: bool,
    /// Whether it was damaged and begun anew, and not all that it held is here again.
    pub healing: bool,
}

/// Whose a replica id is.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The document it writes in.
    pub document: DocumentName,
    /// The id.
    pub replica: ReplicaId,
    /// Its owner.
    pub principal: Arc<str>,
}

/// A log of deltas per document. All calls block; none needs `&mut`.
pub trait Store: Send + Sync {
    /// Every document, by name.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn documents(&self) -> Result<Vec<Stored>, StoreError>;

    /// One of them; `None` if it is unknown.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn document(&self, name: &DocumentName) -> Result<Option<Stored>, StoreError> {
        let mut all = self.documents()?.into_iter();
        Ok(all.find(|stored| stored.name == *name))
    }

    /// The names of so many documents at most, in order, from the first one on that is not before `from`.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn names(&self, from: &str, max: usize) -> Result<Vec<DocumentName>, StoreError> {
        let all = self.documents()?.into_iter().map(|stored| stored.name);
        Ok(all.filter(|name| name.as_str() >= from).take(max).collect())
    }

    /// How far a document has come, appended records that are not flushed yet included; `None` if
    /// it is unknown.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when the document is damaged.
    fn version(&self, document: &DocumentName) -> Result<Option<VersionVector>, StoreError>;

    /// Adds a delta, whose [`to`](driftwood_crdt::Delta::to) is `to`, at the end of the document's
    /// log.
    ///
    /// # Errors
    /// [`StoreError::Full`] and [`StoreError::Corrupt`] leave the log as it was; others are fatal.
    fn append(
        &self,
        document: &DocumentName,
        delta: &[u8],
        to: &VersionVector,
    ) -> Result<(), StoreError>;

    /// Remembers that a replica id of a document belongs to a principal. Once it does, the first call
    /// counts.
    ///
    /// # Errors
    /// [`StoreError::Full`] leaves everything as it was; others are fatal.
    fn bind(
        &self,
        document: &DocumentName,
        replica: ReplicaId,
        principal: &str,
    ) -> Result<(), StoreError>;

    /// Whose the replica ids are.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn owners(&self) -> Result<Vec<Owner>, StoreError>;

    /// Whether a document that is damaged is begun anew by the next append. What was there of it is left as
    /// it is.
    fn begins_anew(&self) -> bool {
        false
    }

    /// Remembers a mark of a document, in place of the one before.
    ///
    /// # Errors
    /// Always fatal.
    fn mark(&self, mark: &Mark) -> Result<(), StoreError> {
        Err(purge_unsupported(mark.id))
    }

    /// All marks.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn marks(&self) -> Result<Vec<Mark>, StoreError> {
        Ok(Vec::new())
    }

    /// Deletes documents that are marked, and whose their replica ids are; they are unknown from now on. O(documents).
    ///
    /// # Errors
    /// Always fatal.
    fn purge(&self, ids: &BTreeSet<MarkId>) -> Result<(), StoreError> {
        ids.first().map_or(Ok(()), |id| Err(purge_unsupported(*id)))
    }

    /// Returns when nothing of what was purged is left in any file; `false` if something may be, in a
    /// piece that is damaged. Takes as long as it takes to read all that is stored.
    ///
    /// # Errors
    /// [`StoreError::Full`] leaves some of it; others are fatal.
    fn scrub(&self) -> Result<bool, StoreError> {
        Ok(true)
    }

    /// Returns once everything appended, bound, marked or purged before the call is safe on disk.
    ///
    /// # Errors
    /// Always fatal.
    fn flush(&self) -> Result<(), StoreError>;

    /// Whether the store is still where it was opened. Costs a look at a file.
    ///
    /// # Errors
    /// [`StoreError::Gone`] if it is not.
    fn check_place(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// The first records that someone who holds `version` lacks, in append order: at least one if
    /// any is missing, and no further ones once they make up `bytes_max`; what stands for a checkpoint counts as one. Ask again with what these
    /// lead to for those that follow. Costs a read of the log since its checkpoint. An unknown
    /// document has none.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when the document is damaged.
    fn load_some(
        &self,
        document: &DocumentName,
        version: &VersionVector,
        bytes_max: usize,
    ) -> Result<Vec<Arc<[u8]>>, StoreError>;

    /// All the records that someone who holds `version` lacks, as [`load_some`](Store::load_some)
    /// gives them.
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

    /// The whole document: deltas to be merged in this order.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when the document is damaged.
    fn load(&self, document: &DocumentName) -> Result<Vec<Arc<[u8]>>, StoreError> {
        self.load_since(document, &VersionVector::new())
    }

    /// The whole document, merged, to be read. Takes time and memory for all of it.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when the document is damaged, or its log cannot be merged: a delta is taken for where it starts, and
    /// may hang on what the copy from which the log began had dropped.
    fn merged(&self, document: &DocumentName) -> Result<Doc, StoreError> {
        let deltas = self.load(document)?;
        let merged = checkpoint::document(deltas.iter().map(|delta| &**delta));
        merged.map_err(|reason| StoreError::Corrupt {
            document: document.clone(),
            reason,
        })
    }

    /// The documents whose logs are long enough for a [checkpoint](Store::checkpoint), or may have what was erased since the last.
    fn due(&self) -> Vec<DocumentName>;

    /// Merges all but the newest [`TAIL_RECORDS`](crate::TAIL_RECORDS), or fewer large ones, of a document's log into one state and keeps that
    /// in their place; nothing is left as it was that came before an erasure. Takes time and memory for the whole document; reads and appends go on
    /// meanwhile.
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

    /// Whether [`tidy`](Store::tidy) has something to do.
    fn is_untidy(&self) -> bool {
        false
    }

    /// Does what can wait, such as giving space back. Reads and appends go on meanwhile.
    ///
    /// # Errors
    /// [`StoreError::Full`] leaves everything as it was; others are fatal.
    fn tidy(&self) -> Result<(), StoreError> {
        Ok(())
    }
}

/// The first kind of store is only read.
fn purge_unsupported(id: MarkId) -> StoreError {
    StoreError::Engine(format!(
        "this storage engine does not support purge record {id}"
    ))
}

/// Refuses a document that is damaged, if it is.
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
