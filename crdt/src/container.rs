//! The contents of a single container, with dispatch on its kind.

pub(crate) mod cell;
mod event;
mod lazy;
mod list;
mod map_values;
mod packed_text;
mod payload;
mod payload_view;
mod rollback;
mod text;
mod tree;

use std::borrow::Cow;

use crate::causal::DotStore;
use crate::model::{Dot, DotRun, DotSet, Interval, Kind, MergeError, Slot, Value, VersionVector};
use crate::sequence::{Chars, Prebuilt, Sequence};
use crate::types::{LwwMap, MvRegister, OrSet, PnCounter};
use crate::util::ordered::BTreeSet;
use crate::util::{KeyPrefix, KeyString, plain};
pub(crate) use cell::{Cell, CellRef, Cells, CellsView, MoveOp, RestoreOp};
pub(crate) use event::EventNode;
pub use event::{ChangeKind, Changes, ListPatch, TextPatch, Touched};
use lazy::LazyBox;
pub(crate) use lazy::{CHUNK_MIN, Chunk, LazyList, LazyText, MapChunk};
pub(crate) use list::{Element, ListBody};
pub(crate) use map_values::{MapRecord, MapValues};
pub use payload::DeltaPayload;
pub(crate) use payload::{BodyPayload, TableEntry};
pub(crate) use payload_view::{EntriesView, PayloadView, RunsView};
pub(crate) use rollback::SavedItem;
pub(crate) use text::mark_positions::MarkPositions;
pub(crate) use text::{CHUNK_REVIVALS_MAX, Revival, is_of_page, parse_runs, push_dot, push_run};
pub(crate) use text::{EMBED, EMBED_CHAR, TextBody, TextPayload, names_dots};
pub use text::{Expand, Segment};
pub(crate) use tree::TreeBody;
pub(crate) use tree::hierarchy::Hierarchy;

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

/// The content of a map: plain values, and links to child containers.
#[derive(Clone, Default, Debug)]
pub(crate) struct MapBody {
    pub(crate) values: MapValues,
    /// The entries that link child containers into this map. A child's first write adds its entry, so the child exists
    /// even while it is empty.
    pub(crate) children: LwwMap<(KeyString, Slot), ()>,
}

impl MapBody {
    /// Returns the map entry that links the child container in this slot of `key`.
    pub(crate) fn mark<'a>(&'a self, key: &'a str, slot: Slot) -> Option<&'a MvRegister<()>> {
        let mut marks = self.marks_at(key);
        marks.find_map(|(of, mark)| (of == slot).then_some(mark))
    }

    /// Iterates over the entries that link child containers at `key`, with each child's slot.
    pub(crate) fn marks_at<'a>(
        &'a self,
        key: &'a str,
    ) -> impl Iterator<Item = (Slot, &'a MvRegister<()>)> {
        let from = self
            .children
            .iter_where(key.rank(), |(name, _)| name.as_str() < key);
        let at_key = from.take_while(move |((name, _), _)| name == key);
        plain(at_key.map(|((_, slot), mark)| (*slot, mark)))
    }

    /// Removes all entries that link child containers at `key`, and returns their dots.
    pub(crate) fn take_marks(&mut self, key: &str) -> Vec<DotRun> {
        let slots: Vec<Slot> = self.marks_at(key).map(|(slot, _)| slot).collect();
        let marks = slots.into_iter();
        let marks = marks.flat_map(|slot| self.children.take(&(key.into(), slot)));
        marks.collect()
    }

    /// Iterates over the dots of all values and child links at `key`.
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

    /// Drops these tombstones, which must be unreferenced.
    pub(crate) fn drop_elements(&mut self, dots: &DotSet) {
        match self {
            Self::List(list) => list.cells.drop_elements(dots),
            Self::Text(text) => text.chars.drop_elements(dots),
            Self::Tree(tree) => tree.cells.drop_elements(dots),
            Self::Map(_) | Self::Set(_) | Self::Counter(_) => {}
        }
    }

    /// Returns and clears the dots of the garbage-collected elements that the last merge brought back as tombstones.
    pub(crate) fn take_restored(&mut self) -> Vec<DotRun> {
        match self {
            Self::List(list) => list.cells.take_restored(),
            // Restoring a tombstone builds the text's full sequence, so a text without one has no restored tombstones.
            Self::Text(LazyText::Built(text)) => text.chars.take_restored(),
            Self::Tree(tree) => tree.cells.take_restored(),
            Self::Text(_) | Self::Map(_) | Self::Set(_) | Self::Counter(_) => Vec::new(),
        }
    }

    /// Returns and clears the container elements and tree nodes that have gained or lost a restoration.
    pub(crate) fn take_returns(&mut self) -> Vec<Dot> {
        match self {
            Self::List(list) => std::mem::take(&mut list.returns),
            Self::Tree(tree) => std::mem::take(&mut tree.returns),
            _ => Vec::new(),
        }
    }

    /// Brings back garbage-collected elements as tombstones: those in `wanted` and their Fugue ancestors. They are taken from
    /// `items`, all of which the version `seen` must include.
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

    /// Validates `items` before [`Self::join`] merges them. `wanted` comes from [`DeltaPayload::wanted`] and lists the list
    /// elements that must exist, at least as tombstones.
    pub(crate) fn check(
        &self,
        items: &BodyPayload,
        wanted: &[Dot],
        seen: &VersionVector,
    ) -> Result<Option<MergePlan>, MergeError> {
        match (self, items) {
            (Self::List(list), BodyPayload::List(runs)) => {
                let built = list.cells.check_with(runs, wanted, seen)?;
                Ok(built.map(MergePlan::Cells))
            }
            (Self::Tree(tree), BodyPayload::Tree(runs)) => {
                let built = tree.cells.check_with(runs, &[], seen)?;
                Ok(built.map(MergePlan::Cells))
            }
            (Self::Text(text), BodyPayload::Text(items)) if text.takes(items, seen) => Ok(None),
            (Self::Text(text), BodyPayload::Text(items)) => {
                let anchors = text.wanted(items, seen);
                let built = text.chars.check_with(&items.runs, &anchors, seen)?;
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

    /// Returns the dots of a counter's incoming per-replica totals (`Tally`) and of the totals that they may replace.
    ///
    /// Only a replica's newest total survives a merge. A malicious delta might not list the older one as removed, so
    /// the caller checks which of these dots are still live.
    pub(crate) fn counted(&self, items: &BodyPayload) -> DotSet {
        let (Self::Counter(counter), BodyPayload::Counter(tallies)) = (self, items) else {
            return DotSet::new();
        };
        let here = tallies
            .iter()
            .filter_map(|tally| counter.own_tally(tally.dot.replica));
        here.chain(tallies.iter().copied())
            .map(|tally| tally.dot)
            .collect()
    }

    /// Merges the unseen items and returns the change event. The event is complete only if `emits_events` is set.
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
            _ => unreachable!("the payload has the same kind as its container"),
        }
    }

    /// Merges the unseen entries of a map or set payload. Owned entries are moved instead of cloned.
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

    /// Removes the live dots among `dots` and returns the change event.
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

    /// Records whether the container nested in `element` has live content, which keeps a deleted element visible.
    /// Returns the resulting change event.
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

    /// Returns the live dots.
    pub(crate) fn live(&self) -> DotSet {
        let runs = match self {
            Self::Map(map) => {
                let mut runs = map.values.dot_runs();
                runs.extend(map.children.dot_runs());
                runs
            }
            Self::List(list) => list.cells.live_runs().collect(),
            Self::Tree(tree) => tree.cells.live_runs().collect(),
            Self::Text(text) if text.has_revivals() => {
                let mut live = text.without_revived(text.chars.live_runs().collect());
                let others = text.marks.dot_runs().into_iter().chain(text.revival_dots());
                others.for_each(|run| live.insert_run(run));
                return live;
            }
            Self::Text(text) => {
                let mut runs = text.marks.dot_runs();
                runs.extend(text.chars.live_runs());
                runs
            }
            Self::Set(set) => set.elements().dot_runs(),
            Self::Counter(counter) => return counter.dots().collect(),
        };
        runs.into_iter().collect()
    }

    /// Returns the number of live dots.
    pub(crate) fn live_len(&self) -> usize {
        match self {
            Self::Map(map) => map.values.live_len() + map.children.live_len(),
            Self::List(list) => list.live_len(),
            Self::Text(text) => text.live_len(),
            Self::Set(set) => set.live_len(),
            Self::Counter(counter) => counter.live_len(),
            Self::Tree(tree) => tree.live_len(),
        }
    }

    pub(crate) fn live_in(&self, interval: Interval<'_>) -> DotSet {
        match self {
            Self::Map(map) => {
                let mut live = map.values.live_in(interval);
                live.extend(&map.children.live_in(interval));
                live
            }
            Self::List(list) => list.cells.live_in(interval),
            Self::Text(text) => text.live_in(interval),
            Self::Tree(tree) => tree.cells.live_in(interval),
            Self::Set(set) => set.live_in(interval),
            Self::Counter(counter) => counter.live_in(interval),
        }
    }

    /// Returns the dots that a deletion of `dots` must remove: the live ones, with each revived character replaced by its revivals.
    pub(crate) fn holders(&self, dots: &DotSet) -> DotSet {
        match self {
            Self::Text(text) if text.has_revivals() => {
                let mut all = text.without_revived(self.alive_of(dots));
                all.extend(&text.revivals_of(dots));
                all
            }
            _ => self.alive_of(dots),
        }
    }

    /// Returns the live dots and the revived characters among `dots`.
    pub(crate) fn alive_of(&self, dots: &DotSet) -> DotSet {
        let of =
            |is_alive: &dyn Fn(Dot) -> bool| dots.dots().filter(|&dot| is_alive(dot)).collect();
        match self {
            Self::Map(map) => of(&|dot| map.values.has_dot(dot) || map.children.has_dot(dot)),
            Self::List(list) => alive_cells(&list.cells, dots),
            Self::Tree(tree) => alive_cells(&tree.cells, dots),
            Self::Text(text) => {
                let mut alive = of(&|dot| text.marks.has_dot(dot));
                let runs = dots.runs().flat_map(|run| text.chars.alive_in(run));
                runs.for_each(|run| alive.insert_run(run));
                for (run, _) in dots.runs().flat_map(|run| text.revivals_in(run)) {
                    alive.insert_run(run);
                }
                alive
            }
            Self::Set(set) => of(&|dot| set.elements().has_dot(dot)),
            Self::Counter(counter) => of(&|dot| counter.written(dot).is_some()),
        }
    }

    /// Returns the live dots and the tombstones.
    pub(crate) fn known(&self) -> DotSet {
        let mut known = match self {
            Self::List(list) => list.cells.known_runs().collect(),
            Self::Tree(tree) => tree.cells.known_runs().collect(),
            Self::Text(text) => text.chars.known_runs().collect(),
            Self::Map(_) | Self::Set(_) | Self::Counter(_) => return self.live(),
        };
        if let Self::Text(text) = self {
            for run in text.marks.dot_runs().into_iter().chain(text.revival_dots()) {
                DotSet::insert_run(&mut known, run);
            }
        }
        known
    }

    /// Whether the container has neither live dots nor tombstones.
    pub(crate) fn is_bare(&self) -> bool {
        let tombstones = match self {
            Self::List(list) => list.cells.known_runs().next(),
            Self::Tree(tree) => tree.cells.known_runs().next(),
            Self::Text(LazyText::Frozen(_)) => return false,
            Self::Text(text) => text.chars.known_runs().next(),
            Self::Map(_) | Self::Set(_) | Self::Counter(_) => None,
        };
        tombstones.is_none() && self.live_len() == 0
    }

    /// Returns the parts of a deleted run of dots for which this container has no tombstones.
    pub(crate) fn forgotten_in(&self, run: DotRun) -> Vec<DotRun> {
        match self {
            Self::List(list) => list.cells.unknown_in(run),
            Self::Text(text) => text.chars.unknown_in(run),
            Self::Tree(tree) => tree.cells.unknown_in(run),
            Self::Map(_) | Self::Set(_) | Self::Counter(_) => vec![run],
        }
    }

    /// Whether every deletion leaves a tombstone. That holds for sequences, except for texts with marks or revivals.
    pub(crate) fn keeps_deleted_ids(&self) -> bool {
        match self {
            // Only a text with a fully built sequence can have formatting marks.
            Self::Text(LazyText::Built(text)) => text.marks.is_empty() && !text.has_revivals(),
            Self::Text(text) => !text.has_revivals(),
            Self::List(_) | Self::Tree(_) => true,
            Self::Map(_) | Self::Set(_) | Self::Counter(_) => false,
        }
    }

    /// Whether the container is a sequence, and so keeps tombstones.
    pub(crate) fn is_sequence(&self) -> bool {
        matches!(self, Self::List(_) | Self::Text(_) | Self::Tree(_))
    }

    /// Returns the map key, set element, list element or tree node behind each live dot in `dots`. Call it before
    /// deleting the dots, because that information is lost afterwards.
    pub(crate) fn names_of(&self, dots: &DotSet) -> Vec<(Dot, DeletedItem)> {
        match self {
            Self::Map(map) => {
                let children = map.children.named(dots).map(|(dot, (key, _))| (dot, key));
                let names = map.values.named(dots).chain(children);
                let names = names.map(|(dot, key)| (dot, DeletedItem::Key(key.into())));
                names.collect()
            }
            Self::Set(set) => {
                let elements = set.named(dots);
                elements
                    .map(|(dot, value)| (dot, DeletedItem::Element(value.clone())))
                    .collect()
            }
            Self::List(list) => list
                .hidden_of(dots)
                .map(|dot| (dot, list.deleted_item(dot)))
                .collect(),
            Self::Tree(tree) => tree.others_of(dots).collect(),
            Self::Text(text) if text.has_revivals() => {
                let parts = text.revived_by(dots).into_iter();
                parts
                    .map(|(dot, run)| (dot, DeletedItem::Revival(run)))
                    .collect()
            }
            Self::Text(_) | Self::Counter(_) => Vec::new(),
        }
    }

    /// Returns the first dot of `run` that is a formatting mark or a revival in this text.
    pub(crate) fn mark_in(&self, run: DotRun) -> Option<Dot> {
        match self {
            Self::Text(text) if text.has_revivals() => {
                let revival = text.revivals_in(run).first().map(|it| it.0.start);
                revival.or_else(|| text.marks.first_in(run))
            }
            Self::Text(LazyText::Built(text)) => text.marks.first_in(run),
            _ => None,
        }
    }
}

fn alive_cells(cells: &Sequence<Cells>, dots: &DotSet) -> DotSet {
    dots.runs().flat_map(|run| cells.alive_in(run)).collect()
}

/// A sequence built during validation, which the merge reuses.
#[derive(Debug)]
pub(crate) enum MergePlan {
    Chars(Prebuilt<Chars>),
    Cells(Prebuilt<Cells>),
}

impl MergePlan {
    /// Whether the sequence has at least `count` runs.
    pub(crate) fn has_runs(&self, count: usize) -> bool {
        match self {
            Self::Chars(built) => built.has_runs(count),
            Self::Cells(built) => built.has_runs(count),
        }
    }

    fn chars(self) -> Option<Prebuilt<Chars>> {
        match self {
            Self::Chars(built) => Some(built),
            Self::Cells(_) => None,
        }
    }

    fn cells(self) -> Option<Prebuilt<Cells>> {
        match self {
            Self::Chars(_) => None,
            Self::Cells(built) => Some(built),
        }
    }
}

/// What a deleted dot referred to, such as a map key or set element. `Doc::changes_since` uses it to report the deletion.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum DeletedItem {
    /// A map entry.
    Key(String),
    /// An element of a set.
    Element(Value),
    /// The deleted dot was an operation that restored the tree node with this ID.
    Node(Dot),
    /// The deleted dot was a moved list element. Holds the dot of the move or restore that determined the element's position.
    Moved(Dot),
    /// The deleted dot was the first of a revival of these characters.
    Revival(DotRun),
    /// A list or tree item with no visible content of its own, such as a move operation.
    Nothing,
}
