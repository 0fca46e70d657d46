//! Applies a list of operations to the state, without building a delta.
//!
//! A single operation is tried, and leaves the state unchanged if it does not apply. Several are all checked first, so that each
//! of them must apply.

use smallvec::SmallVec;

use super::events::EventLog;
use super::fast_path::text_patches;
use super::{ContainerId, DocState, ROOT};
use crate::causal::{DotStore, Sibling};
use crate::codec::{OPS_MAX, Op, OpContent, OpList};
use crate::container::{Body, ChangeKind, Changes, Touched};
use crate::limits::SIBLINGS_MAX;
use crate::model::{Dot, DotRun, KeyRef, Kind, VersionVector};
use crate::sequence::{NewRun, content};
use crate::types::{LwwMap, MvRegister};
use crate::util::ordered::BTreeSet;
use crate::util::{KeyPrefix, KeyString};

impl DocState {
    /// Applies operations that follow the version `seen`. Returns `None` and changes nothing if they need the general merge path.
    pub(crate) fn apply_ops(
        &mut self,
        list: &OpList<'_>,
        seen: &VersionVector,
        mut events: EventLog,
    ) -> Option<Changes> {
        // This path does not log what it removes.
        if self.rollback.is_some() {
            return None;
        }
        let mut ids: SmallVec<ContainerId, 4> = SmallVec::new();
        ids.push(ROOT);
        for place in &list.places {
            let parent = ids[place.parent as usize];
            ids.push(self.containers.ensure_slot(parent, place.key, place.slot));
        }
        let pending = self.apply_each(list, &ids, seen, &mut events);
        let changes = pending.map(|(id, change)| self.containers.report_with(events, id, change));
        self.sweep();
        changes
    }

    /// `ids` has the root and the container of each place. Returns the last event, which is not in `events`.
    fn apply_each(
        &mut self,
        list: &OpList<'_>,
        ids: &[ContainerId],
        seen: &VersionVector,
        events: &mut EventLog,
    ) -> Option<(ContainerId, ChangeKind)> {
        let is_checked = list.ops.len() > 1;
        for at in 0..list.ops.len() {
            if !self.has_places(list, ids, at) || is_checked && !self.can_apply(list, ids, at, seen)
            {
                return None;
            }
        }
        let mut pending = (ROOT, ChangeKind::none(Kind::Map));
        for op in &list.ops {
            let (removed, content) = (list.removed_by(op), op.content());
            let id = match (op.container, content.origin()) {
                (0, None) => self.common_container(removed, None),
                (0, Some(parent)) => self.live_container_of(parent),
                (place, _) => Some(ids[place as usize]),
            };
            if (id.and_then(|id| self.write(id, removed, content, &mut pending, events))).is_some()
            {
                self.link_created(list, ids, op, events);
                continue;
            }
            if !is_checked {
                return None;
            }
            // A concurrent change has removed or split what this operation removes.
            let (id, change) = std::mem::replace(&mut pending, (ROOT, ChangeKind::none(Kind::Map)));
            events.add(id, change);
            self.remove(&removed.iter().copied().collect(), events);
            if op.container > 0 {
                let id = ids[op.container as usize];
                let written = self.write(id, &[], content, &mut pending, events);
                debug_assert!(written.is_some(), "every operation was checked");
            }
            self.flush_deferred(events);
        }
        Some(pending)
    }

    /// Whether the enclosing elements of the operation `at` are known, and its created containers can be linked.
    #[inline]
    fn has_places(&self, list: &OpList<'_>, ids: &[ContainerId], at: usize) -> bool {
        let op = &list.ops[at];
        let places = list.places_of(op).iter().rev();
        (0..=op.container as usize)
            .rev()
            .zip(places)
            .all(|(number, place)| {
                let (id, parent) = (ids[number], ids[place.parent as usize]);
                match (place.key, &self.get(parent).body) {
                    (KeyRef::Name(name), Body::Map(map)) if place.is_created => {
                        has_room(&map.children, &(KeyString::from(name), place.slot))
                    }
                    (KeyRef::Name(_), _) => true,
                    // Live content guarantees that the enclosing element is known.
                    (KeyRef::Element(dot), _) => {
                        self.containers.has_live_dots(id)
                            || self.containers.is_linked(id)
                            || inserts(list, ids, (parent, dot))
                    }
                }
            })
    }

    /// Whether the operation `at` applies after the earlier ones, at least once its removal is done.
    fn can_apply(
        &self,
        list: &OpList<'_>,
        ids: &[ContainerId],
        at: usize,
        seen: &VersionVector,
    ) -> bool {
        let op = &list.ops[at];
        let (id, removed) = (ids[op.container as usize], list.removed_by(op));
        // A run that is listed twice links a copy to its original.
        let has_link = matches!(removed, [.., one, other] if one == other);
        if has_link
            || !removed
                .iter()
                .all(|it| seen.contains(it.start.plus(it.len - 1)))
        {
            return false;
        }
        let is_inserted = |dot| inserts(list, ids, (id, dot));
        match (&self.get(id).body, op.content()) {
            (_, OpContent::Nothing) => true,
            (Body::Map(map), OpContent::Value(key, _)) => has_room(&map.values, key),
            (Body::Set(set), OpContent::Element(element, _)) => has_room(set.elements(), element),
            (Body::Counter(counter), OpContent::Tally(tally)) => {
                let old = counter.own_tally(tally.dot.replica).map(|it| it.dot);
                let old = old.map(|start| DotRun { start, len: 1 });
                let is_here = |it: &Op<'_>| ids[it.container as usize] == id;
                old.as_slice() == removed && !list.ops[..at].iter().any(is_here)
            }
            (Body::Text(text), OpContent::Text(link, _)) => {
                (link.parent).is_none_or(|it| is_inserted(it) || text.chars.knows(it))
            }
            (Body::List(cells), OpContent::List(link, _)) => {
                cells.are_new(link.dots)
                    && (link.parent).is_none_or(|it| is_inserted(it) || cells.cells.knows(it))
            }
            _ => false,
        }
    }

    /// Writes one container and adds the event to `pending`, whose former event goes to `events`. Returns `None` and changes nothing
    /// if the write does not apply.
    fn write(
        &mut self,
        id: ContainerId,
        removed: &[DotRun],
        content: OpContent<'_>,
        pending: &mut (ContainerId, ChangeKind),
        events: &mut EventLog,
    ) -> Option<()> {
        let before = self.get(id).body.live_len();
        let places = self.mark_cache.take(id);
        let body = self.body_mut(id);
        let (change, is_sequence) = (body.try_apply(removed, content)?, body.is_sequence());
        if let Some(places) = places {
            self.mark_cache
                .put_shifted(id, &self.get(id).body, places, &change, BTreeSet::new());
        }
        if pending.0 == id {
            pending.1.extend(change);
        } else {
            let (id, change) = std::mem::replace(pending, (id, change));
            events.add(id, change);
        }
        if let (OpContent::Value(key, _), ChangeKind::Map(keys)) = (content, &mut pending.1) {
            self.containers.queue_gc_at(id, key);
            if !events.is_silent() {
                keys.insert(key.to_owned());
            }
        }
        for &run in removed.iter().filter(|_| !is_sequence) {
            self.dot_index.remove(run);
        }
        self.dot_index.insert(id, content.run());
        self.recount(id, before, events);
        Some(())
    }

    /// Adds each container that an operation creates to its parent map.
    #[inline]
    fn link_created(
        &mut self,
        list: &OpList<'_>,
        ids: &[ContainerId],
        op: &Op<'_>,
        events: &mut EventLog,
    ) {
        let created = list.places_of(op).iter().filter(|it| it.is_created);
        let (mut dot, stamp) = (list.seen, op.stamp);
        dot.seq = op.last - created.clone().count() as u64;
        for place in created.rev() {
            let id = ids[place.parent as usize];
            let before = self.get(id).body.live_len();
            let (Body::Map(map), KeyRef::Name(name)) = (self.body_mut(id), place.key) else {
                unreachable!("only maps have named children")
            };
            dot.seq += 1;
            let (key, value) = ((KeyString::from(name), place.slot), ());
            let link = Sibling { dot, stamp, value };
            let taken = map.children.try_apply(None, &key, &link, Clone::clone);
            debug_assert!(
                taken.is_some(),
                "the limit on concurrent values was checked"
            );
            let change = ChangeKind::Map(Touched::one(name.to_owned()));
            self.containers.note(id, change, events);
            self.dot_index.insert(id, [DotRun { start: dot, len: 1 }]);
            self.recount(id, before, events);
        }
    }
}

/// Whether one of the operations inserts the element `dot` into the text or list `id`.
fn inserts(list: &OpList<'_>, ids: &[ContainerId], (id, dot): (ContainerId, Dot)) -> bool {
    let op = list
        .ops
        .get(list.ops.partition_point(|it| it.last < dot.seq));
    op.filter(|it| ids[it.container as usize] == id && it.content().is_run())
        .and_then(|it| it.content().run())
        .is_some_and(|run| run.contains(dot))
}

/// Whether a key can take a value from each operation of a list without exceeding the limit on concurrent values.
fn has_room<K, Q, V>(map: &LwwMap<K, V>, key: &Q) -> bool
where
    K: KeyPrefix + Clone + std::borrow::Borrow<Q>,
    Q: KeyPrefix + ?Sized,
{
    let fits = |values: usize| values + OPS_MAX < SIBLINGS_MAX;
    fits(map.live_len() - map.len())
        || fits(
            map.register(key)
                .map_or(&[][..], MvRegister::siblings)
                .len(),
        )
}

impl Body {
    /// Applies an operation and returns its event, without a map's key. Returns `None` and changes nothing if it does not apply.
    #[inline]
    fn try_apply(&mut self, removed: &[DotRun], new: OpContent<'_>) -> Option<ChangeKind> {
        let one = match removed {
            [run] if run.len == 1 => Some(run.start),
            _ => None,
        };
        if !removed.is_empty() && one.is_none() && !self.is_sequence() {
            return None;
        }
        Some(match (self, new) {
            (Self::Text(text), OpContent::Nothing) => {
                let splice = text.try_apply(removed, None)?;
                ChangeKind::Text(text_patches(&splice, ""))
            }
            (Self::Text(text), OpContent::Text(link, content)) => {
                let extent = content::extent(content);
                let typed = NewRun {
                    link,
                    content,
                    extent,
                };
                let first = removed.is_empty().then(|| text.start_packed(&typed));
                let splice = first
                    .flatten()
                    .or_else(|| text.try_apply(removed, Some(&typed)))?;
                ChangeKind::Text(text_patches(&splice, content))
            }
            (Self::List(list), OpContent::List(link, cells)) if removed.is_empty() => {
                ChangeKind::List(vec![list.try_apply(link, cells)?])
            }
            (Self::Map(map), OpContent::Value(key, value)) => {
                map.values.try_apply(one, key, value, KeyString::from)?;
                ChangeKind::none(Kind::Map)
            }
            (Self::Set(set), OpContent::Element(element, added)) => {
                set.try_apply(one, element, added)?;
                ChangeKind::Set
            }
            (Self::Counter(counter), OpContent::Tally(tally)) => {
                counter.try_apply(one, tally)?;
                ChangeKind::Counter
            }
            _ => return None,
        })
    }
}
