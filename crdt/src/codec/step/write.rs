//! Steps as bytes.

use super::{
    is_one, Step, Thing, Who, BESIDE, EPOCH, FIRST, MANY, MINUTE, OTHERS, OTHER_BYTES, REMOVED,
    SEVERAL, STEP,
};
use crate::codec::items::kind_code;
use crate::codec::removals::DOT_RUN_BYTES;
use crate::codec::value;
use crate::codec::varint::Writer;
use crate::container::cell::{Cell, CellRef};
use crate::document::{self, Key};
use crate::{Delta, Dot, DotRun, Stamp, Value};

impl Step<'_> {
    /// Writes the step that the delta is.
    pub(in crate::codec) fn write(&self, delta: &Delta, out: &mut Writer) {
        let table = &delta.items.table;
        self.write_head(out);
        if table.is_empty() && self.is_beside() {
            Self::write_beside(out);
        }
        for (at, place) in table.iter().enumerate() {
            self.write_place(&place.step, at, at + 1 == table.len(), out);
        }
        self.write_thing(out);
    }

    /// Writes all up to the path.
    pub(crate) fn write_head(&self, out: &mut Writer) {
        let Self { who, thing, .. } = self;
        let flag = |flag: u8, is_set: bool| if is_set { flag } else { 0 };
        let (names_others, first) = (!who.others.is_empty(), flag(FIRST, who.seen == 0));
        out.byte(match self.more {
            [] => {
                let removed = flag(REMOVED, self.removed.is_some());
                STEP | flag(OTHERS, names_others) | removed | first | thing.code()
            }
            _ => SEVERAL | flag(OTHERS >> 1, names_others) | first | thing.code(),
        });
        out.u64_le(who.own.get());
        if who.seen > 0 {
            out.varint(who.seen);
        }
        if !who.others.is_empty() {
            out.count(who.others.len(), OTHER_BYTES);
            for &(other, seen) in &*who.others {
                out.u64_le(other.get());
                out.varint(seen);
            }
        }
        out.raw(&(self.minute.get() - EPOCH).to_le_bytes()[..3]);
        if let Some(run) = self.removed {
            who.write_removed(out, run);
        }
        if !self.more.is_empty() {
            out.count(self.more.len(), DOT_RUN_BYTES);
            for run in self.more {
                who.write_dot(out, run.start);
                out.varint(run.len);
            }
        }
    }

    /// Whether the container is that of what the thing hangs on, so that it need not be named.
    pub(crate) fn is_beside(&self) -> bool {
        self.thing.is_beside(self.made)
    }

    /// Writes what says so, in the place of the path.
    pub(crate) fn write_beside(out: &mut Writer) {
        out.varint(BESIDE);
    }

    /// Writes the container at a place of the path, from 0.
    pub(crate) fn write_place(
        &self,
        step: &document::Step,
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
                self.who.write_dot(out, *dot);
            }
        }
        if !is_last {
            out.byte(kind_code(step.kind));
        }
    }

    /// Writes what follows the path.
    pub(crate) fn write_thing(&self, out: &mut Writer) {
        if let (Some(stamp), None) = (self.made.stamp(), self.thing.stamp()) {
            write_stamp(out, stamp);
        }
        if let Some(dot) = self.thing.parent() {
            self.who.write_dot(out, dot);
        }
        match self.thing {
            Thing::Nothing => {}
            Thing::Text(_, text) if is_one(text) => out.raw(text.as_bytes()),
            Thing::Text(_, text) => out.str(text),
            Thing::List(_, cells) => {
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
            Thing::Value(key, sibling) => {
                write_stamp(out, sibling.stamp);
                out.str(key);
                value::write(out, &sibling.value);
            }
            Thing::Element(element, sibling) => {
                write_stamp(out, sibling.stamp);
                value::write(out, element);
            }
            Thing::Tally(tally) => {
                out.varint(tally.up);
                out.varint(tally.down);
            }
        }
    }
}
impl Who {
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
fn write_stamp(out: &mut Writer, stamp: Stamp) {
    let within = (stamp.millis() % u64::from(MINUTE)) as u16;
    if stamp.counter() > 0 {
        out.raw(&MINUTE.to_le_bytes());
        out.varint(u64::from(stamp.counter()));
    }
    out.raw(&within.to_le_bytes());
}
