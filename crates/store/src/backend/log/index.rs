//! The index, which lets start-up skip most of the log.
//!
//! It trails the log and may be missing, stale or corrupt. It records the log position that it covers, its entry
//! count and a sum of checksums. On any mismatch it is rebuilt from the log, so durability never depends on sled.

use std::collections::BTreeMap;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_sync::PurgeId;

use super::segments::{Segment, Segments};

/// The key-value storage of the index.
pub(super) trait Table: Send + Sync {
    /// Returns all entries, or `None` if they cannot be read.
    fn read(&mut self) -> Option<BTreeMap<Vec<u8>, Vec<u8>>>;

    /// Writes entries durably. If `alone` is set, all other entries are removed.
    fn write(&mut self, entries: Vec<(Vec<u8>, Vec<u8>)>, alone: bool) -> Result<(), String>;

    /// Whether the next write should replace all entries, because that would free much space.
    fn needs_rewrite(&self) -> bool {
        false
    }
}

const META: u8 = 0;
const HEAD: u8 = 1;
const OWNER: u8 = 2;
const MARK: u8 = 3;

pub(super) fn head_key(document: u32) -> Vec<u8> {
    let mut key = vec![HEAD];
    key.extend_from_slice(&document.to_be_bytes());
    key
}

pub(super) fn owner_key(document: u32, replica: u64) -> Vec<u8> {
    let mut key = vec![OWNER];
    key.extend_from_slice(&document.to_be_bytes());
    key.extend_from_slice(&replica.to_be_bytes());
    key
}

pub(super) fn mark_key(id: PurgeId) -> Vec<u8> {
    let mut key = vec![MARK];
    key.extend_from_slice(&id.0);
    key
}

/// A decoded index key.
pub(super) enum Key {
    Head(u32),
    Owner(u32, u64),
    Purge,
}

impl Key {
    pub(super) fn read(key: &[u8]) -> Option<Self> {
        let (kind, rest) = key.split_first()?;
        if *kind == MARK {
            return Some(Self::Purge);
        }
        let (document, rest) = rest.split_first_chunk()?;
        let document = u32::from_be_bytes(*document);
        match (*kind, rest) {
            (HEAD, []) => Some(Self::Head(document)),
            (OWNER, rest) => Some(Self::Owner(
                document,
                u64::from_be_bytes(rest.try_into().ok()?),
            )),
            _ => None,
        }
    }
}

/// The index's metadata entry, which is used to validate the other entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Meta {
    /// The index covers the log at least up to this position.
    pub(super) upto: u64,
    /// The log's segments up to `upto`.
    pub(super) segments: Segments,
    entries: u64,
    sum: u64,
}

impl Meta {
    /// Counts an index entry, adds its checksum to the sum of all checksums, and returns that checksum. If the entry replaces
    /// an earlier one, `old` is the earlier checksum.
    pub(super) fn count(&mut self, key: &[u8], value: &[u8], old: Option<u32>) -> u32 {
        let sum = checksum(key, value);
        self.entries += u64::from(old.is_none());
        self.sum = self.sum.wrapping_add(u64::from(sum));
        self.sum = self.sum.wrapping_sub(u64::from(old.unwrap_or(0)));
        sum
    }

    /// Encodes the metadata as a key and a value.
    pub(super) fn entry(&self) -> (Vec<u8>, Vec<u8>) {
        let mut out = Writer::new();
        for number in [self.upto, self.entries, self.sum] {
            out.varint(number);
        }
        out.varint(self.segments.len() as u64);
        for (start, segment) in &self.segments {
            for number in [*start, segment.bytes, segment.live] {
                out.varint(number);
            }
        }
        let mut value = out.into_vec();
        value.extend_from_slice(&crc32fast::hash(&value).to_le_bytes());
        (vec![META], value)
    }

    fn read(value: &[u8]) -> Option<Self> {
        let (value, crc) = value.split_last_chunk()?;
        if crc32fast::hash(value) != u32::from_le_bytes(*crc) {
            return None;
        }
        let mut input = Reader::new(value);
        let mut next = || input.varint().ok();
        let mut meta = Self {
            upto: next()?,
            entries: next()?,
            sum: next()?,
            segments: Segments::new(),
        };
        for _ in 0..next()? {
            let start = next()?;
            let (bytes, live) = (next()?, next()?);
            meta.segments.insert(start, Segment { bytes, live });
        }
        Some(meta)
    }

    /// Removes the metadata entry from `entries` and decodes it. Returns `None` if the entry count or the sum of checksums in
    /// the metadata does not match the remaining entries.
    pub(super) fn of(entries: &mut BTreeMap<Vec<u8>, Vec<u8>>) -> Option<Self> {
        let meta = Self::read(&entries.remove(&[META][..])?)?;
        let mut found = Self {
            upto: meta.upto,
            segments: meta.segments.clone(),
            ..Self::default()
        };
        for (key, value) in &*entries {
            found.count(key, value, None);
        }
        (found == meta).then_some(meta)
    }
}

pub(super) fn checksum(key: &[u8], value: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(value);
    hasher.finalize()
}
