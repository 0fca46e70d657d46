//! Merges many runs by rebuilding the sequence, using a scan of its spans in dot order.

use super::bulk_load::{Prebuilt, build};
use super::content::{Content, Extent};
use super::integrate::PatchBuilder;
use super::payload::{Piece, RunCollector, RunTable, TableBuilder};
use super::run::RunLink;
use super::span::{Span, Visibility};
use super::{Patch, Sequence};
use crate::model::{ReplicaId, VersionVector};
use crate::util::ordered;

/// A merge rebuilds the whole sequence only if it has at least this many incoming runs. Small in debug builds, for test
/// coverage.
const REBUILD_MIN: usize = if cfg!(debug_assertions) { 3 } else { 64 };

/// Inserting one run into a sequence takes about as long as processing this many runs in a full rebuild.
const REBUILD_RATIO: usize = 4;

impl<C: Content> Sequence<C> {
    /// Rebuilds the sequence with the new runs. Returns `None` if inserting them one by one is faster, a parent was
    /// garbage-collected, or elements were moved. O(n log n).
    pub(super) fn bulk_merged(
        &self,
        items: &RunTable<C>,
        seen: &VersionVector,
    ) -> Option<Prebuilt<C>> {
        // WebAssembly omits this optimization to reduce code size.
        if cfg!(target_arch = "wasm32") {
            return None;
        }
        let count = items.frame().heads().len();
        let is_quicker = count >= REBUILD_MIN && !self.has_runs(count * REBUILD_RATIO);
        if !is_quicker || !self.is_rebuildable() {
            return None;
        }
        let copied = self.index.copied();
        let mut spans = self.in_order(copied.as_ref());
        let mut parts = RunCollector::with_capacity(2 * count);
        let mut table = TableBuilder::with_capacity(2 * count);
        let mut own = self.runs.all().peekable();
        let new = items.frame().heads().iter().zip(0..);
        let new = new.filter_map(|(head, run)| {
            let link = head.link();
            Some((run, link.after(seen.get(link.dots.start.replica))?))
        });
        let mut new = new.peekable();
        loop {
            let start = new.peek().map(|(_, link)| link.dots.start);
            let before = |link: &RunLink| start.is_none_or(|start| link.dots.start < start);
            let link = if let Some(link) = own.next_if(before) {
                spans.each_part(&link, |len, is_alive, view| {
                    parts.push(len, is_alive, view);
                });
                link
            } else if let Some((run, link)) = new.next() {
                items.each_part(run, link.dots.len, |len, view| {
                    parts.push(len, view.is_some(), view);
                });
                link
            } else {
                break;
            };
            parts.close(&link, &mut table);
        }
        parts.finish(&mut table);
        let table = table.finish();
        build(&table.frame().columns(table.content())).map(Box::new)
    }

    /// Whether every element that is not a tombstone still has the visibility that it was inserted with. Moves change
    /// visibility, and a rebuild would lose those changes.
    fn is_rebuildable(&self) -> bool {
        let is_plain = |visibility| matches!(visibility, Visibility::Shown | Visibility::Dead);
        let is_shown = |content: &C| {
            let len = content.extent().chars;
            content.fate(0..len) == (len, true)
        };
        let mut pieces = self.index.pieces();
        pieces.all(|piece| is_plain(piece.span.visibility())) && self.all_contents().all(is_shown)
    }

    /// Appends insertion patches, in document order, for the visible elements that are not in
    /// `seen`.
    pub(super) fn patches_after(&self, seen: &VersionVector, patches: &mut Vec<Patch<C>>) {
        let mut builder = PatchBuilder::new(patches);
        let mut at = Extent::default();
        for piece in self.index.pieces() {
            let start = self.dot_of(piece.span.start());
            let old = (seen.get(start.replica) + 1).saturating_sub(start.seq);
            let old = old.min(piece.span.len()) as usize;
            let (all, before) = (piece.extent(), piece.extent_to(old));
            if piece.span.visibility().is_shown() && before < all {
                let new = piece.view(old..piece.span.len() as usize);
                builder.came(at + before, all - before, new);
            }
            at += all;
        }
    }

    /// Radix-sorts items by the first dot of their span. O(n) for any realistic document.
    fn sort<T: Copy>(&self, all: &mut Vec<T>, span: impl Fn(&T) -> Span) {
        ordered::sort_bits(all, |one| span(one).seq());
        let ranks = self.runs.agents.ranks();
        if ranks.len() > 1 {
            ordered::sort_bits(all, |one| ranks[usize::from(span(one).agent())].into());
        }
    }

    /// Calls `each` with every run and its live and deleted pieces, in dot order. O(n).
    #[inline]
    pub(crate) fn each_run(&self, mut each: impl FnMut(&RunLink, &[Piece])) {
        // Sort only the live spans and infer the tombstones, which dominate a heavily edited text.
        let mut living = self.index.living();
        self.sort(&mut living, |&span| span);
        let (mut living, mut pieces) = (&living[..], Vec::new());
        self.runs.each(|agent, run| {
            let (mut at, end) = (run.dots.start.seq, run.dots.end());
            while let [span, rest @ ..] = living {
                if span.seq() >= end || span.agent() != agent {
                    break;
                }
                if at < span.seq() {
                    pieces.push(Piece::new(span.seq() - at, false));
                }
                Piece::new(span.len(), true).add_to(&mut pieces);
                (at, living) = (span.end().seq, rest);
            }
            if at < end {
                pieces.push(Piece::new(end - at, false));
            }
            each(run, &pieces);
            pieces.clear();
        });
    }

    /// Returns the number of runs per replica, in replica order.
    pub(crate) fn run_counts(&self) -> impl Iterator<Item = (ReplicaId, usize)> + '_ {
        self.runs.counts()
    }

    pub(super) fn in_order<'a>(&'a self, copied: Option<&'a C>) -> SpansByDot<'a, C> {
        let mut spots = self.index.spots(copied.is_some());
        self.sort(&mut spots, |spot| spot.span);
        SpansByDot {
            sequence: self,
            copied,
            spots: spots.into_iter(),
            spot: None,
        }
    }
}

/// A span, with the leaf that holds its content and the content's storage offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocatedSpan {
    pub(super) span: Span,
    pub(super) leaf: u32,
    pub(super) at: u32,
}

/// A cursor over all spans in dot order.
pub(crate) struct SpansByDot<'a, C> {
    sequence: &'a Sequence<C>,
    /// The concatenated content of all leaves, if it was copied to speed up random access.
    copied: Option<&'a C>,
    spots: std::vec::IntoIter<LocatedSpan>,
    /// The current span.
    spot: Option<LocatedSpan>,
}

impl<'a, C: Content> SpansByDot<'a, C> {
    /// Calls `part` with the length, liveness and live content of each part of `run`. Runs must be
    /// passed in dot order.
    pub(super) fn each_part(
        &mut self,
        run: &RunLink,
        mut part: impl FnMut(u64, bool, Option<C::View<'a>>),
    ) {
        let end = run.dots.end();
        let next = self.sequence.id(run.dots.start);
        let mut next = next.expect("the elements are known");
        while next.seq < end {
            let found = self
                .spot
                .and_then(|spot| Some((spot, spot.span.find(next)?)));
            let Some((spot, within)) = found else {
                let spot = self.spots.next();
                self.spot = Some(spot.expect("every element has a span"));
                continue;
            };
            let len = spot.span.end().seq.min(end) - next.seq;
            let is_alive = spot.span.visibility().is_alive();
            let content = || self.view(spot, within as usize, len as usize);
            part(len, is_alive, is_alive.then(content));
            next.seq += len;
        }
    }

    fn view(&self, spot: LocatedSpan, skip: usize, len: usize) -> C::View<'a> {
        let own = || self.sequence.index.content(spot.leaf);
        let content = self.copied.unwrap_or_else(own);
        let mut at = spot.at as usize;
        if skip > 0 {
            at += content.raw_len_from(at, skip);
        }
        content.view_from(at, len)
    }
}
