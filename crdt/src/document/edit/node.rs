//! One write to a container of any kind, and all that follows from it: who is told, what undoes it, where its dots are, and
//! that what it is in is there.

use super::NodeEdit;
use crate::container::{Body, ChangeKind, Touched};
use crate::document::path::{Key, KeyRef, Kind, Path, Step};
use crate::document::tree::{ContainerId, Way};
use crate::undo::write::{Lost, Part, Record, Write};
use crate::{Change, Dot, DotRun, DotSet, EditError, Interval, MapItem, VersionVector};

impl NodeEdit<'_> {
    pub(super) fn child(&mut self, key: KeyRef<'_>, kind: Kind) -> NodeEdit<'_> {
        let at = self.tree.containers.child_named_at(self.at, key, kind);
        NodeEdit {
            tree: self.tree,
            change: self.change,
            noted: self.noted,
            at,
        }
    }

    /// Makes sure that the container can be written to.
    pub(super) fn check_writable(&self) -> Result<(), EditError> {
        self.checked_way().map(drop)
    }

    /// The same; gives the way up that had to be looked at for it.
    fn checked_way(&self) -> Result<Way, EditError> {
        self.change.check_room()?;
        let (tree, way) = (&*self.tree, self.tree.containers.way_from(self.at));
        if self.change.keeps_values && tree.containers.hides_value(way) {
            return Err(EditError::ValueThere);
        }
        let checked = tree.containers.check_writable(way);
        debug_assert_eq!(
            checked,
            tree.containers
                .check_writable(tree.containers.whole_way(self.at))
        );
        checked.map(|()| way)
    }

    /// Whether a reader finds the container.
    pub(super) fn is_found(&self) -> bool {
        let way = self.tree.containers.whole_way(self.at);
        self.tree.containers.check_writable(way).is_ok() && self.tree.containers.is_there(self.at)
    }

    pub(super) fn again(&mut self) -> NodeEdit<'_> {
        NodeEdit {
            tree: self.tree,
            change: self.change,
            noted: self.noted,
            at: self.at,
        }
    }

    /// That something goes at a key of a map, for whoever wants to know.
    pub(super) fn changes_at(&mut self, map: ContainerId, key: &str) -> ChangeKind {
        if self.noted.is_silent() {
            self.tree.containers.loosen_at(map, key);
        }
        self.told_at(key)
    }

    /// That something is new at a key of a map, for whoever wants to know.
    fn told_at(&self, key: &str) -> ChangeKind {
        if self.noted.is_silent() {
            ChangeKind::none(Kind::Map)
        } else {
            key_changed(key)
        }
    }

    /// Does one thing to the container: `write` changes it or refuses, leaving it as it was.
    pub(super) fn write<R>(
        &mut self,
        write: impl FnOnce(&mut Body, &mut Change) -> Result<(R, ChangeKind), EditError>,
    ) -> Result<R, EditError> {
        let (mut write, mut result) = (Some(write), None);
        self.write_noted(&mut |body, change| {
            let write = write.take().expect("it is called once");
            let (done, changed) = write(body, change)?;
            result = Some(done);
            Ok(changed)
        })?;
        Ok(result.expect("what was written gave it"))
    }

    /// Whether nobody wants to know what is written here, for a reader or to undo it, and the container
    /// can be written to without a look at what it is in.
    #[inline(always)]
    pub(super) fn is_plain(&self) -> bool {
        self.tree.containers.is_ready(self.at)
            && self.noted.is_silent()
            && self.tree.record.is_none()
            && self.change.full.is_none()
    }

    /// As [`Self::write`], of what comes most: `write` says what it made, and `told` what a reader is told.
    pub(super) fn write_made<R>(
        &mut self,
        write: impl FnOnce(&mut Body, &mut Change) -> Result<R, EditError>,
        told: impl FnOnce(&R) -> ChangeKind,
    ) -> Result<R, EditError> {
        if !self.is_plain() {
            let is_silent = self.noted.is_silent();
            return self.write(|body, change| {
                let result = write(body, change)?;
                let told = if is_silent {
                    ChangeKind::none(body.kind())
                } else {
                    told(&result)
                };
                Ok((result, told))
            });
        }
        let before = self.before(self.at);
        let result = write(self.tree.body_mut(self.at), self.change)?;
        self.settle(self.at, &before);
        Ok(result)
    }

    /// As [`Self::write`], once for all that is written.
    fn write_noted(
        &mut self,
        write: &mut dyn FnMut(&mut Body, &mut Change) -> Result<ChangeKind, EditError>,
    ) -> Result<(), EditError> {
        let way = self.checked_way();
        let written = way.and_then(|way| Ok((way, self.write_at(self.at, write)?)));
        let (way, (change, made)) = match written {
            Ok(written) => written,
            Err(refused) => {
                self.with_record(|record, _| record.give_up());
                return Err(refused);
            }
        };
        self.tree.containers.note(self.at, change, self.noted);
        let part = self.with_record(|record, path| record.take_part(path, made.into()));
        let mut marks: Vec<Write> = Vec::new();
        if !self.tree.containers.is_ready(self.at) {
            let unmarked = self.tree.containers.unmarked(way);
            debug_assert_eq!(
                unmarked,
                self.tree
                    .containers
                    .unmarked(self.tree.containers.whole_way(self.at))
            );
            for (parent, step) in unmarked {
                marks.extend(self.mark(parent, step).map(Write::from));
            }
            // What it is in may be there only for what was in it.
            if self.tree.containers.is_awake(self.at) {
                self.tree.containers.set_ready(self.at);
            }
        }
        let has_lost = part.as_ref().is_some_and(|part| !part.lost.is_empty());
        let vanished = has_lost && !self.is_found();
        self.with_record(|record, _| {
            // What the container is in was there first, and goes last when this is undone.
            record.writes.extend(marks.into_iter().rev());
            let inside = std::mem::take(&mut record.inside);
            record.writes.extend(part.map(|part| {
                let part = Part { vanished, ..part };
                Write {
                    parts: std::iter::once(part).chain(inside).collect(),
                }
            }));
        });
        Ok(())
    }

    /// Does something with the record, if there is one; it also gets the container's path.
    pub(super) fn with_record<R>(
        &mut self,
        take: impl FnOnce(&mut Record, Path) -> R,
    ) -> Option<R> {
        let record = self.tree.record.as_mut()?;
        for (key, sibling) in std::mem::take(self.change.dropped_marks.as_mut()?) {
            record.marks.push(MapItem { key, sibling });
        }
        Some(take(record, self.tree.containers.path(self.at)))
    }

    /// Before a write: says which dots of the container it is about to remove.
    pub(super) fn losing(&mut self, dots: impl FnOnce(&Body) -> DotSet) {
        if let Some(record) = &mut self.tree.record {
            let body = &self.tree.containers.get(self.at).body;
            record.lost = Lost::capture(body, &dots(body));
        }
    }

    /// Changes a container; gives the living dots that this made, too.
    pub(super) fn write_at<R>(
        &mut self,
        at: ContainerId,
        write: impl FnOnce(&mut Body, &mut Change) -> Result<R, EditError>,
    ) -> Result<(R, Made), EditError> {
        let (mut write, mut result) = (Some(write), None);
        let made = self.write_any(at, &mut |body, change| {
            let write = write.take().expect("it is called once");
            result = Some(write(body, change)?);
            Ok(())
        })?;
        Ok((result.expect("what was written gave it"), made))
    }

    /// As [`Self::write_at`], once for all that is written.
    fn write_any(
        &mut self,
        at: ContainerId,
        write: &mut dyn FnMut(&mut Body, &mut Change) -> Result<(), EditError>,
    ) -> Result<Made, EditError> {
        let before = self.before(at);
        write(self.tree.body_mut(at), self.change)?;
        Ok(self.settle(at, &before))
    }

    fn before(&self, at: ContainerId) -> Before {
        let body = &self.tree.get(at).body;
        Before {
            last: self.change.last(),
            removed: self.change.removed_len(),
            live: body.live_len(),
            keeps_names: body.keeps_names(),
        }
    }

    /// Brings what is known of all containers up to date after one was written to; gives the living dots
    /// that this made.
    fn settle(&mut self, at: ContainerId, before: &Before) -> Made {
        let made = match self.change.made.take() {
            Some(run) => {
                debug_assert_eq!(DotSet::from_iter([run]), self.made_since(at, before.last));
                Made::Run(run)
            }
            None => Made::Set(self.made_since(at, before.last)),
        };
        if !before.keeps_names {
            let removed = self.change.removed_after(before.removed, before.last);
            self.tree.unsettle(removed, None);
        }
        match &made {
            Made::Run(run) => self.tree.homes.settle(at, Some(*run)),
            Made::Set(set) => self.tree.homes.settle(at, set.runs()),
        }
        self.tree.recount(at, before.live, self.noted);
        made
    }

    /// The living dots of a container that the edit took after the one with this seq.
    fn made_since(&self, at: ContainerId, seq: u64) -> DotSet {
        let of = |seq| VersionVector::from_iter([(self.change.replica(), seq)]);
        self.tree.get(at).body.live_in(Interval {
            from: &of(seq),
            to: &of(self.change.last()),
        })
    }

    /// Makes a map say that a container is there, in place of the plain value that was.
    pub(super) fn mark(&mut self, parent: ContainerId, Step { key, kind }: Step) -> Option<Part> {
        let Key::Name(name) = key else { return None };
        let lost = self.tree.record.is_some().then(|| {
            let body = &self.tree.get(parent).body;
            let slot = ((*name).into(), kind);
            let replaced = body.as_map().map(|map| {
                let values = map.values.dots_at(&*name);
                values.chain(map.children.dots_at(&slot)).collect()
            });
            Lost::capture(body, &replaced.unwrap_or_default())
        });
        let marked = self.write_at(parent, |body, change| {
            let Body::Map(map) = body else {
                unreachable!("only maps have names for containers")
            };
            let by = map.children.set(((*name).into(), kind), (), change);
            change.removed(by, map.values.take(&*name));
            change.made = Some(DotRun { start: by, len: 1 });
            Ok(())
        });
        let Ok(((), made)) = marked else {
            unreachable!("setting a mark is never refused")
        };
        let change = self.told_at(&name);
        self.tree.containers.note(parent, change, self.noted);
        lost.map(|lost| Part::new(self.tree.containers.path(parent), made.into(), lost))
    }

    /// The containers in these elements or nodes.
    fn subtrees_of(&self, dots: Vec<&Dot>) -> Vec<ContainerId> {
        let inside = dots.into_iter();
        inside
            .flat_map(|&dot| self.tree.containers.subtrees_at(self.at, dot))
            .collect()
    }

    /// Removes what is in these containers, as part of the change `by`.
    fn clear(&mut self, containers: Vec<ContainerId>, by: Dot) {
        if let Some(record) = &mut self.tree.record {
            let parts = containers.iter().map(|&id| {
                let body = &self.tree.containers.get(id).body;
                let lost = Lost::capture(body, &body.live());
                let kept = self.tree.containers.kept_below(id, self.at);
                let part = Part::new(self.tree.containers.path(id), DotSet::new(), lost);
                Part { kept, ..part }
            });
            record.inside.extend(parts);
        }
        // What is inside goes first, or it would keep what it is in for a moment.
        for id in containers.into_iter().rev() {
            let live = self.tree.get(id).body.live();
            self.change.removed(by, live.runs());
            self.tree.remove_from(id, &live, self.noted);
        }
    }
}

impl NodeEdit<'_> {
    /// Deletes elements of a list or nodes of a tree with what is in them, as one change: `remove` takes the cells. Those of `kept` were
    /// deleted before, and are only in sight for what is in them. That may be all for which this container is, so it is written to first.
    pub(super) fn delete_cells(
        &mut self,
        cells: &DotSet,
        alive: Vec<&Dot>,
        kept: Vec<&Dot>,
        remove: impl FnOnce(&mut Body) -> ChangeKind,
    ) -> Result<(), EditError> {
        let [alive, kept] = [alive, kept].map(|dots| self.subtrees_of(dots));
        let by = if cells.is_empty() {
            let none = ChangeKind::none(self.tree.get(self.at).body.kind());
            self.write(|_, change| Ok((change.dot(), none)))?
        } else {
            self.losing(|_| cells.clone());
            self.tree.note_departing(self.at, cells);
            let by = self.change.dot();
            self.clear(alive, by);
            self.write(|body, change| {
                change.removed(by, cells.runs());
                Ok((by, remove(body)))
            })?
        };
        self.clear_with(kept, by, true);
        Ok(())
    }

    /// Removes what is in these containers, as part of the change `by` that is written already.
    pub(super) fn clear_after(&mut self, containers: Vec<ContainerId>, by: Dot) {
        let record = self.tree.record.as_ref();
        let write = record.and_then(|record| record.writes.last());
        // Where nothing said that they were there, what was in them was all that showed them.
        let were_kept = write.is_some_and(|write| write.parts[0].lost.is_empty());
        self.clear_with(containers, by, were_kept);
    }

    /// The same; `were_kept` if they were only in sight for what is in them.
    fn clear_with(&mut self, containers: Vec<ContainerId>, by: Dot, were_kept: bool) {
        self.clear(containers, by);
        let vanished = self.tree.record.is_some() && !self.is_found();
        self.with_record(|record, _| {
            let inside = std::mem::take(&mut record.inside);
            let parts = &mut record.writes.last_mut()?.parts;
            parts[0].vanished |= vanished;
            parts.extend(inside.into_iter().map(|part| Part {
                vanished: were_kept,
                ..part
            }));
            Some(())
        });
    }
}

/// What was before a write.
struct Before {
    /// The seq of the last dot that was taken.
    last: u64,
    /// How many runs were said to be removed.
    removed: usize,
    /// How many dots were alive in the container, and whether it keeps the names of those that are not.
    live: usize,
    keeps_names: bool,
}

/// The living dots that a write made.
pub(super) enum Made {
    /// What its change said: nearly always.
    Run(DotRun),
    Set(DotSet),
}

impl From<Made> for DotSet {
    fn from(made: Made) -> Self {
        match made {
            Made::Run(run) => [run].into_iter().collect(),
            Made::Set(set) => set,
        }
    }
}

pub(super) fn key_changed(key: &str) -> ChangeKind {
    ChangeKind::Map(Touched::one(key.to_owned()))
}
