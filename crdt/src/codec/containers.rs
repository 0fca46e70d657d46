//! Encodes a delta's container table, followed by the containers' payloads.

use super::delta::FullDelta;
use super::payload;
use super::payload::{GENERATION, write_generation};
use super::payload::{generation_flag, kind_code, kind_of, read_generation, read_key};
use super::records::RecordReader;
use super::replica_table::ReplicaTable;
use crate::bytes::{Column, ColumnWriter, DecodeError, Reader, Writer};
use crate::container::{BodyPayload, DeltaPayload, PayloadView, TableEntry};
use crate::limits::{self, Limit};
use crate::model::{Key, KeyRef, Kind, PathSegment, Slot};

/// A delta with at least this many containers stores their fields in columns that all containers share.
pub(super) const WIDE_MIN: usize = 8;

const NAME: u8 = 0x00;

const ELEMENT: u8 = 0x08;

const HAS_ITEMS: u8 = 0x10;

const KIND: u8 = 0x07;

/// The minimum encoded sizes of a table entry and of a container's payload.
const PLACE_BYTES: usize = 3;

const BODY_BYTES: usize = 5;

/// Writes the container table, followed by the non-empty payloads.
pub(crate) fn write(
    out: &mut Writer,
    mut columns: Box<ColumnWriter>,
    full: &FullDelta<'_>,
    names: &ReplicaTable,
) {
    let FullDelta { table, bodies, .. } = full;
    let top = match bodies[..] {
        // If the path is omitted, the payload is listed under the document root, and the root's flags hold the container kind.
        [(0, PayloadView::Text { .. })] => Kind::Text,
        [(0, PayloadView::List(_))] => Kind::List,
        _ => Kind::Map,
    };
    let has_top = matches!(bodies[..], [(0, _), ..]);
    out.count(table.len() + 1, 1);
    out.weigh(table.len().saturating_mul(PLACE_BYTES));
    out.weigh(bodies.len().saturating_mul(BODY_BYTES));
    out.byte(kind_code(top) | if has_top { HAS_ITEMS } else { 0 });
    let numbers = bodies[usize::from(has_top)..]
        .iter()
        .map(|&(number, _)| number);
    write_table(out, &mut columns, table, numbers, names);
    for (_, payload) in bodies {
        payload::write(out, &mut columns, payload, names);
    }
    columns.finish(out);
}

/// Writes the container table. `with_items` yields the indexes of the containers that have a payload.
fn write_table(
    out: &mut Writer,
    columns: &mut ColumnWriter,
    table: &[TableEntry],
    with_items: impl Iterator<Item = u32>,
    names: &ReplicaTable,
) {
    let mut with_items = with_items.peekable();
    let mut has_items = |number: u32| match with_items.next_if_eq(&number) {
        Some(_) => HAS_ITEMS,
        None => 0,
    };
    // The indexes on the path from the root to the previous container, inclusive.
    let mut way = vec![0];
    for (
        number,
        &TableEntry {
            parent,
            generation,
            ref segment,
        },
    ) in (1..).zip(table)
    {
        let flags = kind_code(segment.kind) | has_items(number) | generation_flag(generation);
        let depth = way.iter().rposition(|&around| around == parent);
        let depth = depth.expect("containers come in the order of their paths");
        let around = if columns.shared() {
            way.len() - 1 - depth
        } else {
            parent as usize
        };
        columns.at(Column::Counts).varint(around as u64);
        way.truncate(depth + 1);
        way.push(number);
        match &segment.key {
            Key::Name(name) => {
                columns.at(Column::Kinds).byte(flags | NAME);
                columns.at(Column::Keys).str(name);
                write_generation(columns.at(Column::Keys), generation);
            }
            Key::Element(dot) => {
                columns.at(Column::Kinds).byte(flags | ELEMENT);
                names.write_lone_dot(columns, *dot);
            }
        }
        columns.end_part(out);
    }
}

/// Reads the container table and the payloads. With `packs`, small maps in shared columns become records.
pub(crate) fn read(
    input: &mut Reader<'_>,
    names: &ReplicaTable,
    (chunked, packs): (&[u32], bool),
    is_wide: bool,
) -> Result<DeltaPayload, DecodeError> {
    let count = input.count(u32::MAX as usize, "too many containers", 1)?;
    let listed = count.checked_sub(1);
    let listed = listed.ok_or_else(|| input.error("container without items"))?;
    let top = input.byte()?;
    let top_kind = kind_of(top & !HAS_ITEMS, input)?;
    if top_kind != Kind::Map && (listed > 0 || top & HAS_ITEMS == 0) {
        return Err(input.error("invalid container"));
    }
    if is_wide {
        if listed < WIDE_MIN {
            return Err(input.error("unnecessary column continuation"));
        }
        input.open_columns()?;
    }
    let mut with_items = usize::from(top != 0);
    let mut order = OrderCheck::default();
    // One byte per container, which is nonzero if the container has a payload.
    let mut bits = Vec::with_capacity(1 + listed.min(input.remaining()));
    bits.push(top);
    let mut unlisted = chunked.iter().copied().peekable();
    let table = input.times(listed, PLACE_BYTES, |input, table: &[TableEntry]| {
        input.switch_to(Column::Kinds);
        let flags = input.byte()?;
        let place = read_place(input, flags, &order, table, names)?;
        let is_chunked = unlisted.next_if_eq(&(table.len() as u32 + 1)).is_some();
        let fits = match place.segment.kind {
            Kind::Text | Kind::List => flags & HAS_ITEMS == 0,
            // A map's snapshot chunks hold only plain values, so the map may also have a payload that links its child
            // containers.
            kind => kind == Kind::Map,
        };
        if is_chunked && !fits {
            return Err(input.error("invalid container"));
        }
        order.add(input, table, &place, is_chunked || flags & HAS_ITEMS != 0)?;
        bits.push(flags & HAS_ITEMS);
        with_items += usize::from(flags & HAS_ITEMS != 0);
        Ok(place)
    })?;
    if unlisted.next().is_some() {
        return Err(input.error("unknown container"));
    }
    if !order.used {
        return Err(input.error("container without items"));
    }
    let mut items = DeltaPayload {
        table,
        ..DeltaPayload::default()
    };
    let mut numbers = (0..).zip(bits).filter(|&(_, bits)| bits != 0);
    let mut records = RecordReader::default();
    items.bodies = input.times(with_items, BODY_BYTES, |input, _| {
        let (number, _) = numbers.next().expect("the payloads were counted");
        let kind = match number {
            0 => top_kind,
            _ => items.kind(number),
        };
        let may_pack = packs && is_wide && kind == Kind::Map && number > 0;
        if may_pack
            && chunked.binary_search(&number).is_err()
            && let Some(record) = records.read(input, names)?
        {
            items.records.push((number, record));
            return Ok((number, payload::with_links(Vec::new(), input, names)?));
        }
        let body = payload::read(input, kind, names)?;
        if body.is_empty() {
            return Err(input.error("container without items"));
        }
        if let (0, BodyPayload::Map { children, .. }) = (number, &body)
            && children.iter().any(|link| link.key.1.generation > 0)
        {
            return Err(input.error("invalid generation"));
        }
        Ok((number, body))
    })?;
    input.close_columns()?;
    if top_kind != Kind::Map && items.beside().is_none() {
        return Err(input.error("invalid container"));
    }
    Ok(items)
}

/// How many previous table entries to search for an equal name whose allocation can be shared. Documents
/// often repeat the same structure.
const NAME_LOOKBACK: usize = 4;

fn read_place(
    input: &mut Reader<'_>,
    flags: u8,
    order: &OrderCheck,
    before: &[TableEntry],
    names: &ReplicaTable,
) -> Result<TableEntry, DecodeError> {
    let kind = kind_of(flags & KIND, input)?;
    input.switch_to(Column::Counts);
    let parent = u32::try_from(input.varint()?).ok();
    let parent = if input.has_shared_columns() {
        parent.and_then(|levels| order.around(levels))
    } else {
        parent
    };
    let parent = parent.ok_or_else(|| input.error("unknown container"))?;
    let key = match flags & !(HAS_ITEMS | KIND | GENERATION) {
        NAME => {
            input.switch_to(Column::Keys);
            let name = KeyRef::Name(read_key(input)?);
            let before = before.iter().rev().take(NAME_LOOKBACK);
            let mut before = before.map(|place| &place.segment.key);
            let alike = before.find(|key| key.borrowed() == name);
            alike.cloned().unwrap_or_else(|| name.into())
        }
        ELEMENT => Key::Element(names.read_lone_dot(input)?),
        _ => return Err(input.error("invalid container")),
    };
    let segment = PathSegment { key, kind };
    let generation = read_generation(input, flags)?;
    Ok(TableEntry {
        parent,
        generation,
        segment,
    })
}

/// Checks that a container of the kind `parent`, whose path has `depth` segments, can have this child.
#[inline]
pub(super) fn check_nesting(
    input: &Reader<'_>,
    (parent, depth): (Kind, usize),
    key: KeyRef<'_>,
    slot: Slot,
) -> Result<(), DecodeError> {
    let fits = match (key, parent) {
        (KeyRef::Name(_), Kind::Map) | (KeyRef::Element(_), Kind::List) => true,
        // A tree node's data is always a map.
        (KeyRef::Element(_), Kind::Tree) => slot.kind == Kind::Map,
        _ => false,
    };
    if !fits {
        return Err(input.error("invalid container"));
    }
    if slot.generation > 0 && (depth == 0 || parent != Kind::Map) {
        return Err(input.error("invalid generation"));
    }
    if depth >= limits::DEPTH_MAX {
        return Err(input.exceeds(Limit::ContainerDepth));
    }
    Ok(())
}

/// Checks that a delta's containers are in path order and that none is unused. O(depth) per container.
struct OrderCheck {
    /// The table indexes of the most recently added container and its ancestors, root first.
    way: [u32; limits::DEPTH_MAX + 1],
    /// The position of the most recently added container in `way`.
    depth: usize,
    /// Whether the most recently added container has content: a payload in the delta, or a snapshot chunk.
    used: bool,
}

impl Default for OrderCheck {
    fn default() -> Self {
        Self {
            way: [0; limits::DEPTH_MAX + 1],
            depth: 0,
            used: true,
        }
    }
}

impl OrderCheck {
    /// Returns the table index of the ancestor that is `levels` levels above the most recently added container.
    fn around(&self, levels: u32) -> Option<u32> {
        Some(self.way[self.depth.checked_sub(levels as usize)?])
    }

    fn add(
        &mut self,
        input: &Reader<'_>,
        table: &[TableEntry],
        place: &TableEntry,
        has_items: bool,
    ) -> Result<(), DecodeError> {
        let way = &self.way[..=self.depth];
        let depth = way.iter().rposition(|&number| number == place.parent);
        let depth = depth.ok_or_else(|| input.error("containers out of order"))?;
        let kind = match place.parent.checked_sub(1) {
            Some(at) => table[at as usize].segment.kind,
            None => Kind::Map,
        };
        check_nesting(
            input,
            (kind, depth),
            place.segment.key.borrowed(),
            place.slot(),
        )?;
        if let Some(&before) = way.get(depth + 1) {
            let before = &table[before as usize - 1];
            if (&before.segment, before.generation) >= (&place.segment, place.generation) {
                return Err(input.error("containers out of order"));
            }
            if !self.used {
                return Err(input.error("container without items"));
            }
        }
        self.depth = depth + 1;
        self.way[self.depth] = table.len() as u32 + 1;
        self.used = has_items;
        Ok(())
    }
}
