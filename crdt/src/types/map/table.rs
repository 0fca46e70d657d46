//! Storage for a map's registers, indexed by key and by dot.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::OnceLock;

use super::MapItem;
use crate::causal::Sibling;
use crate::model::{Dot, DotMap, DotRun, dot};
use crate::types::register::MvRegister;
use crate::util::{ChunkedVec, KeyPrefix, Position, Slab, plain};

/// A key and its register.
pub(super) type KeyEntry<K, V> = (K, MvRegister<V>);

/// The maximum number of keys in a small table, which is searched linearly. Small in debug builds,
/// so that small tests use large tables.
const FEW_MAX: usize = if cfg!(debug_assertions) { 3 } else { 8 };

/// The maximum number of values per key in a small table.
const FEW_SIBLINGS_MAX: usize = if cfg!(debug_assertions) { 2 } else { 4 };

/// Keys and their registers: a sorted vector while small, and an indexed slab when large.
///
/// A *slot* addresses an entry until a key is inserted or removed.
#[derive(Clone)]
pub(super) enum KeyTable<K, V> {
    /// Sorted by key.
    Few(Vec<KeyEntry<K, V>>),
    Many(Box<LargeTable<K, V>>),
}

#[derive(Clone)]
pub(super) struct LargeTable<K, V> {
    slots: Slab<KeyEntry<K, V>>,
    /// The slots, sorted by key.
    order: ChunkedVec<KeyIndexEntry>,
    /// The position of the last inserted key, as a hint. Sequential or sorted keys belong shortly
    /// after it.
    near: Position,
    /// Maps each live dot to its storage slot. Slots are stored as a [`slot_offset`], so that consecutive dots in
    /// consecutive slots share an entry. The index is built on first use, because reading, writing or merging a single
    /// value needs only a lookup by key.
    dots: OnceLock<DotMap>,
    /// The slot of the last inserted value. This hint lets the delta encoder find the value without
    /// `dots`.
    last: u32,
    live: usize,
}

/// A table's entries: the slice of a small table, or the large table. The unused one is empty or `None`.
type TableParts<'a, K, V> = (&'a [KeyEntry<K, V>], Option<&'a LargeTable<K, V>>);

/// An entry's storage index and the first eight bytes of its key. The prefix is split into two `u32`s to fit 12 bytes.
#[derive(Clone, Copy, Debug)]
struct KeyIndexEntry {
    rank: [u32; 2],
    slot: u32,
}

impl KeyIndexEntry {
    fn new(rank: u64, slot: u32) -> Self {
        let rank = [(rank >> 32) as u32, rank as u32];
        Self { rank, slot }
    }

    fn rank(self) -> u64 {
        u64::from(self.rank[0]) << 32 | u64::from(self.rank[1])
    }
}

/// Subtracts the dot's sequence number from its slot. [`slot_from_offset`] is the inverse.
fn slot_offset(slot: u32, dot: Dot) -> u32 {
    slot.wrapping_sub(dot.seq as u32)
}

fn slot_from_offset(number: u32, dot: Dot) -> u32 {
    number.wrapping_add(dot.seq as u32)
}

impl<K, V> Default for LargeTable<K, V> {
    fn default() -> Self {
        Self {
            slots: Slab::default(),
            order: ChunkedVec::default(),
            near: Position::default(),
            dots: OnceLock::new(),
            last: 0,
            live: 0,
        }
    }
}

impl<K, V> LargeTable<K, V> {
    /// Returns the dot index, building it in O(n) on first use.
    fn dots(&self) -> &DotMap {
        self.dots.get_or_init(|| {
            let mut dots = Vec::with_capacity(self.live);
            for &KeyIndexEntry { slot, .. } in self.order.iter() {
                for &Sibling { dot, .. } in self.slots.get(slot).1.siblings() {
                    dots.push((dot, slot_offset(slot, dot)));
                }
            }
            DotMap::of(dots)
        })
    }
}

impl<K: KeyPrefix, V> LargeTable<K, V> {
    /// Like [`KeyTable::append`]. Leaves no spare capacity.
    fn append(&mut self, items: impl ExactSizeIterator<Item = MapItem<K, V>>) {
        let count = items.len();
        let mut order: Vec<KeyIndexEntry> = Vec::with_capacity(count);
        self.slots.reserve(count);
        for MapItem { key, sibling } in items {
            let rank = key.rank();
            let last = order.last().filter(|last| last.rank() == rank);
            match last.map(|last| self.slots.get_mut(last.slot)) {
                Some((last, register)) if *last == key => register.insert(sibling),
                _ => {
                    let slot = self.slots.insert((key, sibling.into()));
                    order.push(KeyIndexEntry::new(rank, slot));
                }
            }
        }
        self.slots.shrink_to_fit();
        self.order.append(&order);
        self.dots = OnceLock::new();
        self.live += count;
    }
}

impl<K, V> Default for KeyTable<K, V> {
    fn default() -> Self {
        Self::Few(Vec::new())
    }
}

impl<K, V> KeyTable<K, V> {
    /// Returns the number of keys.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Few(few) => few.len(),
            Self::Many(many) => many.order.len(),
        }
    }

    /// Returns the number of values.
    pub(super) fn live_len(&self) -> usize {
        match self {
            Self::Few(few) => few.iter().map(|(_, at)| at.siblings().len()).sum(),
            Self::Many(many) => many.live,
        }
    }

    pub(super) fn get(&self, slot: u32) -> &KeyEntry<K, V> {
        match self {
            Self::Few(few) => &few[slot as usize],
            Self::Many(many) => many.slots.get(slot),
        }
    }

    /// Returns the register at `slot`. After adding or removing a value, call [`Self::note`] or [`Self::forget`] to
    /// update the dot index.
    pub(super) fn register_mut(&mut self, slot: u32) -> &mut MvRegister<V> {
        match self {
            Self::Few(few) => &mut few[slot as usize].1,
            Self::Many(many) => &mut many.slots.get_mut(slot).1,
        }
    }

    /// Iterates over the entries in storage order, which is faster than key order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &KeyEntry<K, V>> {
        let (few, many) = self.both();
        plain(
            few.iter()
                .chain(many.into_iter().flat_map(|many| many.slots.iter())),
        )
    }

    /// Iterates over the entries in key order, from `place` on.
    pub(super) fn iter_from(&self, place: Position) -> impl Iterator<Item = &KeyEntry<K, V>> {
        let (few, many) = self.both();
        let listed = many.into_iter().flat_map(move |many| {
            let listed = many.order.iter_from(place);
            listed.map(|at| many.slots.get(at.slot))
        });
        plain(few.iter().skip(place.index()).chain(listed))
    }

    fn both(&self) -> TableParts<'_, K, V> {
        match self {
            Self::Few(few) => (few, None),
            Self::Many(many) => (&[], Some(many)),
        }
    }

    /// Returns the position after the first `keys` keys.
    pub(super) fn place_after(&self, keys: usize) -> Position {
        match self {
            Self::Few(_) => Position::of(keys),
            Self::Many(many) => many.order.place_after(keys),
        }
    }

    /// Counts the keys before `place`.
    pub(super) fn count_before(&self, place: Position) -> usize {
        match self {
            Self::Few(_) => place.index(),
            Self::Many(many) => many.order.count_before(place),
        }
    }

    /// Updates the dot index and the value count after a value was inserted at `slot`.
    pub(super) fn note(&mut self, dot: Dot, slot: u32)
    where
        K: KeyPrefix,
    {
        match self {
            Self::Few(few) if few[slot as usize].1.siblings().len() > FEW_SIBLINGS_MAX => {
                self.grow();
            }
            Self::Few(_) => {}
            Self::Many(many) => {
                if let Some(dots) = many.dots.get_mut() {
                    dots.insert(DotRun { start: dot, len: 1 }, slot_offset(slot, dot));
                }
                many.last = slot;
                many.live += 1;
            }
        }
    }

    /// Updates the dot index and the value count for removed values. `run` must lie within one result of [`Self::first_in`].
    pub(super) fn forget(&mut self, run: DotRun) {
        if let Self::Many(many) = self {
            if let Some(dots) = many.dots.get_mut() {
                dots.remove(run);
            }
            many.live -= run.len as usize;
        }
    }

    /// Updates the dot index and the value count for all values at `slot`. Call it before removing them.
    pub(super) fn forget_at(&mut self, slot: u32) {
        if let Self::Many(many) = self {
            let siblings = many.slots.get(slot).1.siblings();
            many.live -= siblings.len();
            let Some(dots) = many.dots.get_mut() else {
                return;
            };
            for &Sibling { dot, .. } in siblings {
                dots.remove(DotRun { start: dot, len: 1 });
            }
        }
    }

    /// Returns the slot of a live dot.
    pub(super) fn slot_of(&self, dot: Dot) -> Option<u32> {
        let has = |(_, at): &KeyEntry<K, V>| at.has(dot);
        match self {
            Self::Few(few) => few.iter().position(has).map(|slot| slot as u32),
            Self::Many(many) if many.slots.find(many.last).is_some_and(has) => Some(many.last),
            Self::Many(many) => many
                .dots()
                .get(dot)
                .map(|number| slot_from_offset(number, dot)),
        }
    }

    /// Returns the first live dot in `run` and its slot. The returned run may include following
    /// dots that are in consecutive slots.
    pub(super) fn first_in(&self, run: DotRun) -> Option<(DotRun, u32)> {
        let few = match self {
            Self::Few(few) => few,
            Self::Many(many) => {
                let (first, number) = many.dots().first_in(run)?;
                return Some((first, slot_from_offset(number, first.start)));
            }
        };
        let mut first: Option<(DotRun, u32)> = None;
        for (slot, (_, at)) in (0..).zip(few) {
            for &Sibling { dot: start, .. } in at.siblings() {
                if run.contains(start) && first.is_none_or(|(first, _)| start < first.start) {
                    first = Some((DotRun { start, len: 1 }, slot));
                }
            }
        }
        first
    }

    /// Iterates in order over the live dots in `run`, each with its slot.
    pub(super) fn alive_in(&self, run: DotRun) -> impl Iterator<Item = (Dot, u32)> + '_ {
        let (few, many) = match self {
            Self::Few(_) => (Some(run), None),
            Self::Many(many) => (None, Some(many)),
        };
        let few = few.into_iter().flat_map(move |mut rest| {
            std::iter::from_fn(move || {
                let (part, slot) = self.first_in(rest)?;
                let (start, end) = (part.start.plus(1), rest.end());
                let len = end - start.seq;
                rest = DotRun { start, len };
                Some((part.start, slot))
            })
        });
        let parts = many
            .into_iter()
            .flat_map(move |many| many.dots().parts_in(run));
        let many = parts.flat_map(|(part, number)| {
            let dots = part.dots();
            dots.map(move |dot| (dot, slot_from_offset(number, dot)))
        });
        plain(few.chain(many))
    }

    /// Returns the dots of all values as sorted runs. Adjacent runs are not always merged.
    pub(super) fn dot_runs(&self) -> Vec<DotRun> {
        if let Some(dots) = self.both().1.and_then(|many| many.dots.get()) {
            return dots.iter().map(|(run, _)| run).collect();
        }
        let mut all = Vec::with_capacity(self.live_len());
        for (_, at) in self.iter() {
            all.extend(at.runs());
        }
        dot::sort_dots(&mut all, |run| run.start);
        all
    }
}

impl<K: KeyPrefix, V> KeyTable<K, V> {
    /// Returns the position of a key, or its insertion point.
    pub(super) fn place<Q>(&self, key: &Q) -> Position
    where
        K: Borrow<Q>,
        Q: KeyPrefix + ?Sized,
    {
        self.seek(key.rank(), |other| other.borrow() < key)
    }

    /// Returns the position of the first key for which `is_before` is false. `rank` is the search
    /// key's prefix.
    pub(super) fn seek(&self, rank: u64, is_before: impl Fn(&K) -> bool) -> Position {
        let many = match self {
            Self::Few(few) => {
                let before = few.iter().take_while(|(key, _)| is_before(key));
                return Position::of(before.count());
            }
            Self::Many(many) => many,
        };
        let is_before = |at: &KeyIndexEntry| match at.rank().cmp(&rank) {
            Ordering::Equal => is_before(&many.slots.get(at.slot).0),
            order => order.is_lt(),
        };
        // WebAssembly omits this optimization to reduce code size.
        if cfg!(target_arch = "wasm32") {
            return many.order.seek(is_before);
        }
        many.order
            .seek_after(many.near, is_before)
            .unwrap_or_else(|| {
                // Search by key prefix first, which is branch-free. Usually only a few keys share a prefix.
                let first = many.order.seek(|at| at.rank() < rank);
                if !many.order.get(first).is_some_and(is_before) {
                    return first;
                }
                let soon = many.order.seek_after(first, is_before);
                soon.unwrap_or_else(|| many.order.seek(is_before))
            })
    }

    /// Returns the position and slot of a key, or else its insertion point.
    pub(super) fn find<Q>(&self, key: &Q) -> Result<(Position, u32), Position>
    where
        K: Borrow<Q>,
        Q: KeyPrefix + ?Sized,
    {
        let place = self.place(key);
        let slot = match self {
            Self::Few(few) => (place.index() < few.len()).then(|| place.index() as u32),
            Self::Many(many) => many.order.get(place).map(|at| at.slot),
        };
        let slot = slot.filter(|&slot| self.get(slot).0.borrow() == key);
        slot.map(|slot| (place, slot)).ok_or(place)
    }

    /// Inserts a new key with an empty register and returns its slot.
    pub(super) fn put(&mut self, place: Position, key: K) -> u32 {
        match self {
            Self::Few(few) if few.len() < FEW_MAX => {
                few.reserve_exact(1);
                few.insert(place.index(), (key, MvRegister::default()));
                place.index() as u32
            }
            Self::Few(_) => {
                self.grow();
                self.put(place, key)
            }
            Self::Many(many) => {
                let rank = key.rank();
                let slot = many.slots.insert((key, MvRegister::default()));
                many.near = many.order.insert(place, KeyIndexEntry::new(rank, slot));
                slot
            }
        }
    }

    /// Removes a key and returns its entry.
    pub(super) fn remove(&mut self, place: Position, slot: u32) -> KeyEntry<K, V> {
        match self {
            Self::Few(few) => few.remove(place.index()),
            Self::Many(many) => {
                many.order.remove(place);
                many.slots.remove(slot)
            }
        }
    }

    /// Reserves capacity for `keys` more keys if the table is small.
    pub(super) fn reserve(&mut self, keys: usize) {
        if let Self::Few(few) = self {
            few.reserve_exact(keys.min(FEW_MAX - few.len()));
        }
    }

    /// Appends sorted items, whose keys must follow all existing keys.
    pub(super) fn append(&mut self, items: impl ExactSizeIterator<Item = MapItem<K, V>>) {
        let few = match self {
            Self::Many(many) => return many.append(items),
            Self::Few(few) if few.len() + items.len() <= FEW_MAX => few,
            Self::Few(_) => {
                self.grow();
                return self.append(items);
            }
        };
        few.reserve_exact(items.len());
        for MapItem { key, sibling } in items {
            match few.last_mut() {
                Some((last, register)) if *last == key => register.insert(sibling),
                _ => few.push((key, sibling.into())),
            }
        }
        let is_crowded = |(_, at): &KeyEntry<K, V>| at.siblings().len() > FEW_SIBLINGS_MAX;
        if few.iter().any(is_crowded) {
            self.grow();
        }
    }

    /// Converts a small table to a large one. Positions and slots stay valid.
    fn grow(&mut self) {
        let Self::Few(few) = self else { return };
        let few = std::mem::take(few);
        *self = Self::Many(Box::default());
        for (index, (key, register)) in few.into_iter().enumerate() {
            let slot = self.put(self.place_after(index), key);
            for sibling in register.siblings() {
                self.note(sibling.dot, slot);
            }
            *self.register_mut(slot) = register;
        }
    }
}

#[cfg(test)]
mod tests {

    use crate::primitives::{LwwMap, Replicated};
    use crate::testing::test;
    use crate::{Dot, ReplicaId};
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        /// Covers building the lazy dot-to-key index after any number of edits, and keys with equal prefixes.
        #[test]
        fn lookup_by_dot_finds_current_key_after_random_edits(
            steps in prop::collection::vec((0..40u32, 0..5u8), 1..90),
            first_asked in 0..90usize,
        ) {
            let own = ReplicaId::new(1);
            let mut copy = Replicated::<LwwMap<String, ()>>::new(own);
            let mut model = BTreeMap::new();
            copy.begin(0);
            let (map, change) = copy.editing();
            for (number, (key, what)) in steps.into_iter().enumerate() {
                let key = format!("{} the same {key}", key % 3);
                if what == 0 {
                    prop_assert_eq!(map.delete(&key, change), model.remove(&key).is_some());
                } else {
                    let dot = map.set(key.clone(), (), change);
                    prop_assert_eq!(map.key_of(dot), Some(&key));
                    model.insert(key, dot);
                }
                prop_assert!(map.iter().map(|(key, _)| key).eq(model.keys()));
                let mut dots: Vec<Dot> = model.values().copied().collect();
                dots.sort_unstable();
                prop_assert!(map.dot_runs().iter().flat_map(|run| run.dots()).eq(dots));
                for seq in (1..=change.last()).filter(|_| number >= first_asked) {
                    let dot = Dot::new(own, seq);
                    let key = model.iter().find(|(_, other)| **other == dot);
                    prop_assert_eq!(map.key_of(dot), key.map(|(key, _)| key));
                }
            }
        }
    }
}
