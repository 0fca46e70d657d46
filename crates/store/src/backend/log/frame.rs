//! The encoding of log records.
//!
//! A frame is `magic (1) ‖ body length (4) ‖ crc32 (4) ‖ body`, little endian. The checksum also covers the frame's
//! log position, which detects a misplaced frame. A body is:
//!
//! ```text
//! kind ‖ varint document ‖ varint (position − synced position) ‖
//!   0 delta   varint at ‖ varint (position − previous record; 0 if none) ‖ str name if at = 1 ‖
//!             new version entries ‖ the delta
//!   1 base    str name ‖ varint at ‖ byte merged ‖ n × (varint segment ‖ varint bytes) replaced ‖
//!             n × (new version entries ‖ bytes delta)
//!   2 owner   str name ‖ replica (8) ‖ str principal
//!   3 purge   byte scrubbed ‖ n × varint purged document number ‖
//!             the purge record
//! ```
//!
//! `at` numbers a document's records from 1. A *base* holds all records up to its own `at`, so it replaces them
//! atomically. `merged` means that its first delta is a checkpoint. The synced position lets recovery distinguish a
//! torn write from corruption.

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{DecodeError, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, PurgeRecord};

use crate::checkpoint::StoredDelta;

/// The size of the magic byte, body length and checksum.
pub(super) const HEADER_BYTES: usize = 9;

/// The magic byte. It speeds up the search for the next record after corrupt bytes.
const BEGIN: u8 = 0xd7;

const DELTA: u8 = 0;
const BASE: u8 = 1;
const OWNER: u8 = 2;
const MARK: u8 = 3;

/// The maximum length of any list in a record. A checkpoint is forced long before a document has this many deltas,
/// so all of them always fit in one record.
const COUNT_MAX: usize = 1 << 20;

/// A decoded log record.
#[derive(Debug)]
pub(super) struct Record {
    pub(super) document: u32,
    pub(super) payload: Payload,
}

#[derive(Debug)]
pub(super) enum Payload {
    Delta(Delta),
    Base(Base),
    Owner(OwnerRecord),
    Purge(PurgeEntry),
}

#[derive(Debug)]
pub(super) struct Delta {
    /// The document's name. Only a document's first record contains it.
    pub(super) name: Option<DocumentName>,
    pub(super) at: u64,
    /// The log position of the document's previous record.
    pub(super) before: Option<u64>,
    pub(super) piece: StoredDelta,
}

#[derive(Debug)]
pub(super) struct Base {
    pub(super) name: DocumentName,
    pub(super) at: u64,
    pub(super) merged: bool,
    /// The space that this record makes obsolete, as pairs of a segment's start position and a byte count.
    pub(super) replaced: Vec<(u64, u64)>,
    pub(super) pieces: Vec<StoredDelta>,
}

#[derive(Debug)]
pub(super) struct OwnerRecord {
    pub(super) name: DocumentName,
    pub(super) replica: ReplicaId,
    pub(super) principal: String,
}

/// The record of a document's purge (permanent deletion), and whether its data has been removed from the log files yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PurgeEntry {
    pub(super) mark: PurgeRecord,
    /// The internal numbers (IDs) that the purged document had in this store. They are never reused.
    pub(super) documents: Vec<u32>,
    /// Whether all records of the purged document have been physically removed from the log files.
    pub(super) clean: bool,
}

impl PurgeEntry {
    pub(super) fn write(&self, out: &mut Writer) {
        out.byte(u8::from(self.clean));
        out.varint(self.documents.len() as u64);
        for document in &self.documents {
            out.varint(u64::from(*document));
        }
        out.raw(&self.mark.encode());
    }

    pub(super) fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let clean = input.byte()? == 1;
        let count = input.count(COUNT_MAX, "documents", 1)?;
        let mut documents = Vec::new();
        for _ in 0..count {
            let document = u32::try_from(input.varint()?);
            documents.push(document.map_err(|_| input.error("document"))?);
        }
        let mark = PurgeRecord::decode(input.raw(input.remaining())?)?;
        Ok(Self {
            mark,
            documents,
            clean,
        })
    }
}

impl Record {
    /// Encodes the record as a frame for log position `place`.
    pub(super) fn frame(&self, place: u64, synced: u64) -> Vec<u8> {
        let mut out = Writer::new();
        out.raw(&[0; HEADER_BYTES]);
        out.byte(match self.payload {
            Payload::Delta(_) => DELTA,
            Payload::Base(_) => BASE,
            Payload::Owner(_) => OWNER,
            Payload::Purge(_) => MARK,
        });
        out.varint(u64::from(self.document));
        out.varint(place - synced);
        match &self.payload {
            Payload::Delta(delta) => {
                out.varint(delta.at);
                out.varint(delta.before.map_or(0, |before| place - before));
                if let Some(name) = &delta.name {
                    out.str(name.as_str());
                }
                delta.piece.to.write(&mut out);
                out.raw(&delta.piece.bytes);
            }
            Payload::Base(base) => {
                out.str(base.name.as_str());
                out.varint(base.at);
                out.byte(u8::from(base.merged));
                out.varint(base.replaced.len() as u64);
                for (segment, bytes) in &base.replaced {
                    out.varint(*segment);
                    out.varint(*bytes);
                }
                out.varint(base.pieces.len() as u64);
                for piece in &base.pieces {
                    piece.to.write(&mut out);
                    out.bytes(&piece.bytes);
                }
            }
            Payload::Owner(owner) => {
                out.str(owner.name.as_str());
                out.u64_le(owner.replica.get());
                out.str(&owner.principal);
            }
            Payload::Purge(marked) => marked.write(&mut out),
        }
        let mut frame = out.into_vec();
        let (header, body) = frame.split_at_mut(HEADER_BYTES);
        header[0] = BEGIN;
        header[1..5].copy_from_slice(&(body.len() as u32).to_le_bytes());
        header[5..].copy_from_slice(&checksum(place, body).to_le_bytes());
        frame
    }

    /// Decodes a record's body. Also returns the position up to which the log had been fsynced when the record was written.
    fn read(place: u64, body: &[u8]) -> Result<(Self, u64), DecodeError> {
        let mut input = Reader::new(body);
        let kind = input.byte()?;
        let document = input.varint()?;
        let document = u32::try_from(document).map_err(|_| input.error("document"))?;
        let synced = input.varint()?;
        let synced = place
            .checked_sub(synced)
            .ok_or_else(|| input.error("synced"))?;
        let payload = match kind {
            DELTA => Payload::Delta(read_delta(place, &mut input)?),
            BASE => Payload::Base(read_base(&mut input)?),
            OWNER => Payload::Owner(OwnerRecord {
                name: name(&mut input)?,
                replica: ReplicaId::new(input.u64_le()?),
                principal: input.str()?.to_owned(),
            }),
            MARK => Payload::Purge(PurgeEntry::read(&mut input)?),
            _ => return Err(input.error("kind")),
        };
        input.finish()?;
        Ok((Self { document, payload }, synced))
    }
}

fn read_delta(place: u64, input: &mut Reader<'_>) -> Result<Delta, DecodeError> {
    let at = input.varint()?;
    let before = match input.varint()? {
        0 => None,
        distance => {
            Some((place.checked_sub(distance)).ok_or_else(|| input.error("the record before"))?)
        }
    };
    let name = (at == 1).then(|| name(input)).transpose()?;
    let to = VersionVector::read(input)?;
    let bytes = input.raw(input.remaining())?.into();
    Ok(Delta {
        name,
        at,
        before,
        piece: StoredDelta { to, bytes },
    })
}

fn read_base(input: &mut Reader<'_>) -> Result<Base, DecodeError> {
    let name = name(input)?;
    let at = input.varint()?;
    let merged = match input.byte()? {
        0 => false,
        1 => true,
        _ => return Err(input.error("merged")),
    };
    let count = input.count(COUNT_MAX, "segments", 2)?;
    let mut replaced = Vec::new();
    for _ in 0..count {
        replaced.push((input.varint()?, input.varint()?));
    }
    let count = input.count(COUNT_MAX, "deltas", 2)?;
    let mut pieces = Vec::new();
    for _ in 0..count {
        let to = VersionVector::read(input)?;
        let bytes = input.bytes()?.into();
        pieces.push(StoredDelta { to, bytes });
    }
    Ok(Base {
        name,
        at,
        merged,
        replaced,
        pieces,
    })
}

fn name(input: &mut Reader<'_>) -> Result<DocumentName, DecodeError> {
    DocumentName::new(input.str()?).map_err(|_| input.error("a name"))
}

fn checksum(place: u64, body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&place.to_le_bytes());
    hasher.update(&(body.len() as u32).to_le_bytes());
    hasher.update(body);
    hasher.finalize()
}

/// Returns the frame length from a header, or `None` if the bytes cannot start a frame.
pub(super) fn length(header: &[u8]) -> Option<usize> {
    let [BEGIN, a, b, c, d, ..] = *header else {
        return None;
    };
    Some(HEADER_BYTES + u32::from_le_bytes([a, b, c, d]) as usize)
}

/// Parses the frame at log position `place`. Returns the record, the frame length and the log's synced position at the
/// time of the write, or `None` if the frame is incomplete or corrupt.
pub(super) fn parse(place: u64, bytes: &[u8]) -> Option<(Record, usize, u64)> {
    let length = length(bytes)?;
    let frame = bytes.get(..length)?;
    let (header, body) = frame.split_first_chunk::<HEADER_BYTES>()?;
    let [_, _, _, _, _, crc @ ..] = *header;
    if u32::from_le_bytes(crc) != checksum(place, body) {
        return None;
    }
    let (record, synced) = Record::read(place, body).ok()?;
    Some((record, length, synced))
}

#[cfg(test)]
mod tests {
    use driftwood_sync::{PurgeId, RelayId, Time};

    use super::*;

    fn records() -> Vec<Record> {
        let name = DocumentName::new("trip").expect("a name");
        let mut mark = PurgeRecord {
            id: PurgeId::of(&name),
            count: 3,
            time: Time::from_millis(1_000),
            by: RelayId(5),
            relays: driftwood_crdt::ordered::BTreeMap::new(),
        };
        mark.note(RelayId(5), true);
        let piece = |seq| {
            let mut to = VersionVector::new();
            to.advance(ReplicaId::new(9), seq);
            let bytes = vec![seq as u8; seq as usize].into();
            StoredDelta { to, bytes }
        };
        let delta = |at, before, name| Record {
            document: 7,
            payload: Payload::Delta(Delta {
                name,
                at,
                before,
                piece: piece(3),
            }),
        };
        vec![
            delta(1, None, Some(name.clone())),
            delta(1 << 40, Some(12), None),
            Record {
                document: u32::MAX,
                payload: Payload::Base(Base {
                    name: name.clone(),
                    at: 9,
                    merged: true,
                    replaced: vec![(0, 12), (1 << 50, 1)],
                    pieces: vec![piece(9), piece(300)],
                }),
            },
            Record {
                document: 1,
                payload: Payload::Owner(OwnerRecord {
                    name,
                    replica: ReplicaId::new(u64::MAX),
                    principal: "ada".into(),
                }),
            },
            Record {
                document: 0,
                payload: Payload::Purge(PurgeEntry {
                    mark,
                    documents: vec![7, 300],
                    clean: true,
                }),
            },
        ]
    }

    #[test]
    fn records_round_trip() {
        for record in records() {
            let frame = record.frame(1000, 900);
            let (read, length, synced) = parse(1000, &frame).expect("a valid frame");
            assert_eq!((length, synced), (frame.len(), 900));
            assert_eq!(format!("{read:?}"), format!("{record:?}"));
            assert!(parse(1001, &frame).is_none(), "wrong log position");
        }
    }

    #[test]
    fn truncation_and_bit_flips_are_detected() {
        for record in records() {
            let frame = record.frame(1000, 0);
            for end in 0..frame.len() {
                assert!(parse(1000, &frame[..end]).is_none(), "truncated at {end}");
            }
            for bit in 0..frame.len() * 8 {
                let mut damaged = frame.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                assert!(parse(1000, &damaged).is_none(), "bit {bit}");
            }
        }
    }
}
