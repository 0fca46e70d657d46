//! The checksummed format of a stored record.
//!
//! ```text
//! record = format (1 byte) kind (1 byte) crc32 of all but itself (4 bytes, little-endian) payload
//! ```
//!
//! A record's key is derived from its content. Tabs that store the same delta therefore store it once, and never
//! overwrite a different record.

use std::rc::Rc;

use driftwood_crdt::checksum::crc32;
use driftwood_crdt::{ReplicaId, VersionVector};

use super::backend::Error;
use crate::code;

const HEADER: usize = 6;
/// The key prefix of snapshots. They sort before deltas, so they are loaded first.
pub const SNAPSHOT: char = 'a';
/// The key prefix of a delta that cannot be merged until a relay has supplied earlier changes.
pub const AWAITS_RELAY: &str = "e";
/// The key prefix of backup snapshots, which keep the tombstones from before a garbage collection. They sort first.
const BACKUP: char = '0';

/// The variant of a record. Both have the same layout, and neither encrypts its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Any other content.
    Plain = 1,
    /// Content of an end-to-end encrypted document, which must not be uploaded as it is.
    Encrypted = 2,
}

/// Added to the format byte of a record with deltas. Releases before 0.2.0 then refuse it, instead of taking deletion markers for damage.
const WITH_MARKERS: u8 = 2;

impl Format {
    /// Encodes a record: a header with the format, kind and checksum, followed by the payload.
    pub fn encode(self, kind: Kind, payload: &[u8]) -> Vec<u8> {
        let mut record = Vec::with_capacity(HEADER + payload.len());
        let has_deltas = matches!(
            kind,
            Kind::Delta | Kind::Snapshot | Kind::Journal | Kind::Stash
        );
        let format = self as u8 + u8::from(has_deltas) * WITH_MARKERS;
        record.extend([format, kind as u8, 0, 0, 0, 0]);
        record.extend(payload);
        let crc = checksum(&record);
        record[2..HEADER].copy_from_slice(&crc.to_le_bytes());
        record
    }

    /// As [`decode`], but a record of the other format counts as damaged.
    ///
    /// # Errors
    /// If the record cannot be used.
    pub fn decode(self, record: &[u8]) -> Result<(Kind, &[u8]), Unreadable> {
        let decoded = decode(record)?;
        self.matches(record)
            .then_some(decoded)
            .ok_or(Unreadable::Damaged)
    }

    /// Whether a record claims this format. Its checksum is not verified.
    pub fn matches(self, record: &[u8]) -> bool {
        (record.first()).is_some_and(|&it| it == self as u8 || it == self as u8 + WITH_MARKERS)
    }
}

/// The type of a record's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An encoded delta.
    Delta = 1,
    /// A whole document, as `Doc::save` writes it.
    Snapshot = 2,
    /// A document's metadata, in the layouts before the table.
    Metadata = 3,
    /// An entry of the replica pool.
    Replica = 4,
    /// A document's journal, as `Journal::to_bytes` writes it.
    Journal = 5,
    /// The progress of garbage collection.
    Tombstones = 6,
    /// A workspace's listing, without compression.
    PlainListing = 7,
    /// The state of a comparison with a relay.
    Comparison = 8,
    /// The unstored changes of a closed page.
    Stash = 9,
    /// The outbox entry of many documents, in the layout before the table.
    Batch = 10,
    /// A commit of the table.
    Commit = 11,
    /// A bucket of the table.
    Bucket = 12,
    /// A workspace's listing.
    Listing = 13,
    /// An entry of refused work.
    Refused = 14,
}

/// Why a record cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// The checksum does not match, or the header is invalid.
    Damaged,
    /// A later version of this package wrote the record.
    TooNew,
}

/// Returns the error for [`Unreadable::TooNew`].
pub(super) fn too_new() -> Error {
    let what = "this document was stored by a newer version of driftwood-sync; reload or upgrade";
    Error::new(code::FORMAT_TOO_NEW, what)
}

/// Encodes a record that holds no content of an encrypted document.
pub fn encode(kind: Kind, payload: &[u8]) -> Vec<u8> {
    Format::Plain.encode(kind, payload)
}

/// Verifies a record's checksum and format, and returns its kind and payload.
///
/// # Errors
/// If the record cannot be used.
pub fn decode(record: &[u8]) -> Result<(Kind, &[u8]), Unreadable> {
    // Every future format must keep this header. The checksum is verified first, so that a flipped bit is not mistaken for a
    // newer format.
    let (&format, rest) = record.split_first().ok_or(Unreadable::Damaged)?;
    if record.len() < HEADER || record[2..HEADER] != checksum(record).to_le_bytes() {
        return Err(Unreadable::Damaged);
    }
    if format > Format::Encrypted as u8 + WITH_MARKERS {
        return Err(Unreadable::TooNew);
    }
    let kind = match rest[0] {
        1 => Kind::Delta,
        2 => Kind::Snapshot,
        3 => Kind::Metadata,
        4 => Kind::Replica,
        5 => Kind::Journal,
        6 => Kind::Tombstones,
        7 => Kind::PlainListing,
        8 => Kind::Comparison,
        9 => Kind::Stash,
        10 => Kind::Batch,
        11 => Kind::Commit,
        12 => Kind::Bucket,
        13 => Kind::Listing,
        14 => Kind::Refused,
        _ => return Err(Unreadable::Damaged),
    };
    Ok((kind, &record[HEADER..]))
}

/// The key of a record within its document. It starts with a replica ID and sequence number, so that one replica's records are
/// read in order. It ends with hashes of the versions and the payload, which make it unique.
pub fn key(kind: Kind, from: &VersionVector, to: &VersionVector, payload: &[u8]) -> String {
    let (replica, seq) = to
        .iter()
        .next()
        .map_or((0, 0), |(replica, seq)| (replica.get(), seq));
    let mut key = String::with_capacity(64);
    key.push(match kind {
        Kind::Snapshot => SNAPSHOT,
        _ => 'd',
    });
    push_hex(&mut key, replica, 16);
    push_hex(&mut key, seq, 14);
    push_hex(&mut key, from.digest().rotate_left(1) ^ to.digest(), 16);
    push_hex(&mut key, u64::from(crc32(&[payload])), 8);
    key
}

/// The key of a backup snapshot that may be deleted after `expiry_ms`.
pub fn backup_key(expiry_ms: u64, snapshot: &[u8]) -> Rc<str> {
    let mut key = String::from(BACKUP);
    push_hex(&mut key, expiry_ms, 16);
    push_hex(&mut key, u64::from(crc32(&[snapshot])), 8);
    key.into()
}

/// When the backup with this key expires; `None` for any other record.
pub fn backup_expiry_ms(key: &str) -> Option<u64> {
    u64::from_str_radix(key.strip_prefix(BACKUP)?.get(..16)?, 16).ok()
}

/// Extracts from a record's key a replica ID, and the last sequence number of that replica in the record.
pub fn last_of(key: &str) -> Option<(ReplicaId, u64)> {
    let replica = u64::from_str_radix(key.get(1..17)?, 16).ok()?;
    let seq = u64::from_str_radix(key.get(17..31)?, 16).ok()?;
    Some((ReplicaId::new(replica), seq))
}

/// Appends the lowest `digits` hexadecimal digits of `number`, in lower case.
fn push_hex(to: &mut String, number: u64, digits: u32) {
    for place in (0..digits).rev() {
        let digit = number.checked_shr(place * 4).unwrap_or(0) as u32 & 15;
        to.push(char::from_digit(digit, 16).expect("four bits are a hexadecimal digit"));
    }
}

fn checksum(record: &[u8]) -> u32 {
    crc32(&[&record[..2], &record[HEADER..]])
}
