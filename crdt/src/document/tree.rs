//! The containers of a document and where each dot is.

#[cfg(not(target_arch = "wasm32"))]
mod batches;
mod kept;
mod map_pages;
mod named;
mod paged;
mod report;
mod seen;
mod shelf;
mod store;
mod sweep;
mod written;

use super::departed::Departed;
use super::erasures::Erasures;
use super::homes::Homes;
use super::path::{Key, Kind, Path, Step};
use super::stroke::Replaced;
use crate::container::list::Element;
use crate::container::text::Places;
use crate::container::{Body, ChangeKind, MapBody, Touched};
use crate::ordered::BTreeSet;
use crate::sorted::Sorted;
use crate::{limits, Dot, DotRun, DotSet, EditError};
use kept::Kept;
use named::Child;
pub(crate) use named::Listed;
pub(crate) use report::Noted;
pub(crate) use seen::Seen;
use shelf::Shelf;
use written::Written;

/// The number of a container in this copy. That of one that was let go is given again: nobody holds
/// a number beyond an edit or a merge.
pub(crate) type ContainerId = u32;

/// The top of the document: a map, whose keys are the names of the root containers.
pub(crate) const ROOT: ContainerId = 0;

#[derive(Clone, Debug)]
pub(crate) struct Container {
    pub(crate) parent: ContainerId,
    /// `None` for the top.
    pub(crate) step: Option<Step>,
    pub(crate) body: Body,
    /// How many containers are named in this one.
    children: u32,
    /// How many dots are alive in this container, and how many of those right inside of it have something alive.
    live: usize,
}

/// All containers of a document.
#[derive(Clone, Debug)]
pub(crate) struct Tree {
    containers: Shelf,
    /// What is in what, for all containers at once: in order of what each is in, and of its step there.
    children: Sorted<Child>,
    pub(super) homes: Homes,
    pub(super) departed: Departed,
    erasures: Erasures,
    /// The numbers of containers that were let go.
    free: BTreeSet<ContainerId>,
    /// Containers that may be of no use any more: looked at when the edit or merge ends.
    loose: Touched<ContainerId>,
    /// Whether the skeletons of what was erased stay, for older changes that may hang on them.
    keeps_skeletons: bool,
    /// The container that was named last, at the top and further inside.
    last_named: [ContainerId; 2],
    /// The container that was written to last, if it can be written to again without a look at what
    /// it is in: all of that says that it is there, and nothing else was changed since.
    ready: Option<ContainerId>,
    kept: Kept,
    /// Where the marks of the text are that was marked last, until somebody else changes it.
    placed: Option<(ContainerId, Places)>,
    /// The texts that are ready to be written in.
    written: Written,
    /// The last write to a text, so that its delta is made without a search.
    pub(super) replaced: Option<Replaced>,
}

impl Container {
    fn top() -> Self {
        Self {
            parent: ROOT,
            step: None,
            body: Body::new(Kind::Map),
            children: 0,
            live: 0,
        }
    }
}

impl Default for Tree {
    fn default() -> Self {
        Self {
            containers: Shelf::new(Container::top()),
            children: Sorted::default(),
            homes: Homes::default(),
            departed: Departed::default(),
            erasures: Erasures::default(),
            free: BTreeSet::new(),
            loose: Touched::default(),
            keeps_skeletons: false,
            last_named: [ROOT; 2],
            ready: None,
            kept: Kept::default(),
            placed: None,
            written: Written::default(),
            replaced: None,
        }
    }
}

impl Tree {
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub(crate) fn get(&self, id: ContainerId) -> &Container {
        &self.containers[id]
    }

    #[inline]
    pub(crate) fn body_mut(&mut self, id: ContainerId) -> &mut Body {
        if self.ready != Some(id) {
            self.ready = None;
        }
        if self.written.last != id || self.placed.is_some() || !self.kept.has_forgotten(id) {
            self.leave_derived(id);
        }
        &mut self.containers[id].body
    }

    /// Lets go of what was derived from a container that is about to change.
    #[inline(never)]
    fn leave_derived(&mut self, id: ContainerId) {
        self.kept.forget(id);
        self.take_placed(id);
        if self.written.last != id {
            self.turn_to(id);
        }
    }

    /// Takes what [`Self::keep_placed`] was given last, if it was for this text, which nobody has changed since.
    #[inline]
    pub(crate) fn take_placed(&mut self, text: ContainerId) -> Option<Places> {
        let placed = self.placed.take_if(|(other, _)| *other == text);
        placed.map(|(_, places)| places)
    }

    /// Whether [`Self::take_placed`] would give something.
    #[inline]
    pub(crate) fn is_placed(&self, text: ContainerId) -> bool {
        matches!(self.placed, Some((other, _)) if other == text)
    }

    /// Remembers where all marks of a text are: to look that up takes longer than most that is done with it.
    pub(crate) fn keep_placed(&mut self, text: ContainerId, places: Places) {
        self.placed = Some((text, places));
    }

    /// Whether a container can be written to, and is marked as there all the way up.
    pub(crate) fn is_ready(&self, id: ContainerId) -> bool {
        self.ready == Some(id)
    }

    /// Notes that a container was just written to, and marked.
    pub(crate) fn set_ready(&mut self, id: ContainerId) {
        self.ready = Some(id);
    }

    pub(crate) fn map_body(&self, id: ContainerId) -> Option<&MapBody> {
        match &self.get(id).body {
            Body::Map(map) => Some(map),
            _ => None,
        }
    }

    /// As [`Self::child_named`], if it was ever named here.
    pub(crate) fn child_if_named(
        &mut self,
        parent: ContainerId,
        step: &Step,
    ) -> Option<ContainerId> {
        let id = self.child(parent, step)?;
        self.last_named[usize::from(parent != ROOT)] = id;
        Some(id)
    }

    /// Adds a container that was never named here.
    fn add_child(&mut self, parent: ContainerId, step: Step) -> ContainerId {
        let id = self.add(parent, step);
        self.list(id);
        id
    }

    /// As [`Self::add_child`], of which the caller sees to it that it is listed.
    fn add(&mut self, parent: ContainerId, step: Step) -> ContainerId {
        let container = Container {
            parent,
            body: Body::new(step.kind),
            step: Some(step),
            children: 0,
            live: 0,
        };
        let id = match self.free.pop_first() {
            Some(id) => {
                self.containers[id] = container;
                id
            }
            None => self.containers.push(container),
        };
        self.loose.insert(id);
        id
    }

    /// How many containers one is in, the top included; O(that).
    pub(in crate::document) fn depth(&self, id: ContainerId) -> usize {
        self.ancestors(id).count() - 1
    }

    pub(crate) fn find(&self, steps: &[Step]) -> Option<ContainerId> {
        steps.iter().try_fold(ROOT, |id, step| self.child(id, step))
    }

    pub(crate) fn find_or_name(&mut self, steps: &[Step]) -> ContainerId {
        let mut id = ROOT;
        for step in steps {
            let last = self.named_last(id, |last| last == step);
            id = last.unwrap_or_else(|| self.child_named(id, step));
        }
        id
    }

    /// The root container of this name.
    #[inline]
    pub(crate) fn root_named(&mut self, name: &str, kind: Kind) -> ContainerId {
        let last = self.named_last(ROOT, |step| step.kind == kind && step.key.is_name(name));
        last.unwrap_or_else(|| self.find_root(name, kind))
    }

    #[inline(never)]
    fn find_root(&mut self, name: &str, kind: Kind) -> ContainerId {
        self.child_named_at(ROOT, name.into(), kind)
    }

    /// The container in which an element is, if something lives there: then all that this is in is there too.
    #[inline]
    pub(super) fn awake_beside(&mut self, element: Dot) -> Option<ContainerId> {
        let one = DotRun {
            start: element,
            len: 1,
        };
        let (_, id) = self.homes.seek(one)?;
        self.is_awake(id).then_some(id)
    }

    /// Whether something lives in a container.
    pub(in crate::document) fn is_awake(&self, id: ContainerId) -> bool {
        self.get(id).live > 0
    }

    /// The path of a container.
    pub(crate) fn path(&self, id: ContainerId) -> Path {
        let mut steps: Vec<Step> = self.ancestors(id).filter_map(|c| c.step.clone()).collect();
        steps.reverse();
        Path::from_steps(steps)
    }

    /// Whether it is the container of a path.
    pub(crate) fn is_at(&self, mut id: ContainerId, path: &Path) -> bool {
        for step in path.steps().iter().rev() {
            let container = self.get(id);
            if container.step.as_ref() != Some(step) {
                return false;
            }
            id = container.parent;
        }
        id == ROOT
    }

    /// The container and what it is in, up to the top.
    fn ancestors(&self, id: ContainerId) -> impl Iterator<Item = &Container> {
        let mut next = Some(id);
        std::iter::from_fn(move || {
            let id = next?;
            next = (id != ROOT).then(|| self.get(id).parent);
            Some(self.get(id))
        })
    }

    /// The containers inside of this one, itself included.
    pub(crate) fn subtree(&self, id: ContainerId) -> Vec<ContainerId> {
        let mut all = vec![id];
        let mut next = 0;
        while next < all.len() {
            all.extend(self.children(all[next]).map(|(_, id)| id));
            next += 1;
        }
        all
    }

    /// Whether a container is in a map: said to be, or with something alive in it.
    pub(crate) fn has_slot(&self, map: ContainerId, step: &Step) -> bool {
        let lives = self
            .child(map, step)
            .is_some_and(|id| self.get(id).live > 0);
        lives || self.is_held(map, step)
    }

    /// Makes sure that a container can be written to.
    pub(crate) fn check_writable(&self, id: ContainerId) -> Result<(), EditError> {
        if self.depth(id) > limits::DEPTH_MAX {
            let max = limits::DEPTH_MAX as u64;
            return Err(EditError::Limit {
                what: "depth of containers",
                max,
            });
        }
        for container in self.ancestors(id) {
            let Some(Step { key, kind }) = &container.step else {
                break;
            };
            match (key, &self.get(container.parent).body) {
                (Key::Name(name), Body::Map(_)) => check_key(name)?,
                (Key::Name(_), _) => return Err(EditError::BadPath),
                (Key::Element(dot), Body::List(list)) => match list.by_dot(*dot) {
                    Some(Element::Child(child)) if child == *kind => {}
                    _ => return Err(EditError::Deleted),
                },
                (Key::Element(_), Body::Tree(_)) if *kind != Kind::Map => {
                    return Err(EditError::BadPath);
                }
                (Key::Element(node), Body::Tree(tree)) if tree.shape().has(*node) => {}
                (Key::Element(_), _) => return Err(EditError::Deleted),
            }
        }
        Ok(())
    }

    /// Whether a reader finds the container: it and all that it is in are marked as there, or hold
    /// something.
    pub(crate) fn is_there(&self, id: ContainerId) -> bool {
        self.ancestors(id).all(|container| {
            let Some(Step {
                key: Key::Name(name),
                kind,
            }) = &container.step
            else {
                return true;
            };
            let map = self.map_body(container.parent);
            map.is_none_or(|map| container.live > 0 || map.mark(name, *kind).is_some())
        })
    }

    /// Whether all elements and nodes that the container is in are known here, deleted ones too: if something is written in it, it is
    /// shown where it was.
    pub(crate) fn is_known(&self, id: ContainerId) -> bool {
        self.ancestors(id).all(|container| {
            let key = container.step.as_ref().map(|step| &step.key);
            match (key, &self.get(container.parent).body) {
                (Some(Key::Element(dot)), Body::List(list)) => list.cells.knows(*dot),
                (Some(Key::Element(dot)), Body::Tree(tree)) => tree.cells.knows(*dot),
                _ => true,
            }
        })
    }

    /// The containers from this one up whose map does not say yet that they are there.
    pub(crate) fn unmarked(&self, id: ContainerId) -> Vec<(ContainerId, Step)> {
        let missing = self.ancestors(id).filter_map(|container| {
            let step = container.step.as_ref()?;
            let body = self.map_body(container.parent)?;
            let Key::Name(name) = &step.key else {
                return None;
            };
            let marked = body.mark(name, step.kind).is_some();
            (!marked).then(|| (container.parent, step.clone()))
        });
        missing.collect()
    }

    /// Whether one of those is at a key that has a plain value.
    pub(crate) fn hides_value(&self, id: ContainerId) -> bool {
        self.ancestors(id).any(|container| {
            let Some(Step { key, kind }) = &container.step else {
                return false;
            };
            let (Key::Name(name), Some(body)) = (key, self.map_body(container.parent)) else {
                return false;
            };
            body.values.register(&**name).is_some() && body.mark(name, *kind).is_none()
        })
    }

    /// The containers of every kind at a key, and all inside of them.
    pub(crate) fn subtrees_at(&self, parent: ContainerId, key: impl Into<Key>) -> Vec<ContainerId> {
        if self.get(parent).children == 0 {
            return Vec::new();
        }
        let mut living = self.all_at(parent, &key.into());
        living.retain(|&id| self.get(id).live > 0);
        living
    }

    /// As [`Self::subtrees_at`], and those in which nothing lives.
    pub(crate) fn all_at(&self, parent: ContainerId, key: &Key) -> Vec<ContainerId> {
        let children = self.children_at(parent, key.borrowed(), Kind::ALL[0]);
        children.flat_map(|(_, id)| self.subtree(id)).collect()
    }

    /// Removes dots from one container and notes what happened.
    pub(crate) fn remove_from(&mut self, id: ContainerId, dots: &DotSet, noted: &mut Noted) {
        let before = self.get(id).body.live_len();
        self.note_departing(id, dots);
        let change = self.body_mut(id).remove(dots);
        self.note(id, change, noted);
        self.unsettle(dots.runs(), Some(id));
        self.recount(id, before, noted);
    }

    /// Remembers the names of what is about to be deleted.
    pub(super) fn note_departing(&mut self, id: ContainerId, dots: &DotSet) {
        for (dot, what) in self.get(id).body.names_of(dots) {
            self.departed.note(dot, id, what);
        }
    }

    /// Brings the live counts up to date after a container's own went from `before` to what it is.
    /// What lives in an element or node keeps it in sight.
    pub(crate) fn recount(&mut self, id: ContainerId, before: usize, noted: &mut Noted) {
        let after = self.get(id).body.live_len();
        self.count(id, (after, before), noted);
    }

    /// As [`Self::recount`], where it is known how many dots came and went.
    #[inline]
    pub(crate) fn count(
        &mut self,
        id: ContainerId,
        (came, went): (usize, usize),
        noted: &mut Noted,
    ) {
        let container = &mut self.containers[id];
        let before = container.live;
        container.live = before + came - went;
        let lives = container.live > 0;
        if lives != (before > 0) {
            self.wake(id, lives, noted);
        }
    }

    /// Notes that something lives in a container now, or nothing any more.
    #[inline(never)]
    fn wake(&mut self, id: ContainerId, lives: bool, noted: &mut Noted) {
        if !lives {
            self.loose.insert(id);
        }
        if self.dozes(id, lives, noted) {
            return;
        }
        let Container {
            parent, ref step, ..
        } = *self.get(id);
        let change = match step.as_ref().map(|step| (&step.key, step)) {
            Some((&Key::Element(element), &Step { kind, .. })) => {
                self.body_mut(parent).keep(element, kind, lives)
            }
            // Nothing else says that it is there: the key comes and goes with what lives in it.
            Some((Key::Name(name), step)) if !noted.is_silent() && !self.is_held(parent, step) => {
                Some(ChangeKind::Map(Touched::one(String::from(&**name))))
            }
            _ => None,
        };
        if let Some(change) = change {
            self.note(parent, change, noted);
        }
        if id != ROOT {
            self.count(parent, (lives.into(), (!lives).into()), noted);
        }
    }

    /// Forgets where removed dots are that name nothing any more, in one container or anywhere.
    pub(crate) fn unsettle(
        &mut self,
        removed: impl Iterator<Item = DotRun>,
        only: Option<ContainerId>,
    ) {
        for mut rest in removed {
            while let Some((part, home)) = self.homes.seek(rest) {
                rest.len = rest.end() - part.end();
                rest.start = part.start.plus(part.len);
                if only.is_some_and(|id| id != home) {
                    continue;
                }
                let body = &self.containers[home].body;
                if body.is_sequence() {
                    for gone in body.unnamed_in(part) {
                        self.homes.cut_out(gone);
                    }
                } else {
                    self.homes.cut_out(part);
                }
            }
        }
    }

    /// Checks what must hold between the parts.
    #[cfg(any(test, debug_assertions))]
    pub(crate) fn assert_invariants(&self) {
        for (id, container) in self.containers.iter().enumerate() {
            match &container.body {
                Body::Text(text) => text.assert_invariants(),
                Body::List(list) => list.assert_invariants(),
                Body::Tree(tree) => tree.assert_invariants(),
                _ => {}
            }
            let children = self.children(id as ContainerId);
            let below = children.filter(|&(_, child)| self.get(child).live > 0);
            assert!(!self.free.contains(&(id as ContainerId)) || container.step.is_none());
            assert_eq!(
                container.live,
                container.body.live_len() + below.count(),
                "live count"
            );
            for run in container.body.live().runs() {
                for (part, home) in self.homes.of(run) {
                    assert_eq!(home as usize, id, "{part:?} is where it is alive");
                }
                let known: u64 = self.homes.of(run).iter().map(|(part, _)| part.len).sum();
                assert_eq!(known, run.len, "every live dot of {run:?} has a home");
            }
            if !container.body.is_sequence() {
                let known = self.homes.count(id as ContainerId);
                assert_eq!(
                    known,
                    container.body.live_len() as u64,
                    "no dead dot has a home"
                );
            }
        }
    }
}

pub(crate) fn check_key(key: &str) -> Result<(), EditError> {
    if key.len() > limits::KEY_BYTES_MAX {
        let max = limits::KEY_BYTES_MAX as u64;
        return Err(EditError::Limit {
            what: "bytes of a key",
            max,
        });
    }
    Ok(())
}
