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
    /// The join of everything appended.
    pub(super) version: VersionVector,
    /// The number of the newest record; 0 if there is none.
    pub(super) last: u64,
    pub(super) last_place: u64,
    /// The number of the last record in the base; 0 if there is no base.
    pub(super) base: u64,
    pub(super) base_place: u64,
    /// The size of the checkpoint at the start of the base; 0 if there is none.
    pub(super) state_bytes: u64,
    /// The number of unmerged deltas in the base.
    pub(super) base_deltas: u64,
    /// The size of all unmerged deltas.
    pub(super) bytes: u64,
    /// The number of the newest unmerged record that erases content; 0 if there is none.
    pub(super) erasing: u64,
    /// Whether a record was unreadable. The next start tries to read it again.
    pub(super) damaged: bool,
}

impl Head {
    /// Accounts for an appended record.
    pub(super) fn append(&mut self, place: u64, delta: &Delta) {
        self.last = delta.at;
        self.last_place = place;
        self.bytes += record_bytes(&delta.piece.bytes);
        self.version.merge(&delta.piece.to);
        if forces_checkpoint(delta.at, &delta.piece.bytes) {
            self.erasing = delta.at;
        }
    }

    /// Switches to a new base. The size of the records after the base is only estimated.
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
            // After a restart, only the base shows whether relocated records erase content.
            let newest_first = (1..=base.at).rev().zip(deltas.iter().rev());
            let mut erasing =
                newest_first.filter(|(at, piece)| forces_checkpoint(*at, &piece.bytes));
            self.erasing = erasing.next().map_or(0, |(at, _)| at);
        }
    }

    /// The number of unmerged deltas, in the base and after it.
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

/// A replica ID's owner and the position of its record.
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

/// A purge entry and the position of its record.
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
