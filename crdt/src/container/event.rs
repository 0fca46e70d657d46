//! Change events of edits and merges.

use smallvec::SmallVec;
use std::ops::Range;

use super::cell::Cells;
use crate::model::{Dot, Kind, Path, PathSegment};
use crate::sequence::{Chars, Extent, Patch};
use crate::util::{ChunkedVec, ordered};

/// A splice of a text. Apply patches in order.
///
/// Patches that neither delete nor insert come in pairs. They delimit a range in which marks
/// changed.
#[derive(Clone, PartialEq, Debug)]
pub struct TextPatch {
    /// The offset of the change.
    pub at: Extent,
    /// The deleted length.
    pub deleted: Extent,
    /// The inserted text.
    pub inserted: String,
}

impl TextPatch {
    /// Returns the pair of empty patches that delimits a range in which formatting marks changed.
    pub(crate) fn of_marks((start, end): (Extent, Extent)) -> [Self; 2] {
        let at = |at| Self {
            at,
            deleted: Extent::default(),
            inserted: String::new(),
        };
        [at(start), at(end)]
    }

    /// Returns `true` if the patch changes no text and only delimits a range whose formatting marks changed.
    pub fn is_of_marks(&self) -> bool {
        self.deleted.chars == 0 && self.inserted.is_empty()
    }
}

/// A splice of a list. Apply patches in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListPatch {
    /// The index of the change.
    pub at: usize,
    /// The number of deleted elements.
    pub deleted: usize,
    /// The number of inserted elements.
    pub inserted: usize,
}

/// The change event of one container.
#[derive(Clone, PartialEq, Debug)]
pub enum ChangeKind {
    /// These map keys changed.
    Map(Touched<String>),
    /// List elements were inserted or deleted.
    List(Vec<ListPatch>),
    /// Characters or marks changed.
    Text(Vec<TextPatch>),
    /// Set elements were added or removed.
    Set,
    /// The counter changed.
    Counter,
    /// These tree nodes were created, deleted or moved.
    Tree(Touched<Dot>),
}

impl ChangeKind {
    pub(crate) fn none(kind: Kind) -> Self {
        match kind {
            Kind::Map => Self::Map(Touched::default()),
            Kind::List => Self::List(Vec::new()),
            Kind::Text => Self::Text(Vec::new()),
            Kind::Set => Self::Set,
            Kind::Counter => Self::Counter,
            Kind::Tree => Self::Tree(Touched::default()),
        }
    }

    /// Appends a later event of the same container.
    pub(crate) fn extend(&mut self, later: Self) {
        match (self, later) {
            (Self::Map(keys), Self::Map(later)) => keys.extend(later),
            (Self::List(patches), Self::List(later)) => patches.extend(later),
            (Self::Text(patches), Self::Text(later)) => match (&mut patches[..], &later[..]) {
                // Merge consecutive formatting changes into one range.
                ([.., start, end], [from, to]) if end.is_of_marks() && to.is_of_marks() => {
                    (start.at, end.at) = (start.at.min(from.at), end.at.max(to.at));
                }
                _ => patches.extend(later),
            },
            (Self::Tree(nodes), Self::Tree(later)) => nodes.extend(later),
            _ => {}
        }
    }
}

impl From<Patch<Chars>> for TextPatch {
    fn from(patch: Patch<Chars>) -> Self {
        let inserted = patch.inserted.map_or_default(Chars::into_string);
        Self {
            at: patch.at,
            deleted: patch.deleted,
            inserted,
        }
    }
}

impl From<Patch<Cells>> for ListPatch {
    fn from(patch: Patch<Cells>) -> Self {
        Self {
            at: patch.at.chars,
            deleted: patch.deleted.chars,
            inserted: patch.inserted.unwrap_or_default(),
        }
    }
}

/// The change events of an edit or merge, by container.
///
/// Paths share their prefixes, so an event's size does not depend on the container's depth.
#[derive(Clone, Default, Debug)]
pub struct Changes {
    /// The changed containers and their ancestors, sorted by parent and path segment. One entry is stored inline, because
    /// most edits change a single root container.
    entries: SmallVec<EventNode, 1>,
}

/// A container and its event, if any.
#[derive(Clone, Debug)]
pub(crate) struct EventNode {
    pub(crate) parent: EventNodeId,
    pub(crate) number: EventNodeId,
    pub(crate) segment: PathSegment,
    pub(crate) change: Option<ChangeKind>,
}

impl EventNode {
    fn place(&self) -> (EventNodeId, &PathSegment) {
        (self.parent, &self.segment)
    }
}

/// The ID of a container within one [`Changes`].
type EventNodeId = u32;

/// The `EventNodeId` of the document root. The root has no `EventNode` in `Changes::entries`.
const TOP: EventNodeId = 0;

impl Changes {
    /// Builds the change events from `entries`, which has one `EventNode` for each changed container and each of its
    /// ancestors.
    pub(crate) fn new(mut entries: Vec<EventNode>) -> Self {
        // Sort in place, because a delta may change many containers.
        ordered::sort_unstable_by(&mut entries, |a, b| a.place().cmp(&b.place()));
        let entries = SmallVec::from_vec(entries);
        Self { entries }
    }

    /// Creates the change events for an edit that changed only one root container.
    #[inline]
    pub(crate) fn of_root(node: EventNode) -> Self {
        let entries = SmallVec::from([node]);
        Self { entries }
    }

    /// Iterates over the changed containers in path order. O(depth + log n) per container.
    pub fn iter(&self) -> impl Iterator<Item = (Path, &ChangeKind)> {
        let mut open = vec![self.inside(TOP)];
        let mut steps = Vec::new();
        std::iter::from_fn(move || {
            loop {
                let Some(at) = open.last_mut()?.next() else {
                    open.pop();
                    steps.pop();
                    continue;
                };
                let entry = &self.entries[at];
                steps.push(entry.segment.clone());
                open.push(self.inside(entry.number));
                if let Some(change) = entry.change.as_ref() {
                    return Some((Path::from_segments(steps.clone()), change));
                }
            }
        })
    }

    /// Returns the event, if exactly one container changed. It is faster than [`Self::iter`].
    #[doc(hidden)]
    pub fn only(&self) -> Option<(Path, &ChangeKind)> {
        let mut changed = self.entries.iter().filter(|it| it.change.is_some());
        let first = changed.next().filter(|_| changed.next().is_none())?;
        // The other entries are its ancestors.
        let (mut steps, mut parent) = (Vec::with_capacity(self.entries.len()), TOP);
        while let Some(entry) = self.entries.iter().find(|it| it.parent == parent) {
            steps.push(entry.segment.clone());
            parent = entry.number;
        }
        Some((Path::from_segments(steps), first.change.as_ref()?))
    }

    /// Returns the event of one container. O(depth · log n).
    pub fn of(&self, path: &Path) -> Option<&ChangeKind> {
        let mut last = None;
        for segment in path.segments() {
            let parent = last.map_or(TOP, |entry: &EventNode| entry.number);
            last = Some(&self.entries[self.find(parent, segment).ok()?]);
        }
        last?.change.as_ref()
    }

    /// Returns `true` if nothing changed.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Appends later events. O(log n) per event, plus O(n) if they add containers.
    pub fn extend(&mut self, mut later: Self) {
        if self.is_empty() {
            *self = later;
            return;
        }
        let numbers = self.entries.iter().map(|entry| entry.number);
        let mut last = numbers.max().unwrap_or(TOP);
        let mut new = Vec::new();
        let mut open = vec![(TOP, TOP)];
        while let Some((of_later, parent)) = open.pop() {
            for at in later.inside(of_later) {
                let entry = &mut later.entries[at];
                let change = entry.change.take();
                let number = if let Ok(own) = self.find(parent, &entry.segment) {
                    let own = &mut self.entries[own];
                    match (&mut own.change, change) {
                        (Some(earlier), Some(change)) => earlier.extend(change),
                        (None, change) => own.change = change,
                        (Some(_), None) => {}
                    }
                    own.number
                } else {
                    last += 1;
                    new.push(EventNode {
                        parent,
                        number: last,
                        segment: entry.segment.clone(),
                        change,
                    });
                    last
                };
                open.push((entry.number, number));
            }
        }
        if !new.is_empty() {
            self.entries.extend(new);
            // The stable sort merges the already sorted prefix cheaply.
            ordered::sort_by(&mut self.entries, |a, b| a.place().cmp(&b.place()));
        }
    }

    /// Binary-searches `entries` for the container at `segment` under `parent`.
    fn find(&self, parent: EventNodeId, segment: &PathSegment) -> Result<usize, usize> {
        let place = (parent, segment);
        self.entries
            .binary_search_by(|entry| entry.place().cmp(&place))
    }

    /// Returns the index range in `entries` of a container's children.
    fn inside(&self, number: EventNodeId) -> Range<usize> {
        let start = self.entries.partition_point(|entry| entry.parent < number);
        let end = self.entries.partition_point(|entry| entry.parent <= number);
        start..end
    }
}

impl PartialEq for Changes {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

/// The sorted set of keys or nodes that a change touched.
#[derive(Clone)]
pub struct Touched<T> {
    all: ChunkedVec<T>,
}

impl<T: std::fmt::Debug> std::fmt::Debug for Touched<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.all.iter()).finish()
    }
}

impl<T> Default for Touched<T> {
    fn default() -> Self {
        Self {
            all: ChunkedVec::default(),
        }
    }
}

impl<T: Ord> Touched<T> {
    /// Creates a set with one element.
    pub(crate) fn one(one: T) -> Self {
        [one].into_iter().collect()
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Iterates over the elements in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.all.iter()
    }

    /// Returns `true` if the set contains the value. O(log n).
    pub fn contains<Q>(&self, one: &Q) -> bool
    where
        T: std::borrow::Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let place = self.all.seek(|other| other.borrow() < one);
        let found = self.all.get(place);
        found.is_some_and(|found| found.borrow() == one)
    }

    /// Inserts an element and returns whether it is new.
    pub(crate) fn insert(&mut self, one: T) -> bool {
        // Elements usually arrive in ascending order.
        if self.all.last() < Some(&one) {
            self.all.push(one);
            return true;
        }
        let place = self.all.seek(|other| *other < one);
        let is_new = self.all.get(place) != Some(&one);
        if is_new {
            self.all.insert(place, one);
        }
        is_new
    }
}

impl<T: Ord> Extend<T> for Touched<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, more: I) {
        more.into_iter().for_each(|one| _ = self.insert(one));
    }
}

impl<T: Ord> FromIterator<T> for Touched<T> {
    fn from_iter<I: IntoIterator<Item = T>>(all: I) -> Self {
        let mut touched = Self::default();
        touched.extend(all);
        touched
    }
}

impl<T> IntoIterator for Touched<T> {
    type Item = T;
    type IntoIter = std::iter::Flatten<std::vec::IntoIter<Vec<T>>>;

    fn into_iter(self) -> Self::IntoIter {
        self.all.into_entries()
    }
}

impl<'a, T> IntoIterator for &'a Touched<T> {
    type Item = &'a T;
    type IntoIter = std::iter::Flatten<std::slice::Iter<'a, Vec<T>>>;

    fn into_iter(self) -> Self::IntoIter {
        self.all.entries()
    }
}

impl<T: PartialEq> PartialEq for Touched<T> {
    fn eq(&self, other: &Self) -> bool {
        self.all.iter().eq(other.all.iter())
    }
}

#[cfg(test)]
mod tests {

    use crate::Touched;
    use crate::testing::test;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn set_of_changed_keys_behaves_like_a_btree_set(all: Vec<u8>, one: u8) {
            let touched: Touched<u8> = all.iter().copied().collect();
            let model: BTreeSet<u8> = all.into_iter().collect();
            prop_assert!(touched.iter().eq(&model));
            prop_assert_eq!((touched.len(), touched.is_empty()), (model.len(), model.is_empty()));
            prop_assert_eq!(touched.contains(&one), model.contains(&one));
            prop_assert_eq!(&model.into_iter().collect::<Touched<u8>>(), &touched);
        }
    }
}
