//! Checks that a page stores its edits when it is left, and that destroyed, wiped and revoked copies are removed.

use driftwood_crdt::{Dot, VersionVector};
use driftwood_sync::DocumentName;

use crate::device::Removal;
use crate::story::{Profile, User};
use crate::violation::Kind;
use crate::world::World;

/// An insertion from before the removal of a copy. Only a relay may bring it back.
pub(super) struct Removed {
    device: usize,
    user: User,
    name: DocumentName,
    dot: Dot,
}

impl World {
    /// Returns the versions of the app's open documents, unless the disk may fail to store them.
    pub(crate) fn versions_to_store(&self, index: usize) -> Vec<(DocumentName, VersionVector)> {
        let device = &self.devices[index];
        let disk = &device.host.disk;
        let shell = device
            .shell()
            .filter(|_| disk.last_fault().is_none() && !disk.has_new_removals());
        let version = |name: &DocumentName| {
            let document = shell.filter(|it| it.is_persistent(name))?.document(name)?;
            Some((name.clone(), document.version().clone()))
        };
        device
            .host
            .notebook()
            .notes
            .iter()
            .filter_map(version)
            .collect()
    }

    pub(crate) fn check_stored(
        &mut self,
        index: usize,
        versions: Vec<(DocumentName, VersionVector)>,
    ) {
        for (name, version) in versions {
            let host = &self.devices[index].host;
            self.monitor.tally.closed_pages += 1;
            if !host.disk.version(host.user, &name).includes(&version) {
                self.report_on(Kind::NotStored, index, &name);
            }
        }
    }

    /// Records that a device has just removed copies.
    pub(crate) fn on_removed(&mut self, index: usize, removal: &Removal) {
        let notebooks = self.monitor.notebooks.clone();
        self.monitor.tally.removals += 1;
        for device in self.monitor.tabs(index) {
            self.monitor.interrupted(device);
        }
        for (user, notebook) in User::ALL.into_iter().zip(notebooks) {
            for name in notebook.notes.iter().filter(|it| removal.removes(user, it)) {
                if (self.devices[index].host.disk.copy(user, name)).is_some() {
                    self.report_on(Kind::RemovedCopyStays("its head".to_owned()), index, name);
                }
                self.check_removed_rows(index, (user, name), false);
                self.monitor.forget_purge(index, user, name);
                self.monitor.forget_letters(index, name);
                for device in self.monitor.tabs(index) {
                    let dots = self.monitor.ledger.all_insertions(name).into_iter();
                    self.monitor.removed.extend(dots.map(|dot| Removed {
                        device,
                        user,
                        name: name.clone(),
                        dot,
                    }));
                }
            }
        }
    }

    /// Records that a device has just removed a copy for lack of access.
    pub(super) fn on_revoked(&mut self, index: usize, user: User, name: &DocumentName) {
        self.monitor.tally.revocations += 1;
        if !self.monitor.has_lost_access.contains(&user) {
            self.report_on(Kind::RevokedWithoutCause, index, name);
        }
        self.check_removed_rows(index, (user, name), true);
        self.monitor.forget_purge(index, user, name);
        for tab in self.monitor.tabs(index) {
            self.monitor.revoked.insert((tab, user, name.clone()));
        }
    }

    /// Returns whether a device keeps a copy that a relay has served, although its client must have learned that the user may not read it.
    pub(super) fn keeps_revoked_copy(&self, index: usize, name: &DocumentName) -> bool {
        let (host, shell) = (&self.devices[index].host, self.devices[index].shell());
        let is_asked = host.setup.has_workspace
            || host.setup.profile == Profile::Native
            || shell.is_some_and(|it| it.document(name).is_some());
        let copy = host.disk.copy(host.user, name);
        is_asked
            && host.right_to(name).is_none()
            && copy.is_some_and(|it| {
                // A document without its key has acknowledgements of changes that it does not hold.
                (it.version.iter()).any(|(replica, _)| it.acks.relay.get(replica) > 0)
            })
    }

    /// Checks that no removed change is stored again, and that a signed-out app has stored nothing.
    pub(super) fn check_removals(&mut self, index: usize) {
        let disk = &self.devices[index].host.disk;
        let returned = self.monitor.removed.iter().find(|it| {
            it.device == index
                && disk.version(it.user, &it.name).contains(it.dot)
                && !self.published(&it.name).contains(it.dot)
        });
        let mut name = returned.map(|it| it.name.clone());
        let mut tabs = self.monitor.tabs(index);
        if tabs.all(|tab| self.devices[tab].is_signed_out()) {
            let contents = disk.contents();
            let entries = contents.listings().iter().flat_map(|it| &it.2);
            let listed = entries.map(|it| it.name().clone());
            let stored = User::ALL.into_iter().flat_map(|user| disk.names(user));
            name = name.or(stored.chain(listed).next());
        }
        if let Some(name) = name {
            self.report_on(Kind::RemovedCopyReturns, index, &name);
        }
    }
}
