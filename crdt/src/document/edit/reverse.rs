//! Taking writes back.
//!
//! Every write makes dots and removes some. It is taken back by a new write that removes those of its
//! dots that are still alive, and brings back, under new dots, what it removed. That is a write like
//! any other: to take it back is to redo the first. What somebody else has written since is no part of
//! it and stays.

mod counter;
mod put;

use super::{Edit, NodeEdit};
use crate::container::{Body, ChangeKind, TextPatch};
use crate::document::tree::Visible;
use crate::sequence::content::{Chars, Content};
use crate::sequence::near::RestorePoint;
use crate::undo::names::Aliases;
use crate::undo::write::{
    ContainerWrite, EntryContent, RecordedWrite, RemovedContent, RemovedEntry,
};
use crate::{Dot, DotRun, DotSet};

/// What came of bringing back what a write removed.
struct Restored {
    /// The dots under which it came.
    new: DotSet,
    /// The dots of the write that are to go now.
    gone: DotSet,
    /// Of a counter: what this replaced.
    replaced: RemovedContent,
}

impl Edit<'_> {
    /// Takes a write back and gives the write that this was; `None` if there is nothing left of it.
    pub(crate) fn reverse(
        &mut self,
        write: &RecordedWrite,
        names: &mut Aliases,
    ) -> Option<RecordedWrite> {
        // What things are in comes before them, and goes after them.
        let mut done: Vec<Option<Restored>> = Vec::new();
        let with_contents = write.parts.len() > 1;
        for part in &write.parts {
            let mut node = self.at(&names.path(&part.at));
            let restored = node.reinsert(part, with_contents, names);
            if restored.is_none() && done.is_empty() {
                return None;
            }
            done.push(restored);
        }
        let mut parts: Vec<ContainerWrite> = Vec::new();
        for (part, restored) in write.parts.iter().zip(done).rev() {
            let at = names.path(&part.at);
            let Some(Restored {
                new,
                gone,
                replaced,
            }) = restored
            else {
                continue;
            };
            let taken = self.at(&at).remove_created(&gone);
            let lost = if replaced.is_empty() { taken } else { replaced };
            let made = new;
            parts.push(ContainerWrite::new(at, made, lost));
        }
        parts.reverse();
        for part in &mut parts {
            let node = self.at(&part.at);
            part.vanished = !node.is_found();
        }
        let done = parts.iter().any(|part| !part.is_empty());
        done.then_some(RecordedWrite { parts })
    }

    /// Whether a write removed nothing but what said that containers are there, and they are seen.
    pub(crate) fn has_marked(&self, write: &RecordedWrite, names: &Aliases) -> bool {
        let [ContainerWrite { at, lost, .. }] = &write.parts[..] else {
            return false;
        };
        let state = self.inner.store();
        let (RemovedContent::Map(entries), Some(map)) =
            (lost, state.containers.find(names.path(at).segments()))
        else {
            return false;
        };
        entries
            .iter()
            .all(|entry| match state.containers.visible_at(map, &entry.key) {
                Some(Visible::Container(id)) => {
                    matches!(entry.what, EntryContent::Child(kind) if kind == state.get(id).body.kind())
                }
                _ => false,
            })
    }

    /// Says of what came again that it replaced what it was, so that who erases it erases that too, and nobody else brings that
    /// back: see [`RemovalLog::with_aliases`](crate::removal_log::RemovalLog::with_aliases).
    pub(crate) fn record_restored(&mut self, news: Vec<(Dot, DotRun)>) {
        for (new, old) in news {
            if self.inner.store().is_element(new) {
                self.inner.change().removed(new, [old]);
                continue;
            }
            for (i, start) in (0..).zip(old.dots()) {
                self.inner
                    .change()
                    .removed(new.plus(i), [DotRun { start, len: 1 }]);
            }
        }
    }
}

impl NodeEdit<'_> {
    /// Brings back what a write removed. `None` if somebody else has written over what was written
    /// then, or the container is gone.
    fn reinsert(
        &mut self,
        part: &ContainerWrite,
        with_contents: bool,
        names: &mut Aliases,
    ) -> Option<Restored> {
        self.change.check_room().ok()?;
        let may_be_filled = part.vanished || part.kept > 0 && self.above(part.kept).is_found();
        if !(may_be_filled && self.state.containers.is_known(self.at) || self.is_found()) {
            return None;
        }
        let replica = self.change.replica();
        let body = &self.state.get(self.at).body;
        if let Body::Counter(counter) = body {
            let plan = counter::CounterUndo::new(counter, part, replica, names)?;
            return Some(self.reinsert_in_counter(plan, names));
        }
        let mut gone = body.alive_of(&names.dots(&part.made));
        let overwritten = gone.is_empty() && !part.made.is_empty();
        match (body, &part.lost) {
            (Body::Map(_) | Body::Set(_), _) if overwritten => return None,
            (Body::Text(_), RemovedContent::Text { pieces, marks, .. })
                if overwritten && pieces.is_empty() && !marks.is_empty() =>
            {
                return None;
            }
            (Body::List(list), _) => gone = list.movable_back(&gone),
            (Body::Tree(tree), _) => gone = tree.movable_back(&gone),
            _ => {}
        }
        let written = self.write_at(self.at, |body, change| {
            Ok(put::back(body, (part, with_contents), &gone, names, change))
        });
        let Ok((seen, new)) = written else {
            unreachable!("what was there once can be there again")
        };
        self.state.containers.note(self.at, seen, self.events);
        match &part.lost {
            RemovedContent::Text { pieces, .. } => self.move_marks(pieces, names),
            RemovedContent::Map(entries) => self.ensure_children(entries),
            _ => {}
        }
        Some(Restored {
            new: new.into(),
            gone,
            replaced: RemovedContent::Nothing,
        })
    }

    /// The container so many levels further up.
    fn above(&mut self, levels: u8) -> NodeEdit<'_> {
        let at = (0..levels).fold(self.at, |id, _| self.state.get(id).parent);
        NodeEdit { at, ..self.again() }
    }

    fn reinsert_in_counter(&mut self, plan: counter::CounterUndo, names: &mut Aliases) -> Restored {
        let written = self.write_at(self.at, |body, change| {
            let Body::Counter(counter) = body else {
                unreachable!("this is a counter")
            };
            plan.write(counter, names, change);
            Ok(ChangeKind::Counter)
        });
        let Ok((seen, new)) = written else {
            unreachable!("a tally can be written anew")
        };
        self.state.containers.note(self.at, seen, self.events);
        Restored {
            new: new.into(),
            gone: plan.gone,
            replaced: plan.replaced,
        }
    }

    /// Names the containers that are there again, even those that stay empty.
    fn ensure_children(&mut self, entries: &[RemovedEntry]) {
        for entry in entries {
            if let EntryContent::Child(kind) = entry.what {
                self.state
                    .containers
                    .ensure_child_at(self.at, entry.key.as_str().into(), kind);
            }
        }
    }

    /// Moves the ends of marks from characters that came back to where these are now.
    fn move_marks(&mut self, pieces: &[(RestorePoint, Chars)], names: &mut Aliases) {
        let Body::Text(text) = &self.state.get(self.at).body else {
            return;
        };
        let chars = pieces
            .iter()
            .flat_map(|(spot, chars)| (0..chars.extent().chars as u64).map(|i| spot.dot.plus(i)));
        let old = text.marks_beside(chars);
        if old.is_empty() {
            return;
        }
        let marks = text.marks.items_of(&old);
        let moved = self.write_at(self.at, |body, change| {
            let Body::Text(text) = body else {
                unreachable!("this is a text")
            };
            put::marks(text, &marks, &[], names, change);
            let by = change.dot();
            change.removed(by, old.runs());
            text.remove(&old);
            Ok(ChangeKind::Text(TextPatch::of_marks(text.whole()).into()))
        });
        let Ok((seen, _)) = moved else {
            unreachable!("marks can be moved")
        };
        self.state.containers.note(self.at, seen, self.events);
    }

    /// Removes what a write made and gives it.
    fn remove_created(&mut self, made: &DotSet) -> RemovedContent {
        let body = &self.state.get(self.at).body;
        let mut dots = body.alive_of(made);
        match body {
            Body::List(list) => dots.extend(&list.places_with(&dots)),
            Body::Tree(tree) => dots.extend(&tree.places_with(&dots)),
            _ => {}
        }
        let lost = RemovedContent::capture(body, &dots);
        if dots.is_empty() {
            return lost;
        }
        self.state.record_deletes(self.at, &dots);
        let written = self.write_at(self.at, |body, change| {
            let by = change.dot();
            change.removed(by, dots.runs());
            Ok(body.remove(&dots))
        });
        let Ok((seen, _)) = written else {
            unreachable!("what is there can be removed")
        };
        self.state.containers.note(self.at, seen, self.events);
        lost
    }
}
