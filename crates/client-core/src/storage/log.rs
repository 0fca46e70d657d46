//! The commit log, as one connection has read it.
//!
//! A commit appends to the values of some keys. Tabs therefore write without reading, and the backend orders their commits. A fold
//! deletes all commits, and appends one that has the new [`Directory`] and the entries that it has not moved into buckets.
//!
//! ```text
//! commit    = 0x00 entries | 0x01 directory entries
//! directory = varint repair, varint removal, varint adoption, varint count, (varint ID, bytes first key, bytes last key)*
//! ```

use std::rc::Rc;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::ordered::BTreeMap;

use super::backend::{COMMITS, Key, Part, Range, Result, Row, Write};
use super::block::{self, Entry};
use super::record::{self, Kind, Unreadable};

pub(super) const BUCKETS: &str = "bucket";

/// A row with the entries of a range of keys. It never changes, and no two overlap.
#[derive(Clone)]
pub(super) struct Bucket {
    pub(super) id: u64,
    pub(super) first: Vec<u8>,
    pub(super) last: Vec<u8>,
}

impl Bucket {
    /// Describes a bucket, unless it has no entries.
    pub(super) fn of(id: u64, entries: &[Entry]) -> Option<Self> {
        let (first, last) = (entries.first()?.0.clone(), entries.last()?.0.clone());
        Some(Self { id, first, last })
    }

    pub(super) fn key(&self) -> Key {
        Key::new(&[BUCKETS]).with(Part::Number(self.id))
    }

    pub(super) fn decode(row: &[u8]) -> Result<Vec<Entry>, Unreadable> {
        let data = block::unpack(Kind::Bucket, row)?;
        block::read_entries(&mut Reader::new(&data)).ok_or(Unreadable::Damaged)
    }
}

/// Random numbers that change with rare events, so that a connection notices those without further reads.
#[derive(Clone, Copy, Default)]
pub(super) struct Stamps {
    /// Damaged rows were set aside.
    pub(super) repair: u64,
    /// The removal log has grown.
    pub(super) removal: u64,
    /// A guest copy has moved to a user.
    pub(super) adoption: u64,
}

#[derive(Clone, Default)]
pub(super) struct Directory {
    pub(super) stamps: Stamps,
    /// In key order.
    pub(super) buckets: Vec<Bucket>,
}

impl Directory {
    /// Returns the index of the first bucket that has `key` or a later key.
    pub(super) fn position(&self, key: &[u8]) -> usize {
        self.buckets.partition_point(|it| *it.last < *key)
    }

    fn write(&self, out: &mut Writer) {
        let (stamps, count) = (self.stamps, self.buckets.len() as u64);
        for number in [stamps.repair, stamps.removal, stamps.adoption, count] {
            out.varint(number);
        }
        for bucket in &self.buckets {
            out.varint(bucket.id);
            out.bytes(&bucket.first);
            out.bytes(&bucket.last);
        }
    }

    fn read(input: &mut Reader<'_>) -> Option<Self> {
        let stamps = Stamps {
            repair: input.varint().ok()?,
            removal: input.varint().ok()?,
            adoption: input.varint().ok()?,
        };
        let mut buckets = Vec::new();
        for _ in 0..input.varint().ok()? {
            buckets.push(Bucket {
                id: input.varint().ok()?,
                first: input.bytes().ok()?.to_vec(),
                last: input.bytes().ok()?.to_vec(),
            });
        }
        Some(Self { stamps, buckets })
    }
}

/// Returns the write that appends a commit.
pub(super) fn commit(directory: Option<&Directory>, entries: &[Entry]) -> Write {
    let mut out = Writer::new();
    out.byte(directory.is_some().into());
    if let Some(directory) = directory {
        directory.write(&mut out);
    }
    block::write_entries(&mut out, entries);
    Write::Append(Rc::from(block::pack(Kind::Commit, &out.into_vec())))
}

fn decode(row: &[u8]) -> Result<(Option<Directory>, Vec<Entry>), Unreadable> {
    let data = block::unpack(Kind::Commit, row)?;
    let parse = |mut input: Reader<'_>| {
        let directory = match input.byte().ok()? {
            0 => None,
            _ => Some(Directory::read(&mut input)?),
        };
        Some((directory, block::read_entries(&mut input)?))
    };
    parse(Reader::new(&data)).ok_or(Unreadable::Damaged)
}

#[derive(Default)]
pub(super) struct Log {
    /// The number of the last commit that was read.
    pub(super) last: u64,
    pub(super) directory: Directory,
    /// The bytes that the commits append to the buckets' values.
    pub(super) entries: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The number of commits, their stored size, and the size of `entries`.
    pub(super) rows: usize,
    pub(super) stored_bytes: usize,
    pub(super) bytes: usize,
    /// The commits that could not be read.
    pub(super) damaged: Vec<Row>,
}

impl Log {
    /// Returns the range of the commits that have not been read.
    pub(super) fn tail(&self) -> Range {
        Range::numbered_from(COMMITS, self.last + 1)
    }

    /// Applies the rows of a [tail](Self::tail), some of which may have been applied meanwhile.
    pub(super) fn catch_up(&mut self, rows: &[Row]) -> Result<()> {
        for row in rows {
            let Some(number) = row.0.number(1).filter(|it| *it > self.last) else {
                continue;
            };
            let bytes = row.1.bytes();
            match decode(&bytes) {
                Ok((directory, entries)) => {
                    if let Some(directory) = directory {
                        *self = Self::default();
                        self.directory = directory;
                    }
                    self.bytes += block::size_of(&entries);
                    for (key, mut value) in entries {
                        self.entries.entry(key).or_default().append(&mut value);
                    }
                }
                Err(Unreadable::Damaged) => self.damaged.push(row.clone()),
                Err(Unreadable::TooNew) => return Err(record::too_new()),
            }
            self.last = number;
            self.rows += 1;
            self.stored_bytes += bytes.len();
        }
        Ok(())
    }
}
