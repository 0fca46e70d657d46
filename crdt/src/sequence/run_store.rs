//! The run-length-encoded Fugue tree, indexed by ID and, on demand, by parent.

use std::cmp::Ordering;
use std::sync::OnceLock;

use super::Chunks;
use super::run::{ChildEntry, ChildSlot, Run, RunLink, parent_key};
use crate::model::{Agent, Agents, Dot, DotRun, LocalId, Minute, ReplicaId, Side};
use crate::util::{Position, ordered, plain};

/// All runs, by replica and by parent.
#[derive(Clone, Default, Debug)]
pub(crate) struct RunStore {
    pub(super) agents: Agents,
    /// The runs of each replica, indexed by `Agent` and sorted by sequence number.
    of: Vec<Chunks<Run>>,
    /// The child index, sorted by parent and child. It is built on demand, as most insertions do
    /// not need it.
    children: OnceLock<Chunks<ChildEntry>>,
    /// The position of the last lookup or appended run, as a hint. An edit looks up the same run several times.
    near: Position,
}

impl RunStore {
    pub(super) fn compare(&self, a: LocalId, b: LocalId) -> Ordering {
        self.agents.compare(a, b)
    }

    pub(super) fn slot_of(&self, side: Side, parent: Option<LocalId>, start: LocalId) -> ChildSlot {
        self.agents.slot_of(side, parent, start)
    }

    fn runs(&self, agent: Agent) -> Option<&Chunks<Run>> {
        self.of.get(usize::from(agent))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.of.iter().all(|runs| runs.last().is_none())
    }

    /// Returns the parent-to-children index, building it if needed.
    pub(super) fn listed(&self) -> &Chunks<ChildEntry> {
        self.children.get_or_init(|| {
            let runs = self.agents.in_order().flat_map(|agent| {
                let runs = self.runs(agent).into_iter().flat_map(Chunks::iter);
                runs.map(move |run| self.listing(agent, run))
            });
            let mut listed: Vec<ChildEntry> = runs.collect();
            // The sort is stable, so siblings stay in dot order.
            ordered::sort_bits(&mut listed, |listed| listed.place() as u64);
            ordered::sort_bits(&mut listed, |listed| (listed.place() >> 64) as u64);
            Chunks::copied(&listed)
        })
    }

    /// Frees the parent-to-children index until it is needed again.
    pub(super) fn drop_child_index(&mut self) {
        self.children = OnceLock::new();
    }

    /// Returns a run's entry in the parent-to-children index.
    fn listing(&self, agent: Agent, run: &Run) -> ChildEntry {
        let (start, parent) = (
            LocalId {
                agent,
                seq: run.seq,
            },
            run.parent(),
        );
        ChildEntry::new(self.slot_of(run.side, parent, start), parent, start)
    }

    pub(super) fn minute_of(&self, dot: Dot) -> Option<Minute> {
        Some(self.find(self.agents.id(dot)?)?.1.minute)
    }

    /// Like [`Self::find`], but caches the position for the next lookup.
    #[inline]
    pub(super) fn seek(&mut self, id: LocalId) -> Option<Run> {
        let (at, &run) = self.find(id)?;
        self.near = at;
        Some(run)
    }

    /// Returns the run that contains `id`. O(log runs).
    pub(super) fn find(&self, id: LocalId) -> Option<(Position, &Run)> {
        let runs = self.runs(id.agent)?;
        let has_it = |run: &&Run| id.seq.wrapping_sub(run.seq) < run.len;
        if let Some(run) = runs.get_exact(self.near).filter(has_it) {
            return Some((self.near, run));
        }
        runs.last_before(|run| run.seq <= id.seq)
            .filter(|(_, run)| has_it(run))
    }

    pub(super) fn run(&self, id: LocalId) -> &Run {
        self.find(id).expect("the element is in the sequence").1
    }

    /// Returns the dots of the run that contains `dot`. O(log runs).
    pub(super) fn run_of(&self, dot: Dot) -> Option<DotRun> {
        let (_, run) = self.find(self.agents.id(dot)?)?;
        Some(DotRun {
            start: Dot::new(dot.replica, run.seq),
            len: run.len,
        })
    }

    /// Iterates over all runs in dot order.
    pub(super) fn all(&self) -> impl Iterator<Item = RunLink> + '_ {
        plain(self.agents.in_order().flat_map(move |agent| {
            let replica = self.agents.replica(agent);
            let runs = self.runs(agent).into_iter().flat_map(Chunks::iter);
            runs.map(move |run| self.link(replica, run, run.seq, run.len))
        }))
    }

    /// Calls `each` with every run and its replica's index, in dot order. This is faster than [`Self::all`].
    #[inline]
    pub(super) fn each(&self, mut each: impl FnMut(Agent, &RunLink)) {
        for agent in self.agents.in_order() {
            let replica = self.agents.replica(agent);
            let Some(runs) = self.runs(agent) else {
                continue;
            };
            for run in runs.entries() {
                each(agent, &self.link(replica, run, run.seq, run.len));
            }
        }
    }

    /// Returns the number of runs per replica, in replica order.
    pub(super) fn counts(&self) -> impl Iterator<Item = (ReplicaId, usize)> + '_ {
        self.agents.in_order().filter_map(|agent| {
            let count = self.runs(agent)?.len();
            (count > 0).then(|| (self.agents.replica(agent), count))
        })
    }

    /// Returns the earliest minute of insertion.
    pub(super) fn first_minute(&self) -> Option<Minute> {
        let runs = self.of.iter().flat_map(Chunks::entries);
        runs.map(|run| run.minute).min()
    }

    /// Returns the latest run of the replica with index `agent`.
    #[inline]
    pub(super) fn last_of(&self, agent: Agent) -> Option<&Run> {
        self.runs(agent)?.last()
    }

    /// Extends the latest run of the replica with index `agent` by `by` elements.
    #[inline(always)]
    pub(super) fn lengthen_last(&mut self, agent: Agent, by: u64) {
        let runs = &mut self.of[usize::from(agent)];
        runs.last_mut().expect("the replica has a run").len += by;
    }

    /// Adds a run, or extends the run that it continues. `agent` must already be in `self.agents`.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub(super) fn insert(&mut self, agent: Agent, new: Run) {
        if self.of.len() <= usize::from(agent) {
            // Most sequences have one author.
            if self.of.is_empty() {
                self.of.reserve_exact(1);
            }
            self.of.resize_with(usize::from(agent) + 1, Chunks::default);
        }
        if let Some(parent) = new.parent().filter(|_| new.side == Side::Right) {
            let (at, _) = self.find(parent).expect("the parent is there");
            let before = self.of[usize::from(parent.agent)]
                .get_mut(at)
                .expect("just found");
            let is_at_end = before.end() == parent.seq + 1;
            let is_next = parent.agent == agent && parent.seq + 1 == new.seq;
            if is_at_end && is_next && before.minute == new.minute {
                before.len += new.len;
                before.child_flags.set_at_end(false);
                return;
            }
            before.child_flags.add(is_at_end);
        }
        let runs = &mut self.of[usize::from(agent)];
        if runs.last().is_none_or(|last| last.seq < new.seq) {
            self.near = runs.push(new);
        } else {
            runs.insert(runs.seek(|run| run.seq < new.seq), new);
        }
        if let Some(children) = self.children.get() {
            let listed = self.listing(agent, &new);
            let at = self.listed_at(children, &listed);
            let children = self.children.get_mut();
            children
                .expect("the child index is built")
                .insert(at, listed);
        }
    }

    /// Creates a store from the runs of each replica in `agents`.
    pub(super) fn new(agents: Agents, of: Vec<Chunks<Run>>) -> Self {
        Self {
            agents,
            of,
            ..Self::default()
        }
    }

    /// Returns the position of `new` in the child index, or its insertion point.
    pub(super) fn listed_at(&self, children: &Chunks<ChildEntry>, new: &ChildEntry) -> Position {
        let place = new.place();
        children.seek(|listed| {
            let other = listed.place();
            other < place || other == place && self.compare(listed.child(), new.child()).is_lt()
        })
    }

    /// Drops the elements in `run`. The caller must drop their descendants too, so each stored run loses a suffix or
    /// disappears.
    pub(super) fn drop_run(&mut self, run: DotRun) {
        let Some(agent) = self.agents.find(run.start.replica) else {
            return;
        };
        let (seq, end) = (run.start.seq, run.start.seq + run.len);
        loop {
            let runs = &mut self.of[usize::from(agent)];
            let last = runs.last_before(|run| run.seq < end);
            let Some((at, &whole)) = last.filter(|(_, run)| run.end() > seq) else {
                return;
            };
            if whole.seq < seq {
                runs.get_mut(at).expect("just found").len = seq - whole.seq;
                self.refresh_end_flag(LocalId {
                    agent,
                    seq: seq - 1,
                });
                return;
            }
            runs.remove(at);
            if let Some(children) = self.children.get() {
                let listed = self.listing(agent, &whole);
                let at = children.at(self.listed_at(children, &listed));
                debug_assert_eq!(children.get(at), Some(&listed), "every run is a child");
                self.children
                    .get_mut()
                    .expect("the child index is built")
                    .remove(at);
            }
            if let Some(parent) = whole.parent() {
                self.refresh_end_flag(parent);
            }
        }
    }

    /// Recomputes whether the element that ends a run has a right child.
    fn refresh_end_flag(&mut self, id: LocalId) {
        let found = self
            .find(id)
            .filter(|(_, run)| run.end() == id.seq + 1 && !run.child_flags.is_nothing());
        let Some((at, _)) = found else { return };
        let is_present = self.has_child(id);
        let run = self.of[usize::from(id.agent)]
            .get_mut(at)
            .expect("just found");
        run.child_flags.set_at_end(is_present);
    }

    /// Whether another run is a right child of the element.
    fn has_child(&self, id: LocalId) -> bool {
        let slots = [ChildSlot::Before, ChildSlot::After];
        slots
            .iter()
            .any(|&slot| self.first_child(slot, Some(id)).is_some())
    }

    /// Returns the whole run that holds an element.
    pub(super) fn around(&self, Dot { replica, seq }: Dot) -> Option<RunLink> {
        let runs = self.runs(self.agents.find(replica)?)?;
        let (_, run) = runs.last_before(|run| run.seq <= seq)?;
        (seq < run.end()).then(|| self.link(replica, run, run.seq, run.len))
    }

    /// Iterates in dot order over the runs of `replica`, clipped to `first..=last`.
    pub(super) fn between(
        &self,
        replica: ReplicaId,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = RunLink> + '_ {
        let runs = self.agents.find(replica).and_then(|agent| self.runs(agent));
        let runs = runs.into_iter().flat_map(move |runs| {
            let before = runs.last_before(|run| run.seq <= first);
            let at = before.map_or_else(Position::default, |(at, run)| {
                if run.end() > first { at } else { at.after() }
            });
            runs.iter_from(at).take_while(move |run| run.seq <= last)
        });
        plain(runs.map(move |run| {
            let from = first.max(run.seq);
            self.link(replica, run, from, run.end().min(last + 1) - from)
        }))
    }

    /// Returns the Fugue parent, side and time of `dots` if they lie within one run. O(log runs).
    pub(super) fn part_of(&self, dots: DotRun) -> Option<RunLink> {
        let (_, run) = self.find(self.agents.id(dots.start)?)?;
        let Dot { replica, seq } = dots.start;
        (dots.end() <= run.end()).then(|| self.link(replica, run, seq, dots.len))
    }

    /// Returns the dots, Fugue parent, side and time of `len` elements of `run`, from sequence number `from` on.
    fn link(&self, replica: ReplicaId, run: &Run, from: u64, len: u64) -> RunLink {
        let start = Dot::new(replica, from);
        let (parent, side) = if from == run.seq {
            let parent = run.parent().map(|parent| self.agents.dot(parent));
            (parent, run.side)
        } else {
            (Some(Dot::new(replica, from - 1)), Side::Right)
        };
        RunLink {
            dots: DotRun { start, len },
            parent,
            side,
            minute: run.minute,
        }
    }

    /// The next element of the same run, which is this one's right child.
    pub(super) fn continuation(&self, id: LocalId) -> Option<LocalId> {
        let (_, run) = self.find(id)?;
        (id.seq + 1 < run.end()).then(|| id.plus(1))
    }

    /// Iterates over the child runs of a parent that are in one `ChildSlot` (side of the parent).
    fn children(
        &self,
        slot: ChildSlot,
        parent: Option<LocalId>,
    ) -> impl Iterator<Item = LocalId> + '_ {
        let parent_key = parent_key(slot, parent);
        let children = self.listed();
        let at = children.seek(|listed| listed.place() < parent_key);
        let listed = children.iter_from(at);
        plain(
            listed
                .take_while(move |listed| listed.place() == parent_key)
                .map(ChildEntry::child),
        )
    }

    pub(super) fn first_child(&self, slot: ChildSlot, parent: Option<LocalId>) -> Option<LocalId> {
        self.children(slot, parent).next()
    }

    pub(super) fn last_child(&self, slot: ChildSlot, parent: Option<LocalId>) -> Option<LocalId> {
        let parent_key = parent_key(slot, parent);
        let (_, listed) = self
            .listed()
            .last_before(|listed| listed.place() <= parent_key)?;
        (listed.place() == parent_key).then(|| listed.child())
    }

    /// Checks the runs, their child flags and the child index against each other.
    #[cfg(any(test, debug_assertions))]
    pub(super) fn assert_invariants(&self) {
        let mut fresh = self.clone();
        fresh.children = OnceLock::new();
        let children = fresh.listed();
        if let Some(kept) = self.children.get() {
            assert!(kept.iter().eq(children.iter()), "all runs are listed");
        }
        for listed in children.iter() {
            let (child, parent) = (listed.child(), super::run::unpacked(listed.parent()));
            let run = self.run(child);
            assert_eq!(run.seq, child.seq);
            assert_eq!(run.parent(), parent);
            assert_eq!(self.slot_of(run.side, parent, child), listed.slot);
            let child_flags = |parent| self.run(parent).child_flags;
            assert!(
                run.side == Side::Left
                    || parent.is_none_or(|parent| !child_flags(parent).is_nothing())
            );
            let before = parent.filter(|p| listed.slot != ChildSlot::Left && p.plus(1) == child);
            assert!(
                before.is_none_or(|before| self.continuation(before).is_some()
                    || self.run(before).minute != run.minute),
                "runs are maximal"
            );
        }
        for agent in self.agents.in_order() {
            for run in self.runs(agent).into_iter().flat_map(Chunks::iter) {
                let last = LocalId {
                    agent,
                    seq: run.end() - 1,
                };
                let is_at_end = run.child_flags.at_end();
                assert_eq!(
                    is_at_end,
                    fresh.has_child(last),
                    "the flag for a right child of the last element"
                );
            }
        }
        let all = children.iter().zip(children.iter().skip(1));
        for (a, b) in all {
            let order = a.place().cmp(&b.place());
            let order = order.then_with(|| self.compare(a.child(), b.child()));
            assert!(order.is_lt(), "children are in order");
        }
        let count: usize = self.of.iter().map(Chunks::len).sum();
        assert_eq!(count, children.len(), "every run is a child once");
    }
}
