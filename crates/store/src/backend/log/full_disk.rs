//! The writes that free space on a full disk. See [`crate::base::space`].

use driftwood_crdt::VersionVector;
use driftwood_sync::DocumentName;

use super::segments::Segment;
use super::{LogStore, RECORD_BYTES_MORE, lock};
use crate::base::error::StoreError;
use crate::base::space::{self, BALLAST, FREEING_SHARE};

/// On a full disk, a segment is compacted once its size divided by this number is obsolete, or `Thresholds::slack` bytes are.
const OBSOLETE_SHARE: u64 = 8;

impl LogStore {
    /// Checks that there is space for a delta. A discard may use the reserve.
    pub(super) fn reserve_for_delta(
        &self,
        document: &DocumentName,
        bytes: usize,
        to: &VersionVector,
    ) -> Result<(), StoreError> {
        let is_discard = || {
            let entry = self.entry(document).filter(|it| it.is_intact());
            entry.is_some_and(|entry| {
                let head = &lock(&entry.state).head;
                space::is_discard((&head.version, head.state_bytes + head.bytes), to, bytes)
            })
        };
        match self.reserve_space(bytes + RECORD_BYTES_MORE, self.free_bytes_min) {
            Err(StoreError::Full) if is_discard() => self.reserve_to_free(bytes),
            reserved => reserved,
        }
    }

    /// Checks that there is space for a record that leads to more free space. Deletes the ballast if necessary.
    pub(super) fn reserve_to_free(&self, bytes: usize) -> Result<(), StoreError> {
        let floor = self.free_bytes_min / FREEING_SHARE;
        let reserve = || self.reserve_space(bytes + RECORD_BYTES_MORE, floor);
        let disk = self.log.disk();
        match reserve() {
            Err(StoreError::Full) if disk.names()?.iter().any(|it| it == BALLAST) => {
                tracing::warn!(
                    "the disk is full; deleting the ballast to make room for a discard or a purge"
                );
                let _may_be_gone = disk.remove(BALLAST);
                reserve()
            }
            reserved => reserved,
        }
    }

    /// Compacts segments while the disk has less than twice the reserve free, as far as there is room for the copies. The caller
    /// holds the maintenance lock.
    pub(super) fn reclaim(&self) -> Result<(), StoreError> {
        let is_wasteful =
            |it: &Segment| it.bytes - it.live > self.sizes.slack.min(it.bytes / OBSOLETE_SHARE);
        let mut stuck = Vec::new();
        loop {
            let available = self.log.disk().available_bytes()?;
            if available >= self.free_bytes_min.saturating_mul(2) {
                return Ok(());
            }
            // A document is copied whole, which makes its records in other segments obsolete, so each round looks again.
            let (_, segments) = self.log.extent();
            let wasteful = segments.iter().filter(|(start, it)| {
                is_wasteful(it) && it.live <= available && !stuck.contains(*start)
            });
            let Some((&start, _)) = wasteful.min_by_key(|(_, it)| it.live) else {
                return Ok(());
            };
            let compact = || {
                if segments.keys().next_back() == Some(&start) {
                    self.reserve_to_free(0)?;
                    self.log.force_rotation()?;
                }
                self.relocate_live_records(start)
            };
            match compact() {
                Ok(true) => self.log.remove(start)?,
                Ok(false) | Err(StoreError::Full) => stuck.push(start),
                Err(error) => return Err(error),
            }
        }
    }
}
