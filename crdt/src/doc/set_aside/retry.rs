//! Makes the steps of work that is set aside again, as an ordinary edit.

use super::SetAside;
use super::skipped::UNPLACED;
use super::step::{Step, Verb, without_erased};
use crate::container::{Body, Cell, ChangeKind, RestoreOp};
use crate::doc::edit::list::list;
use crate::doc::edit::tree::tree;
use crate::doc::replay::Renumbering;
use crate::doc::{CounterEdit, Doc, ListEdit, MapEdit, NodeEdit, SetEdit, TextEdit, TreeEdit};
use crate::limits::Limit;
use crate::model::{Anchor, Dot, DotRun, EditError, Kind, MergeError, ReplicaId, Side};
use crate::replica::Delta;
use crate::sequence::Unit;
use crate::state::{ROOT, Visible, check_key};
use crate::util::ordered::{self, BTreeMap};

/// The new dots of the inserted characters, elements and nodes, by the first of their old dots.
type NewDots = BTreeMap<Dot, DotRun>;

fn first_part(new: &NewDots, run: DotRun) -> DotRun {
    if let Some((old, new)) = new.range(..=run.start).next_back()
        && (DotRun {
            start: *old,
            ..*new
        })
        .contains(run.start)
    {
        let skipped = run.start.seq - old.seq;
        let (start, len) = (new.start.plus(skipped), run.len.min(new.len - skipped));
        return DotRun { start, len };
    }
    let next = new.range(run.start..run.start.plus(run.len)).next();
    let len = next.map_or(run.len, |it| it.0.seq - run.start.seq);
    DotRun { len, ..run }
}

impl SetAside {
    /// Returns the delta that makes these changes again under the unused ID `replica`, as a new edit at `now_ms`. The caller merges
    /// it. It leaves out the changes that `doc` already has, and may be empty. O(document).
    ///
    /// # Errors
    /// [`MergeError::MissingAnchors`] if a change writes in a list element or tree node that `doc` lacks,
    /// [`MergeError::DotConflict`] if `doc` has changes of `replica`, or [`MergeError::Limit`].
    pub fn retry(&self, doc: &Doc, replica: ReplicaId, now_ms: u64) -> Result<Delta, MergeError> {
        let dot = Dot::new(replica, 1);
        if doc.version().contains(dot) {
            return Err(MergeError::DotConflict { dot });
        }
        let mut steps = without_erased(&self.steps, doc.inner.store().erased_dots());
        steps.retain(|it| !doc.version().contains(it.by));
        // Revived characters return at their tombstones, so insertions beside them must wait.
        let is_later = |it: &Step| !(it.inserts_text() && doc.version().contains(it.dots.start));
        ordered::sort_by(&mut steps, |a, b| {
            a.path.cmp(&b.path).then(is_later(a).cmp(&is_later(b)))
        });
        // A value can name a node that a later step creates. A first attempt finds the new IDs.
        let has_nodes = steps.iter().any(|it| it.path.kind() == Kind::Tree);
        let (mut new, mut delta) = (NewDots::new(), Delta::empty());
        for _ in 0..=u8::from(has_nodes) {
            let mut copy = doc.clone();
            copy.set_replica(replica);
            delta = self
                .write(&mut copy, &steps, &mut new, now_ms)
                .map_err(|error| {
                    let anchors = Vec::new();
                    (error.exceeded())
                        .map_or(MergeError::MissingAnchors { anchors }, Limit::merge_error)
                })?;
        }
        Ok(delta)
    }

    /// Moves the work's insertions behind those that a retry of earlier work has just made at the same place, under the ID `replica`.
    /// Returns whether any has moved.
    ///
    /// Keystrokes that were refused one by one all follow the same character, so their retries would otherwise reverse them.
    pub fn follow_retry(&mut self, doc: &Doc, replica: ReplicaId) -> bool {
        let (state, mut has_moved) = (doc.inner.store(), false);
        for step in self.steps.iter_mut().filter(|it| it.verb == Verb::Insert) {
            let (left, id) = (step.anchors[0], state.containers.find(step.path.segments()));
            let last_new = |start: Option<usize>, dot_at: &dyn Fn(usize) -> Option<Dot>| {
                let dots = (start?..).map_while(dot_at);
                dots.take_while(|it| it.replica == replica).last()
            };
            let last = match id.map(|id| &state.get(id).body) {
                Some(Body::Text(text)) => last_new(text.resolve(left).map(|it| it.chars), &|it| {
                    text.chars.dot_at(it)
                }),
                Some(Body::List(list)) => last_new(
                    left.at.map_or(Some(0), |it| list.edge_of(it, Side::Right)),
                    &|it| Some(list.get(it)?.0),
                ),
                Some(Body::Tree(tree)) => {
                    let parent = step.anchors[1].at.filter(|&it| tree.shape().has(it));
                    let siblings = tree.shape().children(parent);
                    let after = |left| Some(siblings.iter().position(|&it| it == left)? + 1);
                    last_new(left.at.map_or(Some(0), after), &|it| {
                        siblings.get(it).copied()
                    })
                }
                _ => None,
            };
            if last.is_some() {
                (step.anchors[0], has_moved) = (Anchor::after(last), true);
            }
        }
        has_moved
    }

    fn write(
        &self,
        doc: &mut Doc,
        steps: &[Step],
        new: &mut NewDots,
        now_ms: u64,
    ) -> Result<Delta, EditError> {
        let erased = self.erased.difference(doc.inner.store().erased_dots());
        let mut edit = doc.edit(now_ms);
        edit.mix_kinds();
        // Deletions come first, because a write of an equal value would otherwise leave the old dot to be deleted.
        for step in steps.iter().filter(|it| it.verb <= Verb::Remove) {
            let node = edit.at(&step.path);
            if node.is_found() {
                remove(node, step)?;
            }
        }
        edit.delete_dots(&self.removed)?;
        for old in steps.iter().filter(|it| it.verb > Verb::Remove) {
            let mut step = old.clone();
            step.renumber(&mut Renumbering::new(&|run| first_part(new, run)));
            if step
                .path
                .segments()
                .first()
                .is_some_and(|it| it.key.is_name(UNPLACED))
            {
                return Err(EditError::Deleted);
            }
            let node = edit.at(&step.path);
            // A skipped undo has nothing to bring back if the deletion was skipped too.
            let is_there = match &node.state.get(node.at).body {
                Body::Text(text) => text.chars.is_alive(old.dots.start),
                Body::List(list) => list.is_alive(old.dots.start),
                Body::Tree(tree) => tree.is_alive(old.dots.start),
                _ => false,
            };
            if (step.verb != Verb::Insert || !is_there)
                && let Some(start) = write(node, &step)?
            {
                new.insert(old.dots.start, DotRun { start, ..old.dots });
            }
        }
        edit.try_erase_dots(&erased)?;
        Ok(edit.commit())
    }
}

/// Deletes a key, a list element or a tree node with all that it holds now. Other content is deleted by its dots.
fn remove(node: NodeEdit<'_>, step: &Step) -> Result<(), EditError> {
    let id = step.dots.start;
    match (step.verb, step.path.kind()) {
        (Verb::Delete, Kind::Map) => MapEdit(node).delete(&step.text).map(drop),
        (Verb::Remove, Kind::List) if list(&node).by_dot(id).is_some() => {
            let index = list(&node).index_of(id);
            ListEdit(node).delete(index.map_or(0..0, |it| it..it + 1))
        }
        (Verb::Remove, Kind::Tree) if tree(&node).shape().has(id) => {
            TreeEdit(node).delete_all(&[id])
        }
        _ => Ok(()),
    }
}

/// Makes a step that is no removal. Returns the first dot of the content if it is an insertion into a sequence.
fn write(node: NodeEdit<'_>, step: &Step) -> Result<Option<Dot>, EditError> {
    match (step.verb, step.path.kind()) {
        (Verb::Set, Kind::Map) => set(MapEdit(node), step)?,
        (Verb::Insert, Kind::Set) => SetEdit(node).add(step.value.clone())?,
        (Verb::Add | Verb::Reach, Kind::Counter) => {
            let amount = match &node.state.get(node.at).body {
                Body::Counter(counter) if step.verb == Verb::Reach => {
                    let share = step.range[0].wrapping_sub(step.range[1]).cast_signed();
                    share.saturating_sub(counter.share(step.dots.start.replica))
                }
                _ => step.value.as_int().unwrap_or(0),
            };
            CounterEdit(node).add(amount)?;
        }
        (Verb::Insert | Verb::Format, Kind::Text) => return in_text(TextEdit(node), step),
        (Verb::Insert | Verb::Move, Kind::List) => return in_list(ListEdit(node), step),
        (Verb::Insert | Verb::Move, Kind::Tree) => return in_tree(TreeEdit(node), step),
        _ => {}
    }
    Ok(None)
}

fn set(mut map: MapEdit<'_>, step: &Step) -> Result<(), EditError> {
    let (state, is_nested) = (&map.0.state, map.0.at != ROOT);
    let Some(kind) = step.child else {
        return if is_nested {
            map.set(&step.text, step.value.clone())
        } else {
            Err(EditError::BadPath)
        };
    };
    // Roots of different kinds are unrelated.
    if let Some(Visible::Container(there)) = state.containers.visible_at(map.0.at, &step.text)
        && is_nested
        && state.get(there).body.kind() != kind
    {
        map.delete(&step.text)?;
    }
    map.create(&step.text, kind)
}

fn in_text(mut text: TextEdit<'_>, step: &Step) -> Result<Option<Dot>, EditError> {
    let [start, end] = step.anchors.map(|it| text.body().resolve(it));
    if step.verb == Verb::Format {
        if let Some(range) = start.zip(end).filter(|it| it.0 < it.1) {
            check_key(&step.text)?;
            text.put_mark_between(range, step.anchors.into(), &step.text, step.value.clone())?;
        }
        return Ok(None);
    }
    let chars = &text.body().chars;
    // Characters that an undo had revived return under their own IDs, and so with their marks.
    let dead: u64 = chars.dead_in(step.dots).iter().map(|it| it.len).sum();
    if dead == step.dots.len && dead == step.text.chars().count() as u64 {
        return text.0.write(|body, change| {
            let Body::Text(body) = body else {
                unreachable!("the container is a text")
            };
            let patches = body.revive(step.dots, step.text.clone(), change);
            Ok((Some(step.dots.start), ChangeKind::Text(patches)))
        });
    }
    let start = start.or_else(|| chars.resolve(Unit::Utf16, step.range[0] as usize).ok());
    let offset = start.unwrap_or(chars.extent()).chars;
    text.insert(offset, &step.text)?;
    Ok(text.body().chars.dot_at(offset))
}

fn in_list(mut edit: ListEdit<'_>, step: &Step) -> Result<Option<Dot>, EditError> {
    let (body, id) = (list(&edit.0), step.dots.start);
    let after = |left| body.edge_of(left, Side::Right);
    let index = step.anchors[0].at.map_or(Some(0), after);
    let index = index.unwrap_or(step.range[0] as usize).min(body.len());
    if step.verb == Verb::Move {
        if let Some(from) = body.index_of(id) {
            edit.move_to(from, index - usize::from(from < index))?;
        }
        return Ok(None);
    }
    // An element that an undo had restored returns under its own ID, and so with the content that it still has.
    if body.cells.knows(id) && !body.is_alive(id) {
        let cell = step
            .child
            .map_or_else(|| Cell::Value(step.value.clone()), Cell::Child);
        let cell = Cell::Restore(Box::new(RestoreOp { of: id, cell }));
        return edit.0.write(|body, change| {
            if let Body::List(list) = body {
                let new = list.insert(index, vec![cell], change);
                list.show_restored(new, id);
            }
            Ok((Some(id), ChangeKind::none(Kind::List)))
        });
    }
    match step.child {
        Some(kind) => drop(edit.insert_child(index, kind)?),
        None => edit.insert(index, step.value.clone())?,
    }
    Ok(list(&edit.0).get(index).map(|it| it.0))
}

fn in_tree(mut edit: TreeEdit<'_>, step: &Step) -> Result<Option<Dot>, EditError> {
    let (shape, id) = (tree(&edit.0).shape(), step.dots.start);
    let parent = step.anchors[1].at.filter(|&it| shape.has(it));
    let is_move = step.verb == Verb::Move;
    let mut siblings = shape.children(parent).to_vec();
    siblings.retain(|&it| it != id);
    let after = |left| Some(siblings.iter().position(|&it| it == left)? + 1);
    let index = step.anchors[0].at.map_or(Some(0), after);
    let index = index.unwrap_or(step.range[0] as usize).min(siblings.len());
    if !is_move {
        let body = tree(&edit.0);
        let is_restored =
            body.cells.knows(id) && !body.is_alive(id) && body.places_of(id).is_empty();
        return edit
            .create_as(is_restored.then_some(id), parent, index)
            .map(Some);
    }
    if shape.has(id) && !shape.is_within(parent, id) {
        edit.move_to(id, parent, index)?;
    }
    Ok(None)
}
