//! A large text or list of a saved document, by itself: what hangs on what as columns in order of dot, and what it
//! shows in reading order. So whoever only reads it needs no tree, and who did not change it writes it as it came.

use std::borrow::Cow;

use super::names::Steps;
use super::packed;
use super::runs::{place, side, LEFT, NEXT, RIGHT, TOP};
use super::varint::{DecodeError, Reader, Writer};
use crate::container::{Page, PAGE_MIN};
use crate::sequence::content::{Chars, Content};
use crate::sequence::link::RunLink;
use crate::sequence::table::{Head, Piece, Sink};
use crate::sequence::ties::Ties;
use crate::{limits, Dot, DotRun, Interval, Minute, ReplicaId, Sequence};

/// The first byte of a page that is not compressed.
const PAGE: u8 = 0;
/// What a run and a piece take of memory, in bytes of input.
const RUN_BYTES: usize = 5;
const PIECE_BYTES: usize = 2;

const COLUMNS: usize = 7;

/// What stands in a page as it is read.
pub(crate) trait Shown: Content {
    /// Writes it.
    fn write(out: &mut Writer, all: &Sequence<Self>);
    /// Reads so many elements, to the end.
    fn read(input: &mut Reader<'_>, count: usize) -> Result<Self, DecodeError>;
}

impl Shown for Chars {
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
            return Err(input.error("text is not as long as it says"));
        }
        Ok(chars)
    }
}

/// The columns, filled a run at a time.
struct Columns<'a> {
    replicas: &'a [ReplicaId],
    runs: usize,
    pieces: usize,
    /// How many runs the replica has so far, and where the last one ends.
    of_one: u64,
    free: Dot,
    minute: Steps,
    out: [Writer; COLUMNS],
    is_too_long: bool,
}

impl Columns<'_> {
    fn end_replica(&mut self) {
        if self.of_one > 0 {
            self.out[0].varint(std::mem::take(&mut self.of_one));
        }
    }
}

impl<C: Content> Sink<C> for Columns<'_> {
    fn run(&mut self, run: &RunLink, pieces: &[Piece], _: usize) {
        let DotRun { start, len } = run.dots;
        self.is_too_long |= u32::try_from(len).is_err();
        if self.free.replica != start.replica || self.of_one == 0 {
            self.end_replica();
            self.free = Dot::new(start.replica, 1);
        }
        self.of_one += 1;
        self.runs += 1;
        self.pieces += pieces.len();
        let [_, shapes, lens, gaps, places, minutes, parents] = &mut self.out;
        let alive = pieces.first().is_some_and(|piece| piece.is_alive());
        shapes.varint((pieces.len() as u64) << 1 | u64::from(alive));
        for piece in pieces {
            lens.varint(piece.len());
        }
        gaps.varint(start.seq - self.free.seq);
        self.free = start.plus(len);
        let place = place(start, run.parent, run.side);
        places.byte(place);
        self.minute.write(minutes, u64::from(run.minute.get()));
        let Some(parent) = run.parent.filter(|_| place >= LEFT) else {
            return;
        };
        if self.replicas.len() > 1 {
            let number = self.replicas.binary_search(&parent.replica);
            parents.varint(number.expect("what hangs on what is all there") as u64);
        }
        parents.varint(if parent.replica == start.replica {
            start.seq - parent.seq
        } else {
            parent.seq
        });
    }

    fn content(&mut self, _: &[C::View<'_>]) {
        self.end_replica();
    }
}

/// The page of a sequence, of which `all` is all; `None` if it has a run too long for one.
pub(crate) fn write<C: Shown>(sequence: &Sequence<C>, all: Interval<'_>) -> Option<Page> {
    let mut replicas: Vec<ReplicaId> = sequence.known_runs().map(|run| run.start.replica).collect();
    replicas.dedup();
    replicas.shrink_to_fit();
    let base = sequence.first_minute().unwrap_or_default();
    let mut columns = Columns {
        replicas: &replicas,
        runs: 0,
        pieces: 0,
        of_one: 0,
        free: Dot::new(ReplicaId::new(0), 1),
        minute: Steps::from(base.get().into()),
        out: Default::default(),
        is_too_long: false,
    };
    sequence.give_with(all, false, &mut columns);
    let mut out = Writer::new();
    out.byte(PAGE);
    out.varint(base.get().into());
    out.count(columns.runs, RUN_BYTES);
    out.count(columns.pieces, 1);
    out.weigh(columns.pieces.saturating_mul(PIECE_BYTES - 1));
    for column in columns.out {
        out.bytes(&column.into_vec());
    }
    C::write(&mut out, sequence);
    out.weigh(replicas.len());
    let weight = out.weight();
    (!columns.is_too_long).then(|| Page::of(replicas, out.into_vec(), weight))
}

impl Page {
    pub(super) fn of(replicas: Vec<ReplicaId>, mut bytes: Vec<u8>, weight: usize) -> Self {
        let cost = packed::cost(bytes.len(), weight);
        packed::pack(&mut bytes, 0, weight);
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
        let plain = self.plain();
        let packed = packed::compress(&plain, self.cost, free);
        let bytes = packed.map_or(plain, Cow::Owned);
        let left = free - packed::excess(self.cost, &bytes);
        (bytes, left)
    }
}

/// A page, what it shows, and where its elements are, neighbours as one run.
pub(super) fn read<C: Shown>(
    replicas: Vec<ReplicaId>,
    bytes: &[u8],
) -> Result<(Page, C, Vec<DotRun>), DecodeError> {
    let unpacked = packed::unpack(bytes)?;
    let (plain, room) = match &unpacked {
        Some((plain, room)) => (&plain[..], *room),
        None => (bytes, usize::MAX),
    };
    let mut check = Check::default();
    let mut input = Reader::with_room(plain, room);
    input.weigh(replicas.len())?;
    read_runs(&mut input, &replicas, &mut check)?;
    if check.living < PAGE_MIN as u64 {
        return Err(input.error("text is not as long as it says"));
    }
    let count = usize::try_from(check.living).unwrap_or(usize::MAX);
    let shown = C::read(&mut input, count)?;
    let ties = check.ties.finish();
    let (known, holds) = ties.ok_or_else(|| input.error("an element hangs on nothing"))?;
    if !holds && sequence(plain, &replicas, &shown).is_none() {
        return Err(input.error("an element hangs on itself"));
    }
    let weight = input.weight();
    let page = match unpacked {
        Some(_) => Page {
            replicas,
            bytes: bytes.to_vec(),
            cost: packed::cost(plain.len(), weight),
        },
        None => Page::of(replicas, bytes.to_vec(), weight),
    };
    Ok((page, shown, known))
}

/// Makes the sequence of a page that was read, and of what it shows.
pub(crate) fn build<C: Content>(page: &Page, shown: &C) -> Sequence<C> {
    sequence(&page.plain(), &page.replicas, shown).expect("the bytes were checked")
}

fn sequence<C: Content>(plain: &[u8], replicas: &[ReplicaId], shown: &C) -> Option<Sequence<C>> {
    let (_, runs, pieces) = read_counts(&mut Reader::new(plain)).ok()?;
    let mut all = All {
        heads: Vec::with_capacity(runs),
        pieces: Vec::with_capacity(pieces),
        next: 0,
    };
    read_runs(&mut Reader::new(plain), replicas, &mut all).ok()?;
    Sequence::in_reading_order(&all.heads, &all.pieces, shown)
}

/// Who is told of the runs of a page.
trait Take {
    /// The next piece of the run that comes then.
    fn piece(&mut self, piece: Piece);
    /// The run of these pieces; whether it may be there.
    fn run(&mut self, run: &RunLink) -> bool;
}

/// Whether a page may be a text, without making one.
#[derive(Default)]
struct Check {
    ties: Ties,
    /// How many elements are alive.
    living: u64,
}

impl Take for Check {
    fn piece(&mut self, piece: Piece) {
        self.living += piece.len() * u64::from(piece.is_alive());
    }

    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn run(&mut self, run: &RunLink) -> bool {
        self.ties.add(run)
    }
}

/// All that a text is made of.
struct All {
    heads: Vec<Head>,
    pieces: Vec<Piece>,
    /// The first piece of the next run.
    next: usize,
}

impl Take for All {
    fn piece(&mut self, piece: Piece) {
        self.pieces.push(piece);
    }

    fn run(&mut self, run: &RunLink) -> bool {
        self.heads.push(Head::new(run, self.next, 0));
        self.next = self.pieces.len();
        true
    }
}

/// The first minute, and how many runs and pieces there are.
fn read_counts(input: &mut Reader<'_>) -> Result<(u64, usize, usize), DecodeError> {
    if input.byte()? != PAGE {
        return Err(input.error("unknown format"));
    }
    let (base, max) = (input.varint()?, u32::MAX as usize);
    let runs = input.count(max, "too many runs", RUN_BYTES)?;
    let pieces = input.count(max, "too many runs", 1)?;
    input.weigh(pieces.saturating_mul(PIECE_BYTES - 1))?;
    Ok((base, runs, pieces))
}

/// Tells of each run, until one is refused.
fn read_runs(
    input: &mut Reader<'_>,
    replicas: &[ReplicaId],
    to: &mut impl Take,
) -> Result<(), DecodeError> {
    // In a browser one function for all of them is less to load.
    #[cfg(target_arch = "wasm32")]
    let to: &mut dyn Take = to;
    each_run(input, replicas, to)
}

fn each_run<'a, T: Take + ?Sized>(
    input: &mut Reader<'a>,
    replicas: &[ReplicaId],
    to: &mut T,
) -> Result<(), DecodeError> {
    let (base, mut runs_left, mut pieces_left) = read_counts(input)?;
    let mut columns: [Reader<'a>; COLUMNS] = std::array::from_fn(|_| Reader::new(&[]));
    for column in &mut columns {
        *column = Reader::new(input.bytes()?);
    }
    let [counts, shapes, lens, gaps, places, minutes, parents] = &mut columns;
    let mut minute = Steps::from(base);
    for &replica in replicas {
        let mut free = 1u64;
        for _ in 0..counts.varint()? {
            let shape = shapes.varint()?;
            let left = runs_left
                .checked_sub(1)
                .zip(pieces_left.checked_sub((shape >> 1) as usize));
            (runs_left, pieces_left) = left.ok_or_else(|| input.error("too many runs"))?;
            let (mut len, mut is_alive) = (0, shape & 1 == 1);
            for _ in 0..shape >> 1 {
                let more = lens.varint()?;
                if more == 0 || more > u64::from(u32::MAX) - len {
                    return Err(input.error("impossible piece"));
                }
                len += more;
                to.piece(Piece::new(more, is_alive));
                is_alive = !is_alive;
            }
            let seq = free.checked_add(gaps.varint()?);
            let seq = seq.filter(|&seq| len > 0 && seq <= limits::SEQ_MAX + 1 - len);
            let start = Dot::new(replica, seq.ok_or_else(|| input.error("impossible run"))?);
            free = start.seq + len;
            let place = places.byte()?;
            let parent = match place {
                TOP => None,
                NEXT => Some(Dot::new(replica, start.seq - 1)),
                LEFT | RIGHT => {
                    let number = if replicas.len() > 1 {
                        parents.varint()?
                    } else {
                        0
                    };
                    let number = usize::try_from(number).ok();
                    let other = number.and_then(|number| replicas.get(number));
                    let &other = other.ok_or_else(|| input.error("unknown replica"))?;
                    let seq = parents.mixed_varint()?;
                    // It hangs on what was there before.
                    let seq = if other == replica {
                        start.seq.wrapping_sub(seq)
                    } else {
                        seq
                    };
                    Some(Dot::new(other, seq))
                }
                _ => return Err(input.error("impossible parent")),
            };
            let minute = minute.read(minutes, 0, u32::MAX.into(), "minute over 32 bits")?;
            let run = RunLink {
                dots: DotRun { start, len },
                parent,
                side: side(place),
                minute: Minute::new(minute as u32),
            };
            if !to.run(&run) {
                return Err(input.error("an element hangs on nothing"));
            }
        }
    }
    columns.iter().try_for_each(Reader::finish)?;
    if runs_left + pieces_left > 0 {
        return Err(input.error("fewer runs than it says"));
    }
    Ok(())
}
