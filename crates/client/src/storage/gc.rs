//! Garbage collection of tombstones in the local store.
//!
//! A delta in the log must never reference a tombstone that the log has dropped. The client merges every incoming delta
//! before storing it and asks the relay for missing tombstones, so the only risk is a writer that still holds them in
//! memory. Collection therefore runs only if the folder has no other user.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use driftwood_client_core::Settings;
use driftwood_client_core::gc::{self, Peers, Scan};
use driftwood_crdt::{Delta, VersionVector};
use driftwood_store::{Store as _, Stored, make_folder};
use driftwood_sync::{DocumentName, PurgeId, deletion, encryption};

use super::{Storage, Transaction, replica_pool};
use crate::error::{Error, Result};

/// The time budget of one collection. After it, no further document is scanned until the next collection.
pub(super) const TIME_BUDGET: Duration = Duration::from_millis(250);
const AGES_FOLDER: &str = "tombstones";

/// The most that the state of a document without content and tombstones takes beyond its version vector.
const EMPTY_STATE_BYTES: usize = 32;

/// The shared lock that each process holds while it uses the data folder. A read-only folder has none.
#[derive(Clone, Debug)]
pub(super) struct RunningLock(Option<Arc<File>>);

impl RunningLock {
    pub(super) fn take(path: &Path) -> Self {
        let file = File::options()
            .read(true)
            .append(true)
            .create(true)
            .open(path);
        Self(
            file.ok()
                .filter(|file| file.lock_shared().is_ok())
                .map(Arc::new),
        )
    }

    /// Releases the lock, and returns whether no other process holds it.
    fn release_and_check_alone(&self) -> bool {
        self.0.as_deref().is_some_and(|file| {
            file.unlock().is_ok() && file.try_lock().is_ok() && file.unlock().is_ok()
        })
    }
}

impl Storage {
    /// Drops tombstones that have been unreferenced for a week, from documents without unsent changes.
    ///
    /// Each document is scanned at most once a day, and no scan starts after 250 ms. Nothing is collected while a
    /// clone of this value, a repo, a lease or another process uses the folder. A document whose name contains `.e2ee/` keeps all
    /// its tombstones, because a relay cannot supply those of an encrypted document.
    ///
    /// # Errors
    /// If the log cannot be read or written.
    pub fn collect_garbage(&self) -> Result<()> {
        let Some(file) = self
            .running
            .0
            .as_ref()
            .filter(|file| Arc::strong_count(file) == 1)
        else {
            return Ok(());
        };
        let result = self.collect_if_alone(driftwood_net::clock::now().as_millis());
        file.lock_shared()
            .map_err(Error::io("lock", &self.folder))?;
        result
    }

    fn collect_if_alone(&self, now_ms: u64) -> Result<()> {
        if !self.running.release_and_check_alone() {
            return Ok(());
        }
        let store = self.transaction()?;
        // Check again under the data folder's lock, which a new process needs before it can load a document. A lease holds no shared
        // lock, and its holder may have a document in memory.
        if !self.running.release_and_check_alone()
            || replica_pool::is_any_leased(&self.replicas())
                .map_err(Error::io("read", &self.replicas()))?
        {
            return Ok(());
        }
        store.drop_plans()?;
        let started = Instant::now();
        for document in store.documents()? {
            if encryption::is_reserved(document.name.as_str()) {
                continue;
            }
            let is_discarded = deletion::is_discarded(&document.version);
            let bytes_min = if is_discarded {
                let empty = Delta::without_content(VersionVector::new(), document.version.clone());
                empty.encode().len() + EMPTY_STATE_BYTES
            } else {
                gc::STORED_BYTES_MIN
            };
            if document.damaged || document.bytes < bytes_min as u64 {
                continue;
            }
            // Skip documents with unsent changes. Collection discards the individual deltas, so those changes would need a full
            // upload.
            let acknowledged = store.acknowledged(&document.name);
            let peers = store
                .last_relay()
                .map_or(Peers::None, |_| Peers::Relay(&acknowledged));
            if gc::is_safe(peers, &document.version) {
                if is_discarded {
                    store.collect_discarded(&document, now_ms)?;
                } else {
                    store.collect(&document.name, &document.version, now_ms)?;
                }
                if started.elapsed() > TIME_BUDGET {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Returns the path of the file with the time of a document's last tombstone scan, followed by its `Doc::tombstone_ages`.
    pub(super) fn ages_path(&self, name: &DocumentName) -> PathBuf {
        self.folder
            .join(AGES_FOLDER)
            .join(PurgeId::of(name).to_string())
    }
}

impl Transaction {
    fn collect(&self, name: &DocumentName, version: &VersionVector, now_ms: u64) -> Result<()> {
        // A missing or damaged file only restarts the grace period.
        let path = self.storage.ages_path(name);
        let state = fs::read(&path).unwrap_or_default();
        let (scanned_ms, ages) = state.split_first_chunk().unwrap_or((&[0; 8], &[]));
        let mut scan = Scan {
            scanned_ms: u64::from_le_bytes(*scanned_ms),
            ages: ages.to_vec(),
            ..Scan::default()
        };
        if !scan.is_due(now_ms, version, false) {
            return Ok(());
        }
        let mut doc = self.read(name)?;
        if scan.begin(&mut doc, now_ms, false, &Settings::NATIVE)
            && gc::collect(&mut doc, now_ms, &[])
        {
            self.storage.check(self.store.replace(name, &doc))?;
            self.storage.check(self.store.tidy())?;
        }
        scan.finish(&mut doc, now_ms, &[]);
        let state = [&scan.scanned_ms.to_le_bytes()[..], &scan.ages].concat();
        make_folder(&self.storage.folder.join(AGES_FOLDER))
            .and_then(|()| fs::write(&path, state))
            .map_err(Error::io("write", &path))
    }

    /// Reduces a discarded document to its version. Nothing references its tombstones since its last change, so it needs no scan.
    fn collect_discarded(&self, document: &Stored, now_ms: u64) -> Result<()> {
        let name = &document.name;
        if now_ms.abs_diff(self.changed_ms(name).unwrap_or(0)) < gc::GRACE_MS {
            return Ok(());
        }
        let mut doc = self.read(name)?;
        doc.collect_garbage(now_ms, 0, &[]);
        if (doc.encode_whole().len() as u64) < document.bytes {
            self.storage.check(self.store.replace(name, &doc))?;
            self.storage.check(self.store.tidy())?;
        }
        let _ = fs::remove_file(self.storage.ages_path(name));
        Ok(())
    }

    /// Makes sure that the log has every tombstone of the whole document `state`. This is needed because the delta that restored
    /// collected tombstones is not appended if another process has stored the same changes first.
    pub(crate) fn restore_tombstones(&mut self, name: &DocumentName, state: &Delta) -> Result<()> {
        if !self.version(name)?.includes(state.to()) {
            return self.append(name, state);
        }
        let mut stored = self.read(name)?;
        if stored.restore_tombstones(state)? {
            self.storage.check(self.store.replace(name, &stored))?;
        }
        Ok(())
    }
}
