//! Values that are found by a number.

use crate::plain::plain;

/// Values in numbered slots; the numbers of removed ones are given again. In chunks, so that growing
/// moves nothing and leaves little room unused.
#[derive(Clone, Debug)]
pub(crate) struct Slots<T> {
    chunks: Vec<Vec<Option<T>>>,
    free: Vec<u32>,
}

const CHUNK: usize = 256;

impl<T> Default for Slots<T> {
    fn default() -> Self {
        Self {
            chunks: Vec::new(),
            free: Vec::new(),
        }
    }
}

impl<T> Slots<T> {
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
        // Many have one value and never another.
        let before = self.chunks.first().map_or(0, Vec::len);
        self.push(value, before.max(1))
    }

    /// Puts a value in after the last, and gives its number. If room has to be made, that is for so many.
    #[inline]
    pub(crate) fn push(&mut self, value: T, room: usize) -> u32 {
        let has_room = |last: &Vec<_>| last.len() < last.capacity().min(CHUNK);
        if !self.chunks.last().is_some_and(has_room) {
            self.make_room(room);
        }
        let before = self.chunks.len() - 1;
        let last = &mut self.chunks[before];
        last.push(Some(value));
        (before * CHUNK + last.len() - 1) as u32
    }

    fn make_room(&mut self, room: usize) {
        match self.chunks.last_mut() {
            Some(last) if last.len() < CHUNK => last.reserve_exact(room.min(CHUNK - last.len())),
            Some(_) => self.chunks.push(Vec::with_capacity(room.min(CHUNK))),
            None => self.chunks = vec![Vec::with_capacity(room.min(CHUNK))],
        }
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
