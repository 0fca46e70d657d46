//! The containers by their numbers.

use std::ops::{Index, IndexMut};

use super::{Container, ContainerId};
use crate::ordered::BTreeSet;

/// Containers of a chunk: growing moves no more than these.
const CHUNK: usize = 256;

/// Containers, numbered from 0 on. In chunks, so that growing leaves little room unused.
#[derive(Clone, Debug)]
pub(super) struct Arena {
    /// The first chunk, which is reached with one step less: most documents have no other.
    first: Vec<Container>,
    /// All before the last are full, and none is empty.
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

    /// All of them, in order.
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
