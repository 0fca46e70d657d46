//! The attachments of an open document.

use std::fs::{File, Metadata};
use std::future::Future;
use std::io::{self, Cursor, Read};
use std::path::Path;

use driftwood_client_core::attachments;
use driftwood_client_core::code;
use driftwood_client_core::transfers::{Answer, Task, Wait};
use driftwood_sync::{DocumentName, Level};
use tokio::runtime::Handle;

use super::Document;
use crate::attachment::{AttachmentRef, DownloadOptions};
use crate::error::{Error, Result};
use crate::transfer::{Transfers, run_on};

/// Attachments. [`AttachmentError::code`](crate::AttachmentError::code) returns the error codes that are named here.
impl Document {
    /// Stores bytes as an attachment of this document, and returns a reference to put in its content.
    ///
    /// It completes when the file is durable on this device, also offline. The upload runs in the background, and
    /// resumes after a restart. [`saved`](Self::saved) waits for it.
    ///
    /// In an encrypted document, each call seals the file under a new key, which only the reference holds.
    ///
    /// # Errors
    /// `LIMIT_ATTACHMENT_SIZE` above the relay's limit, which is 1 GiB by default, or if the folder cannot be written.
    pub async fn attach(&self, bytes: impl AsRef<[u8]> + Send + 'static) -> Result<AttachmentRef> {
        let size = Some(bytes.as_ref().len() as u64);
        self.modify(move |transfers, name| async move {
            transfers.attach(name, Cursor::new(bytes), size).await
        })
        .await
    }

    /// Like [`attach`](Self::attach), but copies a file one part at a time. The reference has the file's name.
    ///
    /// # Errors
    /// Also `FILE_UNREADABLE`, if the file cannot be read or changes meanwhile.
    pub async fn attach_file(&self, path: impl AsRef<Path>) -> Result<AttachmentRef> {
        let path = path.as_ref().to_owned();
        let file_name = path.file_name().map(|it| it.to_string_lossy().into_owned());
        let attached = self.modify(|transfers, name| async move {
            let source = transfers
                .with_store(move |_| UnchangedFile::open(&path))
                .await?;
            let size = source.opened.is_file().then_some(source.opened.len());
            transfers.attach(name, source, size).await
        });
        Ok(file_name
            .into_iter()
            .fold(attached.await?, AttachmentRef::with_name))
    }

    /// Like [`attach`](Self::attach), but copies a reader one part at a time, on a thread that may block.
    ///
    /// # Errors
    /// Also `FILE_UNREADABLE`, if the reader fails.
    pub async fn attach_reader(&self, reader: impl Read + Send + 'static) -> Result<AttachmentRef> {
        self.modify(|transfers, name| async move { transfers.attach(name, reader, None).await })
            .await
    }

    /// Opens an attachment for reading, after verifying its hash. If this device lacks it, it is downloaded and stored.
    ///
    /// The call stays pending while the device is offline or the author is still uploading. Drop the future to stop
    /// a download; a later call resumes it, also after a restart.
    ///
    /// A sealed file is decrypted into an unnamed temporary file in the data folder.
    ///
    /// # Errors
    /// `DECRYPTION_FAILED` if the reference has the wrong key, `ATTACHMENT_MISSING` if it has none in an encrypted document,
    /// `HASH_MISMATCH` if the content does not match the reference, `STORE_CORRUPT` if an unsent file is damaged,
    /// `ATTACHMENT_MISSING` without a relay, or if the relay refuses or the folder cannot be written.
    pub async fn attachment(&self, reference: &AttachmentRef) -> Result<File> {
        self.attachment_with(reference, DownloadOptions::default())
            .await
    }

    /// Like [`attachment`](Self::attachment), with options.
    ///
    /// # Errors
    /// As for [`attachment`](Self::attachment) and [`DownloadOptions::wait`].
    pub async fn attachment_with(
        &self,
        reference: &AttachmentRef,
        options: DownloadOptions,
    ) -> Result<File> {
        self.check_reference(reference)?;
        let reference = reference.clone();
        self.transfer(
            |transfers, name| async move { transfers.get(name, &reference, &options).await },
        )
        .await
    }

    /// Downloads attachments for offline use. Without `references`, it downloads all files that the document's content
    /// refers to, and any others that the relay has for this document.
    ///
    /// # Errors
    /// As for [`attachment_with`](Self::attachment_with). If the relay still lacks a file after about 20 seconds, the call downloads
    /// the others and fails with `ATTACHMENT_MISSING`. With [`DownloadOptions::wait`] set, it waits for that file.
    pub async fn prefetch_attachments(
        &self,
        references: Option<&[AttachmentRef]>,
        options: DownloadOptions,
    ) -> Result<()> {
        for reference in references.unwrap_or_default() {
            self.check_reference(reference)?;
        }
        let files = match references {
            Some(given) => given
                .iter()
                .map(|it| (it.sha256().into(), it.size()))
                .collect(),
            None if self.is_encrypted() => self.read(attachments::sealed_references),
            None => self.read(attachments::references),
        };
        let adds_listed = references.is_none();
        self.transfer(|transfers, name| async move {
            transfers.prefetch(name, files, adds_listed, &options).await
        })
        .await
    }

    /// Asks the relay whether it has an attachment of this document. Without a relay, the answer is `false`.
    ///
    /// # Errors
    /// If the relay is unreachable, refuses or fails to answer.
    pub async fn relay_has_attachment(&self, reference: &AttachmentRef) -> Result<bool> {
        let answer = self.transfer(|transfers, name| async move {
            transfers.run(Task::List(name, Wait::Never), drop).await
        });
        let sha256 = reference.sha256();
        Ok(matches!(answer.await?, Answer::Listing(files) if files.contains_key(sha256)))
    }

    /// Frees space on this device: deletes unfinished downloads, and the attachments that the relay confirms it has.
    ///
    /// Offline, complete files are therefore kept. A file that the relay lacks is uploaded again.
    ///
    /// # Errors
    /// If the relay refuses or fails to answer, or the folder cannot be written.
    pub async fn evict_attachments(&self) -> Result<()> {
        self.modify(|transfers, name| async move {
            let listed = name.clone();
            let files = transfers.with_store(move |it| it.files(&listed)).await?;
            transfers
                .run(Task::Evict(name, files), drop)
                .await
                .map(drop)
        })
        .await?;
        let name = self.name().clone();
        self.worker()
            .send(move |engine| engine.prefetch_if_kept(&name));
        Ok(())
    }

    /// Deletes the local copy of an attachment and cancels its upload. If no relay has the file, it is lost.
    ///
    /// # Errors
    /// If the folder cannot be written.
    pub async fn discard_attachment(&self, reference: &AttachmentRef) -> Result<()> {
        let sha256 = reference.sha256().to_owned();
        self.modify(|transfers, name| async move {
            transfers
                .with_store(move |store| store.delete(&name, |it| it == sha256, false))
                .await
        })
        .await
    }

    /// Refuses a plain file in an encrypted document, because a request would reveal its hash.
    fn check_reference(&self, reference: &AttachmentRef) -> Result<()> {
        if reference.key.is_none() && self.is_encrypted() {
            return Err(Error::attachment(
                code::ATTACHMENT_MISSING,
                "the document is encrypted, but the reference has no key; attach the file to this document",
            ));
        }
        Ok(())
    }

    /// Waits until the attachments that are below `level` now have reached it.
    pub(super) async fn attachments_saved(&self, level: Level) -> Result<()> {
        let name = self.name().clone();
        let wait = self.worker().call(move |engine| {
            if level > Level::Local {
                engine.collect_commits(&name);
            }
            engine.attachments.wait(&name, level)
        });
        match wait.await? {
            Some(result) => result.await.map_err(|_| Error::Closed)?,
            None => Ok(()),
        }
    }

    /// Runs a task on the repo's runtime.
    pub(super) async fn transfer<T: Send + 'static, F>(
        &self,
        task: impl FnOnce(Transfers, DocumentName) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let parts = self.worker().poll(|engine| {
            Ok(Some((
                Handle::current(),
                engine.attachments.transfers.clone(),
            )))
        });
        let (runtime, transfers) = parts.await?;
        run_on(&runtime, task(transfers, self.name().clone())).await
    }

    /// Runs a task that adds or deletes files, and waits until the document's status reflects that.
    async fn modify<T: Send + 'static, F>(
        &self,
        task: impl FnOnce(Transfers, DocumentName) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let (result, name) = (self.transfer(task).await, self.name().clone());
        self.worker()
            .send(move |engine| engine.attachments.reload(&name));
        self.worker().wait_until(|_| Ok(true)).await?;
        result
    }
}

/// A file whose reading fails at the end if it was modified meanwhile.
struct UnchangedFile {
    file: File,
    opened: Metadata,
}

impl UnchangedFile {
    fn open(path: &Path) -> Result<Self> {
        let open = || -> io::Result<Self> {
            let file = File::open(path)?;
            Ok(Self {
                opened: file.metadata()?,
                file,
            })
        };
        open().map_err(|error| {
            Error::attachment(
                code::FILE_UNREADABLE,
                format_args!("cannot read {}: {error}", path.display()),
            )
        })
    }
}

impl Read for UnchangedFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(buffer)?;
        let state = |it: &Metadata| (it.len(), it.modified().ok());
        if length == 0
            && self.opened.is_file()
            && state(&self.file.metadata()?) != state(&self.opened)
        {
            return Err(io::Error::other(
                "it was changed meanwhile; attach it again",
            ));
        }
        Ok(length)
    }
}
