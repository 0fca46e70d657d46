//! Steps read from bytes.

use super::decoded::{DecodedContent, DecodedOp};
use super::{flags_of, is_compact, CONTENT, MANY, PLACE, REMOVED, SEQUENCE, TALLY, TEXT, VALUE};
use super::{
    CreatedContainers, Dependency, OpContext, CHARACTER, ELEMENT, EPOCH, FIRST, IMPLICIT_PATH,
    LIST, MINUTE, NOTHING, OTHERS, OTHER_BYTES,
};
use crate::codec::containers::OrderCheck;
use crate::codec::items::{kind_of, read_key};
use crate::codec::names::read_counter;
use crate::codec::removals::DOT_RUN_BYTES;
use crate::codec::runs::{self, LEFT, NEXT, TOP};
use crate::codec::value;
use crate::codec::varint::{DecodeError, Reader};
use crate::container::cell::Cell;
use crate::counter::Tally;
use crate::document::{self, Key, TableEntry};
use crate::limits::Limit;
use crate::sequence::content;
use crate::sequence::link::RunLink;
use crate::{limits, Dot, DotRun, Kind, Minute, ReplicaId, Sibling, Timestamp};
use smallvec::SmallVec;

impl OpContext {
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
        let len = len.ok_or_else(|| input.error("invalid removal"))?;
        Ok(DotRun { start, len })
    }

    /// What is removed besides.
    fn read_more_removed(&self, input: &mut Reader<'_>) -> Result<Vec<DotRun>, DecodeError> {
        let (max, each) = (usize::MAX, DOT_RUN_BYTES);
        let more = input.many(max, "too many removals", each, |input, _| {
            let start = self.read_dot(input)?;
            let len = self.checked_len(start, Some(input.varint()?));
            let len = len.ok_or_else(|| input.error("invalid removal"))?;
            Ok(DotRun { start, len })
        })?;
        if more.is_empty() {
            return Err(input.error("invalid removal"));
        }
        Ok(more)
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

/// Reads what follows the first byte, up to the first run that is removed: a step that writes nothing.
fn read_head<'a>(input: &mut Reader<'_>, flags: u8) -> Result<DecodedOp<'a>, DecodeError> {
    let own = ReplicaId::new(input.u64_le()?);
    let is_first = flags & FIRST != 0;
    let seen = if is_first { 0 } else { input.varint()? };
    if seen >= limits::SEQ_MAX || is_first != (seen == 0) {
        return Err(input.error("seq out of range"));
    }
    let others = if flags & OTHERS == 0 {
        SmallVec::new()
    } else {
        read_others(input, own, seen)?
    };
    let context = OpContext { own, seen, others };
    let minute = input.raw(3)?.iter().rev();
    let minute = minute.fold(0, |minute, &byte| minute << 8 | u32::from(byte));
    let minute = Minute::new(EPOCH + minute);
    let mut removed = SmallVec::new();
    if flags & REMOVED != 0 {
        removed.push(context.read_removed(input)?);
    }
    Ok(DecodedOp {
        last: Dot::new(own, seen + 1),
        context,
        minute,
        removed,
        path: Vec::new(),
        made: CreatedContainers::default(),
        written: DecodedContent::Nothing,
    })
}

impl<'a> DecodedOp<'a> {
    /// The step that these bytes are, if they are one that is not compressed.
    pub(crate) fn of(bytes: &'a [u8]) -> Option<Self> {
        let mut input = Reader::new(bytes);
        let first = input.byte().ok().filter(|&first| is_compact(first))?;
        let step = read(&mut input, first).ok()?;
        (input.remaining() == 0).then_some(step)
    }
}

/// Reads what follows the first byte.
pub(in crate::codec) fn read<'a>(
    input: &mut Reader<'a>,
    first: u8,
) -> Result<DecodedOp<'a>, DecodeError> {
    let (flags, is_several) = flags_of(first);
    let mut step = read_head(input, flags)?;
    if is_several {
        for run in step.context.read_more_removed(input)? {
            step.removed.push(run);
        }
    }
    let removes = !step.removed.is_empty();
    let kind = match (flags & SEQUENCE, flags & CONTENT) {
        (TEXT | CHARACTER, _) => Some(Kind::Text),
        (LIST, _) => Some(Kind::List),
        (_, VALUE) => Some(Kind::Map),
        (_, ELEMENT) => Some(Kind::Set),
        (_, TALLY) => Some(Kind::Counter),
        (_, NOTHING) if removes => None,
        _ => return Err(input.error("invalid compact delta")),
    };
    if let Some(kind) = kind {
        let (path, made) = read_path(input, &step.context, kind)?;
        if made != 0 && removes {
            return Err(input.error("invalid compact delta"));
        }
        let stamp = if made != 0 || matches!(kind, Kind::Map | Kind::Set) {
            read_stamp(input, step.minute)?
        } else {
            Timestamp::new(step.minute.millis(), 0)
        };
        (step.path, step.made) = (path, CreatedContainers::new(made, stamp));
        step.written = read_op_content(input, &step, (kind, flags), stamp)?;
        if step.path.is_empty() && !step.op_content().has_implicit_path(step.made) {
            return Err(input.error("invalid compact delta"));
        }
        // Of a sequence the removal takes a dot of its own.
        let removal = u64::from(removes && matches!(kind, Kind::Text | Kind::List));
        step.last.seq = step.context.seen + step.written.len() + step.made.len() + removal;
        if step.last.seq > limits::SEQ_MAX {
            return Err(input.error("seq out of range"));
        }
    }
    if !step.uses_others() {
        return Err(input.error("unused entry in the replica table"));
    }
    Ok(step)
}

fn read_others(
    input: &mut Reader<'_>,
    own: ReplicaId,
    seen: u64,
) -> Result<SmallVec<[Dependency; 1]>, DecodeError> {
    let count = input.count_within(2 * limits::REPLICAS_MAX, Limit::Replicas, OTHER_BYTES)?;
    let mut known = usize::from(seen > 0);
    let mut others: SmallVec<[Dependency; 1]> = SmallVec::new();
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
        return Err(input.exceeds(Limit::Replicas));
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
    context: &OpContext,
    last: Kind,
) -> Result<(Vec<TableEntry>, u64), DecodeError> {
    let mut order = OrderCheck::default();
    let (mut table, mut made) = (Vec::new(), 0u64);
    loop {
        let code = input.varint()?;
        if code == IMPLICIT_PATH && table.is_empty() {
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
                return Err(input.exceeds(Limit::KeyBytes));
            }
            Key::from(name)
        } else {
            Key::Element(context.read_dot(input)?)
        };
        let kind = if is_last {
            last
        } else {
            let code = input.byte()?;
            kind_of(code, input)?
        };
        let place = TableEntry {
            parent: table.len() as u32,
            segment: document::PathSegment { key, kind },
        };
        // A root container is in order wherever it stands alone.
        if is_last && table.is_empty() && matches!(place.segment.key, Key::Name(_)) {
            return Ok((vec![place], made));
        }
        order.add(input, &table, &place, is_last)?;
        table.push(place);
        if is_last {
            return Ok((table, made));
        }
    }
}

/// What is typed into a text, and how many characters that is.
fn read_typed<'a>(input: &mut Reader<'a>, flags: u8) -> Result<(&'a str, usize), DecodeError> {
    let is_one = flags & SEQUENCE == CHARACTER;
    let text = if is_one {
        let text = std::str::from_utf8(input.rest());
        text.map_err(|_| input.error("text is not UTF-8"))?
    } else {
        input.str()?
    };
    let len = content::extent(text).chars;
    if is_one != (len == 1) {
        return Err(input.error("text length mismatch"));
    }
    Ok((text, len))
}

/// What a step writes, of which all before that was read.
fn read_op_content<'a>(
    input: &mut Reader<'a>,
    step: &DecodedOp<'_>,
    (kind, flags): (Kind, u8),
    stamp: Timestamp,
) -> Result<DecodedContent<'a>, DecodeError> {
    let (context, minute) = (&step.context, step.minute);
    let dot = Dot::new(context.own, context.seen + 1);
    Ok(match kind {
        Kind::Text | Kind::List => {
            let place = flags & PLACE;
            let parent = read_parent(input, context, dot, place)?;
            let link = |len: usize| RunLink {
                dots: DotRun {
                    start: dot,
                    len: len as u64,
                },
                parent,
                side: runs::side(place),
                minute,
            };
            let run = if kind == Kind::Text {
                let (text, len) = read_typed(input, flags)?;
                DecodedContent::Text(link(len), text)
            } else {
                let cells = read_cells(input)?;
                DecodedContent::List(link(cells.len()), cells.into())
            };
            if run.len() == 0 {
                return Err(input.error("empty run"));
            }
            run
        }
        Kind::Map => {
            let (key, value) = (read_key(input)?, value::read(input)?);
            DecodedContent::Value(key, Sibling { dot, stamp, value })
        }
        Kind::Set => {
            let value = ();
            DecodedContent::Element(value::read(input)?, Sibling { dot, stamp, value })
        }
        Kind::Counter => {
            let (up, down) = (input.varint()?, input.varint()?);
            if up.max(down) > limits::COUNTER_MAX {
                return Err(input.exceeds(Limit::Counter));
            }
            DecodedContent::Tally(Tally {
                dot,
                minute,
                up,
                down,
            })
        }
        Kind::Tree => return Err(input.error("invalid compact delta")),
    })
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
        return Err(input.error("non-canonical value encoding"));
    }
    Ok(cells)
}

fn read_parent(
    input: &mut Reader<'_>,
    context: &OpContext,
    start: Dot,
    place: u8,
) -> Result<Option<Dot>, DecodeError> {
    let before = Dot::new(context.own, start.seq - 1);
    let parent = match place {
        TOP => return Ok(None),
        NEXT => Some(before).filter(|before| before.seq > 0),
        _ => Some(context.read_dot(input)?).filter(|&parent| place == LEFT || parent != before),
    };
    parent
        .map(Some)
        .ok_or_else(|| input.error("invalid parent"))
}
