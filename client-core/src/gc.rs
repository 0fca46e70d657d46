//! When to drop a document's tombstones.
//!
//! A daily *scan* records since when each tombstone has been unreferenced. A collection drops those that have been so for a
//! week. Other devices need no protection, because the protocol fetches missing tombstones from the sender. The shell must
//! protect other writers to the same storage.

use driftwood_crdt::{Cursor, Doc, VersionVector};

use crate::settings::Settings;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// How long a tombstone must have been unreferenced.
pub const GRACE_MS: u64 = 7 * DAY_MS;

/// Smaller documents are not worth a scan.
pub const STORED_BYTES_MIN: usize = 4 << 10;

/// The result of a document's last scan, which the shell stores. Losing it only delays collection.
#[derive(Clone, Debug, Default)]
pub struct Scan {
    /// When the scan ran.
    pub scanned_ms: u64,
    /// When a collection was last attempted.
    pub attempted_ms: u64,
    /// The document's version at the scan.
    pub version: VersionVector,
    /// See [`Doc::tombstone_ages`].
    pub ages: Vec<u8>,
}

impl Scan {
    /// Returns whether the next scan is due. `has_backup` is whether an earlier collection left a snapshot to delete.
    pub fn is_due(&self, now_ms: u64, version: &VersionVector, has_backup: bool) -> bool {
        now_ms.abs_diff(self.scanned_ms) >= DAY_MS
            && (has_backup || !self.ages.is_empty() || self.version != *version)
    }

    /// Starts the next scan. Returns whether the shell should attempt a collection before it calls [`Self::finish`].
    pub fn begin(
        &mut self,
        doc: &mut Doc,
        now_ms: u64,
        has_backup: bool,
        settings: &Settings,
    ) -> bool {
        // Damaged ages only restart the grace period.
        let _ = doc.set_tombstone_ages(&self.ages);
        let has_work = has_backup || !self.ages.is_empty();
        let is_due =
            u128::from(now_ms.abs_diff(self.attempted_ms)) >= settings.collection_pause.as_millis();
        if is_due || !has_work {
            self.attempted_ms = now_ms;
        }
        is_due && has_work
    }

    /// Records the ages of the tombstones that neither the document nor `roots` reference.
    pub fn finish(&mut self, doc: &mut Doc, now_ms: u64, roots: &[Cursor]) {
        doc.collect_garbage(now_ms, u64::MAX, roots);
        self.scanned_ms = now_ms;
        self.version.clone_from(doc.version());
        self.ages = doc.tombstone_ages();
    }
}

/// Who else may need a document's tombstones.
#[derive(Clone, Copy, Debug)]
pub enum Peers<'a> {
    /// Nobody.
    None,
    /// A relay, which has acknowledged this version.
    Relay(&'a VersionVector),
    /// Copies with which the app exchanges deltas itself. They cannot fetch missing tombstones.
    Custom,
}

/// Returns whether the tombstones of the changes up to `version` may be dropped.
pub fn is_safe(peers: Peers<'_>, version: &VersionVector) -> bool {
    match peers {
        Peers::None => true,
        Peers::Relay(acknowledged) => acknowledged.includes(version),
        Peers::Custom => false,
    }
}

/// Drops the expired tombstones, except those that `roots` reference. Returns whether there were any.
pub fn collect(doc: &mut Doc, now_ms: u64, roots: &[Cursor]) -> bool {
    doc.collect_garbage(now_ms, GRACE_MS, roots) > 0
}
