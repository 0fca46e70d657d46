//! A sorted list in chunks, for what is looked up by search and mostly grows at its end.

use crate::guess;
use crate::plain::plain;

/// Items a chunk may have; few in debug builds, so that small tests split them.
const CHUNK: usize = if cfg!(debug_assertions) { 6 } else { 128 };

/// Chunks of which it is quicker to guess in which an item is; fewer in debug builds, so that small tests do.
const MANY: usize = if cfg!(debug_assertions) {
    3
} else {
    guess::worth(64)
};

/// What has a number that its kind is kept in order of.
pub(super) trait Numbered {
    fn number(&self) -> u64;
}

/// How many of the items, which are in ascending order of their numbers, have one below this; `ends` are that of the first and
/// one that is above all.
fn below<T: Numbered>(items: &[T], number: u64, ends: (u64, u64)) -> usize {
    let likely = guess::place(number, ends, items.len());
    guess::count_before(items.len(), likely, |at| items[at].number() < number)
}

/// Items in ascending order of whatever the caller compares them by: one that inserts with one order and
/// searches with another is wrong. Chunks lie in a vector, beside copies of their first items once there is
/// more than one, so an insertion moves at most a chunk and, once in a chunk's worth of them, the vector.
#[derive(Clone, Debug)]
pub(super) struct Chunks<T> {
    parts: Vec<Vec<T>>,
    heads: Vec<T>,
}

impl<T> Default for Chunks<T> {
    fn default() -> Self {
        Self {
            parts: Vec::new(),
            heads: Vec::new(),
        }
    }
}

/// Where an item is, or would be: a chunk, and a place in it. Good until the next insertion or removal.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct At {
    chunk: usize,
    slot: usize,
}

impl At {
    /// The place after that of an item.
    pub(super) fn next(self) -> Self {
        Self {
            slot: self.slot + 1,
            ..self
        }
    }
}

impl<T: Copy + Numbered> Chunks<T> {
    /// The first item whose number is not below this one; all before it are. O(log n).
    pub(super) fn seek(&self, number: u64) -> At {
        if self.heads.len() < MANY {
            return self.first_not(|item| item.number() < number);
        }
        let last = self.heads.len() - 1;
        // Most of what is looked for is near the end.
        if self.heads[last].number() < number {
            let slot = self.parts[last].partition_point(|item| item.number() < number);
            return At { chunk: last, slot };
        }
        let head = |chunk: usize| self.heads[chunk].number();
        let chunk = below(&self.heads, number, (head(0), head(last) + 1)).saturating_sub(1);
        let slot = below(&self.parts[chunk], number, (head(chunk), head(chunk + 1)));
        At { chunk, slot }
    }

    /// The last item whose number is no greater than this one.
    pub(super) fn last_upto(&self, number: u64) -> Option<(At, &T)> {
        let chunk = self.parts.len().checked_sub(1)?;
        // What was typed last is asked for most.
        let (last, before) = self.parts[chunk].split_last()?;
        if last.number() <= number {
            let slot = before.len();
            return Some((At { chunk, slot }, last));
        }
        let at = self.prev(self.seek(number + 1))?;
        Some((at, &self.parts[at.chunk][at.slot]))
    }
}

impl<T: Copy> Chunks<T> {
    pub(super) fn len(&self) -> usize {
        self.parts.iter().map(Vec::len).sum()
    }

    pub(super) fn get(&self, at: At) -> Option<&T> {
        self.parts.get(at.chunk)?.get(at.slot)
    }

    #[inline]
    pub(super) fn last(&self) -> Option<&T> {
        self.parts.last()?.last()
    }

    /// An item, to change what it is not searched by: the copy of a chunk's first stays as it is.
    pub(super) fn item_mut(&mut self, at: At) -> &mut T {
        &mut self.parts[at.chunk][at.slot]
    }

    /// The same of the last one.
    #[inline]
    pub(super) fn last_mut(&mut self) -> Option<&mut T> {
        self.parts.last_mut()?.last_mut()
    }

    /// The first item that is not `before` what is looked for; all before it are. O(log n).
    pub(super) fn first_not(&self, before: impl Fn(&T) -> bool) -> At {
        // Most of what is looked for is near the end.
        let last = self.heads.len().saturating_sub(1);
        let chunk = match self.heads.last() {
            Some(head) if before(head) => last,
            _ => self.heads[..last]
                .partition_point(|item| before(item))
                .saturating_sub(1),
        };
        let slot = match self.parts.get(chunk) {
            Some(items) if items.last().is_some_and(&before) => items.len(),
            Some(items) => items.partition_point(|item| before(item)),
            None => 0,
        };
        At { chunk, slot }
    }

    /// The last item that is `before` what is looked for.
    pub(super) fn last_before(&self, before: impl Fn(&T) -> bool) -> Option<(At, &T)> {
        let at = self.prev(self.first_not(before))?;
        Some((at, &self.parts[at.chunk][at.slot]))
    }

    /// The item before this place.
    pub(super) fn prev(&self, at: At) -> Option<At> {
        if let Some(slot) = at.slot.checked_sub(1) {
            return Some(At { slot, ..at });
        }
        let chunk = at.chunk.checked_sub(1)?;
        Some(At {
            chunk,
            slot: self.parts[chunk].len() - 1,
        })
    }

    /// The place of the item that is at this place or, at the end of a chunk, after it.
    pub(super) fn item_at(&self, at: At) -> At {
        match self.get(at) {
            Some(_) => at,
            None => At {
                chunk: at.chunk + 1,
                slot: 0,
            },
        }
    }

    /// All items, chunk by chunk.
    pub(super) fn parts(&self) -> &[Vec<T>] {
        &self.parts
    }

    /// All items.
    pub(super) fn iter(&self) -> impl Iterator<Item = &T> + '_ {
        plain(self.parts.iter().flatten())
    }

    /// The items from this place on.
    pub(super) fn iter_from(&self, at: At) -> impl Iterator<Item = &T> + '_ {
        let chunks = self.parts.get(at.chunk..).unwrap_or_default();
        let first = chunks.first().map_or(&[][..], |chunk| &chunk[at.slot..]);
        plain(first.iter().chain(chunks.iter().skip(1).flatten()))
    }

    /// Of items in order, of which it is known how many there are: in no more room than they take.
    pub(super) fn of(items: impl Iterator<Item = T>) -> Self {
        // In a browser what is loaded counts more than what is computed.
        if cfg!(target_arch = "wasm32") {
            let mut chunks = Self::default();
            items.for_each(|item| chunks.push(item));
            return chunks;
        }
        let (count, _) = items.size_hint();
        let parts = chunks(items, count, CHUNK);
        // One chunk is found without.
        let heads = match &parts[..] {
            [_] => Vec::new(),
            parts => parts.iter().map(|part| part[0]).collect(),
        };
        Self { parts, heads }
    }

    /// Inserts an item at a place that [`Self::first_not`] gave for it, or after another; gives where it is
    /// then. O(√n) at worst, with a tiny constant.
    pub(super) fn insert(&mut self, at: At, item: T) -> At {
        let is_last = at.chunk + 1 == self.parts.len();
        let Some(chunk) = self.parts.get_mut(at.chunk) else {
            // Many have one item and never another.
            if self.parts.is_empty() {
                self.parts.reserve_exact(1);
            }
            self.parts.push(vec![item]);
            return at;
        };
        if chunk.len() < CHUNK {
            chunk.insert(at.slot, item);
            if let Some(head) = self.heads.get_mut(at.chunk).filter(|_| at.slot == 0) {
                *head = item;
            }
            return at;
        }
        let next = At {
            chunk: at.chunk + 1,
            slot: 0,
        };
        if self.heads.is_empty() {
            self.heads.push(chunk[0]);
        }
        // What grows at its end leaves full chunks behind.
        if is_last && at.slot == chunk.len() {
            let mut new = Vec::with_capacity(CHUNK);
            new.push(item);
            self.parts.push(new);
            self.heads.push(item);
            return next;
        }
        let mut rest = chunk.split_off(chunk.len() / 2);
        let put = if let Some(slot) = at.slot.checked_sub(chunk.len()).filter(|&slot| slot > 0) {
            rest.insert(slot, item);
            At { slot, ..next }
        } else {
            chunk.insert(at.slot, item);
            at
        };
        self.heads[at.chunk] = chunk[0];
        self.heads.insert(next.chunk, rest[0]);
        self.parts.insert(next.chunk, rest);
        put
    }

    /// Adds an item after all others.
    pub(super) fn push(&mut self, item: T) {
        if let Some(last) = self.parts.last_mut().filter(|last| last.len() < CHUNK) {
            return last.push(item);
        }
        let chunk = self.parts.len().saturating_sub(1);
        let slot = self.parts.last().map_or(0, Vec::len);
        self.insert(At { chunk, slot }, item);
    }

    /// Removes an item.
    pub(super) fn remove(&mut self, at: At) -> T {
        let chunk = &mut self.parts[at.chunk];
        let item = chunk.remove(at.slot);
        if let Some(&head) = chunk.first() {
            if let Some(old) = self.heads.get_mut(at.chunk) {
                *old = head;
            }
        } else {
            self.parts.remove(at.chunk);
            if !self.heads.is_empty() {
                self.heads.remove(at.chunk);
            }
        }
        item
    }
}

/// Items, of which there are `left` at most, in chunks, all full but the last.
fn chunks<T>(items: impl Iterator<Item = T>, mut left: usize, len: usize) -> Vec<Vec<T>> {
    let mut chunks: Vec<Vec<T>> = Vec::with_capacity(left.div_ceil(len));
    for item in items {
        if chunks.last().is_none_or(|last| last.len() == len) {
            chunks.push(Vec::with_capacity(len.min(left)));
            left = left.saturating_sub(len);
        }
        let last = chunks.last_mut().expect("one was just added");
        last.push(item);
    }
    if let Some(last) = chunks.last_mut() {
        last.shrink_to_fit();
    }
    chunks
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    impl Numbered for u32 {
        fn number(&self) -> u64 {
            u64::from(*self)
        }
    }

    proptest! {
        #[test]
        fn is_a_sorted_set(steps in prop::collection::vec((0..200_u32, any::<bool>()), 0..300), power in 1..4u32) {
            let mut chunks = Chunks::default();
            let mut model = BTreeSet::new();
            for (item, add) in steps {
                // As dense everywhere, or not at all.
                let item = item.pow(power);
                let at = chunks.first_not(|&other| other < item);
                let there = chunks.get(at) == Some(&item)
                    || chunks.iter_from(at).next() == Some(&item);
                prop_assert_eq!(there, model.contains(&item));
                if add && !there {
                    chunks.insert(at, item);
                    model.insert(item);
                } else if !add && there {
                    let (at, _) = chunks.last_before(|&other| other <= item).unwrap();
                    prop_assert_eq!(chunks.remove(at), item);
                    model.remove(&item);
                }
                prop_assert!(chunks.iter().eq(&model));
                prop_assert_eq!(chunks.len(), model.len());
                let before = chunks.last_before(|&other| other < item).map(|(_, &item)| item);
                prop_assert_eq!(before, model.range(..item).next_back().copied());
                for near in item.saturating_sub(3)..item + 3 {
                    prop_assert_eq!(chunks.seek(near.into()), chunks.first_not(|&other| other < near));
                }
            }
        }
    }
}
