//! The payload of a delta: a container table and each container's live items.

use super::cell::{Cell, Cells};
use super::text::TextPayload;
use super::{Body, MapRecord};
use crate::causal::DotStore;
use crate::model::{
    Dot, DotRun, DotSet, Key, Kind, Marker, PathSegment, ReplicaId, Slot, Timestamp, Value,
};
use crate::model::{DotSorter, NameHash, VersionVector};
use crate::sequence::{Content, RunItem, RunItems, Sequence};
use crate::types::{LwwMap, MapItem, OrSet, Tally};
use crate::util::ordered::BTreeMap;
use crate::util::{KeyString, ordered, plain};

/// An entry of the container table. Indexes start at 1, and 0 is the document root.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct TableEntry {
    /// The index of the parent container, which is lower than this entry's index.
    pub(crate) parent: u32,
    pub(crate) generation: u32,
    pub(crate) segment: PathSegment,
}

impl TableEntry {
    pub(crate) fn slot(&self) -> Slot {
        let (kind, generation) = (self.segment.kind, self.generation);
        Slot { kind, generation }
    }

    /// Hashes the address of the containers of one kind at a key of the map with this index.
    pub(crate) fn name_hash(table: &[Self], mut map: u32, name: &str, kind: Kind) -> u64 {
        let mut hash = NameHash::new(name, kind);
        while let Some(at) = map.checked_sub(1) {
            let entry = &table[at as usize];
            hash.add(
                entry.segment.key.borrowed(),
                entry.segment.kind,
                entry.generation,
            );
            map = entry.parent;
        }
        hash.finish()
    }
}

/// The payload of a document's delta: the live items of each container.
///
/// Containers are sorted by path, so equal payloads have equal tables. Every listed container has
/// items or a descendant with items. An insertion next to an existing element omits its path.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct DeltaPayload {
    pub(crate) table: Vec<TableEntry>,
    /// The non-empty payloads, with their container indexes, in ascending order.
    pub(crate) bodies: Vec<(u32, BodyPayload)>,
    /// The plain values of the maps that were decoded as records, with their container indexes, in ascending order. Each of these
    /// maps also has a payload in `bodies`, which holds only its links. Only a delta for an empty document has records.
    pub(crate) records: Vec<(u32, MapRecord)>,
    /// The dot of each erasure, with the dots that it erased.
    pub(crate) erasures: Vec<(Dot, Vec<DotRun>)>,
    /// The deletion markers, sorted.
    pub(crate) markers: Vec<Marker>,
}

impl DeltaPayload {
    /// Whether `bodies` is the whole payload: there are no records, erasures or deletion markers.
    pub(crate) fn is_only_content(&self) -> bool {
        self.erasures.is_empty() && self.markers.is_empty() && self.records.is_empty()
    }

    /// If the delta omits the container path, returns the Fugue parent of the inserted run, which identifies the container.
    pub(crate) fn beside(&self) -> Option<Dot> {
        match &self.bodies[..] {
            [(0, items)] if self.is_only_content() => items.origin(),
            _ => None,
        }
    }

    /// Omits the container path if the payload is a single run whose Fugue parent identifies the container.
    pub(crate) fn omit_path(&mut self) {
        let is_only_content = self.is_only_content();
        if let [(number, items)] = &mut self.bodies[..]
            && is_only_content
            && items.origin().is_some()
        {
            *number = 0;
            self.table = Vec::new();
        }
    }

    /// Iterates over the payloads of all containers.
    pub(crate) fn bodies(&self) -> impl Iterator<Item = &BodyPayload> + Clone {
        plain(self.bodies.iter().map(|(_, items)| items))
    }

    /// Visits the dots of all records.
    pub(crate) fn for_each_record_run(&self, each: &mut dyn FnMut(DotRun)) {
        for (_, record) in &self.records {
            record.dot_runs().for_each(&mut *each);
        }
    }

    /// Returns, by container index, the list elements that the receiver needs for the merge, at least as tombstones. It needs
    /// each element that the delta restores, and each element whose nested container has live content in the delta.
    pub(crate) fn wanted(&self) -> BTreeMap<u32, Vec<Dot>> {
        let mut wanted: BTreeMap<u32, Vec<Dot>> = BTreeMap::new();
        for (number, items) in &self.bodies {
            let again = items.restored_elements();
            again.for_each(|dot| wanted.entry(*number).or_default().push(dot));
        }
        let is_inside = |place: &TableEntry| matches!(place.segment.key, Key::Element(_));
        if !self.table.iter().any(is_inside) {
            return wanted;
        }
        let mut lives = vec![false; self.table.len() + 1];
        for (number, items) in &self.bodies {
            lives[*number as usize] = items.has_live();
        }
        for (number, _) in &self.records {
            lives[*number as usize] = true;
        }
        for (at, place) in self.table.iter().enumerate().rev() {
            lives[place.parent as usize] |= lives[at + 1];
        }
        for (place, _) in self
            .table
            .iter()
            .zip(&lives[1..])
            .filter(|(_, lives)| **lives)
        {
            if let Key::Element(dot) = place.segment.key
                && self.kind(place.parent) == Kind::List
            {
                wanted.entry(place.parent).or_default().push(dot);
            }
        }
        wanted
    }

    /// Whether the container has no payload of its own.
    pub(crate) fn is_silent(&self, number: u32) -> bool {
        let found = self.bodies.binary_search_by_key(&number, |&(of, _)| of);
        found.is_err()
    }

    /// Whether all ancestors of a container are maps.
    pub(crate) fn is_in_maps(&self, mut number: u32) -> bool {
        while let Some(at) = number.checked_sub(1) {
            let TableEntry {
                parent, segment, ..
            } = &self.table[at as usize];
            if matches!(segment.key, Key::Element(_)) {
                return false;
            }
            number = *parent;
        }
        true
    }

    /// Returns the kind of the container at this index.
    pub(crate) fn kind(&self, number: u32) -> Kind {
        let place = (number as usize).checked_sub(1).map(|at| &self.table[at]);
        place.map_or(Kind::Map, |place| place.segment.kind)
    }

    /// Returns the dots of all sequence elements, including tombstones.
    pub(crate) fn element_dots(&self) -> DotSet {
        let mut dots = DotSet::new();
        for items in self.bodies() {
            items.for_each_element_run(|run| dots.insert_run(run));
        }
        dots
    }

    /// Drops empty payloads and the table entries that become unused, and renumbers the rest.
    pub(crate) fn tidy(&mut self) {
        self.bodies.retain(|(_, items)| !items.is_empty());
        let mut used = vec![false; self.table.len() + 1];
        for &(number, _) in &self.bodies {
            used[number as usize] = true;
        }
        for (at, place) in self.table.iter().enumerate().rev() {
            used[place.parent as usize] |= used[at + 1];
        }
        used[0] = true;
        let mut numbers = vec![0; used.len()];
        let kept = (0..used.len()).filter(|&number| used[number]);
        for (new, old) in (0..).zip(kept) {
            numbers[old] = new;
        }
        let mut at = 0;
        self.table.retain_mut(|place| {
            at += 1;
            place.parent = numbers[place.parent as usize];
            used[at]
        });
        for (number, _) in &mut self.bodies {
            *number = numbers[*number as usize];
        }
    }
}

/// The payload of one container.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum BodyPayload {
    Map {
        values: Vec<MapItem<KeyString, Value>>,
        children: Vec<MapItem<(KeyString, Slot), ()>>,
    },
    List(RunItems<Cells>),
    Text(TextPayload),
    Set(Vec<MapItem<Value, ()>>),
    Counter(Vec<Tally>),
    Tree(RunItems<Cells>),
}

impl BodyPayload {
    /// Returns an empty payload of this kind.
    pub(crate) fn none(kind: Kind) -> Self {
        match kind {
            Kind::Map => Self::Map {
                values: Vec::new(),
                children: Vec::new(),
            },
            Kind::List => Self::List(RunItems::default()),
            Kind::Text => Self::Text(TextPayload::default()),
            Kind::Set => Self::Set(Vec::new()),
            Kind::Counter => Self::Counter(Vec::new()),
            Kind::Tree => Self::Tree(RunItems::default()),
        }
    }

    /// Returns the Fugue parent if the payload is a single run of a text or list.
    pub(crate) fn origin(&self) -> Option<Dot> {
        match self {
            Self::Text(text) if text.is_plain() => text.runs.lone().first()?.parent,
            Self::List(runs) => runs.lone().first()?.parent,
            _ => None,
        }
    }

    /// Copies a payload that consists of a single text or list run (see [`Self::origin`]).
    pub(crate) fn lone(&self) -> Self {
        match self {
            Self::Text(text) => Self::Text(RunItems::from(text.runs.item(0)).into()),
            Self::List(runs) => Self::List(runs.item(0).into()),
            _ => unreachable!("only text and list payloads have a Fugue parent"),
        }
    }

    /// Whether the payload has any live dot.
    pub(crate) fn has_live(&self) -> bool {
        match self {
            Self::List(runs) | Self::Tree(runs) => runs.has_live(),
            Self::Text(text) => !text.is_plain() || text.runs.has_live(),
            Self::Map { .. } | Self::Set(_) | Self::Counter(_) => !self.is_empty(),
        }
    }

    /// Returns the list elements that the payload restores.
    pub(crate) fn restored_elements(&self) -> impl Iterator<Item = Dot> + '_ {
        let runs = match self {
            Self::List(runs) => Some(runs),
            _ => None,
        };
        let cells = runs.into_iter().flat_map(RunItems::others);
        plain(cells.filter_map(|cell| match cell {
            Cell::Restore(again) => Some(again.of),
            _ => None,
        }))
    }

    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Map { .. } => Kind::Map,
            Self::List(_) => Kind::List,
            Self::Text(_) => Kind::Text,
            Self::Set(_) => Kind::Set,
            Self::Counter(_) => Kind::Counter,
            Self::Tree(_) => Kind::Tree,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Self::Map { values, children } => values.is_empty() && children.is_empty(),
            Self::List(runs) | Self::Tree(runs) => runs.is_empty(),
            Self::Text(text) => text.runs.is_empty() && text.is_plain(),
            Self::Set(items) => items.is_empty(),
            Self::Counter(tallies) => tallies.is_empty(),
        }
    }

    /// Returns the live dots.
    pub(crate) fn live(&self) -> DotSet {
        match self {
            Self::Map { .. } | Self::Set(_) | Self::Counter(_) => {
                // These have no tombstones. Sorted dots join into runs, which are far fewer to insert.
                let mut live = DotSet::new();
                self.for_each_sorted_run(&mut |run| live.insert_run(run));
                live
            }
            Self::List(runs) | Self::Tree(runs) => Sequence::dots_of(runs),
            Self::Text(text) => {
                let mut live = Sequence::dots_of(&text.runs);
                live.extend(&LwwMap::dots_of(&text.marks));
                text.revivals
                    .iter()
                    .for_each(|it| live.insert_run(it.dots()));
                live
            }
        }
    }

    /// Visits all live dots and tombstones in payload order.
    pub(crate) fn for_each_run(&self, each: &mut dyn FnMut(DotRun)) {
        let one = |start| DotRun { start, len: 1 };
        match self {
            Self::Map { values, children } => {
                let (values, children) = (values.iter(), children.iter());
                let dots = values.map(|item| item.sibling.dot);
                dots.chain(children.map(|item| item.sibling.dot))
                    .for_each(|dot| each(one(dot)));
            }
            Self::List(runs) | Self::Tree(runs) => runs.for_each_dots(each),
            Self::Text(text) => {
                text.runs.for_each_dots(&mut *each);
                text.revivals.iter().for_each(|it| each(it.dots()));
                text.marks
                    .iter()
                    .for_each(|item| each(one(item.sibling.dot)));
            }
            Self::Set(items) => items.iter().for_each(|item| each(one(item.sibling.dot))),
            Self::Counter(tallies) => tallies.iter().for_each(|tally| each(one(tally.dot))),
        }
    }

    /// Like [`Self::for_each_run`], without the tombstones.
    pub(crate) fn for_each_live(&self, each: &mut dyn FnMut(DotRun)) {
        match self {
            Self::List(runs) | Self::Tree(runs) => runs.live().for_each(each),
            Self::Text(text) => {
                text.runs.live().for_each(&mut *each);
                text.revivals.iter().for_each(|it| each(it.dots()));
                let marks = text.marks.iter().map(|item| item.sibling.dot);
                marks.for_each(|start| each(DotRun { start, len: 1 }));
            }
            Self::Map { .. } | Self::Set(_) | Self::Counter(_) => self.for_each_run(each),
        }
    }

    /// Visits the dots of a sequence's elements, including tombstones.
    pub(crate) fn for_each_element_run(&self, each: impl FnMut(DotRun)) {
        match self {
            Self::List(runs) | Self::Tree(runs) => runs.for_each_dots(each),
            Self::Text(text) => text.runs.for_each_dots(each),
            Self::Map { .. } | Self::Set(_) | Self::Counter(_) => {}
        }
    }

    /// Adds the tombstones that a receiver at version `from` needs to position the elements `dots` in the Fugue tree.
    pub(crate) fn add_tombstones(&mut self, body: &Body, dots: &[Dot], from: &VersionVector) {
        fn add<C: Content>(runs: &mut RunItems<C>, tombstones: Vec<RunItem<C>>) {
            runs.change(|runs| {
                runs.extend(tombstones);
                ordered::sort_by_key(runs, |run| run.start);
            });
        }
        match (self, body) {
            (Self::List(runs), Body::List(list)) => add(runs, list.cells.tombstones_of(dots, from)),
            (Self::Tree(runs), Body::Tree(tree)) => add(runs, tree.cells.tombstones_of(dots, from)),
            (Self::Text(text), Body::Text(body)) => {
                add(&mut text.runs, body.chars.tombstones_of(dots, from));
            }
            _ => {}
        }
    }

    /// Returns the number of runs that [`Self::for_each_run`] visits.
    pub(crate) fn run_count(&self) -> usize {
        match self {
            Self::Map { values, children } => values.len() + children.len(),
            Self::List(runs) | Self::Tree(runs) => runs.len(),
            Self::Text(text) => text.runs.len() + text.marks.len() + text.revivals.len(),
            Self::Set(items) => items.len(),
            Self::Counter(tallies) => tallies.len(),
        }
    }

    /// Like [`Self::for_each_run`], in dot order and with adjacent runs joined.
    pub(crate) fn for_each_sorted_run(&self, each: &mut dyn FnMut(DotRun)) {
        let mut last: Option<DotRun> = None;
        let mut join = |run: DotRun| match &mut last {
            Some(last) if last.start.plus(last.len) == run.start => last.len += run.len,
            _ => last.replace(run).into_iter().for_each(&mut *each),
        };
        match self {
            // These payloads are already in dot order.
            Self::List(_) | Self::Tree(_) | Self::Counter(_) => self.for_each_run(&mut join),
            Self::Text(text) if text.is_plain() => self.for_each_run(&mut join),
            _ => {
                let mut sorter = DotSorter::new(self.run_count());
                self.for_each_run(&mut |run| sorter.add(run));
                sorter.finish().into_iter().for_each(join);
            }
        }
        last.into_iter().for_each(each);
    }

    pub(crate) fn max_stamp(&self, of: Option<ReplicaId>) -> Option<Timestamp> {
        match self {
            Self::Map { values, children } => {
                LwwMap::max_stamp(values, of).max(LwwMap::max_stamp(children, of))
            }
            Self::Set(items) => OrSet::max_stamp(items, of),
            Self::Text(text) => LwwMap::max_stamp(&text.marks, of),
            Self::List(runs) | Self::Tree(runs) => runs.max_stamp(of),
            Self::Counter(_) => None,
        }
    }
}
