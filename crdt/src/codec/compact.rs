//! The compact encoding: a list of consecutive operations by one replica.
//!
//! An operation writes one run or value, removes some runs, or both. It may also create the containers on its path. A list of one
//! operation has a shorter header.

mod convert;
pub(super) mod header;
pub(super) mod keystroke;
pub(super) mod read;
mod write;

use std::ops::Range;

use smallvec::SmallVec;

use super::runs;
use super::runs::{LEFT, RIGHT};
use crate::causal::Sibling;
use crate::container::{BodyPayload, Cells, CellsView};
use crate::model::VersionVector;
use crate::model::{Dot, DotRun, KeyRef, Minute, ReplicaId, Slot, Timestamp, Value};
use crate::sequence::{Chars, Content, RunItem, RunLink};
use crate::types::Tally;

/// The first byte of a list of two or more operations.
const OPERATIONS: u8 = 0x26;

/// The most operations, and the most path segments, that a list can have.
pub(crate) const OPS_MAX: usize = 1_024;

/// The bit in the first byte that marks a compact delta.
const COMPACT: u8 = 0x80;

/// The bit in the first byte that marks a compact delta with several removed runs. The [`REMOVED`] flag is then
/// implied, and its bit holds the [`OTHERS`] flag instead.
const SEVERAL: u8 = 0x40;

/// Flag: a list of other replicas follows.
const OTHERS: u8 = 0x40;

/// Flag: the operation removes a run of dots. The operation's last dot identifies that removal.
const REMOVED: u8 = 0x20;

/// Flag: this is the replica's first change.
const FIRST: u8 = 0x10;

/// The meaning of [`OTHERS`] after a list's first operation: the map key is the index of an earlier key.
const KNOWN_KEY: u8 = OTHERS;

/// The meaning of [`FIRST`] after a list's first operation: the timestamp is omitted, and equals the previous one.
const SAME_TIME: u8 = FIRST;

/// The longest key, in bytes, that a later operation can repeat by its index.
const KNOWN_KEY_BYTES_MAX: usize = 32;

/// The byte before the list of other replicas, if the author had merged all of their listed changes before its last operation.
const COVERED: u8 = 0;

/// The bits of the first byte that select the inserted content: list items, text or one character. They are zero if the
/// operation inserts nothing into a sequence.
const SEQUENCE: u8 = 0x0c;

const LIST: u8 = 0x04;

const TEXT: u8 = 0x08;

const CHARACTER: u8 = 0x0c;

const PLACE: u8 = 0x03;

const NOTHING: u8 = 0;

const VALUE: u8 = 1;

const ELEMENT: u8 = 2;

const TALLY: u8 = 3;

const CONTENT: u8 = SEQUENCE | PLACE;

/// The code that replaces an omitted path. It means "the container that holds the Fugue parent". As an ordinary code, it
/// would start the path with a list element or tree node, which is never valid.
const IMPLICIT_PATH: u64 = 2;

/// A path code above this one precedes a segment, and exceeds it by that segment's generation.
const GENERATIONS: u64 = 1 << 13;

/// Whether this first byte starts a compact delta.
pub(super) fn is_compact(first: u8) -> bool {
    first & (COMPACT | SEVERAL) != 0
}

/// Whether this first byte starts a compact delta or a list of operations.
pub(super) fn has_ops(first: u8) -> bool {
    is_compact(first) || first == OPERATIONS
}

/// Normalizes the first byte of a compact delta to the flag layout for one removed run. Also returns whether the delta
/// removes several runs.
#[inline]
fn flags_of(first: u8) -> (u8, bool) {
    if first & COMPACT != 0 {
        return (first, false);
    }
    let others = (first & OTHERS >> 1) << 1;
    (REMOVED | others | first & (FIRST | CONTENT), true)
}

/// The start of 2020, in minutes since 1970. Three bytes of minutes from here last until 2051.
const EPOCH: u32 = 26_297_280;

const MINUTES: u32 = 1 << 24;

/// The marker byte that precedes the count when several list values follow. No value's encoding starts with this byte.
const MANY: u8 = 0x10;

/// The marker byte that precedes the kind of a container in a list. Only a list of operations can have it.
const CHILD: u8 = 0x11;

/// The minimum encoded size of a dependency: a replica ID and a sequence number.
const OTHER_BYTES: usize = 9;

/// The number of milliseconds in a minute.
const MINUTE: u16 = 60_000;

/// The content that an operation writes.
#[derive(Clone, Copy)]
pub(crate) enum OpContent<'a> {
    /// The operation is a deletion and writes no content.
    Nothing,
    Text(RunLink, &'a str),
    List(RunLink, CellsView<'a>),
    Value(&'a str, &'a Sibling<Value>),
    Element(&'a Value, &'a Sibling<()>),
    Tally(&'a Tally),
}

/// An operation's content, which is owned if it is not contiguous in the input or the document.
pub(crate) enum Written<'a> {
    Borrowed(OpContent<'a>),
    Text(RunLink, Chars),
    List(RunLink, Cells),
    Value(&'a str, Sibling<Value>),
    Element(Value, Sibling<()>),
    Tally(Tally),
}

/// A container on the path of an operation.
#[derive(Clone, Copy)]
pub(crate) struct Place<'a> {
    /// The number of the parent. Places count from 1, and 0 is the document root.
    pub(crate) parent: u32,
    pub(crate) key: KeyRef<'a>,
    pub(crate) slot: Slot,
    /// Whether the operation that adds this place also writes the container's entry in the parent map.
    pub(crate) is_created: bool,
}

/// An operation. Its dots are those of its content, then one for a removal in a text or list, then one for each container that it
/// creates, innermost first.
pub(crate) struct Op<'a> {
    written: Written<'a>,
    /// The sequence number of the last dot, which also identifies the removal.
    pub(crate) last: u64,
    /// The timestamp of a map value, a set element and the created containers.
    pub(crate) stamp: Timestamp,
    /// The number of the container's place. It is 0 without content, or if the Fugue parent implies the container.
    pub(crate) container: u32,
    /// The indexes of the places that this operation adds to the previous path.
    places: Range<u32>,
    /// The indexes of the runs that it removes.
    removed: Range<u32>,
}

impl Written<'_> {
    #[inline]
    pub(crate) fn content(&self) -> OpContent<'_> {
        match self {
            Self::Borrowed(content) => *content,
            Self::Text(link, chars) => OpContent::Text(*link, chars.as_str()),
            Self::List(link, cells) => OpContent::List(*link, cells.all()),
            Self::Value(key, sibling) => OpContent::Value(key, sibling),
            Self::Element(element, sibling) => OpContent::Element(element, sibling),
            Self::Tally(tally) => OpContent::Tally(tally),
        }
    }
}

impl Op<'_> {
    #[inline]
    pub(crate) fn content(&self) -> OpContent<'_> {
        self.written.content()
    }
}

/// A causal dependency: another replica's ID, and the last sequence number that the author saw from it (0 if none).
type Dependency = (ReplicaId, u64);

/// Consecutive operations that one replica made within one minute. None of them removes what another has written.
pub(crate) struct OpList<'a> {
    /// The author's previous dot.
    pub(crate) seen: Dot,
    others: SmallVec<Dependency, 1>,
    /// Whether the last dot implies all of `others`.
    covers_others: bool,
    pub(crate) minute: Minute,
    pub(crate) places: SmallVec<Place<'a>, 2>,
    removed: SmallVec<DotRun, 1>,
    pub(crate) ops: SmallVec<Op<'a>, 1>,
}

impl<'a> OpList<'a> {
    /// Starts an empty list after the dot `seen`. It depends on the other replicas' entries in `from`.
    #[inline]
    pub(crate) fn new(seen: Dot, from: &VersionVector, covers_others: bool) -> Self {
        let mut others = SmallVec::new();
        if !from.is_empty() {
            others.extend(from.iter().filter(|it| it.0 != seen.replica));
        }
        Self {
            seen,
            covers_others: covers_others && !others.is_empty(),
            others,
            minute: Minute::default(),
            places: SmallVec::new(),
            removed: SmallVec::new(),
            ops: SmallVec::new(),
        }
    }

    /// Returns the last dot.
    #[inline]
    pub(crate) fn last(&self) -> Dot {
        let last = self.ops.last().map_or(self.seen.seq, |op| op.last);
        Dot::new(self.seen.replica, last)
    }

    /// Returns the runs that an operation removes.
    #[inline]
    pub(crate) fn removed_by(&self, op: &Op<'_>) -> &[DotRun] {
        &self.removed[op.removed.start as usize..op.removed.end as usize]
    }

    /// Returns the places that an operation adds, outermost first.
    #[inline]
    pub(crate) fn places_of(&self, op: &Op<'_>) -> &[Place<'a>] {
        &self.places[op.places.start as usize..op.places.end as usize]
    }

    /// Returns the dependencies that the last dot implies.
    pub(crate) fn covered(&self) -> &[Dependency] {
        if self.covers_others {
            &self.others
        } else {
            &[]
        }
    }

    /// Whether these are their author's next operations after `version`, and `version` covers their dependencies.
    pub(crate) fn follows(&self, version: &VersionVector) -> bool {
        let is_seen = |&(other, seen): &Dependency| seen <= version.get(other);
        version.get(self.seen.replica) == self.seen.seq && self.others.iter().all(is_seen)
    }

    /// Adds a run to those that the next operation removes.
    #[inline]
    pub(crate) fn push_removed(&mut self, run: DotRun) -> Option<()> {
        self.removed.push(run);
        self.refer_to(run.start.plus(run.len - 1), self.seen.seq)
    }

    /// Adds a place to the path of the next operation, and returns its number.
    #[inline]
    pub(crate) fn push_place(&mut self, place: Place<'a>) -> Option<u32> {
        match place.key {
            KeyRef::Element(dot) => self.refer_to(dot, self.last().seq)?,
            // The code for a created container with an empty name means an element.
            KeyRef::Name("") if place.is_created => return None,
            KeyRef::Name(_) => {}
        }
        self.places.push(place);
        (self.places.len() <= OPS_MAX).then_some(self.places.len() as u32)
    }

    /// Appends an operation with the runs and places that were pushed since the previous one. `removal` is the minute in which it
    /// removed those runs, and `created` the time at which it created containers. Returns `None` if it cannot be encoded.
    #[inline]
    pub(crate) fn push(
        &mut self,
        (written, container): (Written<'a>, u32),
        removal: Option<Minute>,
        created: Option<Timestamp>,
    ) -> Option<()> {
        let content = written.content();
        let (seen, (start, len, minute)) = (self.last(), content.dots()?);
        let (places, removed) = self
            .ops
            .last()
            .map_or((0, 0), |it| (it.places.end, it.removed.end));
        let minute = minute.or(removal)?;
        if self.ops.is_empty() {
            self.minute = minute;
        }
        let stamp = content.stamp().or(created);
        let is_timed = |it| stamp == Some(it) && Minute::from(it) == minute && removal.is_none();
        let fits = start.is_none_or(|start| start == seen.plus(1))
            && minute == self.minute
            && (EPOCH..EPOCH + MINUTES).contains(&minute.get())
            && removal.is_none_or(|it| it == minute)
            && removal.is_some() == (self.removed.len() > removed as usize)
            && created.is_none_or(is_timed)
            && self.ops.len() < OPS_MAX;
        if let Some(parent) = content.parent() {
            self.refer_to(parent, seen.seq)?;
        }
        let new_places = self.places[places as usize..].iter();
        let links = new_places.filter(|it| it.is_created).count() as u64;
        let last = seen.seq + len + u64::from(content.is_run() && removal.is_some()) + links;
        self.ops.push(Op {
            written,
            last,
            stamp: stamp.unwrap_or_default(),
            container,
            places: places..self.places.len() as u32,
            removed: removed..self.removed.len() as u32,
        });
        fits.then_some(())
    }

    /// Adds the replica of `dot` to the dependency list. Returns `None` if the author made `dot` after sequence number `seen`.
    #[inline]
    fn refer_to(&mut self, dot: Dot, seen: u64) -> Option<()> {
        if dot.replica == self.seen.replica {
            return (dot.seq <= seen).then_some(());
        }
        if let Err(at) = self.number_of(dot.replica) {
            self.others.insert(at, (dot.replica, 0));
        }
        Some(())
    }

    fn number_of(&self, other: ReplicaId) -> Result<usize, usize> {
        self.others.binary_search_by_key(&other, |it| it.0)
    }

    /// Whether the first operation creates containers or removes several runs. Older stored data may hold such an operation in the
    /// general encoding, so the decoder accepts both forms.
    pub(super) fn is_new(&self) -> bool {
        self.places.iter().any(|it| it.is_created) || self.removed.len() > 1
    }
}

impl<'a> OpContent<'a> {
    /// Whether the content is a run of a text or list.
    pub(crate) fn is_run(self) -> bool {
        matches!(self, Self::Text(..) | Self::List(..))
    }

    /// Returns the Fugue parent.
    pub(crate) fn origin(self) -> Option<Dot> {
        match self {
            Self::Text(link, _) | Self::List(link, _) => link.parent,
            _ => None,
        }
    }

    /// Returns the live dots that the content creates.
    pub(crate) fn run(self) -> Option<DotRun> {
        let (start, len, _) = self.dots()?;
        Some(DotRun { start: start?, len })
    }

    /// Returns the content of a payload that consists of a single run or value.
    fn of(items: &'a BodyPayload) -> Option<Self> {
        Some(match items {
            BodyPayload::Text(text) if text.is_plain() => {
                let (link, chars) = lone(text.runs.lone())?;
                Self::Text(link, chars.as_str())
            }
            BodyPayload::List(runs) => {
                let (link, cells) = lone(runs.lone())?;
                cells.are_values().then(|| Self::List(link, cells.all()))?
            }
            BodyPayload::Map { values, children } => match (&values[..], &children[..]) {
                ([item], []) => Self::Value(&item.key, &item.sibling),
                _ => return None,
            },
            BodyPayload::Set(items) => match &items[..] {
                [item] => Self::Element(&item.key, &item.sibling),
                _ => return None,
            },
            BodyPayload::Counter(tallies) => match &tallies[..] {
                [tally] if tally.revives.is_none() => Self::Tally(tally),
                _ => return None,
            },
            BodyPayload::Text(_) | BodyPayload::Tree(_) => return None,
        })
    }

    /// Returns the content's first dot, number of dots and time in minutes. A deletion without content takes one dot.
    fn dots(self) -> Option<(Option<Dot>, u64, Option<Minute>)> {
        fn of_stamp<V>(sibling: &Sibling<V>) -> Option<(Option<Dot>, u64, Option<Minute>)> {
            // `Minute` saturates at `u32::MAX`. A timestamp that late cannot be encoded as an offset from its minute.
            let minute = Minute::from(sibling.stamp);
            let fits = minute.get() < u32::MAX;
            fits.then_some((Some(sibling.dot), 1, Some(minute)))
        }
        match self {
            Self::Nothing => Some((None, 1, None)),
            Self::Text(link, _) | Self::List(link, _) => {
                Some((Some(link.dots.start), link.dots.len, Some(link.minute)))
            }
            Self::Value(_, sibling) => of_stamp(sibling),
            Self::Element(_, sibling) => of_stamp(sibling),
            Self::Tally(tally) => Some((Some(tally.dot), 1, Some(tally.minute))),
        }
    }

    /// Returns the timestamp of a map value or set element.
    fn stamp(self) -> Option<Timestamp> {
        match self {
            Self::Value(_, sibling) => Some(sibling.stamp),
            Self::Element(_, sibling) => Some(sibling.stamp),
            _ => None,
        }
    }

    /// Returns the Fugue parent if it must be written explicitly.
    fn parent(self) -> Option<Dot> {
        let (Self::Text(link, _) | Self::List(link, _)) = self else {
            return None;
        };
        let place = place(&link);
        link.parent.filter(|_| place == LEFT || place == RIGHT)
    }
}

fn place(link: &RunLink) -> u8 {
    runs::place(link.dots.start, link.parent, link.side)
}

/// Returns the only run, if it consists of one live piece.
fn lone<C: Content>(runs: &[RunItem<C>]) -> Option<(RunLink, &C)> {
    let [run] = runs else { return None };
    Some((run.link(), run.lone()?))
}
