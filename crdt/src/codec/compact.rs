//! The compact encoding of a delta that holds a single operation by one replica.
//!
//! The operation writes one run or value, removes some runs, or both. It may also create the
//! containers on its path.

pub(super) mod header;
pub(super) mod keystroke;
pub(super) mod read;

use smallvec::SmallVec;

use super::compression::PLAIN_MAX;
use super::payload::kind_code;
use super::removals::DOT_RUN_BYTES;
use super::runs::{LEFT, RIGHT};
use super::{runs, value};
use crate::bytes::Writer;
use crate::causal::Sibling;
use crate::container::{BodyPayload, Cell, CellRef, CellsView, TableEntry};
use crate::limits;
use crate::model::VersionVector;
use crate::model::{Dot, DotRun, Key, Minute, PathSegment, ReplicaId, Timestamp, Value};
use crate::replica::Delta;
use crate::sequence::{Content, RunItem, RunLink};
use crate::types::{MapItem, Tally};
use crate::util::plain;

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

/// A single operation that fits the compact encoding. The encoder always uses that encoding for such an operation.
pub(crate) struct CompactOp<'a> {
    context: OpContext,
    minute: Minute,
    removed: Option<DotRun>,
    /// The second and later runs that the operation removes.
    more: &'a [DotRun],
    op_content: OpContent<'a>,
    made: CreatedContainers,
}

/// The author and causal dependencies of an operation.
struct OpContext {
    own: ReplicaId,
    /// The author's previous sequence number.
    seen: u64,
    others: SmallVec<[Dependency; 1]>,
}

/// A causal dependency: another replica's ID, and the last sequence number that the author saw from it (0 if none).
type Dependency = (ReplicaId, u64);

impl<'a> CompactOp<'a> {
    /// Creates the operation with dots `first..=last`, or returns `None` if it has no compact
    /// encoding.
    pub(crate) fn new(
        first: Dot,
        last: u64,
        removal: Option<(Minute, &'a [DotRun])>,
        (op_content, made): (OpContent<'a>, CreatedContainers),
    ) -> Option<Self> {
        // The operation's dots must be consecutive.
        let (start, len, minute) = op_content.dots()?;
        let after = match op_content {
            OpContent::Text(..) | OpContent::List(..) => len + u64::from(removal.is_some()),
            _ => len,
        };
        if let Some(stamp) = made.stamp() {
            let with = op_content.stamp().is_none_or(|other| other == stamp);
            if !with || minute != Some(Minute::from(stamp)) || removal.is_some() {
                return None;
            }
        }
        let minute = minute.or(removal.map(|(minute, _)| minute))?;
        let seen = first.seq - 1;
        let is_compact = start.is_none_or(|start| start == first)
            && seen + after + made.len() == last
            && removal.is_none_or(|(of_removal, _)| of_removal == minute)
            && (EPOCH..EPOCH + MINUTES).contains(&minute.get());
        let (removed, more) = match removal {
            None => (None, &[][..]),
            Some((_, runs)) => {
                let (&first, more) = runs.split_first()?;
                (Some(first), more)
            }
        };
        is_compact.then_some(Self {
            context: OpContext {
                own: first.replica,
                seen,
                others: SmallVec::new(),
            },
            minute,
            removed,
            more,
            op_content,
            made,
        })
    }

    /// Returns the single operation of a delta, if it has a compact encoding.
    pub(super) fn of(delta: &'a Delta) -> Option<Self> {
        let mut to = delta.to.iter();
        let (own, last) = to.next()?;
        if to.next().is_some() || !delta.complete || !delta.items.is_only_content() {
            return None;
        }
        let removal = match delta.removals.len() {
            0 => None,
            1 => Some(delta.removals.get(&Dot::new(own, last))?),
            _ => return None,
        };
        let removal = removal.map(|removal| (removal.minute, &removal.runs[..]));
        let table = &delta.items.table;
        let is_path = (0..).zip(table).all(|(above, place)| place.parent == above);
        let first = Dot::new(own, delta.from.get(own) + 1);
        let op_content = match &delta.items.bodies[..] {
            [] if table.is_empty() => (OpContent::Nothing, CreatedContainers::default()),
            [marks @ .., (number, items)] if is_path && *number as usize == table.len() => {
                let op_content = OpContent::of(items)?;
                let (_, len, _) = op_content.dots()?;
                (
                    op_content,
                    CreatedContainers::of(marks, table, first.plus(len))?,
                )
            }
            _ => return None,
        };
        let mut step = Self::new(first, last, removal, op_content)?;
        // Without a path, the content would belong to the document root, which cannot hold it.
        if table.is_empty() && !delta.items.bodies.is_empty() && !step.has_implicit_path() {
            return None;
        }
        if !step.named(table).all(|dot| step.context.knows(dot)) {
            return None;
        }
        step.context.others = step.others(&delta.from, table);
        Some(step)
    }

    /// Iterates over the dots that the operation references outside its path: the last dot of each removed run, and the
    /// Fugue parent if it is encoded explicitly.
    fn dependencies(&self) -> impl Iterator<Item = Dot> + '_ {
        let removed = self.removed.iter().chain(self.more);
        let removed = removed.map(|run| run.start.plus(run.len - 1));
        plain(removed.chain(self.op_content.parent()))
    }

    fn named<'p>(&'p self, path: &'p [TableEntry]) -> impl Iterator<Item = Dot> + 'p {
        let elements = path.iter().filter_map(|place| match &place.segment.key {
            Key::Element(dot) => Some(*dot),
            Key::Name(_) => None,
        });
        plain(self.dependencies().chain(elements))
    }

    /// Whether the operation creates containers or removes several runs. Older stored data may hold such an operation in the
    /// full (non-compact) encoding, so the decoder accepts both forms.
    pub(super) fn is_new(&self) -> bool {
        self.made.len() > 0 || !self.more.is_empty()
    }

    /// Whether `dot` is an earlier dot of the operation's author, and so needs no entry in the dependency list.
    pub(crate) fn can_name(&self, dot: Dot) -> bool {
        dot.replica == self.context.own && self.context.knows(dot)
    }

    /// Fills the dependency list with every other replica that the operation references or that occurs in `from`. Returns
    /// whether all references can be encoded. The container path must not pass through an element that another replica
    /// created.
    pub(crate) fn add_dependencies(&mut self, from: &VersionVector) -> bool {
        let own = self.context.own;
        if !from.is_empty() || self.dependencies().any(|dot| dot.replica != own) {
            self.context.others = self.others(from, &[]);
        }
        self.dependencies().all(|dot| self.context.knows(dot))
    }

    fn others(&self, from: &VersionVector, path: &[TableEntry]) -> SmallVec<[Dependency; 1]> {
        let named = self.named(path).map(|dot| dot.replica);
        let named = named.map(|replica| (replica, from.get(replica)));
        let mut others: SmallVec<[Dependency; 1]> = SmallVec::new();
        for (replica, seen) in from.iter().chain(named) {
            let place = others.binary_search_by_key(&replica, |&(other, _)| other);
            if let Some(place) = place.err().filter(|_| replica != self.context.own) {
                others.insert(place, (replica, seen));
            }
        }
        others
    }

    /// Whether a delta of `len` bytes is too small to be compressed.
    pub(crate) fn fits(len: usize) -> bool {
        len <= PLAIN_MAX
    }
}

impl<'a> OpContent<'a> {
    /// Wraps list elements, or returns `None` unless all are plain values.
    pub(crate) fn list(link: RunLink, cells: CellsView<'a>) -> Option<Self> {
        cells.are_values().then_some(Self::List(link, cells))
    }

    /// Returns the Fugue parent.
    pub(crate) fn origin(self) -> Option<Dot> {
        match self {
            Self::Text(link, _) | Self::List(link, _) => link.parent,
            _ => None,
        }
    }

    /// Whether the Fugue parent identifies the container, so that the path is omitted.
    fn has_implicit_path(self, made: CreatedContainers) -> bool {
        self.origin().is_some() && made.len() == 0
    }

    /// Returns the live dots that the content creates.
    pub(crate) fn run(self) -> Option<DotRun> {
        let (start, len, _) = self.dots()?;
        Some(DotRun { start: start?, len })
    }

    /// Returns the content of a payload that consists of a single run or value.
    pub(crate) fn of(items: &'a BodyPayload) -> Option<Self> {
        Some(match items {
            BodyPayload::Text(text) if text.is_plain() => {
                let (link, chars) = lone(text.runs.lone())?;
                Self::Text(link, chars.as_str())
            }
            BodyPayload::List(runs) => {
                let (link, cells) = lone(runs.lone())?;
                Self::list(link, cells.all())?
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

    fn code(self) -> u8 {
        match self {
            Self::Nothing => NOTHING,
            Self::Value(..) => VALUE,
            Self::Element(..) => ELEMENT,
            Self::Tally(_) => TALLY,
            Self::List(link, _) => LIST | place(&link),
            Self::Text(link, text) if is_one(text) => CHARACTER | place(&link),
            Self::Text(link, _) => TEXT | place(&link),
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

fn is_one(text: &str) -> bool {
    let mut chars = text.chars();
    chars.next().is_some() && chars.next().is_none()
}

/// The marker byte that precedes the count when several list values follow. No value's encoding starts with this byte.
const MANY: u8 = 0x10;

/// The minimum encoded size of a dependency: a replica ID and a sequence number.
const OTHER_BYTES: usize = 9;

impl OpContext {
    /// Whether the operation may reference `dot`: it belongs to another replica, or to an earlier operation of the author.
    fn knows(&self, dot: Dot) -> bool {
        dot.replica != self.own || dot.seq <= self.seen
    }

    /// Returns the encoded form of a dot: a replica index and a sequence number. For the author's own dots, the number
    /// is the distance back from the author's previous dot.
    fn short(&self, dot: Dot) -> (u64, u64) {
        if dot.replica == self.own {
            return (0, self.seen - dot.seq);
        }
        let others = &self.others;
        let number = others.binary_search_by_key(&dot.replica, |&(other, _)| other);
        let number = number.expect("every referenced replica is a dependency");
        (number as u64 + 1, dot.seq)
    }

    fn write_replica(&self, out: &mut Writer, number: u64) {
        if !self.others.is_empty() {
            out.varint(number);
        }
    }

    fn write_dot(&self, out: &mut Writer, dot: Dot) {
        let (number, seq) = self.short(dot);
        self.write_replica(out, number);
        out.varint(seq);
    }

    fn write_removed(&self, out: &mut Writer, run: DotRun) {
        let (replica, seq) = self.short(run.start);
        self.write_replica(out, replica);
        out.varint(seq << 1 | u64::from(run.len > 1));
        if run.len > 1 {
            out.varint(run.len - 2);
        }
    }
}

/// The number of milliseconds in a minute.
const MINUTE: u16 = 60_000;

impl CompactOp<'_> {
    /// Encodes the operation with the path from `delta`.
    pub(crate) fn write(&self, delta: &Delta, out: &mut Writer) {
        let table = &delta.items.table;
        self.write_head(out);
        if table.is_empty() && self.has_implicit_path() {
            Self::write_implicit_path(out);
        }
        for (at, place) in table.iter().enumerate() {
            self.write_place(
                (&place.segment, place.generation),
                at,
                at + 1 == table.len(),
                out,
            );
        }
        self.write_op_content(out);
    }

    /// Writes everything that precedes the path.
    pub(crate) fn write_head(&self, out: &mut Writer) {
        let Self {
            context,
            op_content,
            ..
        } = self;
        let flag = |flag: u8, is_set: bool| if is_set { flag } else { 0 };
        let (names_others, first) = (!context.others.is_empty(), flag(FIRST, context.seen == 0));
        out.byte(match self.more {
            [] => {
                let removed = flag(REMOVED, self.removed.is_some());
                COMPACT | flag(OTHERS, names_others) | removed | first | op_content.code()
            }
            _ => SEVERAL | flag(OTHERS >> 1, names_others) | first | op_content.code(),
        });
        out.u64_le(context.own.get());
        if context.seen > 0 {
            out.varint(context.seen);
        }
        if !context.others.is_empty() {
            out.count(context.others.len(), OTHER_BYTES);
            for &(other, seen) in &*context.others {
                out.u64_le(other.get());
                out.varint(seen);
            }
        }
        out.raw(&(self.minute.get() - EPOCH).to_le_bytes()[..3]);
        if let Some(run) = self.removed {
            context.write_removed(out, run);
        }
        if !self.more.is_empty() {
            out.count(self.more.len(), DOT_RUN_BYTES);
            for run in self.more {
                context.write_dot(out, run.start);
                out.varint(run.len);
            }
        }
    }

    /// Whether the Fugue parent identifies the container, so that the path is omitted.
    pub(crate) fn has_implicit_path(&self) -> bool {
        self.op_content.has_implicit_path(self.made)
    }

    /// Writes the code that replaces an omitted path.
    pub(crate) fn write_implicit_path(out: &mut Writer) {
        out.varint(IMPLICIT_PATH);
    }

    /// Writes the path segment with index `at`.
    pub(crate) fn write_place(
        &self,
        (step, generation): (&PathSegment, u32),
        at: usize,
        is_last: bool,
        out: &mut Writer,
    ) {
        let more = u64::from(!is_last);
        if generation > 0 {
            out.varint(GENERATIONS + u64::from(generation));
        }
        match &step.key {
            Key::Name(name) => {
                let made = u64::from(self.made.has(at)) << 1;
                out.varint((name.len() as u64) << 2 | made | more);
                out.raw(name.as_bytes());
            }
            Key::Element(dot) => {
                out.varint(2 | more);
                self.context.write_dot(out, *dot);
            }
        }
        if !is_last {
            out.byte(kind_code(step.kind));
        }
    }

    /// Writes the content, which follows the path.
    pub(crate) fn write_op_content(&self, out: &mut Writer) {
        if let (Some(stamp), None) = (self.made.stamp(), self.op_content.stamp()) {
            write_stamp(out, stamp);
        }
        if let Some(dot) = self.op_content.parent() {
            self.context.write_dot(out, dot);
        }
        match self.op_content {
            OpContent::Nothing => {}
            OpContent::Text(_, text) if is_one(text) => out.raw(text.as_bytes()),
            OpContent::Text(_, text) => out.str(text),
            OpContent::List(_, cells) => {
                if cells.len() > 1 {
                    out.byte(MANY);
                    out.count(cells.len(), value::VALUE_BYTES);
                }
                for cell in cells.iter() {
                    match cell {
                        CellRef::Int(int) => value::write(out, &Value::Int(int)),
                        CellRef::Any(Cell::Value(value)) => value::write(out, value),
                        CellRef::Any(_) => {
                            unreachable!("a compact list insertion holds only plain values")
                        }
                    }
                }
            }
            OpContent::Value(key, sibling) => {
                write_stamp(out, sibling.stamp);
                out.str(key);
                value::write(out, &sibling.value);
            }
            OpContent::Element(element, sibling) => {
                write_stamp(out, sibling.stamp);
                value::write(out, element);
            }
            OpContent::Tally(tally) => {
                out.varint(tally.up);
                out.varint(tally.down);
            }
        }
    }
}

/// Writes a timestamp as milliseconds since the start of its minute. A nonzero HLC counter is rare, so it is written
/// only when needed: first the escape value [`MINUTE`], then the counter, then the milliseconds.
fn write_stamp(out: &mut Writer, stamp: Timestamp) {
    let within = (stamp.millis() % u64::from(MINUTE)) as u16;
    if stamp.counter() > 0 {
        out.raw(&MINUTE.to_le_bytes());
        out.varint(u64::from(stamp.counter()));
    }
    out.raw(&within.to_le_bytes());
}

/// The containers that an operation creates along its path. Each is linked into its parent map by an entry with its own
/// dot. These dots follow the content's dots, innermost container first, and share one timestamp.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct CreatedContainers {
    /// One bit per path segment, with the root container in the lowest bit.
    places: u64,
    stamp: Timestamp,
}

const _: () = assert!(limits::DEPTH_MAX <= u64::BITS as usize);

impl CreatedContainers {
    /// Creates the set of new containers. `places` has one bit per path segment, set if the operation creates that container.
    pub(super) fn new(places: u64, stamp: Timestamp) -> Self {
        Self { places, stamp }
    }

    /// Returns the number of created containers.
    pub(crate) fn len(self) -> u64 {
        u64::from(self.places.count_ones())
    }

    /// Whether the operation creates the container at path index `at`.
    pub(crate) fn has(self, at: usize) -> bool {
        at < limits::DEPTH_MAX && self.places >> at & 1 != 0
    }

    /// Returns the timestamp at which the containers are created, or `None` if there are none.
    pub(crate) fn stamp(self) -> Option<Timestamp> {
        (self.places != 0).then_some(self.stamp)
    }

    /// Records that the container at path index `at` is created. Returns `None` if its timestamp differs from that of
    /// the containers already added, or if it cannot be encoded.
    pub(crate) fn add(&mut self, at: usize, key: &Key, stamp: Timestamp) -> Option<()> {
        let Key::Name(name) = key else { return None };
        let fits = at < limits::DEPTH_MAX && !name.is_empty() && !self.has(at);
        let fits = fits && self.stamp().is_none_or(|other| other == stamp);
        fits.then(|| {
            self.places |= 1 << at;
            self.stamp = stamp;
        })
    }

    /// Derives the created containers from the payloads of the maps on `path`. `first` is the dot of the map entry that
    /// links the innermost created container. Returns `None` if the payloads hold anything except such link entries.
    pub(crate) fn of(
        items: &[(u32, BodyPayload)],
        path: &[TableEntry],
        first: Dot,
    ) -> Option<Self> {
        let mut made = Self::default();
        for (number, items) in items.iter().rev() {
            let at = *number as usize;
            let place = path.get(at)?;
            let step = &place.segment;
            let BodyPayload::Map { values, children } = items else {
                return None;
            };
            let ([], [MapItem { key, sibling }]) = (&values[..], &children[..]) else {
                return None;
            };
            let (name, slot) = key;
            let fits = *slot == place.slot()
                && step.key.is_name(name)
                && sibling.dot == first.plus(made.len());
            if !fits {
                return None;
            }
            made.add(at, &step.key, sibling.stamp)?;
        }
        Some(made)
    }

    /// Returns the payloads that link each created container into its parent map. `after` is the operation's last dot.
    pub(super) fn items(
        self,
        path: &[TableEntry],
        after: Dot,
    ) -> impl Iterator<Item = (u32, BodyPayload)> + '_ {
        let made = plain(path.iter().enumerate().filter(move |&(at, _)| self.has(at)));
        // The map entry that links the outermost created container has the operation's last dot.
        made.enumerate().map(move |(outer, (at, place))| {
            let Key::Name(name) = &place.segment.key else {
                unreachable!("created containers always have a name as key")
            };
            let sibling = Sibling {
                dot: Dot::new(after.replica, after.seq - outer as u64),
                stamp: self.stamp,
                value: (),
            };
            let key = ((**name).into(), place.slot());
            let items = BodyPayload::Map {
                values: Vec::new(),
                children: vec![MapItem { key, sibling }],
            };
            (at as u32, items)
        })
    }
}
