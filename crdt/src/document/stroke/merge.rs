//! A keystroke of another copy, merged; or a value written, an element, a count. Containers may be made by it that
//! somebody else made too.

use crate::codec::{Decoded, Made, Thing};
use crate::container::{Body, ChangeKind, Changes, TextPatch, Touched};
use crate::document::items::Place;
use crate::document::path::{Key, Step};
use crate::document::tree::{ContainerId, Noted, Tree, ROOT};
use crate::document::Doc;
use crate::name::Name;
use crate::ordered::BTreeSet;
use crate::sequence::content::{self, Extent};
use crate::sequence::stroke::{Struck, Typed};
use crate::{limits, Delta, Dot, DotRun, Sibling};

/// What a keystroke does.
pub(crate) struct Stroke<'a> {
    pub(crate) removed: &'a [DotRun],
    pub(crate) new: Thing<'a>,
    /// The way to the container; none where that is plain from what it hangs on, or nothing is new.
    pub(crate) path: &'a [Place],
    /// The containers on that way that are made.
    pub(crate) made: Made,
}

impl<'a> Stroke<'a> {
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
            [] => (Thing::Nothing, Made::default()),
            [marks @ .., (number, items)] if *number as usize == path.len() => {
                let new = Thing::of(items)?;
                let DotRun { start, len } = new.run()?;
                if delta.from.get(start.replica) + 1 != start.seq {
                    return None;
                }
                (new, Made::of(marks, path, start.plus(len))?)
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
    pub fn merge_step(&mut self, bytes: &[u8]) -> Option<Changes> {
        self.merge_step_noting(bytes, Noted::default())
    }

    pub(super) fn merge_step_noting(&mut self, bytes: &[u8], noted: Noted) -> Option<Changes> {
        let step = Decoded::of(bytes);
        let step = step.as_ref()?;
        if !self.inner.may_hear_of(step.last.replica) || !step.follows(self.version()) {
            return None;
        }
        let stroke = Stroke {
            removed: &step.removed,
            new: step.thing(),
            path: step.path(),
            made: step.made,
        };
        let changes = self.inner.store_mut().merge_stroke(&stroke, noted)?;
        self.inner.note_next(step.last, step.minute, &step.removed);
        Some(changes)
    }

    /// The same of a delta.
    pub(in crate::document) fn merge_stroke(&mut self, delta: &Delta) -> Option<Changes> {
        if !self.inner.is_next(delta) {
            return None;
        }
        let tree = self.inner.store_mut();
        let changes = tree.merge_stroke(&Stroke::of(delta)?, Noted::default())?;
        self.inner.note_merged(delta);
        Some(changes)
    }
}

impl Tree {
    /// Does what a keystroke says, if all of it is in one container; gives what a reader sees of it, if that is noted. Else
    /// `None`, with nothing done.
    pub(crate) fn merge_stroke(
        &mut self,
        stroke: &Stroke<'_>,
        mut noted: Noted,
    ) -> Option<Changes> {
        let &Stroke {
            removed,
            new,
            path,
            made,
        } = stroke;
        let named = match (new, path) {
            (Thing::Nothing, _) => None,
            (_, []) => Some(self.awake_beside(new.hangs_on()?)?),
            _ => Some(self.named_by(path)?),
        };
        let id = self.only_home(removed, named)?;
        if made.len() > 0 && !self.has_room_for_marks(id) {
            return None;
        }
        let before = self.get(id).body.live_len();
        let places = self.mark_cache.take(id);
        let change = self.body_mut(id).strike(removed, new, !noted.is_silent())?;
        if let Some(places) = places {
            self.mark_cache
                .put_shifted(id, &self.get(id).body, places, &change, BTreeSet::new());
        }
        if let Thing::Value(key, _) = new {
            self.containers.loosen_at(id, key);
        }
        if !self.get(id).body.is_sequence() {
            for &run in removed {
                self.homes.cut_out(run);
            }
        }
        let run = new.run();
        self.homes.settle(id, run);
        self.recount(id, before, &mut noted);
        if let Some(DotRun { start, len }) = run {
            self.mark_made(id, made, path.len(), start.plus(len), &mut noted);
        }
        let changes = self.containers.report_with(noted, id, change);
        self.sweep();
        Some(changes)
    }

    /// The one container in which all lies that is removed, and that is named if one is.
    pub(super) fn only_home(
        &mut self,
        removed: &[DotRun],
        named: Option<ContainerId>,
    ) -> Option<ContainerId> {
        removed.iter().try_fold(named, |named, &run| {
            let (part, home) = self.homes.seek(run)?;
            let is_all = part == run && named.is_none_or(|named| named == home);
            is_all.then_some(Some(home))
        })?
    }

    /// Whether another copy can say too that this container, and what it is in, is there.
    fn has_room_for_marks(&self, mut id: ContainerId) -> bool {
        while let (
            parent,
            Some(Step {
                key: Key::Name(name),
                kind,
            }),
        ) = (self.get(id).parent, &self.get(id).step)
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
    fn mark_made(
        &mut self,
        mut id: ContainerId,
        made: Made,
        depth: usize,
        mut dot: Dot,
        noted: &mut Noted,
    ) {
        let Some(stamp) = made.stamp() else { return };
        for at in (0..depth).rev() {
            let parent = self.get(id).parent;
            let inside = std::mem::replace(&mut id, parent);
            let key = match &self.get(inside).step {
                Some(Step {
                    key: Key::Name(name),
                    kind,
                }) if made.has(at) => (Name::from(&**name), *kind),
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
                    .strike(None, &key, &Sibling { dot, stamp, value }, Clone::clone);
            debug_assert!(taken.is_some(), "there was room");
            self.containers.note(id, ChangeKind::Map(touched), noted);
            self.homes.settle(id, [DotRun { start: dot, len: 1 }]);
            self.recount(id, before, noted);
            dot = dot.plus(1);
        }
    }

    /// The container at the end of a path, if it is known and all that it is in is there.
    fn named_by(&mut self, path: &[Place]) -> Option<ContainerId> {
        let (mut id, mut in_element) = (ROOT, false);
        for (above, Place { parent, step }) in (0..).zip(path) {
            if *parent != above {
                return None;
            }
            in_element |= matches!(step.key, Key::Element(_));
            id = self.containers.child_if_named(id, step)?;
        }
        // What lives in an element keeps that.
        (!in_element || self.containers.is_awake(id)).then_some(id)
    }
}

impl Body {
    /// Removes runs and takes in what is new; what a reader sees of it, if that is told. `None`, with nothing done, where
    /// that is not as simple.
    fn strike(&mut self, removed: &[DotRun], new: Thing<'_>, is_told: bool) -> Option<ChangeKind> {
        let one = match removed {
            [run] if run.len == 1 => Some(run.start),
            _ => None,
        };
        if !removed.is_empty() && one.is_none() && !self.is_sequence() {
            return None;
        }
        Some(match (self, new) {
            (Self::Text(text), Thing::Nothing) => {
                let struck = text.chars.strike(removed, None)?;
                ChangeKind::Text(text_patches(&struck, ""))
            }
            (Self::Text(text), Thing::Text(link, content)) => {
                let extent = content::extent(content);
                let typed = Typed {
                    link,
                    content,
                    extent,
                };
                let struck = text.chars.strike(removed, Some(&typed))?;
                ChangeKind::Text(text_patches(&struck, content))
            }
            (Self::List(list), Thing::List(link, cells)) if removed.is_empty() => {
                ChangeKind::List(vec![list.strike(link, cells)?])
            }
            (Self::Map(map), Thing::Value(key, value)) => {
                map.values.strike(one, key, value, Name::from)?;
                let touched = is_told.then(|| Touched::one(key.to_owned()));
                ChangeKind::Map(touched.unwrap_or_default())
            }
            (Self::Set(set), Thing::Element(element, added)) => {
                set.strike(one, element, added)?;
                ChangeKind::Set
            }
            (Self::Counter(counter), Thing::Tally(tally)) => {
                counter.strike(one, tally)?;
                ChangeKind::Counter
            }
            _ => return None,
        })
    }
}

pub(super) fn text_patches(struck: &Struck, typed: &str) -> Vec<TextPatch> {
    let gone = struck.gone.map(|(at, deleted)| TextPatch {
        at,
        deleted,
        inserted: String::new(),
    });
    let came = struck.came.map(|at| TextPatch {
        at,
        deleted: Extent::default(),
        inserted: typed.to_owned(),
    });
    gone.into_iter().chain(came).collect()
}
