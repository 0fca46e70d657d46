//! Where something was found last: the next edit is mostly near.

use super::{Extent, Index, Leaf, Pens, Place};
use crate::id::Id;
use crate::sequence::content::{even, Content, Unit};
use crate::sequence::span::Span;

/// The leaf in which something was found last, what is shown before it, and what of it comes before the span
/// that was found: the next edit is mostly near.
#[derive(Clone, Copy, Debug)]
pub(super) struct Near {
    pub(super) leaf: u32,
    pub(super) before: Extent,
    pub(super) lead: Lead,
}

/// What of a leaf comes before one of its spans.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
pub(super) struct Lead {
    pub(super) slot: usize,
    /// Elements of content.
    pub(super) at: usize,
    pub(super) shown: Extent,
}

impl Near {
    /// At the start of a leaf.
    pub(super) fn at_start(leaf: u32, before: Extent) -> Self {
        Self {
            leaf,
            before,
            lead: Lead::default(),
        }
    }

    /// Where that is.
    pub(super) fn place(self) -> Place {
        Place {
            leaf: self.leaf,
            slot: self.lead.slot,
        }
    }

    /// The same, and what is shown before it.
    fn found(self) -> (Place, Extent) {
        (self.place(), self.before + self.lead.shown)
    }
}

impl<C: Content> Index<C> {
    /// Where an element is, and its number in its span, if that is the one that was found last or is beside it.
    pub(in crate::sequence) fn near(&self, id: Id) -> Option<(Place, u64)> {
        let (leaf, slot) = (self.near.leaf, self.near.lead.slot);
        let spans = self.leaf(leaf);
        let at = |slot: usize| Some((Place { leaf, slot }, spans.get(slot)?.find(id)?));
        at(slot)
            .or_else(|| at(slot + 1))
            .or_else(|| at(slot.checked_sub(1)?))
            .or_else(|| at(slot + 2))
    }

    /// What in its leaf comes before a span; counted from the one that was found last, if it may be.
    #[inline]
    pub(super) fn lead(&self, place: Place) -> Lead {
        if self.near.leaf == place.leaf && self.near.lead.slot == place.slot {
            return self.near.lead;
        }
        self.count_lead(place)
    }

    #[inline(never)]
    fn count_lead(&self, place: Place) -> Lead {
        let (leaf, from) = (&self.leaves[place.leaf as usize], self.near.lead);
        let is_near = self.near.leaf == place.leaf;
        if is_near && from.slot == place.slot + 1 {
            return leaf.lead_before(from);
        }
        let goes_on = is_near && from.slot < place.slot;
        leaf.lead(if goes_on { from } else { Lead::default() }, place.slot)
    }

    /// As [`Self::before`], and remembers where that was.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(in crate::sequence) fn seek_before(&mut self, place: Place) -> Extent {
        if self.near.place() != place {
            self.go_to(place);
        }
        self.near.before + self.near.lead.shown
    }

    #[inline(never)]
    fn go_to(&mut self, place: Place) {
        if self.near.leaf != place.leaf {
            self.catch_up();
        }
        self.near = Near {
            leaf: place.leaf,
            before: self.before_leaf(place.leaf),
            lead: self.count_lead(place),
        };
    }

    /// The start of the leaf in which the unit `offset` lies, which is not the one that was found last.
    #[inline(never)]
    fn find_leaf(&self, unit: Unit, offset: usize) -> Option<Near> {
        if offset >= self.extent.get(unit) {
            return None;
        }
        let lag = self.lag().filter(|_| offset >= self.near.before.get(unit));
        let lag = lag.unwrap_or_default();
        if self.extent.chars == self.extent.utf16 {
            let told = lag.behind(Unit::Chars, offset);
            let (leaf, left) = self.descend(told, |left, child| left.checked_sub(child.chars));
            return Some(Near::at_start(leaf, even(offset - left)));
        }
        let told = lag.behind(unit, offset);
        let (leaf, before) = self.descend(Extent::default(), |before, child| {
            Some(before + child).filter(|after| after.get(unit) <= told)
        });
        Some(Near::at_start(leaf, lag.ahead(before)))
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
    pub(in crate::sequence) fn find(&self, unit: Unit, offset: usize) -> Option<(Place, Extent)> {
        let near = self.find_span(unit, offset)?;
        Some(near.found())
    }

    /// As [`Self::find`], and remembers where that was.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(in crate::sequence) fn seek(
        &mut self,
        unit: Unit,
        offset: usize,
    ) -> Option<(Place, Extent)> {
        let near = self.find_span(unit, offset)?;
        if near.leaf != self.near.leaf {
            self.catch_up();
        }
        self.near = near;
        Some(self.near.found())
    }

    /// Goes to the span in which the unit `offset` lies: from the one that was found last, if it is in that leaf.
    #[inline(always)]
    fn find_span(&self, unit: Unit, offset: usize) -> Option<Near> {
        let mut near = self.near;
        let within = offset.wrapping_sub(near.before.get(unit));
        if within >= self.leaves[near.leaf as usize].extent.get(unit) {
            near = self.find_leaf(unit, offset)?;
        }
        let (leaf, within) = (
            &self.leaves[near.leaf as usize],
            offset - near.before.get(unit),
        );
        if !leaf.is_even() {
            near.lead = leaf.find_uneven(near.lead, unit, within);
            return Some(near);
        }
        let Lead {
            mut slot,
            mut at,
            shown,
        } = near.lead;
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
        near.lead = Lead { slot, at, shown };
        Some(near)
    }

    /// The leaf of a span that is to be changed, and how much content comes before it.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(super) fn leaf_to_change(&mut self, place: Place) -> (&mut Leaf<C>, usize) {
        let at = self.lead(place).at;
        self.pens = Pens::default();
        self.step_back(place);
        (&mut self.leaves[place.leaf as usize], at)
    }

    /// Before a span is changed: what comes before later ones is not known any more.
    #[inline]
    pub(super) fn step_back(&mut self, place: Place) {
        if self.near.leaf == place.leaf && self.near.lead.slot > place.slot {
            self.near.lead = self.count_lead(place);
        }
    }
}

impl<C: Content> Leaf<C> {
    /// What comes before the span after this one.
    #[inline]
    pub(super) fn lead_after(&self, lead: Lead, span: Span) -> Lead {
        Lead {
            slot: lead.slot + 1,
            at: lead.at + span.content_len(),
            shown: lead.shown + self.content.extent_of(lead.at..lead.at + span.shown_len()),
        }
    }

    /// What comes before the span before one.
    fn lead_before(&self, lead: Lead) -> Lead {
        let (slot, span) = (lead.slot - 1, self.spans[lead.slot - 1]);
        let at = lead.at - span.content_len();
        let shown = lead.shown - self.content.extent_of(at..at + span.shown_len());
        Lead { slot, at, shown }
    }

    /// Goes from one span to that in which the unit `offset` lies, where some characters are two units long.
    #[inline(never)]
    fn find_uneven(&self, mut lead: Lead, unit: Unit, offset: usize) -> Lead {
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
