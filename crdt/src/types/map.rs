//! An observed-remove map of multi-value registers.

pub(super) mod record;
mod table;

use std::borrow::Cow;
use std::fmt::Debug;
use std::ops::Range;

use super::register::MvRegister;
use crate::causal::{Change, DotStore, Sibling};
use crate::limits::{Limit, SIBLINGS_MAX};
use crate::model::VersionVector;
use crate::model::{Dot, DotRun, DotSet, Interval, MergeError, ReplicaId, Timestamp};
use crate::util::ordered::BTreeSet;
use crate::util::{KeyPrefix, Position, ordered, plain};
use table::KeyTable;

/// The slot of a key, or its insertion point. It is valid until the map changes.
#[derive(Clone, Copy)]
pub(crate) struct Found(Result<u32, Position>);

/// A map of [`MvRegister`]s. Reads return the last writer's value, and concurrent values are kept.
/// Deleting a key leaves no tombstone, and a concurrent write survives (add-wins).
///
/// It follows DSON's observed-remove map (Rinberg et al., VLDB 2022, section 4).
#[derive(Clone)]
pub struct LwwMap<K, V> {
    entries: KeyTable<K, V>,
}

impl<K, V> Default for LwwMap<K, V> {
    fn default() -> Self {
        let entries = KeyTable::default();
        Self { entries }
    }
}

impl<K: Debug, V: Debug> Debug for LwwMap<K, V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let entries = self.in_order().map(|(key, register)| (key, register));
        f.debug_map().entries(entries).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for LwwMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.in_order().eq(other.in_order())
    }
}

impl<K, V> LwwMap<K, V> {
    fn in_order(&self) -> impl Iterator<Item = &(K, MvRegister<V>)> {
        plain(self.entries.iter_from(Position::default()))
    }
}

impl<K: KeyPrefix + Clone, V> LwwMap<K, V> {
    /// Replaces all values at `key` and returns the dot of the write.
    pub fn set(&mut self, key: K, value: V, change: &mut Change) -> Dot {
        let slot = self.slot(key);
        self.overwrite(slot, value, change)
    }

    /// Like [`Self::set`], but copies the key only if it is new.
    pub(crate) fn write<'k, Q>(
        &mut self,
        found: Found,
        key: &'k Q,
        value: V,
        change: &mut Change,
    ) -> Dot
    where
        K: std::borrow::Borrow<Q> + From<&'k Q>,
        Q: KeyPrefix + ?Sized,
    {
        let slot = (found.0).unwrap_or_else(|place| self.entries.put(place, key.into()));
        self.overwrite(slot, value, change)
    }

    /// Finds a key for [`Self::write`], and returns its concurrent values.
    pub(crate) fn find<Q>(&self, key: &Q) -> (Found, &[Sibling<V>])
    where
        K: std::borrow::Borrow<Q>,
        Q: KeyPrefix + ?Sized,
    {
        let found = self.entries.find(key).map(|(_, slot)| slot);
        let values = found.map(|slot| self.entries.get(slot).1.siblings());
        (Found(found), values.unwrap_or_default())
    }

    fn overwrite(&mut self, slot: u32, value: V, change: &mut Change) -> Dot {
        self.entries.forget_at(slot);
        let dot = self.entries.register_mut(slot).set(value, change);
        self.entries.note(dot, slot);
        dot
    }

    /// Returns the storage index of a key's register, inserting the key if needed.
    fn slot(&mut self, key: K) -> u32 {
        match self.entries.find(&key) {
            Ok((_, slot)) => slot,
            Err(place) => self.entries.put(place, key),
        }
    }

    /// Deletes a key and returns whether it existed.
    pub fn delete<Q>(&mut self, key: &Q, change: &mut Change) -> bool
    where
        K: std::borrow::Borrow<Q>,
        Q: KeyPrefix + ?Sized,
    {
        let runs = self.take(key);
        if runs.is_empty() {
            return false;
        }
        let by = change.dot();
        change.removed(by, runs);
        true
    }

    /// Removes a key and returns its dots. The caller records the removal.
    pub(crate) fn take<Q>(&mut self, key: &Q) -> Vec<DotRun>
    where
        K: std::borrow::Borrow<Q>,
        Q: KeyPrefix + ?Sized,
    {
        let Ok((place, slot)) = self.entries.find(key) else {
            return Vec::new();
        };
        self.entries.forget_at(slot);
        let (_, register) = self.entries.remove(place, slot);
        register.runs().collect()
    }

    /// Returns the register at `key`.
    pub fn register<Q>(&self, key: &Q) -> Option<&MvRegister<V>>
    where
        K: std::borrow::Borrow<Q>,
        Q: KeyPrefix + ?Sized,
    {
        let (_, slot) = self.entries.find(key).ok()?;
        Some(&self.entries.get(slot).1)
    }

    /// Returns the winning value.
    pub fn get<Q>(&self, key: &Q) -> Option<&V>
    where
        K: std::borrow::Borrow<Q>,
        Q: KeyPrefix + ?Sized,
    {
        self.register(key).and_then(MvRegister::get)
    }

    /// Returns the winning entry of a key.
    pub(crate) fn winner<Q>(&self, key: &Q) -> Option<EntryRef<'_, K, V>>
    where
        K: std::borrow::Borrow<Q>,
        Q: KeyPrefix + ?Sized,
    {
        let (key, register) = self.entries.get(self.entries.find(key).ok()?.1);
        Some(EntryRef::new(key, register.winner()?))
    }

    /// Iterates over the keys and registers in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &MvRegister<V>)> {
        plain(self.in_order().map(|(key, register)| (key, register)))
    }

    /// Iterates over the entries of the keys whose positions in sorted order are in `keys`. Entries are sorted by key,
    /// then by dot.
    pub(crate) fn entries_in(
        &self,
        keys: Range<usize>,
    ) -> impl Iterator<Item = EntryRef<'_, K, V>> {
        let entries = self.entries.iter_from(self.entries.place_after(keys.start));
        let entries = entries.take(keys.len());
        plain(entries.flat_map(|(key, register)| {
            let siblings = register.siblings().iter();
            siblings.map(move |sibling| EntryRef::new(key, sibling))
        }))
    }

    /// Counts the keys that are less than `key`.
    pub(crate) fn count_before(&self, key: &K) -> usize {
        self.entries.count_before(self.entries.place(key))
    }

    /// Iterates over the key of each live value that was written in `interval`.
    pub(crate) fn written_in<'a>(&'a self, interval: Interval<'a>) -> impl Iterator<Item = &'a K> {
        plain(self.living(interval).map(|(_, (key, _))| key))
    }

    /// Returns the dots of all values as sorted, maximal runs.
    pub(crate) fn dot_runs(&self) -> Vec<DotRun> {
        let mut runs: Vec<DotRun> = Vec::new();
        for run in self.entries.dot_runs() {
            match runs.last_mut() {
                Some(last) if last.start.plus(last.len) == run.start => last.len += run.len,
                _ => runs.push(run),
            }
        }
        runs
    }

    /// Returns the earliest timestamp of any value.
    pub(crate) fn first_stamp(&self) -> Option<Timestamp> {
        // Iterating in storage order is faster than in key order, and the order does not matter here.
        let registers = self.entries.iter().map(|(_, register)| register);
        let siblings = registers.flat_map(MvRegister::siblings);
        siblings.map(|sibling| sibling.stamp).min()
    }

    /// Iterates over the keys and registers in key order, from `first` on.
    pub(crate) fn iter_from<'a>(
        &'a self,
        first: &K,
    ) -> impl Iterator<Item = (&'a K, &'a MvRegister<V>)> + use<'a, K, V> {
        let entries = self.entries.iter_from(self.entries.place(first));
        plain(entries.map(|(key, register)| (key, register)))
    }

    /// Iterates in key order from the first key for which `is_before` is false. `rank` is the
    /// search key's [prefix](KeyPrefix).
    pub(crate) fn iter_where(
        &self,
        rank: u64,
        is_before: impl Fn(&K) -> bool,
    ) -> impl Iterator<Item = (&K, &MvRegister<V>)> {
        let entries = self.entries.iter_from(self.entries.seek(rank, is_before));
        plain(entries.map(|(key, register)| (key, register)))
    }

    /// Adds a value without removing the others at the key, like a concurrent write at `stamp`. The
    /// timestamp is capped at that of the current edit.
    pub(crate) fn add(&mut self, key: K, value: V, stamp: Timestamp, change: &mut Change) -> Dot {
        let (dot, stamp) = (change.dot(), stamp.min(change.stamp()));
        let slot = self.slot(key);
        self.insert_at(slot, Sibling { dot, stamp, value });
        dot
    }

    fn insert_at(&mut self, slot: u32, sibling: Sibling<V>) {
        let dot = sibling.dot;
        self.entries.register_mut(slot).insert(sibling);
        self.entries.note(dot, slot);
    }

    /// Returns the entries of those `dots` that are live.
    pub(crate) fn items_of(&self, dots: &DotSet) -> Vec<MapItem<K, V>>
    where
        V: Clone,
    {
        let alive = dots.runs().flat_map(|run| self.alive_in(run));
        alive.map(|(dot, entry)| Self::item(dot, entry)).collect()
    }

    /// Removes all `dots` from one register in a single pass, since removing each separately would rescan the siblings.
    /// The caller has already removed `dot` from the dot index. Returns the key.
    fn remove_from(&mut self, slot: u32, dot: Dot, dots: &DotSet) -> K {
        for at in 0..self.entries.get(slot).1.siblings().len() {
            let start = self.entries.get(slot).1.siblings()[at].dot;
            if start != dot && dots.contains(start) {
                self.entries.forget(DotRun { start, len: 1 });
            }
        }
        let register = self.entries.register_mut(slot);
        register.remove_all(dots);
        let is_empty = register.is_empty();
        let (key, _) = self.entries.get(slot);
        if !is_empty {
            return key.clone();
        }
        let place = self.entries.place(key);
        self.entries.remove(place, slot).0
    }

    /// Iterates over the live dots in `run`, each with its key and register.
    fn alive_in(&self, run: DotRun) -> impl Iterator<Item = (Dot, &(K, MvRegister<V>))> {
        let alive = self.entries.alive_in(run);
        plain(alive.map(|(dot, slot)| (dot, self.entries.get(slot))))
    }

    fn item(dot: Dot, (key, register): &(K, MvRegister<V>)) -> MapItem<K, V>
    where
        V: Clone,
    {
        let siblings = register.siblings();
        let place = siblings.binary_search_by_key(&dot, |sibling| sibling.dot);
        MapItem {
            key: key.clone(),
            sibling: siblings[place.expect("a dot of the index is in its register")].clone(),
        }
    }

    /// Returns the key and value of a live dot.
    pub(crate) fn written(&self, dot: Dot) -> Option<(&K, &Sibling<V>)> {
        let (key, register) = self.entries.get(self.entries.slot_of(dot)?);
        let sibling = register
            .siblings()
            .iter()
            .find(|sibling| sibling.dot == dot);
        Some((key, sibling.expect("a dot of the index is in its register")))
    }

    /// Returns the key of a live dot.
    pub(crate) fn key_of(&self, dot: Dot) -> Option<&K> {
        let slot = self.entries.slot_of(dot)?;
        Some(&self.entries.get(slot).0)
    }

    /// Returns the first live dot in `run`.
    pub(crate) fn first_in(&self, run: DotRun) -> Option<Dot> {
        self.entries.first_in(run).map(|(part, _)| part.start)
    }

    /// Whether the dot is live.
    pub(crate) fn has_dot(&self, dot: Dot) -> bool {
        self.entries.slot_of(dot).is_some()
    }

    /// Iterates over the dots at a key.
    pub(crate) fn dots_at<Q>(&self, key: &Q) -> impl Iterator<Item = Dot> + '_
    where
        K: std::borrow::Borrow<Q>,
        Q: KeyPrefix + ?Sized,
    {
        let siblings = self.register(key).map_or(&[][..], MvRegister::siblings);
        plain(siblings.iter().map(|sibling| sibling.dot))
    }

    /// Iterates over those `dots` that are live, each with its key.
    pub(crate) fn named<'a>(&'a self, dots: &'a DotSet) -> impl Iterator<Item = (Dot, &'a K)> {
        let alive = dots.runs().flat_map(|run| self.alive_in(run));
        plain(alive.map(|(dot, (key, _))| (dot, key)))
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.entries.len() == 0
    }

    /// Returns the number of values, including concurrent siblings.
    pub(crate) fn live_len(&self) -> usize {
        self.entries.live_len()
    }

    /// Whether all values were written in `interval`. O(values in the interval).
    pub(crate) fn is_in(&self, interval: Interval<'_>) -> bool {
        self.living(interval).count() == self.live_len()
    }

    fn living<'a>(
        &'a self,
        interval: Interval<'a>,
    ) -> impl Iterator<Item = (Dot, &'a (K, MvRegister<V>))> + 'a {
        let spans = interval.spans().map(|(replica, first, last)| DotRun {
            start: Dot::new(replica, first),
            len: last - first + 1,
        });
        plain(spans.flat_map(|run| self.alive_in(run)))
    }

    /// Like [`DotStore::join`], but does not report the changed keys.
    pub(crate) fn absorb(&mut self, items: Cow<'_, [MapItem<K, V>]>, seen: &VersionVector)
    where
        V: Clone,
    {
        let is_new = |item: &MapItem<K, V>| !seen.contains(item.sibling.dot);
        // WebAssembly omits this optimization to reduce code size.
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

    /// Inserts one value, whose dot must be new.
    fn put(&mut self, MapItem { key, sibling }: MapItem<K, V>) {
        let slot = self.slot(key);
        self.insert_at(slot, sibling);
    }

    /// Inserts a new value on the fast path, replacing the value `removed` at the same key. Returns
    /// `None` without changes if `removed` is not there or the key would exceed the sibling limit.
    /// `own` copies the key if it is new.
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

    /// Appends sorted items, whose keys must follow all existing keys.
    pub(crate) fn append(&mut self, items: Vec<MapItem<K, V>>)
    where
        V: Clone,
    {
        // WebAssembly omits this optimization to reduce code size.
        if cfg!(target_arch = "wasm32") {
            return self.absorb(Cow::Owned(items), &VersionVector::new());
        }
        self.entries.append(items.into_iter());
    }
}

/// A map entry in a delta.
#[derive(Clone, PartialEq, Debug)]
pub struct MapItem<K, V> {
    /// The key.
    pub key: K,
    /// The value with the dot and timestamp of its write.
    pub sibling: Sibling<V>,
}

/// A borrowed map entry.
pub(crate) struct EntryRef<'a, K, V> {
    pub(crate) key: &'a K,
    pub(crate) dot: Dot,
    pub(crate) stamp: Timestamp,
    pub(crate) value: &'a V,
}

impl<K, V> Copy for EntryRef<'_, K, V> {}

impl<K, V> Clone for EntryRef<'_, K, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<'a, K, V> EntryRef<'a, K, V> {
    pub(crate) fn new(key: &'a K, sibling: &'a Sibling<V>) -> Self {
        Self {
            key,
            dot: sibling.dot,
            stamp: sibling.stamp,
            value: &sibling.value,
        }
    }
}

impl<'a, K, V> From<&'a MapItem<K, V>> for EntryRef<'a, K, V> {
    fn from(item: &'a MapItem<K, V>) -> Self {
        Self::new(&item.key, &item.sibling)
    }
}

impl<K, V> DotStore for LwwMap<K, V>
where
    K: KeyPrefix + Clone + Debug,
    V: Clone + PartialEq + Debug,
{
    /// The entries, sorted by key and dot.
    type Items = Vec<MapItem<K, V>>;
    /// The changed keys.
    type Effects = BTreeSet<K>;
    type Plan = ();

    fn collect(&self, interval: Interval<'_>) -> Self::Items {
        // WebAssembly omits this optimization to reduce code size.
        if cfg!(not(target_arch = "wasm32")) && interval.from.is_empty() {
            // A delta from the empty version includes most entries, and a full scan yields them already sorted.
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

    /// Checks that no key would exceed the limit on concurrent values. The delta's removals are not taken into account.
    fn check(&self, items: &Self::Items, seen: &VersionVector) -> Result<(), MergeError> {
        // The items are sorted by key. So a key exceeds the limit only if two items `SIBLINGS_MAX` positions apart both have it.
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
