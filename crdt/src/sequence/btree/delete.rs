//! Turns a range of one leaf into tombstones in a single pass.

use std::ops::Range;

use super::{Insertion, Leaf, SpanPos, SpanTree};
use crate::sequence::content::{Content, Extent};
use crate::sequence::run_store::RunStore;
use crate::sequence::span::{Span, Visibility};

impl<C: Content> SpanTree<C> {
    /// Deletes `len` elements, starting at offset `within` of the span at `place` and skipping
    /// tombstones. They must be in one leaf, and either all visible or all hidden. Adjacent
    /// tombstones of one run merge. Returns the visible length removed. O(height + spans).
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(in crate::sequence) fn tombstone(
        &mut self,
        place: SpanPos,
        within: u64,
        len: u64,
        runs: &mut RunStore,
    ) -> (Extent, Insertion) {
        let (leaf, at) = self.leaf_to_change(place);
        let is_shown = leaf.spans[place.slot].visibility().is_shown();
        let start = at + within as usize;
        let range = start..start + len as usize;
        let gone = if is_shown {
            leaf.content.extent_of(range.clone())
        } else {
            Extent::default()
        };
        leaf.content.remove(range);
        let count = leaf.spans.len();
        let slot = leaf.extend_tombstone(place.slot, within, len);
        let slot = slot.unwrap_or_else(|| leaf.tombstone(place.slot, within, len, runs));
        let has_more = leaf.spans.len() > count;
        if self.finger.leaf == place.leaf {
            // The deleted range may have merged into the preceding tombstone span. That span has no content, so the
            // cached lengths stay valid and only the slot changes.
            self.finger.lead.slot = self.finger.lead.slot.min(slot);
        }
        self.shorten(place.leaf, gone);
        let place = SpanPos { slot, ..place };
        (
            gone,
            if has_more {
                self.split_if_full(place)
            } else {
                (place, None)
            },
        )
    }
}

impl<C: Content> Leaf<C> {
    /// The fast path of [`Self::tombstone`] for repeated Backspace or Delete. It moves the end of a
    /// span to the following tombstone span, or its start to the preceding one. In any other case
    /// it returns `None` without changes.
    #[inline(always)]
    fn extend_tombstone(&mut self, slot: usize, within: u64, len: u64) -> Option<usize> {
        let first = if within > 0 {
            slot
        } else {
            slot.checked_sub(1)?
        };
        let [before, after] = self.spans.get_mut(first..)?.first_chunk_mut()?;
        if before.end() != after.start() || !after.is_inner() {
            return None;
        }
        let is_room = |dead: &Span| {
            dead.visibility() == Visibility::Dead && dead.len() + len <= Span::LEN_MAX
        };
        if within > 0 && within + len == before.len() && is_room(after) {
            *after = before.from(within).longer(after.len()).dead();
            *before = before.with_len(within);
        } else if within == 0 && len < after.len() && is_room(before) {
            *before = before.longer(len);
            *after = after.from(len);
        } else {
            return None;
        }
        Some(first)
    }

    /// Rewrites the spans for [`SpanTree::tombstone`]. Returns the first changed slot.
    #[inline(never)]
    fn tombstone(&mut self, slot: usize, within: u64, mut left: u64, runs: &mut RunStore) -> usize {
        let mut first = slot;
        let mut span = self.spans[slot].from(within);
        // The range of indexes in `spans` that were already read and can be overwritten.
        let mut free = slot..slot + 1;
        if within > 0 {
            self.spans[slot] = self.spans[slot].with_len(within);
            free.start += 1;
        }
        loop {
            let mut len = span.len();
            if span.visibility() != Visibility::Dead {
                len = len.min(left);
                left -= len;
            }
            let mut dead = span.with_len(len).dead();
            let next = self.spans.get(free.end).filter(|_| left == 0);
            if let Some(next) = next.filter(|&&next| runs.continues(dead, next)) {
                dead = dead.longer(next.len());
                free.end += 1;
            }
            match self.spans[..free.start].last_mut() {
                Some(last) if runs.continues(*last, dead) => {
                    *last = last.longer(dead.len());
                    first = first.min(free.start - 1);
                }
                _ => self.fill(&mut free, dead),
            }
            if left == 0 {
                if len < span.len() {
                    self.fill(&mut free, span.from(len));
                }
                if !free.is_empty() {
                    self.spans.drain(free);
                }
                return first;
            }
            span = self.spans[free.end];
            free.end += 1;
        }
    }

    /// Writes a span to the first free slot, or inserts a slot if none is free.
    #[inline]
    fn fill(&mut self, free: &mut Range<usize>, span: Span) {
        if free.start < free.end {
            self.spans[free.start] = span;
        } else {
            self.insert_span(free.start, span);
            free.end += 1;
        }
        free.start += 1;
    }
}

#[cfg(test)]
mod tests {

    use crate::primitives::{Replicated, Text};
    use crate::testing::test;
    use crate::{Doc, ReplicaId, Unit};

    /// Watching an edit for change events disables the fast path, so the two documents take different code paths.
    #[test]
    fn backspace_fast_path_gives_same_result_as_general_path() {
        const NOW: u64 = 1_700_000_000_000;
        let text = format!("a🌊b{}", "wörds and ".repeat(12));
        for unit in [Unit::Chars, Unit::Utf16] {
            let mut short = Doc::new(ReplicaId::new(1));
            short.edit(NOW).text("t").insert(0, &text).unwrap();
            let mut long = short.clone();
            for at in (0..110).rev() {
                let mut edits = vec![(at..at + 1, "")];
                // Occasionally insert a character further on.
                edits.extend((at % 9 == 0).then_some((at + 5..at + 5, "x")));
                for (range, new) in edits {
                    let [one, other] = [short.edit(NOW), long.edit(NOW).watch()].map(|mut edit| {
                        let done = edit.text("t").replace_in(unit, range.clone(), new);
                        (done, edit.commit_encoded())
                    });
                    assert_eq!(one, other);
                    short.assert_invariants();
                    assert_eq!(short.canonical(), long.canonical());
                }
            }
        }
    }

    /// The two insertions have consecutive dots but happen in different minutes, so they form two runs.
    #[test]
    fn deleting_characters_one_by_one_leaves_one_tombstone_span_per_run() {
        for offsets in [[5, 4, 3, 2, 1, 0], [0; 6]] {
            let mut copy = Replicated::<Text>::new(ReplicaId::new(1));
            for (minute, letters) in [(0, "abc"), (1, "def")] {
                let at = 3 * minute as usize;
                let (typed, _) = copy.edit(60_000 * minute, |text, change| {
                    text.insert(Unit::Chars, at, letters, change)
                });
                typed.unwrap();
            }
            for at in offsets {
                let (deleted, _) = copy.edit(60_000, |text, change| {
                    text.delete(Unit::Chars, at..at + 1, change)
                });
                deleted.unwrap();
                copy.store().assert_invariants();
            }
            assert_eq!(copy.store().index.span_count(), 2);
        }
    }
}
