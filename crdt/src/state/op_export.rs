//! Lists a replica's consecutive changes as operations, from what they have left in the state.
//!
//! Content that a later change has removed is not in the state, so a list can never carry it.

use smallvec::SmallVec;

use super::{ContainerId, DocState, ROOT};
use crate::causal::RemovalLog;
use crate::codec::{OPS_MAX, OpContent, OpList, Place, Written};
use crate::container::{Body, Cell, CellRef};
use crate::model::{DotRun, Minute, Timestamp};

/// A removed run, with the sequence number and the minute of the change that removed it.
type Removed = (u64, Minute, DotRun);

/// The containers on the path of the previous operation, outermost first, each with the number of its place.
type Way = SmallVec<(ContainerId, u32), 4>;

impl DocState {
    /// Fills an empty list with the changes `dots`. Returns `None` if they need the general encoding.
    pub(crate) fn list_ops<'a>(
        &'a self,
        dots: DotRun,
        log: &RemovalLog,
        list: &mut OpList<'a>,
    ) -> Option<()> {
        let has_marker = (self.containers.deletions.markers.from(dots.start).next()).is_some();
        let has_erasure = self.has_erasures() && !self.erased_after(dots.start).is_empty();
        if dots.len > 2 * OPS_MAX as u64 || has_marker || has_erasure {
            return None;
        }
        let mut all: SmallVec<Removed, 2> = SmallVec::new();
        match log.only_of(dots.start).filter(|_| dots.len == 1) {
            Some((minute, run)) => all.push((dots.start.seq, minute, run)),
            None => log.each_of(dots, &mut |by, minute, run| {
                all.push((by.seq, minute, run));
                true
            }),
        }
        let (mut removals, mut way) = (&all[..], Way::new());
        let mut rest = IndexedDots::new(self, dots);
        while rest.dots.len > 0 {
            let (id, written) = match rest.peek() {
                Some((part, id)) => (id, written_at(&self.get(id).body, part)?),
                None => (ROOT, Written::Borrowed(OpContent::Nothing)),
            };
            let content = written.content();
            rest.skip(content.run().map_or(1, |it| it.len));
            let is_next = |it: &Removed| it.0 == rest.dots.start.seq;
            let is_replaced = content.is_run() && removals.first().is_some_and(is_next);
            let is_replaced = is_replaced && rest.peek().is_none();
            rest.skip(is_replaced.into());
            let mut removal = None;
            while let [(by, minute, run), more @ ..] = removals {
                if by + 1 != rest.dots.start.seq || content.is_run() && !is_replaced {
                    break;
                }
                list.push_removed(*run)?;
                (removal, removals) = (Some(*minute), more);
            }
            let (created, stamp) = self.created_with(id, &mut rest)?;
            let is_only = list.ops.is_empty() && rest.dots.len == 0;
            let is_implicit = is_only && created == 0 && content.origin().is_some();
            let container = match (content, is_implicit) {
                (OpContent::Nothing, _) | (_, true) => 0,
                _ => self
                    .list_path(id, created, &mut way, list)
                    .filter(|&it| it > 0)?,
            };
            if is_only && !is_plain(content) {
                return None;
            }
            list.push((written, container), removal, stamp)?;
        }
        removals.is_empty().then_some(())
    }

    /// Consumes the next dots if they link `id` and its ancestors into their parent maps, innermost first. Returns a bit for each linked
    /// container, with `id` in the lowest, and the time.
    #[inline]
    fn created_with(
        &self,
        mut id: ContainerId,
        rest: &mut IndexedDots<'_>,
    ) -> Option<(u64, Option<Timestamp>)> {
        let (mut created, mut bit, mut stamp) = (0, 1u64, None);
        while let Some((part, home)) = rest.peek().filter(|_| id != ROOT) {
            let container = self.get(id);
            let map = self
                .containers
                .map_body(home)
                .filter(|_| home == container.parent);
            if let Some(((name, slot), link)) = map.and_then(|it| it.children.written(part.start)) {
                let is_own =
                    *slot == container.slot() && container.segment.as_ref()?.key.is_name(name);
                if !is_own || *stamp.get_or_insert(link.stamp) != link.stamp {
                    return None;
                }
                created |= bit;
                rest.skip(1);
            }
            (id, bit) = (container.parent, bit << 1);
        }
        Some((created, stamp))
    }

    /// Adds the places that the path to `id` does not share with `way`, and makes it the new way. Returns the number of its
    /// last place. The container depth limit bounds the recursion.
    fn list_path<'a>(
        &'a self,
        id: ContainerId,
        created: u64,
        way: &mut Way,
        list: &mut OpList<'a>,
    ) -> Option<u32> {
        let shared = way.iter().position(|it| it.0 == id);
        if id == ROOT || shared.is_some() {
            way.truncate(shared.map_or(0, |at| at + 1));
            return (created == 0).then(|| way.last().map_or(0, |it| it.1));
        }
        let container = self.get(id);
        let parent = self.list_path(container.parent, created >> 1, way, list)?;
        let number = list.push_place(Place {
            parent,
            key: container.segment.as_ref()?.key.borrowed(),
            slot: container.slot(),
            is_created: created & 1 == 1,
        })?;
        way.push((id, number));
        Some(number)
    }
}

/// Consecutive dots, with the containers that hold them.
struct IndexedDots<'a> {
    state: &'a DocState,
    dots: DotRun,
    /// The first indexed part of `dots`.
    next: Option<(DotRun, ContainerId)>,
}

impl<'a> IndexedDots<'a> {
    #[inline]
    fn new(state: &'a DocState, dots: DotRun) -> Self {
        let next = state.dot_index.first_of(dots);
        Self { state, dots, next }
    }

    /// Returns the container of the first dot, with the dots that follow there.
    #[inline]
    fn peek(&self) -> Option<(DotRun, ContainerId)> {
        self.next.filter(|it| it.0.start == self.dots.start)
    }

    #[inline]
    fn skip(&mut self, len: u64) {
        let start = self.dots.start.plus(len);
        (self.dots.start, self.dots.len) = (start, self.dots.len - len);
        match &mut self.next {
            _ if self.dots.len == 0 => self.next = None,
            Some((part, _)) if part.end() <= start.seq => {
                self.next = self.state.dot_index.first_of(self.dots);
            }
            Some((part, _)) if part.start < start => {
                (part.len, part.start) = (part.end() - start.seq, start);
            }
            _ => {}
        }
    }
}

/// Whether the content is anything but a container in a list, which a single operation cannot encode.
fn is_plain(content: OpContent<'_>) -> bool {
    !matches!(content, OpContent::List(_, cells) if !cells.are_values())
}

/// Returns the content that starts at the first of `dots`, if it is a live value or run.
#[inline]
fn written_at(body: &Body, dots: DotRun) -> Option<Written<'_>> {
    Some(Written::Borrowed(match body {
        Body::Text(text) => {
            let Some((link, typed)) = text.typed(dots) else {
                let (link, chars) = text.chars.live_run(dots)?;
                return Some(Written::Text(link, chars));
            };
            OpContent::Text(link, typed)
        }
        Body::List(list) => {
            let Some((link, cells)) = list.cells.typed(dots).filter(|it| it.1.are_values()) else {
                let values = list.cells.live_run(dots).filter(|it| it.1.are_values());
                let (link, cells) =
                    values.or_else(|| list.cells.live_run(DotRun { len: 1, ..dots }))?;
                let cell = cells.all().iter().next().and_then(CellRef::other);
                let is_new = matches!(cell, None | Some(Cell::Value(_) | Cell::Child(_)));
                return is_new.then_some(Written::List(link, cells));
            };
            OpContent::List(link, cells)
        }
        Body::Map(map) => {
            let (key, sibling) = map.values.written(dots.start)?;
            OpContent::Value(key, sibling)
        }
        Body::Set(set) => {
            let (element, sibling) = set.elements().written(dots.start)?;
            OpContent::Element(element, sibling)
        }
        Body::Counter(counter) => OpContent::Tally(
            counter
                .written(dots.start)
                .filter(|it| it.revives.is_none())?,
        ),
        Body::Tree(_) => return None,
    }))
}
