//! Decides how far back a log must be read for a reader at a given version.

use std::collections::BTreeMap;

use driftwood_crdt::{ReplicaId, VersionVector};

/// Tracks which changes a reader still lacks while the log is read backwards, including the dependencies of the
/// records read so far. Reading stops when none are missing.
pub(super) struct ReadRange<'a> {
    held: &'a VersionVector,
    seqs: BTreeMap<ReplicaId, u64>,
}

impl<'a> ReadRange<'a> {
    /// Starts a read for a reader at version `held`, of a log at version `all`.
    pub(super) fn new(held: &'a VersionVector, all: &'a VersionVector) -> Self {
        let seqs = all.difference(held).collect();
        Self { held, seqs }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.seqs.is_empty()
    }

    /// Updates the missing changes after reading the next older record, a delta from version `from` to version `to`.
    pub(super) fn read(&mut self, from: &VersionVector, to: &VersionVector) {
        for (replica, seq) in to.iter() {
            if self.seqs.get(&replica).is_some_and(|range| *range <= seq) {
                self.seqs.remove(&replica);
            }
        }
        for (replica, seq) in from.difference(self.held) {
            let range = self.seqs.entry(replica).or_default();
            *range = seq.max(*range);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Entries<'a> = &'a [(u64, u64)];

    fn version(entries: Entries<'_>) -> VersionVector {
        let entries = entries.iter();
        entries
            .map(|&(replica, seq)| (ReplicaId::new(replica), seq))
            .collect()
    }

    /// Returns how many records a backward scan of `log` reads for a reader at version `held`.
    fn read(held: Entries<'_>, log: &[(Entries<'_>, Entries<'_>)]) -> usize {
        let held = version(held);
        let all = log.iter().flat_map(|(_, to)| to.iter().copied());
        let all = version(&all.collect::<Vec<_>>());
        let mut range = ReadRange::new(&held, &all);
        let older = log.iter().rev().take_while(|(from, to)| {
            let wanted = !range.is_complete();
            range.read(&version(from), &version(to));
            wanted
        });
        older.count()
    }

    #[test]
    fn backward_scan_stops_once_all_missing_changes_are_found() {
        let log: &[(&[_], &[_])] = &[
            (&[], &[(1, 1)]),
            (&[(1, 1)], &[(1, 2)]),
            (&[], &[(2, 1)]),
            (&[(1, 2)], &[(1, 3)]),
        ];
        assert_eq!(read(&[(1, 3), (2, 1)], log), 0);
        assert_eq!(read(&[(1, 2), (2, 1)], log), 1);
        assert_eq!(read(&[(1, 2)], log), 2);
        assert_eq!(read(&[(1, 3)], log), 2);
        assert_eq!(read(&[(1, 1), (2, 1)], log), 3);
        assert_eq!(read(&[], log), 4);
    }

    #[test]
    fn backward_scan_also_reads_the_missing_dependencies_of_a_record() {
        // The third record has replica 1's newest change. It depends on the second record, which depends on the first.
        let log: &[(&[_], &[_])] = &[
            (&[], &[(1, 2)]),
            (&[(1, 2)], &[(2, 1)]),
            (&[(2, 1)], &[(1, 3)]),
        ];
        assert_eq!(read(&[(2, 1)], log), 1);
        assert_eq!(read(&[], log), 3);
    }
}
