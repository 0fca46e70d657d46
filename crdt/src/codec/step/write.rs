//! Steps as bytes.

use super::{
    is_one, CompactOp, OpContent, OpContext, COMPACT, EPOCH, FIRST, IMPLICIT_PATH, MANY, MINUTE,
    OTHERS, OTHER_BYTES, REMOVED, SEVERAL,
};
use crate::codec::items::kind_code;
use crate::codec::removals::DOT_RUN_BYTES;
use crate::codec::value;
use crate::codec::varint::Writer;
use crate::container::cell::{Cell, CellRef};
use crate::document::{self, Key};
use crate::{Delta, Dot, DotRun, Timestamp, Value};

impl CompactOp<'_> {
    /// Writes the step that the delta is.
    pub(in crate::codec) fn write(&self, delta: &Delta, out: &mut Writer) {
        let table = &delta.items.table;
        self.write_head(out);
        if table.is_empty() && self.has_implicit_path() {
            Self::write_implicit_path(out);
        }
        for (at, place) in table.iter().enumerate() {
            self.write_place(&place.segment, at, at + 1 == table.len(), out);
        }
        self.write_op_content(out);
    }

    /// Writes all up to the path.
    pub(crate) fn write_head(&self, out: &mut Writer) {
        let Self {
            context,
            op_content,
            ..
        } = self;
        let flag = |flag: u8, is_set: bool| if is_set { flag } else { 0 };
        let (names_others, first) = (!context.others.is_empty(), flag(FIRST, context.seen == 0));
        out.byte(match self.more {
            [] => {
                let removed = flag(REMOVED, self.removed.is_some());
                COMPACT | flag(OTHERS, names_others) | removed | first | op_content.code()
            }
            _ => SEVERAL | flag(OTHERS >> 1, names_others) | first | op_content.code(),
        });
        out.u64_le(context.own.get());
        if context.seen > 0 {
            out.varint(context.seen);
        }
        if !context.others.is_empty() {
            out.count(context.others.len(), OTHER_BYTES);
            for &(other, seen) in &*context.others {
                out.u64_le(other.get());
                out.varint(seen);
            }
        }
        out.raw(&(self.minute.get() - EPOCH).to_le_bytes()[..3]);
        if let Some(run) = self.removed {
            context.write_removed(out, run);
        }
        if !self.more.is_empty() {
            out.count(self.more.len(), DOT_RUN_BYTES);
            for run in self.more {
                context.write_dot(out, run.start);
                out.varint(run.len);
            }
        }
    }

    /// Whether the container is that of what the thing hangs on, so that it need not be named.
    pub(crate) fn has_implicit_path(&self) -> bool {
        self.op_content.has_implicit_path(self.made)
    }

    /// Writes what says so, in the place of the path.
    pub(crate) fn write_implicit_path(out: &mut Writer) {
        out.varint(IMPLICIT_PATH);
    }

    /// Writes the container at a place of the path, from 0.
    pub(crate) fn write_place(
        &self,
        step: &document::PathSegment,
        at: usize,
        is_last: bool,
        out: &mut Writer,
    ) {
        let more = u64::from(!is_last);
        match &step.key {
            Key::Name(name) => {
                let made = u64::from(self.made.has(at)) << 1;
                out.varint((name.len() as u64) << 2 | made | more);
                out.raw(name.as_bytes());
            }
            Key::Element(dot) => {
                out.varint(2 | more);
                self.context.write_dot(out, *dot);
            }
        }
        if !is_last {
            out.byte(kind_code(step.kind));
        }
    }

    /// Writes what follows the path.
    pub(crate) fn write_op_content(&self, out: &mut Writer) {
        if let (Some(stamp), None) = (self.made.stamp(), self.op_content.stamp()) {
            write_stamp(out, stamp);
        }
        if let Some(dot) = self.op_content.parent() {
            self.context.write_dot(out, dot);
        }
        match self.op_content {
            OpContent::Nothing => {}
            OpContent::Text(_, text) if is_one(text) => out.raw(text.as_bytes()),
            OpContent::Text(_, text) => out.str(text),
            OpContent::List(_, cells) => {
                if cells.len() > 1 {
                    out.byte(MANY);
                    out.count(cells.len(), value::VALUE_BYTES);
                }
                for cell in cells.iter() {
                    match cell {
                        CellRef::Int(int) => value::write(out, &Value::Int(int)),
                        CellRef::Any(Cell::Value(value)) => value::write(out, value),
                        CellRef::Any(_) => unreachable!("a step of a list has values alone"),
                    }
                }
            }
            OpContent::Value(key, sibling) => {
                write_stamp(out, sibling.stamp);
                out.str(key);
                value::write(out, &sibling.value);
            }
            OpContent::Element(element, sibling) => {
                write_stamp(out, sibling.stamp);
                value::write(out, element);
            }
            OpContent::Tally(tally) => {
                out.varint(tally.up);
                out.varint(tally.down);
            }
        }
    }
}
impl OpContext {
    /// The number of the replica, and the seq, which is counted back from the step if the dot is the own one's.
    fn short(&self, dot: Dot) -> (u64, u64) {
        if dot.replica == self.own {
            return (0, self.seen - dot.seq);
        }
        let others = &self.others;
        let number = others.binary_search_by_key(&dot.replica, |&(other, _)| other);
        let number = number.expect("all that is named was listed");
        (number as u64 + 1, dot.seq)
    }

    fn write_replica(&self, out: &mut Writer, number: u64) {
        if !self.others.is_empty() {
            out.varint(number);
        }
    }

    fn write_dot(&self, out: &mut Writer, dot: Dot) {
        let (number, seq) = self.short(dot);
        self.write_replica(out, number);
        out.varint(seq);
    }

    fn write_removed(&self, out: &mut Writer, run: DotRun) {
        let (replica, seq) = self.short(run.start);
        self.write_replica(out, replica);
        out.varint(seq << 1 | u64::from(run.len > 1));
        if run.len > 1 {
            out.varint(run.len - 2);
        }
    }
}
/// The part of a stamp after its minute. What stands for no millisecond says that a counter comes, which is rare.
fn write_stamp(out: &mut Writer, stamp: Timestamp) {
    let within = (stamp.millis() % u64::from(MINUTE)) as u16;
    if stamp.counter() > 0 {
        out.raw(&MINUTE.to_le_bytes());
        out.varint(u64::from(stamp.counter()));
    }
    out.raw(&within.to_le_bytes());
}
