//! A large text or list of a saved document, by itself: what hangs on what as columns in order of dot, and what it
//! shows in reading order. So whoever only reads it needs no tree, and who did not change it writes it as it came.

mod read;
mod write;

use std::borrow::Cow;

use super::packed;
use super::varint::{DecodeError, Reader, Writer};
use crate::container::{Chunk, CHUNK_MIN};
use crate::sequence::content::{Chars, Content};
use crate::{DotRun, ReplicaId, Sequence};
use read::{ChunkColumns, ChunkSummary};
pub(crate) use write::write_chunk;

/// The first byte of a page that is not compressed.
const CHUNK: u8 = 0;
/// What a run and a piece take of memory, in bytes of input.
const RUN_BYTES: usize = 5;
const PIECE_BYTES: usize = 2;

/// What stands in a page as it is read.
pub(crate) trait ChunkContent: Content {
    /// Writes it.
    fn write(out: &mut Writer, all: &Sequence<Self>);
    /// Reads so many elements, to the end.
    fn read(input: &mut Reader<'_>, count: usize) -> Result<Self, DecodeError>;
}

impl ChunkContent for Chars {
    fn write(out: &mut Writer, all: &Sequence<Self>) {
        let start = out.len();
        all.contents().for_each(|part| out.raw(part.as_bytes()));
        // The characters are copied once they are read.
        out.weigh((out.len() - start) / packed::WEIGHT);
    }

    fn read(input: &mut Reader<'_>, count: usize) -> Result<Self, DecodeError> {
        let text = std::str::from_utf8(input.rest());
        let text = text.map_err(|_| input.error("text is not UTF-8"))?;
        input.weigh(text.len() / packed::WEIGHT)?;
        let chars = Self::from(text);
        if chars.extent().chars != count {
            return Err(input.error("text length mismatch"));
        }
        Ok(chars)
    }
}

impl Chunk {
    pub(super) fn of(replicas: Vec<ReplicaId>, plain: Vec<u8>, weight: usize) -> Self {
        let cost = packed::cost(plain.len(), weight);
        let bytes = packed::compress(&plain, cost, packed::FREE).unwrap_or(plain);
        Self {
            replicas,
            bytes,
            cost,
        }
    }

    /// Its bytes as they are before they are compressed.
    pub(super) fn plain(&self) -> Cow<'_, [u8]> {
        let unpacked = packed::unpack(&self.bytes).expect("the bytes are right");
        unpacked.map_or(Cow::Borrowed(&self.bytes), |(plain, _)| Cow::Owned(plain))
    }

    /// What it takes of memory that its compressed bytes do not account for.
    pub(super) fn excess(&self) -> usize {
        packed::excess(self.cost, &self.bytes)
    }

    /// Its bytes as a reader takes them who has so much left of what pages may take for nothing, and what is left then.
    pub(super) fn within(&self, free: usize) -> (Cow<'_, [u8]>, usize) {
        if let Some(left) = free.checked_sub(self.excess()) {
            return (Cow::Borrowed(&self.bytes), left);
        }
        let filled = packed::pad(&self.bytes, self.cost, free);
        let bytes = filled.map_or_else(|| self.plain(), Cow::Owned);
        let left = free - packed::excess(self.cost, &bytes);
        (bytes, left)
    }
}

/// A page, what it shows, and where its elements are, neighbours as one run.
pub(super) fn read<C: ChunkContent>(
    replicas: Vec<ReplicaId>,
    bytes: &[u8],
) -> Result<(Chunk, C, Vec<DotRun>), DecodeError> {
    let unpacked = packed::unpack(bytes)?;
    let (plain, room) = match &unpacked {
        Some((plain, room)) => (&plain[..], *room),
        None => (bytes, usize::MAX),
    };
    let mut input = Reader::with_room(plain, room);
    input.weigh(replicas.len())?;
    let checked = ChunkColumns::read(&mut input, &replicas)?.check();
    let ChunkSummary {
        living,
        known,
        holds,
    } = checked.map_err(|reason| input.error(reason))?;
    if living < CHUNK_MIN as u64 {
        return Err(input.error("text length mismatch"));
    }
    let shown = C::read(&mut input, usize::try_from(living).unwrap_or(usize::MAX))?;
    if !holds && sequence(plain, &replicas, &shown).is_none() {
        return Err(input.error("cycle in element parents"));
    }
    let weight = input.weight();
    let chunk = match unpacked {
        Some(_) => Chunk {
            replicas,
            bytes: bytes.to_vec(),
            cost: packed::cost(plain.len(), weight),
        },
        None => Chunk::of(replicas, bytes.to_vec(), weight),
    };
    Ok((chunk, shown, known))
}

/// Makes the sequence of a page that was read, and of what it shows.
pub(crate) fn build_chunk<C: Content>(chunk: &Chunk, shown: &C) -> Sequence<C> {
    sequence(&chunk.plain(), &chunk.replicas, shown).expect("the bytes were checked")
}

fn sequence<C: Content>(plain: &[u8], replicas: &[ReplicaId], shown: &C) -> Option<Sequence<C>> {
    let (heads, pieces) = ChunkColumns::read(&mut Reader::new(plain), replicas)
        .ok()?
        .all()?;
    Sequence::in_reading_order(&heads, &pieces, shown)
}
