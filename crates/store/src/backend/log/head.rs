//! Per-document metadata that the log keeps in memory and in its index.

use std::sync::Arc;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{DecodeError, VersionVector};
use driftwood_sync::DocumentName;

use super::frame::{Base, Delta, PurgeEntry};
use crate::checkpoint::{forces_checkpoint, is_due, record_bytes};

/// The positions, sizes and version of a document's log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Head {
    /// The document's version: the join of the version vectors of all appended deltas.
    pub(super) version: VersionVector,
    /// The number of the newest record; 0 if there is none.
    pub(super) last: u64,
    pub(super) last_place: u64,
    /// The number of the last record that the base (snapshot) record replaces; 0 if the document has no base record.
    pub(super) base: u64,
    pub(super) base_place: u64,
    /// The size of the document's checkpoint (its merged state); 0 if there is none.
    pub(super) state_bytes: u64,
    /// The number of deltas that the base (snapshot) record holds in addition to its checkpoint.
    pub(super) base_deltas: u64,
    /// The total size of the deltas that are not merged into the checkpoint.
    pub(super) bytes: u64,
    /// The number of the newest unmerged record that erases content; 0 if there is none.
    pub(super) erasing: u64,
    /// Whether a record was unreadable. The next start tries to read it again.
    pub(super) damaged: bool,
}

impl Head {
    /// Updates the metadata for a delta that was appended at log position `place`.
    pub(super) fn append(&mut self, place: u64, delta: &Delta) {
        self.last = delta.at;
        self.last_place = place;
        self.bytes += record_bytes(&delta.piece.bytes);
        self.version.merge(&delta.piece.to);
        if forces_checkpoint(delta.at, &delta.piece.bytes) {
            self.erasing = delta.at;
        }
    }

    /// Updates the metadata for a new base (snapshot) record at log position `place`. The size of the deltas that the base
    /// record does not cover is estimated from the average delta size.
    pub(super) fn rebase(&mut self, place: u64, base: &Base) {
        let behind = self.last.saturating_sub(base.at);
        let before = (self.base_deltas + self.last - self.base).max(1);
        let deltas = &base.pieces[usize::from(base.merged)..];
        let behind_bytes = self.bytes / before * behind;
        self.base = base.at;
        self.base_place = place;
        self.last = self.last.max(base.at);
        self.state_bytes = match &base.pieces[..] {
            [state, ..] if base.merged => record_bytes(&state.bytes),
            _ => 0,
        };
        self.base_deltas = deltas.len() as u64;
        let bytes = deltas.iter().map(|piece| record_bytes(&piece.bytes));
        self.bytes = bytes.sum::<u64>() + behind_bytes;
        for piece in &base.pieces {
            self.version.merge(&piece.to);
        }
        if self.erasing <= base.at {
            // Search the base (snapshot) record for the newest delta that erases content. After a restart, this record may hold
            // the only copy of that delta, because compaction deletes the original records.
            let newest_first = (1..=base.at).rev().zip(deltas.iter().rev());
            let mut erasing =
                newest_first.filter(|(at, piece)| forces_checkpoint(*at, &piece.bytes));
            self.erasing = erasing.next().map_or(0, |(at, _)| at);
        }
    }

    /// The number of deltas that are not merged into the checkpoint, both inside the base (snapshot) record and after it.
    pub(super) fn deltas(&self) -> u64 {
        self.base_deltas + self.last - self.base
    }

    pub(super) fn is_due(&self) -> bool {
        self.erasing > 0 || is_due(self.deltas(), self.bytes, self.state_bytes)
    }

    /// Encodes the index entry.
    pub(super) fn write(&self, name: &DocumentName) -> Vec<u8> {
        let mut out = Writer::new();
        out.str(name.as_str());
        for number in [
            self.last,
            self.last_place,
            self.base,
            self.base_place,
            self.state_bytes,
            self.base_deltas,
            self.bytes,
        ] {
            out.varint(number);
        }
        out.byte(u8::from(self.damaged));
        self.version.write(&mut out);
        if self.erasing > 0 {
            out.varint(self.erasing);
        }
        out.into_vec()
    }

    pub(super) fn read(bytes: &[u8]) -> Result<(DocumentName, Self), DecodeError> {
        let mut input = Reader::new(bytes);
        let name = DocumentName::new(input.str()?).map_err(|_| input.error("a name"))?;
        let mut head = Self::default();
        for number in [
            &mut head.last,
            &mut head.last_place,
            &mut head.base,
            &mut head.base_place,
            &mut head.state_bytes,
            &mut head.base_deltas,
            &mut head.bytes,
        ] {
            *number = input.varint()?;
        }
        head.damaged = input.byte()? != 0;
        head.version = VersionVector::read(&mut input)?;
        if input.remaining() > 0 {
            head.erasing = input.varint()?;
        }
        input.finish()?;
        Ok((name, head))
    }
}

/// The user who owns a replica ID, and the log position of the record that stores this ownership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Binding {
    pub(super) principal: Arc<str>,
    pub(super) place: u64,
}

impl Binding {
    pub(super) fn write(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.str(&self.principal);
        out.varint(self.place);
        out.into_vec()
    }

    pub(super) fn read(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = Reader::new(bytes);
        let principal = input.str()?.into();
        let place = input.varint()?;
        input.finish()?;
        Ok(Self { principal, place })
    }
}

/// A document's purge state, and the log position of the record that stores it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Purged {
    pub(super) marked: PurgeEntry,
    pub(super) place: u64,
}

impl Purged {
    pub(super) fn write(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.varint(self.place);
        self.marked.write(&mut out);
        out.into_vec()
    }

    pub(super) fn read(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = Reader::new(bytes);
        let place = input.varint()?;
        let marked = PurgeEntry::read(&mut input)?;
        Ok(Self { marked, place })
    }
}
