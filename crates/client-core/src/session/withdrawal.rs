//! Withdraws the acknowledgements of an open document when a relay may have lost the changes.

use std::mem::take;

use driftwood_crdt::{Dot, VersionVector};
use driftwood_sync::{DocumentName, LinkId, LinkKind};

use super::{Call, Session};
use crate::command::{Command, Notice};
use crate::progress::LocalCopy;

impl Session {
    pub(crate) fn uplinks(&self) -> impl Iterator<Item = LinkId> + '_ {
        let uplinks = self.links.iter().filter(|(_, kind)| *kind == LinkKind::Up);
        uplinks.map(|(link, _)| *link)
    }

    /// Returns whether the version in a relay's `Open` message lacks acknowledged changes. Acknowledgements that arrived after
    /// this client's `Open` message do not count, because a sibling tab can deliver them ahead of the relay's reply.
    pub(crate) fn lacks_acknowledged(&self, name: &DocumentName, theirs: &VersionVector) -> bool {
        let document = self.documents.get(name);
        document.is_some_and(|it| !theirs.includes(&it.expected))
    }

    /// Makes the changes that counted as received unsent, if the version in a relay's `Open` message lacks some.
    pub(crate) fn check_received(&mut self, name: &DocumentName, theirs: &VersionVector) {
        let received = self
            .documents
            .get_mut(name)
            .map(|it| take(&mut it.received));
        if received.is_some_and(|it| !theirs.includes(&it) && self.mark_unsent(name, &it)) {
            self.report_withdrawal(name);
        }
    }

    /// Returns whether a document has synced in memory, and the relay has acknowledged less than its stored copy records.
    pub(crate) fn contradicts_late_copy(&self, name: &DocumentName, copy: &LocalCopy) -> bool {
        self.progress(name).is_some_and(|it| {
            it.is_volatile && self.node.is_synced(name) && !it.acks.relay.includes(&copy.acks.relay)
        })
    }

    /// Returns whether the current links account for all changes and acknowledgements of an open document's stored copy.
    pub(crate) fn is_confirmed(&self, name: &DocumentName) -> bool {
        let [relay, replicated] = self.node.acks_on_current_links(name);
        self.progress(name).is_some_and(|it| {
            !(it.is_volatile || it.queued.is_empty())
                && it.acks.relay == relay
                && relay.includes(&it.queued)
                && relay.includes(&it.to_upload)
                && replicated.includes(&it.acks.replicated)
        })
    }

    /// Makes all changes count as unsent, except those that a relay has acknowledged on its current link. Returns `false` if the
    /// document is closed, empty, purged or [confirmed](Self::is_confirmed), or its upload was abandoned.
    pub(crate) fn withdraw_acks(&mut self, name: &DocumentName) -> bool {
        let is_confirmed = self.is_confirmed(name);
        let Some(document) = self.documents.get_mut(name) else {
            return false;
        };
        let progress = &mut document.progress;
        if progress.is_purged() || progress.abandoned.is_some() {
            return false;
        }
        if progress.queued.is_empty() {
            // The acknowledgements of a failed download would otherwise cover those changes when they arrive.
            if !take(&mut progress.acks).relay.is_empty() {
                document.expected = VersionVector::new();
                self.call(Call::WithdrawAcks(name.clone()));
            }
            return false;
        }
        // A confirmed document must not become unsent, even until the node repeats its acknowledgements. The report still replaces
        // the stored ones, to which another client may have added.
        if !is_confirmed {
            progress.acks.withdraw();
        }
        document.expected = VersionVector::new();
        progress.to_upload.merge(&progress.queued);
        self.call(Call::WithdrawAcks(name.clone()));
        self.report_withdrawal(name);
        !is_confirmed
    }

    /// Returns whether a relay has acknowledged a change of an open document, even if it may have lost it since.
    pub(crate) fn was_acknowledged(&self, name: &DocumentName, dot: Dot) -> bool {
        (self.progress(name))
            .is_some_and(|it| it.acks.withdrawn.contains(dot) || it.acks.relay.contains(dot))
    }

    /// Undoes [`Self::withdraw_acks`] for a purged document. The relay has dropped those changes on purpose, so they are not unsent.
    pub(crate) fn reinstate_acks(&mut self, name: &DocumentName) {
        let acks = self.documents.get_mut(name).map(|it| &mut it.progress.acks);
        if let Some(acks) = acks.filter(|it| !it.withdrawn.is_empty()) {
            acks.relay.merge(&take(&mut acks.withdrawn));
            self.report_withdrawal(name);
        }
    }

    /// Adds the stored acknowledgements to a purged document. A sibling tab may have uploaded the changes, and the relay can no
    /// longer confirm that.
    pub(crate) fn adopt_acks_if_purged(&mut self, name: &DocumentName, stored: &VersionVector) {
        let progress = self.documents.get_mut(name).map(|it| &mut it.progress);
        let progress = progress.filter(|it| it.is_purged() && !it.acks.relay.includes(stored));
        if let Some(progress) = progress {
            progress.acks.relay.merge(stored);
            self.report_withdrawal(name);
        }
    }

    pub(super) fn report_withdrawal(&mut self, name: &DocumentName) {
        self.changed.insert(name.clone());
        let notice = Notice::AcksWithdrawn(name.clone());
        self.commands.push_back(Command::Notify(notice));
    }
}
