//! The hierarchy of containers: lookup by path, validation of ancestors, and visibility of map
//! entries.
//!
//! A container in a map is *linked* if the map has a live entry for it. An unlinked container stays
//! visible while it has live content, unless a [deletion marker](super::deletions) covers it.

use super::arena::{Arena, Children};
use super::deletions::{Deletions, Sight};
use super::{Container, ContainerId, ROOT, check_key};
use crate::causal::Sibling;
use crate::container::{Body, Element, MapBody, MapValues, TableEntry};
use crate::limits::{self, Limit};
use crate::model::{Address, DotRun, Slot, Value};
use crate::model::{Dot, DotSet, EditError, Key, KeyRef, Kind, Path, PathSegment, Timestamp};
use crate::types::{EntryRef, MvRegister};
use crate::util::{KeyString, Position, plain};

/// A position hint for looking up children in order.
#[derive(Clone, Copy, Default)]
pub(crate) struct ChildCursor(Position);

/// The hierarchy of a document's containers.
#[derive(Clone, Default, Debug)]
pub(crate) struct ContainerTree {
    pub(super) arena: Arena,
    /// Containers to check for garbage collection when the edit or merge ends. May hold duplicates.
    pub(super) gc_candidates: Vec<ContainerId>,
    /// The most recently looked up root container.
    last_root: ContainerId,
    /// The most recently written container, while its ancestors are known to be valid.
    pub(super) ready: Option<ContainerId>,
    pub(crate) deletions: Deletions,
}

impl ContainerTree {
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn get(&self, id: ContainerId) -> &Container {
        &self.arena[id]
    }

    pub(crate) fn map_body(&self, id: ContainerId) -> Option<&MapBody> {
        match &self.get(id).body {
            Body::Map(map) => Some(map),
            _ => None,
        }
    }

    /// Returns the number of ancestors, including the root. O(depth).
    pub(crate) fn depth(&self, id: ContainerId) -> usize {
        self.ancestors(id).count() - 1
    }

    /// Returns the depth of the innermost container, from `id` upwards, that has live content.
    pub(crate) fn depth_with_content(&self, id: ContainerId) -> usize {
        let from_content = self.ancestors(id).skip_while(|it| it.live == 0);
        from_content.count().saturating_sub(1)
    }

    pub(crate) fn find(&self, steps: &[PathSegment]) -> Option<ContainerId> {
        steps
            .iter()
            .try_fold(ROOT, |id, segment| self.child(id, segment))
    }

    pub(crate) fn find_address(&self, address: &Address) -> Option<ContainerId> {
        address.steps().try_fold(ROOT, |id, (segment, generation)| {
            let kind = segment.kind;
            self.child_in(id, segment.key.borrowed(), Slot { kind, generation })
        })
    }

    pub(crate) fn address(&self, id: ContainerId) -> Address {
        let mut generations = Vec::new();
        if self.deletions.exist {
            generations.extend(self.ancestors(id).map(|it| it.generation));
            generations.pop();
            generations.reverse();
        }
        Address::new(self.path(id), generations)
    }

    /// Whether the container or one of its descendants has a live dot.
    pub(crate) fn has_live_dots(&self, id: ContainerId) -> bool {
        self.get(id).live > 0
    }

    pub(crate) fn path(&self, id: ContainerId) -> Path {
        let mut steps: Vec<PathSegment> = self
            .ancestors(id)
            .filter_map(|c| c.segment.clone())
            .collect();
        steps.reverse();
        Path::from_segments(steps)
    }

    /// Whether `path` is the path of the container.
    pub(crate) fn is_at(&self, mut id: ContainerId, path: &Path) -> bool {
        for segment in path.segments().iter().rev() {
            let container = self.get(id);
            if container.segment.as_ref() != Some(segment) {
                return false;
            }
            id = container.parent;
        }
        id == ROOT
    }

    /// Iterates from the container itself up to the root.
    pub(crate) fn ancestors(&self, id: ContainerId) -> impl Iterator<Item = &Container> {
        let mut next = Some(id);
        std::iter::from_fn(move || {
            let id = next?;
            next = (id != ROOT).then(|| self.get(id).parent);
            Some(self.get(id))
        })
    }

    /// Returns the container and all its descendants.
    pub(crate) fn subtree(&self, id: ContainerId) -> Vec<ContainerId> {
        let mut all = vec![id];
        let mut next = 0;
        while next < all.len() {
            all.extend(self.children(all[next]));
            next += 1;
        }
        all
    }

    /// Whether a container is in its map: it has a link, or content that no deletion hides. Another item may outrank it.
    pub(crate) fn is_standing(&self, id: ContainerId) -> bool {
        self.has_live_dots(id) && self.is_current(id) || self.is_linked(id)
    }

    /// Returns the [standing](Self::is_standing) containers at a key.
    pub(crate) fn standing_at(&self, map: ContainerId, key: &str) -> Vec<ContainerId> {
        let all = self.children_at(map, KeyRef::Name(key));
        all.filter(|&id| self.is_standing(id)).collect()
    }

    /// Returns those of a container and its descendants that have live content.
    pub(crate) fn living_subtree(&self, id: ContainerId) -> Vec<ContainerId> {
        let mut living = self.subtree(id);
        living.retain(|&id| self.has_live_dots(id));
        living
    }

    /// Returns the containers of every kind at a key and their descendants, if they have live
    /// content.
    pub(crate) fn subtrees_at(&self, parent: ContainerId, key: impl Into<Key>) -> Vec<ContainerId> {
        if !self.has_children(parent) {
            return Vec::new();
        }
        let mut living = self.all_at(parent, &key.into());
        living.retain(|&id| self.get(id).live > 0);
        living
    }

    /// Like [`Self::subtrees_at`], but includes containers without live content.
    pub(crate) fn all_at(&self, parent: ContainerId, key: &Key) -> Vec<ContainerId> {
        let children = self.children_at(parent, key.borrowed());
        children.flat_map(|id| self.subtree(id)).collect()
    }

    /// Returns the containers in a run of list elements or tree nodes, each with its element.
    pub(crate) fn children_in(&self, parent: ContainerId, run: DotRun) -> Vec<(Dot, ContainerId)> {
        let children = &self.get(parent).children;
        let first = self.place_in(children, run.start.into(), Kind::ALL[0].into());
        let inside = children
            .iter_from(first)
            .map_while(|id| match self.name_of(id).0 {
                KeyRef::Element(dot) if run.contains(dot) => Some((dot, id)),
                _ => None,
            });
        inside.collect()
    }

    /// Allocates a container. The caller must add it to its parent's child list.
    fn add(&mut self, parent: ContainerId, segment: PathSegment, generation: u32) -> ContainerId {
        if generation > 0 {
            self.expect_deletions();
        }
        let container = Container {
            parent,
            generation,
            sight: if self.deletions.exist {
                Sight::New
            } else {
                Sight::Shown
            },
            body: Body::new(segment.kind),
            segment: Some(segment),
            children: Children::default(),
            live: 0,
        };
        let id = self.arena.insert(container);
        self.gc_candidates.push(id);
        id
    }

    /// Queues containers as candidates for garbage collection, and for a change of sight.
    pub(crate) fn queue_gc(&mut self, containers: impl IntoIterator<Item = ContainerId>) {
        self.gc_candidates.extend(containers);
    }

    /// Queues the containers at a key as candidates for garbage collection.
    pub(crate) fn queue_gc_at(&mut self, map: ContainerId, key: &str) {
        if self.has_children(map) {
            let mut gc_candidates = std::mem::take(&mut self.gc_candidates);
            let at_key = self.children_at(map, KeyRef::Name(key));
            at_key.for_each(|id| gc_candidates.push(id));
            self.gc_candidates = gc_candidates;
        }
    }

    /// Returns the live dots and tombstones of these containers.
    pub(crate) fn known_in(&self, containers: &[ContainerId]) -> DotSet {
        let mut known = DotSet::new();
        for &id in containers {
            known.extend(&self.get(id).body.known());
        }
        known
    }

    /// Whether the container's parent has a live map entry, list element or tree node for it.
    pub(crate) fn is_linked(&self, id: ContainerId) -> bool {
        let container = self.get(id);
        let key = container.segment.as_ref().map(|segment| &segment.key);
        match (key, &self.get(container.parent).body) {
            (Some(Key::Name(name)), Body::Map(map)) => map.mark(name, container.slot()).is_some(),
            (Some(Key::Element(element)), Body::List(list)) => list.is_alive(*element),
            (Some(Key::Element(node)), Body::Tree(tree)) => tree.is_alive(*node),
            _ => false,
        }
    }

    /// Counts the containers from `id` upwards to the outermost one that is not [linked](Self::is_linked). The direct children of
    /// `outer` are left out.
    pub(crate) fn kept_below(&self, mut id: ContainerId, outer: ContainerId) -> u8 {
        let (mut levels, mut count) = (0, 0);
        while id != ROOT && self.get(id).parent != outer {
            levels += 1;
            if !self.is_linked(id) {
                count = levels;
            }
            id = self.get(id).parent;
        }
        count
    }

    /// Counts the live dots in all containers.
    pub(crate) fn live_len(&self) -> usize {
        self.arena.iter().map(|c| c.body.live_len()).sum()
    }

    /// Counts the maps whose values are packed.
    pub(crate) fn packed_count(&self) -> usize {
        let maps = self.arena.iter().filter_map(|it| it.body.as_map());
        maps.filter(|map| map.values.is_packed()).count()
    }

    /// Returns the number of allocated containers, including invisible ones.
    pub(crate) fn container_count(&self) -> usize {
        self.arena.len() - self.arena.free.len()
    }

    /// Returns the child container that a path segment leads to, if it is allocated and no deletion hides it.
    pub(crate) fn child(&self, parent: ContainerId, segment: &PathSegment) -> Option<ContainerId> {
        self.child_at(parent, segment.key.borrowed(), segment.kind)
    }

    /// Like [`Self::child`], with a borrowed key.
    pub(crate) fn child_at(
        &self,
        parent: ContainerId,
        key: KeyRef<'_>,
        kind: Kind,
    ) -> Option<ContainerId> {
        let generation = self.generation(parent, key, kind);
        let child = self.child_in(parent, key, Slot { kind, generation });
        child.filter(|&id| matches!(key, KeyRef::Name(_)) || self.is_current(id))
    }

    /// Returns the container in a slot if it is allocated, even if it is hidden.
    pub(crate) fn child_in(
        &self,
        parent: ContainerId,
        key: KeyRef<'_>,
        slot: Slot,
    ) -> Option<ContainerId> {
        let children = &self.get(parent).children;
        self.search_children(children, children.likely(), key, slot)
            .1
    }

    /// Like [`Self::child_in`], for an entry of a delta's container table.
    pub(crate) fn listed_child(
        &self,
        parent: ContainerId,
        entry: &TableEntry,
    ) -> Option<ContainerId> {
        self.child_in(parent, entry.segment.key.borrowed(), entry.slot())
    }

    /// Like [`Self::child_in`], but tries the hint `next` first and advances it.
    pub(crate) fn child_along(
        &self,
        next: &mut ChildCursor,
        parent: ContainerId,
        key: KeyRef<'_>,
        slot: Slot,
    ) -> Option<ContainerId> {
        let children = &self.get(parent).children;
        let (place, found) = self.search_children(children, next.0, key, slot);
        next.0 = children.after(place);
        found
    }

    /// Searches a child list. Returns the child's position or insertion point, and its ID if it exists. O(1) if the
    /// position hint `likely` is correct.
    fn search_children(
        &self,
        children: &Children,
        likely: Position,
        key: KeyRef<'_>,
        slot: Slot,
    ) -> (Position, Option<ContainerId>) {
        let at = |place| {
            let id = children.get(place);
            id.filter(|&id| self.name_of(id) == (key, slot))
        };
        if let found @ Some(_) = at(likely) {
            return (likely, found);
        }
        if let KeyRef::Name(name) = key {
            let hinted = children.hinted(name).map(|place| (place, at(place)));
            if let Some(found @ (_, Some(_))) = hinted {
                return found;
            }
        }
        let place = self.place_in(children, key, slot);
        (place, at(place))
    }

    /// Returns the position of the first child whose segment is not less than `(key, slot)`.
    fn place_in(&self, children: &Children, key: KeyRef<'_>, slot: Slot) -> Position {
        children.seek(|id| self.name_of(id) < (key, slot))
    }

    /// Returns the path segment of a non-root container.
    #[inline]
    pub(super) fn segment_of(&self, id: ContainerId) -> &PathSegment {
        let segment = self.get(id).segment.as_ref();
        segment.expect("every container except the root has a path segment")
    }

    #[inline]
    fn name_of(&self, id: ContainerId) -> (KeyRef<'_>, Slot) {
        let (PathSegment { key, kind }, generation) =
            (self.segment_of(id), self.get(id).generation);
        (
            key.borrowed(),
            Slot {
                kind: *kind,
                generation,
            },
        )
    }

    /// Finds or allocates the containers listed in a delta's container table. Returns their IDs, root first.
    pub(super) fn ensure_all(&mut self, table: &[TableEntry]) -> Vec<ContainerId> {
        let mut ids = Vec::with_capacity(table.len() + 1);
        ids.push(ROOT);
        let are_first = !self.has_children(ROOT);
        for entry in table {
            let parent = ids[entry.parent as usize];
            if are_first {
                let id = self.add(parent, entry.segment.clone(), entry.generation);
                self.arena[parent].children.push(id);
                ids.push(id);
            } else {
                ids.push(self.ensure_segment(parent, &entry.segment, entry.generation));
            }
        }
        ids
    }

    /// Finds or allocates a child container. Allocation is local and creates no change.
    pub(super) fn ensure_segment(
        &mut self,
        parent: ContainerId,
        segment: &PathSegment,
        generation: u32,
    ) -> ContainerId {
        let kind = segment.kind;
        let found = self.recall(parent, segment.key.borrowed(), Slot { kind, generation });
        found.unwrap_or_else(|place| self.add_child(parent, place, segment.clone(), generation))
    }

    /// Like [`Self::ensure_segment`], with a borrowed key.
    pub(crate) fn ensure_slot(
        &mut self,
        parent: ContainerId,
        key: KeyRef<'_>,
        slot: Slot,
    ) -> ContainerId {
        self.recall(parent, key, slot).unwrap_or_else(|place| {
            let (key, kind) = (key.into(), slot.kind);
            self.add_child(parent, place, PathSegment { key, kind }, slot.generation)
        })
    }

    /// Like [`Self::ensure_slot`], in the current generation.
    pub(crate) fn ensure_child_at(
        &mut self,
        parent: ContainerId,
        key: KeyRef<'_>,
        kind: Kind,
    ) -> ContainerId {
        let generation = self.generation(parent, key, kind);
        self.ensure_slot(parent, key, Slot { kind, generation })
    }

    /// Returns a child or its insertion point, and caches the position for the next lookup.
    fn recall(
        &mut self,
        parent: ContainerId,
        key: KeyRef<'_>,
        slot: Slot,
    ) -> Result<ContainerId, Position> {
        let children = &self.get(parent).children;
        let (place, found) = self.search_children(children, children.likely(), key, slot);
        match (&mut self.arena[parent].children, key, found) {
            (children, KeyRef::Name(name), Some(_)) => children.remember_name(place, name),
            (children, ..) => children.remember(place),
        }
        found.ok_or(place)
    }

    fn add_child(
        &mut self,
        parent: ContainerId,
        place: Position,
        segment: PathSegment,
        generation: u32,
    ) -> ContainerId {
        let id = self.add(parent, segment, generation);
        self.arena[parent].children.insert(place, id);
        id
    }

    /// Finds or allocates the container at a path.
    pub(crate) fn ensure_path(&mut self, steps: &[PathSegment]) -> ContainerId {
        let Some((first, rest)) = steps.split_first() else {
            return ROOT;
        };
        let root = self.last_root(|last| last == first);
        let root = root.unwrap_or_else(|| self.ensure_root_slow(first.key.borrowed(), first.kind));
        rest.iter().fold(root, |id, segment| {
            let generation = self.generation(id, segment.key.borrowed(), segment.kind);
            self.ensure_segment(id, segment, generation)
        })
    }

    /// Finds or allocates the container at an address.
    pub(crate) fn ensure_address(&mut self, address: &Address) -> ContainerId {
        let inside = |id, (segment, generation)| self.ensure_segment(id, segment, generation);
        address.steps().fold(ROOT, inside)
    }

    /// Finds or allocates a root container.
    #[inline]
    pub(crate) fn ensure_root(&mut self, name: &str, kind: Kind) -> ContainerId {
        let last = self.last_root(|segment| segment.kind == kind && segment.key.is_name(name));
        last.unwrap_or_else(|| self.ensure_root_slow(name.into(), kind))
    }

    /// Returns the cached root container if its segment matches.
    #[inline(always)]
    fn last_root(&self, is_it: impl FnOnce(&PathSegment) -> bool) -> Option<ContainerId> {
        let container = self.arena.get(self.last_root)?;
        let segment = container.segment.as_ref()?;
        (container.parent == ROOT && is_it(segment)).then_some(self.last_root)
    }

    #[inline(never)]
    fn ensure_root_slow(&mut self, key: KeyRef<'_>, kind: Kind) -> ContainerId {
        self.last_root = self.ensure_child_at(ROOT, key, kind);
        self.last_root
    }

    /// Whether the container has any allocated child.
    pub(crate) fn has_children(&self, id: ContainerId) -> bool {
        !self.get(id).children.is_empty()
    }

    /// Iterates over the children of every kind and generation at a key.
    pub(crate) fn children_at<'a>(
        &'a self,
        parent: ContainerId,
        key: KeyRef<'a>,
    ) -> impl Iterator<Item = ContainerId> + 'a {
        let children = &self.get(parent).children;
        let (first, _) =
            self.search_children(children, children.likely(), key, Kind::ALL[0].into());
        let from = children.iter_from(first);
        plain(from.take_while(move |&id| self.name_of(id).0 == key))
    }

    /// Iterates over the children in segment order.
    pub(super) fn children(&self, parent: ContainerId) -> impl Iterator<Item = ContainerId> + '_ {
        self.get(parent).children.iter_from(Position::default())
    }

    /// Frees a container and removes it from its parent's child list.
    pub(super) fn remove(&mut self, id: ContainerId) {
        let (&Container { parent, .. }, (key, slot)) = (self.get(id), self.name_of(id));
        let children = &self.get(parent).children;
        let place = self.place_in(children, key, slot);
        debug_assert_eq!(
            children.get(place),
            Some(id),
            "every container is in its parent's child list"
        );
        self.arena[parent].children.remove(place);
        self.arena.remove(id);
        self.deletions.remains.remove(&id);
        self.ready = None;
        self.gc_candidates.push(parent);
    }

    /// Whether the container is cached as writable: it was written last, and it and all its ancestors exist in their parents.
    pub(crate) fn is_ready(&self, id: ContainerId) -> bool {
        self.ready == Some(id)
    }

    /// Caches that a container was just written and that all its ancestors exist, so that the next write can skip those checks.
    pub(crate) fn set_ready(&mut self, id: ContainerId) {
        self.ready = Some(id);
    }

    /// Returns the part of the path from `from` to the root that a write must validate. Ancestors shared with the
    /// [last written](Self::is_ready) container are skipped, so the result is valid only until another container is
    /// written. O(depth).
    pub(crate) fn unchecked_ancestors(&self, from: ContainerId) -> Ancestors {
        let mut chain = self.all_ancestors(from);
        let Some(ready) = self.ready else {
            return chain;
        };
        let mut ends = [(chain.depth, from), (self.depth(ready), ready)];
        while ends[0] != ends[1] {
            let (depth, id) = &mut ends[usize::from(ends[0].0 < ends[1].0)];
            (*depth, *id) = (*depth - 1, self.get(*id).parent);
        }
        chain.len -= ends[0].0;
        chain
    }

    /// Returns the whole chain from a container up to the root.
    pub(crate) fn all_ancestors(&self, from: ContainerId) -> Ancestors {
        let depth = self.depth(from);
        let len = depth;
        Ancestors { from, len, depth }
    }

    /// Iterates upwards over the containers in `Ancestors`, yielding each one's parent ID, key and slot.
    fn segments(
        &self,
        Ancestors { from, len, .. }: Ancestors,
    ) -> impl Iterator<Item = (ContainerId, &Key, Slot)> {
        let containers = self.ancestors(from).take(len);
        containers.filter_map(|it| Some((it.parent, &it.segment.as_ref()?.key, it.slot())))
    }

    /// Checks that the innermost container of `chain` can be written: its path is valid, not too deep and not deleted.
    pub(crate) fn check_writable(&self, chain: Ancestors) -> Result<(), EditError> {
        if chain.depth > limits::DEPTH_MAX {
            return Err(Limit::ContainerDepth.edit_error());
        }
        for (parent, key, Slot { kind, .. }) in self.segments(chain) {
            match (key, &self.get(parent).body) {
                (Key::Name(name), Body::Map(_)) => check_key(name)?,
                (Key::Name(_), _) => return Err(EditError::BadPath),
                (Key::Element(dot), Body::List(list)) => match list.by_dot(*dot) {
                    Some(Element::Child(child)) if child == kind => {}
                    _ => return Err(EditError::Deleted),
                },
                (Key::Element(_), Body::Tree(_)) if kind != Kind::Map => {
                    return Err(EditError::BadPath);
                }
                (Key::Element(node), Body::Tree(tree)) if tree.shape().has(*node) => {}
                (Key::Element(_), _) => return Err(EditError::Deleted),
            }
        }
        Ok(())
    }

    /// Returns the containers in `chain` that have no entry in their parent map yet, as (parent ID, key, slot).
    pub(crate) fn unmarked(&self, chain: Ancestors) -> Vec<(ContainerId, Key, Slot)> {
        let mut unmarked = Vec::new();
        for (parent, key, slot) in self.segments(chain) {
            if let (Key::Name(name), Some(map)) = (key, self.map_body(parent))
                && map.mark(name, slot).is_none()
            {
                unmarked.push((parent, key.clone(), slot));
            }
        }
        unmarked
    }

    /// Whether creating the [missing map entries](Self::unmarked) for the containers in `chain` would replace a plain value.
    pub(crate) fn hides_value(&self, chain: Ancestors) -> bool {
        self.segments(chain).any(|(parent, key, slot)| {
            let (Key::Name(name), Some(map)) = (key, self.map_body(parent)) else {
                return false;
            };
            map.values.winner(name).is_some() && map.mark(name, slot).is_none()
        })
    }

    /// Checks that a write to the container creates neither it nor an ancestor beside a container of another kind.
    pub(crate) fn check_kinds(&self, mut id: ContainerId) -> Result<(), EditError> {
        while id != ROOT && !self.has_live_dots(id) {
            let ((key, Slot { kind: expected, .. }), parent) =
                (self.name_of(id), self.get(id).parent);
            let mut others = self.children_at(parent, key).filter(|&it| it != id);
            if let Some(other) = others.find(|&it| self.is_standing(it))
                && let (KeyRef::Name(name), false) = (key, self.is_linked(id))
            {
                return Err(EditError::OtherKind {
                    key: name.to_owned(),
                    expected,
                    found: self.get(other).body.kind(),
                });
            }
            id = parent;
        }
        Ok(())
    }

    /// Whether the container and all its ancestors are visible in their parent maps, through a live map entry or
    /// live content. Containers inside lists and trees are not checked.
    pub(crate) fn is_present(&self, id: ContainerId) -> bool {
        let is_there = |container: &Container| {
            let key = container.segment.as_ref().map(|segment| &segment.key);
            let (Some(Key::Name(name)), Some(map)) = (key, self.map_body(container.parent)) else {
                return true;
            };
            container.live > 0 || map.mark(name, container.slot()).is_some()
        };
        self.ancestors(id).all(is_there) && !self.is_hidden(id)
    }

    /// Whether every enclosing list element and tree node is known, at least as a tombstone. A
    /// write to the container then makes it reappear at its former position.
    pub(crate) fn is_known(&self, id: ContainerId) -> bool {
        self.ancestors(id).all(|container| {
            let key = container.segment.as_ref().map(|segment| &segment.key);
            match (key, &self.get(container.parent).body) {
                (Some(Key::Element(dot)), Body::List(list)) => list.cells.knows(*dot),
                (Some(Key::Element(dot)), Body::Tree(tree)) => tree.cells.knows(*dot),
                _ => true,
            }
        })
    }

    /// Returns the values of a map that has no child containers, in which case they are all of its
    /// visible entries.
    pub(crate) fn plain_values(&self, map: ContainerId) -> Option<&MapValues> {
        let body = self.map_body(map)?;
        let is_plain = !self.has_children(map) && body.children.is_empty();
        is_plain.then_some(&body.values)
    }

    /// Returns the visible item at a map key: the most recently written value or child container.
    pub(crate) fn visible_at(&self, map: ContainerId, key: &str) -> Option<Visible<'_>> {
        if let Some(values) = self.plain_values(map) {
            return values.winner(key).map(|it| Visible::Value(it.value));
        }
        let body = self.map_body(map)?;
        let value = body.values.winner(key).map(value_in);
        let (mut best, mut containers) = (value, self.children_at(map, KeyRef::Name(key)));
        let mut next = containers.next();
        while let Some(id) = next {
            next = containers.next();
            if !self.is_current(id) {
                continue;
            }
            if best.is_none() && next.is_none() && self.has_live_dots(id) {
                // Nothing competes with it, so its map entry does not matter.
                return Some(Visible::Container(id));
            }
            let found = self.container_at(id, body.mark(key, self.get(id).slot()));
            if found.map(|it| it.0) > best.map(|it| it.0) {
                best = found;
            }
        }
        best.map(|(_, seen)| seen)
    }

    /// Returns the visible entries of a map in key order. O(n).
    pub(crate) fn seen(&self, map: ContainerId) -> Vec<(&str, Visible<'_>)> {
        let Some(MapBody { values, children }) = self.map_body(map) else {
            return Vec::new();
        };
        let values = values.winners().map(|it| (it.key.as_str(), value_in(it)));
        let (mut values, mut marks) = (values.peekable(), children.iter().peekable());
        let mut all: Vec<(&str, (Precedence, Visible<'_>))> = Vec::new();
        for id in self.children(map) {
            let segment = self.segment_of(id);
            let Key::Name(name) = &segment.key else {
                continue;
            };
            while let Some(value) = values.next_if(|&(key, _)| key <= &**name) {
                all.push(value);
            }
            let here = (&**name, self.get(id).slot());
            let mut mark = None;
            while let Some((_, register)) =
                marks.next_if(|((key, slot), _)| (key.as_str(), *slot) <= here)
            {
                mark = Some(register);
            }
            let is_last_link = mark.is_some() && marks.peek().is_none_or(|it| it.0.0 != **name);
            let container = self
                .container_at(id, mark)
                .filter(|_| is_last_link || self.is_current(id));
            all.extend(container.map(|container| (&**name, container)));
        }
        all.extend(values);
        all.dedup_by(|next, last| {
            let is_same = next.0 == last.0;
            if is_same && next.1.0 > last.1.0 {
                last.1 = next.1;
            }
            is_same
        });
        all.into_iter()
            .map(|(key, (_, seen))| (key, seen))
            .collect()
    }

    /// Returns a map's child container and its precedence over other items at the same key. Returns `None` if the child
    /// has neither a live entry in the map nor live content.
    fn container_at(
        &self,
        id: ContainerId,
        mark: Option<&MvRegister<()>>,
    ) -> Option<(Precedence, Visible<'_>)> {
        let kind = self.segment_of(id).kind;
        let rank = mark.and_then(MvRegister::winner).map(Sibling::rank);
        let is_present = rank.is_some() || self.get(id).live > 0;
        is_present.then_some(((rank, Some(kind)), Visible::Container(id)))
    }
}

/// A container and those of its ancestors that still need validation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ancestors {
    from: ContainerId,
    /// The number of containers in the chain.
    len: usize,
    /// The depth of `from`.
    depth: usize,
}

/// The visible item at a map key.
#[derive(Clone, Copy)]
pub(crate) enum Visible<'a> {
    Value(&'a Value),
    Container(ContainerId),
}

/// The sort key of the items at one map key; the greatest item is visible. A container without a live map entry ranks lowest.
type Precedence = (Option<(Timestamp, Dot)>, Option<Kind>);

fn value_in(winner: EntryRef<'_, KeyString, Value>) -> (Precedence, Visible<'_>) {
    let rank = (winner.stamp, winner.dot);
    ((Some(rank), None), Visible::Value(winner.value))
}
