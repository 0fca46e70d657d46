//! Removes what is left of a record after undo has removed its creation.
//!
//! The inverse of a step removes only that step's writes. If another replica has since changed one field of a record that the
//! step created, that field alone would keep the record visible.
//!
//! In a nested map that the step created, and that no other replica has created too, undo therefore also removes the plain values at the
//! keys that the step wrote. Other keys and the content of containers stay, because the map may be a collection that others fill.
//! If that map was deleted and restored meanwhile, its deletion marker would hide them, so it keeps an entry.

use super::Edit;
use crate::container::Cell;
use crate::doc::undo::Aliases;
use crate::model::{Address, DotSet, Kind, Slot};
use crate::state::{ContainerWrite, EntryContent, RecordedWrite, RemovedContent};
use crate::util::ordered::BTreeSet;

/// Returns the map, the key and the slot of each container whose entry has one of `dots`, and was removed by `inverse`.
fn removed_links<'a>(
    inverse: &'a [RecordedWrite],
    dots: &DotSet,
) -> Vec<(&'a Address, &'a str, Slot)> {
    let mut links = Vec::new();
    for part in inverse.iter().flat_map(|write| &write.parts) {
        let RemovedContent::Map(entries) = &part.lost else {
            continue;
        };
        for entry in entries.iter().filter(|it| dots.contains(it.dot)) {
            if let EntryContent::Child(slot) = entry.what {
                links.push((&part.at, entry.key.as_str(), slot));
            }
        }
    }
    links
}

impl Edit<'_> {
    /// Removes the later values of the fields that `step` created, after its `inverse` was applied. Returns the undo records of those
    /// removals. `restored` holds the dots under which an undo has brought the step's map entries back.
    pub(crate) fn remove_fragments(
        &mut self,
        step: &[RecordedWrite],
        inverse: &[RecordedWrite],
        (names, restored): (&Aliases, &DotSet),
    ) -> Vec<RecordedWrite> {
        let (mut remnants, mut removals) = (self.remnants(inverse), Vec::new());
        let marked = removed_links(inverse, restored);
        let path = |&(at, key, slot): &(&Address, &str, Slot)| at.inside(key.into(), slot);
        remnants.extend(marked.iter().map(path));
        let parts = step.iter().flat_map(|write| &write.parts);
        for part in parts.filter(|it| !it.new_keys.is_empty() && !remnants.is_empty()) {
            let path = names.address(&part.at);
            if !remnants.contains(&path) {
                continue;
            }
            let mut node = self.at_address(&path);
            let mut values = DotSet::new();
            if let Some(map) = node.state.containers.map_body(node.at) {
                let dots = part.new_keys.iter().flat_map(|key| map.values.dots_at(key));
                values = dots.collect();
            }
            if !values.is_empty() {
                let lost = node.remove_created(&values);
                removals.push(RecordedWrite::from(ContainerWrite {
                    vanished: true,
                    ..ContainerWrite::new(path, DotSet::new(), lost)
                }));
            }
        }
        for link @ (at, key, slot) in marked {
            let containers = &self.inner.store().containers;
            let is_hidden = |id| containers.has_live_dots(id) && !containers.is_current(id);
            if containers.find_address(&path(&link)).is_some_and(is_hidden) {
                let made = self.at_address(at).link(key, slot).into();
                removals.push(RecordedWrite::from(ContainerWrite {
                    relinks: true,
                    ..ContainerWrite::new(at.clone(), made, RemovedContent::Nothing)
                }));
            }
        }
        removals
    }

    /// Returns the nested maps whose creation the inverse has removed, and which still have content.
    fn remnants(&self, inverse: &[RecordedWrite]) -> BTreeSet<Address> {
        let containers = &self.inner.store().containers;
        let mut remnants = BTreeSet::new();
        let mut add = |path: Address| {
            let is_left = |id| {
                containers.has_live_dots(id)
                    && !containers.is_linked(id)
                    && containers.is_current(id)
            };
            if path.segments().len() > 1 && containers.find_address(&path).is_some_and(is_left) {
                remnants.insert(path);
            }
        };
        for part in inverse.iter().flat_map(|write| &write.parts) {
            match &part.lost {
                RemovedContent::Map(entries) if !part.relinks => {
                    for entry in entries {
                        match entry.what {
                            EntryContent::Child(slot) if slot.kind == Kind::Map => {
                                add(part.at.inside(entry.key.as_str().into(), slot));
                            }
                            _ => {}
                        }
                    }
                }
                RemovedContent::Cells { cells, .. } => {
                    for (spot, cell) in cells {
                        if let Some(Cell::Child(Kind::Map) | Cell::Node { .. }) = cell.made() {
                            let element = cell.about().unwrap_or(spot.dot);
                            add(part.at.inside(element.into(), Kind::Map.into()));
                        }
                    }
                }
                _ => {}
            }
        }
        remnants
    }
}
