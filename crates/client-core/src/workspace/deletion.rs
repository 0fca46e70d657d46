//! When a document of a workspace can be deleted or restored.

use driftwood_crdt::{Delta, Doc, EditError, MergeError, VersionVector};
use driftwood_sync::deletion::{self, Content};
use driftwood_sync::{DocumentName, ErrorCode, ProtocolError, Reporter};

use crate::problem::is_over_capacity;
use crate::progress::Fault;
use crate::session::Session;

/// A change to whether a document is listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Removes the document from the list.
    Delete,
    /// Lists a deleted document again.
    Restore,
}

impl Action {
    /// Returns the delta that applies the action to a document at this version, unless there is nothing to do.
    pub fn marker(self, version: &VersionVector) -> Option<Delta> {
        match self {
            Self::Delete => deletion::delete(version),
            Self::Restore => deletion::restore(version),
        }
    }

    /// As [`Self::marker`], but a deletion may discard the content. That is an edit under the replica ID of `doc`, which must have
    /// no uncommitted edits.
    ///
    /// # Errors
    /// If the document cannot take the change.
    pub fn delta<E: From<EditError> + From<MergeError>>(
        self,
        doc: &Doc,
        content: Content,
        now_ms: u64,
    ) -> Result<Option<Delta>, E> {
        let before = doc.version();
        if self == Self::Restore {
            return Ok(deletion::restore(before));
        }
        if content == Content::Kept || doc.root().is_empty() {
            return Ok(deletion::delete_with(before, content, true));
        }
        let mut cleared = doc.clone();
        deletion::clear_and_commit(&mut cleared, now_ms)?;
        if let Some(markers) = deletion::delete_with(cleared.version(), content, true) {
            cleared.merge(&markers)?;
        }
        Ok(Some(cleared.delta_since(before)))
    }
}

/// Returns the delta that discards a document together with the changes up to `unread`, which it treats as having no content. It must
/// stay one delta: a copy with only its first half would look like a synced, empty document.
pub(crate) fn discard_unread<E: From<EditError> + From<MergeError>>(
    doc: &Doc,
    unread: &VersionVector,
    (now_ms, random): (u64, u64),
) -> Result<Option<Delta>, E> {
    let mut copy = doc.clone();
    copy.merge(&Delta::without_content(
        VersionVector::new(),
        unread.clone(),
    ))?;
    if let Some(delta) = Action::Delete.delta::<E>(&copy, Content::Discarded, now_ms)? {
        copy.merge(&delta)?;
    }
    // Another device's deletion can have the same dots, and would hide this one.
    if let Some(marker) = deletion::reseal_unread(copy.version(), random) {
        copy.merge(&marker)?;
    }
    // No removal record lists the content that the first merge has dropped.
    Ok(Some(copy.whole()))
}

/// Whether an [`Action`] can be applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// It can be applied now.
    Ready,
    /// The document is still downloading.
    Waiting,
    /// The document must be downloaded first, and no relay is reachable.
    Offline,
    /// The document must be downloaded first, and that has failed.
    Failed(ProtocolError),
}

/// An [`Action`] that may have to wait for the relay's version, because any edit that it has not seen undoes a deletion.
#[derive(Clone, Debug)]
pub struct Deletion {
    document: DocumentName,
    /// Whether the local copy gave the action nothing to work on when it was requested.
    lacks_state: bool,
    /// Whether the action is a restoration, which needs a copy that is deleted.
    restores: bool,
    /// Whether the action waits for a reachable relay in every shell.
    prefers_sync: bool,
}

impl Deletion {
    /// Starts an action on an open document at this version.
    pub fn new(document: DocumentName, action: Action, version: &VersionVector) -> Self {
        let lacks_state = match action {
            Action::Delete => version.is_empty(),
            Action::Restore => !deletion::is_deleted(version),
        };
        Self {
            document,
            lacks_state,
            restores: action == Action::Restore,
            prefers_sync: false,
        }
    }

    /// Starts an action that waits for the relay's version if a relay is reachable, such as the recovery of an expired document.
    pub fn after_sync(document: DocumentName) -> Self {
        Self {
            document,
            lacks_state: false,
            restores: false,
            prefers_sync: true,
        }
    }

    /// Starts an action that cannot do without the relay's version.
    pub(crate) fn after_download(document: DocumentName) -> Self {
        Self {
            lacks_state: true,
            ..Self::after_sync(document)
        }
    }

    /// Makes the action wait for a reachable relay, if `prefers_sync` holds.
    pub(crate) fn preferring_sync(self, prefers_sync: bool) -> Self {
        Self {
            prefers_sync,
            ..self
        }
    }

    pub(crate) fn document(&self) -> &DocumentName {
        &self.document
    }

    /// `is_purged` is whether a workspace lists the document as purged. Only a relay can tell that the purge was lifted.
    pub(crate) fn readiness(
        &self,
        session: &Session,
        may_connect: bool,
        is_purged: bool,
    ) -> Readiness {
        let prefers_sync = self.prefers_sync || session.settings.deletes_after_sync;
        let must_sync = self.lacks_state || is_purged || prefers_sync && may_connect;
        if !must_sync || !session.settings.has_relay {
            return Readiness::Ready;
        }
        let progress = session.progress(&self.document);
        if session.node.is_synced(&self.document) {
            // The first relay to answer may lag behind another.
            let is_wanting = progress.is_some_and(|it| {
                it.queued.is_empty() || self.restores && !deletion::is_deleted(&it.queued)
            });
            if is_wanting && session.node.awaits_download(&self.document) {
                return Readiness::Waiting;
            }
            return Readiness::Ready;
        }
        match progress.and_then(|it| it.fault) {
            _ if !may_connect && is_purged => Readiness::Failed(ProtocolError {
                code: ErrorCode::Purged,
                value: 0,
                reporter: Reporter::Here,
            }),
            _ if !may_connect => Readiness::Offline,
            Some(Fault::Protocol(error)) if !is_over_capacity(error.code) => {
                Readiness::Failed(error)
            }
            _ => Readiness::Waiting,
        }
    }
}
