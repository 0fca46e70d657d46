//! The index's table in sled.
//!
//! sled takes about 150 bytes for each key and never shrinks its file. The table therefore stores each write as compressed
//! batches, and asks for a rewrite once it has grown. Layout 2 has these keys:
//!
//! ```text
//! 4 ‖ sequence number (8)   lz4(n × (bytes key ‖ bytes value)); later entries replace earlier ones
//! 5                         the size on disk after the last rewrite (8)
//! ```
//!
//! Layout 1 has one key for each entry, which starts with a byte below 4. It is still read, and the next write replaces it.
//! A release that knows only layout 1 finds no metadata in layout 2, and rebuilds the index from the log.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use driftwood_crdt::codec::{Reader, Writer};

use super::index::Table;
use crate::base::files::open_to_sync;

/// How long to wait for sled to release its file lock.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause between attempts to take sled's file lock.
const UNLOCK_POLL_INTERVAL: Duration = Duration::from_millis(5);

const BATCH: u8 = 4;
const FRESH_BYTES: u8 = 5;

/// A batch takes no further entry once it has this size, before compression.
const BATCH_BYTES: usize = 1 << 20;

/// LZ4 cannot expand its input by more than this factor.
const EXPANSION_MAX: usize = 256;

/// The table may grow by half of its size after a rewrite, and by this much. sled's file grows in steps of 512 KiB.
const SLACK_BYTES: u64 = 640 << 10;

type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

/// A table in sled.
pub(super) struct SledTable {
    path: PathBuf,
    engine: Option<Engine>,
    /// The sequence number of the next batch.
    next_batch: u64,
    /// The size on disk after the last rewrite; `None` in layout 1.
    fresh_bytes: Option<u64>,
}

struct Engine {
    db: sled::Db,
    /// A separate handle for fsync. On Linux, sled's `flush` starts the writeback but does not sync the file.
    file: File,
}

impl SledTable {
    pub(super) fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            engine: None,
            next_batch: 0,
            fresh_bytes: None,
        }
    }

    fn open(&mut self) -> Result<&Engine, String> {
        if self.engine.is_none() {
            let db = self.open_engine()?;
            let file = open_to_sync(&self.path.join("db")).map_err(|error| error.to_string())?;
            self.engine = Some(Engine { db, file });
        }
        Ok(self.engine.as_ref().expect("the database was just opened"))
    }

    /// Opens sled, retrying while its files are locked. A database that was just closed releases them on background
    /// threads.
    fn open_engine(&self) -> Result<sled::Db, String> {
        let begun = Instant::now();
        loop {
            // sled asserts on the contents of its files, so corruption can cause a panic.
            let open = std::panic::AssertUnwindSafe(|| {
                sled::Config::new()
                    .path(&self.path)
                    .cache_capacity(8 << 20)
                    .flush_every_ms(None)
                    .open()
            });
            let opened = std::panic::catch_unwind(open);
            match opened.map_err(|_panic| "it panicked".to_owned())? {
                Err(sled::Error::Io(error)) if begun.elapsed() < UNLOCK_TIMEOUT => {
                    tracing::debug!(%error, "the index is still locked");
                    std::thread::sleep(UNLOCK_POLL_INTERVAL);
                }
                opened => return opened.map_err(|error| error.to_string()),
            }
        }
    }

    /// Deletes the index, so that the next use creates an empty one.
    fn clear(&mut self) {
        *self = Self::new(&self.path);
        let _ = fs::remove_dir_all(&self.path);
    }

    fn read_entries(&mut self) -> Result<Entries, String> {
        let (db, mut entries) = (self.open()?.db.clone(), Entries::new());
        for pair in db.iter() {
            let (key, value) = pair.map_err(|error| error.to_string())?;
            match &*key {
                [BATCH, sequence @ ..] => {
                    self.next_batch = number(sequence)?.saturating_add(1);
                    unpack(&value, &mut entries).ok_or("a batch is damaged")?;
                }
                [FRESH_BYTES] => self.fresh_bytes = Some(number(&value)?),
                _ => drop(entries.insert(key.to_vec(), value.to_vec())),
            }
        }
        Ok(entries)
    }

    fn write_entries(&mut self, entries: &[(Vec<u8>, Vec<u8>)]) -> Result<(), sled::Error> {
        let engine = self.engine.as_ref().expect("the caller has opened it");
        for batch in pack(entries) {
            let key = [&[BATCH][..], &self.next_batch.to_be_bytes()].concat();
            engine.db.insert(key, batch)?;
            self.next_batch += 1;
        }
        engine.db.flush()?;
        if self.fresh_bytes.is_none() {
            let bytes = engine.db.size_on_disk()?;
            engine.db.insert([FRESH_BYTES], &bytes.to_be_bytes())?;
            engine.db.flush()?;
            self.fresh_bytes = Some(bytes);
        }
        self.sync_blobs()?;
        Ok(engine.file.sync_all()?)
    }

    /// Syncs the files in which sled keeps large values, because sled does not.
    fn sync_blobs(&self) -> io::Result<()> {
        for blob in fs::read_dir(self.path.join("blobs"))? {
            match open_to_sync(&blob?.path()) {
                // sled deletes obsolete blobs in the background.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                file => file?.sync_all()?,
            }
        }
        Ok(())
    }
}

impl Table for SledTable {
    fn read(&mut self) -> Option<Entries> {
        let read = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| self.read_entries()));
        let read = read.unwrap_or_else(|_panic| Err("it panicked".to_owned()));
        if let Err(reason) = &read {
            tracing::warn!(reason, "cannot read the index; rebuilding it");
            self.clear();
        }
        read.ok()
    }

    fn write(&mut self, entries: Vec<(Vec<u8>, Vec<u8>)>, alone: bool) -> Result<(), String> {
        if alone {
            self.clear();
        }
        self.open()?;
        self.write_entries(&entries)
            .map_err(|error| error.to_string())
    }

    fn needs_rewrite(&self) -> bool {
        let bytes = self.engine.as_ref().map(|it| it.db.size_on_disk());
        let bytes = bytes.and_then(Result::ok).unwrap_or(0);
        self.fresh_bytes
            .is_none_or(|fresh| bytes.saturating_sub(fresh) > fresh / 2 + SLACK_BYTES)
    }
}

fn number(bytes: &[u8]) -> Result<u64, &'static str> {
    let bytes = bytes.try_into().map_err(|_| "a number is damaged")?;
    Ok(u64::from_be_bytes(bytes))
}

/// Encodes entries as batches.
fn pack(entries: &[(Vec<u8>, Vec<u8>)]) -> impl Iterator<Item = Vec<u8>> + '_ {
    let mut entries = entries.iter().peekable();
    std::iter::from_fn(move || {
        entries.peek()?;
        let (mut out, mut bytes) = (Writer::new(), 0);
        while let Some((key, value)) = entries.next_if(|_| bytes < BATCH_BYTES) {
            out.bytes(key);
            out.bytes(value);
            bytes += key.len() + value.len();
        }
        Some(lz4_flex::block::compress_prepend_size(&out.into_vec()))
    })
}

/// Adds the entries of a batch. Returns `None` if it is damaged.
fn unpack(batch: &[u8], entries: &mut Entries) -> Option<()> {
    let (length, packed) = lz4_flex::block::uncompressed_size(batch).ok()?;
    let length = Some(length).filter(|it| it / EXPANSION_MAX <= packed.len())?;
    let bytes = lz4_flex::block::decompress(packed, length).ok()?;
    let mut input = Reader::new(&bytes);
    while input.remaining() > 0 {
        entries.insert(input.bytes().ok()?.to_vec(), input.bytes().ok()?.to_vec());
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::super::index::head_key;
    use super::*;

    fn heads(round: u8, numbers: std::ops::Range<u32>) -> Vec<(Vec<u8>, Vec<u8>)> {
        let value = |number| format!("team/note-{number} in round {round}").into_bytes();
        numbers.map(|it| (head_key(it), value(it))).collect()
    }

    #[test]
    fn a_table_in_layout_1_is_read_and_then_replaced() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let (mut table, entries) = (SledTable::new(folder.path()), heads(0, 0..100));
        let db = &table.open().map_err(anyhow::Error::msg)?.db;
        for (key, value) in entries.clone() {
            db.insert(key, value)?;
        }
        assert_eq!(table.read(), Some(Entries::from_iter(entries.clone())));
        assert!(table.needs_rewrite());

        assert_eq!(table.write(entries.clone(), true), Ok(()));
        table = SledTable::new(folder.path());
        assert_eq!(table.read(), Some(Entries::from_iter(entries)));
        assert!(!table.needs_rewrite());
        Ok(())
    }

    #[test]
    fn a_table_stays_small_through_many_reopenings() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let (mut expected, mut rewrites) = (Entries::new(), 0);
        for round in 0..16 {
            let mut table = SledTable::new(folder.path());
            assert_eq!(table.read().as_ref(), Some(&expected));
            let mut entries = heads(round, 0..5_000);
            expected.extend(entries.clone());
            let alone = table.needs_rewrite();
            if alone {
                (entries, rewrites) = (Vec::from_iter(expected.clone()), rewrites + 1);
            }
            assert_eq!(table.write(entries, alone), Ok(()));
            let engine = table.open().map_err(anyhow::Error::msg)?;
            let bytes = engine.db.size_on_disk()?;
            assert!(bytes < 2 << 20, "{bytes} bytes in round {round}");
        }
        assert!(rewrites <= 8, "{rewrites} rewrites");
        Ok(())
    }

    #[test]
    fn entries_are_split_into_batches_and_a_truncated_batch_is_refused() {
        let entries = [0, 1, 2, 3, 4].map(|it| (head_key(it), vec![1; BATCH_BYTES / 2]));
        let (batches, mut read) = (pack(&entries).collect::<Vec<_>>(), Entries::new());
        assert_eq!(batches.len(), 3);
        for batch in &batches {
            assert_eq!(unpack(&batch[..batch.len() / 2], &mut read), None);
            assert_eq!(unpack(batch, &mut read), Some(()));
        }
        assert_eq!(read, Entries::from_iter(entries));
    }

    #[test]
    fn index_reopens_immediately_after_closing() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let path = folder.path().join("index");
        for round in 0..300_u32 {
            let mut table = SledTable::new(&path);
            let entries = table.read().expect("the lock is released");
            assert_eq!(entries.len(), round as usize);
            let entry = (head_key(round), vec![7; 100]);
            table.write(vec![entry], false).expect("written");
        }
    }
}
