//! Runs the log on a [`FaultDisk`].

use std::io;
use std::sync::Arc;

use super::LogStore;
use super::disk::{Disk, DiskFile};
use super::index::Table;
use super::segments::Thresholds;
use crate::base::error::StoreError;
#[cfg(feature = "simulation")]
use crate::testing::fault_disk::{Acknowledged, DurableState, Image, LOSSES, Loss, Rng};
use crate::testing::fault_disk::{Entries, FaultDisk, Op};

/// Small enough that rotation, compaction, segment deletion and indexing happen every few records.
const THRESHOLDS: Thresholds = Thresholds {
    segment_min: 1_500,
    segment_max: 12_000,
    slack: 1_500,
    index_step: 3_000,
};

struct FakeFile(FaultDisk, usize);

impl Disk for FaultDisk {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.names())
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.check_descriptors()?;
        let file = self.find(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(Arc::new(FakeFile(self.clone(), file)))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.check_descriptors()?;
        let file = FaultDisk::create(self, name);
        Ok(Arc::new(FakeFile(self.clone(), file)))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        FaultDisk::remove(self, name);
        Ok(())
    }

    fn sync_names(&self) -> io::Result<()> {
        self.act(Op::SyncNames);
        Ok(())
    }

    fn available_bytes(&self) -> io::Result<u64> {
        Ok(self.available_bytes())
    }
}

impl DiskFile for FakeFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.0.length(self.1))
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        Ok(self.0.read(self.1, bytes, at))
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.0.act(Op::Write(self.1, at, bytes.into()));
        Ok(())
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.0.act(Op::Truncate(self.1, length));
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.0.act(Op::Sync(self.1));
        Ok(())
    }
}

struct FakeTable(FaultDisk);

impl Table for FakeTable {
    fn read(&mut self) -> Option<Entries> {
        self.0.table().map(|entries| (*entries).clone())
    }

    fn write(&mut self, entries: Vec<(Vec<u8>, Vec<u8>)>, alone: bool) -> Result<(), String> {
        let mut all = match self.0.table() {
            Some(all) if !alone => (*all).clone(),
            _ => Entries::new(),
        };
        all.extend(entries);
        self.0.act(Op::Table(Arc::new(all)));
        Ok(())
    }
}

pub(super) fn open(disk: &FaultDisk) -> Result<LogStore, StoreError> {
    let table = Box::new(FakeTable(disk.clone()));
    LogStore::on(Box::new(disk.clone()), table, THRESHOLDS, 0, None)
}

/// A disk in memory for a [`LogStore`], which can fill up and lose power.
#[cfg(feature = "simulation")]
#[derive(Default)]
pub struct SimulatedDisk {
    /// The content before the first operation of `disk`.
    initial: Image,
    disk: FaultDisk,
}

#[cfg(feature = "simulation")]
impl SimulatedDisk {
    /// Opens the store, with segments so small that rotation and compaction are frequent.
    ///
    /// # Errors
    /// If the log cannot be recovered.
    pub fn open(&self) -> Result<LogStore, StoreError> {
        open(&self.disk)
    }

    /// Sets whether the disk is full.
    pub fn set_full(&self, is_full: bool) {
        self.disk.set_full(is_full);
    }

    /// Returns the number of operations so far.
    pub fn operations(&self) -> usize {
        self.disk.trace().len()
    }

    /// Returns what a power loss after this many operations leaves. `seed` chooses the unsynced writes that survive.
    #[must_use]
    pub fn after_power_cut(&self, operations: usize, seed: u64) -> Self {
        let mut rng = Rng(seed | 1);
        let loss = LOSSES[rng.roll(LOSSES.len() as u64) as usize];
        self.image(operations, loss, &mut rng)
    }

    /// Returns a copy of the files.
    #[must_use]
    pub fn copy(&self) -> Self {
        self.image(usize::MAX, Loss::None, &mut Rng(1))
    }

    fn image(&self, operations: usize, loss: Loss, rng: &mut Rng) -> Self {
        let mut state = DurableState::of(self.initial.clone(), Acknowledged::default());
        for op in self.disk.trace().iter().take(operations) {
            state.follow(op);
        }
        let initial = state.image(loss, rng);
        let disk = FaultDisk::of(initial.clone());
        Self { initial, disk }
    }
}
