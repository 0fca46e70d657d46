//! The snapshot format: a checksum, chunks for large containers, and a delta with the rest of the
//! state.

use std::sync::Arc;

use super::compression::FREE;
use super::delta::{read_packed, read_unchunked};
use super::map_chunk::LoadedMap;
use super::size::SizeLimit;
use super::{chunk, compression};
use crate::bytes::{DecodeError, Reader, Writer};
use crate::container::{BodyPayload, CHUNK_MIN, Cells, Chunk, TableEntry};
use crate::limits::{self, Limit};
use crate::model::{DotRun, Key, Kind, LoadError, ReplicaId, Timestamp, VersionVector};
use crate::replica::Delta;
use crate::sequence::Chars;
use crate::util::checksum::crc32;

/// The format that is written. A delta of removals, or an empty field, precedes the state.
const FORMAT: u8 = 3;

/// The format that holds only the state.
const FORMAT_STATE: u8 = 1;

const MAGIC: &[u8; 4] = b"DWD\x1a";

/// The first byte of a whole-state delta that stores its large containers in separate chunks.
const CHUNKED: u8 = 0x20;

/// The minimum encoded size of a chunk, in bytes.
const CHUNK_BYTES: usize = CHUNK_MIN / 256;

/// The chunked content of one container, with its table index.
pub(crate) struct LoadedChunk {
    pub(crate) container: u32,
    pub(crate) chunked: ChunkBody,
}

/// A large text or list with its dots, or the values of a large map.
pub(crate) enum ChunkBody {
    Text(Chunk, Chars, Vec<DotRun>),
    List(Chunk, Cells, Vec<DotRun>),
    Map(LoadedMap),
}

impl ChunkBody {
    /// Returns the greatest timestamp that replica `of` wrote in this chunk.
    pub(crate) fn max_stamp(&self, of: ReplicaId) -> Option<Timestamp> {
        match self {
            Self::Map(values) => values.max_stamp(of),
            Self::Text(..) | Self::List(..) => None,
        }
    }
}

/// The origin of a chunked state, which determines the allowed chunk kinds and the validation.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Source {
    /// A delta, which may have only text chunks.
    Delta,
    Snapshot,
    /// A snapshot that this device wrote. Its history chunks are validated when they are first needed.
    OwnSnapshot,
}

/// An undecoded chunk: container index, replica indexes and bytes.
type RawChunk<'a> = (u32, Vec<u64>, &'a [u8]);

/// Encodes a snapshot: the magic bytes, the format number, a checksum of the rest, an optional delta of removals, and
/// the state delta that `write` appends.
pub(crate) fn save(removals: Option<&Delta>, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut saved = Writer::after(MAGIC.to_vec());
    saved.byte(FORMAT);
    saved.raw(&[0; 4]);
    let start = saved.len();
    saved.bytes(&removals.map_or_else(Vec::new, Delta::encode));
    let mut saved = saved.into_vec();
    write(&mut saved);
    let checksum = crc32(&[&saved[start..]]);
    saved[start - 4..start].copy_from_slice(&checksum.to_le_bytes());
    saved
}

/// Appends the chunks. The caller then appends the rest of the delta.
pub(crate) fn write_chunks(out: &mut Vec<u8>, chunks: &[(u32, Arc<Chunk>)], head: &Delta) {
    let mut all: Vec<(u32, &Chunk)> = Vec::with_capacity(2 * chunks.len());
    for (container, chunk) in chunks {
        all.push((*container, chunk));
        if let Some(history) = &chunk.history {
            all.push((*container, history));
        }
    }
    let size: usize = all.iter().map(|(_, chunk)| chunk.bytes.len()).sum();
    out.reserve(size + size / 8);
    let mut listed = Writer::after(std::mem::take(out));
    listed.byte(CHUNKED);
    listed.varint(all.len() as u64);
    let mut free = FREE;
    for (container, chunk) in all {
        listed.varint(u64::from(container));
        write_replicas(&mut listed, &chunk.replicas, head);
        let (bytes, left) = chunk.within(free);
        listed.bytes(&bytes);
        free = left;
    }
    *out = listed.into_vec();
}

/// Writes a chunk's replicas. A count of 0 means all replicas of the delta, and a history chunk has that count too.
fn write_replicas(out: &mut Writer, replicas: &[ReplicaId], whole: &Delta) {
    if replicas.len() == whole.to.len() {
        return out.varint(0);
    }
    out.varint(replicas.len() as u64);
    let numbered = (0u64..).zip(whole.to.iter());
    let mut next = 0;
    for (number, _) in numbered.filter(|(_, (replica, _))| replicas.binary_search(replica).is_ok())
    {
        out.varint(number - next);
        next = number + 1;
    }
}

fn read_replicas(input: &mut Reader<'_>) -> Result<Vec<u64>, DecodeError> {
    let mut next = 0;
    input.many_within(limits::REPLICAS_MAX, Limit::Replicas, 1, |input, _| {
        let number = input.varint()?.min(u64::from(u32::MAX)) + next;
        next = number + 1;
        Ok(number)
    })
}

/// A delta and its chunks.
type ChunkedDelta = (Delta, Vec<LoadedChunk>);

/// Whether an encoded delta has chunks.
pub(crate) fn is_chunked(bytes: &[u8]) -> bool {
    bytes.first() == Some(&CHUNKED)
}

/// Decodes a chunked delta. Only text chunks are allowed on the wire.
pub(crate) fn read_chunked(
    bytes: &[u8],
    limit: &mut SizeLimit,
) -> Result<ChunkedDelta, DecodeError> {
    read_parts(&mut Reader::new(bytes), Source::Delta, limit)
}

/// Returns the bytes after the chunks.
pub(super) fn skip_chunks<'a>(input: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
    list_chunks(input)?;
    Ok(input.rest())
}

/// Decodes a snapshot into its state and its optional delta of removals.
pub(crate) fn load(
    saved: &[u8],
    source: Source,
) -> Result<(ChunkedDelta, Option<Delta>), LoadError> {
    let (state, removals) = split(saved)?;
    Ok(read_saved(state, removals, source, &mut SizeLimit::none())?)
}

/// Checks a snapshot's header, and returns its encoded state and removals.
pub(super) fn split(saved: &[u8]) -> Result<(&[u8], Option<&[u8]>), LoadError> {
    let rest = saved.strip_prefix(MAGIC).ok_or(LoadError::NotADocument)?;
    let (&format, rest) = rest.split_first().ok_or(LoadError::Damaged)?;
    if format > FORMAT {
        return Err(LoadError::FormatTooNew {
            found: format,
            newest: FORMAT,
        });
    }
    if format < FORMAT_STATE {
        return Err(LoadError::Damaged);
    }
    let (checksum, rest) = rest.split_at_checked(4).ok_or(LoadError::Damaged)?;
    if crc32(&[rest]).to_le_bytes() != checksum {
        return Err(LoadError::Damaged);
    }
    let mut input = Reader::new(rest);
    let removals = (format > FORMAT_STATE).then(|| input.bytes());
    // Format 2 always has removals.
    let removals = (removals.transpose()?).filter(|it| format < FORMAT || !it.is_empty());
    Ok((input.rest(), removals))
}

pub(super) fn read_saved(
    state: &[u8],
    removals: Option<&[u8]>,
    source: Source,
    limit: &mut SizeLimit,
) -> Result<(ChunkedDelta, Option<Delta>), DecodeError> {
    let removals = removals.map(|bytes| read_unchunked(bytes, limit));
    let removals = removals.transpose()?;
    let parts = if is_chunked(state) {
        read_parts(&mut Reader::new(state), source, limit)?
    } else {
        (read_packed(state, &[], limit)?, Vec::new())
    };
    Ok((parts, removals))
}

pub(super) fn list_chunks<'a>(input: &mut Reader<'a>) -> Result<Vec<RawChunk<'a>>, DecodeError> {
    input.byte()?;
    let max = u32::MAX as usize;
    input.many(
        max,
        "too many snapshot chunks",
        CHUNK_BYTES,
        |input, before: &[RawChunk<'_>]| {
            let container = input.varint()?;
            let last = before.last().map_or(0, |&(last, ..)| last);
            let container = u32::try_from(container).ok();
            // Equal indexes are allowed, because a container may have several chunks.
            let container = container.filter(|&next| next > 0 && next >= last);
            let container = container.ok_or_else(|| input.error("snapshot chunks out of order"))?;
            Ok((container, read_replicas(input)?, input.bytes()?))
        },
    )
}

/// Decodes a chunked delta.
fn read_parts(
    input: &mut Reader<'_>,
    source: Source,
    limit: &mut SizeLimit,
) -> Result<ChunkedDelta, DecodeError> {
    let listed = list_chunks(input)?;
    if listed.is_empty() {
        return Err(input.error("empty snapshot chunk list"));
    }
    let mut containers: Vec<u32> = listed.iter().map(|&(container, ..)| container).collect();
    containers.dedup();
    let whole = read_packed(input.rest(), &containers, limit)?;
    if !whole.from.is_empty() || !whole.removals.is_empty() {
        return Err(input.error("invalid snapshot chunk"));
    }
    let is_twice = |(number, body): &(u32, BodyPayload)| {
        let has_values = matches!(body, BodyPayload::Map { values, .. } if !values.is_empty());
        has_values && containers.binary_search(number).is_ok()
    };
    if whole.items.bodies.iter().any(is_twice) {
        return Err(input.error("invalid snapshot chunk"));
    }
    // A list that is stored as a chunk cannot have nested containers, because their content can keep a deleted element
    // visible.
    let in_elements = |place: &TableEntry| {
        matches!(place.segment.key, Key::Element(_))
            && containers.binary_search(&place.parent).is_ok()
    };
    if whole.items.table.iter().any(in_elements) {
        return Err(input.error("invalid snapshot chunk"));
    }
    for &container in &containers {
        if !whole.items.is_in_maps(container) {
            return Err(input.error("invalid snapshot chunk"));
        }
    }
    let replicas: Vec<ReplicaId> = whole.to.iter().map(|(replica, _)| replica).collect();
    let mut free = FREE;
    let mut chunks: Vec<LoadedChunk> = Vec::with_capacity(containers.len());
    let (all_kinds, checks) = (source != Source::Delta, source != Source::OwnSnapshot);
    let mut rest = &listed[..];
    while let Some(&(container, ref numbers, bytes)) = rest.split_off_first() {
        let of = numbers
            .iter()
            .map(|&number| replicas.get(number as usize).copied());
        let of = if numbers.is_empty() {
            Some(replicas.clone())
        } else {
            of.collect()
        };
        let of = of.ok_or_else(|| input.error("unknown replica"))?;
        let kind = whole.items.kind(container);
        let mut history = None;
        if let [(next, numbers, bytes), others @ ..] = rest
            && kind != Kind::Map
            && *next == container
            && numbers.is_empty()
        {
            (history, rest) = (Some(*bytes), others);
        }
        let summed = |chunk: &Chunk, known: &[DotRun]| {
            let runs = chunk.history.as_ref().zip(history);
            let excess = runs.map_or(0, |(runs, bytes)| compression::excess(runs.cost, bytes));
            let excess = excess.saturating_add(compression::excess(chunk.cost, bytes));
            (excess, are_inside(known, &whole.to))
        };
        let before = chunks.last_mut().filter(|last| last.container == container);
        let before = before.map(|last| &mut last.chunked);
        let ((excess, all_inside), chunked) = match (kind, before) {
            (Kind::Map, Some(ChunkBody::Map(values))) if all_kinds => {
                (values.read(of, bytes, &whole.to, limit)?, None)
            }
            (Kind::Map, None) if all_kinds => {
                let mut values = LoadedMap::default();
                (
                    values.read(of, bytes, &whole.to, limit)?,
                    Some(ChunkBody::Map(values)),
                )
            }
            (_, Some(_)) => return Err(input.error("snapshot chunks out of order")),
            (Kind::List, None) if all_kinds => {
                let (chunk, cells, known) = chunk::read(of, (bytes, history), checks, limit)?;
                (
                    summed(&chunk, &known),
                    Some(ChunkBody::List(chunk, cells, known)),
                )
            }
            (Kind::Text, None) => {
                let (chunk, chars, known) = chunk::read(of, (bytes, history), checks, limit)?;
                (
                    summed(&chunk, &known),
                    Some(ChunkBody::Text(chunk, chars, known)),
                )
            }
            _ => return Err(input.error("invalid snapshot chunk")),
        };
        let left = free.checked_sub(excess);
        free = left.ok_or_else(|| input.over_expanded())?;
        if !all_inside {
            return Err(input.error("operation ID outside the delta's range"));
        }
        chunks.extend(chunked.map(|chunked| LoadedChunk { container, chunked }));
    }
    Ok((whole, chunks))
}

/// Whether `version` includes every dot of `runs`, which must be sorted by dot.
fn are_inside(mut runs: &[DotRun], version: &VersionVector) -> bool {
    while !runs.is_empty() {
        let (of_one, rest) = runs.split_at(DotRun::count_of_first(runs));
        let last = of_one[of_one.len() - 1];
        if !version.contains(last.start.plus(last.len - 1)) {
            return false;
        }
        runs = rest;
    }
    true
}
