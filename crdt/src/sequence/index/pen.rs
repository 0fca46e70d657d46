//! Where elements were typed last, at two places: the next one mostly follows.

use super::{LeafPrefix, SpanPos, SpanTree, CONTENT_MAX};
use crate::id::LocalId;
use crate::sequence::content::{Content, Extent};
use crate::sequence::SPAN_MAX;
use crate::{Dot, DotRun, Minute};

/// The end of a span that was written last.
#[derive(Clone, Copy, Debug)]
struct InsertCursor {
    place: SpanPos,
    /// How much is shown up to there.
    end: Extent,
    /// How many elements of the leaf's content come up to there.
    at: usize,
    /// The dot with which the run there would go on, and in which minute.
    next: Dot,
    minute: Minute,
}

/// Two pens, the one that was used last first: two who write at two places take turns. Any other change of the index
/// takes both away, so as long as there is one nothing was put between or hung on what it wrote.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct InsertCursors {
    held: Option<InsertCursor>,
    other: Option<InsertCursor>,
}

/// Elements that have their place, and no content yet.
pub(in crate::sequence) struct Reserved<'a, C> {
    pub(in crate::sequence) start: LocalId,
    pub(in crate::sequence) leaf: u32,
    /// That of the leaf, and how many of its elements come before these.
    pub(in crate::sequence) content: &'a mut C,
    pub(in crate::sequence) at: usize,
}

impl InsertCursors {
    /// The first pen of which this is so, which is held from now on.
    #[inline(always)]
    fn select_if(&mut self, is_it: impl Fn(&InsertCursor) -> bool) -> Option<&mut InsertCursor> {
        if !self.held.as_ref().is_some_and(&is_it) {
            self.other.as_ref().filter(|cursor| is_it(cursor))?;
            std::mem::swap(&mut self.held, &mut self.other);
        }
        self.held.as_mut()
    }
}

impl<C: Content> SpanTree<C> {
    /// Puts a pen at the end of a span that is shown, and is the last of its replica.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(in crate::sequence) fn set_cursor(&mut self, place: SpanPos, next: Dot, minute: Minute) {
        if self
            .cursors
            .select_if(|cursor| cursor.place == place)
            .is_some()
        {
            return;
        }
        // What is deleted next is mostly near, too.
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

    /// The content of these elements, if they were written last; and their minute, if that was after others of their span.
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

    /// What is shown before the pen whose run would go on with this element; it is held from now on.
    #[inline(always)]
    pub(in crate::sequence) fn cursor_before(
        &mut self,
        next: Dot,
        minute: Minute,
    ) -> Option<Extent> {
        let cursor = self.cursors.select_if(|cursor| cursor.next == next)?;
        (cursor.minute == minute).then_some(cursor.end)
    }

    /// Checks that the pens are where they are said to be.
    #[cfg(any(test, debug_assertions))]
    pub(super) fn assert_cursors(&self) {
        let InsertCursors { held, other } = self.cursors;
        assert!(held.is_some() || other.is_none(), "the other is the second");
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
                "a pen is at a span"
            );
            assert_eq!(self.span(place).end().seq, next.seq, "its next dot");
            assert_eq!(end, self.before(place.next()), "what is before a pen");
            assert_eq!(at, leaf.content_before(place.slot + 1), "its content");
        }
    }

    /// Makes the span at the pen that is held longer, if it and its leaf have room. The caller puts the content in. O(height).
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
        // Where both are in one leaf, what is shown later comes later there too.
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
}
