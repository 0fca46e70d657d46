//! The record of every change that a user made. It tells what a copy at a given version must contain.

use std::collections::{BTreeMap, BTreeSet};

use driftwood_client_core::Action;
use driftwood_crdt::{Dot, VersionVector};
use driftwood_sync::DocumentName;

use crate::content::{Change, Edit};
use crate::story::User;

pub(crate) struct Entry {
    pub(crate) device: usize,
    pub(crate) user: User,
    pub(crate) change: Change,
}

#[derive(Default)]
pub(crate) struct Ledger(BTreeMap<DocumentName, Vec<Entry>>);

impl Ledger {
    /// Records a change. Returns the first dot that an earlier change had too, which that one loses.
    ///
    /// Reusing a dot is correct only if a power cut has destroyed the earlier change everywhere.
    pub(crate) fn add(&mut self, name: &DocumentName, entry: Entry) -> Option<Dot> {
        let entries = self.0.entry(name.clone()).or_default();
        let (replica, count) = (entry.change.last.replica, entries.len());
        let first = Dot::new(replica, entry.change.base.get(replica) + 1);
        // Equal deletions on two devices have the same marker by design.
        if !matches!(entry.change.edit, Edit::Mark(_)) {
            entries
                .retain(|it| it.change.last.replica != replica || it.change.last.seq < first.seq);
        }
        let is_reused = entries.len() < count;
        entries.push(entry);
        is_reused.then_some(first)
    }

    /// Returns the changes that a version includes.
    fn within<'a>(
        &'a self,
        name: &DocumentName,
        version: &'a VersionVector,
    ) -> impl Iterator<Item = &'a Entry> + Clone {
        let entries = self.0.get(name).into_iter().flatten();
        entries.filter(|entry| version.contains(entry.change.last))
    }

    /// Returns the latest time on a device's clock at which a change of this version was made.
    pub(crate) fn latest_ms(&self, name: &DocumentName, version: &VersionVector) -> u64 {
        let times = self.within(name, version).map(|entry| entry.change.made_ms);
        times.max().unwrap_or(0)
    }

    /// Returns the letters of the text at a version.
    pub(crate) fn letters(&self, name: &DocumentName, version: &VersionVector) -> BTreeSet<char> {
        let mut letters = BTreeSet::new();
        for entry in self.within(name, version) {
            if let Edit::Insert(letter, _) = entry.change.edit {
                letters.insert(letter);
            }
            for letter in &entry.change.removed {
                letters.remove(letter);
            }
        }
        letters
    }

    /// Returns whether a version includes a deletion that has seen all of its other changes.
    pub(crate) fn is_deleted(&self, name: &DocumentName, version: &VersionVector) -> bool {
        let is_deletion = |change: &&Change| matches!(change.edit, Edit::Mark(Action::Delete));
        let changes = self.within(name, version).map(|entry| &entry.change);
        changes.clone().filter(is_deletion).any(|deletion| {
            let mut edits = changes.clone().filter(|change| !is_deletion(change));
            edits.all(|edit| deletion.base.contains(edit.last))
        })
    }

    /// Returns the device and the user that made the change which ends with this dot. A marker can have several.
    pub(crate) fn authors(
        &self,
        name: &DocumentName,
        last: Dot,
    ) -> impl Iterator<Item = (usize, User)> + '_ {
        let entries = self.0.get(name).into_iter().flatten();
        let made = entries.filter(move |entry| entry.change.last == last);
        made.map(|entry| (entry.device, entry.user))
    }
}
