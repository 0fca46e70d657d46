//! Places runs in the span tree, changes their visibility and builds the resulting patches.

use super::btree::{Insertion, SpanPos};
use super::content::{Content, Extent, even};
use super::fugue::Neighbour;
use super::run::{PieceItem, Run, RunItem, RunLink};
use super::span::{Span, Visibility};
use super::{Patch, SPAN_MAX, Sequence, event};
use crate::model::{Dot, LocalId};

impl<C: Content> Sequence<C> {
    /// Records the leaf of these elements in the ID index, if that is built.
    #[inline]
    pub(super) fn assign(&mut self, start: LocalId, len: u64, leaf: u32) {
        if let Some(dot_index) = self.id_index.dot_index.get_mut() {
            dot_index.assign(start, len, leaf);
        }
    }

    /// Inserts a run at its Fugue position. Its parent must be known.
    pub(super) fn integrate(&mut self, run: RunItem<C>, on_insert: &mut dyn FnMut(Extent, &C)) {
        let (place, within) = self.attach(&run.link());
        // Cache this position, so that the following lookups start from it instead of from the root.
        self.index.seek_before(place);
        let (mut place, mut start) = (self.cut_at(place, within), run.start);
        for PieceItem { len, content } in run.pieces {
            place = match content {
                Some(content) => self.put_content(place, start, content, on_insert),
                None => self.put_dead(place, start, len),
            };
            start = start.plus(len);
        }
    }

    /// Links a run into the Fugue tree. Returns the span and the offset in it at which its elements
    /// belong.
    pub(super) fn attach(&mut self, run: &RunLink) -> (SpanPos, u64) {
        self.idle = 0;
        let known = |dot| self.id(dot).expect("the parent is in the sequence");
        let parent = run.parent.map(known);
        let Dot { replica, seq } = run.dots.start;
        let start = LocalId {
            agent: self.runs.agents.add(replica),
            seq,
        };
        let beside = match parent {
            Some(parent) => self.beside(parent, run.side, start),
            None => self.runs.is_empty().then(|| (self.index.first(), 0)),
        };
        match beside {
            Some(_) => self.age_child_index(),
            None => self.unused_for = 0,
        }
        let place = beside.unwrap_or_else(|| {
            let known = |id| self.locate(id).expect("the element is in the sequence");
            match self.runs.place(start, parent, run.side) {
                Neighbour::Start => (self.index.first(), 0),
                Neighbour::Before(id) => known(id),
                Neighbour::After(id) => {
                    let (place, within) = known(id);
                    (place, within + 1)
                }
                Neighbour::End => (self.index.last(), 0),
            }
        });
        let new = Run::new(seq, run.dots.len, parent, run.side, run.minute);
        self.runs.insert(start.agent, new);
        place
    }

    /// Inserts live elements as one or more spans and returns the position after them.
    pub(super) fn put_content(
        &mut self,
        mut place: SpanPos,
        mut start: Dot,
        content: C,
        on_insert: &mut dyn FnMut(Extent, &C),
    ) -> SpanPos {
        let agent = self.runs.agents.add(start.replica);
        let all = content.extent().chars;
        let (mut from, mut content) = (0, content);
        while from < all {
            let (len, shown) = content.fate(from..all);
            let part = if len == all {
                std::mem::take(&mut content)
            } else {
                C::owned(content.view(from..from + len))
            };
            from += len;
            let visibility = if shown {
                Visibility::Shown
            } else {
                Visibility::Hidden
            };
            if shown {
                on_insert(self.index.before(place), &part);
            }
            let id = LocalId {
                agent,
                seq: start.seq,
            };
            start = start.plus(len as u64);
            place = self.put_part(place, id, visibility, part);
        }
        place
    }

    /// Like [`Self::put_content`], for elements of equal visibility.
    fn put_part(
        &mut self,
        place: SpanPos,
        start: LocalId,
        visibility: Visibility,
        content: C,
    ) -> SpanPos {
        let len = content.extent().chars as u64;
        if len <= SPAN_MAX {
            return self.put(place, Span::new(start, len, visibility), Some(content));
        }
        let first = C::owned(content.view_from(0, SPAN_MAX as usize));
        let place = self.put(place, Span::new(start, SPAN_MAX, visibility), Some(first));
        let (place, new) = self.index.insert_rest(place, start, visibility, &content);
        for leaf in new {
            self.settle_leaf(leaf);
        }
        place
    }

    /// Inserts tombstones before `place` and returns the position after them.
    fn put_dead(&mut self, mut place: SpanPos, start: Dot, len: u64) -> SpanPos {
        let mut id = LocalId {
            agent: self.runs.agents.add(start.replica),
            seq: start.seq,
        };
        let mut left = len;
        while left > 0 {
            let len = left.min(Span::LEN_MAX);
            place = self.put(place, Span::new(id, len, Visibility::Dead), None);
            (id, left) = (id.plus(len), left - len);
        }
        place
    }

    /// Inserts a span before `place`, merging it into the previous span if possible. Returns the
    /// position after it.
    pub(super) fn put(&mut self, place: SpanPos, span: Span, content: Option<C>) -> SpanPos {
        if let Some(slot) = place.slot.checked_sub(1) {
            let before = SpanPos { slot, ..place };
            if self.runs.continues(self.index.span(before), span) {
                self.assign(span.start(), span.len(), place.leaf);
                let put = if let Some(content) = content {
                    self.index.append(before, content)
                } else {
                    let whole = self.index.span(before);
                    let whole = whole.with_len(whole.len() + span.len());
                    self.index.replace(before, 1, &[whole])
                };
                return self.settle(put).next();
            }
        }
        self.assign(span.start(), span.len(), place.leaf);
        let put = self.index.insert(place, span, content);
        self.settle(put).next()
    }

    /// Updates the ID index if the insertion split a leaf. Returns the position of the inserted
    /// span.
    #[inline]
    pub(super) fn settle(&mut self, (place, new): Insertion) -> SpanPos {
        if let Some(new) = new {
            self.settle_leaf(new);
        }
        place
    }

    pub(super) fn settle_leaf(&mut self, new: u32) {
        if let Some(dot_index) = self.id_index.dot_index.get_mut() {
            for spans in self.index.leaf(new).chunk_by(|a, b| a.end() == b.start()) {
                let len = spans.iter().map(|span| span.len()).sum();
                dot_index.assign(spans[0].start(), len, new);
            }
        }
    }

    /// Splits a span at offset `within`, unless that is one of its ends. Returns the position after
    /// the split.
    pub(super) fn cut_at(&mut self, place: SpanPos, within: u64) -> SpanPos {
        if within == 0 {
            return place;
        }
        let span = self.index.span(place);
        if within == span.len() {
            return place.next();
        }
        let parts = [span.with_len(within), span.from(within)];
        let (first, new) = self.index.replace(place, 1, &parts);
        self.settle((first, new));
        match new {
            // The leaf was split between the two parts.
            Some(leaf) if first.slot + 1 == self.index.leaf(first.leaf).len() => {
                SpanPos { leaf, slot: 0 }
            }
            _ => first.next(),
        }
    }

    /// Returns the position of the span that starts with `id`, splitting a span if needed.
    pub(super) fn cut(&mut self, id: LocalId) -> SpanPos {
        let (place, within) = self.locate(id).expect("the element is in the sequence");
        self.cut_at(place, within)
    }

    /// Returns the position directly after `id`, splitting its span if needed.
    pub(super) fn cut_after(&mut self, id: LocalId) -> SpanPos {
        let (place, within) = self.locate(id).expect("the element is in the sequence");
        self.cut_at(place, within + 1)
    }

    /// Changes the visibility of one element and returns the patch. O(log n).
    pub(crate) fn set_visibility(
        &mut self,
        dot: Dot,
        visibility: Visibility,
        content: Option<C>,
    ) -> Option<Patch<C>> {
        let id = self.id(dot)?;
        let (place, within) = self.locate(id)?;
        let old = self.index.span(place);
        if old.visibility() == visibility {
            return None;
        }
        let (at, deleted) = if old.visibility().is_shown() {
            let start =
                self.index.before(place) + self.index.piece(place).extent_to(within as usize);
            (start, even(1))
        } else {
            (self.index.before(place), Extent::default())
        };
        if visibility == Visibility::Dead {
            self.tombstone(place, within, 1);
            return (deleted.chars > 0).then_some(Patch {
                at,
                deleted,
                inserted: None,
            });
        }
        self.cut_after(id);
        let place = self.cut(id);
        let content = content.filter(|_| visibility == Visibility::Kept);
        self.index
            .change(place, Span::new(id, 1, visibility), content);
        let shown = self.index.piece(place).shown().map(event::<C>);
        (deleted.chars > 0 || shown.is_some()).then_some(Patch {
            at,
            deleted,
            inserted: shown,
        })
    }
}

/// Builds insertion patches, merging adjacent ones.
pub(crate) struct PatchBuilder<'a, C: Content> {
    patches: &'a mut Vec<Patch<C>>,
    /// The end offset of the last insertion.
    end: Option<Extent>,
}

impl<'a, C: Content> PatchBuilder<'a, C> {
    pub(super) fn new(patches: &'a mut Vec<Patch<C>>) -> Self {
        Self { patches, end: None }
    }

    /// Records the insertion of `view`, whose length is `len`, at offset `at`.
    pub(super) fn came(&mut self, at: Extent, len: Extent, view: C::View<'_>) {
        let last = self
            .patches
            .last_mut()
            .and_then(|last| last.inserted.as_mut());
        match last.filter(|_| self.end == Some(at)) {
            Some(event) => C::tell(view, event),
            None => self.patches.push(Patch {
                at,
                deleted: Extent::default(),
                inserted: Some(event::<C>(view)),
            }),
        }
        self.end = Some(at + len);
    }
}
