//! The operations with which the expiry task releases and deletes unused files.

use std::collections::BTreeMap;
use std::sync::Arc;

use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, PurgeId};
use tokio::task::spawn_blocking;

use super::{Attachment, AttachmentError, Attachments, Result, Sha256};

/// The expiry task's findings about a file that its document does not refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disuse {
    /// The file awaits the end of its retention period.
    Waiting,
    /// The same, and it counts towards no quota, because its document was discarded.
    Released,
    /// The file was deleted. It is not copied from other relays, which delete it in their own time.
    Freed,
}

impl Attachments {
    /// The documents that have files.
    pub(crate) fn documents(&self) -> Vec<DocumentName> {
        self.catalog().documents()
    }

    /// Lists a document's files, each with whether a client has uploaded it again or referred to it since the last call.
    pub(crate) fn take_files(&self, document: &DocumentName) -> Vec<(Attachment, bool)> {
        let mut files = self.catalog().take_files(document);
        for (file, is_renewed) in &mut files {
            *is_renewed |= self
                .handle
                .due
                .take_mention(document, &file.sha256.to_string());
        }
        files
    }

    /// The hashes of a document's files.
    pub(crate) fn hashes(&self, document: &DocumentName) -> Vec<Sha256> {
        self.catalog().hashes(document)
    }

    /// Replaces what is known about the unused files of a document, and updates its quotas.
    pub(crate) async fn set_unused(self: &Arc<Self>, id: PurgeId, files: BTreeMap<Sha256, Disuse>) {
        let waiting = files.iter().filter(|(_, it)| **it != Disuse::Freed);
        let waiting: Vec<_> = waiting.map(|(hash, _)| hash.to_string()).collect();
        let document = self.catalog().set_unused(id, files);
        if let Some(document) = document {
            self.handle.due.watch(&document, waiting.into_iter());
            self.update_quota(document).await;
        }
    }

    /// Deletes a file, unless it was uploaded again or its document's version no longer has this digest. Returns whether it did.
    pub(crate) async fn free(self: &Arc<Self>, file: &Attachment, digest: u64) -> Result<bool> {
        let _lock = self.locks.lock(PurgeId::of(&file.document)).await;
        let name = file.document.clone();
        let current = self.handle.with_document(name.clone(), move |node| {
            node.version(&name).map_or(0, VersionVector::digest)
        });
        let current = current.await.ok_or(AttachmentError::Unavailable)?;
        if current != digest || self.catalog().is_renewed(file) {
            return Ok(false);
        }
        let (store, stored) = (self.store.clone(), file.clone());
        spawn_blocking(move || store.remove_file(&stored)).await??;
        self.catalog().remove_file(file);
        if self.hashes(&file.document).is_empty() {
            self.handle.due.watch(&file.document, std::iter::empty());
        }
        self.update_quota(file.document.clone()).await;
        Ok(true)
    }

    /// Makes linked relays compare their whole lists of files, because a freed file is needed again.
    pub(crate) fn compare_again(&self) {
        self.catalog().comparisons += 1;
        self.changed.send_replace(());
    }

    /// Restarts the retention period of a file that a client has uploaded again.
    pub(super) async fn renew(self: &Arc<Self>, file: &Attachment) {
        let was_unused = self.catalog().renew(file);
        if was_unused {
            self.handle.due.add(&file.document);
            self.update_quota(file.document.clone()).await;
        }
    }

    /// Whether a file was freed. If so, the expiry task checks whether its document refers to it again.
    pub(super) fn is_freed(&self, document: &DocumentName, sha256: Sha256) -> bool {
        let is_freed = self.catalog().disuse(document, sha256) == Some(Disuse::Freed);
        if is_freed {
            self.handle.due.add(document);
        }
        is_freed
    }
}
