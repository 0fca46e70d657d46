//! A sequence from nothing: all runs at once, in linear time but for sorting.
//!
//! The runs come in order of dot. What hangs on each is sorted out first; then one walk through the tree
//! gives the elements in reading order, and leaves are filled one after the other. A run at a time would
//! look for its place, cut a span in two, and move what is beside it.

mod walk;

use std::borrow::Cow;

use super::content::Content;
use super::link::{ChildFlags, ChildSlot, Run};
use super::run::Side;
use super::runs::RunStore;
use super::table::{Piece, RunHeader, RunItems, RunTableView};
use super::Sequence;
use crate::id::{Agent, Agents, LocalId};
use crate::ordered;
use walk::walk;

/// A sequence that was built to be checked, and takes the place of an empty one.
pub(crate) type Prebuilt<C> = Box<Sequence<C>>;

/// The sequence of these runs; `None` when something hangs on what is not among them, or on itself. O(n log n).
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
    /// What their sequence shows, without making it; `None` as with [`build`].
    pub(crate) fn shown(&self) -> Option<C> {
        let items = self.columns();
        let plan = BuildPlan::new(&items)?;
        let shown = walk(&items, &plan, Some(Vec::new()))?.shown?;
        Some(C::concat(&shown))
    }
}

impl<C: Content> Sequence<C> {
    /// That of runs in order of dot, whose content lies in reading order; `None` as with [`build`].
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

/// All runs of a sequence and what hangs on what, before its elements are in order.
struct BuildPlan<'a> {
    agents: Agents,
    /// In order of dot. None is the rest of the one before.
    heads: Cow<'a, [RunHeader]>,
    /// What is looked at of each run on the way; and one after the last, which says where the kids of that end.
    runs: Vec<PlannedRun>,
    /// By slot, then by what they hang on: those that hang on the sequence itself come last.
    child_runs: Vec<ChildRun>,
    roots: ChildRange,
}

/// What is looked at of a run on the way through the tree, in as few bytes as can be: it is not in the order of
/// the way that runs lie in memory.
#[derive(Clone, Copy)]
struct PlannedRun {
    seq: u64,
    len: u32,
    /// The first of the kids of each slot; they end where those of the next run begin.
    child_runs: [u32; 3],
    /// Where the content begins of what is all alive.
    at: u32,
    agent: Agent,
    shape: RunShape,
    child_flags: ChildFlags,
}

/// What a run is made of.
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

/// A run as a child.
#[derive(Clone, Copy)]
struct ChildRun {
    run: u32,
    /// On which element of a run it hangs.
    on: u32,
}

/// A run and what it hangs on, to be sorted by that.
#[derive(Clone, Copy)]
struct ParentEdge {
    parent_seq: u64,
    run: u32,
    parent_agent: Agent,
}

/// Some of the kids, by number.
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

/// Whether a run is the rest of the one before.
fn is_continuation(before: &RunHeader, run: &RunHeader) -> bool {
    let last = before.start.plus(before.len - 1);
    run.parent() == Some(last)
        && run.side == Side::Right
        && run.start == last.plus(1)
        && run.minute == before.minute
}

impl<'a> BuildPlan<'a> {
    /// `None` when something hangs on nothing, and of a run that is longer than what bytes can hold of its elements.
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

    /// Finds what hangs on each run, in one pass for each slot; `None` when something hangs on nothing.
    fn attach(&mut self) -> Option<()> {
        // Most hang on the left, where what is typed inside of a text does.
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
        // The kids of the last run end where the next slot begins.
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

    /// The same of one slot.
    fn attach_in(&mut self, slot: ChildSlot, mut edges: Vec<ParentEdge>) -> Option<()> {
        // What is equal keeps its order, which is that of the dots: so are the children of one element.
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
        // What is left hangs on what is between two runs, or before or after all.
        rest.is_empty().then_some(())
    }

    fn children_of(&self, run: u32, slot: ChildSlot) -> ChildRange {
        let (run, slot) = (run as usize, slot as usize);
        ChildRange {
            start: self.runs[run].child_runs[slot],
            end: self.runs[run + 1].child_runs[slot],
        }
    }

    /// What hangs on what.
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
        // Mostly there is one, and room for four was made.
        of.shrink_to_fit();
        RunStore::new(self.agents, of)
    }
}

/// Whether runs are as long as they can be.
pub(super) fn are_joined(heads: &[RunHeader]) -> bool {
    !heads
        .windows(2)
        .any(|pair| is_continuation(&pair[0], &pair[1]))
}

/// Runs that are as long as they can be.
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
