//! Builds a sequence from all of its runs at once, in linear time apart from sorting.
//!
//! The runs are grouped by parent. One in-order traversal of the Fugue tree then fills the leaves
//! from left to right.

use std::borrow::Cow;

use super::btree::insert::SpanTreeBuilder;
use super::content::Content;
use super::payload::{Piece, RunHeader, RunItems, RunTableView};
use super::run::{ChildFlags, ChildSlot, Run};
use super::run_store::RunStore;
use super::span::{Span, Visibility};
use super::{SPAN_MAX, Sequence};
use crate::model::{Agent, Agents, LocalId, Side};
use crate::util::ordered;

/// A sequence built during validation, ready to replace the current one.
pub(crate) type Prebuilt<C> = Box<Sequence<C>>;

/// Builds a sequence, or returns `None` if a parent is missing or cyclic. O(n log n).
pub(super) fn build<C: Content>(items: &RunTableView<'_, C>) -> Option<Sequence<C>> {
    let plan = BuildPlan::new(items)?;
    let index = walk(items, &plan, None)?.leaves.finish();
    Some(Sequence {
        runs: plan.into_runs(),
        index,
        ..Sequence::default()
    })
}

impl<C: Content> RunItems<C> {
    /// Returns the visible content without building a sequence. Returns `None` if a parent is missing or cyclic, like
    /// [`build`].
    pub(crate) fn shown(&self) -> Option<C> {
        let items = self.columns();
        let plan = BuildPlan::new(&items)?;
        let shown = walk(&items, &plan, Some(Vec::new()))?.shown?;
        Some(C::concat(&shown))
    }
}

impl<C: Content> Sequence<C> {
    /// Like [`build`], for runs in dot order whose content is in document order.
    pub(crate) fn in_reading_order(
        heads: &[RunHeader],
        pieces: &[Piece],
        content: &C,
    ) -> Option<Self> {
        build(&RunTableView {
            heads: Cow::Borrowed(heads),
            pieces: Cow::Borrowed(pieces),
            content: Cow::Borrowed(content),
            is_in_order: true,
        })
    }
}

/// The runs and their child lists, before traversal.
struct BuildPlan<'a> {
    agents: Agents,
    /// The runs in dot order. Adjacent runs that could form one run are already merged.
    heads: Cow<'a, [RunHeader]>,
    /// The traversal data of each run, plus a sentinel that ends the last child range.
    runs: Vec<PlannedRun>,
    /// All child runs, grouped by `ChildSlot` (their side of the parent) and then by parent. The root's children come last.
    child_runs: Vec<ChildRun>,
    roots: ChildRange,
}

/// The fields of a run that the traversal needs. The struct is kept small because runs are accessed in random order.
#[derive(Clone, Copy)]
struct PlannedRun {
    seq: u64,
    len: u32,
    /// For each `ChildSlot` (side of the parent), the index of this run's first child in `BuildPlan::child_runs`. The range
    /// ends at the next run's first child.
    child_runs: [u32; 3],
    /// The storage offset (in bytes for text) of the run's live content.
    at: u32,
    agent: Agent,
    shape: RunShape,
    child_flags: ChildFlags,
}

/// Whether a run's elements are all live, all deleted or mixed.
#[derive(Clone, Copy, PartialEq)]
enum RunShape {
    Alive,
    Dead,
    Pieces,
}

impl PlannedRun {
    fn start(&self) -> LocalId {
        LocalId {
            agent: self.agent,
            seq: self.seq,
        }
    }
}

/// A run in its parent's child list.
#[derive(Clone, Copy)]
struct ChildRun {
    run: u32,
    /// The offset of the parent element within its run.
    on: u32,
}

/// A run and its parent, for sorting by parent.
#[derive(Clone, Copy)]
struct ParentEdge {
    parent_seq: u64,
    run: u32,
    parent_agent: Agent,
}

/// A range of indexes into the list of child runs.
#[derive(Clone, Copy, Default, Debug)]
struct ChildRange {
    start: u32,
    end: u32,
}

impl ChildRange {
    fn first(self) -> Option<u32> {
        (self.start < self.end).then_some(self.start)
    }

    fn take_first(&mut self) -> Option<u32> {
        let first = self.first()?;
        self.start += 1;
        Some(first)
    }
}

/// Whether `run` continues `before`, so that both form one run.
fn is_continuation(before: &RunHeader, run: &RunHeader) -> bool {
    let last = before.start.plus(before.len - 1);
    run.parent() == Some(last)
        && run.side == Side::Right
        && run.start == last.plus(1)
        && run.minute == before.minute
}

impl<'a> BuildPlan<'a> {
    /// Groups the runs by parent in preparation for the traversal. Returns `None` if a parent is missing or a run is too
    /// long.
    fn new<C: Content>(items: &'a RunTableView<'_, C>) -> Option<Self> {
        let heads = joined(&items.heads);
        let mut agents = Agents::default();
        let mut runs = Vec::with_capacity(heads.len() + 1);
        for of_one in heads.chunk_by(|a, b| a.start.replica == b.start.replica) {
            let agent = agents.add(of_one[0].start.replica);
            for head in of_one {
                let piece = items.pieces[head.piece as usize];
                let shape = match piece.is_alive() {
                    _ if piece.len() < head.len => RunShape::Pieces,
                    true => RunShape::Alive,
                    false => RunShape::Dead,
                };
                runs.push(PlannedRun {
                    seq: head.start.seq,
                    len: u32::try_from(head.len).ok()?,
                    child_runs: [0; 3],
                    at: head.at,
                    agent,
                    shape,
                    child_flags: ChildFlags::default(),
                });
            }
        }
        let mut plan = Self {
            agents,
            heads,
            runs,
            child_runs: Vec::new(),
            roots: ChildRange::default(),
        };
        plan.attach()?;
        Some(plan)
    }

    /// Groups runs by parent, with one pass per `ChildSlot` (side of the parent). Returns `None` if a parent is missing.
    fn attach(&mut self) -> Option<()> {
        // Preallocate only for left children. Most runs are left children, because typing in the middle of a text creates
        // them.
        let mut edges = [Vec::with_capacity(self.heads.len()), Vec::new(), Vec::new()];
        let mut roots = Vec::new();
        for ((run, head), planned) in (0..).zip(&*self.heads).zip(&self.runs) {
            let Some(parent) = head.parent() else {
                roots.push(run);
                continue;
            };
            let parent = self.agents.id(parent)?;
            let slot = self
                .agents
                .slot_of(head.side, Some(parent), planned.start());
            edges[slot as usize].push(ParentEdge {
                parent_seq: parent.seq,
                run,
                parent_agent: parent.agent,
            });
        }
        self.child_runs.reserve_exact(self.heads.len());
        for slot in [ChildSlot::Left, ChildSlot::Before, ChildSlot::After] {
            self.attach_in(slot, std::mem::take(&mut edges[slot as usize]))?;
        }
        let start = self.child_runs.len() as u32;
        let roots = roots.into_iter().map(|run| ChildRun { run, on: 0 });
        self.child_runs.extend(roots);
        let end = self.child_runs.len() as u32;
        self.roots = ChildRange { start, end };
        // A run's range of children ends where the next run's range starts. Append a sentinel run that provides these ends
        // for the last run.
        let ends = [1, 2].map(|slot| self.runs.first().map_or(0, |run| run.child_runs[slot]));
        self.runs.push(PlannedRun {
            seq: 0,
            len: 0,
            child_runs: [ends[0], ends[1], start],
            at: 0,
            agent: Agent::MAX,
            shape: RunShape::Dead,
            child_flags: ChildFlags::default(),
        });
        Some(())
    }

    /// Groups the child runs in one `ChildSlot` (side of the parent) by parent. Returns `None` if a parent is missing.
    fn attach_in(&mut self, slot: ChildSlot, mut edges: Vec<ParentEdge>) -> Option<()> {
        // The sort is stable, so siblings stay in dot order.
        ordered::sort_bits(&mut edges, |edges| edges.parent_seq);
        ordered::sort_bits(&mut edges, |edges| edges.parent_agent.into());
        let mut rest = &edges[..];
        for run in &mut self.runs {
            let &mut PlannedRun {
                seq, len, agent, ..
            } = run;
            let is_here = |edges: &&ParentEdge| {
                edges.parent_seq.wrapping_sub(seq) < u64::from(len) && edges.parent_agent == agent
            };
            run.child_runs[slot as usize] = self.child_runs.len() as u32;
            while let Some(edges) = rest.first().filter(is_here) {
                rest = &rest[1..];
                let on = (edges.parent_seq - seq) as u32;
                self.child_runs.push(ChildRun { run: edges.run, on });
                run.child_flags
                    .add(slot != ChildSlot::Left && on + 1 == len);
            }
        }
        // Any remaining edge has a parent outside all runs.
        rest.is_empty().then_some(())
    }

    fn children_of(&self, run: u32, slot: ChildSlot) -> ChildRange {
        let (run, slot) = (run as usize, slot as usize);
        ChildRange {
            start: self.runs[run].child_runs[slot],
            end: self.runs[run + 1].child_runs[slot],
        }
    }

    /// Converts the plan to a run store.
    fn into_runs(self) -> RunStore {
        let agents = &self.agents;
        let mut all = self.heads.iter().zip(&self.runs).map(|(head, planned)| {
            let parent = head.parent().and_then(|parent| agents.id(parent));
            let mut run = Run::new(head.start.seq, head.len, parent, head.side, head.minute);
            run.child_flags = planned.child_flags;
            run
        });
        let of_agents = self
            .heads
            .chunk_by(|a, b| a.start.replica == b.start.replica);
        let of = of_agents.map(|heads| {
            let runs = (0..heads.len()).map(|_| all.next().expect("a run for each head"));
            runs.collect()
        });
        let mut of: Vec<_> = of.collect();
        // Most sequences have one author, but `collect` allocates capacity for four.
        of.shrink_to_fit();
        RunStore::new(self.agents, of)
    }
}

/// Whether the runs are maximal, so that no two adjacent runs could be merged into one.
pub(super) fn are_joined(heads: &[RunHeader]) -> bool {
    !heads
        .windows(2)
        .any(|pair| is_continuation(&pair[0], &pair[1]))
}

/// Merges each run that continues the previous one into it.
fn joined(heads: &[RunHeader]) -> Cow<'_, [RunHeader]> {
    if are_joined(heads) {
        return Cow::Borrowed(heads);
    }
    let mut joined: Vec<RunHeader> = Vec::with_capacity(heads.len());
    for head in heads {
        match joined.last_mut() {
            Some(last) if is_continuation(last, head) => last.len += head.len,
            _ => joined.push(*head),
        }
    }
    Cow::Owned(joined)
}

/// Traverses the elements in document order. Collects the visible content if `shown` is `Some`, and
/// otherwise fills leaves. Returns `None` if a run is unreachable.
fn walk<'a, C: Content>(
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
    // A run that the traversal did not reach is part of a parent cycle or descends from one.
    (build.visited == plan.heads.len()).then_some(build)
}

/// The traversal state of one run.
struct Visit {
    /// The index of the run.
    run: u32,
    /// The offset of the next element in the run.
    next: u32,
    /// The unvisited children of this run's elements. `left` holds the left children. `before` holds the right children whose
    /// dot is less than the dot that follows their parent's.
    left: ChildRange,
    before: ChildRange,
    /// The right children whose dot is greater than the dot that follows their parent's. They are visited after all elements
    /// of this run, starting with the children of its last element.
    after: ChildRange,
    /// The right children of one element that are currently being visited, once all elements of this run have been output.
    group: ChildRange,
    place: PayloadPos,
}

/// The position of a run's next element in the payload.
#[derive(Clone, Copy)]
struct PayloadPos {
    piece: u32,
    /// The offset of the element within its piece (a live or deleted part of the run).
    skip: u32,
    /// The storage offset (in bytes for text) of the element's content.
    at: usize,
}

/// The traversal stack. It is chunked because doubling a deep stack would briefly triple its
/// memory.
#[derive(Default)]
struct VisitStack {
    chunks: Vec<Vec<Visit>>,
}

/// The number of visits per chunk of the stack.
const CHUNK: usize = 256;

impl VisitStack {
    fn push(&mut self, visit: Visit) {
        if self.chunks.last().is_none_or(|last| last.len() == CHUNK) {
            // A short text rarely needs a deeper stack.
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

/// The state and output of an in-order traversal of the Fugue tree.
pub(super) struct Traversal<'a, C: Content> {
    items: &'a RunTableView<'a, C>,
    plan: &'a BuildPlan<'a>,
    pub(super) leaves: SpanTreeBuilder<'a, C>,
    /// The visible content, if the traversal collects it instead of building leaves.
    pub(super) shown: Option<Vec<C::View<'a>>>,
    /// The number of runs visited.
    visited: usize,
    /// The storage offset of the next unread content. Used only if the content is stored in document order.
    read: usize,
}

/// The next item in document order.
enum NextVisit {
    /// Elements of the current run.
    Elements {
        upto: u32,
    },
    /// A child run.
    Run(u32),
    Done,
}

impl<C: Content> Traversal<'_, C> {
    /// Outputs all elements in document order.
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

    /// Outputs the run's remaining elements before offset `upto`, one span at a time.
    fn put(&mut self, visit: &mut Visit, upto: u32) {
        let run = self.plan.runs[visit.run as usize];
        while visit.next < upto {
            let place = &mut visit.place;
            let (is_alive, left) = match run.shape {
                RunShape::Alive => (true, upto - visit.next),
                RunShape::Dead => (false, upto - visit.next),
                RunShape::Pieces => {
                    let piece = self.items.pieces[place.piece as usize];
                    // The cast is safe: a piece is part of a run, and run lengths fit in a `u32`.
                    let left = piece.len() as u32 - place.skip;
                    (piece.is_alive(), left.min(upto - visit.next))
                }
            };
            let start = run.start().plus(visit.next.into());
            let (len, visibility, max, view) = if is_alive {
                // Scan at most one span's worth of content. Otherwise a long run would be rescanned for each of its spans.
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
                // A span must not cross a run boundary.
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
                return NextVisit::Run(
                    self.before
                        .take_first()
                        .expect("the collection is not empty"),
                );
            }
            upto = on + 1;
        }
        if let Some(on) = self.left.first().map(on) {
            if on == self.next {
                return NextVisit::Run(
                    self.left.take_first().expect("the collection is not empty"),
                );
            }
            upto = upto.min(on);
        }
        if self.next < upto {
            return NextVisit::Elements { upto };
        }
        // All elements of the run are done. Visit the remaining right children.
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
        NextVisit::Run(first.expect("the group has at least one child"))
    }
}
