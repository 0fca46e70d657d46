//! Where something was found last: the next edit is mostly near.

use super::{Extent, InsertCursors, Leaf, SpanPos, SpanTree};
use crate::id::LocalId;
use crate::sequence::content::{even, Content, Unit};
use crate::sequence::span::Span;

/// The leaf in which something was found last, what is shown before it, and what of it comes before the span
/// that was found: the next edit is mostly near.
#[derive(Clone, Copy, Debug)]
pub(super) struct Finger {
    pub(super) leaf: u32,
    pub(super) before: Extent,
    pub(super) lead: LeafPrefix,
}

/// What of a leaf comes before one of its spans.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
pub(super) struct LeafPrefix {
    pub(super) slot: usize,
    /// Elements of content.
    pub(super) at: usize,
    pub(super) shown: Extent,
}

impl Finger {
    /// At the start of a leaf.
    pub(super) fn at_start(leaf: u32, before: Extent) -> Self {
        Self {
            leaf,
            before,
            lead: LeafPrefix::default(),
        }
    }

    /// Where that is.
    pub(super) fn place(self) -> SpanPos {
        SpanPos {
            leaf: self.leaf,
            slot: self.lead.slot,
        }
    }

    /// The same, and what is shown before it.
    fn found(self) -> (SpanPos, Extent) {
        (self.place(), self.before + self.lead.shown)
    }
}

impl<C: Content> SpanTree<C> {
    /// Where an element is, and its number in its span, if that is the one that was found last or is beside it.
    pub(in crate::sequence) fn finger(&self, id: LocalId) -> Option<(SpanPos, u64)> {
        let (leaf, slot) = (self.finger.leaf, self.finger.lead.slot);
        let spans = self.leaf(leaf);
        let at = |slot: usize| Some((SpanPos { leaf, slot }, spans.get(slot)?.find(id)?));
        at(slot)
            .or_else(|| at(slot + 1))
            .or_else(|| at(slot.checked_sub(1)?))
            .or_else(|| at(slot + 2))
    }

    /// What in its leaf comes before a span; counted from the one that was found last, if it may be.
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

    /// As [`Self::before`], and remembers where that was.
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

    /// The start of the leaf in which the unit `offset` lies, which is not the one that was found last.
    #[inline(never)]
    fn find_leaf(&self, unit: Unit, offset: usize) -> Option<Finger> {
        if offset >= self.extent.get(unit) {
            return None;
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

    /// Goes down to a leaf, past each child for which `pass` gives the next state.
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

    /// The span in which the unit `offset` lies, and what is shown before that span; O(log n).
    pub(in crate::sequence) fn find(&self, unit: Unit, offset: usize) -> Option<(SpanPos, Extent)> {
        let finger = self.find_span(unit, offset)?;
        Some(finger.found())
    }

    /// As [`Self::find`], and remembers where that was.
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

    /// Goes to the span in which the unit `offset` lies: from the one that was found last, if it is in that leaf.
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

    /// The leaf of a span that is to be changed, and how much content comes before it.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(super) fn leaf_to_change(&mut self, place: SpanPos) -> (&mut Leaf<C>, usize) {
        let at = self.lead(place).at;
        self.cursors = InsertCursors::default();
        self.step_back(place);
        (&mut self.leaves[place.leaf as usize], at)
    }

    /// Before a span is changed: what comes before later ones is not known any more.
    #[inline]
    pub(super) fn step_back(&mut self, place: SpanPos) {
        if self.finger.leaf == place.leaf && self.finger.lead.slot > place.slot {
            self.finger.lead = self.count_lead(place);
        }
    }
}

impl<C: Content> Leaf<C> {
    /// What comes before the span after this one.
    #[inline]
    pub(super) fn lead_after(&self, lead: LeafPrefix, span: Span) -> LeafPrefix {
        LeafPrefix {
            slot: lead.slot + 1,
            at: lead.at + span.content_len(),
            shown: lead.shown + self.content.extent_of(lead.at..lead.at + span.shown_len()),
        }
    }

    /// What comes before the span before one.
    fn lead_before(&self, lead: LeafPrefix) -> LeafPrefix {
        let (slot, span) = (lead.slot - 1, self.spans[lead.slot - 1]);
        let at = lead.at - span.content_len();
        let shown = lead.shown - self.content.extent_of(at..at + span.shown_len());
        LeafPrefix { slot, at, shown }
    }

    /// Goes from one span to that in which the unit `offset` lies, where some characters are two units long.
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
