//! Snapshot chunks for large texts and lists.
//!
//! A chunk stores the runs in dot order and the visible content in document order. Reading the
//! content needs no Fugue tree, and an unchanged chunk can be saved again as it is.

mod read;

use std::borrow::Cow;

use super::replica_table::ReplicaTable;
use super::runs::{place, LEFT};
use super::size::SizeLimit;
use super::{compression, revivals};
use crate::bytes::{DecodeError, DeltaCoder, Reader, Writer};
use crate::container::{Chunk, Revival, CHUNK_MIN, CHUNK_REVIVALS_MAX};
use crate::model::{Dot, DotRun, Minute, ReplicaId};
use crate::sequence::{Chars, Content, Sequence};
use crate::util::ordered;
use read::{ChunkColumns, ChunkSummary};

/// The first byte of an uncompressed chunk.
const CHUNK: u8 = 0;

/// The first byte of a text chunk that has revivals between its columns and its content.
const REVIVED: u8 = 1;

/// The weights (charges against the decoder's memory limit) of a run, and of each live or deleted part of a run.
const RUN_BYTES: usize = 5;

const PIECE_BYTES: usize = 2;

/// The visible content of a chunk.
pub(crate) trait ChunkContent: Content {
    /// Whether a chunk of this content may have revivals.
    const HAS_REVIVALS: bool = false;

    /// Writes the visible content of a sequence.
    fn write(out: &mut Writer, all: &Sequence<Self>);
    /// Reads `count` elements, which must fill the rest of the input.
    fn read(input: &mut Reader<'_>, count: usize) -> Result<Self, DecodeError>;
}

impl ChunkContent for Chars {
    const HAS_REVIVALS: bool = true;

    fn write(out: &mut Writer, all: &Sequence<Self>) {
        let start = out.len();
        all.contents().for_each(|part| out.raw(part.as_bytes()));
        // Charge the copy that the decoder makes of the text against the decoder's memory limit.
        out.weigh((out.len() - start) / compression::WEIGHT);
    }

    fn read(input: &mut Reader<'_>, count: usize) -> Result<Self, DecodeError> {
        let text = std::str::from_utf8(input.rest());
        let text = text.map_err(|_| input.error("text is not UTF-8"))?;
        input.weigh(text.len() / compression::WEIGHT)?;
        let chars = Self::from(text);
        if chars.extent().chars != count {
            return Err(input.error("text length mismatch"));
        }
        Ok(chars)
    }
}

impl Chunk {
    pub(super) fn of(replicas: Vec<ReplicaId>, plain: Vec<u8>, weight: usize) -> Self {
        let cost = compression::cost(plain.len(), weight);
        let bytes = compression::compress(&plain, cost, compression::FREE).unwrap_or(plain);
        Self {
            replicas,
            bytes,
            cost,
            revivals: Vec::new(),
        }
    }

    /// Returns the uncompressed bytes.
    pub(super) fn plain(&self) -> Cow<'_, [u8]> {
        let unpacked = compression::unpack(&self.bytes).expect("the chunk was validated");
        unpacked.map_or(Cow::Borrowed(&self.bytes), |(plain, _)| Cow::Owned(plain))
    }

    /// Returns how many bytes of memory decoding the chunk needs on top of the decoder's limit per compressed byte.
    pub(super) fn excess(&self) -> usize {
        compression::excess(self.cost, &self.bytes)
    }

    /// Returns the chunk's bytes and the unused part of `free`. `free` is the extra memory that the decoder allows on top of
    /// its limit per compressed byte. If the chunk would need more than `free`, its bytes are padded or decompressed.
    pub(super) fn within(&self, free: usize) -> (Cow<'_, [u8]>, usize) {
        if let Some(left) = free.checked_sub(self.excess()) {
            return (Cow::Borrowed(&self.bytes), left);
        }
        let filled = compression::pad(&self.bytes, self.cost, free);
        let bytes = filled.map_or_else(|| self.plain(), Cow::Owned);
        let left = free - compression::excess(self.cost, &bytes);
        (bytes, left)
    }
}

/// Decodes a chunk, its visible content and the dots of its elements.
pub(crate) fn read<C: ChunkContent>(
    replicas: Vec<ReplicaId>,
    bytes: &[u8],
    limit: &mut SizeLimit,
) -> Result<(Chunk, C, Vec<DotRun>), DecodeError> {
    let (plain, limits) = limit.open(bytes)?;
    let mut input = Reader::within(&plain, limits);
    input.weigh(replicas.len())?;
    let checked = ChunkColumns::read(&mut input, &replicas)?.check();
    let ChunkSummary {
        living,
        mut known,
        holds,
    } = checked.map_err(|reason| input.error(reason))?;
    if living < CHUNK_MIN as u64 {
        return Err(input.error("text length mismatch"));
    }
    let revivals = if plain[0] == REVIVED && C::HAS_REVIVALS {
        read_revivals(&mut input, &replicas, (living, &mut known))?
    } else if plain[0] == REVIVED {
        return Err(input.error("unknown format"));
    } else {
        Vec::new()
    };
    let shown = C::read(&mut input, usize::try_from(living).unwrap_or(usize::MAX))?;
    if !holds && sequence(&plain, &replicas, &shown).is_none() {
        return Err(input.error("cycle in element parents"));
    }
    let weight = input.weight();
    limit.close(&input, 0);
    let chunk = match plain {
        Cow::Owned(_) => Chunk {
            replicas,
            bytes: bytes.to_vec(),
            cost: compression::cost(plain.len(), weight),
            revivals,
        },
        Cow::Borrowed(_) => Chunk {
            revivals,
            ..Chunk::of(replicas, bytes.to_vec(), weight)
        },
    };
    Ok((chunk, shown, known))
}

fn names_of(replicas: &[ReplicaId]) -> ReplicaTable {
    ReplicaTable {
        replicas: replicas.to_vec(),
        base: Minute::default(),
    }
}

/// Reads the revivals of a chunk with `living` visible characters, and adds their dots to `known`.
fn read_revivals(
    input: &mut Reader<'_>,
    replicas: &[ReplicaId],
    (living, known): (u64, &mut Vec<DotRun>),
) -> Result<Vec<Revival>, DecodeError> {
    let revivals = revivals::read(input, false, &names_of(replicas))?;
    let len = (revivals.iter()).fold(0u64, |sum, it| sum.saturating_add(it.originals.len));
    known.extend(revivals.iter().map(Revival::dots));
    ordered::sort(known);
    let are_disjoint = known
        .windows(2)
        .all(|it| it[0].start.plus(it[0].len) <= it[1].start);
    if !are_disjoint || len > living.saturating_mul(CHUNK_REVIVALS_MAX) {
        return Err(input.error("invalid revival"));
    }
    Ok(revivals)
}

/// Builds the sequence of a validated chunk.
pub(crate) fn build_chunk<C: Content>(chunk: &Chunk, shown: &C) -> Sequence<C> {
    sequence(&chunk.plain(), &chunk.replicas, shown).expect("the bytes were checked")
}

fn sequence<C: Content>(plain: &[u8], replicas: &[ReplicaId], shown: &C) -> Option<Sequence<C>> {
    let (heads, pieces) = ChunkColumns::read(&mut Reader::new(plain), replicas)
        .ok()?
        .all()?;
    Sequence::in_reading_order(&heads, &pieces, shown)
}

/// Encodes a sequence and its revivals as a chunk, or returns `None` if a run is too long.
pub(crate) fn write_chunk<C: ChunkContent>(
    sequence: &Sequence<C>,
    revivals: &[Revival],
) -> Option<Chunk> {
    let mut owners: Vec<(ReplicaId, usize)> = sequence.run_counts().collect();
    for replica in revivals.iter().map(|it| it.start.replica) {
        if let Err(at) = owners.binary_search_by_key(&replica, |it| it.0) {
            owners.insert(at, (replica, 0));
        }
    }
    let replicas: Vec<ReplicaId> = owners.iter().map(|&(replica, _)| replica).collect();
    let runs = owners.iter().map(|&(_, count)| count).sum();
    let base = sequence.first_minute().unwrap_or_default().get().into();

    // Reserve each column's typical number of bytes per run.
    let mut columns =
        [0, 1, 2, 1, 1, 1, 2].map(|each| Writer::after(Vec::with_capacity(each * runs)));
    let [counts, shapes, lens, gaps, places, minutes, parents] = &mut columns;
    for &(_, count) in &owners {
        counts.varint(count as u64);
    }
    let (mut pieces, mut is_too_long) = (0, false);
    // The dot after the last dot of the previous run.
    let mut free = Dot::new(ReplicaId::new(0), 1);
    let mut minute = DeltaCoder::from(base);
    sequence.each_run(|run, its| {
        let DotRun { start, len } = run.dots;
        is_too_long |= u32::try_from(len).is_err();
        pieces += its.len();
        let is_alive = its.first().is_some_and(|piece| piece.is_alive());
        shapes.varint((its.len() as u64) << 1 | u64::from(is_alive));
        for piece in its {
            lens.varint(piece.len());
        }
        gaps.varint(
            start.seq
                - if free.replica == start.replica {
                    free.seq
                } else {
                    1
                },
        );
        free = start.plus(len);
        let place = place(start, run.parent, run.side);
        places.byte(place);
        minute.write(minutes, run.minute.get().into());
        let Some(parent) = run.parent.filter(|_| place >= LEFT) else {
            return;
        };
        if replicas.len() > 1 {
            let number = replicas.binary_search(&parent.replica);
            parents.varint(number.expect("the parent's replica has runs in the sequence") as u64);
        }
        parents.varint(if parent.replica == start.replica {
            start.seq - parent.seq
        } else {
            parent.seq
        });
    });

    // Estimate one byte per character, plus slack for longer characters and the counts.
    let size = columns.iter().map(Writer::len).sum::<usize>() + sequence.extent().chars;
    let mut out = Writer::after(Vec::with_capacity(size + size / 16 + 64));
    out.byte(if revivals.is_empty() { CHUNK } else { REVIVED });
    out.varint(base);
    out.count(runs, RUN_BYTES);
    out.count(pieces, 1);
    out.weigh(pieces.saturating_mul(PIECE_BYTES - 1));
    for column in columns {
        out.bytes(&column.into_vec());
    }
    if !revivals.is_empty() {
        revivals::write(&mut out, revivals, false, &names_of(&replicas));
    }
    C::write(&mut out, sequence);
    out.weigh(replicas.len());
    let weight = out.weight();
    (!is_too_long).then(|| Chunk::of(replicas, out.into_vec(), weight))
}
