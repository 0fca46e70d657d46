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

#[cfg(test)]
mod tests {
    use driftwood_crdt::{ReplicaId, Side, Unit};

    use super::*;

    const START_MS: u64 = 100 * DAY_MS;

    /// Returns a document with two unreferenced tombstones, and a cursor on the last of them.
    fn with_tombstones() -> (Doc, Cursor) {
        let mut doc = Doc::new(ReplicaId::new(1));
        doc.edit(0).text("t").insert(0, "abc").unwrap();
        let cursor = doc.text("t").cursor(Unit::Chars, 3, Side::Left).unwrap();
        doc.edit(0).text("t").delete(1..3).unwrap();
        doc.commit_without_delta();
        (doc, cursor)
    }

    fn scanned(doc: &mut Doc) -> Scan {
        let mut scan = Scan::default();
        assert!(!scan.begin(doc, START_MS, false, &Settings::BROWSER));
        scan.finish(doc, START_MS, &[]);
        scan
    }

    #[test]
    fn a_document_is_scanned_at_most_once_a_day() {
        let (mut doc, _) = with_tombstones();
        let scan = scanned(&mut doc);
        assert!(!scan.is_due(START_MS + DAY_MS - 1, doc.version(), false));
        assert!(scan.is_due(START_MS + DAY_MS, doc.version(), false));
    }

    #[test]
    fn a_clock_that_was_set_back_does_not_stop_the_scans() {
        let (mut doc, _) = with_tombstones();
        assert!(scanned(&mut doc).is_due(START_MS - DAY_MS, doc.version(), false));
    }

    #[test]
    fn a_document_without_tombstones_is_scanned_only_after_a_change_or_for_a_backup() {
        let mut doc = Doc::new(ReplicaId::new(1));
        let (scan, later) = (scanned(&mut doc), START_MS + DAY_MS);
        assert!(!scan.is_due(later, doc.version(), false));
        assert!(scan.is_due(later, doc.version(), true));
        assert!(scan.is_due(later, with_tombstones().0.version(), false));
    }

    #[test]
    fn tombstones_are_dropped_a_week_after_the_scan_even_across_a_reload() {
        let mut scan = scanned(&mut with_tombstones().0);
        for (age_ms, is_dropped) in [(GRACE_MS - 1, false), (GRACE_MS, true)] {
            let ((mut reloaded, _), now_ms) = (with_tombstones(), START_MS + age_ms);
            assert!(scan.begin(&mut reloaded, now_ms, false, &Settings::NATIVE));
            assert_eq!(collect(&mut reloaded, now_ms, &[]), is_dropped);
        }
    }

    #[test]
    fn a_scan_alone_drops_no_tombstone() {
        let (mut doc, _) = with_tombstones();
        scanned(&mut doc).finish(&mut doc, START_MS + 2 * GRACE_MS, &[]);
        assert_eq!(doc.collect_garbage(START_MS, 0, &[]), 2);
    }

    #[test]
    fn tombstones_that_a_cursor_references_are_kept() {
        let (mut doc, cursor) = with_tombstones();
        scanned(&mut doc);
        assert!(!collect(&mut doc, START_MS + GRACE_MS, &[cursor]));
    }

    #[test]
    fn damaged_tombstone_ages_restart_the_grace_period() {
        let mut scan = scanned(&mut with_tombstones().0);
        scan.ages = vec![0xff; 3];
        let ((mut doc, _), now_ms) = (with_tombstones(), START_MS + GRACE_MS);
        scan.begin(&mut doc, now_ms, false, &Settings::NATIVE);
        assert!(!collect(&mut doc, now_ms, &[]));
        assert!(collect(&mut doc, now_ms + GRACE_MS, &[]));
    }

    #[test]
    fn a_browser_attempts_a_collection_at_most_once_a_week() {
        let (mut doc, _) = with_tombstones();
        let mut scan = scanned(&mut doc);
        let attempts = (1..=14)
            .filter(|day| scan.begin(&mut doc, START_MS + day * DAY_MS, false, &Settings::BROWSER));
        assert_eq!(attempts.collect::<Vec<_>>(), [7, 14]);
    }

    #[test]
    fn collection_is_safe_only_without_peers_or_after_a_relay_acknowledged_everything() {
        let (doc, _) = with_tombstones();
        assert!(is_safe(Peers::None, doc.version()));
        assert!(is_safe(Peers::Relay(doc.version()), doc.version()));
        assert!(!is_safe(Peers::Relay(&VersionVector::new()), doc.version()));
        assert!(!is_safe(Peers::Custom, doc.version()));
    }
}
