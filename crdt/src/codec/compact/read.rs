//! Decodes and validates compact deltas.

use smallvec::SmallVec;

use super::{flags_of, is_compact, CreatedContainers, Dependency, OpContent, OpContext, CHARACTER};
use super::{CONTENT, ELEMENT, EPOCH, FIRST, IMPLICIT_PATH, LIST, MANY, MINUTE, NOTHING, OTHERS};
use super::{OTHER_BYTES, PLACE, REMOVED, SEQUENCE, TALLY, TEXT, VALUE};
use crate::bytes::{DecodeError, Reader};
use crate::causal::{Removal, Removals, Sibling};
use crate::codec::containers::OrderCheck;
use crate::codec::payload::{kind_of, read_key};
use crate::codec::removals::DOT_RUN_BYTES;
use crate::codec::replica_table::read_counter;
use crate::codec::runs::{LEFT, NEXT, TOP};
use crate::codec::size::REFERENCE_SIZE;
use crate::codec::{runs, value};
use crate::container::{BodyPayload, Cell, Cells, DeltaPayload, TableEntry, TextPayload};
use crate::limits::{self, Limit};
use crate::model::VersionVector;
use crate::model::{Dot, DotRun, Key, Kind, Minute, PathSegment, ReplicaId, Timestamp, Value};
use crate::replica::Delta;
use crate::sequence::{content, Content, PieceItem, RunItem, RunItems, RunLink};
use crate::types::{MapItem, Tally};

/// A validated compact operation that borrows its strings from the input.
pub(crate) struct DecodedOp<'a> {
    pub(super) context: OpContext,
    /// The operation's last dot.
    pub(crate) last: Dot,
    pub(crate) minute: Minute,
    /// The runs of dots that the operation removes. The dot `last` identifies the removal.
    pub(crate) removed: SmallVec<[DotRun; 1]>,
    pub(super) path: Vec<TableEntry>,
    pub(crate) made: CreatedContainers,
    pub(super) written: DecodedContent<'a>,
}

/// The decoded content of an operation, from which an [`OpContent`] borrows.
pub(super) enum DecodedContent<'a> {
    Nothing,
    Text(RunLink, &'a str),
    List(RunLink, Cells),
    Value(&'a str, Sibling<Value>),
    Element(Value, Sibling<()>),
    Tally(Tally),
}

impl DecodedOp<'_> {
    /// Borrows the written content.
    pub(crate) fn op_content(&self) -> OpContent<'_> {
        match &self.written {
            DecodedContent::Nothing => OpContent::Nothing,
            DecodedContent::Text(link, text) => OpContent::Text(*link, text),
            DecodedContent::List(link, cells) => OpContent::List(*link, cells.all()),
            DecodedContent::Value(key, sibling) => OpContent::Value(key, sibling),
            DecodedContent::Element(element, sibling) => OpContent::Element(element, sibling),
            DecodedContent::Tally(tally) => OpContent::Tally(tally),
        }
    }

    /// Returns the container's path, or an empty one if the Fugue parent implies it.
    pub(crate) fn path(&self) -> &[TableEntry] {
        if self.op_content().has_implicit_path(self.made) {
            return &[];
        }
        &self.path
    }

    /// Whether the operation is its author's next one after `version`, and `version` covers its dependencies.
    pub(crate) fn follows(&self, version: &VersionVector) -> bool {
        let OpContext { own, seen, others } = &self.context;
        let is_seen = |&(other, seen): &(ReplicaId, u64)| seen <= version.get(other);
        version.get(*own) == *seen && others.iter().all(is_seen)
    }

    /// Whether every replica in the dependency list is needed: it has a nonzero sequence number, or one of its dots is
    /// referenced.
    fn uses_others(&self) -> bool {
        let others = &self.context.others;
        if others.iter().all(|&(_, seen)| seen > 0) {
            return true;
        }
        let mut unused: Vec<bool> = others.iter().map(|&(_, seen)| seen == 0).collect();
        let mut name = |dot: Dot| {
            if let Ok(number) = others.binary_search_by_key(&dot.replica, |&(other, _)| other) {
                unused[number] = false;
            }
        };
        self.removed.iter().for_each(|run| name(run.start));
        for place in &self.path {
            if let Key::Element(dot) = place.segment.key {
                name(dot);
            }
        }
        self.op_content().parent().map(name);
        !unused.contains(&true)
    }

    /// Converts the operation to a general delta.
    pub(in crate::codec) fn into_delta(self) -> Delta {
        let (last, minute) = (self.last, self.minute);
        let mut delta = Delta {
            from: VersionVector::new(),
            to: VersionVector::new(),
            items: DeltaPayload::default(),
            removals: Removals::new(),
            complete: true,
        };
        delta.from.advance(self.context.own, self.context.seen);
        for &(other, seen) in &*self.context.others {
            delta.from.advance(other, seen);
        }
        delta.to.advance(last.replica, last.seq);
        if !self.removed.is_empty() {
            let runs = self.removed.to_vec();
            delta.removals.insert(last, Removal { minute, runs });
        }
        if let Some(body) = self.written.into_items() {
            let marks = self.made.items(&self.path, last);
            delta.items.bodies = marks.chain([(self.path.len() as u32, body)]).collect();
            delta.items.table = self.path;
        }
        delta
    }
}

impl DecodedContent<'_> {
    /// Returns the number of dots that the content takes.
    pub(super) fn len(&self) -> u64 {
        match self {
            Self::Text(link, _) | Self::List(link, _) => link.dots.len,
            _ => 1,
        }
    }

    fn into_items(self) -> Option<BodyPayload> {
        Some(match self {
            Self::Nothing => return None,
            Self::Text(link, text) => BodyPayload::Text(TextPayload::from(lone(link, text.into()))),
            Self::List(link, cells) => BodyPayload::List(lone(link, cells)),
            Self::Value(key, sibling) => BodyPayload::Map {
                values: vec![MapItem {
                    key: key.into(),
                    sibling,
                }],
                children: Vec::new(),
            },
            Self::Element(key, sibling) => BodyPayload::Set(vec![MapItem { key, sibling }]),
            Self::Tally(tally) => BodyPayload::Counter(vec![tally]),
        })
    }
}

/// Builds a payload of one live run.
fn lone<C: Content>(link: RunLink, content: C) -> RunItems<C> {
    let (len, content) = (link.dots.len, Some(content));
    RunItems::from(RunItem {
        start: link.dots.start,
        parent: link.parent,
        side: link.side,
        minute: link.minute,
        pieces: PieceItem { len, content }.into(),
    })
}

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

    /// Decodes a dot. For the author's dots, `seq` is a distance back from the previous dot.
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

    /// Returns `len` if it is a valid length for a removed run that begins at `start`.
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

    /// Reads the second and later runs that the operation removes.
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
        input.weigh_as(0, more.len() * REFERENCE_SIZE)?;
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

/// Reads the header, from the second byte through the first removed run.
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
    /// Decodes an uncompressed compact delta, or returns `None`.
    pub(crate) fn of(bytes: &'a [u8]) -> Option<Self> {
        let mut input = Reader::new(bytes);
        let first = input.byte().ok().filter(|&first| is_compact(first))?;
        let step = read(&mut input, first).ok()?;
        (input.remaining() == 0).then_some(step)
    }
}

/// Decodes a compact delta whose first byte was already read.
pub(crate) fn read<'a>(input: &mut Reader<'a>, first: u8) -> Result<DecodedOp<'a>, DecodeError> {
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
        // In a text or list, a removal has its own dot instead of sharing the dot of the written content.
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
    if known > limits::VERSION_ENTRIES_MAX {
        return Err(input.exceeds(Limit::Replicas));
    }
    if others.is_empty() {
        return Err(input.error("no other replicas"));
    }
    Ok(others)
}

/// Reads the container path, which is empty if the Fugue parent implies it. Also returns a bit mask of the path
/// segments whose containers the operation creates.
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
        let (code, generation) = match code.checked_sub(super::GENERATIONS) {
            None | Some(0) => (code, 0),
            Some(generation) => (input.varint()?, generation),
        };
        let generation =
            u32::try_from(generation).map_err(|_| input.error("invalid generation"))?;
        let is_last = code & 1 == 0;
        // Codes 2 and 3 mean that the key is the dot of a list element or tree node. All other codes hold a name's length.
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
            generation,
            segment: PathSegment { key, kind },
        };
        // A path that consists of one root container is always valid, so skip `OrderCheck`.
        if is_last
            && table.is_empty()
            && generation == 0
            && matches!(place.segment.key, Key::Name(_))
        {
            return Ok((vec![place], made));
        }
        order.add(input, &table, &place, is_last)?;
        table.push(place);
        if is_last {
            return Ok((table, made));
        }
    }
}

/// Reads inserted text and returns it with its character count.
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

/// Reads the content that follows the header and path.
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
                revives: None,
            })
        }
        Kind::Tree => return Err(input.error("invalid compact delta")),
    })
}

/// Reads one plain value, or a count followed by that many values.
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
