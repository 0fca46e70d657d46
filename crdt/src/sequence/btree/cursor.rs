//! Caches that make edits near the previous edit cheap.
//!
//! - [`Finger`] remembers the last lookup.
//! - [`InsertCursors`] remember the last two insertion points.
//! - [`PendingLength`] defers updating a leaf's ancestors until the finger moves to another leaf.

use super::{CONTENT_MAX, Leaf, SpanPos, SpanTree};
use crate::model::{Dot, DotRun, LocalId, Minute};
use crate::sequence::SPAN_MAX;
use crate::sequence::content::{Content, Extent, Unit, even};
use crate::sequence::span::Span;

/// A cache of the last lookup: its leaf, the visible length before that leaf, and the position within the leaf.
#[derive(Clone, Copy, Debug)]
pub(super) struct Finger {
    pub(super) leaf: u32,
    pub(super) before: Extent,
    pub(super) lead: LeafPrefix,
}

/// The part of a leaf that precedes one of its spans.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
pub(super) struct LeafPrefix {
    pub(super) slot: usize,
    /// The number of content elements, including hidden ones.
    pub(super) at: usize,
    pub(super) shown: Extent,
}

impl Finger {
    pub(super) fn at_start(leaf: u32, before: Extent) -> Self {
        Self {
            leaf,
            before,
            lead: LeafPrefix::default(),
        }
    }

    pub(super) fn place(self) -> SpanPos {
        SpanPos {
            leaf: self.leaf,
            slot: self.lead.slot,
        }
    }

    /// Returns the position of the cached span and the visible length before it.
    fn found(self) -> (SpanPos, Extent) {
        (self.place(), self.before + self.lead.shown)
    }
}

impl<C: Content> SpanTree<C> {
    /// Returns an element's span and its offset within the span, if that span is at or near the last lookup position.
    pub(in crate::sequence) fn finger(&self, id: LocalId) -> Option<(SpanPos, u64)> {
        let (leaf, slot) = (self.finger.leaf, self.finger.lead.slot);
        let spans = self.leaf(leaf);
        let at = |slot: usize| Some((SpanPos { leaf, slot }, spans.get(slot)?.find(id)?));
        at(slot)
            .or_else(|| at(slot + 1))
            .or_else(|| at(slot.checked_sub(1)?))
            .or_else(|| at(slot + 2))
    }

    /// Returns the lengths that precede the span at `place` in its leaf, counting from the last lookup position if possible.
    #[inline]
    pub(super) fn lead(&self, place: SpanPos) -> LeafPrefix {
        if self.finger.leaf == place.leaf && self.finger.lead.slot == place.slot {
            return self.finger.lead;
        }
        self.count_lead(place)
    }

    #[inline(never)]
    fn count_lead(&self, place: SpanPos) -> LeafPrefix {
        let (leaf, from) = (&self.leaves[place.leaf as usize], self.finger.lead);
        let is_near = self.finger.leaf == place.leaf;
        if is_near && from.slot == place.slot + 1 {
            return leaf.lead_before(from);
        }
        let is_continuation = is_near && from.slot < place.slot;
        leaf.lead(
            if is_continuation {
                from
            } else {
                LeafPrefix::default()
            },
            place.slot,
        )
    }

    /// Returns the visible length before `place`, and caches `place` as the last lookup position.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(in crate::sequence) fn seek_before(&mut self, place: SpanPos) -> Extent {
        if self.finger.place() != place {
            self.go_to(place);
        }
        self.finger.before + self.finger.lead.shown
    }

    #[inline(never)]
    fn go_to(&mut self, place: SpanPos) {
        if self.finger.leaf != place.leaf {
            self.catch_up();
        }
        self.finger = Finger {
            leaf: place.leaf,
            before: self.before_leaf(place.leaf),
            lead: self.count_lead(place),
        };
    }

    /// Returns the start of the leaf that contains `offset`, which must be outside the leaf of the last lookup.
    #[inline(never)]
    fn find_leaf(&self, unit: Unit, offset: usize) -> Option<Finger> {
        if offset >= self.extent.get(unit) {
            return None;
        }
        if let Some(finger) = self.find_adjacent_leaf(unit, offset) {
            return Some(finger);
        }
        let pending = self
            .pending()
            .filter(|_| offset >= self.finger.before.get(unit));
        let pending = pending.unwrap_or_default();
        if self.extent.chars == self.extent.utf16 {
            let event = pending.behind(Unit::Chars, offset);
            let (leaf, left) = self.descend(event, |left, child| left.checked_sub(child.chars));
            return Some(Finger::at_start(leaf, even(offset - left)));
        }
        let event = pending.behind(unit, offset);
        let (leaf, before) = self.descend(Extent::default(), |before, child| {
            Some(before + child).filter(|after| after.get(unit) <= event)
        });
        Some(Finger::at_start(leaf, pending.ahead(before)))
    }

    /// Returns the start of the leaf that contains `offset`, if it is adjacent to the leaf of the last lookup. O(1).
    #[inline]
    fn find_adjacent_leaf(&self, unit: Unit, offset: usize) -> Option<Finger> {
        let (leaf, before) = (&self.leaves[self.finger.leaf as usize], self.finger.before);
        let (id, before) = if offset < before.get(unit) {
            // Leaves have no backward link, so use the parent's child list. Only the current leaf's length can be stale there.
            let siblings = &self.nodes.get(leaf.parent as usize)?.children;
            let previous = siblings[leaf.rank.checked_sub(1)? as usize];
            (previous.id, before - previous.extent)
        } else {
            (leaf.next, before + leaf.extent)
        };
        let within = offset.checked_sub(before.get(unit))?;
        let len = self.leaves.get(id as usize)?.extent.get(unit);
        (within < len).then(|| Finger::at_start(id, before))
    }

    /// Descends from the root to a leaf. In each node, calls `pass` with the state and each child's length. `Some` skips the
    /// child and replaces the state, and `None` descends into the child.
    #[inline(always)]
    fn descend<S: Copy>(&self, mut state: S, pass: impl Fn(S, Extent) -> Option<S>) -> (u32, S) {
        let mut id = self.root;
        for _ in 0..self.height {
            for child in &self.nodes[id as usize].children {
                let Some(next) = pass(state, child.extent) else {
                    id = child.id;
                    break;
                };
                state = next;
            }
        }
        (id, state)
    }

    /// Returns the span that contains `offset` and the visible length before it. O(log n).
    pub(in crate::sequence) fn find(&self, unit: Unit, offset: usize) -> Option<(SpanPos, Extent)> {
        let finger = self.find_span(unit, offset)?;
        Some(finger.found())
    }

    /// Like [`Self::find`], but also caches the span as the last lookup position.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(in crate::sequence) fn seek(
        &mut self,
        unit: Unit,
        offset: usize,
    ) -> Option<(SpanPos, Extent)> {
        let finger = self.find_span(unit, offset)?;
        if finger.leaf != self.finger.leaf {
            self.catch_up();
        }
        self.finger = finger;
        Some(self.finger.found())
    }

    /// Finds the span that contains `offset`, scanning from the last lookup position if that is in the same leaf.
    #[inline(always)]
    fn find_span(&self, unit: Unit, offset: usize) -> Option<Finger> {
        let mut finger = self.finger;
        let within = offset.wrapping_sub(finger.before.get(unit));
        if within >= self.leaves[finger.leaf as usize].extent.get(unit) {
            finger = self.find_leaf(unit, offset)?;
        }
        let (leaf, within) = (
            &self.leaves[finger.leaf as usize],
            offset - finger.before.get(unit),
        );
        // If the offset is not in the leaf of the last lookup, scan its leaf from the nearer end.
        if finger.leaf != self.finger.leaf && within > leaf.extent.get(unit) / 2 {
            finger.lead = LeafPrefix {
                slot: leaf.spans.len(),
                at: leaf.content.extent().chars,
                shown: leaf.extent,
            };
        }
        if !leaf.is_even() {
            finger.lead = leaf.find_uneven(finger.lead, unit, within);
            return Some(finger);
        }
        let LeafPrefix {
            mut slot,
            mut at,
            shown,
        } = finger.lead;
        let mut shown = shown.chars;
        while within < shown {
            slot -= 1;
            shown -= leaf.spans[slot].shown_len();
            at -= leaf.spans[slot].content_len();
        }
        while within >= shown + leaf.spans[slot].shown_len() {
            shown += leaf.spans[slot].shown_len();
            at += leaf.spans[slot].content_len();
            slot += 1;
        }
        let shown = even(shown);
        finger.lead = LeafPrefix { slot, at, shown };
        Some(finger)
    }

    /// Invalidates the caches for a change to the span at `place`. Returns its leaf and content
    /// offset.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(super) fn leaf_to_change(&mut self, place: SpanPos) -> (&mut Leaf<C>, usize) {
        let at = self.lead(place).at;
        self.cursors = InsertCursors::default();
        self.step_back(place);
        (&mut self.leaves[place.leaf as usize], at)
    }

    /// Moves the cached lookup position back if it lies after `place` in the same leaf, because that span is about to change.
    #[inline]
    pub(super) fn step_back(&mut self, place: SpanPos) {
        if self.finger.leaf == place.leaf && self.finger.lead.slot > place.slot {
            self.finger.lead = self.count_lead(place);
        }
    }

    /// Caches the end of a replica's latest visible span as an insertion cursor, so that further typing needs no search.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(in crate::sequence) fn set_cursor(&mut self, place: SpanPos, next: Dot, minute: Minute) {
        if self
            .cursors
            .select_if(|cursor| cursor.place == place)
            .is_some()
        {
            return;
        }
        // The next deletion is usually near this insertion, so cache the position for lookups too.
        self.seek_before(place);
        let leaf = &self.leaves[place.leaf as usize];
        let LeafPrefix { at, shown, .. } =
            leaf.lead_after(self.finger.lead, leaf.spans[place.slot]);
        let end = self.finger.before + shown;
        self.cursors = InsertCursors {
            held: Some(InsertCursor {
                place,
                end,
                at,
                next,
                minute,
            }),
            other: self.cursors.held,
        };
    }

    /// Returns the content of `dots` if they are the last elements of the span at the latest insertion cursor. Also returns
    /// their insertion time, unless they make up the whole span.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(in crate::sequence) fn last_appended(
        &self,
        dots: DotRun,
    ) -> Option<(C::View<'_>, Option<Minute>)> {
        let cursor = self.cursors.held.as_ref()?;
        let leaf = &self.leaves[cursor.place.leaf as usize];
        let len = leaf.spans[cursor.place.slot].len();
        if cursor.next != dots.start.plus(dots.len) || len < dots.len {
            return None;
        }
        let content = leaf.content.view(cursor.at - dots.len as usize..cursor.at);
        Some((content, (len > dots.len).then_some(cursor.minute)))
    }

    /// Selects the cached insertion cursor whose run the new element would extend, and returns the cursor's offset.
    #[inline(always)]
    pub(in crate::sequence) fn cursor_before(
        &mut self,
        next: Dot,
        minute: Minute,
    ) -> Option<Extent> {
        let cursor = self.cursors.select_if(|cursor| cursor.next == next)?;
        (cursor.minute == minute).then_some(cursor.end)
    }

    /// Checks the positions of the insertion cursors.
    #[cfg(any(test, debug_assertions))]
    pub(super) fn assert_cursors(&self) {
        let InsertCursors { held, other } = self.cursors;
        assert!(
            held.is_some() || other.is_none(),
            "the second cursor is set only if the first is"
        );
        for InsertCursor {
            place,
            end,
            at,
            next,
            ..
        } in held.into_iter().chain(other)
        {
            let leaf = &self.leaves[place.leaf as usize];
            assert!(
                self.span(place).visibility().is_shown(),
                "an insertion cursor is at a visible span"
            );
            assert_eq!(
                self.span(place).end().seq,
                next.seq,
                "the cursor's next dot"
            );
            assert_eq!(
                end,
                self.before(place.next()),
                "the length before the cursor"
            );
            assert_eq!(
                at,
                leaf.content_before(place.slot + 1),
                "the cursor's content offset"
            );
        }
    }

    /// Extends the span at the current insertion cursor if there is room. The caller inserts the content. O(height).
    #[inline(always)]
    pub(in crate::sequence) fn write(&mut self, by: Extent) -> Option<Reserved<'_, C>> {
        let InsertCursors { held, other } = &mut self.cursors;
        let cursor = held.as_mut()?;
        let InsertCursor { place, at, end, .. } = *cursor;
        let leaf = &mut self.leaves[place.leaf as usize];
        let (span, len) = (&mut leaf.spans[place.slot], by.chars as u64);
        if len == 0
            || span.len() + len > SPAN_MAX
            || leaf.content.extent().chars + by.chars > CONTENT_MAX
        {
            return None;
        }
        let start = span.end();
        *span = span.longer(len);
        cursor.next.seq += len;
        cursor.at += by.chars;
        cursor.end += by;
        // Shift the other cursor if it comes later. In the same leaf, its content offset shifts
        // too.
        if let Some(later) = other.as_mut().filter(|cursor| cursor.end.chars > end.chars) {
            later.end += by;
            if later.place.leaf == place.leaf {
                later.at += by.chars;
            }
        }
        if self.finger.leaf == place.leaf && self.finger.lead.slot > place.slot {
            self.finger.lead.at += by.chars;
            self.finger.lead.shown += by;
        }
        self.lengthen(place.leaf, by);
        Some(Reserved {
            start,
            leaf: place.leaf,
            content: &mut self.leaves[place.leaf as usize].content,
            at,
        })
    }

    /// Returns the deferred length change of the most recently used leaf, if its ancestors do not include that change yet.
    #[inline]
    pub(super) fn pending(&self) -> Option<PendingLength> {
        let leaf = &self.leaves[self.finger.leaf as usize];
        let event = self.nodes.get(leaf.parent as usize)?.children[leaf.rank as usize].extent;
        let is = leaf.extent;
        (is != event).then_some(PendingLength { is, event })
    }

    /// Applies the deferred length change of the most recently used leaf to its ancestors. O(height).
    pub(super) fn catch_up(&mut self) {
        if let Some(pending) = self.pending() {
            self.update_ancestors(self.finger.leaf, |event| *event = pending.ahead(*event));
        }
    }

    /// Applies `change` to each cached length on the path from a leaf to the root.
    #[inline]
    pub(super) fn update_ancestors(&mut self, leaf: u32, change: impl Fn(&mut Extent)) {
        let leaf = &self.leaves[leaf as usize];
        let (mut rank, mut parent) = (leaf.rank, leaf.parent);
        while let Some(node) = self.nodes.get_mut(parent as usize) {
            change(&mut node.children[rank as usize].extent);
            (rank, parent) = (node.rank, node.parent);
        }
    }
}

impl<C: Content> Leaf<C> {
    /// Advances `lead`, the lengths that precede `span` in this leaf, past that span.
    #[inline]
    pub(super) fn lead_after(&self, lead: LeafPrefix, span: Span) -> LeafPrefix {
        LeafPrefix {
            slot: lead.slot + 1,
            at: lead.at + span.content_len(),
            shown: lead.shown + self.content.extent_of(lead.at..lead.at + span.shown_len()),
        }
    }

    /// Given the lengths that precede a span in this leaf, returns the lengths that precede the previous span.
    fn lead_before(&self, lead: LeafPrefix) -> LeafPrefix {
        let (slot, span) = (lead.slot - 1, self.spans[lead.slot - 1]);
        let at = lead.at - span.content_len();
        let shown = lead.shown - self.content.extent_of(at..at + span.shown_len());
        LeafPrefix { slot, at, shown }
    }

    /// Scans from `lead` to the span that contains `offset`, in a leaf that has surrogate pairs.
    #[inline(never)]
    fn find_uneven(&self, mut lead: LeafPrefix, unit: Unit, offset: usize) -> LeafPrefix {
        while offset < lead.shown.get(unit) {
            lead = self.lead_before(lead);
        }
        loop {
            let next = self.lead(lead, lead.slot + 1);
            if offset < next.shown.get(unit) {
                return lead;
            }
            lead = next;
        }
    }
}

/// A cached insertion point: the end of a recently written span.
#[derive(Clone, Copy, Debug)]
struct InsertCursor {
    place: SpanPos,
    /// The visible length up to the cursor.
    end: Extent,
    /// The offset of the cursor in the leaf's content.
    at: usize,
    /// The dot that the next inserted element must have to extend the run. It must also be inserted during `minute`.
    next: Dot,
    minute: Minute,
}

/// The last two insertion points, most recent first. Two are cached so that two authors can type in turn. Any other change
/// clears both, so a cached span cannot have gained a neighbour or a Fugue child.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct InsertCursors {
    held: Option<InsertCursor>,
    other: Option<InsertCursor>,
}

/// Newly appended elements that already have a span, but whose content the caller must still insert.
pub(crate) struct Reserved<'a, C> {
    pub(in crate::sequence) start: LocalId,
    pub(in crate::sequence) leaf: u32,
    /// The leaf's content, into which the caller inserts the elements at offset `at`.
    pub(in crate::sequence) content: &'a mut C,
    pub(in crate::sequence) at: usize,
}

impl InsertCursors {
    /// Makes the first insertion cursor that satisfies `is_it` the current one, and returns it.
    #[inline(always)]
    fn select_if(&mut self, is_it: impl Fn(&InsertCursor) -> bool) -> Option<&mut InsertCursor> {
        if !self.held.as_ref().is_some_and(&is_it) {
            self.other.as_ref().filter(|cursor| is_it(cursor))?;
            std::mem::swap(&mut self.held, &mut self.other);
        }
        self.held.as_mut()
    }
}

/// A deferred length update: the actual length of the most recently used leaf, and the stale length that its parent holds.
#[derive(Clone, Copy, Default)]
pub(super) struct PendingLength {
    is: Extent,
    event: Extent,
}

impl PendingLength {
    /// Adds the deferred length change to the stale length of a subtree that contains the most recently edited leaf.
    pub(super) fn ahead(self, event: Extent) -> Extent {
        event + self.is - self.event
    }

    /// Converts an offset that lies after the most recently edited leaf for a search of the inner nodes. Their cached lengths
    /// do not include that leaf's length change yet, so the change is subtracted.
    pub(super) fn behind(self, unit: Unit, offset: usize) -> usize {
        offset + self.event.get(unit) - self.is.get(unit)
    }
}
