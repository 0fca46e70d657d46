//! The deletion markers of a document.

use crate::model::{Deleted, Dot, DotRun, DotSet, Interval, Marker, Minute};
use crate::util::ordered::{BTreeMap, BTreeSet};

/// A set of markers that only grows, except that each name keeps only its greatest marker.
#[derive(Clone, Default, Debug)]
pub(crate) struct Markers {
    all: BTreeSet<Marker>,
    /// The generation, minute and change of each name's marker, by hash.
    names: BTreeMap<u64, (u32, Minute, Dot)>,
    elements: DotSet,
}

/// The insertion of a marker, with the data to take it back.
#[derive(Clone, Debug)]
pub(super) struct MarkerInsertion {
    marker: Marker,
    /// The former marker of its name.
    replaced: Option<(u32, Minute, Dot)>,
    /// Those of its elements that had no marker.
    unmarked: DotSet,
}

impl Markers {
    /// Describes the insertion of a marker, for [`Self::take_back`].
    pub(super) fn before_inserting(&self, marker: Marker) -> MarkerInsertion {
        let (replaced, unmarked) = match marker.deleted {
            Deleted::Elements(run) => (None, DotSet::from_iter([run]).difference(&self.elements)),
            Deleted::Named { hash, .. } => (self.of_name(hash), DotSet::new()),
        };
        MarkerInsertion {
            marker,
            replaced,
            unmarked,
        }
    }

    /// Takes back the latest insertion. Returns the elements that lose their marker.
    pub(super) fn take_back(&mut self, insertion: MarkerInsertion) -> DotSet {
        self.all.remove(&insertion.marker);
        for run in insertion.unmarked.runs() {
            self.elements.remove_run(run);
        }
        if let Deleted::Named { hash, .. } = insertion.marker.deleted {
            self.names.remove(&hash);
            if let Some((generation, minute, by)) = insertion.replaced {
                let deleted = Deleted::Named { hash, generation };
                self.insert(Marker {
                    by,
                    deleted,
                    minute,
                });
            }
        }
        insertion.unmarked
    }

    pub(super) fn insert(&mut self, marker: Marker) {
        match marker.deleted {
            Deleted::Elements(run) => self.elements.insert_run(run),
            Deleted::Named { hash, generation } => {
                let new = (generation, marker.minute, marker.by);
                if self.names.get(&hash).is_some_and(|old| *old >= new) {
                    return;
                }
                if let Some((generation, minute, by)) = self.names.insert(hash, new) {
                    let deleted = Deleted::Named { hash, generation };
                    self.all.remove(&Marker {
                        by,
                        deleted,
                        minute,
                    });
                }
            }
        }
        self.all.insert(marker);
    }

    pub(crate) fn has_element(&self, element: Dot) -> bool {
        self.elements.contains(element)
    }

    /// Returns those of `elements` that have no marker.
    pub(crate) fn unmarked(&self, elements: &DotSet) -> DotSet {
        elements.difference(&self.elements)
    }

    pub(super) fn has_names(&self) -> bool {
        !self.names.is_empty()
    }

    /// Returns the greatest deleted generation of a name, with the time and dot of its deletion.
    pub(crate) fn of_name(&self, hash: u64) -> Option<(u32, Minute, Dot)> {
        self.names.get(&hash).copied()
    }

    /// Returns the elements that were deleted in or after `minute`. O(markers).
    pub(super) fn elements_since(&self, minute: Minute) -> DotSet {
        let recent = self.all.iter().filter(|it| it.minute >= minute);
        let runs = recent.filter_map(|it| match it.deleted {
            Deleted::Elements(run) => Some(run),
            Deleted::Named { .. } => None,
        });
        runs.collect()
    }

    /// Iterates over the markers of one replica's changes from `first` on.
    pub(crate) fn from(&self, first: Dot) -> impl Iterator<Item = Marker> + '_ {
        let start = Dot::new(crate::model::ReplicaId::new(0), 0);
        let lowest = Marker {
            by: first,
            deleted: Deleted::Elements(DotRun { start, len: 0 }),
            minute: Minute::default(),
        };
        let all = self.all.range(lowest..).copied();
        all.take_while(move |it| it.by.replica == first.replica)
    }

    /// Returns the markers of the changes in `interval`, sorted.
    pub(crate) fn collect(&self, interval: Interval<'_>) -> Vec<Marker> {
        let mut found = Vec::new();
        for (replica, first, last) in interval.spans().take_while(|_| !self.all.is_empty()) {
            let own = self.from(Dot::new(replica, first));
            found.extend(own.take_while(|it| it.by.seq <= last));
        }
        found
    }
}
