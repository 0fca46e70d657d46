//! Local insertions.

use super::btree::{FANOUT, SpanPos};
use super::content::{Content, Extent, Unit};
use super::id_index::LazyIdIndex;
use super::run::{ChildSlot, PieceItem, Run, RunItem, RunLink};
use super::span::{Span, Visibility};
use super::{SPAN_MAX, Sequence};
use crate::causal::Change;
use crate::model::{Dot, DotRun, LocalId, Minute, Side};

/// Content to insert: owned, or borrowed and fully visible with a known length.
pub(crate) enum NewContent<'a, C: Content + 'a> {
    Own(C),
    Seen(C::View<'a>, Extent),
}

impl<C: Content> NewContent<'_, C> {
    #[inline]
    fn extent(&self) -> Extent {
        match self {
            Self::Own(content) => content.extent(),
            Self::Seen(_, extent) => *extent,
        }
    }

    fn is_shown(&self) -> bool {
        match self {
            Self::Own(content) => {
                let len = content.extent().chars;
                content.fate(0..len) == (len, true)
            }
            Self::Seen(..) => true,
        }
    }

    /// Inserts this content into `all` before element `at`.
    #[inline]
    fn put(self, all: &mut C, at: usize) {
        match self {
            Self::Own(content) => all.insert(at, content),
            Self::Seen(view, extent) => all.insert_sized(at, view, extent),
        }
    }

    fn into_own(self) -> C {
        match self {
            Self::Own(content) => content,
            Self::Seen(view, _) => C::owned(view),
        }
    }
}

/// The parent-to-children index is dropped once it has gone unused for this many insertions per B-tree leaf. By then,
/// maintaining it has cost as much as rebuilding it would.
const CHILD_INDEX_IDLE_MAX: usize = 8;

impl<C: Content> Sequence<C> {
    /// Inserts content before the element at `offset`, which must be in bounds. Returns the first
    /// new dot. O(log n).
    pub(crate) fn insert_at(&mut self, offset: usize, content: C, change: &mut Change) -> Dot {
        self.insert_new(offset, NewContent::Own(content), change)
    }

    /// Like [`Self::insert_at`], for owned or borrowed content.
    pub(crate) fn insert_new(
        &mut self,
        offset: usize,
        new: NewContent<'_, C>,
        change: &mut Change,
    ) -> Dot {
        let start = change.dots(new.extent().chars as u64);
        let minute = change.stamp().into();
        self.shift = offset.wrapping_sub(start.seq as usize);
        let (place, left) = if let Some(before) = offset.checked_sub(1) {
            let found = self.index.seek(Unit::Chars, before);
            let (at, shown) = found.expect("the caller has bounded the offset");
            let (within, span) = ((before - shown.chars) as u64, self.index.span(at));
            if within + 1 == span.len() && self.extends_run(span, start, minute) {
                self.extend_run(at, start, minute, new);
                return start;
            }
            ((at, within + 1), Some(span.start().plus(within)))
        } else {
            ((self.index.first(), 0), None)
        };
        let len = new.extent().chars as u64;
        let (agent, seq) = (self.runs.agents.add(start.replica), start.seq);
        let id = LocalId { agent, seq };
        self.age_last_insert(left, id);
        let (parent, side, place) = self.gap(place, left, offset, id, change);
        let place = match place {
            Some(place) => {
                self.idle();
                self.age_child_index();
                self.runs
                    .insert(agent, Run::new(seq, len, parent, side, minute));
                place
            }
            None => self.attach(&RunLink {
                dots: DotRun { start, len },
                parent: parent.map(|parent| self.dot_of(parent)),
                side,
                minute,
            }),
        };
        self.put_run(place, start, minute, new);
        start
    }

    /// Counts an insertion that did not use the ID index. Drops the index once its upkeep has cost as much as a rebuild.
    fn idle(&mut self) {
        self.idle += 1;
        if self.idle > FANOUT * self.index.leaf_count() {
            self.id_index = LazyIdIndex::default();
            self.idle = 0;
        }
    }

    /// Counts an insertion that did not use the parent-to-children index, and drops that index after too many.
    pub(super) fn age_child_index(&mut self) {
        self.unused_for += 1;
        if self.unused_for > CHILD_INDEX_IDLE_MAX * self.index.leaf_count() {
            self.runs.drop_child_index();
            self.unused_for = 0;
        }
    }

    /// Inserts the elements of a new run at offset `within` of the span at `place`, and sets an
    /// insertion cursor after them.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(super) fn put_run(
        &mut self,
        (place, within): (SpanPos, u64),
        start: Dot,
        minute: Minute,
        new: NewContent<'_, C>,
    ) {
        let (extent, agent) = (new.extent(), self.runs.agents.add(start.replica));
        let len = extent.chars as u64;
        if len > SPAN_MAX || !new.is_shown() {
            let place = self.cut_at(place, within);
            let place = self.put_content(place, start, new.into_own(), &mut |_, _| ());
            return self.set_cursor(place, start.plus(len), minute);
        }
        let id = LocalId {
            agent,
            seq: start.seq,
        };
        let span = Span::new(id, len, Visibility::Shown);
        let put = |all: &mut C, at| new.put(all, at);
        let put = self.index.insert_in(place, within, span, extent, put);
        let place = self.settle(put);
        self.assign(id, len, place.leaf);
        self.index.set_cursor(place, start.plus(len), minute);
    }

    /// The fast path for typing: appends at a cached insertion cursor if `offset` and the next dot match it. Returns
    /// the first new dot and its offset. O(height).
    #[inline(always)]
    pub(crate) fn type_next(
        &mut self,
        unit: Unit,
        offset: usize,
        new: C::View<'_>,
        measure: impl FnOnce() -> Extent,
        change: &mut Change,
    ) -> Option<(Dot, Extent)> {
        let start = Dot::new(change.replica(), change.last() + 1);
        let before = self.index.cursor_before(start, change.stamp().into())?;
        if before.get(unit) != offset {
            return None;
        }
        let extent = measure();
        self.append_at_cursor(new, extent)?;
        Some((change.dots(extent.chars as u64), before))
    }

    /// Extends the run at the current insertion cursor if there is room. O(height).
    #[inline(always)]
    pub(super) fn append_at_cursor(&mut self, new: C::View<'_>, extent: Extent) -> Option<()> {
        let blank = self.index.write(extent)?;
        blank.content.insert_sized(blank.at, new, extent);
        let (start, leaf) = (blank.start, blank.leaf);
        let len = extent.chars as u64;
        self.runs.lengthen_last(start.agent, len);
        self.assign(start, len, leaf);
        Some(())
    }

    /// Sets an insertion cursor at the end of the span before `place`, if it is in the same leaf,
    /// live and visible.
    fn set_cursor(&mut self, place: SpanPos, next: Dot, minute: Minute) {
        if let Some(slot) = place.slot.checked_sub(1) {
            let place = SpanPos { slot, ..place };
            if self.index.span(place).visibility() == Visibility::Shown {
                self.index.set_cursor(place, next, minute);
            }
        }
    }

    /// Sets an insertion cursor after the element that `change` inserted last.
    pub(crate) fn set_cursor_after(&mut self, change: &Change) {
        let last = Dot::new(change.replica(), change.last());
        if let Some((place, _)) = self.id(last).and_then(|id| self.locate(id)) {
            self.set_cursor(place.next(), last.plus(1), change.stamp().into());
        }
    }

    /// Whether elements from `start` on, inserted directly after `span`, continue its run.
    pub(super) fn extends_run(&self, span: Span, start: Dot, minute: Minute) -> bool {
        let end = span.end();
        end.seq == start.seq
            && self.runs.agents.replica(end.agent) == start.replica
            && self
                .runs
                .last_of(end.agent)
                .is_some_and(|run| run.end() == start.seq && run.minute == minute)
            && !self.runs.has_right(Some(LocalId {
                seq: end.seq - 1,
                ..end
            }))
    }

    /// Appends to the run that ends with the span at `place`.
    pub(super) fn extend_run(
        &mut self,
        place: SpanPos,
        start: Dot,
        minute: Minute,
        new: NewContent<'_, C>,
    ) {
        let span = self.index.span(place);
        let extent = new.extent();
        let len = extent.chars as u64;
        self.runs.lengthen_last(span.agent(), len);
        if span.visibility() == Visibility::Shown && new.is_shown() {
            self.index.set_cursor(place, start, minute);
            if let Some(blank) = self.index.write(extent) {
                new.put(blank.content, blank.at);
                return self.assign(span.end(), len, place.leaf);
            }
        }
        let place = self.put_content(place.next(), start, new.into_own(), &mut |_, _| ());
        self.set_cursor(place, start.plus(len), minute);
    }

    /// Inserts content between `left` and `right` and returns the first new dot. Any elements between them must be
    /// tombstones that anchor no formatting mark. O(log n).
    pub(crate) fn insert_between(
        &mut self,
        left: Option<Dot>,
        right: Option<Dot>,
        content: C,
        change: &mut Change,
    ) -> Dot {
        let known = |dot| self.id(dot).expect("the neighbours are in the sequence");
        let (left, right) = (left.map(known), right.map(known));
        let start = change.dots(content.extent().chars as u64);
        let new = LocalId {
            agent: self.runs.agents.add(start.replica),
            seq: start.seq,
        };
        let (parent, side) = self.anchor(left, self.next_to(left), right, new);
        self.integrate_new(start, parent, side, change.stamp().into(), content);
        start
    }

    /// Inserts content directly before a known element or tombstone.
    pub(super) fn insert_before(&mut self, next: Dot, content: C, change: &mut Change) -> Dot {
        let next = self.id(next);
        let left = next.and_then(|next| self.previous_to(next));
        // Check whether `next` has no left children. That is certain if `left` has a right child, and testing this first
        // usually saves a child lookup.
        let is_bare =
            self.runs.has_right(left) || self.runs.first_child(ChildSlot::Left, next).is_none();
        let (parent, side) = if next.is_some() && is_bare {
            (next, Side::Left)
        } else {
            (left, Side::Right)
        };
        self.last_insert = None;
        let start = change.dots(content.extent().chars as u64);
        self.integrate_new(start, parent, side, change.stamp().into(), content);
        start
    }

    /// Returns the element or tombstone directly before `id`. O(log n).
    fn previous_to(&self, id: LocalId) -> Option<LocalId> {
        let (place, within) = self.locate(id)?;
        if within > 0 {
            return Some(LocalId {
                seq: id.seq - 1,
                ..id
            });
        }
        self.index.span_before(place).map(Span::last)
    }

    /// Chooses the Fugue parent for an insertion between `left` and `right`. A cache speeds up repeated prepending.
    pub(super) fn anchor(
        &mut self,
        left: Option<LocalId>,
        next: Option<LocalId>,
        right: Option<LocalId>,
        new: LocalId,
    ) -> (Option<LocalId>, Side) {
        self.age_last_insert(left, new);
        let known = self.last_insert.as_deref().zip(right);
        let found = match known {
            Some((&(_, first), last)) if self.is_run_from(first, last) => (right, Side::Left),
            _ => self.runs.anchor(left, next, right),
        };
        debug_assert_eq!(found, self.runs.anchor(left, next, right));
        self.last_insert.get_or_insert_with(|| (left, new).into());
        found
    }

    /// Clears the `last_insert` cache unless the new insertion has the same left neighbour and author as the cached one.
    fn age_last_insert(&mut self, left: Option<LocalId>, new: LocalId) {
        let is_same =
            |put: &mut Box<(Option<LocalId>, LocalId)>| put.0 == left && put.1.agent == new.agent;
        self.last_insert = self.last_insert.take_if(is_same);
    }

    /// Whether `element` starts a run, and is `first` or a later element of the same replica.
    fn is_run_from(&self, first: LocalId, element: LocalId) -> bool {
        let is_later = element.agent == first.agent && element.seq >= first.seq;
        is_later && self.runs.run(element).seq == element.seq
    }

    /// Returns the element or tombstone directly after `left`, or the first one for `None`.
    /// O(log n).
    pub(super) fn next_to(&self, left: Option<LocalId>) -> Option<LocalId> {
        let Some(left) = left else {
            return self.index.span_from(self.index.first()).map(Span::start);
        };
        let (place, within) = self.locate(left)?;
        if within + 1 < self.index.span(place).len() {
            return Some(left.plus(1));
        }
        self.index.span_from(place.next()).map(Span::start)
    }

    fn integrate_new(
        &mut self,
        start: Dot,
        parent: Option<LocalId>,
        side: Side,
        minute: Minute,
        content: C,
    ) {
        let run = RunItem {
            start,
            parent: parent.map(|parent| self.dot_of(parent)),
            side,
            minute,
            pieces: PieceItem {
                len: content.extent().chars as u64,
                content: Some(content),
            }
            .into(),
        };
        self.integrate(run, &mut |_, _| ());
    }
}

#[cfg(test)]
mod tests {

    use crate::primitives::{Replicated, Text};
    use crate::testing::test;
    use crate::{Dot, ReplicaId, Unit};

    /// "c" is inserted directly before "d", so it must become a left child of "d". As a right child of "a", it would be
    /// separated from "d" when the concurrent "b" is merged.
    #[test]
    fn text_inserted_before_an_element_stays_adjacent_after_merge() {
        let typed = [(1, "a"), (2, "b"), (3, "d")].map(|(id, letter)| {
            let mut copy = Replicated::<Text>::new(ReplicaId::new(id));
            copy.edit(0, |text, change| {
                text.insert(Unit::Chars, 0, letter, change)
            })
            .1
        });
        let mut copy = Replicated::<Text>::new(ReplicaId::new(4));
        copy.merge(&typed[0]).unwrap();
        copy.merge(&typed[2]).unwrap();
        let last = Dot::new(ReplicaId::new(3), 1);
        copy.edit(0, |text, change| {
            text.insert_before(last, "c".into(), change)
        });
        copy.merge(&typed[1]).unwrap();
        assert_eq!(copy.store().to_string(), "abcd");
    }
}
