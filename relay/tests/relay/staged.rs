//! A store with fault injection.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_store::{MemoryStore, Owner, Store, StoreError, Stored};
use driftwood_sync::DocumentName;

/// An in-memory store whose operations a test can make fail or block.
#[derive(Default)]
pub(crate) struct Staged {
    inner: MemoryStore,
    /// While set, appends fail with `StoreError::Full`.
    pub(crate) full: AtomicBool,
    /// If set, the next checkpoint fails with `StoreError::Full`.
    pub(crate) full_once: AtomicBool,
    /// While set, flushes fail.
    pub(crate) broken: AtomicBool,
    /// The document that the store reports as damaged, if any.
    pub(crate) damaged: Mutex<Option<DocumentName>>,
    /// The number of `flush` calls.
    pub(crate) flushes: AtomicU64,
    /// The number of entries that `documents`, `document` and `names` have looked up.
    pub(crate) told: AtomicUsize,
    /// The number of loads.
    pub(crate) loads: AtomicU64,
    held: Mutex<bool>,
    released: Condvar,
    /// The document whose loads block, if any.
    stuck: Mutex<Option<DocumentName>>,
    freed: Condvar,
}

impl Staged {
    /// Blocks flushes until `release_flushes` is called.
    pub(crate) fn hold_flushes(&self) {
        *self.held.lock().expect("not poisoned") = true;
    }

    /// Unblocks flushes.
    pub(crate) fn release_flushes(&self) {
        *self.held.lock().expect("not poisoned") = false;
        self.released.notify_all();
    }

    /// Blocks loads of `document`. `None` unblocks them.
    pub(crate) fn hold_loads(&self, document: Option<DocumentName>) {
        *self.stuck.lock().expect("not poisoned") = document;
        self.freed.notify_all();
    }

    fn check(&self, document: &DocumentName) -> Result<(), StoreError> {
        if self.damaged.lock().expect("not poisoned").as_ref() == Some(document) {
            return Err(StoreError::Corrupt {
                document: document.clone(),
                reason: "staged",
            });
        }
        Ok(())
    }
}

impl Store for Staged {
    fn documents(&self) -> Result<Vec<Stored>, StoreError> {
        let all = self.inner.documents()?;
        self.told.fetch_add(all.len(), Ordering::Relaxed);
        Ok(all)
    }

    fn document(&self, name: &DocumentName) -> Result<Option<Stored>, StoreError> {
        self.told.fetch_add(1, Ordering::Relaxed);
        self.inner.document(name)
    }

    fn names(&self, from: &str, max: usize) -> Result<Vec<DocumentName>, StoreError> {
        let some = self.inner.names(from, max)?;
        self.told.fetch_add(some.len(), Ordering::Relaxed);
        Ok(some)
    }

    fn version(&self, document: &DocumentName) -> Result<Option<VersionVector>, StoreError> {
        self.check(document)?;
        self.inner.version(document)
    }

    fn append(
        &self,
        document: &DocumentName,
        delta: &[u8],
        to: &VersionVector,
    ) -> Result<(), StoreError> {
        self.check(document)?;
        if self.full.load(Ordering::Relaxed) {
            return Err(StoreError::Full);
        }
        self.inner.append(document, delta, to)
    }

    fn bind(
        &self,
        document: &DocumentName,
        replica: ReplicaId,
        principal: &str,
    ) -> Result<(), StoreError> {
        self.check(document)?;
        self.inner.bind(document, replica, principal)
    }

    fn owners(&self) -> Result<Vec<Owner>, StoreError> {
        self.inner.owners()
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.flushes.fetch_add(1, Ordering::Relaxed);
        if self.broken.load(Ordering::Relaxed) {
            return Err(StoreError::Io(std::io::Error::other("staged")));
        }
        let held = self.held.lock().expect("not poisoned");
        drop(
            self.released
                .wait_while(held, |held| *held)
                .expect("not poisoned"),
        );
        self.inner.flush()
    }

    fn load_some(
        &self,
        document: &DocumentName,
        version: &VersionVector,
        bytes_max: usize,
    ) -> Result<Vec<Arc<[u8]>>, StoreError> {
        self.check(document)?;
        self.loads.fetch_add(1, Ordering::Relaxed);
        let stuck = self.stuck.lock().expect("not poisoned");
        let is_stuck = |stuck: &mut Option<DocumentName>| stuck.as_ref() == Some(document);
        let freed = self.freed.wait_while(stuck, is_stuck);
        drop(freed.expect("not poisoned"));
        self.inner.load_some(document, version, bytes_max)
    }

    fn due(&self) -> Vec<DocumentName> {
        self.inner.due()
    }

    fn checkpoint(&self, document: &DocumentName) -> Result<(), StoreError> {
        if self.full_once.swap(false, Ordering::Relaxed) {
            return Err(StoreError::Full);
        }
        self.inner.checkpoint(document)
    }
}
