//! Columnar encoding, which groups similar fields so that they compress well.
//!
//! In a delta with few containers, each container has its own columns. In a delta with many containers, all of them
//! share one set of columns.

use std::cell::Cell;

use super::{DecodeError, Reader, Writer};

/// The columns, in encoding order.
#[derive(Clone, Copy)]
pub(crate) enum Column {
    /// Container kinds.
    Kinds,
    /// Item counts, and the parents of containers.
    Counts,
    Keys,
    Shapes,
    Lens,
    Replicas,
    Seqs,
    Gaps,
    Places,
    Minutes,
    Parents,
    Times,
    Counters,
    Codes,
    Contents,
    Texts,
}

const COLUMNS: usize = Column::Texts as usize + 1;

/// The columns are kept for the next delta if the output is no longer than this.
const SPARE_BYTES_MAX: usize = 1_024;

thread_local! {
    /// Empty columns with their capacity. Allocating them is a large part of encoding a small delta.
    static SPARE: Cell<Option<Box<ColumnWriter>>> = const { Cell::new(None) };
}

/// A buffer for each column.
#[derive(Default)]
pub(crate) struct ColumnWriter {
    all: [Writer; COLUMNS],
    /// The previous number of each column that stores numbers as differences.
    steps: [Option<DeltaCoder>; COLUMNS],
    /// Whether all containers share one set of columns.
    shared: bool,
}

impl ColumnWriter {
    /// Creates shared or per-container columns.
    pub(crate) fn new(shared: bool) -> Box<Self> {
        let mut columns = SPARE
            .try_with(Cell::take)
            .ok()
            .flatten()
            .unwrap_or_default();
        columns.shared = shared;
        columns
    }

    /// Whether all containers share one set of columns.
    pub(crate) fn shared(&self) -> bool {
        self.shared
    }

    /// Returns a column's buffer.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub(crate) fn at(&mut self, column: Column) -> &mut Writer {
        &mut self.all[column as usize]
    }

    /// Writes `number` as a difference from the column's previous number, or from `start` if it is the first.
    #[cfg_attr(target_arch = "wasm32", inline(never))]
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub(crate) fn step(&mut self, column: Column, start: u64, number: u64) {
        let steps = self.steps[column as usize].get_or_insert(DeltaCoder::from(start));
        steps.write(&mut self.all[column as usize], number);
    }

    /// Writes a number as a difference. The base is the column's previous number if all containers share the columns, and
    /// `start` otherwise.
    pub(crate) fn count_from(&mut self, column: Column, start: u64, number: u64) {
        if self.shared {
            self.step(column, start, number);
        } else {
            self.at(column).varint(number - start);
        }
    }

    /// Makes `number` the base of the column's next difference.
    pub(crate) fn step_from(&mut self, column: Column, number: u64) {
        self.steps[column as usize] = Some(DeltaCoder::from(number));
    }

    /// Ends a container's data. Moves the columns to `out`, unless all containers share one set of columns.
    pub(crate) fn end_part(&mut self, out: &mut Writer) {
        if !self.shared {
            for column in &mut self.all {
                if !column.is_empty() || column.weight() > 0 {
                    out.append(column);
                }
            }
            self.steps = [None; COLUMNS];
        }
    }

    /// Writes the shared columns, each with a length prefix.
    pub(crate) fn finish(self: Box<Self>, out: &mut Writer) {
        if self.shared {
            // Grow the output only once. The spare room is for the length prefixes and the removals.
            let len: usize = self.all.iter().map(Writer::len).sum();
            out.bytes.reserve(len + len / 16 + 4 * COLUMNS);
            for mut column in self.all {
                out.varint(column.len() as u64);
                out.append(&mut column);
            }
        } else if out.len() <= SPARE_BYTES_MAX {
            debug_assert!(self.all.iter().all(|it| it.len() + it.weight() == 0));
            _ = SPARE.try_with(|spare| spare.set(Some(self)));
        }
    }
}

/// The read position in one column.
#[derive(Clone, Debug)]
pub(crate) struct ColumnCursor<'a> {
    bytes: &'a [u8],
    offset: usize,
    steps: Option<DeltaCoder>,
}

/// Methods for reading columns that all containers share. If each container has its own columns, the fields are
/// stored in reading order, so switching columns does nothing.
impl Reader<'_> {
    /// Locates the shared columns, which start at the current position.
    ///
    /// # Errors
    /// If the input ends inside a column.
    pub(crate) fn open_columns(&mut self) -> Result<(), DecodeError> {
        let mut cursors = Vec::with_capacity(COLUMNS + 1);
        for _ in 0..COLUMNS {
            let len = self.bytes()?.len();
            self.elsewhere += len;
            cursors.push(ColumnCursor {
                bytes: &self.bytes[..self.offset],
                offset: self.offset - len,
                steps: None,
            });
        }
        // Append an extra cursor, which stores the read position in the input that follows the last column.
        cursors.push(ColumnCursor {
            bytes: &[],
            offset: 0,
            steps: None,
        });
        (self.cursors, self.column_cursor) = (cursors, COLUMNS);
        Ok(())
    }

    /// Resumes reading after the shared columns.
    ///
    /// # Errors
    /// If a column has unread bytes.
    pub(crate) fn close_columns(&mut self) -> Result<(), DecodeError> {
        if !self.cursors.is_empty() {
            self.turn(COLUMNS);
            self.cursors = Vec::new();
            if std::mem::take(&mut self.elsewhere) > 0 {
                return Err(self.error("bytes left over"));
            }
        }
        Ok(())
    }

    /// Whether all containers share one set of columns.
    pub(crate) fn has_shared_columns(&self) -> bool {
        !self.cursors.is_empty()
    }

    /// Continues reading in `column`.
    #[cfg_attr(target_arch = "wasm32", inline(never))]
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub(crate) fn switch_to(&mut self, column: Column) {
        if !self.cursors.is_empty() {
            self.turn(column as usize);
        }
    }

    fn turn(&mut self, to: usize) {
        self.elsewhere += self.remaining();
        let from = &mut self.cursors[self.column_cursor];
        (from.bytes, from.offset) = (self.bytes, self.offset);
        let next = &self.cursors[to];
        (self.bytes, self.offset, self.column_cursor) = (next.bytes, next.offset, to);
        self.elsewhere -= self.remaining();
    }

    /// Switches to a delta-encoded column and returns its decoder. The first difference is relative to the last number read
    /// from the column, or to `start` if there is none.
    #[cfg_attr(target_arch = "wasm32", inline(never))]
    pub(crate) fn switch_to_deltas(&mut self, column: Column, start: u64) -> DeltaCoder {
        self.switch_to(column);
        let column_cursor = self.cursors.get(self.column_cursor);
        column_cursor
            .and_then(|column_cursor| column_cursor.steps)
            .unwrap_or(DeltaCoder::from(start))
    }

    /// Saves the current column's delta coder, so that the next container resumes from it.
    pub(crate) fn end_deltas(&mut self, steps: DeltaCoder) {
        if let Some(column_cursor) = self.cursors.get_mut(self.column_cursor) {
            column_cursor.steps = Some(steps);
        }
    }

    /// Reads a number written by [`ColumnWriter::count_from`].
    ///
    /// # Errors
    /// With reason `what`, if the number is outside `start..=max`.
    pub(crate) fn counted_from(
        &mut self,
        column: Column,
        start: u64,
        max: u64,
        what: &'static str,
    ) -> Result<u64, DecodeError> {
        let mut steps = self.switch_to_deltas(column, start);
        if self.has_shared_columns() {
            let number = steps.read(self, start, max, what)?;
            self.end_deltas(steps);
            return Ok(number);
        }
        let number = start.checked_add(self.varint()?);
        let number = number.filter(|&number| number <= max);
        number.ok_or_else(|| self.error(what))
    }
}

/// Encodes each number as a signed difference from the previous one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeltaCoder(u64);

impl DeltaCoder {
    /// Creates a coder whose first difference is relative to `start`.
    pub(crate) fn from(start: u64) -> Self {
        Self(start)
    }

    pub(crate) fn write(&mut self, out: &mut Writer, number: u64) {
        out.signed(number.wrapping_sub(self.0).cast_signed());
        self.0 = number;
    }

    /// Reads the next number, which must be in `min..=max`.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub(crate) fn read(
        &mut self,
        input: &mut Reader<'_>,
        min: u64,
        max: u64,
        what: &'static str,
    ) -> Result<u64, DecodeError> {
        let number = self.0.checked_add_signed(input.signed()?);
        let number = number.filter(|number| (min..=max).contains(number));
        self.0 = number.ok_or_else(|| input.error(what))?;
        Ok(self.0)
    }
}
