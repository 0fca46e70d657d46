//! Replacements for `BTreeMap` and `BTreeSet` that are optimized for code size.

pub(super) mod sort;
#[cfg(test)]
mod tests;

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::ops::{Bound, Index, RangeBounds};

/// The maximum number of entries per chunk, which bounds the cost of an update. Small in debug
/// builds, so that small tests split chunks.
const CHUNK: usize = if cfg!(debug_assertions) { 6 } else { 128 };

/// An ordered map stored in non-empty chunks. Lookup is O(log n). An update shifts one chunk, and
/// occasionally the chunk list.
#[derive(Clone)]
pub struct Map<K, V> {
    chunks: Vec<Vec<(K, V)>>,
    len: usize,
}

/// The position of an entry, or the end.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct EntryPos {
    chunk: usize,
    index: usize,
}

/// Compares the key at a position with the one that is sought. It is `dyn`, so that all key types
/// share one instantiation of the search.
type Compare<'a> = &'a dyn Fn(EntryPos) -> Ordering;

/// A binary search that starts with the last item, because most insertions and lookups are at the
/// end.
fn search(len: usize, compare: impl Fn(usize) -> Ordering) -> Result<usize, usize> {
    let (mut from, mut to, mut at) = (0, len, len.saturating_sub(1));
    while from < to {
        match compare(at) {
            Ordering::Less => from = at + 1,
            Ordering::Equal => return Ok(at),
            Ordering::Greater => to = at,
        }
        at = from + (to - from) / 2;
    }
    Err(from)
}

/// Returns the last chunk that does not start after the key, or else the first.
fn find_chunk(chunks: usize, compare: Compare<'_>) -> usize {
    let start_of = |chunk| EntryPos { chunk, index: 0 };
    match search(chunks.saturating_sub(1), |at| compare(start_of(at + 1))) {
        Ok(at) => at + 1,
        Err(at) => at,
    }
}

fn find_in_chunk(chunk: usize, len: usize, compare: Compare<'_>) -> Result<EntryPos, EntryPos> {
    let place = |index| EntryPos { chunk, index };
    let found = search(len, |index| compare(place(index)));
    found.map(place).map_err(place)
}

impl<K, V> Map<K, V> {
    /// Creates an empty map.
    pub const fn new() -> Self {
        Self {
            chunks: Vec::new(),
            len: 0,
        }
    }

    /// Returns the number of keys.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns `true` if it is empty.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    /// Returns the entries in key order.
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter {
            chunks: &self.chunks,
            from: EntryPos { chunk: 0, index: 0 },
            to: self.end(),
        }
    }

    /// Iterates over the entries with mutable values.
    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut(self.chunks.iter_mut().flatten())
    }

    /// Returns the keys in sorted order.
    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.iter())
    }

    /// Iterates over the values in key order.
    pub fn values(&self) -> Values<'_, K, V> {
        Values(self.iter())
    }

    /// Iterates mutably over the values.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.chunks.iter_mut().flatten().map(|(_, value)| value)
    }

    /// Consumes the map and yields its values.
    pub fn into_values(self) -> impl Iterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    /// Returns the smallest entry.
    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    /// Returns the greatest entry.
    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    /// Removes and returns the smallest entry.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        (self.len > 0).then(|| self.take(EntryPos { chunk: 0, index: 0 }))
    }

    /// Removes and returns the greatest entry.
    pub fn pop_last(&mut self) -> Option<(K, V)> {
        let chunk = self.chunks.len().checked_sub(1)?;
        let index = self.chunks[chunk].len() - 1;
        Some(self.take(EntryPos { chunk, index }))
    }

    /// Keeps the entries for which `keep` returns `true`.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        for chunk in &mut self.chunks {
            chunk.retain_mut(|(key, value)| keep(key, value));
        }
        self.chunks.retain(|chunk| !chunk.is_empty());
        self.len = self.chunks.iter().map(Vec::len).sum();
    }

    fn end(&self) -> EntryPos {
        EntryPos {
            chunk: self.chunks.len(),
            index: 0,
        }
    }

    fn put(&mut self, mut place: EntryPos, entry: (K, V)) -> EntryPos {
        self.len += 1;
        let EntryPos { chunk, index } = place;
        match self.chunks.get_mut(chunk) {
            None => self.chunks.insert(chunk, Vec::with_capacity(1)),
            Some(entries) if entries.len() < CHUNK => {}
            Some(entries) => {
                // Split a full chunk in half, except when inserting at its end, so that ascending inserts fill chunks completely.
                let half = if index == CHUNK { CHUNK } else { CHUNK / 2 };
                let right = entries.split_off(half);
                self.chunks.insert(chunk + 1, right);
                if index >= half {
                    place.chunk += 1;
                    place.index -= half;
                }
            }
        }
        self.chunks[place.chunk].insert(place.index, entry);
        place
    }

    fn take(&mut self, EntryPos { chunk, index }: EntryPos) -> (K, V) {
        self.len -= 1;
        let entries = &mut self.chunks[chunk];
        let entry = entries.remove(index);
        let left = entries.len();
        if left == 0 {
            self.chunks.remove(chunk);
        } else if left < CHUNK / 4 && chunk > 0 && self.chunks[chunk - 1].len() <= CHUNK / 2 {
            let mut rest = self.chunks.remove(chunk);
            self.chunks[chunk - 1].append(&mut rest);
        }
        entry
    }
}

impl<K: Ord, V> Map<K, V> {
    /// Returns the position of a key, or else its insertion point.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<EntryPos, EntryPos>
    where
        K: Borrow<Q>,
    {
        let chunks = &self.chunks;
        let compare = |at: EntryPos| chunks[at.chunk][at.index].0.borrow().cmp(key);
        let chunk = find_chunk(chunks.len(), &compare);
        find_in_chunk(chunk, chunks.get(chunk).map_or(0, Vec::len), &compare)
    }

    /// Returns the position of the first entry at or after `key`, or strictly after it if `past` is
    /// set.
    fn seek<Q: Ord + ?Sized>(&self, key: &Q, past: bool) -> EntryPos
    where
        K: Borrow<Q>,
    {
        let mut place = match self.find(key) {
            Ok(place) => EntryPos {
                index: place.index + usize::from(past),
                ..place
            },
            Err(place) => place,
        };
        if self
            .chunks
            .get(place.chunk)
            .is_some_and(|chunk| place.index == chunk.len())
        {
            place = EntryPos {
                chunk: place.chunk + 1,
                index: 0,
            };
        }
        place
    }

    /// Returns the value of a key. O(log n).
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let EntryPos { chunk, index } = self.find(key).ok()?;
        Some(&self.chunks[chunk][index].1)
    }

    /// Returns the value of a key mutably.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let EntryPos { chunk, index } = self.find(key).ok()?;
        Some(&mut self.chunks[chunk][index].1)
    }

    /// Returns `true` if the key exists.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_ok()
    }

    /// Sets a value and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(EntryPos { chunk, index }) => {
                let old = &mut self.chunks[chunk][index].1;
                Some(std::mem::replace(old, value))
            }
            Err(place) => {
                self.put(place, (key, value));
                None
            }
        }
    }

    /// Removes a key and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let place = self.find(key).ok()?;
        Some(self.take(place).1)
    }

    /// Returns the entry of a key for in-place updates.
    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry { map: self, key }
    }

    /// Iterates over a range of keys.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let from = match range.start_bound() {
            Bound::Unbounded => EntryPos { chunk: 0, index: 0 },
            Bound::Included(key) => self.seek(key, false),
            Bound::Excluded(key) => self.seek(key, true),
        };
        let to = match range.end_bound() {
            Bound::Unbounded => self.end(),
            Bound::Included(key) => self.seek(key, true),
            Bound::Excluded(key) => self.seek(key, false),
        };
        assert!(from <= to, "a range that runs backwards");
        Iter {
            chunks: &self.chunks,
            from,
            to,
        }
    }

    /// Removes and returns the entries at or after a key.
    #[must_use]
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        let EntryPos { chunk, index } = self.seek(key, false);
        let mut rest = Self::new();
        if chunk < self.chunks.len() {
            rest.chunks = self.chunks.split_off(chunk);
            if index > 0 {
                let tail = rest.chunks[0].split_off(index);
                self.chunks
                    .push(std::mem::replace(&mut rest.chunks[0], tail));
            }
            rest.len = rest.chunks.iter().map(Vec::len).sum();
            self.len -= rest.len;
        }
        rest
    }

    /// Moves all entries of `other` into `self`.
    pub fn append(&mut self, other: &mut Self) {
        self.extend(std::mem::take(other));
    }
}

impl<K, V> Default for Map<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for Map<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for Map<K, V> {}

impl<K: PartialOrd, V: PartialOrd> PartialOrd for Map<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.iter().partial_cmp(other)
    }
}

impl<K: Ord, V: Ord> Ord for Map<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.iter().cmp(other)
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Map<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: Ord, V> Extend<(K, V)> for Map<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for Map<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for Map<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        entries.into_iter().collect()
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for Map<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("a key that is there")
    }
}

impl<K, V> IntoIterator for Map<K, V> {
    type Item = (K, V);
    type IntoIter = std::iter::Flatten<std::vec::IntoIter<Vec<(K, V)>>>;

    fn into_iter(self) -> Self::IntoIter {
        self.chunks.into_iter().flatten()
    }
}

impl<'a, K, V> IntoIterator for &'a Map<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut Map<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

/// A mutable iterator over a [`Map`].
pub struct IterMut<'a, K, V>(std::iter::Flatten<std::slice::IterMut<'a, Vec<(K, V)>>>);

impl<'a, K, V> Iterator for IterMut<'a, K, V> {
    type Item = (&'a K, &'a mut V);

    fn next(&mut self) -> Option<Self::Item> {
        let (key, value) = self.0.next()?;
        Some((key, value))
    }
}

/// A vacant or occupied entry of a [`Map`].
pub struct Entry<'a, K, V> {
    map: &'a mut Map<K, V>,
    key: K,
}

impl<'a, K: Ord, V> Entry<'a, K, V> {
    /// Returns the value, inserting the closure's result if the entry is vacant.
    pub fn or_insert_with(self, make: impl FnOnce() -> V) -> &'a mut V {
        let place = match self.map.find(&self.key) {
            Ok(place) => place,
            Err(place) => self.map.put(place, (self.key, make())),
        };
        &mut self.map.chunks[place.chunk][place.index].1
    }

    /// Returns the value, inserting the given one if the entry is vacant.
    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    /// Returns the value, inserting the default if the entry is vacant.
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }

    /// Modifies the value if the entry is occupied.
    #[must_use]
    pub fn and_modify(self, change: impl FnOnce(&mut V)) -> Self {
        if let Some(value) = self.map.get_mut(&self.key) {
            change(value);
        }
        self
    }
}

/// An iterator over a [`Map`].
pub struct Iter<'a, K, V> {
    chunks: &'a [Vec<(K, V)>],
    from: EntryPos,
    to: EntryPos,
}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self { ..*self }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.from == self.to {
            return None;
        }
        let chunk = &self.chunks[self.from.chunk];
        let (key, value) = &chunk[self.from.index];
        self.from.index += 1;
        if self.from.index == chunk.len() {
            self.from = EntryPos {
                chunk: self.from.chunk + 1,
                index: 0,
            };
        }
        Some((key, value))
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.from == self.to {
            return None;
        }
        if self.to.index == 0 {
            self.to.chunk -= 1;
            self.to.index = self.chunks[self.to.chunk].len();
        }
        self.to.index -= 1;
        let (key, value) = &self.chunks[self.to.chunk][self.to.index];
        Some((key, value))
    }
}

/// An iterator over the keys of a [`Map`] or [`Set`].
pub struct Keys<'a, K, V>(Iter<'a, K, V>);

/// An iterator over the values of a [`Map`].
pub struct Values<'a, K, V>(Iter<'a, K, V>);

macro_rules! half {
    ($name:ident, $item:ident, $index:tt) => {
        impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                Self(self.0.clone())
            }
        }

        impl<'a, K, V> Iterator for $name<'a, K, V> {
            type Item = &'a $item;

            fn next(&mut self) -> Option<Self::Item> {
                Some(self.0.next()?.$index)
            }
        }

        impl<K, V> DoubleEndedIterator for $name<'_, K, V> {
            fn next_back(&mut self) -> Option<Self::Item> {
                Some(self.0.next_back()?.$index)
            }
        }
    };
}

half!(Keys, K, 0);

half!(Values, V, 1);

/// An ordered set.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Set<T>(Map<T, ()>);

impl<T> Set<T> {
    /// Creates an empty set.
    pub const fn new() -> Self {
        Self(Map::new())
    }

    /// Returns the number of elements.
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns `true` if it is empty.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes all elements.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Iterates over the elements in order.
    pub fn iter(&self) -> Keys<'_, T, ()> {
        self.0.keys()
    }

    /// Returns the smallest entry.
    pub fn first(&self) -> Option<&T> {
        self.iter().next()
    }

    /// Returns the greatest entry.
    pub fn last(&self) -> Option<&T> {
        self.iter().next_back()
    }

    /// Removes and returns the smallest entry.
    pub fn pop_first(&mut self) -> Option<T> {
        Some(self.0.pop_first()?.0)
    }

    /// Removes and returns the greatest entry.
    pub fn pop_last(&mut self) -> Option<T> {
        Some(self.0.pop_last()?.0)
    }

    /// Keeps the entries for which `keep` returns `true`.
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        self.0.retain(|item, ()| keep(item));
    }
}

impl<T: Ord> Set<T> {
    /// Returns `true` if the set contains the value. O(log n).
    pub fn contains<Q: Ord + ?Sized>(&self, item: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.0.contains_key(item)
    }

    /// Adds an element and returns whether it is new.
    pub fn insert(&mut self, item: T) -> bool {
        self.0.insert(item, ()).is_none()
    }

    /// Removes an element and returns whether it was present.
    pub fn remove<Q: Ord + ?Sized>(&mut self, item: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.0.remove(item).is_some()
    }

    /// Iterates over a range of keys.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Keys<'_, T, ()>
    where
        T: Borrow<Q>,
    {
        Keys(self.0.range(range))
    }

    /// Removes and returns the entries at or after a key.
    #[must_use]
    pub fn split_off<Q: Ord + ?Sized>(&mut self, item: &Q) -> Self
    where
        T: Borrow<Q>,
    {
        Self(self.0.split_off(item))
    }

    /// Moves all entries of `other` into `self`.
    pub fn append(&mut self, other: &mut Self) {
        self.0.append(&mut other.0);
    }

    /// Iterates over the elements that are not in `other`.
    pub fn difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a T> {
        self.iter().filter(|item| !other.contains(*item))
    }

    /// Iterates over the elements that are in both sets.
    pub fn intersection<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a T> {
        self.iter().filter(|item| other.contains(*item))
    }
}

impl<T> Default for Set<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: fmt::Debug> fmt::Debug for Set<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self).finish()
    }
}

impl<T: Ord> Extend<T> for Set<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        for item in items {
            self.insert(item);
        }
    }
}

impl<'a, T: Ord + Copy + 'a> Extend<&'a T> for Set<T> {
    fn extend<I: IntoIterator<Item = &'a T>>(&mut self, items: I) {
        self.extend(items.into_iter().copied());
    }
}

impl<T: Ord> FromIterator<T> for Set<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut set = Self::new();
        set.extend(items);
        set
    }
}

impl<T: Ord, const N: usize> From<[T; N]> for Set<T> {
    fn from(items: [T; N]) -> Self {
        items.into_iter().collect()
    }
}

impl<T> IntoIterator for Set<T> {
    type Item = T;
    type IntoIter = IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        IntoIter(self.0.into_iter())
    }
}

impl<'a, T> IntoIterator for &'a Set<T> {
    type Item = &'a T;
    type IntoIter = Keys<'a, T, ()>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// An owning iterator over a [`Set`].
pub struct IntoIter<T>(<Map<T, ()> as IntoIterator>::IntoIter);

impl<T> Iterator for IntoIter<T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        Some(self.0.next()?.0)
    }
}
