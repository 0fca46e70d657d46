//! What is counted in one leaf.

use super::near::LeafPrefix;
use super::{Leaf, NONE, ROOM};
use crate::sequence::content::{even, Content, Extent};
use crate::sequence::span::Span;

impl<C: Content> Leaf<C> {
    pub(super) fn new() -> Self {
        Self {
            spans: Vec::new(),
            content: C::default(),
            extent: Extent::default(),
            parent: NONE,
            rank: 0,
            next: NONE,
        }
    }

    pub(super) fn insert_span(&mut self, slot: usize, span: Span) {
        let spans = &mut self.spans;
        if spans.len() == spans.capacity() {
            // Many have one and never another.
            spans.reserve_exact(spans.len().min(ROOM.saturating_sub(spans.len())).max(1));
        }
        spans.insert(slot, span);
    }

    /// How many elements of content the spans before this one have.
    pub(super) fn content_before(&self, slot: usize) -> usize {
        self.lead(LeafPrefix::default(), slot).at
    }

    /// How much the spans before this one show.
    pub(super) fn extent_before(&self, slot: usize) -> Extent {
        self.lead(LeafPrefix::default(), slot).shown
    }

    /// What comes before a span, where it is known for one at or before that.
    pub(super) fn lead(&self, from: LeafPrefix, slot: usize) -> LeafPrefix {
        let (spans, mut at) = (&self.spans[from.slot..slot], from.at);
        if self.is_even() {
            let mut shown = from.shown.chars;
            for span in spans {
                shown += span.shown_len();
                at += span.content_len();
            }
            let shown = even(shown);
            return LeafPrefix { slot, at, shown };
        }
        let mut shown = from.shown;
        for span in spans {
            shown += self.content.extent_of(at..at + span.shown_len());
            at += span.content_len();
        }
        LeafPrefix { slot, at, shown }
    }

    /// Whether each element is one unit long.
    pub(super) fn is_even(&self) -> bool {
        let extent = self.content.extent();
        extent.chars == extent.utf16
    }
}
