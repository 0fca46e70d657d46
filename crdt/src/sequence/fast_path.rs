//! The fast path for merging one keystroke: deletes a contiguous selection and inserts one run.

use super::btree::SpanPos;
use super::content::{Content, Extent};
use super::insert::NewContent;
use super::run::RunLink;
use super::span::Visibility;
use super::{SPAN_MAX, Sequence};
use crate::model::{Dot, DotRun, Side};

/// A new run whose elements are all visible.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewRun<'a, C: Content + 'a> {
    pub(crate) link: RunLink,
    pub(crate) content: C::View<'a>,
    /// The length of `content`.
    pub(crate) extent: Extent,
}

/// The offsets that a keystroke changed.
#[derive(Debug)]
pub(crate) struct Splice {
    /// The offset and length of the deletion.
    pub(crate) gone: Option<(Extent, Extent)>,
    /// The offset of the insertion, which applies after the deletion.
    pub(crate) came: Option<Extent>,
}

impl<C: Content> Sequence<C> {
    /// Creates a sequence of one visible run at the root.
    pub(crate) fn of_run(link: RunLink, content: &C) -> Self {
        let extent = content.extent();
        let mut sequence = Self::default();
        sequence.put_new(&NewRun {
            link,
            content: content.view(0..extent.chars),
            extent,
        });
        sequence
    }

    /// Returns the position of `run` if it is live, visible and within one span. O(log n).
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(super) fn whole(&self, run: DotRun) -> Option<(SpanPos, u64)> {
        let id = self.id(run.start)?;
        let (place, within) = self.locate_near(id)?;
        let span = self.index.span(place);
        let is_whole = span.visibility() == Visibility::Shown && within + run.len <= span.len();
        is_whole.then_some((place, within))
    }

    /// Like [`Self::typed`], for the longest start of `dots` that lies in one run, whatever its spans. It must be live.
    pub(crate) fn live_run(&self, mut dots: DotRun) -> Option<(RunLink, C)> {
        dots.len = dots
            .len
            .min(self.runs.run_of(dots.start)?.end() - dots.start.seq);
        let parts: Vec<_> = self.shown_in(dots).into_iter().map(|it| it.1).collect();
        let content = Some(C::concat(&parts)).filter(|it| it.extent().chars as u64 == dots.len);
        self.runs.part_of(dots).zip(content)
    }

    /// Returns the run metadata (`RunLink`) and content of `dots` if they belong to one run and one visible span. O(log n).
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn typed(&self, dots: DotRun) -> Option<(RunLink, C::View<'_>)> {
        let Some((content, minute)) = self.index.last_appended(dots) else {
            return self.typed_anywhere(dots);
        };
        let Some(minute) = minute else {
            return Some((self.runs.part_of(dots)?, content));
        };
        let link = RunLink {
            dots,
            parent: Some(Dot::new(dots.start.replica, dots.start.seq - 1)),
            side: Side::Right,
            minute,
        };
        Some((link, content))
    }

    #[inline(never)]
    fn typed_anywhere(&self, dots: DotRun) -> Option<(RunLink, C::View<'_>)> {
        // A run longer than `SPAN_MAX` occupies several spans, so its content may not be one slice.
        let is_short = dots.len <= SPAN_MAX;
        let (place, within) = is_short.then(|| self.whole(dots))??;
        let run = self.runs.part_of(dots)?;
        let range = within as usize..(within + dots.len) as usize;
        Some((run, self.index.piece(place).view(range)))
    }

    /// Deletes the `removed` runs and inserts one new run, with the same result as a general merge. Returns `None`
    /// without changes if the removed runs are not one contiguous visible range or the parent is unknown.
    #[inline(always)]
    pub(crate) fn try_apply(
        &mut self,
        removed: &[DotRun],
        new: Option<&NewRun<'_, C>>,
    ) -> Option<Splice> {
        if let ([], Some(typed)) = (removed, new)
            && let came @ Some(_) = self.put_at_cursor(typed)
        {
            return Some(Splice { gone: None, came });
        }
        self.splice_anywhere(removed, new)
    }

    /// Appends a run at a cached insertion cursor if the run continues the text there. Returns the run's offset. O(height).
    #[inline(always)]
    fn put_at_cursor(&mut self, typed: &NewRun<'_, C>) -> Option<Extent> {
        let link = Some(&typed.link).filter(|link| is_continuation(link))?;
        let at = self.index.cursor_before(link.dots.start, link.minute)?;
        self.append_at_cursor(typed.content, typed.extent)
            .map(|()| at)
    }

    #[inline(never)]
    fn splice_anywhere(
        &mut self,
        removed: &[DotRun],
        new: Option<&NewRun<'_, C>>,
    ) -> Option<Splice> {
        let gone = match removed {
            [] => None,
            runs => Some((self.selection(runs)?, runs.iter().map(|run| run.len).sum())),
        };
        if let Some(parent) = new.and_then(|typed| typed.link.parent) {
            // The deleted range and the parent are usually adjacent, and both are looked up again below. Cache their position.
            if let Some(((place, _), _)) = gone {
                self.index.seek_before(place);
            }
            let (place, _) = self.locate_near(self.id(parent)?)?;
            self.index.seek_before(place);
        }
        let gone = gone.map(|(place, len)| self.take_out(place, len));
        let came = new.map(|typed| self.put_new(typed));
        Some(Splice { gone, came })
    }

    /// Integrates a new, visible run and returns its offset.
    fn put_new(&mut self, typed: &NewRun<'_, C>) -> Extent {
        let &NewRun {
            link,
            content,
            extent,
        } = typed;
        let start = link.dots.start;
        let new = NewContent::Seen(content, extent);
        if let Some(place) = self.typed_after(&link) {
            let at = self.index.seek_before(place) + self.index.piece(place).extent();
            self.extend_run(place, start, link.minute, new);
            return at;
        }
        let (place, within) = self.attach(&link);
        let at = self.index.seek_before(place) + self.index.shown_in(place, within);
        self.put_run((place, within), start, link.minute, new);
        at
    }

    /// Returns the span that `run` extends, if it continues its replica's latest run.
    fn typed_after(&self, run: &RunLink) -> Option<SpanPos> {
        let parent = run.parent.filter(|_| is_continuation(run))?;
        let (place, within) = self.locate_near(self.id(parent)?)?;
        let span = self.index.span(place);
        let is_last = within + 1 == span.len();
        (is_last && self.extends_run(span, run.dots.start, run.minute)).then_some(place)
    }
}

/// Whether a run is the right child of the element whose dot directly precedes the run's first dot.
fn is_continuation(run: &RunLink) -> bool {
    let parent = run.parent.filter(|_| run.side == Side::Right);
    parent.is_some_and(|parent| parent.plus(1) == run.dots.start)
}
