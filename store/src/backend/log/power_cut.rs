//! Tests the log under power loss, a full disk and exhausted file descriptors.

use std::io;
use std::sync::Arc;

use super::disk::DiskFile;
use super::*;
use crate::testing::fault_disk::{Entries, FaultDisk, Op};
use crate::testing::power_cut::cut_at_every_moment;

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

fn open(world: &FaultDisk) -> Box<dyn Store> {
    let table = Box::new(FakeTable(world.clone()));
    let store = LogStore::on(Box::new(world.clone()), table, THRESHOLDS, 0, None);
    Box::new(store.expect("the store opens after any power loss"))
}

#[test]
fn acknowledged_writes_survive_a_power_cut_at_any_moment() {
    let images = cut_at_every_moment(open, 420, 5);
    assert!(images > 1_000, "{images} images");
}

#[test]
fn append_returns_full_after_another_process_fills_the_disk() {
    let world = FaultDisk::default();
    let store = open(&world);
    let document = DocumentName::new("trip").expect("a valid name");
    let mut doc = driftwood_crdt::Doc::new(ReplicaId::new(1));
    let mut write = || {
        let mut edit = doc.edit(1);
        edit.text("body").insert(0, "x").expect("fits");
        let delta = edit.commit();
        store.append(&document, &delta.encode(), delta.to())
    };
    write().expect("the disk has space");
    store.flush().expect("the disk has space");
    world.fill();
    assert!(matches!(write(), Err(StoreError::Full)));
}

#[cfg(unix)]
#[test]
fn appends_succeed_when_file_descriptors_are_exhausted() {
    let world = FaultDisk::default();
    let store = open(&world);
    let document = DocumentName::new("trip").expect("a valid name");
    let mut doc = driftwood_crdt::Doc::new(ReplicaId::new(1));
    let mut write = |times: usize| {
        for _ in 0..times {
            let mut edit = doc.edit(1);
            edit.text("body").insert(0, "boots").expect("fits");
            let delta = edit.commit();
            let appended = store.append(&document, &delta.encode(), delta.to());
            appended.expect("the disk has space");
        }
        store.flush().expect("the disk has space");
    };
    write(100);
    let files = Disk::names(&world).expect("names").len();
    world.exhaust_descriptors(true);
    write(100);
    assert_eq!(Disk::names(&world).expect("names").len(), files);
    let nothing = VersionVector::new();
    let error = store
        .load_since(&document, &nothing)
        .expect_err("no file descriptors");
    assert!(
        error.is_out_of_descriptors() && !error.is_fatal(),
        "{error}"
    );
    world.exhaust_descriptors(false);
    write(100);
    assert!(Disk::names(&world).expect("names").len() > files);
    for store in [store, open(&world)] {
        let whole = store.load_since(&document, &nothing).expect("readable");
        assert_eq!(whole.len(), 300);
    }
}
