//! Ends the upload of a discarded document that a quota refuses, or that its user may not write.
//!
//! A deletion is itself an upload, and a full quota refuses any new document. If the relay has nothing of the document and its
//! content is gone, that upload serves no purpose. The local copy stays, so the deletion is still sent if the relay later
//! gets the content from elsewhere.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, LinkId, LinkKind, ProtocolError, deletion};

use super::Session;
use crate::command::{Command, Notice};
use crate::problem::is_over_capacity;
use crate::progress::Upload;

/// The delay before an abandoned upload is retried. It would take the room that the user makes for other documents.
const NEVER: Duration = Duration::from_hours(365 * 24);

impl Session {
    /// Records that a peer at the version `since` is about to get a document's changes.
    pub(super) fn on_export(&mut self, name: &DocumentName, link: LinkId, since: &VersionVector) {
        let is_relay = self.link_kind(link) == Some(LinkKind::Up);
        let is_first = since.is_empty() && !self.node.replaces_log(link, name);
        match self.update(name).filter(|_| is_relay) {
            Some(progress) if is_first => progress.upload = Upload::Unknown,
            Some(progress) => {
                progress.upload = Upload::Needed;
                if progress.abandoned.take().is_some() {
                    // This has the shell store the outbox entry again.
                    self.report_withdrawal(name);
                }
            }
            None => {}
        }
    }

    /// Examines the deltas that were encoded for a peer.
    pub(super) fn on_exported(&mut self, name: &DocumentName, link: LinkId, deltas: &[Arc<[u8]>]) {
        let is_relay = self.link_kind(link) == Some(LinkKind::Up);
        let Some(document) = self.documents.get_mut(name).filter(|_| is_relay) else {
            return;
        };
        let progress = &mut document.progress;
        if progress.upload == Upload::Unknown && deletion::is_deleted(&progress.queued) {
            let is_empty =
                |bytes: &Arc<[u8]>| Delta::decode(bytes).is_ok_and(|it| !it.adds_content());
            progress.upload = match deltas {
                [] => Upload::Unknown,
                _ if deltas.iter().all(is_empty) => Upload::Pointless,
                _ => Upload::Needed,
            };
        }
    }

    /// Resumes an abandoned upload, because another device has given the relay changes that the deletion must cover.
    pub(super) fn resume_abandoned(&mut self, name: &DocumentName) {
        if self.progress(name).is_some_and(|it| it.abandoned.is_some()) {
            self.reconsider_upload(name);
            // This has the shell store the outbox entry again.
            self.report_withdrawal(name);
        }
    }

    /// Handles a change for which the node sees no delta, such as one that a sibling tab has stored. The node would never retry an
    /// abandoned upload for it.
    pub(super) fn reconsider_upload(&mut self, name: &DocumentName) {
        let Some(progress) = self.update(name) else {
            return;
        };
        let was_abandoned = progress.abandoned.is_some();
        progress.reconsider_upload();
        if was_abandoned {
            self.node.retry_upload_at(name, self.now);
        }
    }

    /// Returns whether a refusal is no fault of the document, and abandons the upload if it is pointless.
    pub(crate) fn excuses_refusal(&mut self, name: &DocumentName, error: ProtocolError) -> bool {
        let is_full = is_over_capacity(error.code);
        if !is_full && error.code != ErrorCode::Forbidden {
            return false;
        }
        let Some(progress) = self.update(name) else {
            return false;
        };
        match progress.upload {
            Upload::Needed => false,
            // The refusal concerns the document as it was before the deletion. The node's retry decides.
            Upload::Unknown => is_full && deletion::is_deleted(&progress.queued),
            // Until the discarding is stored, the stored copy still has content that no relay has.
            Upload::Pointless
                if !progress.is_volatile && !progress.local.includes(&progress.queued) =>
            {
                false
            }
            Upload::Pointless => {
                (progress.abandoned, progress.fault) = (Some(error), None);
                self.node.retry_upload_at(name, self.now + NEVER);
                self.commands
                    .push_back(Command::Notify(Notice::UploadAbandoned(name.clone())));
                true
            }
        }
    }
}
