//! Checks how long an edit stays only in a browser's memory.

use driftwood_crdt::Dot;
use driftwood_sync::DocumentName;

use crate::device::Shell;
use crate::story::{Profile, User};
use crate::violation::Kind;
use crate::world::World;

/// The time for two transactions: the running one, and the one with the edit.
const STORED_MS: u64 = 100;

/// An edit that is not on its device's disk yet.
pub(super) struct Unstored {
    user: User,
    name: DocumentName,
    dot: Dot,
    made_at: u64,
}

impl World {
    pub(super) fn watch_edit(&mut self, index: usize, user: User, name: &DocumentName, dot: Dot) {
        // A removal in the same event may have taken the edit with it.
        let has_edit = |it: &Shell| {
            it.document(name)
                .is_some_and(|doc| doc.version().contains(dot))
        };
        let is_stored =
            (self.devices[index].shell()).is_some_and(|it| it.is_persistent(name) && has_edit(it));
        if is_stored && user != User::Guest && self.monitor.setup(index).profile == Profile::Browser
        {
            let (name, made_at) = (name.clone(), self.now);
            self.monitor.watches[index].unstored.push(Unstored {
                user,
                name,
                dot,
                made_at,
            });
        }
    }

    /// Runs after each event of a device, so the first call that finds an edit on the disk knows when it got there.
    pub(crate) fn check_unstored(&mut self, index: usize) {
        for edit in std::mem::take(&mut self.monitor.watches[index].unstored) {
            let disk = &self.devices[index].host.disk;
            let is_failing = self.devices[index]
                .shell()
                .is_some_and(Shell::has_failed_write);
            if is_failing || disk.last_fault().is_some() || disk.has_new_removals() {
                return;
            }
            let is_stored = disk.version(edit.user, &edit.name).contains(edit.dot);
            let is_published = self.published(&edit.name).contains(edit.dot);
            self.monitor.tally.early_sends += usize::from(is_published && !is_stored);
            if is_published && !is_stored && disk.has_pooled(edit.user, &edit.name, edit.dot) {
                self.report_on(Kind::DotReusable, index, &edit.name);
            } else if self.now > edit.made_at + STORED_MS {
                self.report_on(Kind::StoredLate, index, &edit.name);
            } else if !is_stored {
                self.monitor.watches[index].unstored.push(edit);
            }
        }
    }

    /// Ends the promise for the edits of a device that is about to stop running.
    pub(crate) fn excuse_unstored(&mut self, index: usize) {
        self.check_unstored(index);
        self.monitor.watches[index].unstored.clear();
    }
}
