//! Decodes and validates a list of operations.

use smallvec::SmallVec;

use super::{CHARACTER, Op, OpContent, OpList, Place, Written, flags_of, has_ops, is_compact};
use super::{CHILD, CONTENT, COVERED, ELEMENT, EPOCH, FIRST, GENERATIONS, IMPLICIT_PATH};
use super::{KNOWN_KEY, KNOWN_KEY_BYTES_MAX, LIST, MANY, MINUTE, NOTHING, OPERATIONS, OPS_MAX};
use super::{OTHER_BYTES, OTHERS, PLACE, REMOVED, SAME_TIME, SEQUENCE, TALLY, TEXT, VALUE};
use crate::bytes::{DecodeError, Reader};
use crate::causal::Sibling;
use crate::codec::containers::check_nesting;
use crate::codec::payload::{kind_of, read_key};
use crate::codec::removals::DOT_RUN_BYTES;
use crate::codec::replica_table::read_counter;
use crate::codec::runs::{LEFT, NEXT, TOP};
use crate::codec::size::{CONTAINER_SIZE, OP_SIZE, REFERENCE_SIZE};
use crate::codec::{runs, value};
use crate::container::Cell;
use crate::limits::{self, Limit};
use crate::model::{Dot, DotRun, KeyRef, Kind, Minute, ReplicaId, Slot, Timestamp, VersionVector};
use crate::replica::Delta;
use crate::sequence::{RunLink, content};
use crate::types::Tally;

const INVALID: &str = "invalid compact delta";

/// The decoder's state between the operations of a list.
#[derive(Default)]
struct Earlier<'a> {
    is_list: bool,
    /// The last container, and the length of its path.
    container: u32,
    depth: usize,
    stamp: Option<Timestamp>,
    keys: SmallVec<&'a str, 4>,
}

/// Decodes operations, whose first byte was already read, as a general delta.
pub(in crate::codec) fn read_delta(
    input: &mut Reader<'_>,
    first: u8,
) -> Result<Delta, DecodeError> {
    let mut list = OpList::unread();
    list.read(input, first)?;
    list.into_delta().ok_or_else(|| input.error(INVALID))
}

impl<'a> OpList<'a> {
    /// Returns a list for [`Self::decode`] to fill. A list is too large to be returned cheaply.
    #[inline]
    pub(crate) fn unread() -> Self {
        Self::new(Dot::new(ReplicaId::new(0), 0), &VersionVector::new(), false)
    }

    /// Decodes uncompressed operations, which borrow their strings from the input. Returns `None` for any other input.
    pub(crate) fn decode(&mut self, bytes: &'a [u8]) -> Option<()> {
        let mut input = Reader::new(bytes);
        let first = input.byte().ok().filter(|&first| has_ops(first))?;
        self.read(&mut input, first).ok()?;
        (input.remaining() == 0).then_some(())
    }

    /// Decodes operations whose first byte was already read.
    pub(in crate::codec) fn read(
        &mut self,
        input: &mut Reader<'a>,
        mut first: u8,
    ) -> Result<(), DecodeError> {
        let mut earlier = Earlier {
            is_list: first == OPERATIONS,
            ..Earlier::default()
        };
        let mut count = 1;
        if earlier.is_list {
            count = input.unweighed_count(OPS_MAX, "too many operations", 1)?;
            if count < 2 {
                return Err(input.error(INVALID));
            }
        }
        for _ in 0..count {
            if earlier.is_list {
                first = input.byte()?;
                if !is_compact(first) {
                    return Err(input.error(INVALID));
                }
                input.weigh_as(0, OP_SIZE)?;
            }
            let (mut flags, is_several) = flags_of(first);
            if self.ops.is_empty() {
                self.read_head(input, flags)?;
                flags &= !(OTHERS | FIRST);
            }
            self.read_op(input, (flags, is_several), &mut earlier)?;
        }
        if !self.uses_others() {
            return Err(input.error("unused entry in the replica table"));
        }
        Ok(())
    }

    /// Reads the author, the dependencies and the minute.
    fn read_head(&mut self, input: &mut Reader<'_>, flags: u8) -> Result<(), DecodeError> {
        let own = ReplicaId::new(input.u64_le()?);
        let is_first = flags & FIRST != 0;
        let seen = if is_first { 0 } else { input.varint()? };
        if seen >= limits::SEQ_MAX || is_first != (seen == 0) {
            return Err(input.error("seq out of range"));
        }
        self.seen = Dot::new(own, seen);
        if flags & OTHERS != 0 {
            self.read_others(input)?;
        }
        let minute = input.raw(3)?.iter().rev();
        let minute = minute.fold(0, |minute, &byte| minute << 8 | u32::from(byte));
        self.minute = Minute::new(EPOCH + minute);
        Ok(())
    }

    fn read_others(&mut self, input: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.covers_others = input.bytes.get(input.offset) == Some(&COVERED);
        input.offset += usize::from(self.covers_others);
        let count = input.count_within(2 * limits::REPLICAS_MAX, Limit::Replicas, OTHER_BYTES)?;
        let mut known = 0;
        for _ in 0..count {
            let other = ReplicaId::new(input.u64_le()?);
            let is_next = self.others.last().is_none_or(|&(last, _)| last < other);
            if !is_next || other == self.seen.replica {
                return Err(input.error("replicas out of order"));
            }
            let seen = input.varint()?;
            if seen > limits::SEQ_MAX {
                return Err(input.error("seq out of range"));
            }
            known += usize::from(seen > 0);
            self.others.push((other, seen));
        }
        if known + usize::from(self.seen.seq > 0) > limits::VERSION_ENTRIES_MAX {
            return Err(input.exceeds(Limit::Replicas));
        }
        if count == 0 || self.covers_others && known == 0 {
            return Err(input.error("no other replicas"));
        }
        Ok(())
    }

    /// Whether every replica in the dependency list is needed: it has a nonzero sequence number, or one of its dots is
    /// referenced.
    fn uses_others(&self) -> bool {
        if self.others.iter().all(|&(_, seen)| seen > 0) {
            return true;
        }
        let mut unused: Vec<bool> = self.others.iter().map(|&(_, seen)| seen == 0).collect();
        let mut name = |dot: Dot| {
            if let Ok(number) = self.number_of(dot.replica) {
                unused[number] = false;
            }
        };
        self.removed.iter().for_each(|run| name(run.start));
        for place in &self.places {
            if let KeyRef::Element(dot) = place.key {
                name(dot);
            }
        }
        for op in &self.ops {
            op.content().parent().map(&mut name);
        }
        !unused.contains(&true)
    }

    fn read_op(
        &mut self,
        input: &mut Reader<'a>,
        (flags, is_several): (u8, bool),
        earlier: &mut Earlier<'a>,
    ) -> Result<(), DecodeError> {
        let (seen, has_removal) = (self.last().seq, flags & REMOVED != 0);
        let (places, removed) = (self.places.len(), self.removed.len() as u32);
        if has_removal {
            self.read_removed(input, is_several)?;
        }
        let kind = match (flags & SEQUENCE, flags & CONTENT) {
            (TEXT | CHARACTER, _) => Some(Kind::Text),
            (LIST, _) => Some(Kind::List),
            (_, VALUE) => Some(Kind::Map),
            (_, ELEMENT) => Some(Kind::Set),
            (_, TALLY) => Some(Kind::Counter),
            (_, NOTHING) if has_removal => None,
            _ => return Err(input.error(INVALID)),
        };
        let mut container = 0;
        if let Some(kind) = kind {
            self.read_path(input, kind, earlier)?;
            container = earlier.container;
        }
        let links = self.places[places..]
            .iter()
            .filter(|it| it.is_created)
            .count() as u64;
        let has_time = links > 0 || matches!(kind, Some(Kind::Map | Kind::Set));
        let is_same_time = flags & SAME_TIME != 0;
        if has_time && !is_same_time {
            earlier.stamp = Some(read_stamp(input, self.minute)?);
        }
        if links > 0 && has_removal
            || is_same_time && !(has_time && earlier.stamp.is_some())
            || flags & KNOWN_KEY != 0 && kind != Some(Kind::Map)
        {
            return Err(input.error(INVALID));
        }
        let written = match kind {
            Some(kind) => self.read_content(input, (kind, flags), earlier)?,
            None => Written::Borrowed(OpContent::Nothing),
        };
        let mut op = Op {
            written,
            last: seen + links + 1,
            stamp: earlier.stamp.unwrap_or_default(),
            container,
            places: places as u32..self.places.len() as u32,
            removed: removed..self.removed.len() as u32,
        };
        let content = op.content();
        if kind.is_some() && container == 0 && content.origin().is_none() {
            return Err(input.error(INVALID));
        }
        if let OpContent::Text(link, _) | OpContent::List(link, _) = content {
            // In a text or list, a removal has its own dot instead of sharing the dot of the written content.
            op.last += link.dots.len - 1 + u64::from(has_removal);
        }
        if op.last > limits::SEQ_MAX {
            return Err(input.error("seq out of range"));
        }
        self.ops.push(op);
        Ok(())
    }

    fn read_replica(&self, input: &mut Reader<'_>) -> Result<ReplicaId, DecodeError> {
        if self.others.is_empty() {
            return Ok(self.seen.replica);
        }
        let Some(number) = input.varint()?.checked_sub(1) else {
            return Ok(self.seen.replica);
        };
        let other = usize::try_from(number).ok();
        let other = other.and_then(|number| self.others.get(number));
        let other = other.map(|&(other, _)| other);
        other.ok_or_else(|| input.error("unknown replica"))
    }

    /// Decodes a dot. For the author's dots, `seq` is a distance back from the dot before the operation.
    fn dot(&self, replica: ReplicaId, seq: u64, input: &Reader<'_>) -> Result<Dot, DecodeError> {
        let seq = if replica == self.seen.replica {
            self.last().seq.checked_sub(seq)
        } else {
            Some(seq)
        };
        let seq = seq.filter(|seq| (1..=limits::SEQ_MAX).contains(seq));
        let seq = seq.ok_or_else(|| input.error("seq out of range"))?;
        Ok(Dot::new(replica, seq))
    }

    fn read_dot(&self, input: &mut Reader<'_>) -> Result<Dot, DecodeError> {
        let replica = self.read_replica(input)?;
        let seq = input.varint()?;
        self.dot(replica, seq, input)
    }

    /// Adds a removed run, which must precede the list if it is the author's.
    fn add_removed(&mut self, start: Dot, len: u64, input: &Reader<'_>) -> Result<(), DecodeError> {
        let most = if start.replica == self.seen.replica {
            self.seen.seq
        } else {
            limits::SEQ_MAX
        };
        if len == 0 || len > (most + 1).saturating_sub(start.seq) {
            return Err(input.error("invalid removal"));
        }
        self.removed.push(DotRun { start, len });
        Ok(())
    }

    fn read_removed(
        &mut self,
        input: &mut Reader<'_>,
        is_several: bool,
    ) -> Result<(), DecodeError> {
        let replica = self.read_replica(input)?;
        let code = input.varint()?;
        let start = self.dot(replica, code >> 1, input)?;
        let len = match code & 1 {
            0 => 1,
            _ => input.varint()?.saturating_add(2),
        };
        self.add_removed(start, len, input)?;
        if !is_several {
            return Ok(());
        }
        let more = input.count(usize::MAX, "too many removals", DOT_RUN_BYTES)?;
        if more == 0 {
            return Err(input.error("invalid removal"));
        }
        input.weigh_as(0, more.saturating_mul(REFERENCE_SIZE))?;
        self.removed.reserve_exact(more);
        for _ in 0..more {
            let start = self.read_dot(input)?;
            self.add_removed(start, input.varint()?, input)?;
        }
        Ok(())
    }

    /// Returns the kind of the container at a place.
    fn kind_at(&self, number: u32) -> Kind {
        let place = (number as usize).checked_sub(1).map(|at| &self.places[at]);
        place.map_or(Kind::Map, |it| it.slot.kind)
    }

    /// Reads the path to a container of the kind `last`, and makes that the last container. It stays 0 if the Fugue parent implies it.
    fn read_path(
        &mut self,
        input: &mut Reader<'a>,
        last: Kind,
        earlier: &mut Earlier<'_>,
    ) -> Result<(), DecodeError> {
        let mut has_more = true;
        if !self.ops.is_empty() {
            let code = input.varint()?;
            has_more = code & 1 == 1;
            for _ in 0..code >> 1 {
                let depth = earlier.depth.checked_sub(1);
                earlier.depth = depth.ok_or_else(|| input.error("unknown container"))?;
                earlier.container = self.places[earlier.container as usize - 1].parent;
            }
        }
        while has_more {
            let code = input.varint()?;
            if code == IMPLICIT_PATH && earlier.depth == 0 && !earlier.is_list {
                return Ok(());
            }
            let (code, generation) = match code.checked_sub(GENERATIONS) {
                None | Some(0) => (code, 0),
                Some(generation) => (input.varint()?, generation),
            };
            let generation =
                u32::try_from(generation).map_err(|_| input.error("invalid generation"))?;
            has_more = code & 1 == 1;
            // Codes 2 and 3 mean that the key is the dot of a list element or tree node. All other codes hold a name's length.
            let key = if code >> 1 == 1 {
                KeyRef::Element(self.read_dot(input)?)
            } else {
                let len = usize::try_from(code >> 2).unwrap_or(usize::MAX);
                let name = std::str::from_utf8(input.raw(len)?);
                let name = name.map_err(|_| input.error("text is not UTF-8"))?;
                if name.len() > limits::KEY_BYTES_MAX {
                    return Err(input.exceeds(Limit::KeyBytes));
                }
                KeyRef::Name(name)
            };
            let kind = if has_more {
                let code = input.byte()?;
                kind_of(code, input)?
            } else {
                last
            };
            let (parent, slot) = (earlier.container, Slot { kind, generation });
            check_nesting(input, (self.kind_at(parent), earlier.depth), key, slot)?;
            if self.places.len() == OPS_MAX {
                return Err(input.over("too many containers", OPS_MAX));
            }
            if earlier.is_list {
                input.weigh_as(0, CONTAINER_SIZE)?;
            }
            self.places.push(Place {
                parent,
                key,
                slot,
                is_created: code & 2 != 0 && code > 3,
            });
            (earlier.container, earlier.depth) = (self.places.len() as u32, earlier.depth + 1);
        }
        if earlier.container == 0 || self.kind_at(earlier.container) != last {
            return Err(input.error("invalid container"));
        }
        Ok(())
    }

    /// Reads the content that follows the path and the time.
    fn read_content(
        &self,
        input: &mut Reader<'a>,
        (kind, flags): (Kind, u8),
        earlier: &mut Earlier<'a>,
    ) -> Result<Written<'a>, DecodeError> {
        let (dot, minute) = (self.last().plus(1), self.minute);
        let stamp = earlier.stamp.unwrap_or_default();
        Ok(match kind {
            Kind::Text | Kind::List => {
                let place = flags & PLACE;
                let mut link = RunLink {
                    dots: DotRun { start: dot, len: 0 },
                    parent: self.read_parent(input, place)?,
                    side: runs::side(place),
                    minute,
                };
                let run = if kind == Kind::Text {
                    let (text, len) = read_typed(input, flags, earlier.is_list)?;
                    link.dots.len = len as u64;
                    Written::Borrowed(OpContent::Text(link, text))
                } else {
                    let cells = read_cells(input, earlier.is_list)?;
                    link.dots.len = cells.len() as u64;
                    Written::List(link, cells.into())
                };
                if link.dots.len == 0 {
                    return Err(input.error("empty run"));
                }
                run
            }
            Kind::Map => {
                let key = earlier.read_key(input, flags)?;
                let value = value::read(input)?;
                Written::Value(key, Sibling { dot, stamp, value })
            }
            Kind::Set => {
                let value = ();
                Written::Element(value::read(input)?, Sibling { dot, stamp, value })
            }
            Kind::Counter => {
                let (up, down) = (input.varint()?, input.varint()?);
                if up.max(down) > limits::COUNTER_MAX {
                    return Err(input.exceeds(Limit::Counter));
                }
                Written::Tally(Tally {
                    dot,
                    minute,
                    up,
                    down,
                    revives: None,
                })
            }
            Kind::Tree => return Err(input.error(INVALID)),
        })
    }

    fn read_parent(&self, input: &mut Reader<'_>, place: u8) -> Result<Option<Dot>, DecodeError> {
        let before = self.last();
        let parent = match place {
            TOP => return Ok(None),
            NEXT => Some(before).filter(|before| before.seq > 0),
            _ => Some(self.read_dot(input)?).filter(|&parent| place == LEFT || parent != before),
        };
        parent
            .map(Some)
            .ok_or_else(|| input.error("invalid parent"))
    }
}

impl<'a> Earlier<'a> {
    fn read_key(&mut self, input: &mut Reader<'a>, flags: u8) -> Result<&'a str, DecodeError> {
        if flags & KNOWN_KEY != 0 {
            let index = usize::try_from(input.varint()?).ok();
            let key = index.and_then(|index| self.keys.get(index)).copied();
            return key.ok_or_else(|| input.error("unknown key"));
        }
        let key = read_key(input)?;
        if self.is_list && key.len() <= KNOWN_KEY_BYTES_MAX {
            self.keys.push(key);
        }
        Ok(key)
    }
}

fn read_stamp(input: &mut Reader<'_>, minute: Minute) -> Result<Timestamp, DecodeError> {
    let read = |input: &mut Reader<'_>| Ok(u16::from_le_bytes([input.byte()?, input.byte()?]));
    let (mut within, mut counter) = (read(input)?, 0);
    if within == MINUTE {
        counter = read_counter(input)?;
        if counter == 0 {
            return Err(input.error("non-canonical timestamp encoding"));
        }
        within = read(input)?;
    }
    if within >= MINUTE {
        return Err(input.error("timestamp outside the header's minute"));
    }
    Ok(Timestamp::new(minute.millis() + u64::from(within), counter))
}

/// Reads inserted text and returns it with its character count.
fn read_typed<'a>(
    input: &mut Reader<'a>,
    flags: u8,
    is_list: bool,
) -> Result<(&'a str, usize), DecodeError> {
    let is_one = flags & SEQUENCE == CHARACTER;
    let text = if is_one {
        let text = std::str::from_utf8(input.rest());
        text.map_err(|_| input.error("text is not UTF-8"))?
    } else {
        input.str()?
    };
    let len = content::extent(text).chars;
    if is_one != (len == 1 && !is_list) {
        return Err(input.error("text length mismatch"));
    }
    Ok((text, len))
}

/// Reads one plain value, a count followed by that many values, or a container's kind.
fn read_cells(input: &mut Reader<'_>, is_list: bool) -> Result<Vec<Cell>, DecodeError> {
    let code = input.byte()?;
    if code == CHILD && is_list {
        let code = input.byte()?;
        return Ok(vec![Cell::Child(kind_of(code, input)?)]);
    }
    if code != MANY {
        return Ok(vec![Cell::Value(value::read_sized(input, code)?)]);
    }
    let (max, each) = (usize::MAX, value::VALUE_BYTES);
    let cells = input.many(max, "too many elements", each, |input, _| {
        value::read(input).map(Cell::Value)
    })?;
    if cells.len() == 1 {
        return Err(input.error("non-canonical value encoding"));
    }
    Ok(cells)
}

#[cfg(test)]
mod tests {

    use crate::codec::compact::OTHERS;
    use crate::testing::test;
    use crate::{Delta, Doc, ReplicaId};

    /// If an unused entry in the dependency list were accepted, one delta would have two encodings.
    #[test]
    fn delta_listing_an_unused_replica_is_rejected() {
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut edit = doc.edit(1_700_000_000_000);
        edit.map("m").set("k", 1).unwrap();
        let step = edit.commit_encoded();
        let (own, rest) = step[1..].split_at(8);
        let with_seen = |seen| {
            let other = 2u64.to_le_bytes();
            [&[step[0] | OTHERS], own, &[1], &other, &[seen], rest].concat()
        };
        assert_eq!(Delta::decode(&with_seen(1)).unwrap().encode(), with_seen(1));
        let refused = Delta::decode(&with_seen(0)).unwrap_err().to_string();
        assert!(refused.contains("unused entry"), "{refused}");
    }
}
