//! The sync state in `ledger.json`: the last relay, and the versions that relays have acknowledged.
//!
//! The next sync rebuilds a lost or damaged file. The file also records its own identity and the number of changes in
//! the log. A mismatch reveals a restored backup.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use driftwood_client_core::{Acks, ComparisonState};
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_store::sync_folder;
use driftwood_sync::DocumentName;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use super::replica_pool::identity;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SyncState {
    /// The address of the relay that was last reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) relay: Option<String>,
    documents: BTreeMap<String, Entry>,
    /// The relay stores that the acknowledgements refer to. Earlier releases drop this field, which costs one comparison.
    #[serde(skip_serializing_if = "Option::is_none")]
    comparison: Option<Comparison>,
    /// See [`Transaction::refill_id`](super::Transaction::refill_id).
    pub(super) refill_id: u64,
    /// The inode, creation time and boot ID of the file when it was written. `None` if they no longer match, as in a copied
    /// folder.
    file: Option<String>,
    /// The total number of changes in the log when the file was written.
    changes: u64,
    #[serde(skip)]
    pub(super) dirty: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Entry {
    changed_ms: u64,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    relay: BTreeMap<String, u64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    replicated: BTreeMap<String, u64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    withdrawn: BTreeMap<String, u64>,
}

/// The stored form of a [`ComparisonState`].
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Comparison {
    epochs: Vec<u64>,
    resume_at: Option<String>,
}

impl SyncState {
    /// Reads the state, or returns an empty one.
    pub(super) fn read(path: &Path) -> Self {
        let read = || -> io::Result<Self> {
            let mut file = File::open(path)?;
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes)?;
            let mut state: Self = serde_json::from_str(&driftwood_net::text::decode(&bytes)?)?;
            let own = identity(&file)?;
            state.file.take_if(|file| *file != own);
            Ok(state)
        };
        read().unwrap_or_default()
    }

    /// Returns whether this is the original file, and was written for a log with this many changes.
    pub(super) fn matches(&self, changes: u64) -> bool {
        self.file.is_some() && self.changes == changes
    }

    /// Replaces the file atomically.
    pub(super) fn write(&mut self, path: &Path, changes: u64) -> io::Result<()> {
        let folder = path.parent().unwrap_or(Path::new("."));
        let mut file = NamedTempFile::new_in(folder)?;
        (self.file, self.changes) = (Some(identity(file.as_file())?), changes);
        file.write_all(&serde_json::to_vec(self)?)?;
        file.persist(path)?;
        self.dirty = false;
        sync_folder(folder)
    }

    pub(crate) fn set_relay(&mut self, url: &str) {
        self.dirty |= self.relay.replace(url.to_owned()).as_deref() != Some(url);
    }

    pub(crate) fn comparison(&self) -> Option<ComparisonState> {
        self.comparison.as_ref().map(|it| ComparisonState {
            epochs: it.epochs.clone(),
            resume_at: it.resume_at.clone(),
        })
    }

    pub(crate) fn renew_refill_id(&mut self) {
        (self.refill_id, self.dirty) = (driftwood_net::random(), true);
    }

    pub(crate) fn set_comparison(&mut self, state: &ComparisonState) {
        // A new folder cannot tell what the relay lost before.
        if self.comparison.is_none() {
            self.renew_refill_id();
        }
        let ComparisonState { epochs, resume_at } = state.clone();
        (self.comparison, self.dirty) = (Some(Comparison { epochs, resume_at }), true);
    }

    /// Returns when a document was last written on this device, in Unix milliseconds.
    pub(crate) fn changed_ms(&self, name: &DocumentName) -> Option<u64> {
        self.documents
            .get(name.as_str())
            .map(|entry| entry.changed_ms)
    }

    pub(crate) fn acknowledged(&self, name: &DocumentName) -> Acks {
        let entry = self.documents.get(name.as_str());
        entry.map_or_else(Acks::default, |entry| Acks {
            relay: to_version(&entry.relay),
            replicated: to_version(&entry.replicated),
            withdrawn: to_version(&entry.withdrawn),
        })
    }

    pub(super) fn remove(&mut self, name: &DocumentName) {
        self.documents.remove(name.as_str());
    }

    pub(crate) fn clear_acknowledged(&mut self, name: &DocumentName) {
        if let Some(entry) = self.documents.get_mut(name.as_str()) {
            self.dirty = true;
            entry.relay.clear();
            entry.replicated.clear();
            entry.withdrawn.clear();
        }
    }

    pub(super) fn touch(&mut self, name: &DocumentName, now_ms: u64) {
        self.entry(name).changed_ms = now_ms;
    }

    /// Merges acknowledgements. Returns whether any was new.
    pub(crate) fn acknowledge(&mut self, name: &DocumentName, saved: &Acks) -> bool {
        let known = self.acknowledged(name);
        let mut all = known.clone();
        all.merge(saved);
        if all == known {
            return false;
        }
        let entry = self.entry(name);
        entry.relay = to_entries(&all.relay);
        entry.replicated = to_entries(&all.replicated);
        entry.withdrawn = to_entries(&all.withdrawn);
        true
    }

    fn entry(&mut self, name: &DocumentName) -> &mut Entry {
        self.dirty = true;
        self.documents.entry(name.as_str().to_owned()).or_default()
    }
}

fn to_version(entries: &BTreeMap<String, u64>) -> VersionVector {
    entries
        .iter()
        .filter_map(|(replica, &seq)| {
            let replica = u64::from_str_radix(replica, 16).ok()?;
            Some((ReplicaId::new(replica), seq))
        })
        .collect()
}

fn to_entries(version: &VersionVector) -> BTreeMap<String, u64> {
    let entries = version.iter();
    entries.map(|(id, seq)| (id.to_string(), seq)).collect()
}

#[cfg(test)]
mod tests {
    use driftwood_sync::Level;

    use super::*;

    #[test]
    fn state_round_trips_and_a_damaged_file_is_ignored() {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let path = folder.path().join("ledger.json");
        let name = DocumentName::new("trip").expect("the name is valid");
        let mut state = SyncState::read(&path);
        let version: VersionVector = [(ReplicaId::new(7), 12)].into_iter().collect();
        let mut saved = Acks::default();
        saved.add(Level::Relay, &version);
        assert!(state.acknowledge(&name, &saved));
        assert!(!state.acknowledge(&name, &saved));
        let moved = DocumentName::new("moved").expect("the name is valid");
        saved.withdraw();
        assert!(state.acknowledge(&moved, &saved));
        state.touch(&name, 99);
        state.write(&path, 12).expect("the write succeeds");

        let read = SyncState::read(&path);
        assert_eq!(read.acknowledged(&name).relay, version);
        assert!(read.acknowledged(&name).replicated.is_empty());
        assert_eq!(read.acknowledged(&moved).withdrawn, version);
        assert_eq!(read.changed_ms(&name), Some(99));
        assert!(read.matches(12) && !read.matches(11));

        std::fs::write(&path, b"{ \"documents\": 7").expect("the write succeeds");
        assert_eq!(SyncState::read(&path).changed_ms(&name), None);
    }
}
