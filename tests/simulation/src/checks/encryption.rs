//! Checks that relays get nothing readable of an encrypted document, and that a reseal retires the old keys.

use driftwood_crdt::codec::sealed;
use driftwood_sync::{DocumentName, Message, Right, deletion};

use crate::device::Shell;
use crate::server::history::Backup;
use crate::story::{DeviceEvent, Op, Use};
use crate::vault::{self, OddKey};
use crate::violation::Kind;
use crate::world::World;

/// The time after which a resealed document needs no other key.
const RESEAL_MS: u64 = 10_000;

impl World {
    /// Checks a message that a relay receives.
    pub(crate) fn check_sealed(&mut self, frame: &[u8]) {
        if !self.monitor.setup.is_encrypted {
            return;
        }
        let kind = match Message::decode(frame) {
            Ok(Message::Delta { delta, .. }) if !sealed::is_sealed(&delta) => Kind::PlainUpload,
            Ok(Message::Part(part)) if part.offset == 0 && !sealed::is_sealed(&part.bytes) => {
                Kind::PlainUpload
            }
            Ok(Message::Next { .. }) => Kind::PlainUpload,
            Ok(Message::NeedSkeleton { .. }) => {
                Kind::UnreadableLog("a client asks for tombstones".into())
            }
            _ => return,
        };
        self.report(self.violation(kind, None, None));
    }

    /// Checks that every log in a backup can be decrypted and merged.
    pub(super) fn check_sealed_backup(&mut self, backup: &Backup) {
        for document in &backup.documents {
            if let Err(reason) = vault::read(&document.name, &vault::all_keys(), &document.log) {
                self.report(self.violation(
                    Kind::UnreadableLog(reason),
                    None,
                    Some(&document.name),
                ));
            }
        }
    }

    /// Gives all devices a new key in place of the odd one.
    fn rotate_everywhere(&mut self) {
        for index in 0..self.devices.len() {
            let event = if index == 0 {
                DeviceEvent::RotateKey
            } else {
                DeviceEvent::LearnKeys
            };
            self.apply(Op::Device(index, event), ' ');
        }
    }

    /// Returns each device and note whose relay has a log that the team's keys cannot read, and that the device may replace.
    fn repairs(&self) -> Vec<(usize, usize, DocumentName)> {
        let mut all = Vec::new();
        for (index, device) in self.devices.iter().enumerate() {
            let (host, server) = (&device.host, self.server_of(index));
            let keys = vault::keys(host.newest_key, OddKey::Absent);
            for (note, name) in host.notebook().notes.iter().enumerate() {
                let is_unreadable = |log: Vec<_>| vault::read(name, &keys, &log).is_err();
                if host.right() == Some(Right::Write)
                    && server.quota.is_none()
                    && !self.monitor.is_purged(name)
                    && host
                        .disk
                        .version(host.user, name)
                        .includes(&server.holds.of(name))
                    && server.log(name).is_some_and(is_unreadable)
                {
                    all.push((index, note, name.clone()));
                }
            }
        }
        all
    }

    /// Loses the odd key, and checks that a device which has a whole document makes it readable again. The key is then found, so
    /// that the other checks also cover the documents that no device has.
    pub(super) fn check_lost_key(&mut self) {
        if !self.monitor.has_odd_key {
            return;
        }
        self.log(format_args!("END: the odd key is lost"));
        self.rotate_everywhere();
        self.wait(6 * RESEAL_MS);
        for _ in 0..3 {
            for (index, note, _) in self.repairs() {
                self.apply(Op::Note(index, note, Use::Reseal), ' ');
                self.monitor.tally.repairs += 1;
                self.wait(2 * RESEAL_MS);
            }
        }
        for (index, _, name) in self.repairs() {
            let kind = Kind::UnreadableLog("a reseal has not replaced it".into());
            self.report_on(kind, index, &name);
        }
        self.log(format_args!("END: the odd key is found"));
        for device in &mut self.devices {
            device.host.odd_key = OddKey::Found;
            device.with(Shell::set_keys);
        }
    }

    /// Rotates the key of a settled system, and reseals a document.
    pub(super) fn check_reseal(&mut self) {
        let name = self.devices[0].host.notebook().notes[0].clone();
        let monitor = &self.monitor;
        if !monitor.setup.is_encrypted || monitor.is_purged(&name) || !monitor.violations.is_empty()
        {
            return;
        }
        self.log(format_args!("END: device 0 reseals under a new key"));
        self.rotate_everywhere();
        // Dead connections time out, and abandoned uploads may be resumed.
        self.apply(Op::Note(0, 0, Use::Open), ' ');
        self.wait(6 * RESEAL_MS);
        let before = self.server_of(0).holds.of(&name);
        self.apply(Op::Note(0, 0, Use::Reseal), ' ');
        self.wait(RESEAL_MS);
        let newest = self.devices[0].host.newest_key;
        for index in (0..self.servers.len()).filter(|_| !before.is_empty()) {
            let log = self.servers[index].log(&name).unwrap_or_default();
            let kind = match vault::read(&name, &[newest], &log) {
                Err(reason) => Some(Kind::UnreadableLog(reason)),
                Ok(doc) if !doc.version().includes(&before) => {
                    Some(Kind::UnreadableLog("changes are missing".into()))
                }
                Ok(doc) if deletion::is_deleted(doc.version()) != deletion::is_deleted(&before) => {
                    Some(Kind::WrongListing)
                }
                Ok(doc) => self.wrong_content(&name, &doc),
            };
            self.monitor.tally.reseals += 1;
            if let Some(kind) = kind {
                self.report(self.violation(kind, None, Some(&name)));
            }
        }
    }
}
