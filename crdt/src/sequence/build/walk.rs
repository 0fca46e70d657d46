//! One walk through the tree of runs, in reading order.

use super::{BuildPlan, ChildRange, RunShape};
use crate::sequence::content::Content;
use crate::sequence::index::SpanTreeBuilder;
use crate::sequence::link::ChildSlot;
use crate::sequence::span::{Span, Visibility};
use crate::sequence::table::RunTableView;
use crate::sequence::SPAN_MAX;

/// Goes through the elements in reading order, to fill leaves or, if there is a list for it, to see what is shown; `None` when
/// some are not reached.
pub(super) fn walk<'a, C: Content>(
    items: &'a RunTableView<'_, C>,
    plan: &'a BuildPlan<'_>,
    shown: Option<Vec<C::View<'a>>>,
) -> Option<Traversal<'a, C>> {
    let mut build = Traversal {
        items,
        plan,
        leaves: SpanTreeBuilder::default(),
        shown,
        visited: 0,
        read: 0,
    };
    build.walk();
    // What is not reached hangs, in the end, on itself.
    (build.visited == plan.heads.len()).then_some(build)
}

/// A run on the way through the tree.
struct Visit {
    /// Its number.
    run: u32,
    /// The next of its elements.
    next: u32,
    /// What hangs on the left of its elements; and on the right, before the next in the run.
    left: ChildRange,
    before: ChildRange,
    /// What hangs on the right after the next in the run, which comes when the run is at its end: of the
    /// last element first.
    after: ChildRange,
    /// Those of them that hang on one element.
    group: ChildRange,
    place: PayloadPos,
}

/// Where the next element of a run is in the items.
#[derive(Clone, Copy)]
struct PayloadPos {
    piece: u32,
    /// How many elements of the piece come before it.
    skip: u32,
    /// Where its content is.
    at: usize,
}

/// The runs that are being visited, from the top. In chunks, since it may be as long as there are runs, and
/// what grows in one piece takes thrice its room for a moment.
#[derive(Default)]
struct VisitStack {
    chunks: Vec<Vec<Visit>>,
}

/// Runs of a chunk.
const CHUNK: usize = 256;

impl VisitStack {
    fn push(&mut self, visit: Visit) {
        if self.chunks.last().is_none_or(|last| last.len() == CHUNK) {
            // Of a short text it is hardly ever longer.
            self.chunks.push(Vec::with_capacity(4));
        }
        let last = self.chunks.last_mut();
        last.expect("one was just added").push(visit);
    }

    fn last(&mut self) -> Option<&mut Visit> {
        self.chunks.last_mut()?.last_mut()
    }

    fn pop(&mut self) {
        if let Some(last) = self.chunks.last_mut() {
            last.pop();
            if last.is_empty() {
                self.chunks.pop();
            }
        }
    }
}

/// On the way through the tree, with what came so far.
pub(super) struct Traversal<'a, C: Content> {
    items: &'a RunTableView<'a, C>,
    plan: &'a BuildPlan<'a>,
    pub(super) leaves: SpanTreeBuilder<'a, C>,
    /// What is shown, if that is all that is asked for.
    pub(super) shown: Option<Vec<C::View<'a>>>,
    /// How many runs were reached.
    visited: usize,
    /// Where the next content is, if that lies in reading order.
    read: usize,
}

/// What comes next in reading order.
enum NextVisit {
    /// Elements of the run that is visited.
    Elements {
        upto: u32,
    },
    /// A run that hangs on it.
    Run(u32),
    Done,
}

impl<C: Content> Traversal<'_, C> {
    /// Puts all elements into leaves, in reading order.
    fn walk(&mut self) {
        let plan = self.plan;
        let mut way = VisitStack::default();
        let mut roots = plan.roots;
        while let Some(root) = roots.take_first() {
            way.push(self.visit(root));
            while let Some(visit) = way.last() {
                match visit.step(plan) {
                    NextVisit::Done => way.pop(),
                    NextVisit::Run(child_run) => {
                        let mut visit = self.visit(child_run);
                        let run = &plan.runs[visit.run as usize];
                        if run.child_flags.is_nothing() {
                            self.put(&mut visit, run.len);
                        } else {
                            way.push(visit);
                        }
                    }
                    NextVisit::Elements { upto } => self.put(visit, upto),
                }
            }
        }
    }

    fn visit(&mut self, child_run: u32) -> Visit {
        self.visited += 1;
        let run = self.plan.child_runs[child_run as usize].run;
        let planned = &self.plan.runs[run as usize];
        let mut place = PayloadPos {
            piece: 0,
            skip: 0,
            at: planned.at as usize,
        };
        if planned.shape == RunShape::Pieces {
            place.piece = self.plan.heads[run as usize].piece;
        }
        let [left, before, after] = if planned.child_flags.is_nothing() {
            [ChildRange::default(); 3]
        } else {
            [ChildSlot::Left, ChildSlot::Before, ChildSlot::After]
                .map(|slot| self.plan.children_of(run, slot))
        };
        Visit {
            run,
            next: 0,
            left,
            before,
            after,
            group: ChildRange::default(),
            place,
        }
    }

    /// Puts elements of a run up to one, span by span.
    fn put(&mut self, visit: &mut Visit, upto: u32) {
        let run = self.plan.runs[visit.run as usize];
        while visit.next < upto {
            let place = &mut visit.place;
            let (is_alive, left) = match run.shape {
                RunShape::Alive => (true, upto - visit.next),
                RunShape::Dead => (false, upto - visit.next),
                RunShape::Pieces => {
                    let piece = self.items.pieces[place.piece as usize];
                    // A piece is no longer than its run.
                    let left = piece.len() as u32 - place.skip;
                    (piece.is_alive(), left.min(upto - visit.next))
                }
            };
            let start = run.start().plus(visit.next.into());
            let (len, visibility, max, view) = if is_alive {
                // No further than a span goes, or all would be looked at for each.
                let content = &*self.items.content;
                let at = if self.items.is_in_order {
                    &mut self.read
                } else {
                    &mut place.at
                };
                let (len, shown) = content.fate_from(*at, left.min(SPAN_MAX as u32) as usize);
                let visibility = if shown {
                    Visibility::Shown
                } else {
                    Visibility::Hidden
                };
                let view = content.view_from(*at, len);
                *at += C::raw_len(view);
                (len as u32, visibility, SPAN_MAX, Some(view))
            } else {
                (left, Visibility::Dead, Span::LEN_MAX, None)
            };
            if let Some(shown) = &mut self.shown {
                shown.extend(view.filter(|_| visibility == Visibility::Shown));
            } else {
                // A span is of one run.
                let max = if visit.next == 0 { 0 } else { max };
                self.leaves
                    .push(Span::new(start, len.into(), visibility), view, max);
            }
            visit.next += len;
            place.skip += len;
            if run.shape == RunShape::Pieces
                && u64::from(place.skip) == self.items.pieces[place.piece as usize].len()
            {
                (place.piece, place.skip) = (place.piece + 1, 0);
            }
        }
    }
}

impl Visit {
    fn step(&mut self, plan: &BuildPlan<'_>) -> NextVisit {
        if let Some(child_run) = self.group.take_first() {
            return NextVisit::Run(child_run);
        }
        let on = |child_run: u32| plan.child_runs[child_run as usize].on;
        let mut upto = plan.runs[self.run as usize].len;
        if let Some(on) = self.before.first().map(on) {
            if on < self.next {
                return NextVisit::Run(self.before.take_first().expect("there is one"));
            }
            upto = on + 1;
        }
        if let Some(on) = self.left.first().map(on) {
            if on == self.next {
                return NextVisit::Run(self.left.take_first().expect("there is one"));
            }
            upto = upto.min(on);
        }
        if self.next < upto {
            return NextVisit::Elements { upto };
        }
        // The run is at its end.
        let ChildRange { start, end } = self.after;
        let Some(last) = end.checked_sub(1).filter(|&last| last >= start) else {
            return NextVisit::Done;
        };
        let on_it = (start..last).rev();
        let on_it = on_it.take_while(|&child_run| on(child_run) == on(last));
        let start = last - on_it.count() as u32;
        self.group = ChildRange { start, end };
        self.after.end = start;
        let first = self.group.take_first();
        NextVisit::Run(first.expect("an element that is named has children"))
    }
}
