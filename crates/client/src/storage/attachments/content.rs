//! Writes and verifies the content of attachments, one part at a time.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek as _, SeekFrom, Write as _};
use std::path::PathBuf;

use driftwood_client_core::attachments::{FileId, FileState, Reference};
use driftwood_client_core::code;
use driftwood_store::make_folder;
use driftwood_sync::DocumentName;
use ring::digest::{Context, SHA256};
use tempfile::NamedTempFile;

use super::{AttachmentStore, INCOMING, PARTIAL, list, parent, remove, remove_if_empty};
use crate::attachment::AttachmentRef;
use crate::error::{Error, Result};

const BUFFER_BYTES: usize = 256 << 10;

impl AttachmentStore {
    /// Copies a source into the store as an unsent file, which replaces any copy of the same content.
    ///
    /// `check` receives the size so far after each read, and can end the copy.
    pub(crate) fn import(
        &self,
        document: DocumentName,
        source: impl Read,
        check: impl Fn(u64) -> Result<()>,
    ) -> Result<AttachmentRef> {
        let folder = self.root.join(INCOMING);
        let mut copy = {
            let _guard = self.create_and_lock()?;
            let create = || {
                make_folder(&folder)?;
                let copy = NamedTempFile::new_in(&folder)?;
                copy.as_file().lock()?;
                Ok(copy)
            };
            create().map_err(Error::io("create a file in", &folder))?
        };
        let mut size = 0;
        let sha256 = hash(source, |part| {
            size += part.len() as u64;
            check(size)?;
            copy.write_all(part).map_err(Error::io("write to", &folder))
        })?;
        copy.as_file()
            .sync_all()
            .map_err(Error::io("write to", &folder))?;
        check(size)?;
        let file = FileId {
            document,
            sha256: sha256.as_str().into(),
        };
        let _guard = self.create_and_lock()?;
        // Windows would not let others read the file while it is locked, so it is closed first.
        self.place(&copy.into_temp_path(), &file, FileState::Unsent)?;
        if self.reference(&file) == Reference::Removed {
            self.write_reference(&file, Reference::Unseen)?;
        }
        AttachmentRef::new(sha256, size)
    }

    /// Deletes the files that crashed processes were attaching.
    pub(crate) fn remove_abandoned(&self) -> Result<()> {
        let Some(_guard) = self.lock()? else {
            return Ok(());
        };
        for path in list(&self.root.join(INCOMING))? {
            if File::open(&path).is_ok_and(|it| it.try_lock().is_ok()) {
                remove(&path)?;
            }
        }
        Ok(())
    }

    /// Reads up to `length` bytes of a file. Returns `None` if it is no longer unsent.
    pub(crate) fn read_unsent(
        &self,
        file: &FileId,
        offset: u64,
        length: u64,
    ) -> Result<Option<Vec<u8>>> {
        let Some((mut content, _)) = self
            .open(file)?
            .filter(|(_, it)| it.state == FileState::Unsent)
        else {
            return Ok(None);
        };
        let mut part = Vec::with_capacity(length as usize);
        content
            .seek(SeekFrom::Start(offset))
            .and_then(|_| content.take(length).read_to_end(&mut part))
            .map_err(Error::io("read", &self.path(file, FileState::Unsent)))?;
        Ok(Some(part))
    }

    /// Returns how many bytes of a download are stored, or `None` if the file is complete.
    pub(crate) fn received(&self, file: &FileId, size: u64) -> Result<Option<u64>> {
        let _guard = self.lock()?;
        let length = || fs::metadata(self.partial_path(file, size)).map_or(0, |it| it.len());
        Ok(self.find(file)?.is_none().then(length))
    }

    /// Adds a downloaded part if it is the next one. Several processes can therefore fill the same file.
    pub(crate) fn append(&self, file: &FileId, size: u64, offset: u64, part: &[u8]) -> Result<()> {
        let _guard = self.create_and_lock()?;
        if self.find(file)?.is_some() {
            return Ok(());
        }
        let path = self.partial_path(file, size);
        let append = || -> io::Result<()> {
            make_folder(parent(&path))?;
            let mut partial = File::options().append(true).create(true).open(&path)?;
            if partial.metadata()?.len() == offset {
                partial.write_all(part)?;
            }
            Ok(())
        };
        append().map_err(|error| {
            // A file that does not fit must not keep the space that documents need.
            let _ = fs::remove_file(&path);
            Error::io("write", &path)(error)
        })
    }

    /// Verifies a download that has all its parts, and settles it. Returns `false` if the hash is wrong, which deletes it.
    /// A download that another caller has completed or deleted meanwhile is left alone.
    pub(crate) fn complete(&self, file: &FileId, size: u64) -> Result<bool> {
        let path = self.partial_path(file, size);
        let mut partial = match File::options().read(true).write(true).open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(true),
            partial => partial.map_err(Error::io("open", &path))?,
        };
        let length = partial.metadata().map_err(Error::io("read", &path))?.len();
        if length < size {
            return Ok(true);
        }
        if length > size || !has_hash(&mut partial, &file.sha256) {
            return self.delete_partial(file, size).map(|()| false);
        }
        partial.sync_all().map_err(Error::io("write", &path))?;
        let guard = self.create_and_lock()?;
        if self.find(file)?.is_some() {
            // The same content was attached meanwhile, and may be unsent.
            drop(guard);
            self.delete_partial(file, size)?;
        } else if fs::metadata(&path).is_ok_and(|it| it.len() == size) {
            self.place(&path, file, FileState::Settled)?;
        }
        Ok(true)
    }

    pub(crate) fn delete_partial(&self, file: &FileId, size: u64) -> Result<()> {
        let (_guard, path) = (self.lock()?, self.partial_path(file, size));
        remove(&path)?;
        remove_if_empty(parent(&path));
        Ok(())
    }

    /// The size is part of the name, so that a reference with a wrong one cannot disturb a correct download.
    fn partial_path(&self, file: &FileId, size: u64) -> PathBuf {
        self.folder(PARTIAL, &file.document)
            .join(format!("{}-{size}", file.sha256))
    }
}

/// Returns whether a newly opened file can be read and has this hash. It is then positioned at its start again.
pub(super) fn has_hash(content: &mut File, sha256: &str) -> bool {
    hash(&mut *content, |_| Ok(())).is_ok_and(|it| it == sha256) && content.rewind().is_ok()
}

/// Passes all parts of a source to `consume`, and returns their SHA-256 hash in hexadecimal.
fn hash(mut source: impl Read, mut consume: impl FnMut(&[u8]) -> Result<()>) -> Result<String> {
    let (mut context, mut buffer) = (Context::new(&SHA256), vec![0; BUFFER_BYTES]);
    loop {
        match source.read(&mut buffer) {
            Ok(0) => break,
            Ok(length) => {
                consume(&buffer[..length])?;
                context.update(&buffer[..length]);
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => {
                return Err(Error::attachment(
                    code::FILE_UNREADABLE,
                    format_args!("the file could not be read: {error}"),
                ));
            }
        }
    }
    let mut hex = String::new();
    for byte in context.finish().as_ref() {
        write!(hex, "{byte:02x}").expect("a string accepts any text");
    }
    Ok(hex)
}
