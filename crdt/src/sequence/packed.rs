//! A packed in-memory form of a text's runs, at a few bytes per run. It is used while the text has no full `Sequence`.

use super::Sequence;
use super::bulk_load::build;
use super::content::Content;
use super::payload::{Piece, RunSink, RunStructure, TableBuilder};
use super::run::RunLink;
use crate::bytes::{RawReader, Writer};
use crate::model::{Dot, DotRun, Minute, ReplicaId, Side};

/// A packed [`RunStructure`]. It starts with the earliest minute of insertion, in four bytes. The layout is never sent or saved.
#[derive(Clone, Debug)]
pub(crate) struct PackedRuns(Box<[u8]>);

/// Flag: the run starts with live elements. It is one of the four low flag bits of a packed run's first varint. The higher
/// bits hold the number of live and deleted parts.
const ALIVE: u64 = 1;

/// Flag: the run has the same replica as the previous run.
const SAME: u64 = 2;

/// The mask of the two bits that encode a run's Fugue parent: the previous run's last element, the root, or an explicit
/// element (as its left or right child).
const PLACE: u64 = 0x0c;

const NEXT: u64 = 0;

const TOP: u64 = 0x04;

const LEFT: u64 = 0x08;

const RIGHT: u64 = 0x0c;

/// The bit position of the piece count (the number of live and deleted parts) in a run's first varint.
const PIECES: u32 = 4;

/// The estimated size of the packed runs is `FIRST` bytes plus `EACH` bytes per run.
const FIRST: usize = 17;

const EACH: usize = 6;

/// The previous run's last dot and time. The next run is encoded relative to them.
#[derive(Clone, Copy)]
struct PreviousRun {
    /// The last element of the previous run.
    last: Dot,
    minute: Minute,
}

impl PreviousRun {
    /// Returns the state before the first run.
    fn start(minute: Minute) -> Self {
        let last = Dot::new(ReplicaId::new(0), 0);
        Self { last, minute }
    }
}

impl From<&RunLink> for PreviousRun {
    fn from(run: &RunLink) -> Self {
        Self {
            last: run.dots.start.plus(run.dots.len - 1),
            minute: run.minute,
        }
    }
}

impl From<&RunStructure> for PackedRuns {
    fn from(frame: &RunStructure) -> Self {
        let mut out = Writer::after(Vec::with_capacity(FIRST + EACH * frame.heads().len()));
        let first = frame.heads().iter().map(|head| head.minute).min();
        let mut before = PreviousRun::start(first.unwrap_or_default());
        if let Some(first) = first {
            out.raw(&first.get().to_le_bytes());
        }
        for (number, head) in frame.heads().iter().enumerate() {
            let (run, pieces) = (head.link(), frame.pieces_of(number));
            write(&mut out, &run, pieces, before);
            before = PreviousRun::from(&run);
        }
        Self(out.into_vec().into())
    }
}

fn write(
    out: &mut Writer,
    run: &RunLink,
    pieces: &[Piece],
    PreviousRun { last, minute }: PreviousRun,
) {
    let start = run.dots.start;
    let place = match (run.parent, run.side) {
        (None, _) => TOP,
        (Some(parent), Side::Right) if parent == last => NEXT,
        (Some(_), Side::Right) => RIGHT,
        (Some(_), Side::Left) => LEFT,
    };
    let is_same = last.replica == start.replica && last.seq > 0;
    let is_alive = pieces.first().is_some_and(|piece| piece.is_alive());
    let flag = |flag, is_set| if is_set { flag } else { 0 };
    let flags = place | flag(SAME, is_same) | flag(ALIVE, is_alive);
    out.varint(((pieces.len() as u64) << PIECES) | flags);
    if is_same {
        out.varint(start.seq - last.seq);
    } else {
        out.u64_le(start.replica.get());
        out.varint(start.seq);
    }
    let later = run.minute.get().wrapping_sub(minute.get());
    out.signed(later.cast_signed().into());
    if let Some(parent) = run.parent.filter(|_| place != NEXT) {
        // The parent is usually an older element of the same replica.
        if parent.replica == start.replica && parent.seq < start.seq {
            out.varint(start.seq - parent.seq);
        } else {
            out.varint(0);
            out.u64_le(parent.replica.get());
            out.varint(parent.seq);
        }
    }
    for piece in pieces {
        out.varint(piece.len());
    }
}

/// Reads the next run, and replaces `pieces` with its live and deleted parts.
fn read(
    input: &mut RawReader<'_>,
    pieces: &mut PieceBuffer,
    PreviousRun { last, minute }: PreviousRun,
) -> Option<RunLink> {
    let flags = input.varint()?;
    let start = if flags & SAME > 0 {
        last.plus(input.varint()?)
    } else {
        read_dot(input)?
    };
    let zigzag = input.varint()?;
    let later = (zigzag >> 1) ^ (zigzag & 1).wrapping_neg();
    let minute = minute.get().wrapping_add(later as u32);
    let place = flags & PLACE;
    let parent = match place {
        NEXT => Some(last),
        TOP => None,
        _ => Some(match input.varint()? {
            0 => read_dot(input)?,
            older => Dot::new(start.replica, start.seq - older),
        }),
    };
    let side = match place {
        LEFT => Side::Left,
        _ => Side::Right,
    };
    let (mut len, mut is_alive) = (0, flags & ALIVE > 0);
    pieces.clear();
    for _ in 0..flags >> PIECES {
        let piece = Piece::new(input.varint()?, is_alive);
        len += piece.len();
        is_alive = !is_alive;
        pieces.push(piece);
    }
    Some(RunLink {
        dots: DotRun { start, len },
        parent,
        side,
        minute: Minute::new(minute),
    })
}

#[inline]
fn read_dot(input: &mut RawReader<'_>) -> Option<Dot> {
    let replica = ReplicaId::new(u64::from_le_bytes(input.raw()?));
    Some(Dot::new(replica, input.varint()?))
}

/// The pieces of one run. WebAssembly uses a vector to reduce code size.
#[cfg(not(target_arch = "wasm32"))]
type PieceBuffer = smallvec::SmallVec<Piece, 8>;
#[cfg(target_arch = "wasm32")]
type PieceBuffer = Vec<Piece>;

impl PackedRuns {
    /// Returns the earliest minute of insertion. O(1).
    pub(crate) fn first_minute(&self) -> Option<Minute> {
        Some(Minute::new(u32::from_le_bytes(*self.0.first_chunk()?)))
    }

    /// Calls `each` with every run in dot order.
    pub(crate) fn each(&self, mut each: impl FnMut(&RunLink)) {
        self.each_with_pieces(&mut |run, _| each(run));
    }

    /// Like [`Self::each`], but also passes each run's pieces.
    fn each_with_pieces(&self, each: &mut dyn FnMut(&RunLink, &[Piece])) {
        let Some(first) = self.first_minute() else {
            return;
        };
        let mut input = RawReader(&self.0[size_of::<u32>()..]);
        let (mut before, mut pieces) = (PreviousRun::start(first), PieceBuffer::new());
        while !input.0.is_empty() {
            let run = read(&mut input, &mut pieces, before).expect("the packed runs are valid");
            each(&run, &pieces);
            before = PreviousRun::from(&run);
        }
    }

    /// Counts the runs. O(n).
    pub(crate) fn len(&self) -> usize {
        let mut len = 0;
        self.each(|_| len += 1);
        len
    }

    /// Whether there are at least `count` runs. O(1) if `count` is at most 1.
    pub(crate) fn has(&self, count: usize) -> bool {
        count <= usize::from(!self.0.is_empty()) || self.len() >= count
    }

    /// Sends all runs and their live content to a sink.
    pub(crate) fn give<C: Content>(&self, content: &C, sink: &mut dyn RunSink<C>) {
        let mut at = 0;
        self.each_with_pieces(&mut |run, pieces| {
            let living = pieces.iter().filter(|piece| piece.is_alive());
            let living = living.map(|piece| piece.len() as usize).sum();
            let raw = content.raw_len_from(at, living);
            sink.run(run, pieces, raw);
            at += raw;
        });
        sink.content(&[content.view(0..content.extent().chars)]);
    }
}

impl<C: Content> Sequence<C> {
    /// Builds a sequence from runs and their live content. The runs must form a valid Fugue tree.
    pub(crate) fn from_packed(runs: &PackedRuns, content: &C) -> Self {
        let mut table = TableBuilder::with_capacity(runs.len());
        runs.give(content, &mut table);
        let table = table.finish();
        let built = build(&table.frame().columns(table.content()));
        built.expect("every run has a parent")
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::primitives::{Chars, PieceItem, RunItems};
    use crate::sequence::validate::linear_tests::{made, runs};
    use crate::testing::test;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn packing_and_unpacking_preserves_runs(of in made(), minutes in prop::collection::vec(any::<u32>(), 12)) {
            let mut items = runs(&of);
            for (item, minute) in items.iter_mut().zip(minutes) {
                item.minute = Minute::new(minute);
                let piece = |len, text: Option<&str>| PieceItem { len, content: text.map(Chars::from) };
                // Make some runs fully deleted, and delete the first element of others.
                let len = item.len();
                if len < 3 {
                    item.pieces = piece(1, None).into();
                }
                if len == 2 {
                    item.pieces.push(piece(1, Some("é")));
                }
            }
            let items = RunItems::from(items);
            let Some(many) = items.many() else {
                return Ok(());
            };
            let dense = PackedRuns::from(many.frame());
            prop_assert_eq!(dense.len(), items.len());
            prop_assert_eq!(dense.first_minute(), items.links().map(|run| run.minute).min());
            let mut table = TableBuilder::with_capacity(0);
            dense.give(many.content(), &mut table);
            prop_assert_eq!(RunItems::from(table.finish()), items);
        }
    }
}
