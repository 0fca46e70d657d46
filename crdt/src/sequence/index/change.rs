//! Spans put in, made longer and replaced.

use super::near::LeafPrefix;
use super::pen::InsertCursors;
use super::{Insertion, SpanPos, SpanTree};
use crate::sequence::content::{Content, Extent};
use crate::sequence::span::Span;

impl<C: Content> SpanTree<C> {
    /// Puts a span with its content before this place; O(log n).
    pub(in crate::sequence) fn insert(
        &mut self,
        place: SpanPos,
        span: Span,
        content: Option<C>,
    ) -> Insertion {
        let (leaf, at) = self.leaf_to_change(place);
        if let Some(content) = content {
            let extent = content.extent();
            leaf.content.insert(at, content);
            leaf.insert_span(place.slot, span);
            if span.visibility().is_shown() {
                self.lengthen(place.leaf, extent);
            }
        } else {
            leaf.insert_span(place.slot, span);
        }
        self.split_if_full(place)
    }

    /// Puts a span that is shown after so many elements of the one at a place; `put` puts in its content, which takes
    /// `extent`. O(log n).
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(in crate::sequence) fn insert_in(
        &mut self,
        place: SpanPos,
        within: u64,
        span: Span,
        extent: Extent,
        put: impl FnOnce(&mut C, usize),
    ) -> Insertion {
        self.cursors = InsertCursors::default();
        self.seek_before(place);
        let (leaf, finger) = (&mut self.leaves[place.leaf as usize], &mut self.finger);
        if within > 0 {
            let old = leaf.spans[place.slot];
            let first = old.with_len(within);
            leaf.spans[place.slot] = first;
            finger.lead = leaf.lead_after(finger.lead, first);
            if within < old.len() {
                leaf.insert_span(finger.lead.slot, old.from(within));
            }
        }
        let LeafPrefix { slot, at, .. } = finger.lead;
        leaf.insert_span(slot, span);
        put(&mut leaf.content, at);
        self.lengthen(place.leaf, extent);
        self.split_if_full(SpanPos { slot, ..place })
    }

    /// Adds content at the end of a span that has some, and as many elements; O(log n).
    pub(in crate::sequence) fn append(&mut self, place: SpanPos, content: C) -> Insertion {
        let (leaf, at) = self.leaf_to_change(place);
        let extent = content.extent();
        let span = &mut leaf.spans[place.slot];
        let at = at + span.content_len();
        *span = span.with_len(span.len() + extent.chars as u64);
        let shown = span.visibility().is_shown();
        leaf.content.insert(at, content);
        if shown {
            self.lengthen(place.leaf, extent);
        }
        self.split_if_full(place)
    }

    /// Puts other spans in the place of some that have the same content; gives where the first is.
    pub(in crate::sequence) fn replace(
        &mut self,
        place: SpanPos,
        count: usize,
        new: &[Span],
    ) -> Insertion {
        self.cursors = InsertCursors::default();
        self.step_back(place);
        let leaf = &mut self.leaves[place.leaf as usize];
        let (both, end) = (count.min(new.len()), place.slot + count);
        let next = place.slot + both;
        leaf.spans[place.slot..next].copy_from_slice(&new[..both]);
        if next < end {
            leaf.spans.drain(next..end);
        }
        for &span in new[both..].iter().rev() {
            leaf.insert_span(next, span);
        }
        debug_assert!(!leaf.spans.is_empty(), "a leaf must not become empty");
        if new.len() <= count {
            return (place, None);
        }
        self.split_if_full(place)
    }

    /// Replaces a whole span's fate and content: `content` is what it holds if it held none, and the span
    /// may show what it hid; O(log n).
    pub(in crate::sequence) fn change(&mut self, place: SpanPos, span: Span, content: Option<C>) {
        let (leaf, at) = self.leaf_to_change(place);
        let old = std::mem::replace(&mut leaf.spans[place.slot], span);
        let range = at..at + old.content_len();
        let mut gone = Extent::default();
        if old.visibility().is_shown() {
            gone = leaf.content.extent_of(range.clone());
        }
        if let Some(content) = content {
            leaf.content.remove(range);
            leaf.content.insert(at, content);
        } else if !span.visibility().has_content() {
            leaf.content.remove(range);
        }
        let mut new = Extent::default();
        if span.visibility().is_shown() {
            new = leaf.content.extent_of(at..at + span.content_len());
        }
        self.shorten(place.leaf, gone);
        self.lengthen(place.leaf, new);
    }

    #[inline(always)]
    pub(super) fn lengthen(&mut self, leaf: u32, by: Extent) {
        self.resize(leaf, move |extent| *extent += by);
    }

    #[inline(always)]
    pub(super) fn shorten(&mut self, leaf: u32, by: Extent) {
        self.resize(leaf, move |extent| *extent -= by);
    }

    #[inline(always)]
    fn resize(&mut self, id: u32, change: impl Fn(&mut Extent)) {
        change(&mut self.extent);
        change(&mut self.leaves[id as usize].extent);
        if self.finger.leaf != id {
            self.resize_afar(id, change);
        }
    }

    /// What else that takes of a leaf that is not the one that was found last.
    #[inline(never)]
    fn resize_afar(&mut self, id: u32, change: impl Fn(&mut Extent)) {
        self.update_ancestors(id, &change);
        let place = SpanPos { leaf: id, slot: 0 };
        if self.compare(place, self.finger.place()).is_lt() {
            change(&mut self.finger.before);
        }
    }
}
