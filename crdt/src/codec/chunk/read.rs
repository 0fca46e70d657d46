//! Validates and decodes the runs of a chunk.
//!
//! Validation dominates the load time of a long text. Each pass therefore reads only a few columns,
//! which keeps its state in registers.

use std::ops::Range;

use super::{HISTORY, PIECE_BYTES, RUN_BYTES, WHOLE, top_run};
use crate::bytes::{DecodeError, RawReader, Reader};
use crate::codec::runs::{LEFT, NEXT, RIGHT, TOP, side};
use crate::codec::size::RUN_SIZE;
use crate::limits;
use crate::model::{Dot, DotRun, Minute, ReplicaId, Side};
use crate::sequence::{KnownElements, ParentGraph, Piece, RunHeader};

/// The columns of a chunk.
pub(super) struct ChunkColumns<'a> {
    /// Each replica with the index range of its runs.
    owners: Vec<(ReplicaId, Range<usize>)>,
    /// The base time in minutes. The first run's time is stored as a difference from it.
    base: u64,
    runs: usize,
    pieces: usize,
    shapes: RawReader<'a>,
    lens: RawReader<'a>,
    /// The dots of a history chunk. A whole chunk has `gaps` instead.
    ranges: Option<&'a [DotRun]>,
    gaps: RawReader<'a>,
    places: &'a [u8],
    minutes: RawReader<'a>,
    parents: RawReader<'a>,
}

/// The result of validating a chunk.
pub(super) struct ChunkSummary {
    /// The number of live elements.
    pub(super) living: u64,
    /// The dots of all elements, with adjacent runs joined.
    pub(super) known: Vec<DotRun>,
    /// Whether the parent links are known to be acyclic.
    pub(super) holds: bool,
}

impl<'a> ChunkColumns<'a> {
    /// Reads a history chunk whose dots are `ranges`, or else the columns that precede the content of a whole chunk.
    pub(super) fn read<'b: 'a>(
        input: &mut Reader<'b>,
        replicas: &[ReplicaId],
        ranges: Option<&'a [DotRun]>,
    ) -> Result<Self, DecodeError> {
        if input.byte()? != ranges.map_or(WHOLE, |_| HISTORY) {
            return Err(input.error("unknown format"));
        }
        let (base, max) = (input.varint()?, u32::MAX as usize);
        // Each run has at least a shape, a length, a placement and a minute.
        let runs = input.unweighed_count(max, "too many runs", 4)?;
        input.weigh_as(runs * RUN_BYTES, runs * RUN_SIZE)?;
        let pieces = input.count(max, "too many runs", 1)?;
        input.weigh(pieces.saturating_mul(PIECE_BYTES - 1))?;
        let mut counts = Reader::new(input.bytes()?);
        let (mut owners, mut left) = (Vec::with_capacity(replicas.len()), runs);
        for &replica in replicas {
            let count = usize::try_from(counts.varint()?).ok();
            let count = count.filter(|&count| count <= left);
            let count = count.ok_or_else(|| input.error("too many runs"))?;
            owners.push((replica, runs - left..runs - left + count));
            left -= count;
        }
        counts.finish()?;
        let all = Self {
            owners,
            base,
            runs,
            pieces,
            shapes: RawReader(input.bytes()?),
            lens: RawReader(input.bytes()?),
            ranges,
            gaps: RawReader(ranges.map_or_else(|| input.bytes(), |_| Ok(&[]))?),
            places: input.bytes()?,
            minutes: RawReader(input.bytes()?),
            parents: RawReader(input.bytes()?),
        };
        if left > 0 || all.places.len() != runs {
            return Err(input.error("run count mismatch"));
        }
        if ranges.is_some() {
            input.finish()?;
        }
        Ok(all)
    }

    /// Checks that the runs and their parent links are valid. O(runs).
    pub(super) fn check(&self) -> Result<ChunkSummary, &'static str> {
        let mut known = KnownElements::of(self.runs);
        let add = |run, _| {
            if self.ranges.is_none() {
                known.add(run);
            }
        };
        let runs = self.each_run(|_| (), add);
        known.add_all(self.ranges.unwrap_or_default());
        let (starts, living) = runs.ok_or("invalid run")?;
        self.each_minute(|_, _| ()).ok_or("invalid timestamp")?;
        let mut parent_graph = ParentGraph::of(known);
        let tie = |_, start, parent, _| parent_graph.add(start, parent).then_some(());
        let attach = self.each_parent(&starts, tie);
        attach.ok_or("missing parent element")?;
        let (known, holds) = parent_graph.finish();
        Ok(ChunkSummary {
            living,
            known,
            holds,
        })
    }

    /// Decodes all runs and their pieces (the live and deleted parts of each run). O(runs).
    pub(super) fn all(&self) -> Option<(Vec<RunHeader>, Vec<Piece>)> {
        let mut heads = Vec::with_capacity(self.runs);
        let mut pieces = Vec::with_capacity(self.pieces);
        let run = |dots, first| heads.push(top_run(dots, first));
        let (starts, _) = self.each_run(|piece| pieces.push(piece), run)?;
        self.each_minute(|numbers, minute| {
            for head in &mut heads[numbers] {
                head.minute = minute;
            }
        })?;
        self.each_parent(&starts, |number, _, parent, side| {
            heads[number].set_parent(Some(parent), side);
            Some(())
        })?;
        Some((heads, pieces))
    }

    /// Calls `piece` for each live or deleted part of a run, then `run` with the run's dots and the index of its first
    /// piece. Returns each run's first sequence number, and the number of live elements.
    #[inline(never)]
    fn each_run(
        &self,
        mut piece: impl FnMut(Piece),
        mut run: impl FnMut(DotRun, usize),
    ) -> Option<(Vec<u64>, u64)> {
        let (mut shapes, mut lens, mut gaps) = (self.shapes, self.lens, self.gaps);
        let mut ranges = self.ranges.unwrap_or_default().iter();
        let mut starts = vec![0; self.runs];
        let (mut pieces, mut living) = (0, 0u64);
        for (replica, numbers) in &self.owners {
            // The dot after the previous run, and the end of the range that holds that run.
            let (mut free, mut end) = (1, 1);
            for start in &mut starts[numbers.clone()] {
                if self.ranges.is_none() {
                    (free, end) = (free + gaps.short_varint()?, limits::SEQ_MAX + 1);
                } else if free == end {
                    let range = ranges.next().filter(|it| it.start.replica == *replica)?;
                    (free, end) = (range.start.seq, range.end());
                }
                let (mut shape, first, mut len) = (shapes.short_varint()?, pieces, 0);
                // `shape` is twice the number of remaining pieces, plus 1 if the next piece is live. Live and deleted
                // pieces alternate.
                loop {
                    shape = shape.checked_sub(2)?;
                    let mut more = lens.short_varint()?;
                    if more == 0 && self.ranges.is_some() {
                        more = end.saturating_sub(free + len);
                    }
                    len += more;
                    if more == 0 || len > u32::MAX.into() {
                        return None;
                    }
                    piece(Piece::new(more, shape & 1 == 1));
                    living += more * (shape & 1);
                    pieces += 1;
                    if shape < 2 {
                        break;
                    }
                    shape ^= 1;
                }
                (*start, free) = (free, free + len);
                if free > end {
                    return None;
                }
                let start = Dot::new(*replica, *start);
                run(DotRun { start, len }, first);
            }
            if self.ranges.is_some() && free != end {
                return None;
            }
        }
        let is_all = shapes.0.is_empty() && lens.0.is_empty() && gaps.0.is_empty();
        (is_all && ranges.len() == 0 && pieces == self.pieces).then_some((starts, living))
    }

    /// Calls `each` with each range of consecutive runs that were inserted in the same minute, and with that minute.
    #[inline(never)]
    fn each_minute(&self, mut each: impl FnMut(Range<usize>, Minute)) -> Option<()> {
        let (mut minutes, mut minute) = (self.minutes, self.base);
        if minute > u32::MAX.into() {
            return None;
        }
        let mut number = 0;
        while number < self.runs {
            let zigzag = minutes.short_varint()?;
            minute = minute.wrapping_add((zigzag >> 1) ^ (zigzag & 1).wrapping_neg());
            // Typing produces many runs in the same minute, so consume all zero time differences at once.
            let end = number + 1 + minutes.zeros();
            let numbers = (end <= self.runs).then_some(number..end)?;
            each(numbers, Minute::new(u32::try_from(minute).ok()?));
            number = end;
        }
        minutes.0.is_empty().then_some(())
    }

    /// Calls the callback with the index, first dot, Fugue parent and side of each run that has a parent. Stops if the
    /// callback rejects a run. `starts` holds each run's first sequence number.
    #[inline(never)]
    fn each_parent(
        &self,
        starts: &[u64],
        mut each: impl FnMut(usize, Dot, Dot, Side) -> Option<()>,
    ) -> Option<()> {
        let (mut parents, are_several) = (self.parents, self.owners.len() > 1);
        for (replica, numbers) in self.owners.iter().cloned() {
            let (starts, places) = (&starts[..numbers.end], &self.places[..numbers.end]);
            for number in numbers {
                let (start, place) = (Dot::new(replica, starts[number]), places[number]);
                let mut parent = start;
                match place {
                    LEFT | RIGHT => {
                        if are_several {
                            let owner = usize::try_from(parents.short_varint()?).ok()?;
                            parent.replica = self.owners.get(owner)?.0;
                        }
                        let seq = parents.mixed_varint()?;
                        // A parent by the same replica is older than the run, so it is stored as a distance back.
                        let is_own = parent.replica == replica;
                        parent.seq = if is_own {
                            start.seq.wrapping_sub(seq)
                        } else {
                            seq
                        };
                    }
                    NEXT => parent.seq -= 1,
                    TOP => continue,
                    _ => return None,
                }
                each(number, start, parent, side(place))?;
            }
        }
        parents.0.is_empty().then_some(())
    }
}
