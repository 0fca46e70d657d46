//! Removes what is left of a record after undo has removed its creation.
//!
//! The inverse of a step removes only that step's writes. If another replica has since changed one field of a record that the
//! step created, that field alone would keep the record visible.
//!
//! A first write also creates the maps on its path, and those are often collections that other replicas fill. Their content
//! must stay. A map therefore counts as a record only if all of this holds:
//!
//! - It is not a root, and no other replica has created it too.
//! - The step gave it several keys, and it has no more entries left than that.
//! - One of its values is a scalar, such as a string or a number.
//! - None of the remaining entries is older than the map.

use super::Edit;
use crate::container::Cell;
use crate::doc::undo::Aliases;
use crate::model::{DotSet, Kind, Path, Timestamp, Value};
use crate::state::{ContainerWrite, EntryContent, RecordedWrite, RemovedContent, RemovedEntry};
use crate::util::ordered;

/// A nested map whose creation was undone, and which still has content.
struct Remnant {
    path: Path,
    created: Timestamp,
    /// The number of entries that the step wrote.
    written: u64,
    /// Whether the inverse removed any entry of the map. Otherwise the map is still whole.
    is_partial: bool,
    has_scalar: bool,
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
                let Ok(index) = remnants.binary_search_by(|it| it.path.cmp(&path)) else {
                    continue;
                };
                let remnant = &mut remnants[index];
                if !is_inverse {
                    remnant.written += part.made.len();
                } else if let RemovedContent::Map(entries) = &part.lost {
                    remnant.is_partial = true;
                    remnant.has_scalar |= entries.iter().any(is_scalar);
                }
            }
        }
        let removed = (remnants.iter()).filter_map(|remnant| self.remove_if_record(remnant));
        removed.collect()
    }

    fn remnants(&self, inverse: &[RecordedWrite]) -> Vec<Remnant> {
        let containers = &self.inner.store().containers;
        let mut remnants = Vec::new();
        let mut add = |path: Path, created| {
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
                    created,
                    written: 0,
                    is_partial: false,
                    has_scalar: false,
                });
            }
        };
        for part in inverse.iter().flat_map(|write| &write.parts) {
            match &part.lost {
                RemovedContent::Map(entries) => {
                    for entry in entries {
                        if let EntryContent::Child(Kind::Map) = entry.what {
                            add(part.at.key(&entry.key, Kind::Map), entry.stamp);
                        }
                    }
                }
                RemovedContent::Cells { cells, .. } => {
                    for (spot, cell) in cells {
                        if let Some(Cell::Child(Kind::Map) | Cell::Node { .. }) = cell.made() {
                            let element = cell.about().unwrap_or(spot.dot);
                            add(part.at.element(element, Kind::Map), Timestamp::default());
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
        let body = &containers.get(id).body;
        let may_be_record = remnant.written >= (body.live_len() as u64).max(2);
        // An enclosing record may have been removed with this one.
        if !(may_be_record && remnant.is_partial && containers.has_live_dots(id)) {
            return None;
        }
        let entries = match RemovedContent::capture(body, &body.live()) {
            RemovedContent::Map(entries) => entries,
            _ => Vec::new(),
        };
        let has_scalar = remnant.has_scalar || entries.iter().any(is_scalar);
        if !has_scalar || entries.iter().any(|entry| entry.stamp < remnant.created) {
            return None;
        }
        let inside = containers.subtree(id).into_iter();
        let inside = inside.filter(|&id| containers.has_live_dots(id));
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

fn is_scalar(entry: &RemovedEntry) -> bool {
    matches!(&entry.what, EntryContent::Value(value) if !matches!(value, Value::Map(_) | Value::List(_)))
}
