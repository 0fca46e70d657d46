//! Checks a workspace that holds only some documents: its rows, its choice of copies, and its evictions.

use driftwood_crdt::VersionVector;
use driftwood_sync::DocumentName;

use crate::content::text;
use crate::violation::Kind;
use crate::world::World;

pub(crate) const SUMMARY: &str = r#"
[[documents]]
names = "*/*"
summary = ["body"]
"#;

/// The app's `keep` function. Each letter can change its answer. The app caches nothing else.
pub(crate) fn keeps(text: &str) -> bool {
    text.chars().count() % 3 == 2
}

impl World {
    /// Checks the copies that a device's disk has lost to evictions.
    pub(super) fn check_evictions(&mut self, index: usize) {
        for (name, copy) in self.devices[index].host.disk.take_evicted() {
            self.monitor.tally.evictions += 1;
            let is_spare = self.published(&name).includes(&copy.version)
                && copy.journal.is_none()
                && copy.expired.is_none();
            if !self.is_open_on_disk_of(index, &name) {
                // The device can no longer repair a relay that loses these changes.
                self.monitor.forget_letters(index, &name);
            }
            if !is_spare {
                self.report_on(Kind::EvictedWork, index, &name);
            }
        }
    }

    fn is_open_on_disk_of(&self, index: usize, name: &DocumentName) -> bool {
        let mut shells = self
            .monitor
            .tabs(index)
            .filter_map(|it| self.devices[it].shell());
        shells.any(|it| it.document(name).is_some())
    }

    /// Returns whether a device's workspace may do without a copy of a document.
    pub(super) fn may_lack(&self, index: usize, name: &DocumentName) -> bool {
        let host = &self.devices[index].host;
        host.is_partial && host.disk.version(host.user, name).is_empty()
    }

    /// Returns whether a device's row has the letters of a version, when nobody has removed any since.
    pub(super) fn row_covers(
        &self,
        index: usize,
        name: &DocumentName,
        version: &VersionVector,
    ) -> bool {
        let row = self.devices[index].shell().and_then(|it| it.row(name));
        let letters = self.monitor.ledger.letters(name, version);
        version.is_empty() || row.is_some_and(|row| letters.iter().all(|it| row.contains(*it)))
    }

    /// Returns what is wrong with the row or the copy of a document that has come to rest.
    pub(super) fn remaining_of_row(&self, index: usize, name: &DocumentName) -> Option<Kind> {
        let (host, server) = (&self.devices[index].host, self.server_of(index));
        let shell = self.devices[index].shell().filter(|_| host.is_partial)?;
        let held = server.holds.of(name);
        let is_live = !held.is_empty() && !self.monitor.ledger.is_deleted(name, &held);
        let is_readable = host.right_to(name).is_some();
        let expected = (server.read(name).map(|it| text(&it))).filter(|_| is_live && is_readable);
        let (row, copy) = (shell.row(name), host.disk.copy(host.user, name));
        if row != expected {
            return Some(Kind::WrongRow(format!("{row:?} instead of {expected:?}")));
        }
        let is_needed = copy
            .as_ref()
            .is_none_or(|it| it.version.is_empty() || it.journal.is_some() || it.expired.is_some())
            || self.is_open_on_disk_of(index, name)
            || !host.disk.contents().refused(host.user, name).is_empty();
        match expected {
            Some(text) if keeps(&text) => self.may_lack(index, name).then_some(Kind::NotDownloaded),
            Some(_) => (!is_needed).then_some(Kind::NotEvicted),
            None => None,
        }
    }
}
