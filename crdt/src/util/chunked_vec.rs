//! A sorted vector stored in chunks, and galloping search.

use super::plain;

/// A vector that the caller keeps sorted. Lookup is O(log n), and an update shifts at most one
/// chunk and the chunk list.
#[derive(Clone, Debug)]
pub(crate) struct ChunkedVec<T, const CHUNK_BYTES: usize = 4_096> {
    /// No chunk is empty.
    chunks: Vec<Vec<T>>,
    len: usize,
}

/// The position of an entry or insertion point.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
pub(crate) struct Position {
    chunk: usize,
    /// The index within the chunk. At a chunk boundary, a search returns the end of the earlier chunk, not index 0
    /// of the later one.
    index: usize,
}

impl Position {
    /// Returns the position at `index` in the first chunk.
    pub(crate) fn of(index: usize) -> Self {
        Self { chunk: 0, index }
    }

    /// Returns the index within the chunk.
    pub(crate) fn index(self) -> usize {
        self.index
    }

    /// Returns the position of the previous entry. `self` must come from [`ChunkedVec::seek`].
    pub(crate) fn before(self) -> Option<Self> {
        let index = self.index.checked_sub(1)?;
        Some(Self { index, ..self })
    }

    /// Returns the position directly after this entry.
    pub(crate) fn after(self) -> Self {
        let index = self.index + 1;
        Self { index, ..self }
    }
}

impl<T, const CHUNK_BYTES: usize> Default for ChunkedVec<T, CHUNK_BYTES> {
    fn default() -> Self {
        Self {
            chunks: Vec::new(),
            len: 0,
        }
    }
}

impl<T, const CHUNK_BYTES: usize> ChunkedVec<T, CHUNK_BYTES> {
    /// The maximum number of entries per chunk, which bounds the cost of an update.
    const CHUNK_MAX: usize = CHUNK_BYTES / size_of::<T>();

    /// Copies sorted entries, without spare capacity.
    pub(crate) fn copied(entries: &[T]) -> Self
    where
        T: Copy,
    {
        let chunks = entries.chunks(Self::CHUNK_MAX).map(<[T]>::to_vec);
        Self {
            chunks: chunks.collect(),
            len: entries.len(),
        }
    }

    /// Appends sorted entries, without spare capacity.
    pub(crate) fn append(&mut self, entries: &[T])
    where
        T: Copy,
    {
        let Some(last) = self.chunks.last_mut() else {
            *self = Self::copied(entries);
            return;
        };
        let (first, rest) = entries.split_at(entries.len().min(Self::CHUNK_MAX - last.len()));
        last.reserve_exact(first.len());
        last.extend_from_slice(first);
        self.chunks.append(&mut Self::copied(rest).chunks);
        self.len += entries.len();
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the position of the first entry for which `is_before` is false. O(log n).
    pub(crate) fn seek(&self, mut is_before: impl FnMut(&T) -> bool) -> Position {
        let Some(last) = self.chunks.last() else {
            return Position { chunk: 0, index: 0 };
        };
        // Most insertions and lookups are at the end.
        if last.last().is_some_and(&mut is_before) {
            return Position {
                chunk: self.chunks.len() - 1,
                index: last.len(),
            };
        }
        // Most others are near the end. WebAssembly omits this test to reduce code size.
        let after = if !cfg!(target_arch = "wasm32") && is_before(&last[0]) {
            self.chunks.len()
        } else {
            self.chunks.partition_point(|chunk| is_before(&chunk[0]))
        };
        let chunk = after.saturating_sub(1);
        let index = self.chunks[chunk].partition_point(is_before);
        Position { chunk, index }
    }

    /// Like [`Self::seek`], but gallops forward from the hint `near`, which may be any position. Returns `None` unless
    /// the result lies after `near` and in the same chunk. O(log distance).
    pub(crate) fn seek_after(
        &self,
        near: Position,
        is_before: impl Fn(&T) -> bool,
    ) -> Option<Position> {
        let Position { chunk, index } = self.at(near);
        let entries = self.chunks.get(chunk)?;
        if !is_before(entries.get(index)?) {
            return None;
        }
        // The result is in a later chunk, and could be far away.
        let is_last = chunk + 1 == self.chunks.len();
        if !is_last && is_before(&self.chunks[chunk + 1][0]) {
            return None;
        }
        let index = count_before(entries.len(), index + 1, |at| is_before(&entries[at]));
        Some(Position { chunk, index })
    }

    /// Returns the last entry for which `is_before` holds, with its position. O(log n).
    #[inline]
    pub(crate) fn last_before(&self, is_before: impl FnMut(&T) -> bool) -> Option<(Position, &T)> {
        let place = self.seek(is_before).before()?;
        Some((place, &self.chunks[place.chunk][place.index]))
    }

    /// Like [`Self::get`], but returns `None` for a position past the end of its chunk.
    #[inline]
    pub(crate) fn get_exact(&self, place: Position) -> Option<&T> {
        self.chunks.get(place.chunk)?.get(place.index)
    }

    #[inline]
    pub(crate) fn last(&self) -> Option<&T> {
        self.chunks.last()?.last()
    }

    /// Normalizes a position past the end of its chunk to the start of the next chunk.
    pub(crate) fn at(&self, place: Position) -> Position {
        match self.chunks.get(place.chunk) {
            Some(chunk) if place.index >= chunk.len() => Position {
                chunk: place.chunk + 1,
                index: 0,
            },
            _ => place,
        }
    }

    pub(crate) fn get(&self, place: Position) -> Option<&T> {
        let Position { chunk, index } = self.at(place);
        self.chunks.get(chunk)?.get(index)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, place: Position) -> Option<&mut T> {
        let Position { chunk, index } = place;
        // The position is usually not at the end of a chunk.
        if self.chunks.get(chunk)?.len() > index {
            return self.chunks[chunk].get_mut(index);
        }
        self.chunks.get_mut(chunk + 1)?.first_mut()
    }

    /// Returns the entries of the last chunk.
    pub(crate) fn tail(&self) -> &[T] {
        self.chunks.last().map_or(&[], |last| last)
    }

    /// Returns the position of the last entry, which must exist.
    pub(crate) fn last_place(&self) -> Position {
        Position {
            chunk: self.chunks.len() - 1,
            index: self.tail().len() - 1,
        }
    }

    #[inline]
    pub(crate) fn last_mut(&mut self) -> Option<&mut T> {
        self.chunks.last_mut()?.last_mut()
    }

    /// Appends an entry and returns its position.
    #[inline]
    pub(crate) fn push(&mut self, entry: T) -> Position {
        let chunk = self.chunks.len().saturating_sub(1);
        let index = self.tail().len();
        match self.chunks.last_mut() {
            Some(last) if index < Self::CHUNK_MAX => {
                last.push(entry);
                self.len += 1;
                Position { chunk, index }
            }
            _ => self.insert(Position { chunk, index }, entry),
        }
    }

    /// Inserts an entry before `place` and returns its position.
    pub(crate) fn insert(&mut self, place: Position, entry: T) -> Position {
        let Position { chunk, index } = place;
        self.len += 1;
        let Some(entries) = self.chunks.get_mut(chunk) else {
            // Many vectors never get a second entry.
            self.chunks.reserve_exact(1);
            self.chunks.push(vec![entry]);
            return place;
        };
        if entries.len() < Self::CHUNK_MAX {
            entries.insert(index, entry);
            return place;
        }
        let next = chunk + 1;
        if index == entries.len() {
            // The chunk is full. Leave it unsplit, so that ascending inserts fill chunks completely. Use the next
            // chunk if it has room, so that descending inserts do not each create a chunk.
            match self.chunks.get_mut(next) {
                Some(after) if after.len() < Self::CHUNK_MAX / 2 => after.insert(0, entry),
                after => {
                    let mut new = Vec::with_capacity(after.map_or(Self::CHUNK_MAX, |_| 1));
                    new.push(entry);
                    self.chunks.insert(next, new);
                }
            }
            return Position {
                chunk: next,
                index: 0,
            };
        }
        let mut right = entries.split_off(Self::CHUNK_MAX / 2);
        let put = match index.checked_sub(Self::CHUNK_MAX / 2) {
            Some(index) if index > 0 => {
                right.insert(index, entry);
                Position { chunk: next, index }
            }
            _ => {
                entries.insert(index, entry);
                place
            }
        };
        self.chunks.insert(next, right);
        put
    }

    /// Removes and returns the entry at `place`.
    pub(crate) fn remove(&mut self, place: Position) -> Option<T> {
        let Position { chunk, index } = self.at(place);
        let entries = self.chunks.get_mut(chunk)?;
        if index >= entries.len() {
            return None;
        }
        let entry = entries.remove(index);
        self.len -= 1;
        let left = entries.len();
        if left == 0 {
            self.chunks.remove(chunk);
        } else if left < Self::CHUNK_MAX / 4 && chunk > 0 {
            let before = &self.chunks[chunk - 1];
            if before.len() + left <= Self::CHUNK_MAX / 2 {
                let mut rest = self.chunks.remove(chunk);
                self.chunks[chunk - 1].append(&mut rest);
            }
        }
        Some(entry)
    }

    /// Removes entries from `place` on while `goes` holds, up to the end of the chunk. Returns
    /// their number.
    pub(crate) fn remove_while(
        &mut self,
        place: Position,
        mut goes: impl FnMut(&T) -> bool,
    ) -> usize {
        let Position { chunk, index } = self.at(place);
        let Some(entries) = self.chunks.get_mut(chunk) else {
            return 0;
        };
        let rest = entries.get(index..).unwrap_or_default();
        let count = rest.iter().take_while(|entry| goes(entry)).count();
        entries.drain(index..index + count);
        self.len -= count;
        if entries.is_empty() {
            self.chunks.remove(chunk);
        }
        count
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &T> + '_ {
        plain(self.chunks.iter().flatten())
    }

    /// Consumes the vector, freeing each chunk once it is exhausted.
    pub(crate) fn into_entries(self) -> std::iter::Flatten<std::vec::IntoIter<Vec<T>>> {
        self.chunks.into_iter().flatten()
    }

    /// Like [`Self::iter`], but returns a nameable type.
    pub(crate) fn entries(&self) -> std::iter::Flatten<std::slice::Iter<'_, Vec<T>>> {
        self.chunks.iter().flatten()
    }

    /// Counts the entries before `place`.
    pub(crate) fn count_before(&self, Position { chunk, index }: Position) -> usize {
        let before = self.chunks.iter().take(chunk);
        before.map(Vec::len).sum::<usize>() + index
    }

    /// Returns the position after the first `index` entries.
    pub(crate) fn place_after(&self, mut index: usize) -> Position {
        let mut chunk = 0;
        while let Some(entries) = self.chunks.get(chunk).filter(|all| all.len() < index) {
            index -= entries.len();
            chunk += 1;
        }
        Position { chunk, index }
    }

    /// Iterates over the entries from `place` on.
    pub(crate) fn iter_from(
        &self,
        Position { chunk, index }: Position,
    ) -> impl Iterator<Item = &T> + '_ {
        let chunks = self.chunks.get(chunk..).unwrap_or_default();
        plain(chunks.iter().flatten().skip(index))
    }
}

/// Collects entries that are already in order, without spare capacity.
impl<T, const CHUNK_BYTES: usize> FromIterator<T> for ChunkedVec<T, CHUNK_BYTES> {
    fn from_iter<I: IntoIterator<Item = T>>(entries: I) -> Self {
        let (mut all, mut entries) = (Self::default(), entries.into_iter());
        loop {
            let mut chunk: Vec<T> = entries.by_ref().take(Self::CHUNK_MAX).collect();
            if chunk.is_empty() {
                all.chunks.shrink_to_fit();
                return all;
            }
            chunk.shrink_to_fit();
            all.len += chunk.len();
            all.chunks.push(chunk);
        }
    }
}

/// Returns the partition point of `0..len` by galloping from `guess`. The guess affects only the
/// cost, which is logarithmic in its distance from the result.
pub(crate) fn count_before(len: usize, guess: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut from, mut to) = (guess.min(len), guess.min(len));
    let mut step = 1;
    // Gallop away from the guess.
    while to < len && is_before(to) {
        from = to + 1;
        to = len.min(to + step);
        step *= 2;
    }
    // Gallop downwards only if the search did not move upwards.
    if step == 1 {
        while from > 0 && !is_before(from - 1) {
            to = from - 1;
            from = from.saturating_sub(step);
            step *= 2;
        }
    }
    while from < to {
        let middle = from + (to - from) / 2;
        if is_before(middle) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    from
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::test;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    /// An entry so large that a chunk holds only a few.
    #[derive(Clone, Copy, PartialEq, Debug)]
    struct Wide(u32, [u64; 63]);

    fn wide(entry: u32) -> Wide {
        Wide(entry, [0; 63])
    }

    fn check(sorted: &ChunkedVec<Wide>, model: &BTreeSet<u32>) {
        assert_eq!(sorted.len(), model.len());
        assert_eq!(sorted.is_empty(), model.is_empty());
        assert!(sorted.iter().map(|wide| &wide.0).eq(model));
        assert!(
            sorted
                .iter()
                .rev()
                .map(|wide| &wide.0)
                .eq(model.iter().rev())
        );
        assert!(
            sorted
                .chunks
                .iter()
                .all(|chunk| !chunk.is_empty() && chunk.len() <= ChunkedVec::<Wide>::CHUNK_MAX)
        );
    }

    fn put(sorted: &mut ChunkedVec<Wide>, entry: u32) -> bool {
        let place = sorted.seek(|other| other.0 < entry);
        let new = sorted.get(place) != Some(&wide(entry));
        if new {
            sorted.insert(place, wide(entry));
        }
        new
    }

    fn take(sorted: &mut ChunkedVec<Wide>, entry: u32) -> bool {
        let place = sorted.seek(|other| other.0 < entry);
        let there = sorted.get(place) == Some(&wide(entry));
        there && sorted.remove(place) == Some(wide(entry))
    }

    #[test]
    fn descending_inserts_do_not_create_one_chunk_per_entry() {
        let mut sorted: ChunkedVec<Wide> = (0..8).map(wide).collect();
        for entry in (8..408).rev() {
            put(&mut sorted, entry);
        }
        check(&sorted, &(0..408).collect());
        assert!(sorted.chunks.len() <= 101);
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn append_fills_each_chunk_before_starting_the_next(counts in prop::collection::vec(0u32..20, 0..20)) {
            let (mut sorted, mut model) = (ChunkedVec::default(), BTreeSet::new());
            for count in counts {
                let more = (0..count).map(|at| model.len() as u32 + at).collect::<Vec<_>>();
                sorted.append(&more.iter().copied().map(wide).collect::<Vec<_>>());
                model.extend(more);
                check(&sorted, &model);
                let fewest = model.len().div_ceil(ChunkedVec::<Wide>::CHUNK_MAX);
                prop_assert_eq!(sorted.chunks.len(), fewest);
            }
        }

        #[test]
        fn chunked_vec_matches_btree_set(steps in prop::collection::vec((any::<bool>(), 0u32..3_000, 1u32..300), 0..40)) {
            let (mut sorted, mut model) = (ChunkedVec::default(), BTreeSet::new());
            for (puts, first, count) in steps {
                for i in 0..count {
                    // Ascending, descending and scattered.
                    let entry = match first % 3 {
                        0 => first + i,
                        1 => first + count - i,
                        _ => (first + i * 7_919) % 3_300,
                    };
                    if puts {
                        prop_assert_eq!(put(&mut sorted, entry), model.insert(entry));
                    } else {
                        prop_assert_eq!(take(&mut sorted, entry), model.remove(&entry));
                    }
                }
                check(&sorted, &model);
                let place = sorted.seek(|other| other.0 < first);
                prop_assert!(sorted.iter_from(place).map(|wide| &wide.0).eq(model.range(first..)));
                for further in [0, 1, 5, count] {
                    let is_before = |other: &Wide| other.0 < first + further;
                    let found = sorted.seek_after(place, is_before);
                    prop_assert!(found.is_none_or(|found| found == sorted.seek(is_before)));
                    let is_next = model.range(first..first + further).count() == 1;
                    prop_assert!(found.is_some() || !is_next);
                }
                let count = sorted.count_before(place);
                prop_assert_eq!(count, model.range(..first).count());
                let same = sorted.iter_from(sorted.place_after(count)).map(|wide| &wide.0);
                prop_assert!(same.eq(model.range(first..)));
                let before = sorted.last_before(|other| other.0 < first).map(|(_, wide)| wide);
                prop_assert_eq!(before.map(|wide| &wide.0), model.range(..first).next_back());
                let next = model.range(first..).next().copied();
                prop_assert_eq!(sorted.get_mut(place).map(|wide| wide.0), next);
            }
        }
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn galloping_search_is_correct_from_any_starting_index(
            mut all in prop::collection::vec(0..300_u64, 0..60),
            number in 0..300_u64,
            guess in 0..99_usize,
        ) {
            all.sort_unstable();
            let count = all.partition_point(|&other| other < number);
            let is_before = |at: usize| all[at] < number;
            prop_assert_eq!(count_before(all.len(), guess, is_before), count);
            }
    }
}
