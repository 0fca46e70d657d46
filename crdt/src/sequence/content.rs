//! The content of sequence elements, and its length in characters and UTF-16 code units.

use std::fmt::Debug;
use std::ops::{Add, AddAssign, Range, Sub, SubAssign};
use std::slice::SliceIndex;

/// A length or offset in both characters and UTF-16 code units. For a list, both fields count elements.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Hash)]
pub struct Extent {
    /// Unicode scalar values, as in Rust's `char`.
    pub chars: usize,
    /// UTF-16 code units, as in JavaScript strings.
    pub utf16: usize,
}

impl Extent {
    /// Returns the value in `unit`.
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

/// The unit of an offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    /// Unicode scalar values, or list elements.
    Chars,
    /// UTF-16 code units.
    Utf16,
}

/// Contiguous storage for the elements of a [`Sequence`](crate::primitives::Sequence).
///
/// A *raw* offset indexes the storage directly: it counts bytes for text and elements otherwise.
pub trait Content: Clone + PartialEq + Debug + Default {
    /// A borrowed slice of the content.
    type View<'a>: Copy + Debug
    where
        Self: 'a;
    /// The representation of inserted content in a [`Patch`](crate::primitives::Patch).
    type Told: Clone + PartialEq + Debug + Default;

    /// Returns the length. `chars` is the number of elements.
    fn extent(&self) -> Extent;
    /// Returns the length of a range of elements.
    fn extent_of(&self, elements: Range<usize>) -> Extent;
    /// Borrows a range of elements.
    fn view(&self, elements: Range<usize>) -> Self::View<'_>;
    /// Returns the length of a view in storage units: bytes for text, and elements otherwise.
    fn raw_len(view: Self::View<'_>) -> usize;
    /// Returns the length in storage units (bytes for text) of `len` elements that start at storage offset `at`.
    fn raw_len_from(&self, at: usize, len: usize) -> usize {
        Self::raw_len(self.view_from(at, len))
    }
    /// Borrows `len` elements that start at storage offset `at` (a byte offset for text).
    fn view_from(&self, at: usize, len: usize) -> Self::View<'_>;
    /// Copies a view.
    fn owned(view: Self::View<'_>) -> Self;
    /// Inserts content before element `at`.
    fn insert(&mut self, at: usize, new: Self);
    /// Like [`Self::insert`], for borrowed content.
    fn insert_view(&mut self, at: usize, new: Self::View<'_>);
    /// Like [`Self::insert_view`], with a precomputed length.
    fn insert_sized(&mut self, at: usize, new: Self::View<'_>, _: Extent) {
        self.insert_view(at, new);
    }
    /// Removes a range of elements.
    fn remove(&mut self, elements: Range<usize>);
    /// Keeps the first `at` elements and returns the rest.
    #[must_use]
    fn split_off(&mut self, at: usize) -> Self;
    /// Appends content.
    fn append(&mut self, next: Self);
    /// Appends borrowed content.
    fn append_view(&mut self, next: Self::View<'_>);
    /// Concatenates views, without spare capacity.
    fn concat(views: &[Self::View<'_>]) -> Self;
    /// Like [`Self::concat`], but only for content that is cheap to copy.
    fn copied(_: &[Self::View<'_>]) -> Option<Self> {
        None
    }
    /// Appends a view to the inserted content of a patch.
    fn tell(view: Self::View<'_>, event: &mut Self::Told);
    /// Returns how many elements at the start of the range have the same visibility when inserted, and whether they are
    /// visible. Text is always inserted visible, but a list operation such as a move is not.
    fn fate(&self, elements: Range<usize>) -> (usize, bool) {
        (elements.len(), true)
    }
    /// Like [`Self::fate`] (the initial visibility of the leading elements), but `at` is a storage offset: bytes for text.
    fn fate_from(&self, at: usize, len: usize) -> (usize, bool) {
        self.fate(at..at + len)
    }
    /// Converts `offset` units after element `from` to an element count. Returns `None` if the
    /// offset splits an element.
    fn elements_in(&self, from: usize, unit: Unit, offset: usize) -> Option<usize>;
}

/// Returns a smaller capacity if most of the current one is unused.
fn shrink_capacity(len: usize, room: usize) -> Option<usize> {
    const LITTLE: usize = 64;
    (room > LITTLE && len < room / 4).then_some(len * 2)
}

/// Returns the length of `len` elements that are each one UTF-16 code unit long.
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

/// A string with its cached length in characters and in UTF-16 code units.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Chars {
    text: String,
    // No text reaches four billion characters, so `u32` suffices.
    len: u32,
    utf16: u32,
}

impl Chars {
    /// Returns the string.
    pub fn as_str(&self) -> &str {
        self.text.as_str()
    }

    pub(crate) fn into_string(self) -> String {
        self.text
    }

    /// Inserts text whose length is already known.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn insert_text(&mut self, at: usize, text: &str, extent: Extent) {
        let all = &mut self.text;
        let is_ascii = all.len() == self.len as usize;
        let byte = if is_ascii { at } else { bytes_in(all, at) };
        match *text.as_bytes() {
            [letter @ 0..0x80] => all.insert(byte, letter.into()),
            _ => all.insert_str(byte, text),
        }
        self.len += extent.chars as u32;
        self.utf16 += extent.utf16 as u32;
    }

    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn is_ascii(&self) -> bool {
        self.text.len() == self.len as usize
    }

    #[inline(never)]
    fn utf16_of(&self, elements: Range<usize>) -> usize {
        lengths(self.view(elements)).1
    }

    /// Returns the byte offset of character `at`.
    #[inline]
    fn byte_of(&self, at: usize) -> usize {
        if self.is_ascii() {
            return at;
        }
        bytes_in(self.as_str(), at)
    }

    #[inline(always)]
    fn bytes_of(&self, elements: Range<usize>) -> Range<usize> {
        if self.is_ascii() {
            return elements;
        }
        self.uneven_bytes_of(elements)
    }

    #[inline(never)]
    fn uneven_bytes_of(&self, elements: Range<usize>) -> Range<usize> {
        let start = self.byte_of(elements.start);
        start..start + self.raw_len_from(start, elements.len())
    }
}

/// Slices a string. It replaces `text[bytes]`, whose panic message would add 5 KB to the WebAssembly build.
#[cfg_attr(target_arch = "wasm32", inline)]
#[cfg_attr(not(target_arch = "wasm32"), inline(always))]
pub(crate) fn part(text: &str, bytes: impl SliceIndex<str, Output = str>) -> &str {
    text.get(bytes).expect("no character is cut in two")
}

/// Returns the length of a text in characters and in UTF-16 code units.
#[inline(always)]
pub(crate) fn extent(text: &str) -> Extent {
    let (chars, utf16) = lengths(text);
    Extent { chars, utf16 }
}

/// Returns the byte length of the first `chars` characters.
#[inline(never)]
fn bytes_in(text: &str, chars: usize) -> usize {
    let Some(before) = chars.checked_sub(1) else {
        return 0;
    };
    // `nth` skips characters in bulk, which is faster than decoding each.
    let mut rest = text.chars();
    rest.nth(before);
    text.len() - rest.as_str().len()
}

/// Returns the length in characters and in UTF-16 code units.
#[inline(always)]
fn lengths(text: &str) -> (usize, usize) {
    // Most insertions are one character.
    if text.len() == 1 {
        return (1, 1);
    }
    many_lengths(text)
}

fn many_lengths(text: &str) -> (usize, usize) {
    if text.is_ascii() {
        return (text.len(), text.len());
    }
    let chars = text.chars().count();
    // A four-byte character takes two code units. Summing in `u8` lets the compiler vectorize the
    // count.
    let count = |part: &[u8]| part.iter().map(|&byte| u8::from(byte >= 0xf0)).sum::<u8>();
    let long: usize = text
        .as_bytes()
        .chunks(128)
        .map(count)
        .map(usize::from)
        .sum();
    (chars, chars + long)
}

impl From<&str> for Chars {
    fn from(text: &str) -> Self {
        Self::from(String::from(text))
    }
}

impl From<String> for Chars {
    fn from(text: String) -> Self {
        let (len, utf16) = lengths(text.as_str());
        Self {
            text,
            len: len as u32,
            utf16: utf16 as u32,
        }
    }
}

/// Returns the capacity to allocate for `len` bytes of text split off a string, with room for further typing.
fn with_room(len: usize) -> usize {
    len + len.min(256)
}

impl Content for Chars {
    type View<'a> = &'a str;
    type Told = Self;

    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    fn extent(&self) -> Extent {
        Extent {
            chars: self.len as usize,
            utf16: self.utf16 as usize,
        }
    }

    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn extent_of(&self, elements: Range<usize>) -> Extent {
        let chars = elements.len();
        let utf16 = if self.len == self.utf16 {
            chars
        } else {
            self.utf16_of(elements)
        };
        Extent { chars, utf16 }
    }

    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn view(&self, elements: Range<usize>) -> &str {
        part(self.as_str(), self.bytes_of(elements))
    }

    fn raw_len(view: &str) -> usize {
        view.len()
    }

    fn raw_len_from(&self, at: usize, len: usize) -> usize {
        if self.is_ascii() {
            return len;
        }
        bytes_in(part(self.as_str(), at..), len)
    }

    #[inline]
    fn view_from(&self, at: usize, len: usize) -> &str {
        part(self.as_str(), at..at + self.raw_len_from(at, len))
    }

    fn owned(view: &str) -> Self {
        Self::from(view)
    }

    fn insert(&mut self, at: usize, new: Self) {
        self.insert_text(at, new.as_str(), new.extent());
    }

    fn insert_view(&mut self, at: usize, new: &str) {
        self.insert_text(at, new, extent(new));
    }

    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn insert_sized(&mut self, at: usize, new: &str, extent: Extent) {
        self.insert_text(at, new, extent);
    }

    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    fn remove(&mut self, elements: Range<usize>) {
        let gone = self.extent_of(elements.clone());
        let bytes = self.bytes_of(elements);
        let text = &mut self.text;
        text.drain(bytes);
        if let Some(room) = shrink_capacity(text.len(), text.capacity()) {
            text.shrink_to(room);
        }
        self.len -= gone.chars as u32;
        self.utf16 -= gone.utf16 as u32;
    }

    fn split_off(&mut self, at: usize) -> Self {
        let byte = self.byte_of(at);
        let Extent { chars, utf16 } = self.extent_of(at..self.len as usize);
        let text = &mut self.text;
        let mut rest = String::with_capacity(with_room(text.len() - byte));
        rest.push_str(part(text, byte..));
        text.truncate(byte);
        if let Some(room) = shrink_capacity(text.len(), text.capacity()) {
            text.shrink_to(room);
        }
        let rest = Self {
            text: rest,
            len: chars as u32,
            utf16: utf16 as u32,
        };
        self.len -= rest.len;
        self.utf16 -= rest.utf16;
        rest
    }

    fn append(&mut self, next: Self) {
        self.text.push_str(next.as_str());
        self.len += next.len;
        self.utf16 += next.utf16;
    }

    fn append_view(&mut self, next: &str) {
        let (len, utf16) = lengths(next);
        self.text.push_str(next);
        self.len += len as u32;
        self.utf16 += utf16 as u32;
    }

    fn concat(views: &[&str]) -> Self {
        Self::from(views.concat())
    }

    fn copied(views: &[&str]) -> Option<Self> {
        Some(Self::concat(views))
    }

    fn tell(view: &str, event: &mut Self) {
        event.append_view(view);
    }

    fn elements_in(&self, from: usize, unit: Unit, offset: usize) -> Option<usize> {
        if unit == Unit::Chars || self.len == self.utf16 {
            return Some(offset);
        }
        let mut units = 0;
        let text = part(self.as_str(), self.byte_of(from)..);
        for (elements, c) in text.chars().enumerate() {
            if units >= offset {
                return (units == offset).then_some(elements);
            }
            units += c.len_utf16();
        }
        (units == offset).then_some(self.len as usize - from)
    }
}
