//! The containers of a document and where each dot is.

mod children;
mod collect;
mod kept;
mod map_pages;
mod named;
mod paged;
mod placed;
mod report;
mod seen;
mod shelf;
mod store;
mod sweep;
mod way;
mod written;

use super::departed::Departed;
use super::erasures::Erasures;
use super::homes::Homes;
use super::path::{Key, Kind, Step};
use super::stroke::Replaced;
use crate::container::{Body, ChangeKind, Touched};
use crate::limits::Limit;
use crate::ordered::BTreeSet;
use crate::undo::write::Record;
use crate::{limits, Dot, DotRun, DotSet, EditError};
use children::Children;
use kept::Kept;
pub(crate) use named::{ContainerTree, Listed};
use placed::Placed;
pub(crate) use report::Noted;
pub(crate) use seen::Seen;
pub(crate) use way::Way;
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
    /// The containers that are named in this one, in the order of their steps.
    children: Children,
    /// How many dots are alive in this container, and how many of those right inside of it have something alive.
    live: usize,
}

/// All containers of a document.
#[derive(Clone, Default, Debug)]
pub(crate) struct Tree {
    pub(crate) containers: ContainerTree,
    pub(super) homes: Homes,
    pub(super) departed: Departed,
    erasures: Erasures,
    /// Whether the skeletons of what was erased stay, for older changes that may hang on them.
    keeps_skeletons: bool,
    kept: Kept,
    pub(crate) mark_cache: Placed,
    /// The texts that are ready to be written in.
    written: Written,
    /// The last write to a text, so that its delta is made without a search.
    pub(super) replaced: Option<Replaced>,
    /// The undo record of the current edit, if it is recorded.
    pub(crate) record: Option<Box<Record>>,
}

impl Container {
    fn top() -> Self {
        Self {
            parent: ROOT,
            step: None,
            body: Body::new(Kind::Map),
            children: Children::default(),
            live: 0,
        }
    }
}

impl Tree {
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn get(&self, id: ContainerId) -> &Container {
        &self.containers.arena[id]
    }

    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    #[cfg_attr(target_arch = "wasm32", inline)]
    pub(crate) fn body_mut(&mut self, id: ContainerId) -> &mut Body {
        if self.containers.ready != Some(id) {
            self.containers.ready = None;
        }
        if self.written.last != id || !self.mark_cache.is_empty() || !self.kept.has_forgotten(id) {
            self.leave_derived(id);
        }
        &mut self.containers.arena[id].body
    }

    /// Returns the most recently changed container, if it is a hydrated, non-empty text.
    #[inline]
    pub(crate) fn written_text(&self) -> Option<ContainerId> {
        self.written.last_text(&self.containers.arena)
    }

    /// Lets go of what was derived from a container that is about to change.
    #[inline(never)]
    fn leave_derived(&mut self, id: ContainerId) {
        self.kept.forget(id);
        self.mark_cache.take(id);
        if self.written.last != id {
            self.written.turn_to(id, &mut self.containers.arena);
        }
    }

    /// The container in which an element is, if something lives there: then all that this is in is there too.
    #[inline]
    pub(super) fn awake_beside(&mut self, element: Dot) -> Option<ContainerId> {
        let one = DotRun {
            start: element,
            len: 1,
        };
        let (_, id) = self.homes.seek(one)?;
        self.containers.is_awake(id).then_some(id)
    }

    /// Removes dots from one container and notes what happened.
    pub(crate) fn remove_from(&mut self, id: ContainerId, dots: &DotSet, noted: &mut Noted) {
        let before = self.get(id).body.live_len();
        self.note_departing(id, dots);
        let places = self.mark_cache.take(id);
        let change = self.body_mut(id).remove(dots);
        if let Some(places) = places {
            self.mark_cache
                .put_shifted(id, &self.get(id).body, places, &change, BTreeSet::new());
        }
        self.containers.note(id, change, noted);
        self.unsettle(dots.runs(), Some(id));
        self.recount(id, before, noted);
    }

    /// Remembers the names of what is about to be deleted.
    pub(super) fn note_departing(&mut self, id: ContainerId, dots: &DotSet) {
        for (dot, what) in self.get(id).body.names_of(dots) {
            self.containers
                .loose
                .extend(self.departed.note(dot, id, what));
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
        let container = &mut self.containers.arena[id];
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
            self.containers.loose.push(id);
        }
        if self.containers.dozes(id, lives, noted) {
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
            Some((Key::Name(name), step))
                if !noted.is_silent() && !self.containers.is_held(parent, step) =>
            {
                Some(ChangeKind::Map(Touched::one(String::from(&**name))))
            }
            _ => None,
        };
        if let Some(change) = change {
            self.containers.note(parent, change, noted);
        }
        if id != ROOT {
            self.count(parent, (lives.into(), (!lives).into()), noted);
        }
    }

    /// Lets go of the elements in which nothing lives after all.
    fn settle_dozing(&mut self, noted: &mut Noted) {
        for id in noted.dozing.take().into_iter().flatten() {
            self.wake(id, false, noted);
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
                let body = &self.containers.arena[home].body;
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
        for (id, container) in self.containers.arena.iter().enumerate() {
            match &container.body {
                Body::Text(text) => text.assert_invariants(),
                Body::List(list) => list.assert_invariants(),
                Body::Tree(tree) => tree.assert_invariants(),
                _ => {}
            }
            let children = self.containers.children(id as ContainerId);
            let below = children.filter(|&child| self.get(child).live > 0);
            assert!(
                !self.containers.arena.free.contains(&(id as ContainerId))
                    || container.step.is_none()
            );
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
        return Err(Limit::KeyBytes.edit_error());
    }
    Ok(())
}
