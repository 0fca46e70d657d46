//! A map as a store of dots: what it gives out and takes in.

use std::borrow::Cow;
use std::fmt::Debug;

use super::{LwwMap, MapItem};
use crate::limits::Limit;
use crate::limits::SIBLINGS_MAX;
use crate::ordered::{self, BTreeSet};
use crate::{Dot, DotRun, DotSet, DotStore, Interval, KeyPrefix, MergeError, ReplicaId, Sibling};
use crate::{Timestamp, VersionVector};

impl<K: KeyPrefix + Clone, V> LwwMap<K, V> {
    /// As [`DotStore::join`], for whom knows the keys.
    pub(crate) fn absorb(&mut self, items: Cow<'_, [MapItem<K, V>]>, seen: &VersionVector)
    where
        V: Clone,
    {
        let is_new = |item: &MapItem<K, V>| !seen.contains(item.sibling.dot);
        // In a browser what is loaded counts more than what is computed.
        let at_once = cfg!(not(target_arch = "wasm32")) && self.is_empty();
        if at_once && (seen.is_empty() || items.iter().all(is_new)) {
            *self = Self::default();
            return match items {
                Cow::Owned(items) => self.append(items),
                Cow::Borrowed(items) => self.entries.append(items.iter().cloned()),
            };
        }
        if self.is_empty() {
            self.entries.reserve(items.len());
        }
        match items {
            Cow::Owned(items) => items
                .into_iter()
                .filter(is_new)
                .for_each(|item| self.put(item)),
            Cow::Borrowed(items) => {
                let new = items.iter().filter(|item| is_new(item));
                new.cloned().for_each(|item| self.put(item));
            }
        }
    }

    /// Takes in one value, whose dot is new.
    fn put(&mut self, MapItem { key, sibling }: MapItem<K, V>) {
        let slot = self.slot(key);
        self.insert_at(slot, sibling);
    }

    /// Takes in one value that is new, in place of the one that it removed at the same key; `None`, with
    /// nothing done, if that is not there or the siblings would be too many. `own` copies a key that is new.
    pub(crate) fn try_apply<'k, Q>(
        &mut self,
        removed: Option<Dot>,
        key: &'k Q,
        sibling: &Sibling<V>,
        own: impl FnOnce(&'k Q) -> K,
    ) -> Option<()>
    where
        K: std::borrow::Borrow<Q>,
        Q: KeyPrefix + ?Sized,
        V: Clone,
    {
        let slot = match (self.entries.find(key), removed) {
            (Ok((_, slot)), _) => slot,
            (Err(place), None) => self.entries.put(place, own(key)),
            (Err(_), Some(_)) => return None,
        };
        let register = self.entries.register_mut(slot);
        if let Some(old) = removed {
            if !register.remove_dot(old) {
                return None;
            }
            self.entries.forget(DotRun { start: old, len: 1 });
        } else if register.siblings().len() >= SIBLINGS_MAX {
            return None;
        }
        self.insert_at(slot, sibling.clone());
        Some(())
    }

    /// Takes in values that are in order, and at keys after all that are there.
    pub(crate) fn append(&mut self, items: Vec<MapItem<K, V>>)
    where
        V: Clone,
    {
        // In a browser what is loaded counts more than what is computed.
        if cfg!(target_arch = "wasm32") {
            return self.absorb(Cow::Owned(items), &VersionVector::new());
        }
        self.entries.append(items.into_iter());
    }
}

impl<K, V> DotStore for LwwMap<K, V>
where
    K: KeyPrefix + Clone + Debug,
    V: Clone + PartialEq + Debug,
{
    /// In order of key and dot.
    type Items = Vec<MapItem<K, V>>;
    /// The keys at which something changed.
    type Effects = BTreeSet<K>;
    type Plan = ();

    fn collect(&self, interval: Interval<'_>) -> Self::Items {
        // In a browser what is loaded counts more than what is computed.
        if cfg!(not(target_arch = "wasm32")) && interval.from.is_empty() {
            // Most are asked for, and they are in order here.
            let mut items = Vec::with_capacity(self.live_len());
            for (key, register) in self.iter() {
                let siblings = register.siblings().iter();
                let siblings = siblings.filter(|sibling| interval.contains(sibling.dot));
                items.extend(siblings.cloned().map(|sibling| MapItem {
                    key: key.clone(),
                    sibling,
                }));
            }
            return items;
        }
        let living = self.living(interval);
        let mut items: Vec<_> = living.map(|(dot, entry)| Self::item(dot, entry)).collect();
        ordered::sort_by(&mut items, |a, b| {
            (&a.key, a.sibling.dot).cmp(&(&b.key, b.sibling.dot))
        });
        items
    }

    fn live_in(&self, interval: Interval<'_>) -> DotSet {
        self.living(interval).map(|(dot, _)| dot).collect()
    }

    fn dots_of(items: &Self::Items) -> DotSet {
        items.iter().map(|item| item.sibling.dot).collect()
    }

    fn max_stamp(items: &Self::Items, of: Option<ReplicaId>) -> Option<Timestamp> {
        let siblings = items.iter().map(|item| &item.sibling);
        let siblings = siblings.filter(|s| of.is_none_or(|of| s.dot.replica == of));
        siblings.map(|s| s.stamp).max()
    }

    /// Bounds the siblings of a key: what they would be if the delta removed none.
    fn check(&self, items: &Self::Items, seen: &VersionVector) -> Result<(), MergeError> {
        // They are in order, so too many at a key are also that far from each other.
        let mut far = items.iter().zip(items.iter().skip(SIBLINGS_MAX));
        if self.is_empty() && far.all(|(a, b)| a.key != b.key) {
            return Ok(());
        }
        for of_key in items.chunk_by(|a, b| a.key == b.key) {
            let here = self.register(&of_key[0].key);
            let here = here.map_or(0, |register| register.siblings().len());
            if here + of_key.len() <= SIBLINGS_MAX {
                continue;
            }
            let new = of_key
                .iter()
                .filter(|item| !seen.contains(item.sibling.dot));
            if here + new.count() > SIBLINGS_MAX {
                return Err(Limit::Siblings.merge_error());
            }
        }
        Ok(())
    }

    fn join(
        &mut self,
        items: &Self::Items,
        (): (),
        seen: &VersionVector,
        changed: &mut BTreeSet<K>,
    ) {
        self.absorb(Cow::Borrowed(items), seen);
        let new = items.iter().filter(|i| !seen.contains(i.sibling.dot));
        changed.extend(new.map(|item| item.key.clone()));
    }

    fn remove(&mut self, dots: &DotSet, changed: &mut BTreeSet<K>) {
        for run in dots.runs() {
            while let Some((part, first)) = self.entries.first_in(run) {
                self.entries.forget(part);
                for (dot, slot) in part.dots().zip(first..) {
                    changed.insert(self.remove_from(slot, dot, dots));
                }
            }
        }
    }
}
