//! A slab: values addressed by reusable indexes.

use super::plain;

/// Values in reusable slots, stored in chunks so that growth moves nothing.
#[derive(Clone, Debug)]
pub(crate) struct Slab<T> {
    chunks: Vec<Vec<Option<T>>>,
    free: Vec<u32>,
}

const CHUNK: usize = 256;

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self {
            chunks: Vec::new(),
            free: Vec::new(),
        }
    }
}

impl<T> Slab<T> {
    /// Returns the number of slots, including vacant ones.
    pub(crate) fn len(&self) -> usize {
        self.chunks.iter().map(Vec::len).sum()
    }

    /// Iterates over the values in index order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        plain(self.chunks.iter().flatten().flatten())
    }

    /// Inserts a value and returns its index. A vacant slot is reused if there is one.
    pub(crate) fn insert(&mut self, value: T) -> u32 {
        if let Some(slot) = self.free.pop() {
            *self.slot(slot) = Some(value);
            return slot;
        }
        let before = self.open_chunk();
        let last = &mut self.chunks[before];
        last.push(Some(value));
        (before * CHUNK + last.len() - 1) as u32
    }

    /// Returns the index of the last chunk, after adding a new chunk if the last one is full.
    #[inline(always)]
    fn open_chunk(&mut self) -> usize {
        if self.chunks.last().is_none_or(|last| last.len() == CHUNK) {
            // The first chunk starts small, because many slabs only ever hold one value.
            let mut room = CHUNK;
            if self.chunks.is_empty() {
                self.chunks.reserve_exact(1);
                room = 1;
            }
            self.chunks.push(Vec::with_capacity(room));
        }
        self.chunks.len() - 1
    }

    /// Reserves capacity for `more` values, up to the size limit of the last chunk.
    pub(crate) fn reserve(&mut self, more: usize) {
        let last = self.open_chunk();
        let last = &mut self.chunks[last];
        last.reserve_exact(more.min(CHUNK - last.len()));
    }

    /// Releases the spare capacity of the last chunk.
    pub(crate) fn shrink_to_fit(&mut self) {
        if let Some(last) = self.chunks.last_mut() {
            last.shrink_to_fit();
        }
    }

    fn slot(&mut self, slot: u32) -> &mut Option<T> {
        &mut self.chunks[slot as usize / CHUNK][slot as usize % CHUNK]
    }

    /// Returns the value at an index from [`Self::insert`]. Panics if the slot is vacant.
    pub(crate) fn get(&self, slot: u32) -> &T {
        let slot = &self.chunks[slot as usize / CHUNK][slot as usize % CHUNK];
        slot.as_ref().expect("the slot is occupied")
    }

    /// Returns the value at an index, or `None` if the slot is vacant or out of range.
    pub(crate) fn find(&self, slot: u32) -> Option<&T> {
        let chunk = self.chunks.get(slot as usize / CHUNK)?;
        chunk.get(slot as usize % CHUNK)?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, slot: u32) -> &mut T {
        let slot = self.slot(slot);
        slot.as_mut().expect("the slot is occupied")
    }

    /// Removes and returns a value. A later insertion may reuse its index.
    pub(crate) fn remove(&mut self, slot: u32) -> T {
        let value = self.slot(slot).take();
        self.free.push(slot);
        if self.free.len() > CHUNK && self.free.len() == self.len() {
            *self = Self::default();
        }
        value.expect("the slot is occupied")
    }
}
