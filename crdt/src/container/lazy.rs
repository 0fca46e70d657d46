//! Lazy container bodies. An empty body allocates nothing. A frozen text or list holds its visible
//! content and builds its sequence on demand.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, LazyLock, OnceLock};

use super::cell::{CellRef, Cells, CellsView};
use super::list::{Element, ListBody};
use super::text::{Segment, TextBody};
use super::tree::TreeBody;
use super::{packed_text, MapBody};
use crate::model::{Dot, Minute, ReplicaId, Value};
use crate::sequence::{Chars, Content, Extent, PackedRuns, Sequence};
use crate::types::{OrSet, PnCounter};
use crate::util::ordered::BTreeMap;
use crate::util::{plain, KeyString};

/// A text without marks, a list of plain values, or neighbouring values of a map, as they are saved by themselves.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// Whose elements it has, in order.
    pub(crate) replicas: Vec<ReplicaId>,
    pub(crate) bytes: Vec<u8>,
    /// What it takes of memory once it is read, where its bytes alone do not bound that.
    pub(crate) cost: usize,
}

/// The page of some neighbouring keys of a map.
#[derive(Clone, Debug)]
pub(crate) struct MapChunk {
    pub(crate) first: KeyString,
    /// How many keys there are, and how many values at them.
    pub(crate) keys: usize,
    pub(crate) values: usize,
    pub(crate) chunk: Arc<Chunk>,
}

/// What a container has around a sequence.
pub(crate) trait SequenceBody: SharedEmpty + From<Sequence<Self::Content>> {
    /// What is in the sequence.
    type Content: Content;
}

impl SequenceBody for TextBody {
    type Content = Chars;
}

impl SequenceBody for ListBody {
    type Content = Cells;
}

/// The fewest characters or elements of a page: what is less stands in the delta, and costs little.
pub(crate) const CHUNK_MIN: usize = 1_024;

/// The content of a text or list. What came as one is only what it shows and what else its sequence can be made of, until
/// somebody asks for more than that: to edit it, to merge into it, for a part of it, for a cursor.
#[derive(Clone, Default, Debug)]
pub(crate) enum Lazy<B: SequenceBody> {
    /// It takes no memory before there is something in it.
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

/// What a sequence is made of besides what it shows.
#[derive(Clone, Debug)]
pub(crate) enum FrozenSource<C> {
    /// The page that it came in, which was checked; and what makes the sequence of both.
    Chunk(Arc<Chunk>, fn(&Chunk, &C) -> Sequence<C>),
    /// It is one run, which hangs on nothing: its first element, and when it was inserted.
    Run(Dot, Minute),
    /// They are these, and read in the order of their dots.
    Linear(PackedRuns),
    /// They are these, and what is alive of them in the order of their dots.
    Mixed(Box<(PackedRuns, C)>),
}

impl<B: SequenceBody> Frozen<B> {
    fn build(&self) -> B {
        B::from(match &self.source {
            FrozenSource::Chunk(chunk, make) => make(chunk, &self.shown),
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
            _ => unreachable!("it was just made"),
        }
    }
}

impl<B: SequenceBody> Lazy<B> {
    /// What was loaded, and checked; `make` makes the sequence of it.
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

    /// The bytes that it came in, while they are true.
    pub(crate) fn chunk(&self) -> Option<&Arc<Chunk>> {
        match self {
            Self::Frozen(frozen) => match &frozen.source {
                FrozenSource::Chunk(chunk, _) => Some(chunk),
                _ => None,
            },
            _ => None,
        }
    }

    /// What it shows, if nothing else was looked at yet: then there are no marks, and nothing was moved.
    fn frozen(&self) -> Option<&B::Content> {
        match self {
            Self::Frozen(frozen) => Some(&frozen.shown),
            _ => None,
        }
    }
}

impl LazyText {
    /// How much is shown.
    pub(crate) fn extent(&self) -> Extent {
        let chars = self.frozen().map(Content::extent);
        chars.unwrap_or_else(|| self.chars.extent())
    }

    /// How many dots are alive.
    pub(crate) fn live_len(&self) -> usize {
        let chars = self.frozen().map(|chars| chars.extent().chars);
        chars.unwrap_or_else(|| TextBody::live_len(self))
    }

    /// As [`TextBody::segments`].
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
    /// How many elements there are.
    pub(crate) fn len(&self) -> usize {
        let cells = self.frozen().map(|cells| cells.all().len());
        cells.unwrap_or_else(|| ListBody::len(self))
    }

    /// How many dots are alive.
    pub(crate) fn live_len(&self) -> usize {
        let cells = self.frozen().map(|cells| cells.all().len());
        cells.unwrap_or_else(|| ListBody::live_len(self))
    }

    /// What is at an index; O(log n).
    pub(crate) fn at(&self, index: usize) -> Option<Element<'_>> {
        match self.frozen() {
            Some(cells) => cells.all().iter().nth(index).and_then(Element::of),
            None => self.get(index).map(|(_, element)| element),
        }
    }

    /// What is in a list, if there is one, in order: what `int` makes of numbers that are kept as such, and `other` of
    /// the rest, with names but for some plain values.
    ///
    /// It is one loop: iterators inside of each other took as long to read a list of numbers as it takes to load it.
    pub(crate) fn shown<'a, T>(
        list: Option<&'a Self>,
        int: impl Fn(i64) -> T + 'a,
        mut other: impl FnMut(Option<Dot>, Element<'a>) -> T + 'a,
    ) -> impl Iterator<Item = T> + 'a {
        let frozen = list.and_then(Self::frozen).map(Cells::all);
        let built = list.filter(|_| frozen.is_none()).map(|list| &**list);
        let mut parts = built.map(|list| list.cells.shown());
        // What is left of the part that was reached, and the dot of the next of these cells.
        let (mut ints, mut cells) = frozen.map(CellsView::both).unwrap_or_default();
        let mut next: Option<Dot> = None;
        plain(std::iter::from_fn(move || {
            if let Some(&number) = ints.split_off_first() {
                return Some(int(number));
            }
            outlined(|| loop {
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
            })
        }))
    }
}

/// Keeps what is called out of its caller, which stays small enough to go into its own.
#[cfg_attr(not(target_arch = "wasm32"), inline(never))]
fn outlined<T>(call: impl FnOnce() -> T) -> T {
    call()
}

/// What is empty until it is first changed: of a container that a peer names in three bytes no more is
/// made than its name.
#[derive(Clone, Debug)]
pub(crate) struct LazyBox<T>(Option<Box<T>>);

impl<T> Default for LazyBox<T> {
    fn default() -> Self {
        Self(None)
    }
}

/// What has an empty one that all share.
pub(crate) trait SharedEmpty: Default + 'static {
    /// That one.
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
        /// One of each.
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
