//! Freezes short texts into a string and packed runs. In a document with thousands of short texts,
//! a full sequence for each would dominate memory use.

use std::ops::Range;

use super::event::TextPatch;
use super::lazy::{CHUNK_MIN, FrozenSource, LazyText};
use super::payload_view::RunsView;
use super::text::{Revival, TextBody, TextPayload};
use crate::causal::{Change, DotStore};
use crate::model::{Dot, DotRun, DotSet, EditError, Interval, Minute, Side, VersionVector};
use crate::sequence::Unit;
use crate::sequence::{Chars, Content, Extent, ParentGraph, Prebuilt, RunItems, RunLink, Sequence};
use crate::sequence::{NewRun, Splice};

/// Returns the `RunLink` (dots, parent and time) for `content` as a single run under the Fugue root.
pub(super) fn link<C: Content>(start: Dot, minute: Minute, content: &C) -> RunLink {
    let len = content.extent().chars as u64;
    RunLink {
        dots: DotRun { start, len },
        parent: None,
        side: Side::Right,
        minute,
    }
}

impl TextPayload {
    /// Whether the payload has only runs, and `seen` covers all its runs.
    fn are_seen(&self, seen: &VersionVector) -> bool {
        let is_seen = |run: RunLink| run.dots.end() <= seen.get(run.dots.start.replica) + 1;
        self.is_plain() && self.runs.links().all(is_seen)
    }

    /// Whether the payload can be stored without a `Sequence`: it has only runs, fewer than `CHUNK_MIN` live characters,
    /// no dots in `seen`, and no adjacent runs that could be merged.
    fn are_short(&self, seen: &VersionVector) -> bool {
        let mut left = u32::MAX.into();
        let mut fits = |run: RunLink| {
            let DotRun { start, len } = run.dots;
            let rest = u64::checked_sub(left, len);
            left = rest.unwrap_or_default();
            rest.is_some() && seen.get(start.replica) < start.seq
        };
        let living: usize = self.runs.contents().map(|part| part.extent().chars).sum();
        self.is_plain()
            && living < CHUNK_MIN
            && self.runs.links().all(&mut fits)
            && self.runs.many().is_none_or(|runs| runs.frame().is_joined())
    }

    /// Whether dot order equals document order, so that the visible text is known without building a sequence.
    fn are_linear(&self) -> bool {
        match (self.runs.many(), self.runs.lone()) {
            (Some(table), _) => table.frame().is_linear(),
            (None, [run]) => run.parent.is_none() && run.lone().is_some(),
            (None, _) => false,
        }
    }

    /// Whether the runs provably form one complete Fugue tree. This does not build a sequence.
    fn is_connected(&self) -> bool {
        let parent_graph = ParentGraph::among(self.runs.len(), || self.runs.links());
        parent_graph.is_some_and(|parent_graph| parent_graph.finish().1)
    }

    /// Builds a frozen text (a string plus packed runs) if the runs form a whole text. `built` is their `Sequence`, if
    /// one exists.
    fn frozen(&self, built: Option<&Sequence<Chars>>) -> Option<LazyText> {
        if self.are_linear() {
            let shown = self.runs.contents().next()?.clone();
            let source = if let Some(table) = self.runs.many() {
                FrozenSource::Linear(table.frame().into())
            } else {
                let run = self.runs.link(0);
                FrozenSource::Run(run.dots.start, run.minute)
            };
            return Some(LazyText::from_frozen(shown, source));
        }
        let table = self.runs.many()?;
        let shown = match built {
            Some(built) => Chars::concat(&built.contents().collect::<Vec<_>>()),
            None => self.runs.shown()?,
        };
        let runs = (table.frame().into(), table.content().clone());
        Some(LazyText::from_frozen(
            shown,
            FrozenSource::Mixed(Box::new(runs)),
        ))
    }
}

/// A text with at least this many runs keeps its full `Sequence`, because rebuilding it from packed runs would be slow.
const RUNS_MAX: usize = if cfg!(debug_assertions) { 6 } else { 32 };

impl LazyText {
    /// Like [`TextBody::has_revivals`], without building the text's full `Sequence`.
    #[inline]
    pub(crate) fn has_revivals(&self) -> bool {
        match self {
            Self::Built(text) => text.has_revivals(),
            _ => self.chunk().is_some_and(|it| !it.revivals.is_empty()),
        }
    }

    /// Returns `false` if none of `chars` has a revival. It does not build the text's full `Sequence`.
    pub(crate) fn may_revive(&self, chars: &DotSet) -> bool {
        let is_hit = |it: &Revival| chars.parts_in(it.originals).next().is_some();
        (self.chunk()).map_or_else(|| self.has_revivals(), |it| it.revivals.iter().any(is_hit))
    }

    /// Drops the sequence of a short text and keeps its runs and content.
    pub(crate) fn freeze(&mut self) {
        let Self::Built(text) = self else {
            return;
        };
        if !text.marks.is_empty() || text.has_revivals() || text.chars.has_runs(RUNS_MAX) {
            return;
        }
        let from = VersionVector::new();
        let runs = text.chars.known_runs();
        let to = runs.map(|run| (run.start.replica, run.end() - 1)).collect();
        let all = Interval {
            from: &from,
            to: &to,
        };
        let items = TextPayload::from(text.chars.collect(all));
        if items.are_short(&from)
            && let Some(frozen) = items.frozen(Some(&text.chars))
        {
            *self = frozen;
        }
    }

    /// Returns the runs of a text in packed form. Returns `None` if the text is not packed or was loaded from a snapshot chunk.
    pub(crate) fn runs(&self) -> Option<RunsView<'_, Chars>> {
        let Self::Frozen(frozen) = self else {
            return None;
        };
        let shown = &frozen.shown;
        match &frozen.source {
            FrozenSource::Run(start, minute) => Some(RunsView::Lone(Some((
                link(*start, *minute, shown),
                Some(shown),
            )))),
            FrozenSource::Linear(runs) => Some(RunsView::Dense(runs, shown)),
            FrozenSource::Mixed(runs) => Some(RunsView::Dense(&runs.0, &runs.1)),
            FrozenSource::Chunk(..) => None,
        }
    }

    /// Like [`Self::runs`], and also returns whether the runs are all inside `interval` or all outside it.
    /// Returns `None` if only some of their dots are inside.
    pub(crate) fn runs_in(&self, interval: Interval<'_>) -> Option<(RunsView<'_, Chars>, bool)> {
        let runs = self.runs()?;
        let (mut are_in, mut are_out) = (true, true);
        runs.for_each_dots(|DotRun { start, len }| {
            let from = interval.from.get(start.replica);
            let to = interval.to.get(start.replica);
            let last = start.seq + len - 1;
            are_in &= from < start.seq && last <= to;
            are_out &= last <= from || to < start.seq;
        });
        (are_in || are_out).then_some((runs, are_in))
    }

    /// Like [`DotStore::collect`], but avoids building the text's full `Sequence` if possible.
    pub(crate) fn collect(&self, interval: Interval<'_>) -> TextPayload {
        match self.runs_in(interval) {
            None => TextPayload {
                runs: if self.has_revivals() {
                    RunItems::from(&self.runs_view(interval))
                } else {
                    self.chars.collect(interval)
                },
                marks: self.marks.collect(interval),
                revivals: self.collect_revivals(interval).into(),
            },
            Some((_, false)) => TextPayload::default(),
            Some((runs, true)) => RunItems::from(&runs).into(),
        }
    }

    /// Like [`DotStore::live_in`], but avoids building the text's full `Sequence` if possible.
    pub(crate) fn live_in(&self, interval: Interval<'_>) -> DotSet {
        match self.runs_in(interval) {
            None => {
                let mut live = self.without_revived(self.chars.live_in(interval));
                for (replica, first, last) in interval.spans().filter(|_| self.has_revivals()) {
                    let (start, len) = (Dot::new(replica, first), last - first + 1);
                    for (dots, _) in self.revivals_in(DotRun { start, len }) {
                        live.insert_run(dots);
                    }
                }
                live.extend(&self.marks.live_in(interval));
                live
            }
            Some((_, false)) => DotSet::new(),
            Some((runs, true)) => Sequence::dots_of(&RunItems::from(&runs)),
        }
    }

    /// Whether `items` are known to be valid without building the text's full `Sequence`: either they hold nothing new,
    /// or they form a whole short text and this one is empty.
    pub(crate) fn takes(&self, items: &TextPayload, seen: &VersionVector) -> bool {
        match self {
            Self::Built(_) => false,
            Self::Empty if items.are_short(seen) => items.are_linear() || items.is_connected(),
            Self::Empty | Self::Frozen(_) => items.are_seen(seen),
        }
    }

    /// Like [`TextBody::replace`]. The first insertion into an empty text may avoid building a full `Sequence`.
    pub(crate) fn replace(
        &mut self,
        unit: Unit,
        range: Range<usize>,
        text: &str,
        change: &mut Change,
    ) -> Result<(Extent, Extent), EditError> {
        if !matches!(self, Self::Empty) || range != (0..0) {
            return TextBody::replace(self, unit, range, text, change);
        }
        let chars = Chars::from(text);
        let len = chars.extent().chars;
        if len == 0 || len >= CHUNK_MIN {
            return TextBody::replace(self, unit, range, text, change);
        }
        let source = FrozenSource::Run(change.dots(len as u64), change.stamp().into());
        *self = Self::from_frozen(chars, source);
        Ok(<(Extent, Extent)>::default())
    }

    /// Merges the first run of an empty text in packed form. Returns `None` without changes for any other text or run.
    #[inline]
    pub(crate) fn start_packed(&mut self, run: &NewRun<'_, Chars>) -> Option<Splice> {
        if !matches!(self, Self::Empty)
            || run.link.parent.is_some()
            || run.extent.chars >= CHUNK_MIN
        {
            return None;
        }
        let source = FrozenSource::Run(run.link.dots.start, run.link.minute);
        *self = Self::from_frozen(run.content.into(), source);
        let (gone, came) = (None, Some(Extent::default()));
        Some(Splice { gone, came })
    }

    /// Returns the run metadata and text of `dots`, like [`Sequence::typed`], without building the full `Sequence`.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn typed(&self, dots: DotRun) -> Option<(RunLink, &str)> {
        if let Self::Built(text) = self {
            return text.chars.typed(dots);
        }
        match self.runs()? {
            RunsView::Lone(Some((run, Some(chars)))) if run.dots == dots => {
                Some((run, chars.as_str()))
            }
            _ => None,
        }
    }

    /// Merges a payload like [`TextBody::join`], but avoids building the text's full `Sequence` if possible.
    pub(crate) fn join(
        &mut self,
        items: &TextPayload,
        built: Option<Prebuilt<Chars>>,
        (seen, emits_events): (&VersionVector, bool),
    ) -> Vec<TextPatch> {
        if matches!(self, Self::Empty)
            && items.are_short(seen)
            && let Some(frozen) = items.frozen(built.as_deref())
        {
            *self = frozen;
            let shown = emits_events.then(|| self.to_string());
            let event = shown
                .filter(|shown| !shown.is_empty())
                .map(|inserted| TextPatch {
                    at: Extent::default(),
                    deleted: Extent::default(),
                    inserted,
                });
            return event.into_iter().collect();
        }
        if !matches!(self, Self::Built(_)) && items.are_seen(seen) {
            return Vec::new();
        }
        TextBody::join(self, items, built, (seen, emits_events))
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::primitives::{PieceItem, RunItem};
    use crate::testing::test;
    use crate::{ReplicaId, Timestamp};

    fn run(seq: u64, parent: Option<u64>, side: Side, text: &str) -> RunItem<Chars> {
        let dot = |seq| Dot::new(ReplicaId::new(1), seq);
        let pieces = PieceItem {
            len: text.len() as u64,
            content: Some(text.into()),
        };
        RunItem {
            start: dot(seq),
            parent: parent.map(dot),
            side,
            minute: Minute::default(),
            pieces: pieces.into(),
        }
    }

    fn text(runs: &[RunItem<Chars>]) -> LazyText {
        let items = TextPayload {
            runs: runs.to_vec().into(),
            marks: Vec::new(),
            revivals: Box::default(),
        };
        let mut text = LazyText::default();
        let patches = text.join(&items, None, (&VersionVector::new(), true));
        assert_eq!(patches.len(), 1);
        assert_eq!(patches[0].inserted, text.to_string());
        text
    }

    #[test]
    fn merged_text_with_insertion_in_the_middle_stays_packed() {
        let text = text(&[
            run(1, None, Side::Right, "held"),
            run(9, Some(4), Side::Left, "p he"),
        ]);
        assert_eq!(text.to_string(), "help hed");
        assert!(matches!(text, LazyText::Frozen(_)));
    }

    #[test]
    fn packing_an_edited_text_preserves_content_and_allows_edits() {
        let mut text = text(&[run(1, None, Side::Right, "held")]);
        let mut seq = 4;
        let mut type_in = |text: &mut LazyText, range: Range<usize>, typed: &str| {
            let replica = ReplicaId::new(1);
            let mut change = Change::new(replica, seq, Timestamp::new(seq, 0));
            let written = text.replace(Unit::Chars, range, typed, &mut change);
            written.expect("inside of the text");
            seq = change.last();
        };
        type_in(&mut text, 2..3, "a");
        type_in(&mut text, 4..4, "y");
        assert!(matches!(text, LazyText::Built(_)));
        let version = [(ReplicaId::new(1), 9)].into_iter().collect();
        let none = VersionVector::new();
        let all = Interval {
            from: &none,
            to: &version,
        };
        let before = text.collect(all);
        text.freeze();
        assert!(matches!(text, LazyText::Frozen(_)));
        assert_eq!(text.to_string(), "heady");
        assert_eq!(text.collect(all), before);
        type_in(&mut text, 0..1, "b");
        assert_eq!(text.to_string(), "beady");
    }

    /// A malicious peer may send one run as two. The packed text must merge them, as a full `Sequence` would.
    #[test]
    fn run_received_in_two_parts_is_stored_as_one() {
        let text = text(&[
            run(1, None, Side::Right, "he"),
            run(3, Some(2), Side::Right, "lp"),
        ]);
        let versions = [
            VersionVector::new(),
            [(ReplicaId::new(1), 4)].into_iter().collect(),
        ];
        let all = Interval {
            from: &versions[0],
            to: &versions[1],
        };
        assert_eq!(text.collect(all).runs.len(), 1);
    }
}
