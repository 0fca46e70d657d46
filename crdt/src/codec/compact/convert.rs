//! Converts between a list of operations and a general delta.

use super::{OpContent, OpList, Place, Written};
use crate::causal::{Removal, Sibling};
use crate::container::{BodyPayload, Cells, TableEntry};
use crate::model::{Dot, KeyRef, Kind, PathSegment, Side, Slot, VersionVector};
use crate::replica::Delta;
use crate::sequence::{Chars, Content, PieceItem, RunItem, RunItems, RunLink};
use crate::types::MapItem;
use crate::util::ordered;

/// An item of a container's payload.
enum Item<'a> {
    Written(Written<'a>),
    /// The entry of a created container in its parent map.
    Link(&'a str, Slot, Sibling<()>),
}

impl<'a> OpList<'a> {
    /// Returns the single operation of a delta, if it has a compact encoding.
    pub(crate) fn of(delta: &'a Delta) -> Option<Self> {
        let mut to = delta.to.iter();
        let ((own, last), table) = (to.next()?, &delta.items.table);
        let is_plain = to.next().is_none() && delta.complete && delta.items.is_only_content();
        let removal = delta.removals.get(&Dot::new(own, last));
        if !is_plain
            || delta.removals.len() > usize::from(removal.is_some())
            || delta.heads.iter().any(|&head| head != own)
        {
            return None;
        }
        let is_path = (0..).zip(table).all(|(above, place)| place.parent == above);
        let (mut links, content) = match &delta.items.bodies[..] {
            [] if table.is_empty() => (&[][..], OpContent::Nothing),
            [links @ .., (number, items)] if is_path && *number as usize == table.len() => {
                (links, OpContent::of(items)?)
            }
            _ => return None,
        };
        // Without a path, the content would belong to the document root, which cannot hold it.
        if table.is_empty() && !delta.items.bodies.is_empty() && content.origin().is_none() {
            return None;
        }
        let seen = Dot::new(own, delta.from.get(own));
        let mut ops = Self::new(seen, &delta.from, !delta.heads.is_empty());
        if ops.covers_others == delta.heads.is_empty() {
            return None;
        }
        for &run in removal.iter().flat_map(|it| &it.runs) {
            ops.push_removed(run)?;
        }
        // The entry of the outermost created container has the last dot.
        let (mut next, mut created) = (Dot::new(own, last), None);
        for entry in table {
            let is_created = links.first().is_some_and(|it| it.0 == entry.parent);
            if is_created {
                let link = link_to(entry, &links[0].1).filter(|it| it.dot == next)?;
                if *created.get_or_insert(link.stamp) != link.stamp {
                    return None;
                }
                (links, next.seq) = (&links[1..], next.seq - 1);
            }
            ops.push_place(Place {
                parent: entry.parent,
                key: entry.segment.key.borrowed(),
                slot: entry.slot(),
                is_created,
            })?;
        }
        let minute = removal.map(|it| it.minute);
        ops.push(
            (Written::Borrowed(content), table.len() as u32),
            minute,
            created,
        )?;
        (links.is_empty() && ops.last().seq == last).then_some(ops)
    }

    /// Returns the versions `from` and `to`.
    pub(in crate::codec) fn span(&self) -> (VersionVector, VersionVector) {
        let (mut from, mut to) = (VersionVector::new(), VersionVector::new());
        for &(other, seen) in &self.others {
            from.advance(other, seen);
        }
        from.advance(self.seen.replica, self.seen.seq);
        to.advance(self.seen.replica, self.last().seq);
        (from, to)
    }

    /// Converts the operations to a general delta. Returns `None` if two of them write the author's totals of one counter.
    pub(in crate::codec) fn into_delta(self) -> Option<Delta> {
        let (own, minute) = (self.seen.replica, self.minute);
        let mut delta: Delta = Delta::empty();
        (delta.from, delta.to) = self.span();
        delta.heads.extend(self.covers_others.then_some(own));
        let numbers = self.tabulate(&mut delta.items.table);
        let number = |place: u32| *numbers.get(place as usize).unwrap_or(&place);
        let mut items = Vec::with_capacity(self.ops.len());
        for op in &self.ops {
            let mut dot = Dot::new(own, op.last);
            if !op.removed.is_empty() {
                let runs = self.removed_by(op).to_vec();
                delta.removals.insert(dot, Removal { minute, runs });
            }
            for place in self.places_of(op).iter().filter(|it| it.is_created) {
                let (KeyRef::Name(name), stamp, value) = (place.key, op.stamp, ()) else {
                    unreachable!("a created container has a name")
                };
                let link = Item::Link(name, place.slot, Sibling { dot, stamp, value });
                items.push((number(place.parent), link));
                dot.seq -= 1;
            }
        }
        for op in self.ops {
            if !matches!(op.content(), OpContent::Nothing) {
                items.push((number(op.container), Item::Written(op.written)));
            }
        }
        ordered::sort_by_key(&mut items, |it| it.0);
        let (mut items, mut body) = (items.into_iter().peekable(), BodyBuilder::default());
        while let Some((number, item)) = items.next() {
            body.add(item);
            if items.peek().is_none_or(|next| next.0 != number) {
                delta.items.bodies.push((number, body.finish()?));
            }
        }
        Some(delta)
    }

    /// Fills `table` with the distinct places in path order. Returns the table index of the root and of each place, or nothing if
    /// the places are in that order already.
    fn tabulate(&self, table: &mut Vec<TableEntry>) -> Vec<u32> {
        let entry = |place: &Place<'_>, parent| TableEntry {
            parent,
            generation: place.slot.generation,
            segment: PathSegment {
                key: place.key.into(),
                kind: place.slot.kind,
            },
        };
        if self.ops.len() == 1 {
            table.extend(self.places.iter().map(|it| entry(it, it.parent)));
            return Vec::new();
        }
        let place = |number: u32| &self.places[number as usize - 1];
        let mut paths: Vec<Vec<u32>> = vec![Vec::new()];
        for (number, place) in (1..).zip(&self.places) {
            paths.push([&paths[place.parent as usize][..], &[number]].concat());
        }
        let name = |&number: &u32| (place(number).key, place(number).slot);
        let path = |number: u32| paths[number as usize].iter().map(name);
        let mut order: Vec<u32> = (1..=self.places.len() as u32).collect();
        ordered::sort_by(&mut order, |&a, &b| path(a).cmp(path(b)));
        let (mut numbers, mut before) = (vec![0; paths.len()], 0);
        for next in order {
            if !path(next).eq(path(before)) {
                table.push(entry(place(next), numbers[place(next).parent as usize]));
            }
            (numbers[next as usize], before) = (table.len() as u32, next);
        }
        numbers
    }
}

/// Returns the entry that links a container into its parent, if the parent's payload has nothing else.
fn link_to<'a>(entry: &TableEntry, parent: &'a BodyPayload) -> Option<&'a Sibling<()>> {
    let BodyPayload::Map { values, children } = parent else {
        return None;
    };
    let ([], [MapItem { key, sibling }]) = (&values[..], &children[..]) else {
        return None;
    };
    (key.1 == entry.slot() && entry.segment.key.is_name(&key.0)).then_some(sibling)
}

/// Collects the items of one container.
#[derive(Default)]
struct BodyBuilder {
    /// The payload of a map, set or counter.
    keyed: Option<BodyPayload>,
    text: Vec<RunItem<Chars>>,
    list: Vec<RunItem<Cells>>,
}

impl BodyBuilder {
    fn add(&mut self, item: Item<'_>) {
        let kind = match item {
            Item::Written(Written::Borrowed(OpContent::Text(link, text))) => {
                return add_run(&mut self.text, link, text.into());
            }
            Item::Written(Written::List(link, cells)) => {
                return add_run(&mut self.list, link, cells);
            }
            Item::Written(Written::Element(..)) => Kind::Set,
            Item::Written(Written::Tally(_)) => Kind::Counter,
            _ => Kind::Map,
        };
        match (
            self.keyed.get_or_insert_with(|| BodyPayload::none(kind)),
            item,
        ) {
            (BodyPayload::Map { children, .. }, Item::Link(name, slot, sibling)) => {
                insert(children, (name.into(), slot), sibling);
            }
            (BodyPayload::Map { values, .. }, Item::Written(Written::Value(key, sibling))) => {
                insert(values, key.into(), sibling);
            }
            (BodyPayload::Set(all), Item::Written(Written::Element(key, sibling))) => {
                insert(all, key, sibling);
            }
            (BodyPayload::Counter(all), Item::Written(Written::Tally(tally))) => all.push(tally),
            _ => unreachable!("decoded content has the kind of its container"),
        }
    }

    /// Returns the payload, and starts the next one.
    fn finish(&mut self) -> Option<BodyPayload> {
        Some(match self.keyed.take() {
            Some(BodyPayload::Counter(tallies)) if tallies.len() > 1 => return None,
            Some(payload) => payload,
            None if self.text.is_empty() => {
                BodyPayload::List(std::mem::take(&mut self.list).into())
            }
            None => {
                let runs: RunItems<_> = std::mem::take(&mut self.text).into();
                BodyPayload::Text(runs.into())
            }
        })
    }
}

/// Inserts an entry after those of its key, which have lower dots.
fn insert<K: Ord, V>(all: &mut Vec<MapItem<K, V>>, key: K, sibling: Sibling<V>) {
    let at = all.partition_point(|it| it.key <= key);
    all.insert(at, MapItem { key, sibling });
}

/// Appends a live run, or extends the last run if the new one continues it.
fn add_run<C: Content>(runs: &mut Vec<RunItem<C>>, link: RunLink, content: C) {
    let (start, len) = (link.dots.start, link.dots.len);
    let is_next = link.side == Side::Right && link.parent.is_some_and(|it| it.plus(1) == start);
    match runs.last_mut() {
        Some(last) if is_next && last.dots().end() == start.seq => {
            let piece = &mut last.pieces[0];
            piece.len += len;
            if let Some(earlier) = &mut piece.content {
                earlier.append(content);
            }
        }
        _ => runs.push(RunItem {
            start,
            parent: link.parent,
            side: link.side,
            minute: link.minute,
            pieces: PieceItem {
                len,
                content: Some(content),
            }
            .into(),
        }),
    }
}
