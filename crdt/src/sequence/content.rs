//! What a piece of a sequence holds, and how long it is.

mod chars;

use std::fmt::Debug;
use std::ops::{Add, AddAssign, Range, Sub, SubAssign};

pub use chars::Chars;
pub(crate) use chars::{extent, part};

/// A length or an offset in both of the units that people count text in. In a list both are the
/// number of elements.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Hash)]
pub struct Extent {
    /// Unicode scalar values: what Rust's `char` is.
    pub chars: usize,
    /// UTF-16 code units: what JavaScript counts.
    pub utf16: usize,
}

impl Extent {
    /// This extent in one of its units.
    pub const fn get(self, unit: Unit) -> usize {
        match unit {
            Unit::Chars => self.chars,
            Unit::Utf16 => self.utf16,
        }
    }
}

impl Add for Extent {
    type Output = Self;
    fn add(self, other: Self) -> Self {
        Self {
            chars: self.chars + other.chars,
            utf16: self.utf16 + other.utf16,
        }
    }
}

impl AddAssign for Extent {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sub for Extent {
    type Output = Self;
    fn sub(self, other: Self) -> Self {
        Self {
            chars: self.chars - other.chars,
            utf16: self.utf16 - other.utf16,
        }
    }
}

impl SubAssign for Extent {
    fn sub_assign(&mut self, other: Self) {
        *self = *self - other;
    }
}

/// What an offset counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    /// Unicode scalar values, or list elements.
    Chars,
    /// UTF-16 code units.
    Utf16,
}

/// The content of neighbouring elements.
pub trait Content: Clone + PartialEq + Debug + Default {
    /// A part of it, borrowed.
    type View<'a>: Copy + Debug
    where
        Self: 'a;
    /// What a reader is told of what was inserted.
    type Told: Clone + PartialEq + Debug + Default;

    /// How much it is; `chars` is the number of elements.
    fn extent(&self) -> Extent;
    /// How much these of its elements are.
    fn extent_of(&self, elements: Range<usize>) -> Extent;
    /// These of its elements.
    fn view(&self, elements: Range<usize>) -> Self::View<'_>;
    /// How much a view is as [`Self::view_from`] counts: elements, or bytes of text.
    fn raw_len(view: Self::View<'_>) -> usize;
    /// The same of so many elements from a place on that is counted so.
    fn raw_len_from(&self, at: usize, len: usize) -> usize {
        Self::raw_len(self.view_from(at, len))
    }
    /// So many elements from a place on that is counted so, which needs no search.
    fn view_from(&self, at: usize, len: usize) -> Self::View<'_>;
    /// A view as content of its own.
    fn owned(view: Self::View<'_>) -> Self;
    /// Puts content before the element `at`.
    fn insert(&mut self, at: usize, new: Self);
    /// As [`Self::insert`], of which somebody else has the original.
    fn insert_view(&mut self, at: usize, new: Self::View<'_>);
    /// The same, where it is known how much it is.
    fn insert_sized(&mut self, at: usize, new: Self::View<'_>, _: Extent) {
        self.insert_view(at, new);
    }
    /// Removes these elements.
    fn remove(&mut self, elements: Range<usize>);
    /// Keeps the first `at` elements and gives the rest.
    #[must_use]
    fn split_off(&mut self, at: usize) -> Self;
    /// Adds what follows.
    fn append(&mut self, next: Self);
    /// Adds what follows, of which somebody else has the original.
    fn append_view(&mut self, next: Self::View<'_>);
    /// Views one after the other as content of its own, in no more room than it takes.
    fn concat(views: &[Self::View<'_>]) -> Self;
    /// As [`Self::concat`], where a copy costs little.
    fn copied(_: &[Self::View<'_>]) -> Option<Self> {
        None
    }
    /// Adds what a reader is told of a view.
    fn tell(view: Self::View<'_>, event: &mut Self::Told);
    /// How many of these elements, from the first one on, have one fate when they come, and whether they are
    /// shown.
    fn fate(&self, elements: Range<usize>) -> (usize, bool) {
        (elements.len(), true)
    }
    /// The same of so many elements from a place on, as [`Self::view_from`] counts.
    fn fate_from(&self, at: usize, len: usize) -> (usize, bool) {
        self.fate(at..at + len)
    }
    /// How many elements, from the one numbered `from` on, the first `offset` units are; `None` inside of
    /// an element.
    fn elements_in(&self, from: usize, unit: Unit, offset: usize) -> Option<usize>;
}

/// The room that is enough for what is left, if it has far more: what was written and deleted should not be paid
/// for by what stays.
fn shrink_capacity(len: usize, room: usize) -> Option<usize> {
    const LITTLE: usize = 64;
    (room > LITTLE && len < room / 4).then_some(len * 2)
}

/// The length of so many elements that all are one unit long.
pub(crate) const fn even(len: usize) -> Extent {
    Extent {
        chars: len,
        utf16: len,
    }
}

impl<V: Clone + PartialEq + Debug> Content for Vec<V> {
    type View<'a>
        = &'a [V]
    where
        V: 'a;
    type Told = Self;

    fn extent(&self) -> Extent {
        even(self.len())
    }

    fn extent_of(&self, elements: Range<usize>) -> Extent {
        even(elements.len())
    }

    fn view(&self, elements: Range<usize>) -> &[V] {
        &self[elements]
    }

    fn raw_len(view: &[V]) -> usize {
        view.len()
    }

    fn view_from(&self, at: usize, len: usize) -> &[V] {
        &self[at..at + len]
    }

    fn owned(view: &[V]) -> Self {
        view.to_vec()
    }

    fn insert(&mut self, at: usize, new: Self) {
        self.splice(at..at, new);
    }

    fn insert_view(&mut self, at: usize, new: &[V]) {
        self.splice(at..at, new.iter().cloned());
    }

    fn remove(&mut self, elements: Range<usize>) {
        self.drain(elements);
        if let Some(room) = shrink_capacity(self.len(), self.capacity()) {
            self.shrink_to(room);
        }
    }

    fn split_off(&mut self, at: usize) -> Self {
        let rest = Vec::split_off(self, at);
        self.shrink_to_fit();
        rest
    }

    fn append(&mut self, mut next: Self) {
        Vec::append(self, &mut next);
    }

    fn append_view(&mut self, next: &[V]) {
        self.extend_from_slice(next);
    }

    fn concat(views: &[&[V]]) -> Self {
        views.concat()
    }

    fn tell(view: &[V], event: &mut Self) {
        event.extend_from_slice(view);
    }

    fn elements_in(&self, _: usize, _: Unit, offset: usize) -> Option<usize> {
        Some(offset)
    }
}
