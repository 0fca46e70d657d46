//! Lazily built container contents. An empty container allocates nothing. A *frozen* text or list stores its visible content
//! and encoded runs, and builds its full `Sequence` only on demand.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, LazyLock, OnceLock};

use super::cell::{CellRef, Cells, CellsView};
use super::list::{Element, ListBody};
use super::text::{Revival, Segment, TextBody};
use super::tree::TreeBody;
use super::{MapBody, packed_text};
use crate::model::{Dot, Minute, ReplicaId, Value};
use crate::sequence::{Chars, Content, Extent, PackedRuns, Sequence};
use crate::types::{OrSet, PnCounter};
use crate::util::ordered::BTreeMap;
use crate::util::{KeyString, plain};

/// A separately encoded section of a snapshot: an unformatted text, a list of plain values, or a key range of a map.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// The authors of the chunk's elements, in ascending order.
    pub(crate) replicas: Vec<ReplicaId>,
    pub(crate) bytes: Vec<u8>,
    /// The memory cost of decoding, which the compressed length alone does not bound.
    pub(crate) cost: usize,
    /// The revivals of a text, without their content.
    pub(crate) revivals: Vec<Revival>,
    /// The runs of a text or list, if `bytes` holds only its visible content.
    pub(crate) history: Option<Box<Chunk>>,
    /// Whether the runs are known to be valid.
    pub(crate) is_checked: bool,
}

/// A snapshot chunk that holds one range of a map's keys.
#[derive(Clone, Debug)]
pub(crate) struct MapChunk {
    pub(crate) first: KeyString,
    /// `keys` is the number of keys in the chunk. `values` is the number of values, which is higher if a key has concurrent
    /// values.
    pub(crate) keys: usize,
    pub(crate) values: usize,
    pub(crate) chunk: Arc<Chunk>,
}

/// A container body that wraps a sequence.
pub(crate) trait SequenceBody: SharedEmpty + From<Sequence<Self::Content>> {
    /// The content type of the sequence.
    type Content: Content;

    /// Adds what a chunk holds besides the sequence.
    fn adopt(&mut self, _chunk: &Chunk) {}
}

impl SequenceBody for TextBody {
    type Content = Chars;

    fn adopt(&mut self, chunk: &Chunk) {
        self.adopt_revivals(&chunk.revivals);
    }
}

impl SequenceBody for ListBody {
    type Content = Cells;
}

/// The minimum number of elements for which a container is saved as a separate snapshot chunk.
pub(crate) const CHUNK_MIN: usize = 1_024;

/// A text or list that stays *frozen*, holding only its visible content and encoded runs, until an edit, merge, slice
/// or cursor needs the full `Sequence`.
#[derive(Clone, Default, Debug)]
pub(crate) enum Lazy<B: SequenceBody> {
    /// Nothing is allocated yet.
    #[default]
    Empty,
    Built(Box<B>),
    Frozen(Box<Frozen<B>>),
}

pub(crate) type LazyText = Lazy<TextBody>;

pub(crate) type LazyList = Lazy<ListBody>;

#[derive(Clone, Debug)]
pub(crate) struct Frozen<B: SequenceBody> {
    pub(super) shown: B::Content,
    pub(super) source: FrozenSource<B::Content>,
    built: OnceLock<Box<B>>,
}

/// The data needed, besides the visible content, to build a sequence.
#[derive(Clone, Debug)]
pub(crate) enum FrozenSource<C> {
    /// A loaded chunk and the function that decodes it.
    Chunk(Arc<Chunk>, fn(&Chunk, &C) -> Sequence<C>),
    /// A single run whose parent is the Fugue root: its first dot and insertion time.
    Run(Dot, Minute),
    /// Runs whose dot order equals document order.
    Linear(PackedRuns),
    /// Runs whose dot order differs from document order, with their live content in dot order.
    Mixed(Box<(PackedRuns, C)>),
}

impl<B: SequenceBody> Frozen<B> {
    fn build(&self) -> B {
        B::from(match &self.source {
            FrozenSource::Chunk(chunk, make) => {
                let mut body = B::from(make(chunk, &self.shown));
                body.adopt(chunk);
                return body;
            }
            FrozenSource::Run(start, minute) => {
                let run = packed_text::link(*start, *minute, &self.shown);
                Sequence::of_run(run, &self.shown)
            }
            FrozenSource::Linear(runs) => Sequence::from_packed(runs, &self.shown),
            FrozenSource::Mixed(runs) => Sequence::from_packed(&runs.0, &runs.1),
        })
    }
}

impl<B: SequenceBody> Deref for Lazy<B> {
    type Target = B;

    #[inline]
    fn deref(&self) -> &B {
        match self {
            Self::Built(body) => body,
            Self::Empty => B::empty(),
            Self::Frozen(frozen) => frozen.built.get_or_init(|| Box::new(frozen.build())),
        }
    }
}

impl<B: SequenceBody> DerefMut for Lazy<B> {
    #[inline]
    fn deref_mut(&mut self) -> &mut B {
        if !matches!(self, Self::Built(_)) {
            self.make();
        }
        match self {
            Self::Built(body) => body,
            _ => unreachable!("the body was just built"),
        }
    }
}

impl<B: SequenceBody> Lazy<B> {
    /// Wraps a loaded chunk. `make` builds its sequence on demand.
    pub(crate) fn loaded(
        chunk: Chunk,
        shown: B::Content,
        make: fn(&Chunk, &B::Content) -> Sequence<B::Content>,
    ) -> Self {
        Self::from_frozen(shown, FrozenSource::Chunk(Arc::new(chunk), make))
    }

    pub(super) fn from_frozen(shown: B::Content, source: FrozenSource<B::Content>) -> Self {
        Self::Frozen(Box::new(Frozen {
            shown,
            source,
            built: OnceLock::new(),
        }))
    }

    #[cold]
    fn make(&mut self) {
        *self = Self::Built(match std::mem::take(self) {
            Self::Empty => Box::default(),
            Self::Built(body) => body,
            Self::Frozen(mut frozen) => frozen
                .built
                .take()
                .unwrap_or_else(|| Box::new(frozen.build())),
        });
    }

    /// Returns the snapshot chunk that this text or list was loaded from, if the content has not changed since loading.
    pub(crate) fn chunk(&self) -> Option<&Arc<Chunk>> {
        match self {
            Self::Frozen(frozen) => match &frozen.source {
                FrozenSource::Chunk(chunk, _) => Some(chunk),
                _ => None,
            },
            _ => None,
        }
    }

    /// Returns the visible content if the body is frozen (not expanded into a `Sequence`). Such a body has no
    /// formatting marks and no moves.
    fn frozen(&self) -> Option<&B::Content> {
        match self {
            Self::Frozen(frozen) => Some(&frozen.shown),
            _ => None,
        }
    }
}

impl LazyText {
    /// Returns the visible length.
    pub(crate) fn extent(&self) -> Extent {
        let chars = self.frozen().map(Content::extent);
        chars.unwrap_or_else(|| self.chars.extent())
    }

    /// Returns the number of live dots.
    pub(crate) fn live_len(&self) -> usize {
        let chars = self.frozen().map(|chars| chars.extent().chars);
        chars.unwrap_or_else(|| TextBody::live_len(self))
    }

    /// Like [`TextBody::segments`], without building the text's full `Sequence`.
    pub(crate) fn segments(&self) -> Vec<Segment> {
        let Some(chars) = self.frozen() else {
            return TextBody::segments(self);
        };
        let text = Some(chars.as_str()).filter(|text| !text.is_empty());
        let segment = text.map(|text| Segment {
            text: text.to_owned(),
            embed: None,
            marks: BTreeMap::new(),
        });
        segment.into_iter().collect()
    }

    /// Like [`TextBody::try_for_each_segment`], without building the text's full `Sequence`.
    pub(crate) fn try_for_each_segment<E>(
        &self,
        mut visit: impl FnMut(&str, Option<&Value>, &[(&str, &Value)]) -> Result<(), E>,
    ) -> Result<(), E> {
        match self.frozen().map(Chars::as_str) {
            None => TextBody::try_for_each_segment(self, visit),
            Some("") => Ok(()),
            Some(text) => visit(text, None, &[]),
        }
    }
}

impl fmt::Display for LazyText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.frozen() {
            Some(chars) => f.write_str(chars.as_str()),
            None => self.chars.fmt(f),
        }
    }
}

impl LazyList {
    /// Returns the number of elements.
    pub(crate) fn len(&self) -> usize {
        let cells = self.frozen().map(|cells| cells.all().len());
        cells.unwrap_or_else(|| ListBody::len(self))
    }

    /// Returns the number of live dots.
    pub(crate) fn live_len(&self) -> usize {
        let cells = self.frozen().map(|cells| cells.all().len());
        cells.unwrap_or_else(|| ListBody::live_len(self))
    }

    /// Returns the element at `index`. O(log n).
    pub(crate) fn at(&self, index: usize) -> Option<Element<'_>> {
        match self.frozen() {
            Some(cells) => cells.all().iter().nth(index).and_then(Element::of),
            None => self.get(index).map(|(_, element)| element),
        }
    }

    /// Iterates over a list's visible elements, mapping compactly stored integers with `int` and all other elements
    /// with `other`. It is a single loop because nested iterators are much slower.
    pub(crate) fn shown<'a, T>(
        list: Option<&'a Self>,
        int: impl Fn(i64) -> T + 'a,
        mut other: impl FnMut(Option<Dot>, Element<'a>) -> T + 'a,
    ) -> impl Iterator<Item = T> + 'a {
        let frozen = list.and_then(Self::frozen).map(Cells::all);
        let built = list.filter(|_| frozen.is_none()).map(|list| &**list);
        let mut parts = built.map(|list| list.cells.shown());
        // The unread items of the current slice, and the dot of the next item.
        let (mut ints, mut cells) = frozen.map_or_default(CellsView::both);
        let mut next: Option<Dot> = None;
        plain(std::iter::from_fn(move || {
            if let Some(&number) = ints.split_off_first() {
                return Some(int(number));
            }
            outlined(|| {
                loop {
                    let Some(cell) = cells.split_off_first().map(CellRef::Any) else {
                        let (start, part) = parts.as_mut()?.next()?;
                        (next, (ints, cells)) = (Some(start), part.both());
                        match ints.split_off_first() {
                            Some(&number) => return Some(int(number)),
                            None => continue,
                        }
                    };
                    let Some((list, dot)) = built.zip(next) else {
                        return Some(other(None, Element::of(cell)?));
                    };
                    next = Some(dot.plus(1));
                    if let Some((dot, element)) = list.element(dot, cell) {
                        return Some(other(Some(dot), element));
                    }
                }
            })
        }))
    }
}

/// Runs `call` out of line, which keeps the caller small enough to inline.
#[cfg_attr(not(target_arch = "wasm32"), inline(never))]
fn outlined<T>(call: impl FnOnce() -> T) -> T {
    call()
}

/// A box that allocates on the first write. Otherwise a small delta that lists many empty containers could make the receiver
/// allocate a lot of memory.
#[derive(Clone, Debug)]
pub(crate) struct LazyBox<T>(Option<Box<T>>);

impl<T> Default for LazyBox<T> {
    fn default() -> Self {
        Self(None)
    }
}

/// A type with a shared empty instance.
pub(crate) trait SharedEmpty: Default + 'static {
    /// Returns the shared empty instance.
    fn empty() -> &'static Self;
}

impl<T: SharedEmpty> Deref for LazyBox<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or_else(|| T::empty())
    }
}

impl<T: SharedEmpty> DerefMut for LazyBox<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}

macro_rules! shared {
    ($($name:ident: $part:ty),*) => {
        /// The shared empty instances.
        #[derive(Default)]
        struct Empty {
            $($name: $part),*
        }

        static EMPTY: LazyLock<Empty> = LazyLock::new(Default::default);

        $(impl SharedEmpty for $part {
            fn empty() -> &'static Self {
                &EMPTY.$name
            }
        })*
    };
}

shared!(
    map: MapBody,
    list: ListBody,
    text: TextBody,
    set: OrSet<Value>,
    counter: PnCounter,
    tree: TreeBody
);
