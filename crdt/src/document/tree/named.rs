//! Containers by their names: which are in which.

use super::children::Children;
use super::{Container, ContainerId, Tree, ROOT};
use crate::document;
use crate::document::path::{KeyRef, Kind, Step};
use crate::plain::plain;
use crate::sorted::Place;

/// Where the next container is listed, if they are asked for in order.
#[derive(Clone, Copy, Default)]
pub(crate) struct Listed(Place);

impl Tree {
    /// The container inside of this one, if it was ever named here.
    pub(crate) fn child(&self, parent: ContainerId, step: &Step) -> Option<ContainerId> {
        self.child_at(parent, step.key.borrowed(), step.kind)
    }

    /// As [`Self::child`], for whom has no step of their own.
    pub(crate) fn child_at(
        &self,
        parent: ContainerId,
        key: KeyRef<'_>,
        kind: Kind,
    ) -> Option<ContainerId> {
        let children = &self.get(parent).children;
        self.look_for(children, children.likely(), key, kind).1
    }

    /// As [`Self::child_at`], for whom asks for one after the other, mostly in the order in which they are listed: what is at
    /// `next` is looked at first, which then is the place after what was found.
    pub(crate) fn child_along(
        &self,
        next: &mut Listed,
        parent: ContainerId,
        key: KeyRef<'_>,
        kind: Kind,
    ) -> Option<ContainerId> {
        let children = &self.get(parent).children;
        let (place, found) = self.look_for(children, next.0, key, kind);
        next.0 = children.after(place);
        found
    }

    /// Where among the children what has this name is, or would be, and which it is; O(1) if it is at the likely place.
    fn look_for(
        &self,
        children: &Children,
        likely: Place,
        key: KeyRef<'_>,
        kind: Kind,
    ) -> (Place, Option<ContainerId>) {
        let at = |place| {
            let id = children.get(place);
            id.filter(|&id| self.name_of(id) == (key, kind))
        };
        if let found @ Some(_) = at(likely) {
            return (likely, found);
        }
        let place = self.place_in(children, key, kind);
        (place, at(place))
    }

    /// The place of the first of the children whose name is not before this one.
    fn place_in(&self, children: &Children, key: KeyRef<'_>, kind: Kind) -> Place {
        children.seek(|id| self.name_of(id) < (key, kind))
    }

    /// The step of a container that is in another.
    #[inline]
    pub(super) fn step_of(&self, id: ContainerId) -> &Step {
        let step = self.get(id).step.as_ref();
        step.expect("all but the top have one")
    }

    #[inline]
    fn name_of(&self, id: ContainerId) -> (KeyRef<'_>, Kind) {
        let Step { key, kind } = self.step_of(id);
        (key.borrowed(), *kind)
    }

    /// Names the containers of a table, each after what it is in and in the order of its step there. Gives which they are, the
    /// document itself first. O(n) where there were none.
    pub(super) fn name_all(&mut self, table: &[document::Place]) -> Vec<ContainerId> {
        let mut ids = Vec::with_capacity(table.len() + 1);
        ids.push(ROOT);
        let are_first = !self.has_children(ROOT);
        for document::Place { parent, step } in table {
            let parent = ids[*parent as usize];
            if are_first {
                let id = self.add(parent, step.clone());
                self.containers[parent].children.push(id);
                ids.push(id);
            } else {
                ids.push(self.child_named(parent, step));
            }
        }
        ids
    }

    /// The container inside of this one. Naming it does not make it exist for others.
    pub(crate) fn child_named(&mut self, parent: ContainerId, step: &Step) -> ContainerId {
        let found = self.recall(parent, step.key.borrowed(), step.kind);
        found.unwrap_or_else(|place| self.add_child(parent, place, step.clone()))
    }

    /// As [`Self::child_named`], for whom has no step of their own.
    pub(crate) fn child_named_at(
        &mut self,
        parent: ContainerId,
        key: KeyRef<'_>,
        kind: Kind,
    ) -> ContainerId {
        self.recall(parent, key, kind).unwrap_or_else(|place| {
            let key = key.into();
            self.add_child(parent, place, Step { key, kind })
        })
    }

    /// As [`Self::child_named`], if it was ever named here.
    pub(crate) fn child_if_named(
        &mut self,
        parent: ContainerId,
        step: &Step,
    ) -> Option<ContainerId> {
        self.recall(parent, step.key.borrowed(), step.kind).ok()
    }

    /// The container that has a name, which is looked at first the next time; or where it would be.
    fn recall(
        &mut self,
        parent: ContainerId,
        key: KeyRef<'_>,
        kind: Kind,
    ) -> Result<ContainerId, Place> {
        let children = &self.get(parent).children;
        let (place, found) = self.look_for(children, children.likely(), key, kind);
        self.containers[parent].children.remember(place);
        found.ok_or(place)
    }

    fn add_child(&mut self, parent: ContainerId, place: Place, step: Step) -> ContainerId {
        let id = self.add(parent, step);
        self.containers[parent].children.insert(place, id);
        id
    }

    /// The container at the end of a path.
    pub(crate) fn find_or_name(&mut self, steps: &[Step]) -> ContainerId {
        let Some((first, rest)) = steps.split_first() else {
            return ROOT;
        };
        let root = self.last_root(|last| last == first);
        let root = root.unwrap_or_else(|| self.name_root(first.key.borrowed(), first.kind));
        let inside = |id, step| self.child_named(id, step);
        rest.iter().fold(root, inside)
    }

    /// The root container of this name.
    #[inline]
    pub(crate) fn root_named(&mut self, name: &str, kind: Kind) -> ContainerId {
        let last = self.last_root(|step| step.kind == kind && step.key.is_name(name));
        last.unwrap_or_else(|| self.name_root(name.into(), kind))
    }

    /// The root container that was named last, if that is its step.
    #[inline(always)]
    fn last_root(&self, is_it: impl FnOnce(&Step) -> bool) -> Option<ContainerId> {
        let container = self.containers.get(self.last_root)?;
        let step = container.step.as_ref()?;
        (container.parent == ROOT && is_it(step)).then_some(self.last_root)
    }

    #[inline(never)]
    fn name_root(&mut self, key: KeyRef<'_>, kind: Kind) -> ContainerId {
        self.last_root = self.child_named_at(ROOT, key, kind);
        self.last_root
    }

    /// Whether a container was ever named inside of this one.
    pub(crate) fn has_children(&self, id: ContainerId) -> bool {
        !self.get(id).children.is_empty()
    }

    /// The containers at a key.
    pub(super) fn children_at<'a>(
        &'a self,
        parent: ContainerId,
        key: KeyRef<'a>,
    ) -> impl Iterator<Item = (Kind, ContainerId)> + 'a {
        let children = &self.get(parent).children;
        let from = children.iter_from(self.place_in(children, key, Kind::ALL[0]));
        plain(from.map_while(move |id| {
            let (its, kind) = self.name_of(id);
            (its == key).then_some((kind, id))
        }))
    }

    /// The containers in this one, in the order of their steps.
    pub(super) fn children(&self, parent: ContainerId) -> impl Iterator<Item = ContainerId> + '_ {
        self.get(parent).children.iter_from(Place::default())
    }

    /// Takes a container out of what it is in.
    pub(super) fn unlist(&mut self, id: ContainerId) {
        let (&Container { parent, .. }, (key, kind)) = (self.get(id), self.name_of(id));
        let children = &self.get(parent).children;
        let place = self.place_in(children, key, kind);
        debug_assert_eq!(children.get(place), Some(id), "every container is listed");
        self.containers[parent].children.remove(place);
    }
}
