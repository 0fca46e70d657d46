//! The attachment routes of a simulated relay, without HTTP.

use std::future::Future;
use std::sync::Arc;

use driftwood_sync::{DocumentName, Right};
use object_store::memory::InMemory;
use ring::digest::{SHA256, digest};

use super::Relay;
use crate::attachments::{Attachment, AttachmentError, AttachmentStore, Sha256, Upload, block_on};
use crate::builds::set_aside::Place;
use crate::catalog::slots::MemoryFile;
use crate::expiry::notes::Notebook;
use crate::history::shelf::Shelf;
use crate::http::api::attachments::simulated::{Refusal, authorize};
use crate::pipeline::event_loop::stepping::Step;

/// Returns the name of an attachment with this content.
pub fn sha256(content: &[u8]) -> String {
    Sha256::from(digest(&SHA256, content)).to_string()
}

/// The attachments folder with the histories, the catalog and the expiry notes of a relay, in memory. They outlive the relay.
pub struct AttachmentFolder {
    objects: Arc<InMemory>,
    pub(super) notebook: Arc<Notebook>,
    pub(super) shelf: Shelf,
    pub(super) catalog: MemoryFile,
}

impl Default for AttachmentFolder {
    fn default() -> Self {
        Self {
            objects: Arc::default(),
            notebook: Arc::new(Notebook::open(Place::Memory)),
            shelf: Shelf::in_memory(),
            catalog: MemoryFile::default(),
        }
    }
}

impl AttachmentFolder {
    /// Returns an independent copy. Like a dump or a copied folder, it has the expiry notes.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self {
            objects: Arc::new(self.objects.fork()),
            shelf: self.shelf.fork(),
            catalog: self.catalog.fork(),
            notebook: Arc::new(self.notebook.fork().expect("memory is readable")),
        }
    }

    /// Returns the document and the hash of each complete file.
    pub fn list(&self) -> Vec<(DocumentName, String)> {
        let files = files_in(&self.store()).into_iter();
        files
            .map(|file| (file.document, file.sha256.to_string()))
            .collect()
    }

    pub(super) fn store(&self) -> AttachmentStore {
        AttachmentStore::in_memory(Arc::clone(&self.objects))
    }
}

fn files_in(store: &AttachmentStore) -> Vec<Attachment> {
    block_on(store.inventory())
        .expect("memory is readable")
        .files
}

/// A request about a file that fits into one part.
#[derive(Clone, Debug)]
pub enum FileRequest {
    /// Asks whether an upload of this many bytes is needed and allowed.
    Begin(u64),
    /// Asks the relay to copy the file, which has this many bytes, from another document.
    Copy(u64),
    /// Uploads the content.
    Send(Vec<u8>),
    /// Asks for the status, without waiting.
    Status,
    /// Downloads the content.
    Receive,
}

/// The response to a [`FileRequest`].
#[derive(Clone, Debug, Hash)]
pub enum FileResponse {
    /// The relay does not have the file.
    Missing,
    /// The relay has the file.
    Stored {
        /// Whether another relay has it too.
        is_replicated: bool,
    },
    /// The content of the file.
    Content(Vec<u8>),
    /// An HTTP error status, and the error's code.
    Refused(u16, &'static str),
}

impl Relay {
    /// Answers a client's request about an attachment.
    ///
    /// # Panics
    /// If `sha256` is not a hash.
    pub fn request(
        &mut self,
        token: &[u8],
        document: &DocumentName,
        sha256: &str,
        request: FileRequest,
    ) -> FileResponse {
        let (access, attachments) = (Arc::clone(&self.access), Arc::clone(&self.attachments));
        let sha256 = sha256.parse().expect("a valid hash");
        let upload = |size| {
            let user = authorize(&access, token, document, Right::Write)?;
            let file = Attachment {
                document: document.clone(),
                sha256,
                size,
            };
            Ok::<_, Refusal>(Upload::by_user(file, &user))
        };
        let mut content = None;
        let result = self.serve(async {
            Ok::<_, Refusal>(match request {
                FileRequest::Begin(size) => attachments.resume(&upload(size)?).await?,
                FileRequest::Copy(size) => {
                    let upload = upload(size)?;
                    let status = attachments.resume(&upload).await?;
                    let mut sources = attachments.holders(&upload.file).into_iter();
                    match sources.find(|it| authorize(&access, token, it, Right::Read).is_ok()) {
                        Some(source) => {
                            attachments
                                .copy(&upload, source, status, |_| async {})
                                .await?
                        }
                        None => status,
                    }
                }
                FileRequest::Send(content) => {
                    let upload = upload(content.len() as u64)?;
                    attachments.write_part(&upload, 0, content.into()).await?
                }
                FileRequest::Status => {
                    authorize(&access, token, document, Right::Read)?;
                    attachments.status(document, sha256).await?
                }
                FileRequest::Receive => {
                    authorize(&access, token, document, Right::Read)?;
                    let status = attachments.status(document, sha256).await?;
                    let size = status.stored.then_some(status.offset);
                    let file = Attachment {
                        document: document.clone(),
                        sha256,
                        size: size.ok_or(AttachmentError::Missing)?,
                    };
                    content = Some(attachments.store.read_part(&file, 0).await?);
                    status
                }
            })
        });
        if let Some(content) = content {
            return FileResponse::Content(content.into());
        }
        match result {
            Ok(status) if status.stored => FileResponse::Stored {
                is_replicated: status.replicated,
            },
            Ok(_) => FileResponse::Missing,
            Err(Refusal((status, code))) => FileResponse::Refused(status, code),
        }
    }

    /// Receives every file of a linked relay, as an upload by a peer. That also marks this relay's copy as replicated.
    ///
    /// # Panics
    /// If a file does not match its hash.
    pub fn receive_files(&mut self, from: &AttachmentFolder) {
        let (source, attachments) = (from.store(), Arc::clone(&self.attachments));
        for file in files_in(&source) {
            let copied = self.serve(async {
                let content = source.read_part(&file, 0).await?;
                let upload = Upload::by_peer(file);
                attachments.write_part(&upload, 0, content).await
            });
            if !matches!(copied, Err(AttachmentError::Freed)) {
                copied.expect("a relay accepts the files of its peer");
            }
        }
    }

    /// Runs a handler to its end, while the event loop answers the handler's requests.
    fn serve<T>(&mut self, handler: impl Future<Output = T>) -> T {
        let (requests, event_loop) = (&mut self.requests, &mut self.event_loop);
        self.runtime.block_on(async {
            let mut handler = std::pin::pin!(handler);
            loop {
                tokio::select! {
                    biased;
                    result = &mut handler => return result,
                    Some(request) = requests.recv() => {
                        event_loop.step(Step::Request(request)).expect("a request does not use the store");
                    }
                }
            }
        })
    }
}
