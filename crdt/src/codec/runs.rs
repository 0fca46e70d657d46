//! Encodes the runs of a sequence as columns, in dot order.

use super::replica_table::ReplicaTable;
use super::size::RUN_SIZE;
use crate::bytes::{Column, ColumnWriter, DecodeError, DeltaCoder, Reader, Writer};
use crate::container::RunsView;
use crate::limits;
use crate::model::{Dot, DotRun, Minute, ReplicaId, Side};
use crate::sequence::RunTable;
use crate::sequence::{Chars, Content, Piece, RunHeader, RunItems, RunLink, RunSink, content};

/// The minimum encoded size of a run: one byte each for its piece count, one piece length, the gap to the previous
/// run's dots, its parent code and its time.
const RUN_BYTES: usize = 5;

/// The charge against the decoder's memory limit for each live or deleted part of a run, excluding its length byte.
const PIECE_BYTES: usize = 2;

/// Parent code: the run is a child of the Fugue tree's root.
pub(super) const TOP: u8 = 0;

/// Parent code: the run is the right child of the element whose dot directly precedes the run's first dot.
pub(super) const NEXT: u8 = 1;

/// Parent code: the run is a left child, and its parent's dot is encoded explicitly.
pub(super) const LEFT: u8 = 2;

/// Parent code: the run is a right child, and its parent's dot is encoded explicitly.
pub(super) const RIGHT: u8 = 3;

/// Returns the code that describes how a run is attached to its Fugue parent.
pub(super) fn place(start: Dot, parent: Option<Dot>, side: Side) -> u8 {
    match (parent, side) {
        (None, _) => TOP,
        (Some(_), Side::Left) => LEFT,
        (Some(parent), Side::Right) if parent.plus(1) == start => NEXT,
        (Some(_), Side::Right) => RIGHT,
    }
}

/// Returns the side that a parent code implies.
pub(super) fn side(place: u8) -> Side {
    if place == LEFT {
        Side::Left
    } else {
        Side::Right
    }
}

/// Encodes a sequence's live content, which is its last column.
pub(crate) trait ContentCodec: Content {
    /// Writes the live content of all runs.
    fn write(columns: &mut ColumnWriter, views: &[Self::View<'_>], names: &ReplicaTable);
}

/// Fills the columns a run at a time.
struct RunWriter<'a> {
    out: &'a mut Writer,
    columns: &'a mut ColumnWriter,
    names: &'a ReplicaTable,
    runs: usize,
    pieces: usize,
    /// The index of the previous run's replica in the replica table.
    number: u64,
    /// The dot that follows the last dot of the previous run.
    free: Option<Dot>,
}

/// Writes all columns of runs.
pub(crate) fn write<C: ContentCodec>(
    out: &mut Writer,
    columns: &mut ColumnWriter,
    runs: &RunsView<'_, C>,
    names: &ReplicaTable,
) {
    runs.give(&mut RunWriter {
        out,
        columns,
        names,
        runs: 0,
        pieces: 0,
        number: 0,
        free: None,
    });
}

impl<C: ContentCodec> RunSink<C> for RunWriter<'_> {
    fn run(&mut self, run: &RunLink, pieces: &[Piece], _: usize) {
        let columns = &mut *self.columns;
        self.runs += 1;
        self.pieces += pieces.len();
        let alive = pieces.first().is_some_and(|piece| piece.is_alive());
        let shape = (pieces.len() as u64) << 1 | u64::from(alive);
        columns.at(Column::Shapes).varint(shape);
        for piece in pieces {
            columns.at(Column::Lens).varint(piece.len());
        }
        // A run's start is relative to the end of the same replica's previous run.
        let start = run.dots.start;
        let free = self.free.filter(|free| free.replica == start.replica);
        if self.names.many() {
            let number = free.map_or_else(|| self.names.number(start.replica), |_| self.number);
            let replicas = columns.at(Column::Replicas);
            replicas.varint(number - self.number);
            self.number = number;
        }
        match free {
            None if columns.shared() => columns.step(Column::Seqs, 0, start.seq),
            _ => {
                let free = free.map_or(1, |free| free.seq);
                columns.at(Column::Gaps).varint(start.seq - free);
            }
        }
        self.free = Some(start.plus(run.dots.len));
        let place = place(start, run.parent, run.side);
        columns.at(Column::Places).byte(place);
        let base = u64::from(self.names.base.get());
        columns.step(Column::Minutes, base, u64::from(run.minute.get()));
        if let Some(parent) = run.parent.filter(|_| place >= LEFT) {
            let parents = columns.at(Column::Parents);
            self.names.write_replica(parents, parent.replica);
            // A parent by the same replica is older than the run, so it is stored as a distance back.
            parents.varint(if parent.replica == start.replica {
                start.seq - parent.seq
            } else {
                parent.seq
            });
        }
    }

    fn content(&mut self, views: &[C::View<'_>]) {
        let counts = self.columns.at(Column::Counts);
        counts.count(self.runs, RUN_BYTES);
        counts.weigh(self.pieces.saturating_mul(PIECE_BYTES));
        C::write(self.columns, views, self.names);
        // The next container's dots usually follow this container's, so encode them relative to the end of the last run.
        if let Some(free) = self.free {
            self.columns.step_from(Column::Seqs, free.seq);
        }
        self.columns.end_part(self.out);
    }
}

/// Decoded runs, before their content is read.
pub(crate) struct RunColumns {
    heads: Vec<RunHeader>,
    pieces: Vec<Piece>,
    /// The number of live elements.
    pub(super) living: usize,
}

impl RunColumns {
    /// Combines the decoded runs with their content. `skip(offset, count)` returns the offset in the content's storage
    /// (bytes, for a text) that lies `count` elements after `offset`.
    // Not inlined: browsers recompile a WebAssembly function that has a hot loop, which would include the whole caller.
    #[inline(never)]
    pub(super) fn with<C: Content>(
        self,
        content: C,
        mut skip: impl FnMut(usize, usize) -> usize,
    ) -> RunItems<C> {
        let Self {
            mut heads, pieces, ..
        } = self;
        let mut at = 0;
        for run in 0..heads.len() {
            let end = heads
                .get(run + 1)
                .map_or(pieces.len(), |next| next.piece as usize);
            let head = &mut heads[run];
            head.at = at as u32;
            let own = &pieces[head.piece as usize..end];
            let living = own.iter().filter(|piece| piece.is_alive());
            at = skip(at, living.map(|piece| piece.len() as usize).sum());
        }
        RunItems::from(RunTable::new(heads, pieces, content))
    }
}

/// Reads all columns except the content.
pub(crate) fn read(
    input: &mut Reader<'_>,
    names: &ReplicaTable,
) -> Result<RunColumns, DecodeError> {
    let (mut heads, pieces) = read_shapes(input)?;
    if heads.is_empty() {
        return Ok(RunColumns {
            heads,
            pieces,
            living: 0,
        });
    }
    read_starts(input, &mut heads, names)?;
    input.switch_to(Column::Places);
    let places = input.raw(heads.len())?;
    let mut minutes = input.switch_to_deltas(Column::Minutes, u64::from(names.base.get()));
    for head in &mut heads {
        let minute = minutes.read(input, 0, u64::from(u32::MAX), "minute over 32 bits")?;
        head.minute = Minute::new(minute as u32);
    }
    input.end_deltas(minutes);
    input.switch_to(Column::Parents);
    for (head, &place) in heads.iter_mut().zip(places) {
        let parent = read_parent(input, names, head.start, place)?;
        head.set_parent(parent, side(place));
    }
    let mut living = 0usize;
    for piece in pieces.iter().filter(|piece| piece.is_alive()) {
        let len = usize::try_from(piece.len()).unwrap_or(usize::MAX);
        living = living.saturating_add(len);
    }
    if living > input.free() {
        return Err(input.error("input ends early"));
    }
    Ok(RunColumns {
        heads,
        pieces,
        living,
    })
}

/// Reads how each run divides into live and deleted pieces, and the length of each piece.
fn read_shapes(input: &mut Reader<'_>) -> Result<(Vec<RunHeader>, Vec<Piece>), DecodeError> {
    input.switch_to(Column::Counts);
    let count = input.unweighed_count(u32::MAX as usize, "too many runs", RUN_BYTES)?;
    input.weigh_as(count * RUN_BYTES, count * RUN_SIZE)?;
    input.switch_to(Column::Shapes);
    let mut heads = Vec::with_capacity(count);
    let mut total = 0u64;
    let nothing = RunLink {
        dots: DotRun {
            start: Dot::new(ReplicaId::new(0), 0),
            len: 0,
        },
        parent: None,
        side: Side::Right,
        minute: Minute::default(),
    };
    for _ in 0..count {
        let code = input.varint()?;
        if code < 2 {
            return Err(input.error("empty run"));
        }
        // The content offset `at` temporarily stores whether the first piece is live.
        heads.push(RunHeader::new(&nothing, total as usize, code as usize & 1));
        total = total.saturating_add(code >> 1);
        if total > input.free().min(u32::MAX as usize) as u64 {
            return Err(input.error("input ends early"));
        }
    }
    input.weigh((total as usize).saturating_mul(PIECE_BYTES))?;
    let mut pieces: Vec<Piece> = Vec::with_capacity(total as usize);
    input.switch_to(Column::Lens);
    for run in 0..heads.len() {
        let end = heads
            .get(run + 1)
            .map_or(total as usize, |next| next.piece as usize);
        let head = &mut heads[run];
        let mut is_alive = head.at == 1;
        while pieces.len() < end {
            let len = input.varint()?;
            if len == 0 || len > limits::SEQ_MAX - head.len {
                return Err(input.error("invalid run segment"));
            }
            head.len += len;
            pieces.push(Piece::new(len, is_alive));
            is_alive = !is_alive;
        }
    }
    Ok((heads, pieces))
}

fn read_starts(
    input: &mut Reader<'_>,
    runs: &mut [RunHeader],
    names: &ReplicaTable,
) -> Result<(), DecodeError> {
    let mut number = 0u64;
    input.switch_to(Column::Replicas);
    for run in &mut *runs {
        if names.many() {
            number = number.saturating_add(input.varint()?);
        }
        run.start.replica = names.replica(number, input)?;
    }
    let mut free = None;
    input.switch_to(Column::Gaps);
    for run in runs {
        let from = free.filter(|free: &Dot| free.replica == run.start.replica);
        let max = limits::SEQ_MAX + 1 - run.len;
        run.start.seq = if from.is_none() && input.has_shared_columns() {
            let mut seqs = input.switch_to_deltas(Column::Seqs, 0);
            let seq = seqs.read(input, 1, max, "seq out of range")?;
            input.end_deltas(seqs);
            input.switch_to(Column::Gaps);
            seq
        } else {
            let seq = from.map_or(1, |from| from.seq).checked_add(input.varint()?);
            let seq = seq.filter(|&seq| seq <= max);
            seq.ok_or_else(|| input.error("seq out of range"))?
        };
        free = Some(run.start.plus(run.len));
    }
    input.switch_to(Column::Seqs);
    input.end_deltas(DeltaCoder::from(free.map_or(1, |free| free.seq)));
    Ok(())
}

fn read_parent(
    input: &mut Reader<'_>,
    names: &ReplicaTable,
    start: Dot,
    place: u8,
) -> Result<Option<Dot>, DecodeError> {
    match place {
        TOP => Ok(None),
        NEXT if start.seq > 1 => Ok(Some(Dot::new(start.replica, start.seq - 1))),
        LEFT | RIGHT => {
            let replica = names.read_replica(input)?;
            let mut seq = input.seq()?;
            if replica == start.replica {
                let before = start.seq.checked_sub(seq).filter(|&seq| seq > 0);
                seq = before.ok_or_else(|| input.error("invalid parent"))?;
                if place == RIGHT && seq + 1 == start.seq {
                    return Err(input.error("non-canonical parent encoding"));
                }
            }
            Ok(Some(Dot::new(replica, seq)))
        }
        _ => Err(input.error("invalid parent")),
    }
}

impl ContentCodec for Chars {
    /// Writes the byte length minus the character count, then the UTF-8 of all runs.
    fn write(columns: &mut ColumnWriter, texts: &[&str], _: &ReplicaTable) {
        let more = |text: &&str| text.len() - content::extent(text).chars;
        let more = texts.iter().map(more).sum::<usize>() as u64;
        columns.at(Column::Codes).varint(more);
        for text in texts {
            columns.at(Column::Texts).raw(text.as_bytes());
        }
    }
}

/// Reads the text of all runs and returns whether it is ASCII. This is the only UTF-8 validation.
fn read_text<'a>(input: &mut Reader<'a>, chars: usize) -> Result<(&'a str, bool), DecodeError> {
    input.switch_to(Column::Codes);
    let more = usize::try_from(input.varint()?).ok();
    input.switch_to(Column::Texts);
    let bytes = more.and_then(|more| chars.checked_add(more));
    let raw = input.raw(bytes.unwrap_or(usize::MAX))?;
    let text = std::str::from_utf8(raw).map_err(|_| input.error("text is not UTF-8"))?;
    let is_ascii = raw.len() == chars;
    if (is_ascii && !text.is_ascii()) || (!is_ascii && text.chars().count() != chars) {
        return Err(input.error("text length mismatch"));
    }
    Ok((text, is_ascii))
}

pub(super) fn read_texts(
    input: &mut Reader<'_>,
    names: &ReplicaTable,
) -> Result<RunItems<Chars>, DecodeError> {
    let shapes = read(input, names)?;
    let (text, is_ascii) = read_text(input, shapes.living)?;
    Ok(shapes.with(Chars::from(text), |at, chars| {
        if is_ascii {
            return at + chars;
        }
        let mut rest = content::part(text, at..).char_indices();
        rest.nth(chars).map_or(text.len(), |(more, _)| at + more)
    }))
}
