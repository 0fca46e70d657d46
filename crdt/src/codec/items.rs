//! What a delta says of each container, as bytes.

mod cells;

use self::cells::read_cells;
use super::columns::{Column, Columns};
use super::entries::{ENTRY_BYTES, MARK_BYTES};
use super::names::Names;
use super::varint::{DecodeError, Reader, Writer};
use super::{entries, runs, value};
use crate::container::cell;
use crate::container::text::{Anchor, Span, TextItems};
use crate::container::{BodyItems, Entries, Said};
use crate::counter::Tally;
use crate::map::MapItem;
use crate::name::Name;
use crate::sequence::run::Side;
use crate::{limits, Kind, Minute, ReplicaId, Value};

/// What a map says is there: the key and kind of a container.
type Slot = (Name, Kind);

/// A kind as a number.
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
        return Err(input.over("key too long", limits::KEY_BYTES_MAX));
    }
    Ok(key)
}

pub(super) fn write(out: &mut Writer, columns: &mut Columns, said: &Said<'_>, names: &Names) {
    let (entry, mark) = ((names, ENTRY_BYTES), (names, MARK_BYTES));
    match said {
        Said::Map { values, children } => {
            write_values(out, columns, values, names);
            let write_slot = |out: &mut Writer, before: Option<&Slot>, (key, kind): &Slot| {
                entries::write_key(out, before.map(|(key, _)| key), key);
                out.byte(kind_code(*kind));
            };
            entries::write(out, columns, children, entry, write_slot, |_, ()| {});
        }
        Said::List(runs) | Said::Tree(runs) => runs::write(out, columns, runs, names),
        Said::Text { runs, marks } => {
            runs::write(out, columns, runs, names);
            let write_span =
                |out: &mut Writer, _: Option<&Span>, span: &Span| write_span(out, span, names);
            entries::write(out, columns, marks, mark, write_span, write_value);
        }
        Said::Set(elements) => {
            let write_element =
                |out: &mut Writer, _: Option<&Value>, value: &Value| value::write(out, value);
            entries::write(out, columns, elements, entry, write_element, |_, ()| {});
        }
        Said::Counter(tallies) => {
            columns.at(Column::Counts).count(tallies.len(), TALLY_BYTES);
            let base = u64::from(names.base.get());
            for tally in &**tallies {
                names.write_lone_dot(columns, tally.dot);
                columns.count_from(Column::Minutes, base, u64::from(tally.minute.get()));
                columns.at(Column::Contents).varint(tally.up);
                columns.at(Column::Contents).varint(tally.down);
                columns.end_part(out);
            }
            columns.end_part(out);
        }
    }
}

/// The values of a map.
pub(super) fn write_values(
    out: &mut Writer,
    columns: &mut Columns,
    all: &Entries<'_, Name, Value>,
    names: &Names,
) {
    let names = (names, ENTRY_BYTES);
    entries::write(out, columns, all, names, entries::write_key, write_value);
}

pub(super) fn read_values_of(
    input: &mut Reader<'_>,
    names: &Names,
) -> Result<Vec<MapItem<Name, Value>>, DecodeError> {
    entries::read(input, names, ENTRY_BYTES, entries::read_key, read_values)
}

fn write_value(columns: &mut Columns, value: &Value) {
    columns.at(Column::Codes).byte(value::code(value));
    value::write_content(columns.at(Column::Contents), value);
}

pub(super) fn read(
    input: &mut Reader<'_>,
    kind: Kind,
    names: &Names,
) -> Result<BodyItems, DecodeError> {
    Ok(match kind {
        Kind::Map => BodyItems::Map {
            values: read_values_of(input, names)?,
            children: entries::read(input, names, ENTRY_BYTES, read_slot, |_, _| Ok(()))?,
        },
        Kind::List => BodyItems::List(read_cells(input, kind, names)?),
        Kind::Tree => BodyItems::Tree(read_cells(input, kind, names)?),
        Kind::Text => BodyItems::Text(TextItems {
            runs: runs::read_texts(input, names)?,
            marks: entries::read(
                input,
                names,
                MARK_BYTES,
                |input, _| read_span(input, names),
                read_values,
            )?,
        }),
        Kind::Set => {
            let element = |input: &mut Reader<'_>, _: Option<&Value>| value::read(input);
            BodyItems::Set(entries::read(
                input,
                names,
                ENTRY_BYTES,
                element,
                |_, _| Ok(()),
            )?)
        }
        Kind::Counter => BodyItems::Counter(read_tallies(input, names)?),
    })
}

fn read_values<K>(
    input: &mut Reader<'_>,
    items: &mut [MapItem<K, Value>],
) -> Result<(), DecodeError> {
    value::read_all(input, items.iter_mut().map(|item| &mut item.sibling.value))
}

fn read_slot(
    input: &mut Reader<'_>,
    before: Option<&(Name, Kind)>,
) -> Result<(Name, Kind), DecodeError> {
    let key = entries::read_key(input, before.map(|(key, _)| key))?;
    let code = input.byte()?;
    Ok((key, kind_of(code, input)?))
}

/// The fewest bytes of a replica's part of a counter.
const TALLY_BYTES: usize = 4;

/// Flags of an end of a mark: which side of the character, and whether there is one.
const AFTER: u8 = 1;
const AT: u8 = 2;

fn write_anchor(out: &mut Writer, anchor: Anchor, names: &Names) {
    let side = if anchor.side == Side::Right { AFTER } else { 0 };
    out.byte(side | if anchor.at.is_some() { AT } else { 0 });
    anchor.at.iter().for_each(|dot| names.write_dot(out, *dot));
}

fn read_anchor(input: &mut Reader<'_>, names: &Names) -> Result<Anchor, DecodeError> {
    let flags = input.byte()?;
    if flags & !(AFTER | AT) != 0 {
        return Err(input.error("impossible anchor"));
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

fn write_span(out: &mut Writer, span: &Span, names: &Names) {
    out.str(&span.name);
    write_anchor(out, span.start, names);
    write_anchor(out, span.end, names);
    out.varint(u64::from(span.level));
}

fn read_span(input: &mut Reader<'_>, names: &Names) -> Result<Span, DecodeError> {
    let name = read_key(input)?.to_owned();
    let (start, end) = (read_anchor(input, names)?, read_anchor(input, names)?);
    let level = u32::try_from(input.varint()?);
    Ok(Span {
        name,
        start,
        end,
        level: level.map_err(|_| input.error("level over 32 bits"))?,
    })
}

fn read_tallies(input: &mut Reader<'_>, names: &Names) -> Result<Vec<Tally>, DecodeError> {
    input.turn_to(Column::Counts);
    let count = input.count(limits::REPLICAS_MAX, "too many replicas", TALLY_BYTES)?;
    input.each(count, TALLY_BYTES, |input, before| {
        let dot = names.read_lone_dot(input)?;
        if before
            .last()
            .is_some_and(|last: &Tally| last.dot.replica >= dot.replica)
        {
            return Err(input.error("replicas out of order"));
        }
        let (base, max) = (u64::from(names.base.get()), u64::from(u32::MAX));
        let minute = input.counted_from(Column::Minutes, base, max, "minute over 32 bits")?;
        input.turn_to(Column::Contents);
        let (up, down) = (input.varint()?, input.varint()?);
        if up.max(down) > limits::COUNTER_MAX {
            return Err(input.over("counter too large", limits::COUNTER_MAX));
        }
        Ok(Tally {
            dot,
            minute: Minute::new(minute as u32),
            up,
            down,
        })
    })
}

/// Every replica that is named, but those that entries bear the name of: these made changes of the delta.
pub(super) fn replicas(said: &Said<'_>, mut note: impl FnMut(ReplicaId)) {
    match said {
        Said::Map { .. } | Said::Set(_) => {}
        Said::List(runs) | Said::Tree(runs) => {
            runs.for_each_replica(&mut note);
            runs.for_each_content(|cells| {
                cell::named(cells).for_each(|dot| note(dot.replica));
            });
        }
        Said::Text { runs, marks } => {
            runs.for_each_replica(&mut note);
            marks.for_each(|mark| {
                let anchors = mark.key.anchors();
                anchors.into_iter().for_each(|dot| note(dot.replica));
            });
        }
        Said::Counter(tallies) => tallies.iter().for_each(|tally| note(tally.dot.replica)),
    }
}

/// The first minute in which something of it was made.
pub(super) fn min_minute(said: &Said<'_>) -> Option<Minute> {
    let (a, b) = match said {
        Said::Map { values, children } => (values.first_minute(), children.first_minute()),
        Said::Set(elements) => (elements.first_minute(), None),
        Said::List(runs) | Said::Tree(runs) => {
            let mut first: Option<Minute> = None;
            runs.for_each_content(|cells| {
                for stamp in cell::stamps(cells) {
                    let minute = Minute::from(stamp);
                    first = Some(first.map_or(minute, |first| first.min(minute)));
                }
            });
            (runs.first_minute(), first)
        }
        Said::Text { runs, marks } => (runs.first_minute(), marks.first_minute()),
        Said::Counter(tallies) => (tallies.iter().map(|tally| tally.minute).min(), None),
    };
    a.into_iter().chain(b).min()
}
