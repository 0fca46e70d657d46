//! Encodes a list of operations.

use smallvec::SmallVec;

use super::{CHARACTER, CHILD, COMPACT, COVERED, ELEMENT, Op, OpContent, OpList, Place, place};
use super::{EPOCH, FIRST, GENERATIONS, IMPLICIT_PATH, KNOWN_KEY, KNOWN_KEY_BYTES_MAX, LIST, MANY};
use super::{MINUTE, NOTHING, OPERATIONS, OTHER_BYTES, OTHERS, REMOVED, SAME_TIME, SEVERAL};
use super::{TALLY, TEXT, VALUE};
use crate::bytes::Writer;
use crate::codec::compression::PLAIN_MAX;
use crate::codec::payload::kind_code;
use crate::codec::removals::DOT_RUN_BYTES;
use crate::codec::value;
use crate::container::{Cell, CellRef, CellsView};
use crate::model::{Dot, DotRun, KeyRef, Timestamp, Value};

/// The bytes that each overwritten map value adds to the size up to which a list is preferred to a compressed general delta. The
/// frames of a drag consist of such writes, and compressing them would cost more time than all else.
const OVERWRITE_BYTES: usize = 64;

/// The number of earlier keys that the encoder searches for a repeated one.
const KEYS_SEARCHED: usize = 32;

impl OpList<'_> {
    /// Whether the list should be sent as it is, if its encoding has `len` bytes.
    pub(crate) fn fits(&self, len: usize) -> bool {
        let is_overwrite =
            |op: &&Op<'_>| matches!(op.content(), OpContent::Value(..)) && !op.removed.is_empty();
        let overwrites = || self.ops[1..].iter().filter(is_overwrite).count();
        len <= PLAIN_MAX || len <= PLAIN_MAX + OVERWRITE_BYTES * overwrites()
    }

    /// Encodes the list, which must not be empty.
    pub(crate) fn write(&self, out: &mut Writer) {
        let is_list = self.ops.len() > 1;
        if is_list {
            out.byte(OPERATIONS);
            out.varint(self.ops.len() as u64);
        }
        let mut keys: SmallVec<&str, 4> = SmallVec::new();
        let (mut seen, mut container, mut time) = (self.seen.seq, 0, None);
        for op in &self.ops {
            let (content, removed) = (op.content(), self.removed_by(op));
            let (is_first, places) = (seen == self.seen.seq, self.places_of(op));
            let has_time = content.stamp().is_some() || places.iter().any(|it| it.is_created);
            let is_same_time = has_time && time.replace(op.stamp) == Some(op.stamp);
            let mut known_key = None;
            if let (OpContent::Value(key, _), true) = (content, is_list) {
                known_key = keys.iter().take(KEYS_SEARCHED).position(|&it| it == key);
                if known_key.is_none() && key.len() <= KNOWN_KEY_BYTES_MAX {
                    keys.push(key);
                }
            }
            let code = code(content, is_list);
            let flags = if is_first {
                flag(OTHERS, !self.others.is_empty()) | flag(FIRST, seen == 0)
            } else {
                flag(KNOWN_KEY, known_key.is_some()) | flag(SAME_TIME, is_same_time)
            };
            out.byte(match removed.len() {
                0 | 1 => COMPACT | flag(REMOVED, !removed.is_empty()) | flags | code,
                _ => SEVERAL | (flags & OTHERS) >> 1 | flags & FIRST | code,
            });
            if is_first {
                self.write_head(out);
            }
            self.write_removed(out, removed, seen);
            if code != NOTHING {
                if !is_first {
                    let kept = places.first().map_or(op.container, |it| it.parent);
                    out.varint(self.levels(container, kept) << 1 | u64::from(!places.is_empty()));
                } else if places.is_empty() {
                    out.varint(IMPLICIT_PATH);
                }
                for (at, place) in places.iter().enumerate() {
                    self.write_place(out, place, at + 1 == places.len(), seen);
                }
                container = op.container;
            }
            if has_time && !is_same_time {
                write_stamp(out, op.stamp);
            }
            if let Some(parent) = content.parent() {
                self.write_dot(out, parent, seen);
            }
            write_content(out, content, code, known_key);
            seen = op.last;
        }
    }

    /// Counts the levels from the place `inner` up to `outer`, which is that place or one of its ancestors.
    fn levels(&self, mut inner: u32, outer: u32) -> u64 {
        let mut levels = 0;
        while inner != outer {
            (inner, levels) = (self.places[inner as usize - 1].parent, levels + 1);
        }
        levels
    }

    /// Writes the author, the dependencies and the minute.
    fn write_head(&self, out: &mut Writer) {
        out.u64_le(self.seen.replica.get());
        if self.seen.seq > 0 {
            out.varint(self.seen.seq);
        }
        if self.covers_others {
            out.byte(COVERED);
        }
        if !self.others.is_empty() {
            out.count(self.others.len(), OTHER_BYTES);
            for &(other, seen) in &self.others {
                out.u64_le(other.get());
                out.varint(seen);
            }
        }
        out.raw(&(self.minute.get() - EPOCH).to_le_bytes()[..3]);
    }

    /// Writes a dot's replica, and returns its sequence number. For the author's own dots, that is the distance back from `seen`.
    fn write_replica(&self, out: &mut Writer, dot: Dot, seen: u64) -> u64 {
        if self.others.is_empty() {
            return seen - dot.seq;
        }
        let number = self.number_of(dot.replica).ok();
        out.varint(number.map_or(0, |it| it as u64 + 1));
        number.map_or_else(|| seen - dot.seq, |_| dot.seq)
    }

    fn write_dot(&self, out: &mut Writer, dot: Dot, seen: u64) {
        let seq = self.write_replica(out, dot, seen);
        out.varint(seq);
    }

    fn write_removed(&self, out: &mut Writer, removed: &[DotRun], seen: u64) {
        let Some((run, more)) = removed.split_first() else {
            return;
        };
        let seq = self.write_replica(out, run.start, seen);
        out.varint(seq << 1 | u64::from(run.len > 1));
        if run.len > 1 {
            out.varint(run.len - 2);
        }
        if !more.is_empty() {
            out.count(more.len(), DOT_RUN_BYTES);
        }
        for run in more {
            self.write_dot(out, run.start, seen);
            out.varint(run.len);
        }
    }

    fn write_place(&self, out: &mut Writer, place: &Place<'_>, is_last: bool, seen: u64) {
        let more = u64::from(!is_last);
        if place.slot.generation > 0 {
            out.varint(GENERATIONS + u64::from(place.slot.generation));
        }
        match place.key {
            KeyRef::Name(name) => {
                out.varint((name.len() as u64) << 2 | u64::from(place.is_created) << 1 | more);
                out.raw(name.as_bytes());
            }
            KeyRef::Element(dot) => {
                out.varint(2 | more);
                self.write_dot(out, dot, seen);
            }
        }
        if !is_last {
            out.byte(kind_code(place.slot.kind));
        }
    }
}

fn flag(flag: u8, is_set: bool) -> u8 {
    flag * u8::from(is_set)
}

/// Returns the content type. A single character has no length, so only the end of a delta can hold it.
fn code(content: OpContent<'_>, is_list: bool) -> u8 {
    match content {
        OpContent::Nothing => NOTHING,
        OpContent::Value(..) => VALUE,
        OpContent::Element(..) => ELEMENT,
        OpContent::Tally(_) => TALLY,
        OpContent::List(link, _) => LIST | place(&link),
        OpContent::Text(link, _) if link.dots.len == 1 && !is_list => CHARACTER | place(&link),
        OpContent::Text(link, _) => TEXT | place(&link),
    }
}

fn write_content(out: &mut Writer, content: OpContent<'_>, code: u8, known_key: Option<usize>) {
    match content {
        OpContent::Nothing => {}
        OpContent::Text(_, text) if code & CHARACTER == CHARACTER => out.raw(text.as_bytes()),
        OpContent::Text(_, text) => out.str(text),
        OpContent::List(_, cells) => write_cells(out, cells),
        OpContent::Value(key, sibling) => {
            match known_key {
                Some(index) => out.varint(index as u64),
                None => out.str(key),
            }
            value::write(out, &sibling.value);
        }
        OpContent::Element(element, _) => value::write(out, element),
        OpContent::Tally(tally) => {
            out.varint(tally.up);
            out.varint(tally.down);
        }
    }
}

fn write_cells(out: &mut Writer, cells: CellsView<'_>) {
    if cells.len() > 1 {
        out.byte(MANY);
        out.count(cells.len(), value::VALUE_BYTES);
    }
    for cell in cells.iter() {
        match cell {
            CellRef::Int(int) => value::write(out, &Value::Int(int)),
            CellRef::Any(Cell::Value(value)) => value::write(out, value),
            CellRef::Any(Cell::Child(kind)) => out.raw(&[CHILD, kind_code(*kind)]),
            CellRef::Any(_) => unreachable!("an operation inserts plain values or one container"),
        }
    }
}

/// Writes a timestamp as milliseconds since the start of its minute. A nonzero HLC counter is rare, so it is written
/// only when needed: first the escape value [`MINUTE`], then the counter, then the milliseconds.
fn write_stamp(out: &mut Writer, stamp: Timestamp) {
    let within = (stamp.millis() % u64::from(MINUTE)) as u16;
    if stamp.counter() > 0 {
        out.raw(&MINUTE.to_le_bytes());
        out.varint(u64::from(stamp.counter()));
    }
    out.raw(&within.to_le_bytes());
}
