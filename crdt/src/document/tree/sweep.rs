//! Letting go of containers that are of no use, and of the skeletons of what was erased; and what
//! comes back of them.

use crate::ordered::BTreeSet;

use super::{Container, ContainerId, Tree};
use crate::container::Body;
use crate::document::path::{Key, KeyRef, Step};
use crate::{Dot, DotRun, DotSet};

/// For so many containers that may be of no use the room is kept from one edit to the next.
const LOOSE: usize = 16;

impl Tree {
    /// Notes that dots were erased by the change `by`. What is alive of them was removed before.
    pub(crate) fn erase(&mut self, by: Dot, runs: Vec<DotRun>) {
        self.departed.clear(&mut self.loose);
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
                if self.loose.last() != Some(&id) {
                    self.loose.push(id);
                }
            });
        }
    }

    /// The containers at a key may be of no use now.
    pub(in crate::document) fn loosen_at(&mut self, map: ContainerId, key: &str) {
        if self.has_children(map) {
            let mut loose = std::mem::take(&mut self.loose);
            let at_key = self.children_at(map, KeyRef::Name(key));
            at_key.for_each(|(_, id)| loose.push(id));
            self.loose = loose;
        }
    }

    /// Every dot that names something in these containers, alive or not.
    pub(crate) fn known_in(&self, containers: &[ContainerId]) -> DotSet {
        let mut known = DotSet::new();
        for &id in containers {
            known.extend(&self.get(id).body.known());
        }
        known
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
        if !self.loose.is_empty() {
            self.sweep_loose();
        }
    }

    fn sweep_loose(&mut self) {
        while let Some(id) = self.loose.pop() {
            if !self.is_of_use(id) {
                self.let_go(id);
            }
        }
        self.loose.shrink_to(LOOSE);
        while self.free.last().map(|&id| id as usize + 1) == Some(self.containers.len()) {
            self.free.pop_last();
            self.containers.pop();
        }
    }

    /// Whether a container must be kept: as something lives in it, as it is said to be there, or as
    /// others may still hang something on what was deleted in it.
    fn is_of_use(&self, id: ContainerId) -> bool {
        let Some(Container {
            step: Some(step), ..
        }) = self.containers.get(id)
        else {
            return true;
        };
        let container = self.get(id);
        if container.live > 0 || !container.children.is_empty() {
            return true;
        }
        let held = self.is_held(container.parent, step);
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

    /// Whether what a container is in says that it is there.
    pub(super) fn is_held(&self, parent: ContainerId, Step { key, kind }: &Step) -> bool {
        match (key, &self.get(parent).body) {
            (Key::Name(name), Body::Map(map)) => map.mark(name, *kind).is_some(),
            (Key::Element(element), Body::List(list)) => list.is_alive(*element),
            (Key::Element(node), Body::Tree(tree)) => tree.is_alive(*node),
            _ => false,
        }
    }

    /// How many containers from this one up are not said to be there, of those that are in a child of `outer`.
    pub(in crate::document) fn kept_below(&self, mut id: ContainerId, outer: ContainerId) -> u8 {
        let mut count = 0;
        loop {
            let Container { parent, step, .. } = self.get(id);
            if *parent == outer || step.as_ref().is_none_or(|step| self.is_held(*parent, step)) {
                return count;
            }
            (id, count) = (*parent, count + 1);
        }
    }

    fn let_go(&mut self, id: ContainerId) {
        for run in self.get(id).body.known().runs() {
            for (part, home) in self.homes.of(run) {
                if home == id {
                    self.homes.cut_out(part);
                }
            }
        }
        self.unlist(id);
        let gone = std::mem::replace(&mut self.containers[id], Container::top());
        self.free.insert(id);
        self.kept.let_go(id);
        self.ready = None;
        self.take_placed(id);
        self.departed.forget(id);
        self.loose.push(gone.parent);
    }

    /// How many dots are alive in all containers.
    pub(crate) fn live_len(&self) -> usize {
        self.containers.iter().map(|c| c.body.live_len()).sum()
    }

    /// How many containers are known, those that are gone for others included.
    pub(crate) fn container_count(&self) -> usize {
        self.containers.len() - self.free.len()
    }
}
