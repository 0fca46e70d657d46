//! Encodes the payload of each container kind.

use super::chunk::ChunkContent;
use super::entries::{ENTRY_BYTES, MARK_BYTES};
use super::replica_table::ReplicaTable;
use super::runs::ContentCodec;
use super::size;
use super::{entries, revivals, runs, value};
use crate::bytes::{Column, ColumnWriter, DecodeError, Reader, Writer};
use crate::container::{BodyPayload, Cell, Cells, CellsView, EntriesView, MoveOp, cell};
use crate::container::{PayloadView, RestoreOp, RunsView, TextPayload};
use crate::limits::{self, Limit};
use crate::model::{Anchor, Dot, Kind, MarkSpan, Minute, ReplicaId, Side, Slot, Value};
use crate::sequence::{Chars, RunItems, Sequence};
use crate::types::{MapItem, Tally};
use crate::util::KeyString;

/// The key and slot of a linked child container.
type ChildKey = (KeyString, Slot);

/// Flag on the kind code of a link or a listed container: a generation follows.
pub(super) const GENERATION: u8 = 0x20;

/// Returns [`GENERATION`] unless the generation is 0, which is implied.
pub(super) fn generation_flag(generation: u32) -> u8 {
    if generation == 0 { 0 } else { GENERATION }
}

pub(super) fn write_generation(out: &mut Writer, generation: u32) {
    if generation > 0 {
        out.varint(u64::from(generation));
    }
}

/// Reads the generation that `flags` announces.
pub(super) fn read_generation(input: &mut Reader<'_>, flags: u8) -> Result<u32, DecodeError> {
    if flags & GENERATION == 0 {
        return Ok(0);
    }
    let generation = u32::try_from(input.varint()?).ok().filter(|&it| it > 0);
    generation.ok_or_else(|| input.error("invalid generation"))
}

/// Returns the wire code of a container kind.
pub(super) fn kind_code(kind: Kind) -> u8 {
    match kind {
        Kind::Map => 0,
        Kind::List => 1,
        Kind::Text => 2,
        Kind::Set => 3,
        Kind::Counter => 4,
        Kind::Tree => 5,
    }
}

pub(super) fn kind_of(code: u8, input: &Reader<'_>) -> Result<Kind, DecodeError> {
    Kind::ALL
        .get(usize::from(code))
        .copied()
        .ok_or_else(|| input.error("unknown kind"))
}

pub(super) fn read_key<'a>(input: &mut Reader<'a>) -> Result<&'a str, DecodeError> {
    let key = input.str()?;
    if key.len() > limits::KEY_BYTES_MAX {
        return Err(input.exceeds(Limit::KeyBytes));
    }
    Ok(key)
}

pub(crate) fn write(
    out: &mut Writer,
    columns: &mut ColumnWriter,
    payload: &PayloadView<'_>,
    names: &ReplicaTable,
) {
    let entry = (names, ENTRY_BYTES);
    match payload {
        PayloadView::Map { values, children } => {
            write_values(out, columns, values, names);
            let write_slot =
                |out: &mut Writer, before: Option<&ChildKey>, (key, slot): &ChildKey| {
                    entries::write_key(out, before.map(|(key, _)| key), key);
                    out.byte(kind_code(slot.kind) | generation_flag(slot.generation));
                    write_generation(out, slot.generation);
                };
            entries::write(out, columns, children, entry, write_slot, |_, ()| {});
        }
        PayloadView::List(runs) | PayloadView::Tree(runs) => runs::write(out, columns, runs, names),
        PayloadView::Text {
            runs,
            marks,
            revivals,
        } => {
            // An empty payload is otherwise invalid, so it announces revivals.
            if !revivals.is_empty() {
                write_text(
                    out,
                    columns,
                    (&RunsView::Lone(None), &EntriesView::Items(&[])),
                    names,
                );
                revivals::write(columns.at(Column::Contents), revivals, true, names);
                columns.end_part(out);
            }
            write_text(out, columns, (runs, marks), names);
        }
        PayloadView::Set(elements) => {
            let write_element =
                |out: &mut Writer, _: Option<&Value>, value: &Value| value::write(out, value);
            entries::write(out, columns, elements, entry, write_element, |_, ()| {});
        }
        PayloadView::Counter(tallies) => write_tallies(out, columns, tallies, names),
    }
}

fn write_text(
    out: &mut Writer,
    columns: &mut ColumnWriter,
    (runs, marks): (&RunsView<'_, Chars>, &EntriesView<'_, MarkSpan, Value>),
    names: &ReplicaTable,
) {
    runs::write(out, columns, runs, names);
    let write_span = |out: &mut Writer, _: Option<&MarkSpan>, span: &MarkSpan| {
        write_span(out, span, names);
    };
    entries::write(
        out,
        columns,
        marks,
        (names, MARK_BYTES),
        write_span,
        write_value,
    );
}

fn write_tallies(
    out: &mut Writer,
    columns: &mut ColumnWriter,
    tallies: &[Tally],
    names: &ReplicaTable,
) {
    // An empty payload is otherwise invalid, so it announces that some tallies are revivals.
    let has_revivals = tallies.iter().any(|it| it.revives.is_some());
    if has_revivals {
        columns.at(Column::Counts).varint(0);
    }
    columns.at(Column::Counts).count(tallies.len(), TALLY_BYTES);
    let base = u64::from(names.base.get());
    for tally in tallies {
        names.write_lone_dot(columns, tally.dot);
        columns.count_from(Column::Minutes, base, u64::from(tally.minute.get()));
        let contents = columns.at(Column::Contents);
        contents.varint(tally.up);
        contents.varint(tally.down);
        if has_revivals {
            contents.weigh(REVIVED_TALLY_WEIGHT);
            names.write_dot(contents, tally.original());
        }
        columns.end_part(out);
    }
    columns.end_part(out);
}

impl ContentCodec for Cells {
    /// Writes the type codes of all list or tree items (`Cell`s), then their contents.
    fn write(columns: &mut ColumnWriter, views: &[CellsView<'_>], names: &ReplicaTable) {
        let codes = columns.at(Column::Codes);
        let before = codes.len();
        for view in views {
            match view {
                CellsView::Ints(ints) => codes.fill(value::INT, ints.len()),
                CellsView::Any(cells) => cells.iter().for_each(|cell| codes.byte(cell_code(cell))),
            }
        }
        codes.weigh((codes.len() - before).saturating_mul(CELL_BYTES));
        let out = columns.at(Column::Contents);
        for view in views {
            match view {
                CellsView::Ints(ints) => ints.iter().for_each(|&int| out.signed(int)),
                CellsView::Any(cells) => cells.iter().for_each(|cell| write_cell(out, cell, names)),
            }
        }
    }
}

/// Writes the plain values of a map.
pub(super) fn write_values(
    out: &mut Writer,
    columns: &mut ColumnWriter,
    all: &EntriesView<'_, KeyString, Value>,
    names: &ReplicaTable,
) {
    let names = (names, ENTRY_BYTES);
    entries::write(out, columns, all, names, entries::write_key, write_value);
}

pub(super) fn read_values_of(
    input: &mut Reader<'_>,
    names: &ReplicaTable,
) -> Result<Vec<MapItem<KeyString, Value>>, DecodeError> {
    entries::read(input, names, ENTRY_BYTES, entries::read_key, read_values)
}

impl ChunkContent for Cells {
    /// Writes a list's plain values into a snapshot chunk, in the layout that a delta uses for them.
    fn write(out: &mut Writer, all: &Sequence<Self>) {
        let views: Vec<_> = all.contents().collect();
        let names = ReplicaTable {
            replicas: Vec::new(),
            base: Minute::default(),
        };
        let mut columns = ColumnWriter::default();
        <Self as ContentCodec>::write(&mut columns, &views, &names);
        columns.end_part(out);
    }

    fn read(input: &mut Reader<'_>, count: usize) -> Result<Self, DecodeError> {
        let names = ReplicaTable {
            replicas: Vec::new(),
            base: Minute::default(),
        };
        let cells = read_living(input, Kind::List, count, &names)?;
        input.finish()?;
        if !cells.are_values() {
            return Err(input.error("invalid element"));
        }
        Ok(cells)
    }
}

fn write_value(columns: &mut ColumnWriter, value: &Value) {
    columns.at(Column::Codes).byte(value::code(value));
    value::write_content(columns.at(Column::Contents), value);
}

pub(crate) fn read(
    input: &mut Reader<'_>,
    kind: Kind,
    names: &ReplicaTable,
) -> Result<BodyPayload, DecodeError> {
    Ok(match kind {
        Kind::Map => {
            let values = read_values_of(input, names)?;
            with_links(values, input, names)?
        }
        Kind::List => BodyPayload::List(read_cells(input, kind, names)?),
        Kind::Tree => BodyPayload::Tree(read_cells(input, kind, names)?),
        Kind::Text => BodyPayload::Text(read_text(input, names)?),
        Kind::Set => {
            let element = |input: &mut Reader<'_>, _: Option<&Value>| value::read(input);
            BodyPayload::Set(entries::read(
                input,
                names,
                ENTRY_BYTES,
                element,
                |_, _| Ok(()),
            )?)
        }
        Kind::Counter => BodyPayload::Counter(read_tallies(input, names)?),
    })
}

/// Reads the links of a map, which follow its plain values.
pub(super) fn with_links(
    values: Vec<MapItem<KeyString, Value>>,
    input: &mut Reader<'_>,
    names: &ReplicaTable,
) -> Result<BodyPayload, DecodeError> {
    let children = entries::read(input, names, ENTRY_BYTES, read_slot, |_, _| Ok(()))?;
    Ok(BodyPayload::Map { values, children })
}

fn read_text(input: &mut Reader<'_>, names: &ReplicaTable) -> Result<TextPayload, DecodeError> {
    let read_span = |input: &mut Reader<'_>, _: Option<&MarkSpan>| {
        input.weigh_as(0, size::MARK_SIZE)?;
        read_span(input, names)
    };
    let mut text = TextPayload::default();
    loop {
        text.runs = runs::read_texts(input, names)?;
        text.marks = entries::read(input, names, MARK_BYTES, read_span, read_values)?;
        if !(text.runs.is_empty() && text.is_plain()) {
            return Ok(text);
        }
        input.switch_to(Column::Contents);
        text.revivals = revivals::read(input, true, names)?.into();
    }
}

fn read_values<K>(
    input: &mut Reader<'_>,
    items: &mut [MapItem<K, Value>],
) -> Result<(), DecodeError> {
    value::read_all(input, items.iter_mut().map(|item| &mut item.sibling.value))
}

fn read_slot(input: &mut Reader<'_>, before: Option<&ChildKey>) -> Result<ChildKey, DecodeError> {
    let key = entries::read_key(input, before.map(|(key, _)| key))?;
    let code = input.byte()?;
    let kind = kind_of(code & !GENERATION, input)?;
    let generation = read_generation(input, code)?;
    Ok((key, Slot { kind, generation }))
}

fn read_cells(
    input: &mut Reader<'_>,
    kind: Kind,
    names: &ReplicaTable,
) -> Result<RunItems<Cells>, DecodeError> {
    let shapes = runs::read(input, names)?;
    let cells = read_living(input, kind, shapes.living, names)?;
    Ok(shapes.with(cells, |at, cells| at + cells))
}

/// Reads `count` live list or tree items (`Cell`s): all type codes, then all contents.
fn read_living(
    input: &mut Reader<'_>,
    kind: Kind,
    count: usize,
    names: &ReplicaTable,
) -> Result<Cells, DecodeError> {
    input.switch_to(Column::Codes);
    let codes = input.raw(count)?;
    let are_ints = kind == Kind::List && codes.iter().all(|&code| code == value::INT);
    input.weigh_as(count * (CELL_BYTES - 1), size::of_cells(count, are_ints))?;
    input.switch_to(Column::Contents);
    if are_ints {
        return Ok(Cells::Ints(input.ints(count)?));
    }
    let mut codes = codes.iter();
    let cells = input.times(count, 1, |input, _| {
        let code = codes.next().expect("a code for each cell");
        read_cell(input, kind, *code, names)
    })?;
    Ok(Cells::Any(cells))
}

/// The minimum encoded size of a list or tree item (`Cell`).
const CELL_BYTES: usize = 2;

/// The extra charge against the decoder's memory limit for a move or restore, which references another element.
const PLACE_WEIGHT: usize = 3;

const TALLY_BYTES: usize = 4;

/// The extra charge against the decoder's memory limit for each tally of a counter with revivals.
const REVIVED_TALLY_WEIGHT: usize = 4;

const CHILD: u8 = 0x10;

const NODE: u8 = 0x20;

const PLACE: u8 = 0x30;

/// Flag on the type code of a list or tree item: the item restores a deleted element or node.
const AGAIN: u8 = 0x40;

/// Flag of a tree node or move: a parent's dot follows.
const UNDER: u8 = 0x01;

fn cell_code(cell: &Cell) -> u8 {
    match cell {
        Cell::Value(value) => value::code(value),
        Cell::Child(_) => CHILD,
        Cell::Node { .. } => NODE,
        Cell::Place(_) => PLACE,
        Cell::Restore(again) => AGAIN | cell_code(&again.cell),
    }
}

/// Writes the content of a list or tree item. Its type code is written separately.
fn write_cell(out: &mut Writer, cell: &Cell, names: &ReplicaTable) {
    let write_under = |out: &mut Writer, under: &Option<Dot>| {
        out.byte(if under.is_some() { UNDER } else { 0 });
        if let Some(dot) = under {
            names.write_dot(out, *dot);
        }
    };
    match cell {
        Cell::Value(value) => value::write_content(out, value),
        Cell::Child(kind) => out.byte(kind_code(*kind)),
        Cell::Node { under } => write_under(out, under),
        Cell::Place(moved) => {
            out.weigh(PLACE_WEIGHT);
            write_under(out, &moved.under);
            names.write_dot(out, moved.of);
            names.write_stamp(out, moved.stamp);
        }
        Cell::Restore(again) => {
            out.weigh(PLACE_WEIGHT);
            names.write_dot(out, again.of);
            write_cell(out, &again.cell, names);
        }
    }
}

/// Reads the content of a list or tree item whose type code is `code`.
fn read_cell(
    input: &mut Reader<'_>,
    kind: Kind,
    code: u8,
    names: &ReplicaTable,
) -> Result<Cell, DecodeError> {
    if code & AGAIN == 0 {
        return read_made(input, kind, code, names);
    }
    input.weigh_as(PLACE_WEIGHT, PLACE_WEIGHT + size::REFERENCE_SIZE)?;
    let of = names.read_dot(input)?;
    let cell = read_made(input, kind, code & !AGAIN, names)?;
    if cell.made().is_none() {
        return Err(input.error("invalid element"));
    }
    Ok(Cell::Restore(Box::new(RestoreOp { of, cell })))
}

fn read_made(
    input: &mut Reader<'_>,
    kind: Kind,
    code: u8,
    names: &ReplicaTable,
) -> Result<Cell, DecodeError> {
    let fits = match code {
        NODE => kind == Kind::Tree,
        PLACE => true,
        _ => kind == Kind::List,
    };
    if !fits {
        return Err(input.error("invalid element"));
    }
    if code == CHILD {
        let code = input.byte()?;
        return kind_of(code, input).map(Cell::Child);
    }
    if !matches!(code, NODE | PLACE) {
        return value::read_sized(input, code).map(Cell::Value);
    }
    let under = match input.byte()? {
        0 => None,
        UNDER if kind == Kind::Tree => Some(names.read_dot(input)?),
        _ => return Err(input.error("invalid element")),
    };
    if code == NODE {
        return Ok(Cell::Node { under });
    }
    input.weigh_as(PLACE_WEIGHT, PLACE_WEIGHT + size::REFERENCE_SIZE)?;
    Ok(Cell::Place(Box::new(MoveOp {
        under,
        of: names.read_dot(input)?,
        stamp: names.read_stamp(input)?,
    })))
}

/// Flags for the anchor of a formatting mark. `AFTER`: the anchor is after its character. `AT`: the character's dot follows.
const AFTER: u8 = 1;

const AT: u8 = 2;

fn write_anchor(out: &mut Writer, anchor: Anchor, names: &ReplicaTable) {
    let side = if anchor.side == Side::Right { AFTER } else { 0 };
    out.byte(side | if anchor.at.is_some() { AT } else { 0 });
    anchor.at.iter().for_each(|dot| names.write_dot(out, *dot));
}

fn read_anchor(input: &mut Reader<'_>, names: &ReplicaTable) -> Result<Anchor, DecodeError> {
    let flags = input.byte()?;
    if flags & !(AFTER | AT) != 0 {
        return Err(input.error("invalid anchor"));
    }
    let at = if flags & AT == 0 {
        None
    } else {
        Some(names.read_dot(input)?)
    };
    let side = if flags & AFTER == 0 {
        Side::Left
    } else {
        Side::Right
    };
    Ok(Anchor { at, side })
}

fn write_span(out: &mut Writer, span: &MarkSpan, names: &ReplicaTable) {
    out.str(&span.name);
    write_anchor(out, span.start, names);
    write_anchor(out, span.end, names);
    out.varint(u64::from(span.level));
}

fn read_span(input: &mut Reader<'_>, names: &ReplicaTable) -> Result<MarkSpan, DecodeError> {
    let name = read_key(input)?.to_owned();
    let (start, end) = (read_anchor(input, names)?, read_anchor(input, names)?);
    let level = u32::try_from(input.varint()?);
    Ok(MarkSpan {
        name,
        start,
        end,
        level: level.map_err(|_| input.error("level over 32 bits"))?,
    })
}

fn read_tallies(input: &mut Reader<'_>, names: &ReplicaTable) -> Result<Vec<Tally>, DecodeError> {
    input.switch_to(Column::Counts);
    let mut count = input.count_within(limits::REPLICAS_MAX, Limit::Replicas, TALLY_BYTES)?;
    let has_revivals = count == 0;
    if has_revivals {
        count = input.count(usize::MAX, "too many revivals", TALLY_BYTES)?;
    }
    let mut last_owner = None;
    let tallies = input.each(count, TALLY_BYTES, |input, before: &[Tally]| {
        let dot = names.read_lone_dot(input)?;
        let (base, max) = (u64::from(names.base.get()), u64::from(u32::MAX));
        let minute = input.counted_from(Column::Minutes, base, max, "minute over 32 bits")?;
        input.switch_to(Column::Contents);
        let (up, down) = (input.varint()?, input.varint()?);
        if up.max(down) > limits::COUNTER_MAX {
            return Err(input.exceeds(Limit::Counter));
        }
        let mut revives = None;
        if has_revivals {
            input.weigh(REVIVED_TALLY_WEIGHT)?;
            revives = Some(names.read_dot(input)?).filter(|&it| it != dot);
        }
        let is_second = revives.is_none() && last_owner.replace(dot.replica) == Some(dot.replica);
        if is_second || before.last().is_some_and(|last| last.dot >= dot) {
            return Err(input.error("replicas out of order"));
        }
        Ok(Tally {
            dot,
            minute: Minute::new(minute as u32),
            up,
            down,
            revives,
        })
    })?;
    if has_revivals && tallies.iter().all(|it| it.revives.is_none()) {
        return Err(input.error("container without items"));
    }
    Ok(tallies)
}

/// Visits the replicas that a payload references. The authors of map, set and mark entries are skipped,
/// because the delta's version already lists them.
pub(super) fn replicas(payload: &PayloadView<'_>, mut note: impl FnMut(ReplicaId)) {
    match payload {
        PayloadView::Map { .. } | PayloadView::Set(_) => {}
        PayloadView::List(runs) | PayloadView::Tree(runs) => {
            runs.for_each_replica(&mut note);
            runs.for_each_content(|cells| {
                cell::named(cells).for_each(|dot| note(dot.replica));
            });
        }
        PayloadView::Text {
            runs,
            marks,
            revivals,
        } => {
            runs.for_each_replica(&mut note);
            for revival in revivals.iter() {
                note(revival.start.replica);
                note(revival.originals.start.replica);
            }
            marks.for_each(|mark| {
                let anchors = mark.key.anchors();
                anchors.into_iter().for_each(|dot| note(dot.replica));
            });
        }
        PayloadView::Counter(tallies) => {
            for tally in tallies.iter() {
                note(tally.dot.replica);
                note(tally.original().replica);
            }
        }
    }
}

/// Returns the earliest minute in a payload.
pub(super) fn min_minute(payload: &PayloadView<'_>) -> Option<Minute> {
    let (a, b) = match payload {
        PayloadView::Map { values, children } => (values.first_minute(), children.first_minute()),
        PayloadView::Set(elements) => (elements.first_minute(), None),
        PayloadView::List(runs) | PayloadView::Tree(runs) => {
            let mut first: Option<Minute> = None;
            runs.for_each_content(|cells| {
                for stamp in cell::stamps(cells) {
                    let minute = Minute::from(stamp);
                    first = Some(first.map_or(minute, |first| first.min(minute)));
                }
            });
            (runs.first_minute(), first)
        }
        PayloadView::Text {
            runs,
            marks,
            revivals,
        } => {
            let others = revivals
                .iter()
                .map(|it| it.minute)
                .chain(marks.first_minute());
            (runs.first_minute(), others.min())
        }
        PayloadView::Counter(tallies) => (tallies.iter().map(|tally| tally.minute).min(), None),
    };
    a.into_iter().chain(b).min()
}
