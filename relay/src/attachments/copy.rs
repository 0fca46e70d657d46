//! Copies a stored file to another document, for a client that has duplicated its reference.

use std::future::Future;
use std::sync::Arc;

use driftwood_sync::DocumentName;

use super::{Attachment, Attachments, Result, Status, Upload};

impl Attachments {
    /// Returns the documents that have a file with this hash and size. O(documents with attachments).
    pub(crate) fn holders(&self, file: &Attachment) -> Vec<DocumentName> {
        self.catalog().holders(file.sha256, file.size)
    }

    /// Continues an upload from `status` with the content of the same file in `source`. Limits and quotas apply as for any upload.
    /// The caller must have checked that the uploader may read `source`. `throttle` waits until the rate limits allow a part's bytes.
    pub(crate) async fn copy<F: Future<Output = ()>>(
        self: &Arc<Self>,
        upload: &Upload,
        source: DocumentName,
        mut status: Status,
        throttle: impl Fn(u64) -> F,
    ) -> Result<Status> {
        let source = Attachment {
            document: source,
            ..upload.file.clone()
        };
        while !status.stored {
            throttle(source.part_len(status.offset)).await;
            let part = self.store.read_part(&source, status.offset).await?;
            status = self.write_part(upload, status.offset, part).await?;
        }
        Ok(status)
    }
}
