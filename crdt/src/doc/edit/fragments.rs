//! Removes what is left of a record after undo has removed its creation.
//!
//! The inverse of a step removes only that step's writes. If another replica has since changed one field of a record that the
//! step created, that field alone would keep the record visible.
//!
//! A first write also creates the maps on its path, and those are often collections that other replicas fill. Their content
//! must stay. A map therefore counts as a record only if all of this holds:
//!
//! - It is not a root, and no other replica has created it too.
//! - The step gave it several keys, and one of its values is a scalar, such as a string or a number.
//! - No more entries are left in it, at any depth, than the step wrote there.

use super::Edit;
use crate::container::{Body, Cell};
use crate::doc::undo::Aliases;
use crate::model::{DotSet, Kind, Path, Value};
use crate::state::{ContainerWrite, EntryContent, RecordedWrite, RemovedContent, RemovedEntry};
use crate::util::ordered;

/// A nested map whose creation was undone, and which still has content.
struct Remnant {
    path: Path,
    /// The number of entries that the step wrote to the map itself.
    fields: u64,
    /// The same, including the containers inside it.
    entries: u64,
    /// Whether the inverse removed any entry of the map. Otherwise the map is still whole.
    is_partial: bool,
    has_scalar: bool,
}

impl Remnant {
    /// Counts a part of the step or of its inverse, which wrote to the map itself or to a container inside it.
    fn count(&mut self, part: &ContainerWrite, is_own: bool, is_inverse: bool) {
        if !is_inverse {
            self.fields += if is_own { part.made.len() } else { 0 };
            self.entries += entry_count(part.at.kind(), part.made.len());
        } else if let (true, RemovedContent::Map(entries)) = (is_own, &part.lost) {
            self.is_partial = true;
            self.has_scalar |= entries.iter().any(is_scalar);
        }
    }
}

impl Edit<'_> {
    /// Empties the records that `step` created, after its `inverse` was applied. Returns the undo records of those removals.
    pub(crate) fn remove_fragments(
        &mut self,
        step: &[RecordedWrite],
        inverse: &[RecordedWrite],
        names: &Aliases,
    ) -> Vec<RecordedWrite> {
        let mut remnants = self.remnants(inverse);
        if remnants.is_empty() {
            return Vec::new();
        }
        ordered::sort_by(&mut remnants, |a, b| a.path.cmp(&b.path));
        for (writes, is_inverse) in [(step, false), (inverse, true)] {
            for part in writes.iter().flat_map(|write| &write.parts) {
                let path = names.path(&part.at);
                let segments = path.segments();
                for depth in 2..=segments.len() {
                    let outer = &segments[..depth];
                    if let Ok(at) = remnants.binary_search_by(|it| it.path.segments().cmp(outer)) {
                        remnants[at].count(part, depth == segments.len(), is_inverse);
                    }
                }
            }
        }
        let removed = (remnants.iter()).filter_map(|remnant| self.remove_if_record(remnant));
        removed.collect()
    }

    fn remnants(&self, inverse: &[RecordedWrite]) -> Vec<Remnant> {
        let containers = &self.inner.store().containers;
        let mut remnants = Vec::new();
        let mut add = |path: Path| {
            let [_, .., segment] = path.segments() else {
                return;
            };
            let is_left = containers.find(path.segments()).is_some_and(|id| {
                let parent = containers.get(id).parent;
                containers.has_live_dots(id) && !containers.is_linked(parent, segment)
            });
            if is_left {
                remnants.push(Remnant {
                    path,
                    fields: 0,
                    entries: 0,
                    is_partial: false,
                    has_scalar: false,
                });
            }
        };
        for part in inverse.iter().flat_map(|write| &write.parts) {
            match &part.lost {
                RemovedContent::Map(entries) if !part.relinks => {
                    for entry in entries {
                        if let EntryContent::Child(Kind::Map) = entry.what {
                            add(part.at.key(&entry.key, Kind::Map));
                        }
                    }
                }
                RemovedContent::Cells { cells, .. } => {
                    for (spot, cell) in cells {
                        if let Some(Cell::Child(Kind::Map) | Cell::Node { .. }) = cell.made() {
                            let element = cell.about().unwrap_or(spot.dot);
                            add(part.at.element(element, Kind::Map));
                        }
                    }
                }
                _ => {}
            }
        }
        remnants
    }

    fn remove_if_record(&mut self, remnant: &Remnant) -> Option<RecordedWrite> {
        let containers = &self.inner.store().containers;
        let id = containers.find(remnant.path.segments())?;
        // An enclosing record may have been removed with this one.
        if remnant.fields < 2 || !remnant.is_partial || !containers.has_live_dots(id) {
            return None;
        }
        let mut inside = containers.subtree(id);
        inside.retain(|&id| containers.has_live_dots(id));
        let bodies = inside.iter().map(|&id| &containers.get(id).body);
        let left = bodies.map(|body| entry_count(body.kind(), body.live_len() as u64));
        if left.sum::<u64>() > remnant.entries
            || !(remnant.has_scalar || has_scalar(&containers.get(id).body))
        {
            return None;
        }
        let inside = inside.into_iter();
        let inside = inside.map(|id| (containers.path(id), containers.get(id).body.live()));
        let inside: Vec<(Path, DotSet)> = inside.collect();
        // Children go first, because their content keeps a deleted parent visible.
        let parts = inside.into_iter().rev().map(|(path, live)| {
            let lost = self.at(&path).remove_created(&live);
            ContainerWrite {
                vanished: true,
                ..ContainerWrite::new(path, DotSet::new(), lost)
            }
        });
        let mut parts: Vec<ContainerWrite> = parts.collect();
        parts.reverse();
        Some(RecordedWrite { parts })
    }
}

/// The number of entries that some dots of a container count as. A text or a counter is the value of one field.
fn entry_count(kind: Kind, dots: u64) -> u64 {
    match kind {
        Kind::Text | Kind::Counter => 0,
        _ => dots,
    }
}

fn has_scalar(map: &Body) -> bool {
    let entries = RemovedContent::capture(map, &map.live());
    matches!(entries, RemovedContent::Map(entries) if entries.iter().any(is_scalar))
}

fn is_scalar(entry: &RemovedEntry) -> bool {
    matches!(&entry.what, EntryContent::Value(value) if !matches!(value, Value::Map(_) | Value::List(_)))
}
