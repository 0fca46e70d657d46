//! Writes the markers that make a deletion win over concurrent edits; see [`crate::state::deletions`].

use super::{CreatedDots, Edit, NodeEdit};
use crate::container::{Body, Cell, ChangeKind, Element, RestoreOp};
use crate::model::{Deleted, Dot, DotRun, DotSet, Kind, Marker, Slot, Timestamp};
use crate::sequence::RestorePoint;
use crate::state::{ContainerId, ROOT, RecordedWrite, RemovedContent};

/// The containers that a write is about to delete at a map key.
#[derive(Default)]
pub(super) struct Doomed {
    slots: Vec<Slot>,
    /// Those of the containers and their descendants that have content.
    inside: Vec<ContainerId>,
}

impl NodeEdit<'_> {
    /// Prepares to delete the containers at `key` that `goes` selects. Hidden edits of earlier deletions stay.
    ///
    /// A container that only its content keeps visible gets a link first, which an undo then restores.
    pub(super) fn doom(&mut self, key: &str, goes: &dyn Fn(Slot) -> bool) -> Doomed {
        let (mut doomed, containers) = (Doomed::default(), &self.state.containers);
        let mut unlinked = Vec::new();
        for id in containers.standing_at(self.at, key) {
            let slot = containers.get(id).slot();
            if goes(slot) {
                doomed.slots.push(slot);
                doomed.inside.extend(containers.living_subtree(id));
                unlinked.extend((!containers.is_linked(id)).then_some(slot));
            }
        }
        for slot in unlinked {
            self.link(key, slot);
        }
        doomed
    }

    /// Adds the map entry of a container that has content.
    pub(super) fn link(&mut self, key: &str, slot: Slot) -> CreatedDots {
        self.write_unrecorded(|body, change| {
            if let Body::Map(map) = body {
                (map.children).add((key.into(), slot), (), Timestamp::default(), change);
            }
            ChangeKind::none(Kind::Map)
        })
    }

    /// Clears and marks the containers whose links the change `by` has removed.
    #[inline]
    pub(super) fn bury(&mut self, key: &str, doomed: Doomed, by: Dot) {
        if !doomed.slots.is_empty() {
            self.bury_all(key, doomed, by);
        }
    }

    fn bury_all(&mut self, key: &str, doomed: Doomed, by: Dot) {
        self.clear_after(doomed.inside, by);
        // The recovery of an expired document needs the edits that the clearing of its roots has missed.
        let is_nested = self.at != ROOT;
        for Slot { kind, generation } in doomed.slots.into_iter().filter(|_| is_nested) {
            let hash = self.state.containers.name_hash(self.at, key, kind);
            self.add_marker(by, Deleted::Named { hash, generation });
        }
        self.state.containers.queue_gc_at(self.at, key);
    }

    /// Restores the deleted list elements or tree nodes among `elements` that only their content keeps visible. A deletion then
    /// treats them like the others.
    pub(super) fn restore_remains(&mut self, elements: &[Dot]) {
        for &of in elements {
            let again = |cell| Cell::Restore(Box::new(RestoreOp { of, cell }));
            let (cell, index) = match &self.state.get(self.at).body {
                Body::List(list) if !list.is_alive(of) => {
                    (list.by_dot(of).map(Element::to_cell), list.index_of(of))
                }
                Body::Tree(tree) if !tree.is_alive(of) => (Some(Cell::Node { under: None }), None),
                _ => continue,
            };
            let Some(cell) = cell.map(again) else {
                continue;
            };
            self.write_unrecorded(|body, change| match (body, index) {
                (Body::List(list), Some(index)) => {
                    let new = list.insert(index, vec![cell], change);
                    list.show_restored(new, of);
                    ChangeKind::none(Kind::List)
                }
                (Body::Tree(tree), _) => {
                    // Such a node shows last, wherever its tombstone is.
                    let end = RestorePoint::at(Dot::new(change.replica(), change.last() + 1));
                    let node = tree.restore_element(end, &cell, &mut None, change);
                    ChangeKind::Tree(node.into_iter().collect())
                }
                (body, _) => ChangeKind::none(body.kind()),
            });
        }
    }

    /// Marks list elements or tree nodes as deleted by the change `by`.
    pub(super) fn mark_elements(&mut self, elements: &DotSet, by: Dot) {
        for run in elements.runs() {
            self.add_marker(by, Deleted::Elements(run));
            let inside = self.state.containers.children_in(self.at, run);
            (self.state.containers).queue_gc(inside.into_iter().map(|it| it.1));
        }
    }

    fn add_marker(&mut self, by: Dot, deleted: Deleted) {
        let minute = self.change.stamp().into();
        self.state.add_marker(Marker {
            by,
            deleted,
            minute,
        });
    }
}

impl Edit<'_> {
    /// Marks the list elements and tree nodes that an undo or redo has removed completely. `inverse` holds its records.
    pub(crate) fn mark_removed(&mut self, inverse: &[RecordedWrite]) {
        for part in inverse.iter().map(|write| &write.parts[0]) {
            let RemovedContent::Cells { cells, .. } = &part.lost else {
                continue;
            };
            let mut node = self.at_address(&part.at);
            let mut gone = DotSet::new();
            for (spot, cell) in cells {
                let start = cell.about().unwrap_or(spot.dot);
                let is_gone = match (cell.made(), &node.state.get(node.at).body) {
                    (Some(Cell::Child(_)), Body::List(list)) => list.by_dot(start).is_none(),
                    (Some(Cell::Node { .. }), Body::Tree(tree)) => !tree.shape().has(start),
                    _ => false,
                };
                if is_gone {
                    gone.insert_run(DotRun { start, len: 1 });
                }
            }
            let by = Dot::new(node.change.replica(), node.change.last());
            node.mark_elements(&gone, by);
        }
    }
}
