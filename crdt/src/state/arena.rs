//! Storage for containers and their child lists.

use std::ops::{Index, IndexMut};

use super::{Container, ContainerId};
use crate::util::ordered::BTreeSet;
use crate::util::{ChunkedVec, Position, plain};

/// The number of containers per chunk. Growing the arena moves at most this many.
const CHUNK: usize = 256;

/// Containers by ID, stored in chunks to limit spare capacity.
#[derive(Clone, Debug)]
pub(super) struct Arena {
    /// The first chunk, stored directly because most documents have no other.
    first: Vec<Container>,
    /// The later chunks. All but the last are full, and none is empty.
    chunks: Vec<Vec<Container>>,
    /// Vacant slots.
    pub(super) free: BTreeSet<ContainerId>,
}

impl Arena {
    pub(super) fn len(&self) -> usize {
        self.chunks.len() * CHUNK + self.chunks.last().unwrap_or(&self.first).len()
    }

    #[inline]
    pub(super) fn get(&self, id: ContainerId) -> Option<&Container> {
        let id = id as usize;
        let later = || {
            self.chunks
                .get(id.checked_sub(CHUNK)? / CHUNK)?
                .get(id % CHUNK)
        };
        self.first.get(id).or_else(later)
    }

    /// Stores a container in the lowest vacant slot.
    pub(super) fn insert(&mut self, container: Container) -> ContainerId {
        if let Some(id) = self.free.pop_first() {
            self[id] = container;
            return id;
        }
        let id = self.len() as ContainerId;
        match self.chunks.last_mut().unwrap_or(&mut self.first) {
            last if last.len() < CHUNK => last.push(container),
            _ => self.chunks.push(vec![container]),
        }
        id
    }

    /// Vacates a slot.
    pub(super) fn remove(&mut self, id: ContainerId) {
        self[id] = Container::top();
        self.free.insert(id);
    }

    /// Releases the vacant slots at the end.
    pub(super) fn trim(&mut self) {
        while self.free.last().map(|&id| id as usize + 1) == Some(self.len()) {
            self.free.pop_last();
            let last = self.chunks.last_mut().unwrap_or(&mut self.first);
            last.pop();
            if last.is_empty() {
                self.chunks.pop();
            }
        }
    }

    /// Iterates over all slots in ID order, including vacant ones.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Container> {
        (0..self.len() as ContainerId).map(|id| &self[id])
    }
}

impl Index<ContainerId> for Arena {
    type Output = Container;

    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn index(&self, id: ContainerId) -> &Container {
        let id = id as usize;
        match self.first.get(id) {
            Some(early) => early,
            None => &self.chunks[id / CHUNK - 1][id % CHUNK],
        }
    }
}

impl IndexMut<ContainerId> for Arena {
    #[inline]
    fn index_mut(&mut self, id: ContainerId) -> &mut Container {
        let id = id as usize;
        match self.first.get_mut(id) {
            Some(early) => early,
            None => &mut self.chunks[id / CHUNK - 1][id % CHUNK],
        }
    }
}

impl Default for Arena {
    fn default() -> Self {
        Self {
            first: vec![Container::top()],
            chunks: Vec::new(),
            free: BTreeSet::new(),
        }
    }
}

/// The number of children that are stored inline.
const INLINE_MAX: usize = 3;

/// A sorted list of child containers, inline when short and chunked when long.
#[derive(Clone, Debug)]
pub(super) enum Children {
    Few {
        len: u8,
        ids: [ContainerId; INLINE_MAX],
    },
    Many(Box<ManyChildren>),
}

#[derive(Clone, Debug)]
pub(super) struct ManyChildren {
    ids: ChunkedVec<ContainerId>,
    /// The position of the last lookup or insertion, as a hint for the next lookup.
    last: Position,
    /// The positions of recently found names. This is a direct-mapped cache, which stays empty for a short list.
    hints: Vec<Position>,
}

/// The length of a child list from which a hint is cheaper than a search. Small in debug builds, so that small tests use hints.
const HINTED_MIN: usize = if cfg!(debug_assertions) { 4 } else { 64 };

/// The most hints for one child list.
const HINTS_MAX: usize = 1_024;

impl ManyChildren {
    /// Returns the index in `hints` for a name.
    fn hint_of(&self, name: &str) -> usize {
        let add = |sum: u32, byte: u8| (sum ^ u32::from(byte)).wrapping_mul(0x9e37_79b1);
        (name.bytes().fold(0, add) >> 20) as usize & self.hints.len().wrapping_sub(1)
    }
}

impl Default for Children {
    fn default() -> Self {
        let (len, ids) = Default::default();
        Self::Few { len, ids }
    }
}

impl Children {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Few { len, .. } => usize::from(*len),
            Self::Many(many) => many.ids.len(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.get(Position::default()).is_none()
    }

    #[inline]
    pub(super) fn get(&self, place: Position) -> Option<ContainerId> {
        match self {
            Self::Few { len, ids } => ids[..usize::from(*len)].get(place.index()).copied(),
            Self::Many(many) => many.ids.get(place).copied(),
        }
    }

    pub(super) fn iter_from(&self, mut place: Position) -> impl Iterator<Item = ContainerId> + '_ {
        plain(std::iter::from_fn(move || {
            let id = self.get(place)?;
            place = self.after(place);
            Some(id)
        }))
    }

    /// Returns the position after the child at `place`.
    pub(super) fn after(&self, place: Position) -> Position {
        match self {
            Self::Few { .. } => place.after(),
            Self::Many(many) => many.ids.at(place).after(),
        }
    }

    /// Returns the position of the first child for which `is_before` is false. O(log n).
    pub(super) fn seek(&self, is_before: impl Fn(ContainerId) -> bool) -> Position {
        match self {
            Self::Few { len, ids } => {
                let ids = ids[..usize::from(*len)].iter();
                Position::of(ids.take_while(|&&id| is_before(id)).count())
            }
            Self::Many(many) => many.ids.seek(|&id| is_before(id)),
        }
    }

    /// Returns the position that a lookup should try first.
    pub(super) fn likely(&self) -> Position {
        match self {
            Self::Few { .. } => Position::default(),
            Self::Many(many) => many.last,
        }
    }

    /// Stores `place` as the hint for the next lookup.
    pub(super) fn remember(&mut self, place: Position) {
        if let Self::Many(many) = self {
            many.last = place;
        }
    }

    /// Returns the position at which a name was last found, if that is cached.
    #[inline]
    pub(super) fn hinted(&self, name: &str) -> Option<Position> {
        match self {
            Self::Many(many) if !many.hints.is_empty() => {
                many.hints.get(many.hint_of(name)).copied()
            }
            _ => None,
        }
    }

    /// Like [`Self::remember`], for a child that exists. A later lookup of its name tries that position too.
    #[inline]
    pub(super) fn remember_name(&mut self, place: Position, name: &str) {
        let Self::Many(many) = self else { return };
        if std::mem::replace(&mut many.last, place) != place && many.ids.len() >= HINTED_MIN {
            let len = many.ids.len().next_power_of_two().min(HINTS_MAX);
            many.hints.resize(len, place);
            let at = many.hint_of(name);
            many.hints[at] = place;
        }
    }

    /// Inserts a child at a position from [`Self::seek`].
    pub(super) fn insert(&mut self, place: Position, id: ContainerId) {
        match self {
            Self::Few { len, ids } if usize::from(*len) < INLINE_MAX => {
                let mut next = id;
                for slot in &mut ids[place.index()..] {
                    std::mem::swap(slot, &mut next);
                }
                *len += 1;
            }
            Self::Few { ids, .. } => {
                let (ids, last) = (ChunkedVec::copied(ids), place);
                let hints = Vec::new();
                *self = Self::Many(Box::new(ManyChildren { ids, last, hints }));
                self.insert(place, id);
            }
            Self::Many(many) => many.last = many.ids.insert(place, id),
        }
    }

    pub(super) fn push(&mut self, id: ContainerId) {
        match self {
            Self::Few { len, .. } => {
                let place = Position::of(usize::from(*len));
                self.insert(place, id);
            }
            Self::Many(many) => many.last = many.ids.push(id),
        }
    }

    /// Removes the child at `place`, which must exist.
    pub(super) fn remove(&mut self, place: Position) {
        match self {
            Self::Few { len, ids } => {
                ids.copy_within(place.index() + 1.., place.index());
                *len -= 1;
            }
            Self::Many(many) if many.ids.len() == 1 => *self = Self::default(),
            Self::Many(many) => drop(many.ids.remove(place)),
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::test;

    /// Inserts and then removes every ID below `count`, in scattered order.
    fn against_a_vector(count: ContainerId) {
        let (mut children, mut model) = (Children::default(), Vec::new());
        for id in (0..2 * count).map(|turn| turn * 7_919 % count) {
            let place = children.seek(|other| other < id);
            match model.binary_search(&id) {
                Ok(at) => {
                    assert_eq!(children.get(place), Some(model.remove(at)));
                    children.remove(place);
                }
                Err(at) => {
                    model.insert(at, id);
                    children.insert(place, id);
                }
            }
            let all = children.iter_from(Position::default());
            assert!(all.eq(model.iter().copied()), "{id} of {count}");
            assert_eq!(children.is_empty(), model.is_empty());
        }
        assert!(matches!(children, Children::Few { len: 0, .. }));
    }

    #[test]
    fn child_list_stays_sorted_as_it_grows_and_shrinks() {
        for count in (1..9).chain([1_100]) {
            against_a_vector(count);
        }
    }
}
