//! What stands in a list or a tree, as bytes.

use super::{kind_code, kind_of};
use crate::codec::columns::{Column, Columns};
use crate::codec::names::Names;
use crate::codec::page::Shown;
use crate::codec::runs::Living;
use crate::codec::varint::{DecodeError, Reader, Writer};
use crate::codec::{runs, value};
use crate::container::cell::{Again, Cell, Cells, CellsView, Moved};
use crate::sequence::RunItems;
use crate::{Dot, Kind, Minute, Sequence};

/// The fewest bytes of a cell.
const CELL_BYTES: usize = 2;

/// What a cell that says something of another one takes of memory beyond its own, in bytes of input.
const PLACE_WEIGHT: usize = 3;
const CHILD: u8 = 0x10;
const NODE: u8 = 0x20;
const PLACE: u8 = 0x30;

/// Flag of what makes an element or a node: it was there before.
const AGAIN: u8 = 0x40;

/// Flag of a node or a place: it is under another node.
const UNDER: u8 = 0x01;

impl Living for Cells {
    /// What each is, then what each holds.
    fn write(columns: &mut Columns, views: &[CellsView<'_>], names: &Names) {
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

impl Shown for Cells {
    /// Plain values, as in a delta.
    fn write(out: &mut Writer, all: &Sequence<Self>) {
        let views: Vec<_> = all.contents().collect();
        let names = Names {
            replicas: Vec::new(),
            base: Minute::default(),
        };
        let mut columns = Columns::default();
        <Self as Living>::write(&mut columns, &views, &names);
        columns.end_part(out);
    }

    fn read(input: &mut Reader<'_>, count: usize) -> Result<Self, DecodeError> {
        let names = Names {
            replicas: Vec::new(),
            base: Minute::default(),
        };
        let cells = read_living(input, Kind::List, count, &names)?;
        input.finish()?;
        if !cells.are_values() {
            return Err(input.error("impossible element"));
        }
        Ok(cells)
    }
}

pub(super) fn read_cells(
    input: &mut Reader<'_>,
    kind: Kind,
    names: &Names,
) -> Result<RunItems<Cells>, DecodeError> {
    let shapes = runs::read(input, names)?;
    let cells = read_living(input, kind, shapes.living, names)?;
    Ok(shapes.with(cells, |at, cells| at + cells))
}

/// What each is, then what each holds.
fn read_living(
    input: &mut Reader<'_>,
    kind: Kind,
    count: usize,
    names: &Names,
) -> Result<Cells, DecodeError> {
    input.turn_to(Column::Codes);
    let codes = input.raw(count)?;
    input.weigh(count.saturating_mul(CELL_BYTES - 1))?;
    input.turn_to(Column::Contents);
    if kind == Kind::List && codes.iter().all(|&code| code == value::INT) {
        return Ok(Cells::Ints(input.ints(count)?));
    }
    let mut codes = codes.iter();
    let cells = input.times(count, 1, |input, _| {
        let code = codes.next().expect("a code for each cell");
        read_cell(input, kind, *code, names)
    })?;
    Ok(Cells::Any(cells))
}

fn cell_code(cell: &Cell) -> u8 {
    match cell {
        Cell::Value(value) => value::code(value),
        Cell::Child(_) => CHILD,
        Cell::Node { .. } => NODE,
        Cell::Place(_) => PLACE,
        Cell::Again(again) => AGAIN | cell_code(&again.cell),
    }
}

/// What a cell holds; what it is was said before.
fn write_cell(out: &mut Writer, cell: &Cell, names: &Names) {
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
        Cell::Again(again) => {
            out.weigh(PLACE_WEIGHT);
            names.write_dot(out, again.of);
            write_cell(out, &again.cell, names);
        }
    }
}

/// A cell of a list or a tree, as `kind` says.
fn read_cell(
    input: &mut Reader<'_>,
    kind: Kind,
    code: u8,
    names: &Names,
) -> Result<Cell, DecodeError> {
    if code & AGAIN == 0 {
        return read_made(input, kind, code, names);
    }
    input.weigh(PLACE_WEIGHT)?;
    let of = names.read_dot(input)?;
    let cell = read_made(input, kind, code & !AGAIN, names)?;
    if cell.made().is_none() {
        return Err(input.error("impossible element"));
    }
    Ok(Cell::Again(Box::new(Again { of, cell })))
}

fn read_made(
    input: &mut Reader<'_>,
    kind: Kind,
    code: u8,
    names: &Names,
) -> Result<Cell, DecodeError> {
    let fits = match code {
        NODE => kind == Kind::Tree,
        PLACE => true,
        _ => kind == Kind::List,
    };
    if !fits {
        return Err(input.error("impossible element"));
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
        _ => return Err(input.error("impossible element")),
    };
    if code == NODE {
        return Ok(Cell::Node { under });
    }
    input.weigh(PLACE_WEIGHT)?;
    Ok(Cell::Place(Box::new(Moved {
        under,
        of: names.read_dot(input)?,
        stamp: names.read_stamp(input)?,
    })))
}
