//! Encodes entries, and compresses them into a checksummed row.
//!
//! ```text
//! row     = record whose payload is (0x00 data | 0x01 raw-deflate(data))
//! entries = (varint length of the prefix shared with the previous key, bytes rest of the key, bytes value)*
//! ```

use driftwood_crdt::codec::{Reader, Writer};
use miniz_oxide::{deflate, inflate};

use super::record::{self, Kind, Unreadable};

/// Shorter data, such as a keystroke, is not worth the compressor's set-up.
const COMPRESSED_BYTES_MIN: usize = 1_024;
/// Higher levels save a few per cent, and take several times as long.
const LEVEL: u8 = 3;

/// A key of the table and its value.
pub(super) type Entry = (Vec<u8>, Vec<u8>);

pub(super) fn size_of(entries: &[Entry]) -> usize {
    entries.iter().map(|it| it.0.len() + it.1.len()).sum()
}

pub(super) fn write_entries(out: &mut Writer, entries: &[Entry]) {
    let mut previous: &[u8] = &[];
    for (key, value) in entries {
        let shared = key.iter().zip(previous).take_while(|(a, b)| a == b).count();
        out.varint(shared as u64);
        out.bytes(&key[shared..]);
        out.bytes(value);
        previous = key;
    }
}

pub(super) fn read_entries(input: &mut Reader<'_>) -> Option<Vec<Entry>> {
    let mut entries = Vec::<Entry>::new();
    while input.remaining() > 0 {
        let previous = entries.last().map_or(&[][..], |it| &it.0);
        let shared = previous.get(..usize::try_from(input.varint().ok()?).ok()?)?;
        let key = [shared, input.bytes().ok()?].concat();
        entries.push((key, input.bytes().ok()?.to_vec()));
    }
    Some(entries)
}

pub(super) fn pack(kind: Kind, data: &[u8]) -> Vec<u8> {
    let payload = if data.len() < COMPRESSED_BYTES_MIN {
        [&[0], data].concat()
    } else {
        [&[1], &*deflate::compress_to_vec(data, LEVEL)].concat()
    };
    record::encode(kind, &payload)
}

pub(super) fn unpack(kind: Kind, row: &[u8]) -> Result<Vec<u8>, Unreadable> {
    match record::decode(row)? {
        (found, [0, data @ ..]) if found == kind => Ok(data.to_vec()),
        (found, [1, data @ ..]) if found == kind => {
            inflate::decompress_to_vec(data).map_err(|_| Unreadable::Damaged)
        }
        _ => Err(Unreadable::Damaged),
    }
}
