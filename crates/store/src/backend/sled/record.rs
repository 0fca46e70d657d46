//! Log records in sled: checksummed values with the body `version ‖ delta`.
//!
//! Records are split into 4 KiB chunks. sled keeps up to seventeen values in a page and moves large pages
//! to blob files, which it does not fsync.

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::VersionVector;

use crate::base::seal::{seal, unseal, Fault, HEADER_BYTES};

const CHUNK_BYTES: usize = 4096;

/// A record's position in its document's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecordKey {
    /// The document's number in this store.
    pub(crate) document: u32,
    /// The record's number in its document's log, starting at 1.
    pub(crate) position: u64,
    /// Whether this is a checkpoint, which merges everything up to and including `position`. It sorts after the records
    /// that it replaces and before later ones.
    pub(crate) checkpoint: bool,
}

impl RecordKey {
    pub(crate) fn key(self, chunk: u16) -> [u8; 16] {
        let mut key = [0; 16];
        key[..4].copy_from_slice(&self.document.to_be_bytes());
        key[4..12].copy_from_slice(&self.position.to_be_bytes());
        key[13] = u8::from(self.checkpoint);
        key[14..].copy_from_slice(&chunk.to_be_bytes());
        key
    }

    /// Decodes a key into the record's position and the chunk number.
    pub(crate) fn of(key: &[u8]) -> Option<(Self, u16)> {
        let (document, rest) = key.split_first_chunk()?;
        let (position, rest) = rest.split_first_chunk()?;
        let ([0, checkpoint @ (0 | 1)], rest) = rest.split_first_chunk()? else {
            return None;
        };
        let place = RecordKey {
            document: u32::from_be_bytes(*document),
            position: u64::from_be_bytes(*position),
            checkpoint: *checkpoint == 1,
        };
        Some((place, u16::from_be_bytes(rest.try_into().ok()?)))
    }
}

/// A record read from the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) place: RecordKey,
    /// The version the delta leads to.
    pub(crate) to: VersionVector,
    /// The encoded record, including its checksum header. The delta starts at `delta_at`.
    bytes: Vec<u8>,
    delta_at: usize,
}

impl Record {
    pub(crate) fn delta(&self) -> &[u8] {
        &self.bytes[self.delta_at..]
    }

    /// Encodes a record with a checksum and splits it into chunks. Chunk `n` is stored under [`RecordKey::key`]
    /// with argument `n`.
    pub(crate) fn chunks(place: RecordKey, to: &VersionVector, delta: &[u8]) -> Vec<Vec<u8>> {
        let mut body = Writer::new();
        to.write(&mut body);
        body.raw(delta);
        let bytes = seal(&place.key(0), &body.into_vec());
        bytes.chunks(CHUNK_BYTES).map(<[u8]>::to_vec).collect()
    }

    fn open(place: RecordKey, bytes: Vec<u8>) -> Result<Self, Fault> {
        let unreadable = |_| Fault::Damaged("a record's header does not decode");
        let body = unseal(&place.key(0), &bytes)?;
        let mut input = Reader::new(body);
        let to = VersionVector::read(&mut input).map_err(unreadable)?;
        let delta_at = HEADER_BYTES + input.offset();
        Ok(Self {
            place,
            to,
            bytes,
            delta_at,
        })
    }
}

/// Reassembles records from the chunks in a key range.
pub(crate) struct Records<I> {
    chunks: I,
    next: Option<(RecordKey, u16, Vec<u8>)>,
    failed: bool,
}

impl<I> Records<I> {
    pub(crate) fn new(chunks: I) -> Self {
        Self {
            chunks,
            next: None,
            failed: false,
        }
    }
}

impl<I, V, E> Iterator for Records<I>
where
    I: Iterator<Item = Result<(V, V), E>>,
    V: AsRef<[u8]>,
{
    /// A record, or the position and fault of an invalid one. The outer error comes from sled.
    type Item = Result<Result<Record, (RecordKey, Fault)>, E>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let mut gathered: Option<(RecordKey, u16, Vec<u8>)> = self.next.take();
        let mut orderly = gathered.as_ref().is_none_or(|(_, first, _)| *first == 0);
        loop {
            let (key, value) = match self.chunks.next() {
                None => break,
                Some(Err(error)) => {
                    self.failed = true;
                    return Some(Err(error));
                }
                Some(Ok(pair)) => pair,
            };
            let Some((place, chunk)) = RecordKey::of(key.as_ref()) else {
                let place = gathered.map_or(
                    RecordKey {
                        document: 0,
                        position: 0,
                        checkpoint: false,
                    },
                    |(place, ..)| place,
                );
                return Some(Ok(Err((
                    place,
                    Fault::Damaged("a key of the log is malformed"),
                ))));
            };
            match &mut gathered {
                None => {
                    orderly = chunk == 0;
                    gathered = Some((place, chunk, value.as_ref().to_vec()));
                }
                Some((current, last, bytes)) if *current == place => {
                    orderly &= chunk == *last + 1;
                    *last = chunk;
                    bytes.extend_from_slice(value.as_ref());
                }
                Some(_) => {
                    self.next = Some((place, chunk, value.as_ref().to_vec()));
                    break;
                }
            }
        }
        let (place, _, bytes) = gathered?;
        if !orderly {
            return Some(Ok(Err((
                place,
                Fault::Damaged("a chunk of a record is missing"),
            ))));
        }
        Some(Ok(
            Record::open(place, bytes).map_err(|fault| (place, fault))
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftwood_crdt::ReplicaId;

    const PLACE: RecordKey = RecordKey {
        document: 7,
        position: 1 << 40,
        checkpoint: true,
    };

    type Pairs = Vec<Result<(Vec<u8>, Vec<u8>), ()>>;

    fn pairs(place: RecordKey, delta: &[u8]) -> Pairs {
        let mut to = VersionVector::new();
        to.advance(ReplicaId::new(9), 12);
        let chunks = Record::chunks(place, &to, delta);
        chunks
            .into_iter()
            .enumerate()
            .map(|(at, value)| Ok((place.key(at as u16).to_vec(), value)))
            .collect()
    }

    fn read(pairs: Pairs) -> Vec<Result<Record, (RecordKey, Fault)>> {
        Records::new(pairs.into_iter())
            .map(|record| record.expect("no storage error"))
            .collect()
    }

    #[test]
    fn keys_sort_by_position_and_round_trip() {
        let later = RecordKey {
            position: PLACE.position + 1,
            checkpoint: false,
            ..PLACE
        };
        assert!(PLACE.key(u16::MAX) < later.key(0));
        assert_eq!(RecordKey::of(&PLACE.key(300)), Some((PLACE, 300)));
        assert_eq!(RecordKey::of(&PLACE.key(0)[1..]), None);
    }

    #[test]
    fn records_of_any_length_round_trip() {
        for length in [0, 1, CHUNK_BYTES - 40, CHUNK_BYTES, 3 * CHUNK_BYTES + 1] {
            let delta: Vec<u8> = (0..length).map(|at| at as u8).collect();
            let mut all = pairs(PLACE, &delta);
            all.extend(pairs(
                RecordKey {
                    position: PLACE.position + 1,
                    ..PLACE
                },
                b"next",
            ));
            let records = read(all);
            assert_eq!(records.len(), 2);
            let first = records[0].as_ref().expect("a valid record");
            assert_eq!((first.delta(), first.place), (&delta[..], PLACE));
            assert_eq!(
                records[1].as_ref().expect("a valid record").delta(),
                b"next"
            );
        }
    }

    #[test]
    fn bit_flips_are_detected() {
        let whole = pairs(PLACE, b"some delta");
        let length = whole[0].as_ref().expect("a chunk").1.len();
        for bit in 0..length * 8 {
            let mut damaged = whole.clone();
            damaged[0].as_mut().expect("a chunk").1[bit / 8] ^= 1 << (bit % 8);
            assert!(read(damaged)[0].is_err(), "bit {bit}");
        }
    }

    #[test]
    fn missing_chunks_are_reported_as_torn_write_or_corruption() {
        let whole = pairs(PLACE, &[1; 3 * CHUNK_BYTES]);
        let torn = whole[..2].to_vec();
        assert_eq!(read(torn), [Err((PLACE, Fault::Torn))]);
        let mut holed = whole;
        drop(holed.remove(1));
        assert!(matches!(read(holed)[..], [Err((PLACE, Fault::Damaged(_)))]));
    }

    #[test]
    fn value_under_the_wrong_key_is_corrupt() {
        let mut moved = pairs(PLACE, b"x");
        moved[0].as_mut().expect("a chunk").0 = RecordKey {
            document: 8,
            ..PLACE
        }
        .key(0)
        .to_vec();
        assert!(matches!(read(moved)[..], [Err((_, Fault::Damaged(_)))]));
    }
}
