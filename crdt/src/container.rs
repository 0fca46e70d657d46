//! What is inside a container of each kind: the one place that dispatches on the kind.

mod anchors;
pub(crate) mod cell;
mod changes;
mod dots;
mod entries;
mod items;
pub(crate) mod list;
mod page;
mod part;
mod plan;
mod said;
pub(crate) mod text;
mod touched;
pub(crate) mod tree;
mod unread;

use std::borrow::Cow;

use crate::name::KeyString;
use crate::ordered::BTreeSet;
use crate::plain::plain;
use crate::{
    Dot, DotRun, DotSet, DotStore, Interval, KeyPrefix, Kind, LwwMap, MergeError, MvRegister,
    OrSet, PnCounter, Value, VersionVector,
};
pub(crate) use changes::EventNode;
pub use changes::{ChangeKind, Changes, ListPatch, TextPatch};
pub(crate) use entries::EntriesView;
pub(crate) use items::BodyPayload;
pub(crate) use page::{Chunk, LazyList, LazyText, MapChunk, CHUNK_MIN};
use part::LazyBox;
pub(crate) use plan::MergePlan;
pub(crate) use said::{PayloadView, RunsView};
pub use touched::Touched;
use tree::TreeBody;

/// The content of a container.
#[derive(Clone, Debug)]
pub(crate) enum Body {
    Map(LazyBox<MapBody>),
    List(LazyList),
    Text(LazyText),
    Set(LazyBox<OrSet<Value>>),
    Counter(LazyBox<PnCounter>),
    Tree(LazyBox<TreeBody>),
}

/// The content of a map: plain values, and which containers are at which key.
#[derive(Clone, Default, Debug)]
pub(crate) struct MapBody {
    pub(crate) values: LwwMap<KeyString, Value>,
    /// A container is there from the moment it is first written to, even while it is empty.
    pub(crate) children: LwwMap<(KeyString, Kind), ()>,
}

impl MapBody {
    /// What says that there is a container of this kind at a key.
    pub(crate) fn mark<'a>(&'a self, key: &'a str, kind: Kind) -> Option<&'a MvRegister<()>> {
        let mut marks = self.marks_at(key);
        marks.find_map(|(of, mark)| (of == kind).then_some(mark))
    }

    /// What says which containers are at a key, by their kinds.
    fn marks_at<'a>(&'a self, key: &'a str) -> impl Iterator<Item = (Kind, &'a MvRegister<()>)> {
        let from = self
            .children
            .iter_where(key.rank(), |(name, _)| name.as_str() < key);
        let at_key = from.take_while(move |((name, _), _)| name == key);
        plain(at_key.map(|((_, kind), mark)| (*kind, mark)))
    }

    /// Removes the marks of all containers at a key and gives their dots.
    pub(crate) fn take_marks(&mut self, key: &str) -> Vec<DotRun> {
        let kinds: Vec<Kind> = self.marks_at(key).map(|(kind, _)| kind).collect();
        let marks = kinds.into_iter();
        let marks = marks.flat_map(|kind| self.children.take(&(key.into(), kind)));
        marks.collect()
    }

    /// The dots of all that is written at a key.
    pub(crate) fn dots_at<'a>(&'a self, key: &'a str) -> impl Iterator<Item = Dot> + 'a {
        let marks = self.marks_at(key).flat_map(|(_, mark)| mark.siblings());
        let marks = marks.map(|sibling| sibling.dot);
        plain(self.values.dots_at(key).chain(marks))
    }
}

impl Body {
    pub(crate) fn as_map(&self) -> Option<&MapBody> {
        match self {
            Self::Map(map) => Some(map),
            _ => None,
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Map(_) => Kind::Map,
            Self::List(_) => Kind::List,
            Self::Text(_) => Kind::Text,
            Self::Set(_) => Kind::Set,
            Self::Counter(_) => Kind::Counter,
            Self::Tree(_) => Kind::Tree,
        }
    }

    pub(crate) fn new(kind: Kind) -> Self {
        match kind {
            Kind::Map => Self::Map(LazyBox::default()),
            Kind::List => Self::List(LazyList::default()),
            Kind::Text => Self::Text(LazyText::default()),
            Kind::Set => Self::Set(LazyBox::default()),
            Kind::Counter => Self::Counter(LazyBox::default()),
            Kind::Tree => Self::Tree(LazyBox::default()),
        }
    }

    /// Drops deleted elements that nothing needs.
    pub(crate) fn drop_elements(&mut self, dots: &DotSet) {
        match self {
            Self::List(list) => list.cells.drop_elements(dots),
            Self::Text(text) => text.chars.drop_elements(dots),
            Self::Tree(tree) => tree.cells.drop_elements(dots),
            Self::Map(_) | Self::Set(_) | Self::Counter(_) => {}
        }
    }

    /// The deleted elements that the last join brought back.
    pub(crate) fn take_restored(&mut self) -> Vec<DotRun> {
        match self {
            Self::List(list) => list.cells.take_restored(),
            // Into what is not built nothing came back.
            Self::Text(LazyText::Built(text)) => text.chars.take_restored(),
            Self::Tree(tree) => tree.cells.take_restored(),
            Self::Text(_) | Self::Map(_) | Self::Set(_) | Self::Counter(_) => Vec::new(),
        }
    }

    /// Restores the collected elements `wanted` and their ancestors from `items`, as tombstones. `seen` covers all items.
    pub(crate) fn restore_tombstones(
        &mut self,
        items: &BodyPayload,
        wanted: &[Dot],
        seen: &VersionVector,
    ) -> Result<(), MergeError> {
        match (self, items) {
            (Self::List(list), BodyPayload::List(runs)) => {
                list.cells.restore_tombstones(runs, wanted, seen)
            }
            (Self::Tree(tree), BodyPayload::Tree(runs)) => {
                tree.cells.restore_tombstones(runs, wanted, seen)
            }
            (Self::Text(text), BodyPayload::Text(items)) => {
                text.chars.restore_tombstones(&items.runs, wanted, seen)
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn collect(&self, interval: Interval<'_>) -> BodyPayload {
        match self {
            Self::Map(map) => BodyPayload::Map {
                values: map.values.collect(interval),
                children: map.children.collect(interval),
            },
            Self::List(list) => BodyPayload::List(list.cells.collect(interval)),
            Self::Text(text) => BodyPayload::Text(text.collect(interval)),
            Self::Tree(tree) => BodyPayload::Tree(tree.cells.collect(interval)),
            Self::Set(set) => BodyPayload::Set(set.collect(interval)),
            Self::Counter(counter) => BodyPayload::Counter(counter.collect(interval)),
        }
    }

    /// Makes sure that [`Self::join`] can take the items. `wanted` are the elements that containers
    /// of the same delta are in.
    pub(crate) fn check(
        &self,
        items: &BodyPayload,
        wanted: &[Dot],
        seen: &VersionVector,
    ) -> Result<Option<MergePlan>, MergeError> {
        let wanted = wanted.iter().copied();
        match (self, items) {
            (Self::List(list), BodyPayload::List(runs)) => {
                let built = list.cells.check_with(runs, wanted, seen)?;
                Ok(built.map(MergePlan::Cells))
            }
            (Self::Tree(tree), BodyPayload::Tree(runs)) => {
                let built = tree.cells.check_with(runs, [], seen)?;
                Ok(built.map(MergePlan::Cells))
            }
            (Self::Text(text), BodyPayload::Text(items)) if text.takes(items, seen) => Ok(None),
            (Self::Text(text), BodyPayload::Text(items)) => {
                let built = text.chars.check_with(&items.runs, items.anchors(), seen)?;
                text.marks.check(&items.marks, seen)?;
                Ok(built.map(MergePlan::Chars))
            }
            (Self::Map(map), BodyPayload::Map { values, children }) => {
                map.values.check(values, seen)?;
                map.children.check(children, seen)?;
                Ok(None)
            }
            (Self::Set(set), BodyPayload::Set(items)) => {
                set.check(items, seen)?;
                Ok(None)
            }
            _ => Ok(None),
        }
    }

    /// The dots of a counter that the items may replace, and theirs. The newest word of a replica counts, so
    /// a hostile one that does not say that it took back what it had said leaves dots that are not alive.
    pub(crate) fn counted(&self, items: &BodyPayload) -> DotSet {
        let (Self::Counter(counter), BodyPayload::Counter(tallies)) = (self, items) else {
            return DotSet::new();
        };
        let here = tallies
            .iter()
            .filter_map(|tally| counter.tally_of(tally.dot.replica));
        here.chain(tallies.iter().copied())
            .map(|tally| tally.dot)
            .collect()
    }

    /// Takes in what is new of the items; gives what a reader sees of it, in full only if it `emits_events`.
    pub(crate) fn join(
        &mut self,
        items: Cow<'_, BodyPayload>,
        plan: Option<MergePlan>,
        wanted: &[Dot],
        (seen, emits_events): (&VersionVector, bool),
    ) -> ChangeKind {
        if let (Self::Map(_), BodyPayload::Map { values, children }) = (&*self, &*items) {
            let at = values.iter().map(|item| (item.sibling.dot, &item.key));
            let inside = children.iter().map(|item| (item.sibling.dot, &item.key.0));
            let event = at.chain(inside).take_while(|_| emits_events);
            let keys = event.filter(|&(dot, _)| !seen.contains(dot));
            let keys = keys.map(|(_, key)| key.into()).collect();
            self.take_entries(items, seen);
            return ChangeKind::Map(keys);
        }
        match (self, &*items) {
            (Self::List(list), BodyPayload::List(items)) => {
                let built = plan.and_then(MergePlan::cells);
                ChangeKind::List(list.join(items, built, wanted, seen))
            }
            (Self::Text(text), BodyPayload::Text(items)) => {
                let built = plan.and_then(MergePlan::chars);
                ChangeKind::Text(text.join(items, built, (seen, emits_events)))
            }
            (body @ Self::Set(_), BodyPayload::Set(_)) => {
                body.take_entries(items, seen);
                ChangeKind::Set
            }
            (Self::Counter(counter), BodyPayload::Counter(items)) => {
                counter.join(items, (), seen, &mut ());
                ChangeKind::Counter
            }
            (Self::Tree(tree), BodyPayload::Tree(items)) => {
                ChangeKind::Tree(tree.join(items, plan.and_then(MergePlan::cells), seen))
            }
            _ => unreachable!("a path ends in the kind of its container, and so do its items"),
        }
    }

    /// Takes in entries, those that nobody else needs without a copy.
    fn take_entries(&mut self, items: Cow<'_, BodyPayload>, seen: &VersionVector) {
        match (self, items) {
            (Self::Map(map), Cow::Owned(BodyPayload::Map { values, children })) => {
                map.values.absorb(Cow::Owned(values), seen);
                map.children.absorb(Cow::Owned(children), seen);
            }
            (Self::Map(map), Cow::Borrowed(BodyPayload::Map { values, children })) => {
                map.values.absorb(Cow::Borrowed(values), seen);
                map.children.absorb(Cow::Borrowed(children), seen);
            }
            (Self::Set(set), Cow::Owned(BodyPayload::Set(items))) => {
                set.absorb(Cow::Owned(items), seen);
            }
            (Self::Set(set), Cow::Borrowed(BodyPayload::Set(items))) => {
                set.absorb(Cow::Borrowed(items), seen);
            }
            _ => {}
        }
    }

    /// Removes those of the dots that are alive; gives what a reader sees of it.
    pub(crate) fn remove(&mut self, dots: &DotSet) -> ChangeKind {
        match self {
            Self::Map(map) => {
                let mut keys = BTreeSet::new();
                map.values.remove(dots, &mut keys);
                let mut slots = BTreeSet::new();
                map.children.remove(dots, &mut slots);
                let keys = keys.iter().chain(slots.iter().map(|(key, _)| key));
                ChangeKind::Map(keys.map(String::from).collect())
            }
            Self::List(list) => ChangeKind::List(list.remove(dots)),
            Self::Text(text) => ChangeKind::Text(text.remove(dots)),
            Self::Set(set) => {
                set.remove(dots, &mut BTreeSet::new());
                ChangeKind::Set
            }
            Self::Counter(counter) => {
                counter.remove(dots, &mut ());
                ChangeKind::Counter
            }
            Self::Tree(tree) => ChangeKind::Tree(tree.remove(dots)),
        }
    }

    /// Notes whether something lives in the container of an element; what a reader sees of it.
    pub(crate) fn keep(&mut self, element: Dot, kind: Kind, lives: bool) -> Option<ChangeKind> {
        match self {
            Self::List(list) => {
                let patches = list.keep(element, kind, lives);
                (!patches.is_empty()).then_some(ChangeKind::List(patches))
            }
            Self::Tree(tree) => tree.keep(element, lives).map(ChangeKind::Tree),
            _ => None,
        }
    }
}
