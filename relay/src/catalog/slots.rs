//! A file of records that are overwritten in place, so that it never holds outdated content and needs no compaction.
//!
//! ```text
//! file = slot*
//! slot = log2 of the slot's size (1) ‖ length of the record (2) ‖ crc32 of the record (4) ‖ record ‖ zeros
//! ```
//!
//! A free slot has an empty record. A power cut can tear a slot, which its checksum reveals.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Cursor, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use driftwood_store::files::create_private;
use driftwood_store::{StoreOptions, sync_folder};

const FILE: &str = "catalog";
const PREFIX_BYTES: usize = 7;
const CLASSES: std::ops::RangeInclusive<u8> = 6..=13;

trait Stream: Read + Write + Seek {}
impl<T: Read + Write + Seek> Stream for T {}

/// The bytes of a catalog without a data folder.
#[derive(Clone, Default)]
pub(crate) struct MemoryFile(Arc<Mutex<Vec<u8>>>);

impl MemoryFile {
    pub(super) fn with<T>(&self, call: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        call(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn fork(&self) -> Self {
        Self(Arc::new(Mutex::new(self.bytes())))
    }

    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn bytes(&self) -> Vec<u8> {
        self.with(|it| it.clone())
    }
}

pub(crate) enum Medium {
    Folder { folder: PathBuf, file: File },
    Memory { file: MemoryFile, bytes_max: u64 },
}

impl Medium {
    /// The fields may take 1/64 of `--memory`.
    pub(crate) fn in_memory(file: MemoryFile, memory: u64) -> Self {
        let bytes_max = memory / 64;
        Self::Memory { file, bytes_max }
    }

    pub(crate) fn in_folder(folder: &Path) -> io::Result<Self> {
        let path = folder.join(FILE);
        if !Self::exists(folder) {
            create_private(&path)?;
            sync_folder(folder)?;
        }
        let file = File::options().read(true).write(true).open(path)?;
        let folder = folder.to_owned();
        Ok(Self::Folder { folder, file })
    }

    pub(crate) fn exists(folder: &Path) -> bool {
        folder.join(FILE).exists()
    }

    /// Deletes the catalog of a folder.
    pub(crate) fn remove(folder: &Path) -> io::Result<()> {
        match std::fs::remove_file(folder.join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    fn at<T>(
        &mut self,
        offset: u64,
        call: impl FnOnce(&mut dyn Stream) -> io::Result<T>,
    ) -> io::Result<T> {
        let call = |stream: &mut dyn Stream| {
            stream.seek(SeekFrom::Start(offset))?;
            call(stream)
        };
        match self {
            Self::Folder { file, .. } => call(file),
            Self::Memory { file, .. } => file.with(|it| call(&mut Cursor::new(it))),
        }
    }

    fn truncate(&mut self, len: u64) -> io::Result<()> {
        match self {
            Self::Folder { file, .. } => return file.set_len(len),
            Self::Memory { file, .. } => file.with(|it| it.truncate(len as usize)),
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Slot {
    offset: u64,
    class: u8,
}

impl Slot {
    pub(super) fn fits(self, record: &[u8]) -> bool {
        PREFIX_BYTES + record.len() <= 1 << self.class
    }
}

pub(super) struct Slots {
    medium: Medium,
    len: u64,
    /// The offsets of the free slots of each size.
    free: BTreeMap<u8, Vec<u64>>,
    is_synced: bool,
}

fn damaged() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "a row is damaged")
}

/// Reads a slot into `buffer`, and returns its size class and its record. Returns `None` at the end of the file.
fn read_slot<'a>(
    input: &mut (impl Read + ?Sized),
    buffer: &'a mut Vec<u8>,
) -> io::Result<Option<(u8, &'a [u8])>> {
    let mut class = 0;
    if input.read(std::slice::from_mut(&mut class))? == 0 {
        return Ok(None);
    }
    if !CLASSES.contains(&class) {
        return Err(damaged());
    }
    buffer.resize((1 << class) - 1, 0);
    input.read_exact(buffer)?;
    let (&[low, high, checksum @ ..], rest) =
        buffer.split_first_chunk::<6>().ok_or_else(damaged)?;
    let split = rest.split_at_checked(u16::from_le_bytes([low, high]).into());
    let (record, padding) = split.ok_or_else(damaged)?;
    let is_intact = crc32fast::hash(record) == u32::from_le_bytes(checksum)
        && padding.iter().all(|&it| it == 0);
    is_intact
        .then_some(Some((class, record)))
        .ok_or_else(damaged)
}

impl Slots {
    pub(super) fn new(medium: Medium) -> Self {
        Self {
            medium,
            len: 0,
            free: BTreeMap::new(),
            // A killed process may have left writes that are not durable yet.
            is_synced: false,
        }
    }

    /// Passes each record to `visit`. Returns `false` if the file is damaged, or as soon as `visit` returns `None`.
    pub(super) fn load(
        &mut self,
        mut visit: impl FnMut(Slot, &[u8]) -> Option<()>,
    ) -> io::Result<bool> {
        let loaded = self.medium.at(0, |stream| {
            let (mut input, mut buffer) = (BufReader::with_capacity(64 << 10, stream), Vec::new());
            while let Some((class, record)) = read_slot(&mut input, &mut buffer)? {
                let offset = self.len;
                if record.is_empty() {
                    self.free.entry(class).or_default().push(offset);
                } else {
                    visit(Slot { offset, class }, record).ok_or_else(damaged)?;
                }
                self.len += 1 << class;
            }
            Ok(())
        });
        match loaded.as_ref().map_err(io::Error::kind) {
            Err(ErrorKind::InvalidData | ErrorKind::UnexpectedEof) => Ok(false),
            _ => loaded.map(|()| true),
        }
    }

    pub(super) fn clear(&mut self) -> io::Result<()> {
        (self.len, self.is_synced) = (0, false);
        self.free.clear();
        self.medium.truncate(0)
    }

    /// Whether the file may grow by more than it must. It leaves the store's reserve alone.
    pub(super) fn has_room(&self) -> bool {
        match &self.medium {
            Medium::Folder { folder, .. } => fs4::available_space(folder)
                .is_ok_and(|it| it > StoreOptions::default().free_bytes_min),
            Medium::Memory { bytes_max, .. } => self.len < *bytes_max,
        }
    }

    pub(super) fn read(&mut self, slot: Slot) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; 1 << slot.class];
        self.medium
            .at(slot.offset, |it| it.read_exact(&mut bytes))?;
        let mut buffer = Vec::new();
        let (_, record) = read_slot(&mut &bytes[..], &mut buffer)?.ok_or_else(damaged)?;
        Ok(record.to_vec())
    }

    /// Writes a record over the one in `old`. If it does not fit, it moves to another slot.
    pub(super) fn write(&mut self, old: Option<Slot>, record: &[u8]) -> io::Result<Slot> {
        if let Some(slot) = old.filter(|it| it.fits(record)) {
            return self.fill(slot, record).map(|()| slot);
        }
        let class = (PREFIX_BYTES + record.len()).next_power_of_two().ilog2() as u8;
        let class = class.max(*CLASSES.start());
        let free = self.free.get_mut(&class).and_then(Vec::pop);
        let offset = free.unwrap_or(self.len);
        let slot = Slot { offset, class };
        if let Err(error) = self.fill(slot, record) {
            self.medium.truncate(self.len)?;
            return Err(error);
        }
        self.len = self.len.max(offset + (1 << class));
        old.map_or(Ok(()), |it| self.release(it))?;
        Ok(slot)
    }

    pub(super) fn release(&mut self, slot: Slot) -> io::Result<()> {
        self.fill(slot, &[])?;
        self.free.entry(slot.class).or_default().push(slot.offset);
        Ok(())
    }

    fn fill(&mut self, slot: Slot, record: &[u8]) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(1 << slot.class);
        bytes.push(slot.class);
        bytes.extend((record.len() as u16).to_le_bytes());
        bytes.extend(crc32fast::hash(record).to_le_bytes());
        bytes.extend(record);
        bytes.resize(1 << slot.class, 0);
        self.is_synced = false;
        self.medium.at(slot.offset, |it| it.write_all(&bytes))
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        if let (Medium::Folder { file, .. }, false) = (&self.medium, self.is_synced) {
            file.sync_data()?;
        }
        self.is_synced = true;
        Ok(())
    }
}
