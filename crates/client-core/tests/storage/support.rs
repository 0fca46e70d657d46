//! Connections to rows in memory, and generated records.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use driftwood_client_core::Acks;
use driftwood_client_core::driver::Tasks;
use driftwood_client_core::storage::backend::{
    self, Backend, Environment, Error, FULL, Fetched, Key, LockResult, Pending, Transaction, Write,
};
use driftwood_client_core::storage::changes::Changes;
use driftwood_client_core::storage::copy::StoredCopy;
use driftwood_client_core::storage::database::Database;
use driftwood_client_core::storage::layout::CopyId;
use driftwood_client_core::storage::memory::Memory;
use driftwood_crdt::VersionVector;
use driftwood_sync::DocumentName;

#[derive(Default)]
pub(crate) struct Host {
    tasks: Tasks,
    state: Cell<u64>,
}

impl Environment for Host {
    fn spawn(&self, task: Pending<()>) {
        self.tasks.spawn(task);
    }

    /// `SplitMix64`.
    fn random(&self) -> u64 {
        self.state
            .update(|it| it.wrapping_add(0x9e37_79b9_7f4a_7c15));
        let mix = |it: u64, shift: u32, factor: u64| (it ^ it >> shift).wrapping_mul(factor);
        let mixed = mix(self.state.get(), 30, 0xbf58_476d_1ce4_e5b9);
        mix(mix(mixed, 27, 0x94d0_49bb_1331_11eb), 31, 1)
    }
}

#[derive(Clone, Default)]
pub(crate) struct Disk {
    pub(crate) memory: Rc<RefCell<Memory>>,
    /// While this is set, a transaction can only delete.
    pub(crate) is_full: Rc<Cell<bool>>,
    host: Rc<Host>,
}

impl Backend for Disk {
    fn transact(&self, transaction: Transaction) -> Pending<backend::Result<Fetched>> {
        let prepared = self.memory.borrow().prepare(transaction);
        Box::pin(std::future::ready(prepared.and_then(|(writes, ranges)| {
            if self.is_full.get() && !writes.iter().all(|it| matches!(it, Write::Delete(_))) {
                return Err(Error::new(FULL, "the disk is full"));
            }
            let mut memory = self.memory.borrow_mut();
            memory.apply(writes);
            Ok(memory.read(ranges))
        })))
    }

    fn try_lock(&self, name: &str) -> Pending<LockResult> {
        self.memory.try_lock(name)
    }
}

impl Disk {
    pub(crate) fn with_seed(seed: u64) -> Self {
        let disk = Self::default();
        disk.host.state.set(seed << 32);
        disk
    }

    pub(crate) fn below(&self, limit: usize) -> usize {
        (self.host.random() % limit as u64) as usize
    }

    pub(crate) fn connect(&self) -> Rc<Database> {
        Database::new(Box::new(self.clone()), self.host.clone())
    }

    /// Runs an operation, and then the folds that it has started.
    pub(crate) fn run<T>(&self, operation: impl Future<Output = T>) -> T {
        let Poll::Ready(result) = pin!(operation).poll(&mut Context::from_waker(Waker::noop()))
        else {
            panic!("rows in memory answer at once");
        };
        while self.host.tasks.has_due() {
            self.host.tasks.run();
        }
        result
    }

    pub(crate) fn write(&self, database: &Database, changes: &Changes) {
        self.run(database.write(changes, None, Duration::ZERO))
            .unwrap();
    }

    pub(crate) fn read(&self, database: &Database, id: &CopyId) -> StoredCopy {
        self.run(database.read(|view| StoredCopy::read(view, id)))
            .unwrap()
    }

    pub(crate) fn keys(&self, section: &str) -> Vec<Key> {
        let rows = &self.memory.borrow().rows;
        rows.keys()
            .filter(|it| it.text(0) == section)
            .cloned()
            .collect()
    }

    /// Returns whether any row has this text, also in compressed form.
    pub(crate) fn holds(&self, text: &str) -> bool {
        self.memory.borrow().rows.values().any(|value| {
            let row = value.bytes();
            let inflated =
                miniz_oxide::inflate::decompress_to_vec(row.get(7..).unwrap_or_default());
            let data = inflated.ok().filter(|_| row.get(6) == Some(&1));
            String::from_utf8_lossy(data.as_deref().unwrap_or(&row)).contains(text)
        })
    }
}

pub(crate) fn copy_id(owner: Option<&str>, number: usize) -> CopyId {
    CopyId::new(
        owner,
        &DocumentName::new(&format!("notes/{number}")).unwrap(),
    )
}

/// Adds a record that repeats its key, so that a search finds it.
pub(crate) fn put(changes: &mut Changes, id: &CopyId, key: &str, size: usize) -> Vec<u8> {
    let bytes = format!("<{key}>")
        .repeat(size / (key.len() + 2) + 1)
        .into_bytes();
    let copy = changes.copy(id);
    copy.put_record(key, &bytes, &VersionVector::new());
    copy.set_metadata(&Acks::default(), 7);
    bytes
}
