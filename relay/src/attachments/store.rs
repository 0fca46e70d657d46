//! The layout of attachments in an object store.
//!
//! ```text
//! DOCUMENT/name                           the document's name
//! DOCUMENT/SHA256                         a verified file
//! DOCUMENT/SHA256-SIZE-UPLOADER/OFFSET    a part of an unfinished upload
//! ```
//!
//! `DOCUMENT` is the name hash that purge records use, so no path contains user text. Objects are written whole and
//! atomically, and a file is published only after the bytes written to it have been checked against its hash.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use driftwood_sync::{DocumentName, PurgeId, Time};
use futures_util::future::try_join_all;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt as _};
use ring::digest::{Context, SHA256};

use super::folder::Folder;
use super::multipart::{MULTIPART_BYTES, Multipart};
use super::{Attachment, AttachmentError, PART_BYTES, Result, Sha256, Upload};

const NAME: &str = "name";
const READ_BYTES: u64 = 256 << 10;

/// The number of uploaded parts that are read concurrently to assemble a file. Together they fill one part of the S3
/// multipart upload.
const PARALLEL_READS: usize = MULTIPART_BYTES / PART_BYTES as usize;

/// Runs an object store operation from blocking code. Local file operations run on the calling thread if no Tokio runtime
/// is active and no S3 bucket has been opened.
pub(crate) fn block_on<T>(operation: impl Future<Output = T>) -> T {
    let _context = super::s3::RUNTIME.get().map(tokio::runtime::Runtime::enter);
    futures_executor::block_on(tokio::task::unconstrained(operation))
}

/// The result of listing the store.
#[derive(Default)]
pub(crate) struct Inventory {
    pub(crate) files: Vec<Attachment>,
    /// One entry per staged part, with its modification time.
    pub(super) parts: Vec<(Upload, Time)>,
    /// Files whose document name is missing or damaged.
    pub(crate) orphans: Vec<Path>,
}

#[derive(Clone)]
pub(crate) struct AttachmentStore {
    objects: Arc<dyn ObjectStore>,
    /// The local attachments folder; `None` if the files are in a bucket or in memory.
    pub(super) folder: Option<Folder>,
    is_bucket: bool,
}

impl AttachmentStore {
    pub(crate) fn in_folder(data: &std::path::Path) -> Result<Self> {
        let folder = Folder::create(data)?;
        let objects = Arc::new(LocalFileSystem::new_with_prefix(&folder.0)?.with_fsync(true));
        Ok(Self {
            objects,
            folder: Some(folder),
            is_bucket: false,
        })
    }

    pub(super) fn in_bucket(bucket: impl ObjectStore) -> Self {
        Self {
            objects: Arc::new(bucket),
            folder: None,
            is_bucket: true,
        }
    }

    /// A store that belongs to one relay, as a folder does.
    #[cfg(feature = "simulation")]
    pub(crate) fn in_memory(objects: Arc<object_store::memory::InMemory>) -> Self {
        Self {
            objects,
            folder: None,
            is_bucket: false,
        }
    }

    /// A placeholder store for a database without an attachment bucket.
    pub(crate) fn empty() -> Self {
        Self::in_bucket(object_store::memory::InMemory::new())
    }

    /// Whether the files are in a bucket, which other relays may write to as well.
    pub(super) fn is_bucket(&self) -> bool {
        self.is_bucket
    }

    pub(super) fn check_space(&self, bytes: u64) -> Result<()> {
        self.folder
            .as_ref()
            .map_or(Ok(()), |folder| folder.check_space(bytes))
    }

    pub(crate) async fn size(
        &self,
        document: &DocumentName,
        sha256: Sha256,
    ) -> Result<Option<u64>> {
        let meta = optional(self.objects.head(&path(document, sha256)).await)?;
        Ok(meta.map(|meta| meta.size))
    }

    pub(crate) async fn read_part(&self, file: &Attachment, offset: u64) -> Result<Bytes> {
        let chunks: Vec<_> = self
            .read(file, offset..offset + file.part_len(offset))
            .try_collect()
            .await?;
        Ok(chunks.concat().into())
    }

    /// Streams a range in chunks.
    pub(crate) fn read(
        &self,
        file: &Attachment,
        range: Range<u64>,
    ) -> BoxStream<'static, Result<Bytes>> {
        let (objects, path, end) = (
            Arc::clone(&self.objects),
            path(&file.document, file.sha256),
            range.end,
        );
        if self.is_bucket() && !range.is_empty() {
            let options = GetOptions {
                range: Some(range.into()),
                ..GetOptions::default()
            };
            let response = async move { objects.get_opts(&path, options).await };
            return stream::once(response)
                .map_ok(object_store::GetResult::into_stream)
                .try_flatten()
                .err_into()
                .boxed();
        }
        // No file stays open between chunks, so slow downloads hold no descriptors and a purge ends them.
        stream::iter(range.step_by(READ_BYTES as usize))
            .then(move |start| {
                let (objects, path) = (Arc::clone(&objects), path.clone());
                async move {
                    Ok(objects
                        .get_range(&path, start..end.min(start + READ_BYTES))
                        .await?)
                }
            })
            .boxed()
    }

    /// Checks a stored file against its hash.
    pub(crate) async fn verify(&self, file: &Attachment) -> Result<()> {
        let (mut chunks, mut hash) = (self.read(file, 0..file.size), Context::new(&SHA256));
        while let Some(chunk) = chunks.try_next().await? {
            hash.update(&chunk);
        }
        file.check_hash(hash)
    }

    /// Durably publishes a file if `chunks` match its hash.
    pub(crate) async fn write(
        &self,
        file: &Attachment,
        chunks: impl Stream<Item = Result<Bytes>>,
    ) -> Result<()> {
        if file.size > PART_BYTES {
            let mut multipart = self.start_multipart(file).await?;
            let sent = multipart.send(file, chunks).await;
            return multipart.finish(sent).await;
        }
        self.check_space(file.size)?;
        self.write_name(&file.document).await?;
        let content = chunks.try_collect::<Vec<_>>().await?.concat();
        let mut hash = Context::new(&SHA256);
        hash.update(&content);
        file.check_hash(hash)?;
        self.objects
            .put(&path(&file.document, file.sha256), content.into())
            .await?;
        Ok(())
    }

    pub(super) async fn start_multipart(&self, file: &Attachment) -> Result<Multipart> {
        self.check_space(file.size)?;
        self.write_name(&file.document).await?;
        let path = path(&file.document, file.sha256);
        Ok(Multipart(self.objects.put_multipart(&path).await?))
    }

    pub(super) async fn stage(&self, upload: &Upload, offset: u64, part: Bytes) -> Result<()> {
        if offset == 0 {
            self.write_name(&upload.file.document).await?;
        }
        self.objects
            .put(&part_path(upload, offset), part.into())
            .await?;
        Ok(())
    }

    /// Streams an upload's stored parts, followed by `last`. The last part is never stored separately.
    pub(super) fn read_staged<'a>(
        &'a self,
        upload: &'a Upload,
        last: Bytes,
    ) -> BoxStream<'a, Result<Bytes>> {
        let read = move |offset| async move {
            Result::<_>::Ok(self.get(&part_path(upload, offset)).await?)
        };
        stream::iter((0..upload.file.last_part()).step_by(PART_BYTES as usize))
            .chunks(PARALLEL_READS)
            .then(move |offsets| try_join_all(offsets.into_iter().map(read)))
            .map_ok(|parts| stream::iter(parts).map(Ok))
            .try_flatten()
            .chain(stream::iter([Ok(last)]))
            .boxed()
    }

    /// Returns the offset of the upload's first part that has not been stored yet.
    pub(super) async fn staged_bytes(&self, upload: &Upload) -> Result<u64> {
        let parts = self.list(&upload_path(upload)).await?;
        let offsets: BTreeSet<u64> = parts
            .iter()
            .filter_map(|part| part.location.filename()?.parse().ok())
            .collect();
        let last = upload.file.last_part();
        Ok((0..last)
            .step_by(PART_BYTES as usize)
            .find(|offset| !offsets.contains(offset))
            .unwrap_or(last))
    }

    /// Checks that a part may be written at `offset`: it must be the first part, or the previous part must already be stored.
    pub(super) async fn check_offset(&self, upload: &Upload, offset: u64) -> Result<()> {
        let follows = match offset.checked_sub(PART_BYTES) {
            Some(previous) => {
                optional(self.objects.head(&part_path(upload, previous)).await)?.is_some()
            }
            None => offset == 0,
        };
        if follows {
            return Ok(());
        }
        Err(AttachmentError::Offset(self.staged_bytes(upload).await?))
    }

    /// Deletes an upload's parts. Blocks.
    pub(super) fn remove_upload(&self, upload: &Upload) -> io::Result<()> {
        self.remove(&upload_path(upload))?;
        self.remove_if_empty(&upload.file.document)
    }

    /// Deletes a file. It may reappear after a power failure. Blocks.
    pub(super) fn remove_file(&self, file: &Attachment) -> Result<()> {
        optional(block_on(
            self.objects.delete(&path(&file.document, file.sha256)),
        ))?;
        Ok(self.remove_if_empty(&file.document)?)
    }

    /// In a folder, deletes the object that holds a document's name if the document has no files or uploads. Blocks.
    fn remove_if_empty(&self, document: &DocumentName) -> io::Result<()> {
        // In a bucket, keep the object that holds the document's name: another relay may be about to store a file for
        // this document.
        let Some(folder) = &self.folder else {
            return Ok(());
        };
        let id = PurgeId::of(document);
        let is_empty = folder
            .entries(&id.to_string())?
            .all(|name| name.is_ok_and(|name| name == NAME));
        if is_empty {
            self.remove_document(id)?;
        }
        Ok(())
    }

    /// Durably deletes everything stored for a document. Blocks.
    pub(crate) fn remove_document(&self, id: PurgeId) -> io::Result<()> {
        self.remove(&id.to_string().into())
    }

    fn remove(&self, prefix: &Path) -> io::Result<()> {
        if let Some(folder) = &self.folder {
            return folder.remove(prefix.as_ref());
        }
        let paths = self
            .objects
            .list(Some(prefix))
            .map_ok(|object| object.location)
            .boxed();
        Ok(block_on(
            self.objects
                .delete_stream(paths)
                .map_ok(drop)
                .try_collect::<()>(),
        )?)
    }

    /// Counts each document's files and parts, with one listing of the whole store.
    pub(super) async fn object_counts(&self) -> Result<BTreeMap<PurgeId, usize>> {
        let (mut objects, mut counts) = (self.objects.list(None), BTreeMap::new());
        while let Some(object) = objects.try_next().await? {
            if let Some(id) = document_id(&object.location) {
                *counts.entry(id).or_default() +=
                    usize::from(object.location.filename() != Some(NAME));
            }
        }
        Ok(counts)
    }

    pub(crate) async fn document_ids(&self) -> Result<Vec<PurgeId>> {
        let listing = self.objects.list_with_delimiter(None).await?;
        Ok(listing
            .common_prefixes
            .iter()
            .filter_map(document_id)
            .collect())
    }

    /// A document's files, sorted by hash.
    pub(crate) async fn files(&self, document: &DocumentName) -> Result<Vec<Attachment>> {
        let mut inventory = Inventory::default();
        self.scan(PurgeId::of(document), &mut inventory).await?;
        Ok(inventory.files)
    }

    /// Lists the whole store. Objects outside the layout are ignored.
    pub(crate) async fn inventory(&self) -> Result<Inventory> {
        let mut inventory = Inventory::default();
        for id in self.document_ids().await? {
            self.scan(id, &mut inventory).await?;
        }
        Ok(inventory)
    }

    /// Adds one document's objects to `inventory`, and returns its name.
    pub(super) async fn scan(
        &self,
        id: PurgeId,
        inventory: &mut Inventory,
    ) -> Result<Option<DocumentName>> {
        let id = &*id.to_string();
        let mut objects = self.list(&id.into()).await?;
        objects.sort_by(|a, b| a.location.cmp(&b.location));
        let document = self.read_name(id).await?;
        for object in objects {
            let fields: Vec<_> = object.location.as_ref().split(['/', '-']).collect();
            let Some(Ok(sha256)) = fields.get(1).map(|field| field.parse()) else {
                continue;
            };
            match (document.clone(), &fields[2..]) {
                // The name is also missing if the document's files were deleted after the listing.
                (None, []) => {
                    let is_there = optional(self.objects.head(&object.location).await)?.is_some();
                    inventory
                        .orphans
                        .extend(is_there.then_some(object.location));
                }
                (Some(document), []) => inventory.files.push(Attachment {
                    document,
                    sha256,
                    size: object.size,
                }),
                (Some(document), &[size, uploader, _offset]) => {
                    let Ok(size) = size.parse() else { continue };
                    let upload = Upload {
                        file: Attachment {
                            document,
                            sha256,
                            size,
                        },
                        uploader: uploader.into(),
                    };
                    let written_ms = object
                        .last_modified
                        .timestamp_millis()
                        .try_into()
                        .unwrap_or(0);
                    inventory
                        .parts
                        .push((upload, Time::from_millis(written_ms)));
                }
                _ => {}
            }
        }
        Ok(document)
    }

    async fn read_name(&self, id: &str) -> Result<Option<DocumentName>> {
        let bytes = optional(self.get(&Path::from_iter([id, NAME])).await)?;
        let name = bytes.and_then(|bytes| DocumentName::new(str::from_utf8(&bytes).ok()?).ok());
        Ok(name.filter(|name| PurgeId::of(name).to_string() == id))
    }

    async fn write_name(&self, document: &DocumentName) -> Result<()> {
        if self
            .read_name(&PurgeId::of(document).to_string())
            .await?
            .is_none()
        {
            self.objects
                .put(&path(document, NAME), document.to_string().into())
                .await?;
        }
        Ok(())
    }

    async fn get(&self, path: &Path) -> object_store::Result<Bytes> {
        self.objects.get(path).await?.bytes().await
    }

    async fn list(&self, prefix: &Path) -> object_store::Result<Vec<ObjectMeta>> {
        self.objects.list(Some(prefix)).try_collect().await
    }
}

fn path(document: &DocumentName, name: impl std::fmt::Display) -> Path {
    format!("{}/{name}", PurgeId::of(document)).into()
}

fn document_id(path: &Path) -> Option<PurgeId> {
    let hex = path
        .as_ref()
        .split('/')
        .next()
        .filter(|hex| hex.len() == 32)?;
    Some(PurgeId(u128::from_str_radix(hex, 16).ok()?.to_be_bytes()))
}

fn upload_path(Upload { file, uploader }: &Upload) -> Path {
    path(
        &file.document,
        format!("{}-{}-{uploader}", file.sha256, file.size),
    )
}

fn part_path(upload: &Upload, offset: u64) -> Path {
    format!("{}/{offset}", upload_path(upload)).into()
}

fn optional<T>(result: object_store::Result<T>) -> Result<Option<T>> {
    match result {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        result => Ok(Some(result?)),
    }
}
