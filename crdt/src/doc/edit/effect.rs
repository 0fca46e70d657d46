//! Predicts whether the inverse of a recorded write would change the document, without applying it.
//!
//! The prediction shares its decisions with [`super::inverse`]. Removing or restoring only the entry of a container that its
//! content keeps visible does not count as a change.

use super::inverse::{self, CounterUndo, Moves};
use crate::container::{Body, Cell, CellRef, MapBody};
use crate::doc::undo::Aliases;
use crate::model::{Dot, DotSet, Key, KeyRef, Kind, ReplicaId, Slot};
use crate::sequence::Content as _;
use crate::state::{ContainerId, ContainerWrite, DocState, EntryContent, RecordedWrite};
use crate::state::{ROOT, RemovedContent, RemovedEntry, Visible};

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
/// an effect again, unless it changes the revision of `names`.
pub(crate) fn is_overwritten(state: &DocState, write: &RecordedWrite, names: &Aliases) -> bool {
    let [part] = &write.parts[..] else {
        return false;
    };
    let is_register = matches!(part.at.kind(), Kind::Map | Kind::Set);
    let may_restore = part.made.is_empty() || !(is_register || part.lost.is_empty());
    let id = state.containers.find_address(&names.address(&part.at));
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
        let path = names.address(&part.at);
        let (mut id, mut visible, mut is_known) = (Some(ROOT), 0, true);
        for (depth, (segment, generation)) in path.steps().enumerate() {
            let (key, kind) = (segment.key.borrowed(), segment.kind);
            let child = id.and_then(|it| {
                state
                    .containers
                    .child_in(it, key, Slot { kind, generation })
            });
            let (is_visible, has_place) = match (&segment.key, id.map(|id| &state.get(id).body)) {
                (Key::Element(dot), Some(Body::List(list))) => {
                    (list.by_dot(*dot).is_some(), list.cells.knows(*dot))
                }
                (Key::Element(dot), Some(Body::Tree(tree))) => {
                    (tree.shape().has(*dot), tree.cells.knows(*dot))
                }
                (Key::Element(_), _) => (false, false),
                (Key::Name(_), _) => {
                    let is_shown =
                        |it| state.containers.is_standing(it) && state.containers.is_current(it);
                    (child.is_some_and(is_shown), true)
                }
            };
            visible += usize::from(is_visible && visible == depth);
            is_known &= has_place;
            id = child;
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
        let gone = inverse::removable((self.state, body), part, names)?;
        let restores = match (body, &part.lost) {
            (Body::Map(map), RemovedContent::Map(entries)) => {
                self.restores_entry(map, entries, &gone, names)
            }
            (_, RemovedContent::Cells { cells, beside }) => {
                let moves = Moves::new(&gone, beside, with_contents, names);
                !inverse::restorable_cells(body, cells, &moves, names).is_empty()
            }
            (
                Body::Text(text),
                RemovedContent::Text {
                    pieces,
                    unrevived,
                    marks,
                    ..
                },
            ) => {
                let back = text.brought_back(unrevived);
                let chars = pieces.iter().flat_map(|(spot, chars)| {
                    (0..chars.extent().chars as u64).map(|offset| spot.dot.plus(offset))
                });
                let mut dots = chars.chain(marks.iter().map(|mark| mark.sibling.dot));
                dots.any(|dot| !names.has(dot) && !back.contains(dot) && !text.chars.is_alive(dot))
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
                (EntryContent::Child(slot), Some(Visible::Container(id))) => {
                    *slot != self.state.get(id).slot()
                }
                _ => true,
            }
        })
    }

    /// Whether `dot` is the map entry or list element of a container that would stay visible without it.
    fn outlasts(&self, body: &Body, dot: Dot) -> bool {
        let (containers, Some(id)) = (&self.state.containers, self.id) else {
            return false;
        };
        match body {
            Body::Map(map) => map.children.written(dot).is_some_and(|(link, _)| {
                let (name, slot) = (link.0.as_str(), link.1);
                // Another replica's entry for the same container keeps it too. Any other item could take its place.
                let own = map.children.dots_at(link).count();
                let is_alone = own == map.dots_at(name).count();
                let filled = containers.standing_at(id, name).into_iter();
                let filled = filled.filter(|&it| containers.has_live_dots(it));
                let is_only_content = filled.map(|it| containers.get(it).slot()).eq([slot]);
                let is_unmarked = containers.first_unmarked(id, name, slot.kind) == slot.generation;
                own > 1 || is_alone && is_only_content && is_unmarked
            }),
            Body::List(list) => match list.cells.cell(dot).and_then(CellRef::other) {
                Some(Cell::Child(kind)) => {
                    let child = containers.child_in(id, KeyRef::Element(dot), (*kind).into());
                    child.is_some_and(|it| containers.has_live_dots(it))
                        && !containers.deletions.markers.has_element(dot)
                }
                _ => false,
            },
            _ => false,
        }
    }
}
