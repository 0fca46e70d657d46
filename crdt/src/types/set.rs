//! An observed-remove set.

use std::borrow::Cow;
use std::fmt::Debug;

use super::map::{LwwMap, MapItem};
use crate::causal::{Change, DotStore, Sibling};
use crate::model::{Dot, DotSet, Interval, MergeError, ReplicaId, Timestamp, VersionVector};
use crate::util::ordered::BTreeSet;
use crate::util::{KeyPrefix, plain};

/// An add-wins, observed-remove set without tombstones.
///
/// An addition replaces the element's dots with a new one, and a removal deletes only the dots it
/// has seen. See Bieniusa et al., "An optimized conflict-free replicated set", 2012.
#[derive(Clone, Debug)]
pub struct OrSet<V> {
    elements: LwwMap<V, ()>,
}

impl<V> Default for OrSet<V> {
    fn default() -> Self {
        Self {
            elements: LwwMap::default(),
        }
    }
}

impl<V: PartialEq> PartialEq for OrSet<V> {
    fn eq(&self, other: &Self) -> bool {
        self.elements == other.elements
    }
}

impl<V: KeyPrefix + Clone> OrSet<V> {
    /// Adds an element. It survives a concurrent removal, even if it was already present.
    pub fn add(&mut self, element: V, change: &mut Change) -> Dot {
        self.elements.set(element, (), change)
    }

    /// Removes an element and returns whether it was present.
    pub fn delete<Q>(&mut self, element: &Q, change: &mut Change) -> bool
    where
        V: std::borrow::Borrow<Q>,
        Q: KeyPrefix + ?Sized,
    {
        self.elements.delete(element, change)
    }

    /// Returns `true` if the set contains the value. O(log n).
    pub fn has<Q>(&self, element: &Q) -> bool
    where
        V: std::borrow::Borrow<Q>,
        Q: KeyPrefix + ?Sized,
    {
        self.elements.register(element).is_some()
    }

    /// Iterates over the elements in order.
    pub fn iter(&self) -> impl Iterator<Item = &V> {
        plain(self.elements.iter().map(|(element, _)| element))
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.elements.len()
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    /// Iterates over those `dots` that are live, each with its element.
    pub(crate) fn named<'a>(&'a self, dots: &'a DotSet) -> impl Iterator<Item = (Dot, &'a V)> {
        plain(self.elements.named(dots))
    }

    /// Returns the underlying map from elements to their dots.
    pub(crate) fn elements(&self) -> &LwwMap<V, ()> {
        &self.elements
    }

    /// Adds a new dot for an element without removing its existing dots.
    pub(crate) fn add_beside(&mut self, element: &V, change: &mut Change) -> Dot {
        self.elements
            .add(element.clone(), (), change.stamp(), change)
    }

    /// Like [`DotStore::join`], but does not report the changed elements.
    pub(crate) fn absorb(&mut self, items: Cow<'_, [MapItem<V, ()>]>, seen: &VersionVector)
    where
        V: Debug,
    {
        self.elements.absorb(items, seen);
    }

    /// The fast path for merging one added element. See [`LwwMap::try_apply`].
    pub(crate) fn try_apply(
        &mut self,
        removed: Option<Dot>,
        element: &V,
        added: &Sibling<()>,
    ) -> Option<()> {
        self.elements.try_apply(removed, element, added, V::clone)
    }

    pub(crate) fn live_len(&self) -> usize {
        self.elements.live_len()
    }
}

impl<V: KeyPrefix + Clone + Debug> DotStore for OrSet<V> {
    type Items = Vec<MapItem<V, ()>>;
    type Effects = BTreeSet<V>;
    type Plan = ();

    fn collect(&self, interval: Interval<'_>) -> Self::Items {
        self.elements.collect(interval)
    }

    fn live_in(&self, interval: Interval<'_>) -> DotSet {
        self.elements.live_in(interval)
    }

    fn dots_of(items: &Self::Items) -> DotSet {
        LwwMap::dots_of(items)
    }

    fn max_stamp(items: &Self::Items, of: Option<ReplicaId>) -> Option<Timestamp> {
        LwwMap::max_stamp(items, of)
    }

    fn check(&self, items: &Self::Items, seen: &VersionVector) -> Result<(), MergeError> {
        self.elements.check(items, seen)
    }

    fn join(
        &mut self,
        items: &Self::Items,
        (): (),
        seen: &VersionVector,
        changed: &mut BTreeSet<V>,
    ) {
        self.elements.join(items, (), seen, changed);
    }

    fn remove(&mut self, dots: &DotSet, changed: &mut BTreeSet<V>) {
        self.elements.remove(dots, changed);
    }
}
