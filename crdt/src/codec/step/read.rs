//! Steps read from bytes.

use super::{flags_of, MANY, PLACE, REMOVED, SEQUENCE, TALLY, TEXT, THING, VALUE};
use super::{
    Made, Seen, Step, Who, BESIDE, CHARACTER, ELEMENT, EPOCH, FIRST, LIST, MINUTE, NOTHING, OTHERS,
    OTHER_BYTES,
};
use crate::codec::containers::Order;
use crate::codec::items::{kind_of, read_key};
use crate::codec::names::read_counter;
use crate::codec::removals::DOT_RUN_BYTES;
use crate::codec::runs::{self, LEFT, NEXT, TOP};
use crate::codec::value;
use crate::codec::varint::{DecodeError, Reader};
use crate::container::cell::{Cell, Cells};
use crate::container::text::TextItems;
use crate::container::BodyItems;
use crate::counter::Tally;
use crate::document::{self, Items, Key, Place};
use crate::few::Few;
use crate::map::MapItem;
use crate::sequence::content::{self, Chars, Content};
use crate::sequence::link::RunLink;
use crate::sequence::run::{PieceItem, RunItem};
use crate::sequence::stroke::Typed;
use crate::sequence::RunItems;
use crate::{limits, Delta, Dot, DotRun, Kind, Minute, Removal, Removals, ReplicaId, Sibling};
use crate::{Stamp, VersionVector};

impl Who {
    fn read_replica(&self, input: &mut Reader<'_>) -> Result<ReplicaId, DecodeError> {
        if self.others.is_empty() {
            return Ok(self.own);
        }
        let Some(number) = input.varint()?.checked_sub(1) else {
            return Ok(self.own);
        };
        let other = usize::try_from(number).ok();
        let other = other.and_then(|number| self.others.get(number));
        let other = other.map(|&(other, _)| other);
        other.ok_or_else(|| input.error("unknown replica"))
    }

    /// The dot of a replica that this number stands for.
    fn dot(&self, replica: ReplicaId, seq: u64, input: &Reader<'_>) -> Result<Dot, DecodeError> {
        let seq = if replica == self.own {
            self.seen.checked_sub(seq)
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

    /// The number of elements from one on that may be removed.
    fn checked_len(&self, start: Dot, len: Option<u64>) -> Option<u64> {
        let most = if start.replica == self.own {
            self.seen
        } else {
            limits::SEQ_MAX
        };
        len.filter(|&len| len > 0 && len <= most + 1 - start.seq)
    }

    fn read_removed(&self, input: &mut Reader<'_>) -> Result<DotRun, DecodeError> {
        let replica = self.read_replica(input)?;
        let code = input.varint()?;
        let start = self.dot(replica, code >> 1, input)?;
        let len = if code & 1 == 0 {
            Some(1)
        } else {
            input.varint()?.checked_add(2)
        };
        let len = self.checked_len(start, len);
        let len = len.ok_or_else(|| input.error("impossible removal"))?;
        Ok(DotRun { start, len })
    }

    /// What is removed besides.
    fn read_more_removed(&self, input: &mut Reader<'_>) -> Result<Vec<DotRun>, DecodeError> {
        let (max, each) = (usize::MAX, DOT_RUN_BYTES);
        let more = input.many(max, "too many removals", each, |input, _| {
            let start = self.read_dot(input)?;
            let len = self.checked_len(start, Some(input.varint()?));
            let len = len.ok_or_else(|| input.error("impossible removal"))?;
            Ok(DotRun { start, len })
        })?;
        if more.is_empty() {
            return Err(input.error("impossible removal"));
        }
        Ok(more)
    }
}

fn read_stamp(input: &mut Reader<'_>, minute: Minute) -> Result<Stamp, DecodeError> {
    let read = |input: &mut Reader<'_>| Ok(u16::from_le_bytes([input.byte()?, input.byte()?]));
    let (mut within, mut counter) = (read(input)?, 0);
    if within == MINUTE {
        counter = read_counter(input)?;
        if counter == 0 {
            return Err(input.error("stamp not written the short way"));
        }
        within = read(input)?;
    }
    if within >= MINUTE {
        return Err(input.error("stamp in another minute"));
    }
    Ok(Stamp::new(minute.millis() + u64::from(within), counter))
}

/// What stands before the thing that is written.
struct Head {
    who: Who,
    minute: Minute,
    removed: Option<DotRun>,
}

impl Head {
    /// The first dot.
    fn first(&self) -> Dot {
        Dot::new(self.who.own, self.who.seen + 1)
    }
}

/// Reads what follows the first byte.
fn read_head(input: &mut Reader<'_>, flags: u8) -> Result<Head, DecodeError> {
    let own = ReplicaId::new(input.u64_le()?);
    let is_first = flags & FIRST != 0;
    let seen = if is_first { 0 } else { input.varint()? };
    if seen >= limits::SEQ_MAX || is_first != (seen == 0) {
        return Err(input.error("seq out of range"));
    }
    let others = if flags & OTHERS == 0 {
        Few::default()
    } else {
        read_others(input, own, seen)?
    };
    let who = Who { own, seen, others };
    let minute = input.raw(3)?.iter().rev();
    let minute = minute.fold(0, |minute, &byte| minute << 8 | u32::from(byte));
    let minute = Minute::new(EPOCH + minute);
    let has_removed = flags & REMOVED != 0;
    let removed = has_removed.then(|| who.read_removed(input)).transpose()?;
    Ok(Head {
        who,
        minute,
        removed,
    })
}

/// Reads what follows the first byte.
pub(in crate::codec) fn read(input: &mut Reader<'_>, first: u8) -> Result<Delta, DecodeError> {
    let (flags, is_several) = flags_of(first);
    let head = read_head(input, flags)?;
    let mut removed: Vec<DotRun> = head.removed.into_iter().collect();
    if is_several {
        removed.append(&mut head.who.read_more_removed(input)?);
    }
    let mut from = VersionVector::new();
    from.advance(head.who.own, head.who.seen);
    for &(other, seen) in &*head.who.others {
        from.advance(other, seen);
    }
    let first = head.first();
    let mut items = Items::default();
    let mut last = first.seq;
    if flags & THING == NOTHING {
        if flags & REMOVED == 0 {
            return Err(input.error("impossible step"));
        }
    } else {
        let kind = match (flags & SEQUENCE, flags & THING) {
            (TEXT | CHARACTER, _) => Kind::Text,
            (LIST, _) => Kind::List,
            (_, VALUE) => Kind::Map,
            (_, ELEMENT) => Kind::Set,
            (_, TALLY) => Kind::Counter,
            _ => return Err(input.error("impossible step")),
        };
        let (path, made) = read_path(input, &head.who, kind)?;
        if made != 0 && !removed.is_empty() {
            return Err(input.error("impossible step"));
        }
        let has_stamp = made != 0 || matches!(kind, Kind::Map | Kind::Set);
        let stamp = has_stamp
            .then(|| read_stamp(input, head.minute))
            .transpose()?;
        let stamp = stamp.unwrap_or(Stamp::new(head.minute.millis(), 0));
        let made = Made::new(made, stamp);
        let (body, len) = read_thing(input, &head, (kind, flags), stamp)?;
        if path.is_empty() && body.hangs_on().is_none() {
            return Err(input.error("impossible step"));
        }
        let is_sequence = matches!(kind, Kind::Text | Kind::List);
        last = head.who.seen + len + made.len() + u64::from(is_sequence && !removed.is_empty());
        if last > limits::SEQ_MAX {
            return Err(input.error("seq out of range"));
        }
        let marks = made.items(&path, Dot::new(head.who.own, last));
        items.bodies = marks.chain([(path.len() as u32, body)]).collect();
        items.table = path;
    }
    let Head { who, minute, .. } = head;
    let own = who.own;
    let mut removals = Removals::new();
    if !removed.is_empty() {
        let runs = removed;
        removals.insert(Dot::new(own, last), Removal { minute, runs });
    }
    let mut to = VersionVector::new();
    to.advance(own, last);
    let delta = Delta {
        from,
        to,
        items,
        removals,
        complete: true,
    };
    if !who.others.is_empty() {
        let step = Step::of(&delta);
        if step.is_none_or(|step| step.who.others != who.others) {
            return Err(input.error("a replica is listed and not used"));
        }
    }
    Ok(delta)
}

fn read_others(
    input: &mut Reader<'_>,
    own: ReplicaId,
    seen: u64,
) -> Result<Few<Seen>, DecodeError> {
    let count = input.count(2 * limits::REPLICAS_MAX, "too many replicas", OTHER_BYTES)?;
    let mut known = usize::from(seen > 0);
    let mut others: Few<Seen> = Few::default();
    for _ in 0..count {
        let other = ReplicaId::new(input.u64_le()?);
        let is_next = others.last().is_none_or(|&(last, _)| last < other);
        if !is_next || other == own {
            return Err(input.error("replicas out of order"));
        }
        let seen = input.varint()?;
        if seen > limits::SEQ_MAX {
            return Err(input.error("seq out of range"));
        }
        known += usize::from(seen > 0);
        others.push((other, seen));
    }
    if known > limits::REPLICAS_MAX {
        return Err(input.over("too many replicas", limits::REPLICAS_MAX));
    }
    if others.is_empty() {
        return Err(input.error("no other replicas"));
    }
    Ok(others)
}

/// The containers from the top to the one that is written to, none if it is that of what the thing hangs on; and a bit for
/// each that is made.
fn read_path(
    input: &mut Reader<'_>,
    who: &Who,
    last: Kind,
) -> Result<(Vec<Place>, u64), DecodeError> {
    let mut order = Order::default();
    let (mut table, mut made) = (Vec::new(), 0u64);
    loop {
        let code = input.varint()?;
        if code == BESIDE && table.is_empty() {
            return Ok((table, 0));
        }
        let is_last = code & 1 == 0;
        // An element has no name.
        let key = if code & 2 == 0 || code > 3 {
            made |= (code >> 1 & 1).checked_shl(table.len() as u32).unwrap_or(0);
            let len = usize::try_from(code >> 2).unwrap_or(usize::MAX);
            let name = std::str::from_utf8(input.raw(len)?);
            let name = name.map_err(|_| input.error("text is not UTF-8"))?;
            if name.len() > limits::KEY_BYTES_MAX {
                return Err(input.over("key too long", limits::KEY_BYTES_MAX));
            }
            Key::from(name)
        } else {
            Key::Element(who.read_dot(input)?)
        };
        let kind = if is_last {
            last
        } else {
            let code = input.byte()?;
            kind_of(code, input)?
        };
        let place = Place {
            parent: table.len() as u32,
            step: document::Step { key, kind },
        };
        // A root container is in order wherever it stands alone.
        if is_last && table.is_empty() && matches!(place.step.key, Key::Name(_)) {
            return Ok((vec![place], made));
        }
        order.add(input, &table, &place, is_last)?;
        table.push(place);
        if is_last {
            return Ok((table, made));
        }
    }
}

/// What is typed into a text.
fn read_typed<'a>(
    input: &mut Reader<'a>,
    head: &Head,
    flags: u8,
) -> Result<Typed<'a, Chars>, DecodeError> {
    let (start, place) = (head.first(), flags & PLACE);
    let parent = read_parent(input, &head.who, start, place)?;
    let is_one = flags & SEQUENCE == CHARACTER;
    let text = if is_one {
        let text = std::str::from_utf8(input.rest());
        text.map_err(|_| input.error("text is not UTF-8"))?
    } else {
        input.str()?
    };
    let extent = content::extent(text);
    let len = extent.chars as u64;
    if is_one != (len == 1) {
        return Err(input.error("text is not as long as it says"));
    }
    if len == 0 {
        return Err(input.error("empty run"));
    }
    Ok(Typed {
        link: RunLink {
            dots: DotRun { start, len },
            parent,
            side: runs::side(place),
            minute: head.minute,
        },
        content: text,
        extent,
    })
}

/// What is written, and how many dots it takes.
fn read_thing(
    input: &mut Reader<'_>,
    head: &Head,
    (kind, flags): (Kind, u8),
    stamp: Stamp,
) -> Result<(BodyItems, u64), DecodeError> {
    let (who, dot, minute) = (&head.who, head.first(), head.minute);
    let place = flags & PLACE;
    let body = match kind {
        Kind::Text => {
            let typed = read_typed(input, head, flags)?;
            let len = typed.link.dots.len;
            let chars = (len, Chars::from(typed.content));
            let run = run(input, (dot, typed.link.parent, place), minute, chars)?;
            let runs = RunItems::from(run);
            let marks = Vec::new();
            return Ok((BodyItems::Text(TextItems { runs, marks }), len));
        }
        Kind::List => {
            let parent = read_parent(input, who, dot, place)?;
            let cells = read_cells(input)?;
            let len = cells.len() as u64;
            let run = run(
                input,
                (dot, parent, place),
                minute,
                (len, Cells::from(cells)),
            )?;
            return Ok((BodyItems::List(RunItems::from(run)), len));
        }
        Kind::Map => {
            let key = read_key(input)?.into();
            let value = value::read(input)?;
            let sibling = Sibling { dot, stamp, value };
            BodyItems::Map {
                values: vec![MapItem { key, sibling }],
                children: Vec::new(),
            }
        }
        Kind::Set => {
            let key = value::read(input)?;
            let value = ();
            let sibling = Sibling { dot, stamp, value };
            BodyItems::Set(vec![MapItem { key, sibling }])
        }
        Kind::Counter => {
            let (up, down) = (input.varint()?, input.varint()?);
            if up.max(down) > limits::COUNTER_MAX {
                return Err(input.over("counter too large", limits::COUNTER_MAX));
            }
            BodyItems::Counter(vec![Tally {
                dot,
                minute,
                up,
                down,
            }])
        }
        Kind::Tree => return Err(input.error("impossible step")),
    };
    Ok((body, 1))
}

/// One plain value, or a count of them.
fn read_cells(input: &mut Reader<'_>) -> Result<Vec<Cell>, DecodeError> {
    let code = input.byte()?;
    if code != MANY {
        return Ok(vec![Cell::Value(value::read_sized(input, code)?)]);
    }
    let (max, each) = (usize::MAX, value::VALUE_BYTES);
    let cells = input.many(max, "too many elements", each, |input, _| {
        value::read(input).map(Cell::Value)
    })?;
    if cells.len() == 1 {
        return Err(input.error("a value not written the short way"));
    }
    Ok(cells)
}

fn run<C: Content>(
    input: &Reader<'_>,
    (start, parent, place): (Dot, Option<Dot>, u8),
    minute: Minute,
    (len, content): (u64, C),
) -> Result<RunItem<C>, DecodeError> {
    if len == 0 {
        return Err(input.error("empty run"));
    }
    let content = Some(content);
    Ok(RunItem {
        start,
        parent,
        side: runs::side(place),
        minute,
        pieces: PieceItem { len, content }.into(),
    })
}

fn read_parent(
    input: &mut Reader<'_>,
    who: &Who,
    start: Dot,
    place: u8,
) -> Result<Option<Dot>, DecodeError> {
    let before = Dot::new(who.own, start.seq - 1);
    let parent = match place {
        TOP => return Ok(None),
        NEXT => Some(before).filter(|before| before.seq > 0),
        _ => Some(who.read_dot(input)?).filter(|&parent| place == LEFT || parent != before),
    };
    parent
        .map(Some)
        .ok_or_else(|| input.error("impossible parent"))
}
