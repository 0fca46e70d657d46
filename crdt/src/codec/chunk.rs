//! Snapshot chunks for large texts and lists.
//!
//! Each has two chunks. The *visible* chunk holds the content in document order, and the *history* chunk holds the runs in dot
//! order. Reading the content needs no history, and unchanged chunks can be saved again as they are.

mod outline;
mod read;

use std::borrow::Cow;

use super::replica_table::ReplicaTable;
use super::runs::{LEFT, place};
use super::size::SizeLimit;
use super::{compression, revivals};
use crate::bytes::{DecodeError, DeltaCoder, Reader, Writer};
use crate::container::{CHUNK_MIN, CHUNK_REVIVALS_MAX, Chunk, Revival};
use crate::model::{DotRun, Minute, ReplicaId, Side};
use crate::sequence::{Chars, Content, Piece, RunHeader, RunLink, Sequence};
use crate::util::ordered;
use outline::Outline;
use read::{ChunkColumns, ChunkSummary};

/// The first byte of an uncompressed chunk that holds both the runs and the content. Releases before 0.2.0 wrote these.
const WHOLE: u8 = 0;
/// The first bytes of the uncompressed visible and history chunks.
const VISIBLE: u8 = 1;
const HISTORY: u8 = 2;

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
    pub(super) fn new(replicas: Vec<ReplicaId>, bytes: Vec<u8>, cost: usize) -> Self {
        Self {
            replicas,
            bytes,
            cost,
            revivals: Vec::new(),
            history: None,
            is_checked: true,
        }
    }

    /// Creates a chunk from bytes that are compressed or not, and compresses them if that makes them smaller.
    pub(super) fn of(replicas: Vec<ReplicaId>, mut bytes: Vec<u8>, weight: usize) -> Self {
        let cost = compression::cost(compression::plain_len(&bytes), weight);
        if !compression::is_packed(&bytes) {
            bytes = compression::compress(&bytes, cost, compression::FREE).unwrap_or(bytes);
        }
        Self::new(replicas, bytes, cost)
    }

    /// Returns the uncompressed bytes. An unchecked history that fails to decompress is returned as it is.
    pub(super) fn plain(&self) -> Cow<'_, [u8]> {
        let unpacked = compression::unpack(&self.bytes).unwrap_or_default();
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
        let left = free.saturating_sub(compression::excess(self.cost, &bytes));
        (bytes, left)
    }
}

/// Decodes the chunks of a text or list. Returns them with the visible content and the dots of all elements. Unless
/// `checks_history` is set, the history chunk is neither decompressed nor validated.
pub(crate) fn read<C: ChunkContent>(
    replicas: Vec<ReplicaId>,
    (bytes, history): (&[u8], Option<&[u8]>),
    checks_history: bool,
    limit: &mut SizeLimit,
) -> Result<(Chunk, C, Vec<DotRun>), DecodeError> {
    let (plain, limits) = limit.open(bytes)?;
    let mut input = Reader::within(&plain, limits);
    input.weigh(replicas.len())?;
    let (outline, mut holds) = if history.is_some() {
        (read_outline(&mut input, &replicas)?, true)
    } else {
        check_runs(&mut input, &replicas, None)?
    };
    let Outline {
        weight,
        living,
        ranges: mut known,
    } = outline;
    if living < CHUNK_MIN as u64 {
        return Err(input.error("text length mismatch"));
    }
    let flag = if history.is_some() { input.byte()? } else { 0 };
    if let Some(history) = history.filter(|_| checks_history) {
        let (plain, limits) = limit.open(history)?;
        let mut runs = Reader::within(&plain, limits);
        let found;
        (found, holds) = check_runs(&mut runs, &replicas, Some(&known))?;
        if (found.living, runs.weight()) != (living, weight) {
            return Err(runs.error("run count mismatch"));
        }
        limit.close(&runs, 0);
    }
    let revivals = match flag {
        0 => Vec::new(),
        1 if C::HAS_REVIVALS => read_revivals(&mut input, &replicas, (living, &mut known))?,
        _ => return Err(input.error("unknown format")),
    };
    let shown = C::read(&mut input, usize::try_from(living).unwrap_or(usize::MAX))?;
    limit.close(&input, 0);
    let mut chunk = Chunk::of(replicas, bytes.to_vec(), input.weight());
    chunk.revivals = revivals;
    chunk.history = history.map(|it| Box::new(Chunk::of(Vec::new(), it.to_vec(), weight)));
    chunk.is_checked = checks_history || history.is_none();
    if !holds && sequence(&chunk, outline_of(&chunk).as_ref(), &shown).is_none() {
        return Err(input.error("cycle in element parents"));
    }
    Ok((chunk, shown, known))
}

fn read_outline(input: &mut Reader<'_>, replicas: &[ReplicaId]) -> Result<Outline, DecodeError> {
    if input.byte()? != VISIBLE {
        return Err(input.error("unknown format"));
    }
    Outline::read(input, replicas)
}

/// Validates the runs of a history chunk with these `ranges`, or else of a whole chunk. Also returns whether their parent links
/// are known to be acyclic.
fn check_runs(
    input: &mut Reader<'_>,
    replicas: &[ReplicaId],
    ranges: Option<&[DotRun]>,
) -> Result<(Outline, bool), DecodeError> {
    let checked = ChunkColumns::read(input, replicas, ranges)?.check();
    let ChunkSummary {
        living,
        known,
        holds,
    } = checked.map_err(|reason| input.error(reason))?;
    Ok((
        Outline {
            weight: 0,
            living,
            ranges: known,
        },
        holds,
    ))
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

/// Builds the sequence of a loaded text or list.
///
/// An unchecked history can be invalid only if the snapshot's checksum was forged. It is then replaced, so that the content
/// stays readable and editable.
pub(crate) fn build_chunk<C: Content>(chunk: &Chunk, shown: &C) -> Sequence<C> {
    let outline = outline_of(chunk);
    let built = sequence(chunk, outline.as_ref(), shown);
    let built = built.or_else(|| without_history(&outline?, shown));
    built.expect("the load validated the runs or their outline")
}

/// Returns the outline of a chunk's history, or `None` for a whole chunk.
fn outline_of(chunk: &Chunk) -> Option<Outline> {
    chunk.history.as_ref()?;
    read_outline(&mut Reader::new(&chunk.plain()), &chunk.replicas).ok()
}

/// Builds a sequence from a chunk's runs. Returns `None` if they are invalid.
fn sequence<C: Content>(
    chunk: &Chunk,
    outline: Option<&Outline>,
    shown: &C,
) -> Option<Sequence<C>> {
    let plain = chunk.history.as_deref().unwrap_or(chunk).plain();
    let mut input = Reader::with_room(&plain, outline.map_or(usize::MAX, |it| it.weight));
    let ranges = outline.map(|it| &it.ranges[..]);
    let columns = ChunkColumns::read(&mut input, &chunk.replicas, ranges).ok()?;
    if !chunk.is_checked && columns.check().ok()?.living != outline?.living {
        return None;
    }
    let (heads, pieces) = columns.all()?;
    Sequence::in_reading_order(&heads, &pieces, shown)
}

/// Builds a sequence in which each range is a run without a parent, and the first dots are the live ones.
fn without_history<C: Content>(outline: &Outline, shown: &C) -> Option<Sequence<C>> {
    let (mut heads, mut pieces, mut left) = (Vec::new(), Vec::new(), outline.living);
    for &dots in &outline.ranges {
        heads.push(top_run(dots, pieces.len()));
        let living = left.min(dots.len);
        left -= living;
        for (len, is_alive) in [(living, true), (dots.len - living, false)] {
            if len > 0 {
                pieces.push(Piece::new(len, is_alive));
            }
        }
    }
    Sequence::in_reading_order(&heads, &pieces, shown)
}

/// Returns a run without a parent, whose pieces start at the index `piece`.
fn top_run(dots: DotRun, piece: usize) -> RunHeader {
    let link = RunLink {
        dots,
        parent: None,
        side: Side::Right,
        minute: Minute::default(),
    };
    RunHeader::new(&link, piece, 0)
}

/// Encodes a sequence and its revivals as a visible chunk with its history, or returns `None` if a range of dots is too long.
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
    let (history, weight, ranges) = write_history(sequence, &owners, &replicas);
    if ranges.iter().any(|range| range.len > u32::MAX.into()) {
        return None;
    }
    let living = sequence.extent().chars;
    // Estimate one byte per character, plus slack for longer characters and the counts.
    let size = 3 * ranges.len() + living;
    let mut out = Writer::after(Vec::with_capacity(size + size / 16 + 64));
    out.byte(VISIBLE);
    let living = living as u64;
    Outline {
        weight,
        living,
        ranges,
    }
    .write(&mut out, &replicas);
    out.byte(u8::from(!revivals.is_empty()));
    if !revivals.is_empty() {
        revivals::write(&mut out, revivals, false, &names_of(&replicas));
    }
    C::write(&mut out, sequence);
    out.weigh(replicas.len());
    let weight = out.weight();
    let mut chunk = Chunk::of(replicas, out.into_vec(), weight);
    chunk.history = Some(Box::new(history));
    Some(chunk)
}

/// Encodes the runs of a sequence. Returns the chunk, its weight and the ranges of its dots. `owners` has the number of runs of
/// each replica.
fn write_history<C: Content>(
    sequence: &Sequence<C>,
    owners: &[(ReplicaId, usize)],
    replicas: &[ReplicaId],
) -> (Chunk, usize, Vec<DotRun>) {
    let runs = owners.iter().map(|&(_, count)| count).sum();
    let base = sequence.first_minute().unwrap_or_default().get().into();
    // Reserve each column's typical number of bytes per run.
    let mut columns = [0, 1, 2, 1, 1, 2].map(|each| Writer::after(Vec::with_capacity(each * runs)));
    let [counts, shapes, lens, places, minutes, parents] = &mut columns;
    for &(_, count) in owners {
        counts.varint(count as u64);
    }
    let (mut pieces, mut ranges) = (0, Vec::<DotRun>::with_capacity(runs));
    // The length of the latest piece. The last piece of a range is written as 0, because the range implies its length.
    let mut latest = 0;
    let mut minute = DeltaCoder::from(base);
    sequence.each_run(|run, its| {
        let DotRun { start, len } = run.dots;
        match ranges.last_mut() {
            Some(range) if range.start.plus(range.len) == start => range.len += len,
            _ => {
                ranges.push(run.dots);
                latest = 0;
            }
        }
        let is_alive = its.first().is_some_and(|piece| piece.is_alive());
        shapes.varint((its.len() as u64) << 1 | u64::from(is_alive));
        for piece in its {
            if pieces > 0 {
                lens.varint(latest);
            }
            (latest, pieces) = (piece.len(), pieces + 1);
        }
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

    lens.varint(0);
    let size: usize = columns.iter().map(Writer::len).sum();
    let mut out = Writer::after(Vec::with_capacity(size + 64));
    out.byte(HISTORY);
    out.varint(base);
    out.count(runs, RUN_BYTES);
    out.count(pieces, 1);
    out.weigh(pieces.saturating_mul(PIECE_BYTES - 1));
    for column in columns {
        out.bytes(&column.into_vec());
    }
    let weight = out.weight();
    (
        Chunk::of(Vec::new(), out.into_vec(), weight),
        weight,
        ranges,
    )
}
