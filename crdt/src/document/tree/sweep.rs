//! Letting go of containers that are of no use, and of the skeletons of what was erased; and what
//! comes back of them.

use crate::ordered::BTreeSet;

use super::{Container, ContainerId, Tree};
use crate::document::path::Key;
use crate::{Dot, DotRun, DotSet};

/// For so many containers that may be of no use the room is kept from one edit to the next.
const LOOSE: usize = 16;

impl Tree {
    /// Notes that dots were erased by the change `by`. What is alive of them was removed before.
    pub(crate) fn erase(&mut self, by: Dot, runs: Vec<DotRun>) {
        self.departed.clear(&mut self.containers.loose);
        self.loosen_homes(&runs);
        self.erasures.insert(by, runs);
    }

    /// Whether anything was ever erased.
    pub(crate) fn has_erasures(&self) -> bool {
        !self.erasures.is_empty()
    }

    /// All that was erased.
    pub(crate) fn erased_dots(&self) -> &DotSet {
        self.erasures.dots()
    }

    /// What the changes from this one on erased, of the same replica.
    pub(crate) fn erased_after(&self, first: Dot) -> Vec<(Dot, Vec<DotRun>)> {
        self.erasures.after(first)
    }

    /// Keeps the skeletons of what is erased, or lets go of them.
    pub(crate) fn keep_skeletons(&mut self, keep: bool) {
        self.keeps_skeletons = keep;
        let erased: Vec<DotRun> = self.erasures.dots().runs().collect();
        self.loosen_homes(&erased);
        self.sweep();
    }

    /// The containers of these dots may be of no use now.
    pub(super) fn loosen_homes(&mut self, runs: &[DotRun]) {
        for &run in runs {
            self.homes.each_of(run, |_, id| {
                if self.containers.loose.last() != Some(&id) {
                    self.containers.loose.push(id);
                }
            });
        }
    }

    /// Those of the dots that are alive.
    pub(crate) fn living_of(&self, dots: &DotSet) -> DotSet {
        let homes = dots.runs().flat_map(|run| self.homes.of(run));
        let homes: BTreeSet<ContainerId> = homes.map(|(_, id)| id).collect();
        let mut living = self.erasures.dots_of_records();
        for id in homes {
            living.extend(&self.get(id).body.live());
        }
        living
    }

    /// Lets go of the containers that became of no use since the last time. To be called when nobody
    /// holds the number of a container.
    #[inline]
    pub(crate) fn sweep(&mut self) {
        if !self.containers.loose.is_empty() {
            self.sweep_loose();
        }
    }

    fn sweep_loose(&mut self) {
        while let Some(id) = self.containers.loose.pop() {
            if !self.is_of_use(id) {
                self.let_go(id);
            }
        }
        self.containers.loose.shrink_to(LOOSE);
        self.containers.arena.trim();
    }

    /// Whether a container must be kept: as something lives in it, as it is said to be there, or as
    /// others may still hang something on what was deleted in it.
    fn is_of_use(&self, id: ContainerId) -> bool {
        let Some(Container {
            step: Some(step), ..
        }) = self.containers.arena.get(id)
        else {
            return true;
        };
        let container = self.get(id);
        if container.live > 0 || !container.children.is_empty() {
            return true;
        }
        let held = self.containers.is_held(container.parent, step);
        // That of an element need not be there while it is empty, but for the news of what was in it.
        if held && (matches!(step.key, Key::Name(_)) || self.departed.any_in(id).is_some()) {
            return true;
        }
        if container.body.is_bare() {
            return false;
        }
        let erased = self.erasures.dots();
        held || self.keeps_skeletons || erased.is_empty() || !container.body.known().meets(erased)
    }

    fn let_go(&mut self, id: ContainerId) {
        for run in self.get(id).body.known().runs() {
            for (part, home) in self.homes.of(run) {
                if home == id {
                    self.homes.cut_out(part);
                }
            }
        }
        self.containers.remove(id);
        self.kept.let_go(id);
        self.mark_cache.take(id);
        self.departed.forget(id);
    }
}
