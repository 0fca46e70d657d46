//! Writes a large file as a multipart upload, which becomes visible only when it is finished.

use std::pin::pin;

use bytes::Bytes;
use futures_util::future::{OptionFuture, join};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use object_store::{MultipartUpload, PutPayloadMut};
use ring::digest::{Context, SHA256};

use super::{Attachment, Result};

/// The size of every part but the last. S3 accepts no smaller parts, and Cloudflare R2 requires parts of equal size.
pub(super) const MULTIPART_BYTES: usize = 5 << 20;

#[must_use = "an upload that is not finished keeps its parts in the store"]
pub(super) struct Multipart(pub(super) Box<dyn MultipartUpload>);

impl Multipart {
    /// Sends `chunks` and checks their hash. Two parts are in memory at a time, because the next is read while the
    /// current one is sent.
    pub(super) async fn send(
        &mut self,
        file: &Attachment,
        chunks: impl Stream<Item = Result<Bytes>>,
    ) -> Result<()> {
        let (mut chunks, mut hash) = (pin!(chunks.fuse()), Context::new(&SHA256));
        let (mut rest, mut sending) = (Bytes::new(), None);
        loop {
            let reading = async {
                let mut part = PutPayloadMut::new();
                while part.content_length() < MULTIPART_BYTES {
                    if rest.is_empty() {
                        let Some(chunk) = chunks.try_next().await? else {
                            break;
                        };
                        rest = chunk;
                    }
                    let room = MULTIPART_BYTES - part.content_length();
                    let piece = rest.split_to(rest.len().min(room));
                    hash.update(&piece);
                    part.push(piece);
                }
                Result::<_>::Ok(part)
            };
            // Wait for the part being sent even if the read fails. Otherwise that part could arrive after the upload is
            // aborted.
            let (sent, part) = join(OptionFuture::from(sending), reading).await;
            sent.transpose()?;
            let part = part?;
            if part.is_empty() {
                return file.check_hash(hash);
            }
            sending = Some(self.0.put_part(part.freeze()));
        }
    }

    /// Publishes the file if `sent` is `Ok`, and deletes its parts otherwise.
    pub(super) async fn finish(mut self, sent: Result<()>) -> Result<()> {
        let published = async {
            sent?;
            self.0.complete().await?;
            Ok(())
        }
        .await;
        if published.is_err() {
            // If the abort fails too, the parts are deleted at the relay's next start, or by the bucket's lifecycle rule.
            let _ = self.0.abort().await;
        }
        published
    }
}
