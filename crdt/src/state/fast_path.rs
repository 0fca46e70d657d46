//! Applies single operations and writes to one map to the state, and looks up the data needed to encode the former.

use smallvec::SmallVec;

use super::events::EventLog;
use super::{Container, ContainerId, DocState, ROOT};
use crate::bytes::Writer;
use crate::causal::{Change, Sibling};
use crate::codec::{CompactOp, CreatedContainers, Keystroke, OpContent};
use crate::container::{Body, BodyPayload, ChangeKind, Changes, TableEntry, TextPatch, Touched};
use crate::limits;
use crate::model::{Dot, DotRun, Key, PathSegment, Timestamp};
use crate::replica::Delta;
use crate::sequence::{content, Extent, NewRun, Splice};
use crate::types::{MapItem, MvRegister};
use crate::util::ordered::BTreeSet;
use crate::util::KeyString;

impl DocState {
    /// Encodes a container's path and returns the index of its last segment. Returns `None` if the path contains an
    /// element that `op` cannot reference, such as one created by another replica.
    pub(crate) fn write_path(
        &self,
        id: ContainerId,
        is_last: bool,
        op: &CompactOp<'_>,
        out: &mut Writer,
    ) -> Option<usize> {
        let container = self.get(id);
        let step = container.segment.as_ref();
        let step = step.filter(|PathSegment { key, .. }| match key {
            Key::Name(_) => true,
            Key::Element(dot) => op.can_name(*dot),
        })?;
        let at = match container.parent {
            ROOT => 0,
            parent => self.write_path(parent, false, op, out)? + 1,
        };
        op.write_place((step, container.generation), at, is_last, out);
        Some(at)
    }

    /// Each of `dots` should have created a container on the path to `id`, by writing its entry in the parent map.
    /// Returns those containers, or `None` if a dot did something else.
    pub(crate) fn marked(
        &self,
        mut id: ContainerId,
        mut dots: DotRun,
    ) -> Option<CreatedContainers> {
        let mut made = CreatedContainers::default();
        if dots.len == 0 {
            return Some(made);
        }
        let mut at = self.containers.depth(id);
        while id != ROOT && dots.len > 0 {
            at -= 1;
            let Container {
                parent, segment, ..
            } = self.get(id);
            let (step, map) = (segment.as_ref()?, self.containers.map_body(*parent));
            if let Some(((name, slot), mark)) = map.and_then(|map| map.children.written(dots.start))
            {
                if *slot != self.get(id).slot() || !step.key.is_name(name) {
                    return None;
                }
                made.add(at, &step.key, mark.stamp)?;
                dots = DotRun {
                    start: dots.start.plus(1),
                    len: dots.len - 1,
                };
            }
            id = *parent;
        }
        (dots.len == 0).then_some(made)
    }

    /// Applies a keystroke that affects a single text. Returns `None` and changes nothing if it needs the general merge path.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn apply_keystroke(
        &mut self,
        keystroke: &Keystroke<'_, '_>,
        events: &mut EventLog,
    ) -> Option<(ContainerId, Splice)> {
        let new = keystroke.new.as_ref();
        // Try the last edited text first. A wrong guess is harmless, because a text rejects a keystroke that
        // references another container's dots.
        let mut guess = self.written_text();
        let (id, splice) = loop {
            let id = guess.or_else(|| self.keystroke_container(keystroke))?;
            let splice = if self.mark_cache.contains(id) {
                self.apply_with_marks(id, keystroke)
            } else if let Body::Text(text) = self.body_mut(id) {
                text.try_apply(keystroke.removed, new)
            } else {
                return None;
            };
            if let Some(splice) = splice {
                break (id, splice);
            }
            guess.take()?;
        };
        let made = new.map(|typed| typed.link.dots);
        self.dot_index.insert(id, made);
        let came = made.map_or(0, |run| run.len as usize);
        let went = splice.gone.map_or(0, |(_, gone)| gone.chars);
        self.count(id, (came, went), events);
        Some((id, splice))
    }

    /// Applies a keystroke and updates the text's cached mark positions.
    #[inline(never)]
    fn apply_with_marks(
        &mut self,
        id: ContainerId,
        keystroke: &Keystroke<'_, '_>,
    ) -> Option<Splice> {
        let (places, new) = (self.mark_cache.take(id)?, keystroke.new.as_ref());
        let Body::Text(text) = self.body_mut(id) else {
            return None;
        };
        let splice = text.try_apply(keystroke.removed, new);
        let typed = new.map_or("", |typed| typed.content);
        let patches = splice.as_ref().map(|splice| text_patches(splice, typed));
        let change = ChangeKind::Text(patches.unwrap_or_default());
        self.mark_cache
            .put_shifted(id, &self.get(id).body, places, &change, BTreeSet::new());
        splice
    }

    /// Returns the single container that a keystroke touches.
    #[inline(never)]
    fn keystroke_container(&mut self, keystroke: &Keystroke<'_, '_>) -> Option<ContainerId> {
        let named = match &keystroke.new {
            Some(typed) => Some(self.live_container_of(typed.link.parent?)?),
            None => None,
        };
        self.common_container(keystroke.removed, named)
    }

    /// Applies an operation that affects a single container. Returns `None` and changes nothing if it needs the
    /// general merge path.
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

    /// Applies a delta that only writes values to one map, each in place of at most one other. Returns `None` and changes nothing
    /// for any other delta.
    pub(crate) fn apply_writes(&mut self, delta: &Delta) -> Option<Changes> {
        let (path, removals) = (&delta.items.table, &delta.removals);
        let [(number, BodyPayload::Map { values, children })] = &delta.items.bodies[..] else {
            return None;
        };
        let is_plain = delta.complete && delta.items.is_only_content() && children.is_empty();
        if !is_plain || *number as usize != path.len() {
            return None;
        }
        let id = self.resolve_path(path)?;
        let map = &self.containers.map_body(id)?.values;
        let mut replaced = SmallVec::<[Option<Dot>; 4]>::new();
        for (at, MapItem { key, sibling }) in values.iter().enumerate() {
            let siblings = map.register(key).map_or(&[][..], MvRegister::siblings);
            let is_there = |dot: Dot| siblings.iter().any(|it| it.dot == dot);
            replaced.push(match removals.get(&sibling.dot).map(|it| &it.runs[..]) {
                None => None,
                Some([run]) if run.len == 1 && is_there(run.start) => Some(run.start),
                Some(_) => return None,
            });
            if siblings.len() >= limits::SIBLINGS_MAX || at > 0 && values[at - 1].key == *key {
                return None;
            }
        }
        if replaced.iter().filter(|it| it.is_some()).count() != removals.len() {
            return None;
        }
        // The general path removes first. If only these values keep the map in its parent, it also reports a change of the parent.
        let container = self.get(id);
        let is_linked =
            |it: &PathSegment| matches!(it.key, Key::Name(_)) && self.containers.is_linked(id);
        if container.live == removals.len() && !container.segment.as_ref().is_some_and(is_linked) {
            return None;
        }
        let (before, mut keys) = (container.body.live_len(), Touched::default());
        for (MapItem { key, sibling }, old) in values.iter().zip(replaced) {
            let one = |start| DotRun { start, len: 1 };
            let (old, new) = (old.map(one), OpContent::Value(key.as_str(), sibling));
            let applied = self.body_mut(id).try_apply(old.as_slice(), new, false);
            debug_assert!(applied.is_some(), "every write was checked");
            self.containers.queue_gc_at(id, key.as_str());
            if let Some(run) = old {
                self.dot_index.remove(run);
            }
            self.dot_index.insert(id, Some(one(sibling.dot)));
            keys.insert(String::from(key));
        }
        let mut events = EventLog::default();
        self.recount(id, before, &mut events);
        let changes = (self.containers).report_with(events, id, ChangeKind::Map(keys));
        self.sweep();
        Some(changes)
    }

    /// Returns the one container that holds all `removed` runs. Returns `None` if there is no such container, or if
    /// `named` is set and is a different one.
    fn common_container(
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

    /// Whether the container and each of its ancestors can get one more entry in the parent map without exceeding the
    /// limit on concurrent values per key.
    fn has_room_for_links(&self, mut id: ContainerId) -> bool {
        while let (
            parent,
            Some(PathSegment {
                key: Key::Name(name),
                ..
            }),
        ) = (self.get(id).parent, &self.get(id).segment)
        {
            let map = self.containers.map_body(parent);
            let marks = map.and_then(|map| map.mark(name, self.get(id).slot()));
            if marks.is_some_and(|marks| marks.siblings().len() >= limits::SIBLINGS_MAX) {
                return false;
            }
            id = parent;
        }
        true
    }

    /// Adds each container that an operation creates (`made`) to its parent map. The new map entries take consecutive
    /// dots from `dot` on. `depth` is the length of the operation's container path.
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
                    ..
                }) if made.has(at) => (KeyString::from(&**name), self.get(inside).slot()),
                _ => continue,
            };
            let before = self.get(id).body.live_len();
            let Body::Map(map) = self.body_mut(id) else {
                unreachable!("only maps have named children")
            };
            let touched = Touched::one(String::from(&key.0));
            let value = ();
            let taken =
                map.children
                    .try_apply(None, &key, &Sibling { dot, stamp, value }, Clone::clone);
            debug_assert!(
                taken.is_some(),
                "the limit on concurrent values was checked"
            );
            self.containers.note(id, ChangeKind::Map(touched), events);
            self.dot_index.insert(id, [DotRun { start: dot, len: 1 }]);
            self.recount(id, before, events);
            dot = dot.plus(1);
        }
    }

    /// Returns the container at a path if it is known and its enclosing elements are known.
    fn resolve_path(&mut self, path: &[TableEntry]) -> Option<ContainerId> {
        let (mut id, mut in_element) = (ROOT, false);
        for (above, entry) in (0..).zip(path) {
            if entry.parent != above {
                return None;
            }
            in_element |= matches!(entry.segment.key, Key::Element(_));
            id = self.containers.seek_child(id, entry)?;
        }
        // Inside a list element or tree node, require live content, which guarantees that the enclosing element is known.
        (!in_element || self.containers.has_live_dots(id)).then_some(id)
    }
}

/// The dots of one text replacement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastTextEdit {
    /// The dots of the inserted characters, possibly none.
    pub(crate) made: DotRun,
    /// Whether the edit also deleted text. The deletion has the dot after those of the inserted characters.
    pub(crate) has_deleted: bool,
    /// The character and its time, if one ASCII character was appended.
    pub(crate) letter: Option<(u8, Timestamp)>,
}

impl LastTextEdit {
    /// Describes the text replacement that `change` made after sequence number `seq`.
    #[inline(always)]
    pub(crate) fn since(seq: u64, change: &Change, deleted: Extent) -> Self {
        let has_deleted = deleted.chars > 0;
        let made = DotRun {
            start: Dot::new(change.replica(), seq + 1),
            len: change.last() - seq - u64::from(has_deleted),
        };
        Self {
            made,
            has_deleted,
            letter: None,
        }
    }

    /// Describes an insertion, made after sequence number `seq`, that directly continues the previous insertion.
    #[inline(always)]
    pub(crate) fn appended(seq: u64, change: &Change, text: &str) -> Self {
        let letter = match *text.as_bytes() {
            [letter] => Some((letter, change.stamp())),
            _ => None,
        };
        Self {
            letter,
            ..Self::since(seq, change, Extent::default())
        }
    }
}

/// A single operation to apply.
pub(crate) struct SingleOp<'a> {
    pub(crate) removed: &'a [DotRun],
    pub(crate) new: OpContent<'a>,
    /// The container's path. It is empty if nothing is inserted, or if the container can be found from the
    /// insertion's parent element.
    pub(crate) path: &'a [TableEntry],
    /// Which of the containers on `path` this operation creates.
    pub(crate) made: CreatedContainers,
}

impl<'a> SingleOp<'a> {
    /// Returns the single operation of a delta, if it has only one.
    pub(crate) fn of(delta: &'a Delta) -> Option<Self> {
        if !delta.complete || !delta.items.is_only_content() || delta.removals.len() > 1 {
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

impl Body {
    /// Applies an operation and returns its change event. Returns `None` and changes nothing if it needs the
    /// general merge path.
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
                let splice = text.try_apply(removed, Some(&typed))?;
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

#[cfg_attr(not(target_arch = "wasm32"), inline)]
pub(crate) fn text_patches(splice: &Splice, typed: &str) -> Vec<TextPatch> {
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
    match (gone, came) {
        (Some(gone), Some(came)) => vec![gone, came],
        (Some(only), None) | (None, Some(only)) => vec![only],
        (None, None) => Vec::new(),
    }
}
