//! Predicts whether the inverse of a recorded write would change the document, without applying it.
//!
//! The prediction shares its decisions with [`super::inverse`]. Removing or restoring only the entry of a container that its
//! content keeps visible does not count as a change.

use super::inverse::{self, CounterUndo, Moves};
use crate::container::{Body, Cell, CellRef, MapBody};
use crate::doc::undo::Aliases;
use crate::model::{Dot, DotSet, Key, Kind, PathSegment, ReplicaId};
use crate::sequence::Content as _;
use crate::state::{ContainerId, ContainerWrite, DocState, EntryContent, RecordedWrite};
use crate::state::{RemovedContent, RemovedEntry, Visible, ROOT};

/// Whether `replica` would change the document by inverting `write`.
pub(crate) fn has_effect(
    state: &DocState,
    replica: ReplicaId,
    write: &RecordedWrite,
    names: &Aliases,
) -> bool {
    let mut effects = (write.parts.iter()).map(|part| {
        let target = Target::find(state, part, names)?;
        target.effect(replica, (part, write.parts.len() > 1), names)
    });
    // If the written container refuses the inverse, the containers inside it stay as they are.
    (effects.next().flatten()).is_some_and(|first| first || effects.flatten().any(|it| it))
}

/// Whether all that `write` created is gone and it has nothing to restore without that. No remote change gives such a write
/// an effect again, unless it adds to `names`.
pub(crate) fn is_overwritten(state: &DocState, write: &RecordedWrite, names: &Aliases) -> bool {
    let [part] = &write.parts[..] else {
        return false;
    };
    let is_register = matches!(part.at.kind(), Kind::Map | Kind::Set);
    let may_restore = part.made.is_empty() || !(is_register || part.lost.is_empty());
    let id = state.containers.find(names.path(&part.at).segments());
    let is_alive = |id| !(state.get(id).body.alive_of(&names.dots(&part.made))).is_empty();
    !may_restore && !id.is_some_and(is_alive)
}

/// The container of one part of a write.
struct Target<'a> {
    state: &'a DocState,
    /// `None` if the container is empty and has been freed.
    id: Option<ContainerId>,
}

impl<'a> Target<'a> {
    /// Returns `None` if the container is deleted and undo may not refill it.
    fn find(state: &'a DocState, part: &ContainerWrite, names: &Aliases) -> Option<Self> {
        let path = names.path(&part.at);
        let (mut id, mut visible, mut is_known) = (Some(ROOT), 0, true);
        for (depth, segment) in path.segments().iter().enumerate() {
            let (is_visible, has_place) = match (&segment.key, id.map(|id| &state.get(id).body)) {
                (Key::Element(dot), Some(Body::List(list))) => {
                    (list.by_dot(*dot).is_some(), list.cells.knows(*dot))
                }
                (Key::Element(dot), Some(Body::Tree(tree))) => {
                    (tree.shape().has(*dot), tree.cells.knows(*dot))
                }
                (Key::Element(_), _) => (false, false),
                (Key::Name(_), _) => {
                    let has_slot = |map| state.containers.has_slot(map, segment);
                    (id.is_some_and(has_slot), true)
                }
            };
            visible += usize::from(is_visible && visible == depth);
            is_known &= has_place;
            id = id.and_then(|parent| state.containers.child(parent, segment));
        }
        let hidden = path.segments().len() - visible;
        let may_be_filled = part.vanished || hidden <= usize::from(part.kept);
        (hidden == 0 || may_be_filled && is_known).then_some(Self { state, id })
    }

    /// Whether inverting the part changes the container. Returns `None` if another replica has overwritten the write.
    fn effect(
        &self,
        replica: ReplicaId,
        (part, with_contents): (&ContainerWrite, bool),
        names: &Aliases,
    ) -> Option<bool> {
        let empty = Body::new(part.at.kind());
        let body = self.id.map_or(&empty, |id| &self.state.get(id).body);
        if let Body::Counter(counter) = body {
            return CounterUndo::new(counter, part, replica, names).map(|_| true);
        }
        let gone = inverse::removable(body, part, names)?;
        let restores = match (body, &part.lost) {
            (Body::Map(map), RemovedContent::Map(entries)) => {
                self.restores_entry(map, entries, &gone, names)
            }
            (_, RemovedContent::Cells { cells, beside }) => {
                let moves = Moves::new(&gone, beside, with_contents, names);
                !inverse::restorable_cells(body, cells, &moves, names).is_empty()
            }
            (_, RemovedContent::Text { pieces, marks, .. }) => {
                let chars = pieces.iter().flat_map(|(spot, chars)| {
                    (0..chars.extent().chars as u64).map(|offset| spot.dot.plus(offset))
                });
                let mut dots = chars.chain(marks.iter().map(|mark| mark.sibling.dot));
                dots.any(|dot| !names.has(dot))
            }
            (Body::Set(set), RemovedContent::Set(values)) => {
                (values.iter()).any(|(dot, value)| !names.has(*dot) && !set.has(value))
            }
            _ => false,
        };
        Some(restores || gone.dots().any(|dot| !self.outlasts(body, dot)))
    }

    fn restores_entry(
        &self,
        map: &MapBody,
        entries: &[RemovedEntry],
        gone: &DotSet,
        names: &Aliases,
    ) -> bool {
        let by_key = inverse::restorable_entries(map, entries, gone, names);
        by_key.iter().flat_map(|(_, all)| all).any(|entry| {
            let shown = (self.id).and_then(|id| self.state.containers.visible_at(id, &entry.key));
            match (&entry.what, shown) {
                (EntryContent::Child(kind), Some(Visible::Container(id))) => {
                    *kind != self.state.get(id).body.kind()
                }
                _ => true,
            }
        })
    }

    /// Whether `dot` is the map entry or list element of a container that would stay visible without it.
    fn outlasts(&self, body: &Body, dot: Dot) -> bool {
        let has_content = |key: Key, kind: Kind| {
            let segment = PathSegment { key, kind };
            let containers = &self.state.containers;
            let child = self.id.and_then(|id| containers.child(id, &segment));
            child.is_some_and(|child| containers.has_live_dots(child))
        };
        match body {
            Body::Map(map) => {
                let entries = map.children.items_of(&[dot].into_iter().collect());
                entries.into_iter().any(|entry| {
                    let (name, kind) = entry.key;
                    // Another replica's entry for the same container keeps it too. Any other item could take its place.
                    let own = map.children.dots_at(&(name.clone(), kind)).count();
                    let is_alone = own == map.dots_at(&name).count();
                    let mut kinds = Kind::ALL.into_iter();
                    let is_only_content =
                        kinds.all(|it| has_content(name.as_str().into(), it) == (it == kind));
                    own > 1 || is_alone && is_only_content
                })
            }
            Body::List(list) => match list.cells.cell(dot).and_then(CellRef::other) {
                Some(Cell::Child(kind)) => has_content(dot.into(), *kind),
                _ => false,
            },
            _ => false,
        }
    }
}
