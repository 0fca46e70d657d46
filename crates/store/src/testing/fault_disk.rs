//! A simulated disk that records every operation. Any prefix of the trace can be turned into an image that a power
//! loss could leave.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use driftwood_crdt::VersionVector;
use driftwood_sync::DocumentName;

/// The unit that a disk writes atomically.
const SECTOR: usize = 512;

/// The state that has been acknowledged to clients, and must survive a power loss.
#[derive(Debug, Clone, Default)]
pub(crate) struct Acknowledged {
    pub(crate) versions: BTreeMap<DocumentName, VersionVector>,
    pub(crate) owners: usize,
    /// The purged documents, each with the replica ID that wrote it before the purge.
    pub(crate) gone: Vec<(DocumentName, driftwood_crdt::ReplicaId)>,
}

/// The entries of the log's index. The simulation treats each index update as one atomic write.
pub(crate) type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone)]
pub(crate) enum Op {
    Create(String, usize),
    Remove(String),
    Rename(String, String),
    SyncNames,
    Write(usize, u64, Arc<[u8]>),
    Truncate(usize, u64),
    Sync(usize),
    Table(Arc<Entries>),
    Acknowledged(Acknowledged),
}

/// In-memory files, and the trace of the operations on them.
#[derive(Clone, Default)]
pub(crate) struct FaultDisk(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    names: BTreeMap<String, usize>,
    files: Vec<Vec<u8>>,
    table: Option<Arc<Entries>>,
    trace: Vec<Op>,
    full: bool,
    crowded: bool,
}

impl FaultDisk {
    /// Simulates a full disk, or one that has space again.
    pub(crate) fn set_full(&self, full: bool) {
        self.inner().full = full;
    }

    /// Simulates running out of file descriptors, or recovering from it.
    #[cfg(unix)]
    pub(crate) fn exhaust_descriptors(&self, crowded: bool) {
        self.inner().crowded = crowded;
    }

    /// Fails while file descriptors are exhausted.
    pub(crate) fn check_descriptors(&self) -> std::io::Result<()> {
        if self.inner().crowded {
            // EMFILE
            return Err(std::io::Error::from_raw_os_error(24));
        }
        Ok(())
    }

    pub(crate) fn available_bytes(&self) -> u64 {
        if self.inner().full { 0 } else { 1 << 40 }
    }

    /// Creates a disk from the image that a power loss left.
    pub(crate) fn of(image: Image) -> Self {
        let mut inner = Inner {
            table: image.table,
            ..Inner::default()
        };
        for (name, content) in image.files {
            inner.names.insert(name, inner.files.len());
            inner.files.push(content);
        }
        Self(Arc::new(Mutex::new(inner)))
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().expect("not poisoned")
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.inner().names.keys().cloned().collect()
    }

    pub(crate) fn create(&self, name: &str) -> usize {
        let mut inner = self.inner();
        let file = inner.files.len();
        inner.files.push(Vec::new());
        inner.names.insert(name.to_owned(), file);
        inner.trace.push(Op::Create(name.to_owned(), file));
        file
    }

    pub(crate) fn find(&self, name: &str) -> Option<usize> {
        self.inner().names.get(name).copied()
    }

    pub(crate) fn remove(&self, name: &str) {
        let mut inner = self.inner();
        inner.names.remove(name);
        inner.trace.push(Op::Remove(name.to_owned()));
    }

    pub(crate) fn rename(&self, from: &str, to: &str) {
        let mut inner = self.inner();
        let op = Op::Rename(from.to_owned(), to.to_owned());
        rename(&mut inner.names, &op);
        inner.trace.push(op);
    }

    pub(crate) fn length(&self, file: usize) -> u64 {
        self.inner().files[file].len() as u64
    }

    pub(crate) fn read(&self, file: usize, bytes: &mut [u8], at: u64) -> usize {
        let inner = self.inner();
        let content = inner.files[file].get(at as usize..).unwrap_or_default();
        let length = content.len().min(bytes.len());
        bytes[..length].copy_from_slice(&content[..length]);
        length
    }

    /// Applies an operation and adds it to the trace.
    pub(crate) fn act(&self, op: Op) {
        let mut inner = self.inner();
        match &op {
            Op::Write(file, at, bytes) => write(&mut inner.files[*file], *at, bytes),
            Op::Truncate(file, length) => inner.files[*file].resize(*length as usize, 0),
            Op::Table(entries) => inner.table = Some(Arc::clone(entries)),
            _ => {}
        }
        inner.trace.push(op);
    }

    pub(crate) fn table(&self) -> Option<Arc<Entries>> {
        self.inner().table.clone()
    }

    pub(crate) fn trace(&self) -> Vec<Op> {
        self.inner().trace.clone()
    }
}

fn write(content: &mut Vec<u8>, at: u64, bytes: &[u8]) {
    let at = at as usize;
    if content.len() < at + bytes.len() {
        content.resize(at + bytes.len(), 0);
    }
    content[at..at + bytes.len()].copy_from_slice(bytes);
}

/// A disk after a power cut.
#[derive(Clone, Default)]
pub(crate) struct Image {
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    pub(crate) table: Option<Arc<Entries>>,
}

/// What a power loss does to unsynced writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    /// All unsynced writes are lost.
    All,
    /// All unsynced writes survive.
    None,
    /// A random subset of the unsynced writes survives, regardless of their order.
    Writes,
    /// Random sectors survive. The others keep their old content, or are zero if the file grew.
    Sectors,
    /// Random sectors of the unsynced writes survive. The others keep their old content, or hold random bytes if the
    /// file grew.
    Garbage,
}

pub(crate) const LOSSES: [Loss; 5] = [
    Loss::All,
    Loss::None,
    Loss::Writes,
    Loss::Sectors,
    Loss::Garbage,
];

/// Marsaglia's xorshift.
pub(crate) struct Rng(pub(crate) u64);

impl Rng {
    pub(crate) fn roll(&mut self, below: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 8) % below
    }
}

/// Replays a trace, and tracks which operations are durable.
#[derive(Default)]
pub(crate) struct DurableState {
    files: Vec<File>,
    names: BTreeMap<String, usize>,
    pending_names: Vec<Op>,
    tables: Vec<Arc<Entries>>,
    pub(crate) promise: Acknowledged,
}

#[derive(Default)]
struct File {
    durable: Vec<u8>,
    pending: Vec<Op>,
}

impl DurableState {
    /// Starts from an image, all of which is durable.
    pub(crate) fn of(image: Image, promise: Acknowledged) -> Self {
        let mut platter = Self {
            promise,
            tables: image.table.into_iter().collect(),
            ..Self::default()
        };
        for (name, durable) in image.files {
            platter.names.insert(name, platter.files.len());
            platter.files.push(File {
                durable,
                pending: Vec::new(),
            });
        }
        platter
    }

    pub(crate) fn follow(&mut self, op: &Op) {
        match op {
            Op::Create(_, file) => {
                assert_eq!(*file, self.files.len());
                self.files.push(File::default());
                self.pending_names.push(op.clone());
            }
            Op::Remove(_) | Op::Rename(..) => self.pending_names.push(op.clone()),
            Op::SyncNames => {
                for op in std::mem::take(&mut self.pending_names) {
                    rename(&mut self.names, &op);
                }
            }
            Op::Write(file, ..) | Op::Truncate(file, _) => {
                self.files[*file].pending.push(op.clone());
            }
            Op::Sync(file) => {
                let file = &mut self.files[*file];
                for op in std::mem::take(&mut file.pending) {
                    change(&mut file.durable, &op);
                }
            }
            Op::Table(entries) => self.tables.push(Arc::clone(entries)),
            Op::Acknowledged(promise) => self.promise = promise.clone(),
        }
    }

    /// Generates an image that a power loss at this point could leave.
    pub(crate) fn image(&self, loss: Loss, rng: &mut Rng) -> Image {
        let keeps = |rng: &mut Rng| match loss {
            Loss::All => false,
            Loss::None => true,
            _ => rng.roll(2) == 0,
        };
        let mut names = self.names.clone();
        for op in &self.pending_names {
            if keeps(rng) {
                rename(&mut names, op);
            }
        }
        let mut files = BTreeMap::new();
        for (name, file) in names {
            let file = &self.files[file];
            let mut content = file.durable.clone();
            for op in &file.pending {
                match op {
                    Op::Write(_, at, bytes) if matches!(loss, Loss::Sectors | Loss::Garbage) => {
                        tear(&mut content, *at as usize, bytes, loss, rng);
                    }
                    op if keeps(rng) => change(&mut content, op),
                    _ => {}
                }
            }
            files.insert(name, content);
        }
        // After the power loss, the index is at its newest state, at an older state, or missing.
        let table = match rng.roll(4) {
            0 => None,
            1 if !self.tables.is_empty() => {
                let at = rng.roll(self.tables.len() as u64) as usize;
                Some(Arc::clone(&self.tables[at]))
            }
            _ => self.tables.last().cloned(),
        };
        Image { files, table }
    }
}

fn rename(names: &mut BTreeMap<String, usize>, op: &Op) {
    match op {
        Op::Create(name, file) => drop(names.insert(name.clone(), *file)),
        Op::Remove(name) => drop(names.remove(name)),
        Op::Rename(from, to) => {
            if let Some(file) = names.remove(from) {
                names.insert(to.clone(), file);
            }
        }
        _ => unreachable!("not a directory operation"),
    }
}

fn change(content: &mut Vec<u8>, op: &Op) {
    match op {
        Op::Write(_, at, bytes) => write(content, *at, bytes),
        Op::Truncate(_, length) => content.resize(*length as usize, 0),
        _ => unreachable!("not a write or truncation"),
    }
}

/// Simulates a torn write: only random sectors of `bytes` reach the file.
fn tear(content: &mut Vec<u8>, at: usize, bytes: &[u8], loss: Loss, rng: &mut Rng) {
    let old = content.len();
    let end = at + bytes.len();
    // The file's new length may be only partly persisted.
    if end > old && rng.roll(3) == 0 {
        content.resize(old.max(at + rng.roll(bytes.len() as u64 + 1) as usize), 0);
    } else {
        content.resize(old.max(end), 0);
    }
    if loss == Loss::Garbage {
        for byte in &mut content[old..] {
            *byte = rng.roll(256) as u8;
        }
    }
    let mut from = at;
    while from < end.min(content.len()) {
        let to = (from / SECTOR + 1) * SECTOR;
        let to = to.min(end).min(content.len());
        if rng.roll(2) == 0 {
            content[from..to].copy_from_slice(&bytes[from - at..to - at]);
        }
        from = to;
    }
}
