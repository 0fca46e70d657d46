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
    /// How many slots there are.
    pub(crate) fn len(&self) -> usize {
        self.chunks.iter().map(Vec::len).sum()
    }

    /// The values, in the order of their numbers.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        plain(self.chunks.iter().flatten().flatten())
    }

    /// Puts a value in and gives its number: the one after the last, unless one is free.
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

    /// Which chunk the next slot is in; that is made if need be.
    #[inline(always)]
    fn open_chunk(&mut self) -> usize {
        if self.chunks.last().is_none_or(|last| last.len() == CHUNK) {
            // Many have one value and never another.
            let mut room = CHUNK;
            if self.chunks.is_empty() {
                self.chunks.reserve_exact(1);
                room = 1;
            }
            self.chunks.push(Vec::with_capacity(room));
        }
        self.chunks.len() - 1
    }

    /// Makes room for so many more, as far as one chunk has it.
    pub(crate) fn reserve(&mut self, more: usize) {
        let last = self.open_chunk();
        let last = &mut self.chunks[last];
        last.reserve_exact(more.min(CHUNK - last.len()));
    }

    /// Gives back the room that was made for more.
    pub(crate) fn shrink_to_fit(&mut self) {
        if let Some(last) = self.chunks.last_mut() {
            last.shrink_to_fit();
        }
    }

    fn slot(&mut self, slot: u32) -> &mut Option<T> {
        &mut self.chunks[slot as usize / CHUNK][slot as usize % CHUNK]
    }

    /// The value of a number that [`Self::insert`] gave.
    pub(crate) fn get(&self, slot: u32) -> &T {
        let slot = &self.chunks[slot as usize / CHUNK][slot as usize % CHUNK];
        slot.as_ref()
            .expect("a slot is free only once it is not known any more")
    }

    /// The value of any number, if it has one.
    pub(crate) fn find(&self, slot: u32) -> Option<&T> {
        let chunk = self.chunks.get(slot as usize / CHUNK)?;
        chunk.get(slot as usize % CHUNK)?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, slot: u32) -> &mut T {
        let slot = self.slot(slot);
        slot.as_mut()
            .expect("a slot is free only once it is not known any more")
    }

    /// Takes a value out; its number may be given to another.
    pub(crate) fn remove(&mut self, slot: u32) -> T {
        let value = self.slot(slot).take();
        self.free.push(slot);
        if self.free.len() > CHUNK && self.free.len() == self.len() {
            *self = Self::default();
        }
        value.expect("a slot is free only once it is not known any more")
    }
}
