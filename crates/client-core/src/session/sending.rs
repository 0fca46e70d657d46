//! Decides when a change may leave this device.
//!
//! A change is sent only once it is durable here. Otherwise a crash would lose it, and the next holder of the replica ID
//! would reuse a dot that peers already know. The exception is a change under an ID that no later session can use.

use std::mem::take;
use std::sync::Arc;

use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, Input, LinkId, LinkKind, Time};

use super::{Call, Session, deferral};

/// The changes that a peer lacks. They are encoded once and then wait, because a busy document may never be durable as a whole.
#[derive(Debug)]
pub(super) struct Export {
    pub(super) link: LinkId,
    /// The version that must be durable before `deltas` are sent.
    pub(super) version: VersionVector,
    pub(super) deltas: Vec<Arc<[u8]>>,
}

impl Session {
    pub(crate) fn sends_unstored(&self, name: &DocumentName) -> bool {
        self.bypasses_storage || self.progress(name).is_some_and(|it| it.is_volatile)
    }

    pub(crate) fn set_bypasses_storage(&mut self, bypasses: bool) {
        if std::mem::replace(&mut self.bypasses_storage, bypasses) || !bypasses {
            return;
        }
        for name in self.names() {
            if let Some(version) = self.progress(&name).map(|it| it.queued.clone()) {
                self.allow_sending(&name, &version);
                self.send_exports(&name);
            }
        }
    }

    pub(crate) fn stored(&mut self, name: &DocumentName, version: &VersionVector) {
        if let Some(progress) = self.update(name) {
            progress.queued.merge(version);
            progress.local.merge(version);
            self.allow_sending(name, version);
            self.send_exports(name);
        }
    }

    /// Records changes of a document in memory that were never encoded as deltas. Its queued reports share one call of the node.
    pub(crate) fn applied(&mut self, name: &DocumentName, version: &VersionVector) {
        if let Some(progress) = self.update(name) {
            progress.queued.merge(version);
            self.reconsider_upload(name);
            self.mark_unsent(name, version);
            for call in self.calls.iter_mut().rev() {
                let Call::Input(Input::Flushed {
                    document,
                    version: queued,
                }) = call
                else {
                    break;
                };
                if document == name {
                    return queued.merge(version);
                }
            }
            self.input(Input::Flushed {
                document: name.clone(),
                version: version.clone(),
            });
        }
    }

    /// Lets the node send the changes up to `version`, except the deferred ones.
    pub(super) fn allow_sending(&mut self, name: &DocumentName, version: &VersionVector) {
        if let Some(document) = self.documents.get(name) {
            let version = document.deferred.filter(version);
            self.input(Input::Flushed {
                document: name.clone(),
                version,
            });
        }
    }

    pub(crate) fn exported(
        &mut self,
        name: &DocumentName,
        link: LinkId,
        version: VersionVector,
        deltas: Vec<Arc<[u8]>>,
    ) {
        self.on_exported(name, link, &deltas);
        if self.link_kind(link) == Some(LinkKind::Up) {
            self.report_references(name, &deltas);
        }
        if let Some(document) = self.documents.get_mut(name) {
            document.exports.push(Export {
                link,
                version,
                deltas,
            });
            self.send_exports(name);
        }
    }

    fn send_exports(&mut self, name: &DocumentName) {
        let sends_unstored = self.sends_unstored(name);
        let Some(document) = self.documents.get_mut(name) else {
            return;
        };
        for export in take(&mut document.exports) {
            if sends_unstored || document.progress.local.includes(&export.version) {
                self.calls.push_back(Call::Input(Input::Loaded {
                    link: export.link,
                    document: name.clone(),
                    deltas: export.deltas,
                }));
            } else {
                document.exports.push(export);
            }
        }
    }

    pub(super) fn defer(&mut self, name: &DocumentName, from: &VersionVector, to: &VersionVector) {
        if let Some(document) = self
            .documents
            .get_mut(name)
            .filter(|_| self.settings.has_relay)
        {
            document.deferred.add(from, to);
            self.deferral_due.get_or_insert(self.now + deferral::PERIOD);
        }
    }

    /// Ends the delay for all changes of a document.
    pub(crate) fn release_deferred(&mut self, name: &DocumentName) {
        while self.end_deferral_period(name) {}
    }

    pub(super) fn advance_deferral(&mut self, now: Time) {
        if self.deferral_due.take_if(|due| now >= *due).is_none() {
            return;
        }
        for name in self.names() {
            if self.end_deferral_period(&name) {
                self.deferral_due = Some(now + deferral::PERIOD);
            }
        }
    }

    /// Returns whether the document still has deferred changes.
    fn end_deferral_period(&mut self, name: &DocumentName) -> bool {
        let sends_unstored = self.sends_unstored(name);
        let Some(document) = self
            .documents
            .get_mut(name)
            .filter(|it| !it.deferred.is_empty())
        else {
            return false;
        };
        let progress = &document.progress;
        let sendable = if sends_unstored {
            &progress.queued
        } else {
            &progress.local
        };
        let version = document.deferred.end_period(sendable);
        let has_more = !document.deferred.is_empty();
        if !version.is_empty() {
            self.input(Input::Flushed {
                document: name.clone(),
                version,
            });
        }
        has_more
    }
}
