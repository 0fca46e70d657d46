//! Checks that a purged document stays out of the listings and off the relays, and does not stay unsent.
//!
//! A relay forgets a purge when it is restored or wiped. The promises then hold only if every copy's device has stored the purge.

use std::collections::{BTreeMap, BTreeSet};

use driftwood_crdt::{Dot, VersionVector};
use driftwood_sync::{DocumentName, DocumentState, ErrorCode};

use super::Monitor;
use crate::device::Shell;
use crate::story::{Profile, User};
use crate::violation::Kind;
use crate::world::World;

pub(super) struct Purge {
    /// The insertions from before the purge.
    insertions: Vec<Dot>,
    /// The version that each device and user had stored as acknowledged then.
    acknowledged: BTreeMap<(usize, User), VersionVector>,
    /// The devices whose running workspace has shown the purge.
    shown: BTreeSet<(usize, User)>,
    /// The devices whose copy was removed, until their workspace has read the storage again.
    outdated: BTreeSet<(usize, User)>,
    /// Whether a relay has lost the purge record.
    is_lost: bool,
    /// Whether every device with a copy knew of the purge at that time, and nobody has reused the name since.
    is_upheld: bool,
}

impl Purge {
    fn is_binding(&self) -> bool {
        !self.is_lost || self.is_upheld
    }
}

impl Monitor {
    /// Records that a device no longer knows of a document's purge and acknowledgements, because it has removed its copy.
    pub(super) fn forget_purge(&mut self, device: usize, user: User, name: &DocumentName) {
        let tabs = self.tabs(device);
        if let Some(purge) = self.purges.get_mut(name) {
            purge.shown.clear();
            for tab in tabs {
                purge.acknowledged.insert((tab, user), VersionVector::new());
                purge.outdated.insert((tab, user));
            }
        }
    }

    /// Records an edit by a client that cannot know of a purge. It reuses the name, and a relay that has lost its record accepts that.
    pub(super) fn on_name_reused(&mut self, name: &DocumentName) {
        if let Some(purge) = self.purges.get_mut(name) {
            purge.is_upheld = false;
            // The new document is listed until a relay refuses it.
            purge.shown.clear();
        }
    }

    pub(super) fn is_purged(&self, name: &DocumentName) -> bool {
        self.purges.contains_key(name)
    }
}

impl World {
    /// Records that a relay has just purged a document.
    pub(crate) fn on_purged(&mut self, name: &DocumentName) {
        let mut acknowledged = BTreeMap::new();
        for (index, device) in self.devices.iter().enumerate() {
            for user in User::ALL {
                let acks = device
                    .host
                    .disk
                    .copy(user, name)
                    .map(|it| it.acks.relay.clone());
                acknowledged.insert((index, user), acks.unwrap_or_default());
            }
        }
        for server in &mut self.servers {
            server.purgeable.insert(name.clone());
        }
        let purge = Purge {
            insertions: self.monitor.ledger.all_insertions(name),
            acknowledged,
            shown: BTreeSet::new(),
            outdated: BTreeSet::new(),
            is_lost: false,
            is_upheld: false,
        };
        self.monitor.purges.insert(name.clone(), purge);
    }

    /// Returns whether a device has nothing of a document, or has stored its purge.
    fn is_harmless(&self, index: usize, name: &DocumentName) -> bool {
        let (host, shell) = (&self.devices[index].host, self.devices[index].shell());
        // A running tab hears of a purge from the relay, and not from the listing that its sibling has stored.
        let has_heard = shell.filter(|_| host.has_sibling).is_none_or(|it| {
            let core = it.core();
            let entry = core.node().workspace_entry(host.notebook().prefix, name);
            entry.is_some_and(|it| it.state() == DocumentState::Purged)
        });
        let is_known =
            |user| host.setup.has_workspace && has_heard && host.disk.lists_as_purged(user, name);
        let is_open = shell
            .is_some_and(|it| it.core().progress(name).is_some() || it.unsent(host).contains(name));
        let mut users = User::ALL.into_iter();
        host.disk.last_fault().is_none()
            && (is_known(host.user) || !is_open)
            && users.all(|user| is_known(user) || host.disk.queued_version(user, name).is_empty())
    }

    /// Records that a relay is about to lose its purge records. With `is_emptied`, it loses all documents too.
    pub(crate) fn before_loss(&mut self, is_emptied: bool) {
        self.monitor.has_loss = true;
        for (name, mut purge) in std::mem::take(&mut self.monitor.purges) {
            purge.is_upheld = purge.is_binding()
                && is_emptied
                && self.servers.len() == 1
                && (0..self.devices.len()).all(|index| self.is_harmless(index, &name));
            purge.is_lost = true;
            self.monitor.tally.upheld_purges += usize::from(purge.is_upheld);
            self.monitor.purges.insert(name, purge);
        }
    }

    /// Checks that no document has returned to a device's listing or to its relay.
    pub(super) fn check_purges(&mut self, index: usize) {
        for name in self.monitor.purges.keys().cloned().collect::<Vec<_>>() {
            let (device, held) = (&self.devices[index], self.server_of(index).holds.of(&name));
            let (host, is_listed) = (&device.host, self.is_listed(index, &name));
            let core = device.shell().expect("the client runs").core();
            let entry = core.node().workspace_entry(host.notebook().prefix, &name);
            let is_shown = entry.is_some_and(|it| it.state() == DocumentState::Purged);
            let key = (index, host.user);
            let is_stored = host.disk.lists_as_purged(host.user, &name);
            // A process that starts on an unreadable disk knows nothing of the document.
            let is_unknown = entry.is_none_or(|it| !it.is_stored())
                && host.disk.is_broken(self.now)
                || device.shell().is_some_and(Shell::lacks_listing);
            let has_reread = entry.is_none_or(|it| {
                !it.is_stored() || it.digest() == host.disk.version(host.user, &name).digest()
            });
            drop(core);
            let purge = self.monitor.purges.get_mut(&name).expect("it is listed");
            // Until now, the workspace has shown the purge of the removed copy.
            if has_reread && purge.outdated.remove(&key) {
                purge.shown.remove(&key);
            }
            // A client withdraws the acknowledgements that it has no right to check, unless it has stored the purge.
            if !is_stored && host.right_to(&name).is_none() {
                purge.acknowledged.insert(key, VersionVector::new());
            }
            if is_shown && is_stored {
                purge.shown.insert(key);
            } else if is_unknown {
                purge.shown.remove(&key);
            }
            let is_back = is_listed && is_stored && purge.shown.contains(&key);
            let is_refilled = purge.is_lost && purge.insertions.iter().any(|it| held.contains(*it));
            if purge.is_binding() && (is_back || is_refilled) {
                self.report_on(Kind::PurgedDocumentReturns, index, &name);
            }
        }
    }

    /// Returns whether a purged document may keep a device from being synced, because the relay may never have had its changes.
    pub(super) fn may_stay_unsent(&self, index: usize, name: &DocumentName) -> bool {
        let host = &self.devices[index].host;
        self.monitor.purges.get(name).is_some_and(|purge| {
            let stored = host.disk.version(host.user, name);
            !purge.is_binding() || !purge.acknowledged[&(index, host.user)].includes(&stored)
        })
    }

    /// Returns the violation that a purged document would cause if nothing more happened.
    pub(super) fn remaining_of_purged(&self, index: usize, name: &DocumentName) -> Option<Kind> {
        let (host, shell) = (&self.devices[index].host, self.devices[index].shell()?);
        let purge = &self.monitor.purges[name];
        // Without access, a client cannot learn of the purge.
        if !purge.is_binding() || host.right_to(name).is_none() {
            return None;
        }
        // The first release writes no outbox entry, so no upload is tried that could fail. The listing shows the purge instead.
        let is_untried = host.disk.lists_as_purged(host.user, name)
            && host.disk.has_unsent_of_first_release(host.user, name);
        // The Rust client withdraws the acknowledgements, so that `driftwood forget` warns before it removes the only copy.
        let is_explained = (host.setup.profile == Profile::Native
            || self.may_stay_unsent(index, name))
            && (purge.is_lost
                || is_untried
                || shell.refusal(host, name) == Some(ErrorCode::Purged));
        if self.is_listed(index, name) {
            return Some(Kind::PurgedDocumentReturns);
        }
        (shell.unsent(host).contains(name) && !is_explained).then_some(Kind::PurgedButUnsent)
    }
}
