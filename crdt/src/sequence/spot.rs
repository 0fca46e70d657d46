//! All spans of a sequence in order of dot, to be gone through at once.

use super::content::Content;
use super::link::RunLink;
use super::span::Span;
use super::table::Piece;
use super::Sequence;
use crate::{ordered, ReplicaId};

/// A span, and where its content is: in which leaf, and from where on, as [`Content::view_from`] counts.
#[derive(Clone, Copy, Debug)]
pub(super) struct LocatedSpan {
    pub(super) span: Span,
    pub(super) leaf: u32,
    pub(super) at: u32,
}

/// All spans of a sequence, sorted, on the way through them.
pub(super) struct SpansByDot<'a, C> {
    sequence: &'a Sequence<C>,
    /// What all leaves hold, if that was copied into one piece: it is looked at here and there.
    copied: Option<&'a C>,
    spots: std::vec::IntoIter<LocatedSpan>,
    /// The one that was reached.
    spot: Option<LocatedSpan>,
}

impl<C: Content> Sequence<C> {
    /// Puts what has a span each in order of dot; O(n) for a document of any likely size.
    fn sort<T: Copy>(&self, all: &mut Vec<T>, span: impl Fn(&T) -> Span) {
        ordered::sort_bits(all, |one| span(one).seq());
        let ranks = self.runs.agents.ranks();
        if ranks.len() > 1 {
            ordered::sort_bits(all, |one| ranks[usize::from(span(one).agent())].into());
        }
    }

    /// Tells of every run, in order of dot, and what of it is alive. O(n).
    #[inline]
    pub(crate) fn each_run(&self, mut each: impl FnMut(&RunLink, &[Piece])) {
        // What lies between these is deleted, and in a text that was worked on that is most.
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

    /// Who has runs here, in order, and how many.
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

impl<'a, C: Content> SpansByDot<'a, C> {
    /// Tells what became of a run, part by part, with what is alive. Runs come in order.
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
                self.spot = Some(spot.expect("the elements have their places"));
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
