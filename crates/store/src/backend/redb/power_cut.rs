//! Tests the redb backend under power loss.

use std::io;

use redb::{BackendError, Builder, StorageBackend};

use super::*;
use crate::testing::fault_disk::{FaultDisk, Op};
use crate::testing::power_cut::cut_at_every_moment;

struct FakeFile(FaultDisk, usize);

impl std::fmt::Debug for FakeFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("FakeFile")
    }
}

impl StorageBackend for FakeFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.length(self.1))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        if self.0.read(self.1, out, offset) < out.len() {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.0.act(Op::Truncate(self.1, len));
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.0.act(Op::Sync(self.1));
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.0.act(Op::Write(self.1, offset, data.into()));
        Ok(())
    }
}

fn tables(world: &FaultDisk, file: usize) -> Tables {
    let mut builder = Builder::new();
    builder.set_cache_size(1 << 20);
    let database = builder.create_with_backend(FakeFile(world.clone(), file));
    Tables::of(database.expect("redb opens after any power loss")).expect("the database opens")
}

/// Creates the database under a temporary name and renames it, as [`Tables::open`] does.
fn open(world: &FaultDisk) -> Box<dyn Store> {
    let file = world.find(FILE).unwrap_or_else(|| {
        let file = world.create("new");
        drop(tables(world, file));
        world.act(Op::Sync(file));
        world.rename("new", FILE);
        world.act(Op::SyncNames);
        file
    });
    Box::new(RedbStore::on(tables(world, file), None, None).expect("the database opens"))
}

#[test]
fn acknowledged_writes_survive_a_power_cut_at_any_moment() {
    let images = cut_at_every_moment(open, 60, 10);
    assert!(images > 200, "{images} images");
}
