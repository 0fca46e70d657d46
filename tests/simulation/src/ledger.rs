//! The record of every change that a user or a relay made. It tells what a copy at a given version must contain.

use std::collections::{BTreeMap, BTreeSet};

use driftwood_client_core::Action;
use driftwood_crdt::{Dot, VersionVector};
use driftwood_sync::DocumentName;
use driftwood_sync::deletion::Content;

use crate::content::{Change, Edit};
use crate::story::User;

pub(crate) struct Entry {
    /// `None` for a relay.
    pub(crate) user: Option<User>,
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
        // Equal deletions or imports on two devices, and equal expiries on two relays, have the same dots by design.
        if !matches!(
            entry.change.edit,
            Edit::Mark(..) | Edit::Import(_) | Edit::Expire
        ) {
            entries
                .retain(|it| it.change.last.replica != replica || it.change.last.seq < first.seq);
        }
        let is_reused = entries.len() < count;
        entries.push(entry);
        is_reused.then_some(first)
    }

    /// Returns whether a change with this last dot is recorded.
    pub(crate) fn has(&self, name: &DocumentName, change: &Change) -> bool {
        let mut all = self.0.get(name).into_iter().flatten();
        all.any(|it| it.change.last == change.last)
    }

    /// Returns under how many replica IDs a version inserts a letter.
    pub(crate) fn count(
        &self,
        name: &DocumentName,
        version: &VersionVector,
        letter: char,
    ) -> usize {
        let all = self.within(name, version);
        let own = all.filter(|it| it.change.letter() == Some(letter));
        own.map(|it| it.change.last.replica)
            .collect::<BTreeSet<_>>()
            .len()
    }

    /// Returns whether any change removes a letter.
    pub(crate) fn removes(&self, name: &DocumentName, letter: char) -> bool {
        let mut all = self.0.get(name).into_iter().flatten();
        all.any(|it| it.change.removed.contains(&letter))
    }

    /// Adds one of several changes that end with the same dot.
    pub(crate) fn push(&mut self, name: &DocumentName, entry: Entry) {
        self.0.entry(name.clone()).or_default().push(entry);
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

    /// Returns the letters of the text at a version.
    pub(crate) fn letters(&self, name: &DocumentName, version: &VersionVector) -> BTreeSet<char> {
        let mut letters = BTreeMap::new();
        for Entry { change, .. } in self.within(name, version) {
            if let Edit::Insert(letter, _) = change.edit {
                letters.insert(letter, change.last);
            }
            if matches!(change.edit, Edit::ClearUnread) {
                letters.retain(|_, it| !change.base.contains(*it));
            }
            // A restore inserts a letter again, and a removal that has not seen that misses it.
            for letter in &change.removed {
                if (letters.get(letter)).is_some_and(|&it| change.base.contains(it)) {
                    letters.remove(letter);
                }
            }
        }
        letters.into_keys().collect()
    }

    /// Returns whether a version includes a deletion that has seen all of its other changes.
    pub(crate) fn is_deleted(&self, name: &DocumentName, version: &VersionVector) -> bool {
        let changes = self.within(name, version).map(|entry| &entry.change);
        let changes = changes.filter(|it| !matches!(it.edit, Edit::Reseal | Edit::ClearUnread));
        changes
            .clone()
            .filter(|it| is_deletion(it))
            .any(|deletion| {
                let mut edits = changes.clone().filter(|it| !is_deletion(it));
                edits.all(|edit| deletion.base.contains(edit.last))
            })
    }

    /// Returns whether a document is deleted at the version `from`, or the version `to` adds a deletion.
    pub(crate) fn was_deleted_between(
        &self,
        name: &DocumentName,
        from: &VersionVector,
        to: &VersionVector,
    ) -> bool {
        let mut changes = self.within(name, to).map(|entry| &entry.change);
        self.is_deleted(name, from) || changes.any(|it| is_deletion(it) && !from.contains(it.last))
    }

    /// Returns the erasures that a version includes.
    pub(crate) fn erasures<'a>(
        &'a self,
        name: &DocumentName,
        version: &'a VersionVector,
    ) -> impl Iterator<Item = &'a Change> {
        let changes = self.within(name, version).map(|entry| &entry.change);
        changes.filter(|it| it.erased_place().is_some())
    }

    /// Returns whether an undo, a redo or a revert has written a secret again.
    pub(crate) fn is_copied(&self, name: &DocumentName, letter: char) -> bool {
        let mut entries = self.0.get(name).into_iter().flatten();
        entries.any(|it| it.change.copied.contains(&letter))
    }

    /// Returns whether a version has a repair or a revert that `earlier` lacks. Either can erase copies at any place.
    pub(crate) fn may_erase_copies(
        &self,
        name: &DocumentName,
        earlier: &VersionVector,
        version: &VersionVector,
    ) -> bool {
        let mut changes = self.within(name, version).map(|it| &it.change);
        changes
            .any(|it| matches!(it.edit, Edit::Repair | Edit::Revert) && !earlier.contains(it.last))
    }

    /// Returns the markers of the discards that a version includes.
    pub(crate) fn discards(&self, name: &DocumentName, version: &VersionVector) -> Vec<Dot> {
        let changes = self.0.get(name).into_iter().flatten().map(|it| &it.change);
        let all =
            changes.filter(|it| matches!(it.edit, Edit::Mark(Action::Delete, Content::Discarded)));
        // A plain deletion on another device can have one of a discard's two markers.
        let is_whole = |one: &&Change| {
            let mut markers = all.clone().filter(|it| it.base == one.base);
            markers.all(|it| version.contains(it.last))
        };
        all.clone().filter(is_whole).map(|it| it.last).collect()
    }

    /// Returns the last dot and the user of each insertion that a version includes.
    pub(crate) fn insertions(
        &self,
        name: &DocumentName,
        version: &VersionVector,
    ) -> Vec<(Dot, Option<User>)> {
        let all = self
            .within(name, version)
            .filter(|it| matches!(it.change.edit, Edit::Insert(..)));
        all.map(|it| (it.change.last, it.user)).collect()
    }

    /// Returns the last dot of each insertion so far.
    pub(crate) fn all_insertions(&self, name: &DocumentName) -> Vec<Dot> {
        let changes = self.0.get(name).into_iter().flatten().map(|it| &it.change);
        let all = changes.filter(|it| matches!(it.edit, Edit::Insert(..)));
        all.map(|it| it.last).collect()
    }

    /// Returns whether a user made the change which ends with this dot. A marker can have several authors, and any user may adopt a
    /// guest's change.
    pub(crate) fn is_author(&self, name: &DocumentName, last: Dot, user: User) -> bool {
        let mut entries = self.0.get(name).into_iter().flatten();
        entries
            .any(|it| it.change.last == last && [Some(user), Some(User::Guest)].contains(&it.user))
    }
}

fn is_deletion(change: &Change) -> bool {
    matches!(change.edit, Edit::Mark(Action::Delete, ..))
}
