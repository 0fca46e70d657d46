//! Checks the promises for attachments.

use driftwood_client_core::attachments::{FileId, FileState, Reference};
use driftwood_crdt::{Dot, ReplicaId};
use driftwood_relay::simulation::sha256;
use driftwood_sync::{DocumentName, Level, Right};

use crate::content::{self, Edit, referred};
use crate::device::LocalFile;
use crate::violation::{Claim, Kind, Lack};
use crate::world::World;

/// The time for a download from a connected relay.
const DOWNLOAD_MS: u64 = 5_000;

/// The time for a device to reconnect. It covers the longest backoff.
const RECONNECT_MAX_MS: u64 = 60_000;

impl World {
    /// Returns whether a device need not notice that its relay has freed a file. It must if its own reference arrives afterwards.
    fn is_freed(&self, index: usize, id: &FileId) -> bool {
        let host = &self.devices[index].host;
        let key = (index, host.user, id.clone());
        let is_referred = || {
            let copy = host.disk.copy(host.user, &id.document);
            let letters = copy.map(|it| referred(&it.load(ReplicaId::new(0))));
            let mut letters = letters.into_iter().flatten();
            let held = self.server_of(index).holds.of(&id.document);
            let reference = self.monitor.references.get(&key);
            reference.is_some_and(|it| held.contains(*it))
                && letters.any(|it| sha256(&content::file(it)) == *id.sha256)
        };
        let is_late = self.monitor.freed.get(&key);
        is_late.is_some_and(|&is_late| !is_late || !is_referred())
    }

    /// Explains why a device's relay lacks a file.
    fn lack_of_file(&self, index: usize, id: &FileId, file: &LocalFile) -> Lack {
        if file.state != FileState::Unsent && self.server_of(index).files.has_held.contains(id) {
            Lack::Forgotten
        } else {
            Lack::NeverReceived
        }
    }

    /// Returns the false claims about the files of a document. `has_heard` is whether the client must know what the relay has lost.
    pub(super) fn false_file_claims(
        &self,
        index: usize,
        name: &DocumentName,
        has_heard: bool,
    ) -> Vec<Kind> {
        let (device, mut found) = (&self.devices[index], Vec::new());
        let (host, process) = (&device.host, device.process.as_ref().expect("it runs"));
        let (shell, files, relay) = (&process.shell, &process.files, &self.server_of(index).files);
        let is_saved = |level| {
            let covers = |version: &_| shell.saved(host, name, level).includes(version);
            files.is_saved(name, level)
                && shell.document(name).is_some_and(|it| covers(it.version()))
        };
        let held = if has_heard {
            &relay.holds
        } else {
            &relay.has_held
        };
        for (id, file) in host
            .files(name)
            .filter(|(_, it)| it.reference != Reference::Removed)
        {
            let holders = self.servers.iter();
            if holders.filter(|it| it.files.has_held.contains(id)).count() < 2
                && !file.is_downloaded
                && is_saved(Level::Replicated)
                && !shell.saved(host, name, Level::Replicated).is_empty()
            {
                let claim = Claim::Saved(Level::Replicated);
                found.push(Kind::FalseFileClaim(claim, Lack::NeverReceived));
            }
            if held.contains(id) || self.is_freed(index, id) {
                continue;
            }
            let is_listed = host
                .files(name)
                .any(|(_, it)| it.state == FileState::Unsent)
                || shell.unsent(host).contains(name)
                // A disk that fails cannot record the loss, and the app is told of that failure.
                || files.has_unwritten_records()
                || self.now < self.monitor.watches[index].compares_at && relay.has_held.contains(id);
            let is_synced = shell.is_synced(host) == Some(true) && files.is_synced(host);
            let claims = [
                (Claim::NotUnsent, !is_listed),
                (Claim::Synced, is_synced),
                (Claim::Saved(Level::Relay), is_saved(Level::Relay)),
            ];
            let (made, lack) = (
                claims.iter().filter(|it| it.1),
                self.lack_of_file(index, id, file),
            );
            found.extend(made.map(|(claim, _)| Kind::FalseFileClaim(*claim, lack)));
        }
        found
    }

    /// Checks that the file of a new reference is queued or stored, and that an unsent file without one is known to be removed.
    pub(crate) fn check_reference(&mut self, index: usize, name: &DocumentName, edit: Edit) {
        let (host, Edit::Refer(letter) | Edit::Detach(letter)) = (&self.devices[index].host, edit)
        else {
            return;
        };
        let id = FileId {
            document: name.clone(),
            sha256: sha256(&content::file(letter)).into(),
        };
        let key = (index, host.user, id.clone());
        let doc = self.devices[index].shell().and_then(|it| it.document(name));
        match doc.filter(|_| matches!(edit, Edit::Refer(_))) {
            Some(doc) => {
                let last = Dot::new(doc.replica(), doc.version().get(doc.replica()));
                self.monitor.references.insert(key, last)
            }
            None => self.monitor.references.remove(&key),
        };
        if host.disk.fault(self.now).is_some() {
            return;
        }
        let file = host.disk.files.get(&(host.user, id.clone()));
        let is_removed = file.map(|it| (it.reference == Reference::Removed, it.state));
        let is_wrong = match edit {
            Edit::Refer(_) => matches!(is_removed, None | Some((true, _))),
            _ => is_removed == Some((false, FileState::Unsent)),
        };
        if let Edit::Refer(_) = edit {
            // The device that adds a reference must upload a freed file again.
            self.monitor.freed.remove(&(index, host.user, id));
        }
        if is_wrong {
            self.report_on(Kind::ReferenceIgnored, index, name);
        }
    }

    /// Checks a file for which the app's `saved()` has just succeeded.
    pub(super) fn check_saved_file(&mut self, index: usize, id: &FileId) {
        if !self.server_of(index).files.has_held.contains(id) {
            let kind = Kind::FalseFileClaim(Claim::Saved(Level::Relay), Lack::NeverReceived);
            self.report_on(kind, index, &id.document);
        }
    }

    /// Returns the violations that the files of a document would cause if nothing more happened.
    pub(super) fn remaining_files(&self, index: usize, name: &DocumentName) -> Vec<Kind> {
        let (device, holds) = (&self.devices[index], &self.server_of(index).files.holds);
        let (host, process) = (&device.host, device.process.as_ref().expect("it runs"));
        let (files, mut found) = (&process.files, Vec::new());
        for (id, file) in host.files(name) {
            let refusal = files.refusal(host, id, file);
            let is_forbidden =
                refusal.as_deref() == Some("FORBIDDEN") && host.right() != Some(Right::Write);
            if file.reference == Reference::Removed {
                found.extend((file.state == FileState::Unsent).then_some(Kind::FileNeverSaved));
            } else if !holds.contains(id) && !self.is_freed(index, id) {
                let lack = self.lack_of_file(index, id, file);
                found.push(Kind::FileNotUploaded(lack, refusal));
            } else if file.state == FileState::Unsent && !is_forbidden {
                found.push(Kind::FileNeverSaved);
            }
        }
        let is_sent = host
            .files(name)
            .all(|(_, it)| it.state != FileState::Unsent);
        let is_open = process.shell.document(name).is_some();
        if is_sent && (files.is_awaited(name) || is_open && !files.is_saved(name, Level::Relay)) {
            found.push(Kind::FileNeverSaved);
        }
        let mut awaited = files.downloads.values().filter(|id| id.document == *name);
        if host.right().is_some() && awaited.any(|id| holds.contains(id)) {
            found.push(Kind::FileNotDownloaded);
        }
        found
    }

    /// Lets each device download the files that its documents refer to, and checks that it gets them.
    pub(super) fn check_downloads(&mut self) {
        let mut expected = Vec::new();
        for (index, device) in self.devices.iter_mut().enumerate() {
            let (host, process) = (&device.host, device.process.as_mut().expect("it runs"));
            for name in &host.notebook().notes {
                let Some(copy) = host.disk.copy(host.user, name) else {
                    continue;
                };
                let doc = copy.load(ReplicaId::new(0));
                process.files.download(name, &doc);
                expected.extend(
                    referred(&doc)
                        .into_iter()
                        .map(|it| (index, name.clone(), content::file(it))),
                );
            }
        }
        if expected.is_empty() {
            return;
        }
        self.wait_for_downloads();
        for (index, name, content) in expected {
            let (host, relay) = (&self.devices[index].host, &self.server_of(index).files);
            let id = FileId {
                document: name.clone(),
                sha256: sha256(&content).into(),
            };
            let file = host.disk.files.get(&(host.user, id.clone()));
            if file.is_some_and(|it| it.content.as_ref() == Some(&content)) {
                self.monitor.tally.downloads +=
                    usize::from(file.is_some_and(|it| it.is_downloaded));
            } else if relay.holds.contains(&id) {
                self.report_on(Kind::FileNotDownloaded, index, &name);
            } else if !self.is_loss_explained(&id) {
                self.report_on(Kind::ReferenceWithoutFile, index, &name);
            }
        }
    }

    /// Waits for the downloads. A device that had nothing to sync may still be in its backoff, and gets the time to reconnect.
    fn wait_for_downloads(&mut self) {
        let deadline = self.now + RECONNECT_MAX_MS;
        loop {
            let mut processes = self.devices.iter().filter_map(|it| it.process.as_ref());
            let were_connected =
                processes.all(|it| it.files.downloads.is_empty() || it.shell.can_transfer());
            self.wait(DOWNLOAD_MS);
            if were_connected || self.now >= deadline {
                return;
            }
        }
    }

    /// Returns whether a relay has lost or freed a file, an app got an error about it, or a user had removed its reference.
    fn is_loss_explained(&self, id: &FileId) -> bool {
        let mut copies = self.devices.iter().flat_map(|it| &it.host.disk.files);
        self.servers.iter().any(|it| it.files.has_held.contains(id))
            || self.monitor.reported_files.contains(id)
            || copies.any(|((_, other), file)| other == id && file.reference == Reference::Removed)
    }
}
