//! A keystroke of another copy, merged; or a value written, an element, a count. Containers may be made by it that
//! somebody else made too.

use crate::codec::{CreatedContainers, DecodedOp, OpContent};
use crate::container::{Body, ChangeKind, Changes, TextPatch, Touched};
use crate::document::items::TableEntry;
use crate::document::path::{Key, PathSegment};
use crate::document::tree::{ContainerId, DocState, EventLog, ROOT};
use crate::document::Doc;
use crate::name::KeyString;
use crate::ordered::BTreeSet;
use crate::sequence::content::{self, Extent};
use crate::sequence::stroke::{NewRun, Splice};
use crate::{limits, Delta, Dot, DotRun, Sibling};

/// What a keystroke does.
pub(crate) struct SingleOp<'a> {
    pub(crate) removed: &'a [DotRun],
    pub(crate) new: OpContent<'a>,
    /// The way to the container; none where that is plain from what it hangs on, or nothing is new.
    pub(crate) path: &'a [TableEntry],
    /// The containers on that way that are made.
    pub(crate) made: CreatedContainers,
}

impl<'a> SingleOp<'a> {
    /// The keystroke that a delta of the next changes of one replica is, if it is one.
    pub(crate) fn of(delta: &'a Delta) -> Option<Self> {
        if !delta.complete || !delta.items.erasures.is_empty() || delta.removals.len() > 1 {
            return None;
        }
        let removed = match delta.removals.values().next() {
            Some(removal) => &removal.runs[..],
            None => &[],
        };
        let path = &delta.items.table[..];
        let (new, made) = match &delta.items.bodies[..] {
            [] => (OpContent::Nothing, CreatedContainers::default()),
            [marks @ .., (number, items)] if *number as usize == path.len() => {
                let new = OpContent::of(items)?;
                let DotRun { start, len } = new.run()?;
                if delta.from.get(start.replica) + 1 != start.seq {
                    return None;
                }
                (new, CreatedContainers::of(marks, path, start.plus(len))?)
            }
            _ => return None,
        };
        Some(Self {
            removed,
            new,
            path,
            made,
        })
    }
}

impl Doc {
    /// What [`Self::merge_encoded`] does with one small change of another copy, the very next of its changes: a value, an
    /// element, a count, a few characters or items. `None`, with nothing done, if the bytes are anything else. O(log n).
    ///
    /// It is for who keeps the deltas that take the long way, and does not want to [decode](Delta::decode) the others.
    pub fn merge_compact(&mut self, bytes: &[u8]) -> Option<Changes> {
        self.try_merge_compact(bytes, EventLog::default())
    }

    pub(super) fn try_merge_compact(&mut self, bytes: &[u8], events: EventLog) -> Option<Changes> {
        let step = DecodedOp::of(bytes);
        let step = step.as_ref()?;
        if !self.inner.accepts_replica(step.last.replica) || !step.follows(self.version()) {
            return None;
        }
        let op = SingleOp {
            removed: &step.removed,
            new: step.op_content(),
            path: step.path(),
            made: step.made,
        };
        let changes = self.inner.store_mut().apply_op(&op, events)?;
        self.inner.note_next(step.last, step.minute, &step.removed);
        Some(changes)
    }

    /// The same of a delta.
    pub(in crate::document) fn apply_op(&mut self, delta: &Delta) -> Option<Changes> {
        if !self.inner.is_next(delta) {
            return None;
        }
        let state = self.inner.store_mut();
        let changes = state.apply_op(&SingleOp::of(delta)?, EventLog::default())?;
        self.inner.note_merged(delta);
        Some(changes)
    }
}

impl DocState {
    /// Does what a keystroke says, if all of it is in one container; gives what a reader sees of it, if that is noted. Else
    /// `None`, with nothing done.
    pub(crate) fn apply_op(&mut self, op: &SingleOp<'_>, mut events: EventLog) -> Option<Changes> {
        let &SingleOp {
            removed,
            new,
            path,
            made,
        } = op;
        let named = match (new, path) {
            (OpContent::Nothing, _) => None,
            (_, []) => Some(self.live_container_of(new.origin()?)?),
            _ => Some(self.resolve_path(path)?),
        };
        let id = self.common_container(removed, named)?;
        if made.len() > 0 && !self.has_room_for_links(id) {
            return None;
        }
        let before = self.get(id).body.live_len();
        let places = self.mark_cache.take(id);
        let change = self
            .body_mut(id)
            .try_apply(removed, new, !events.is_silent())?;
        if let Some(places) = places {
            self.mark_cache
                .put_shifted(id, &self.get(id).body, places, &change, BTreeSet::new());
        }
        if let OpContent::Value(key, _) = new {
            self.containers.queue_gc_at(id, key);
        }
        if !self.get(id).body.is_sequence() {
            for &run in removed {
                self.dot_index.remove(run);
            }
        }
        let run = new.run();
        self.dot_index.insert(id, run);
        self.recount(id, before, &mut events);
        if let Some(DotRun { start, len }) = run {
            self.link_created(id, made, path.len(), start.plus(len), &mut events);
        }
        let changes = self.containers.report_with(events, id, change);
        self.sweep();
        Some(changes)
    }

    /// The one container in which all lies that is removed, and that is named if one is.
    pub(super) fn common_container(
        &mut self,
        removed: &[DotRun],
        named: Option<ContainerId>,
    ) -> Option<ContainerId> {
        removed.iter().try_fold(named, |named, &run| {
            let (part, home) = self.dot_index.seek(run)?;
            let is_all = part == run && named.is_none_or(|named| named == home);
            is_all.then_some(Some(home))
        })?
    }

    /// Whether another copy can say too that this container, and what it is in, is there.
    fn has_room_for_links(&self, mut id: ContainerId) -> bool {
        while let (
            parent,
            Some(PathSegment {
                key: Key::Name(name),
                kind,
            }),
        ) = (self.get(id).parent, &self.get(id).segment)
        {
            let map = self.containers.map_body(parent);
            let marks = map.and_then(|map| map.mark(name, *kind));
            if marks.is_some_and(|marks| marks.siblings().len() >= limits::SIBLINGS_MAX) {
                return false;
            }
            id = parent;
        }
        true
    }

    /// Takes in the marks of those that are made of the containers from this one up, of which there are `depth`;
    /// the first mark has the dot `dot`.
    fn link_created(
        &mut self,
        mut id: ContainerId,
        made: CreatedContainers,
        depth: usize,
        mut dot: Dot,
        events: &mut EventLog,
    ) {
        let Some(stamp) = made.stamp() else { return };
        for at in (0..depth).rev() {
            let parent = self.get(id).parent;
            let inside = std::mem::replace(&mut id, parent);
            let key = match &self.get(inside).segment {
                Some(PathSegment {
                    key: Key::Name(name),
                    kind,
                }) if made.has(at) => (KeyString::from(&**name), *kind),
                _ => continue,
            };
            let before = self.get(id).body.live_len();
            let Body::Map(map) = self.body_mut(id) else {
                unreachable!("only maps have names for containers")
            };
            let touched = Touched::one(String::from(&key.0));
            let value = ();
            let taken =
                map.children
                    .try_apply(None, &key, &Sibling { dot, stamp, value }, Clone::clone);
            debug_assert!(taken.is_some(), "there was room");
            self.containers.note(id, ChangeKind::Map(touched), events);
            self.dot_index.insert(id, [DotRun { start: dot, len: 1 }]);
            self.recount(id, before, events);
            dot = dot.plus(1);
        }
    }

    /// The container at the end of a path, if it is known and all that it is in is there.
    fn resolve_path(&mut self, path: &[TableEntry]) -> Option<ContainerId> {
        let (mut id, mut in_element) = (ROOT, false);
        for (above, TableEntry { parent, segment }) in (0..).zip(path) {
            if *parent != above {
                return None;
            }
            in_element |= matches!(segment.key, Key::Element(_));
            id = self.containers.seek_child(id, segment)?;
        }
        // What lives in an element keeps that.
        (!in_element || self.containers.has_live_dots(id)).then_some(id)
    }
}

impl Body {
    /// Removes runs and takes in what is new; what a reader sees of it, if that is told. `None`, with nothing done, where
    /// that is not as simple.
    fn try_apply(
        &mut self,
        removed: &[DotRun],
        new: OpContent<'_>,
        emits_events: bool,
    ) -> Option<ChangeKind> {
        let one = match removed {
            [run] if run.len == 1 => Some(run.start),
            _ => None,
        };
        if !removed.is_empty() && one.is_none() && !self.is_sequence() {
            return None;
        }
        Some(match (self, new) {
            (Self::Text(text), OpContent::Nothing) => {
                let splice = text.chars.try_apply(removed, None)?;
                ChangeKind::Text(text_patches(&splice, ""))
            }
            (Self::Text(text), OpContent::Text(link, content)) => {
                let extent = content::extent(content);
                let typed = NewRun {
                    link,
                    content,
                    extent,
                };
                let splice = text.chars.try_apply(removed, Some(&typed))?;
                ChangeKind::Text(text_patches(&splice, content))
            }
            (Self::List(list), OpContent::List(link, cells)) if removed.is_empty() => {
                ChangeKind::List(vec![list.try_apply(link, cells)?])
            }
            (Self::Map(map), OpContent::Value(key, value)) => {
                map.values.try_apply(one, key, value, KeyString::from)?;
                let touched = emits_events.then(|| Touched::one(key.to_owned()));
                ChangeKind::Map(touched.unwrap_or_default())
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

pub(super) fn text_patches(splice: &Splice, typed: &str) -> Vec<TextPatch> {
    let gone = splice.gone.map(|(at, deleted)| TextPatch {
        at,
        deleted,
        inserted: String::new(),
    });
    let came = splice.came.map(|at| TextPatch {
        at,
        deleted: Extent::default(),
        inserted: typed.to_owned(),
    });
    gone.into_iter().chain(came).collect()
}
