//! Checks that relays get nothing readable of an encrypted document, and that a reseal retires the old keys.

use driftwood_crdt::codec::sealed;
use driftwood_sync::{deletion, Message};

use crate::server::history::Backup;
use crate::story::{DeviceEvent, Op, Use};
use crate::vault;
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
            if let Err(reason) =
                vault::read(&document.name, 0..=vault::ROTATIONS_MAX, &document.log)
            {
                self.report(self.violation(
                    Kind::UnreadableLog(reason),
                    None,
                    Some(&document.name),
                ));
            }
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
        for index in 0..self.devices.len() {
            let event = if index == 0 {
                DeviceEvent::RotateKey
            } else {
                DeviceEvent::LearnKeys
            };
            self.apply(Op::Device(index, event), ' ');
        }
        // Dead connections time out, and abandoned uploads may be resumed.
        self.apply(Op::Note(0, 0, Use::Open), ' ');
        self.wait(6 * RESEAL_MS);
        let before = self.server_of(0).holds.of(&name);
        self.apply(Op::Note(0, 0, Use::Reseal), ' ');
        self.wait(RESEAL_MS);
        let newest = self.devices[0].host.newest_key;
        for index in (0..self.servers.len()).filter(|_| !before.is_empty()) {
            let log = self.servers[index].log(&name).unwrap_or_default();
            let kind = match vault::read(&name, newest..=newest, &log) {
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
