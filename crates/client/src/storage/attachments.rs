//! The local copies of attachments, in `attachments/` of the data folder.
//!
//! ```text
//! FORMAT                      the version of this layout
//! lock                        an exclusive lock, held while files are listed, moved or deleted
//! revision                    a number that changes with each move or deletion
//! incoming/                   files that are being attached, each locked by its writer
//! partial/DOCUMENT/HASH-SIZE  unfinished downloads
//! STATE/DOCUMENT/HASH         a complete file; `STATE` is `unsent`, `unreplicated` or `settled`
//! STATE/DOCUMENT/name         the document's name, because `DOCUMENT` is a hash of it
//! unsent/DOCUMENT/HASH-SIZE   an empty marker: the relay is to copy this file from another document
//! copied/DOCUMENT/HASH-SIZE   that marker after the request, which is repeated if the relay loses data
//! references/DOCUMENT/HASH.*  an empty marker: the document's reference to the file is `present` or `removed`
//! ```
//!
//! A file's folder is its state, so every change of state is one atomic rename. Content is fsynced before it is
//! renamed to its hash, and never changes afterwards. No large file is read or written under the lock.

mod adapter;
mod content;
mod references;
mod sealed;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_client_core::attachments::{FileId, FileState, Reference, StoredFile};
use driftwood_client_core::code;
use driftwood_store::{make_folder, sync_folder};
use driftwood_sync::{DocumentName, PurgeId};
use tempfile::NamedTempFile;

use self::references::{REFERENCES, wanted_file};
use super::Storage;
use super::lock::FolderLock;
use crate::attachment::{AttachmentRef, is_sha256};
use crate::coverage::Coverage;
use crate::error::{Error, Result};

const FORMAT: &str = "driftwood client attachments 1\n";
const LOCK_WAIT: Duration = Duration::from_secs(5);
const INCOMING: &str = "incoming";
const PARTIAL: &str = "partial";
const COPIED: &str = "copied";
const NAME: &str = "name";

/// If a crash leaves a file in two states, the earlier one counts.
const STATES: [FileState; 3] = [
    FileState::Unsent,
    FileState::Unreplicated,
    FileState::Settled,
];

fn section(state: FileState) -> &'static str {
    match state {
        FileState::Unsent => "unsent",
        FileState::Unreplicated => "unreplicated",
        FileState::Settled => "settled",
    }
}

/// The attachments of a data folder. All methods block on the disk.
pub(crate) struct AttachmentStore {
    root: PathBuf,
    label: Arc<str>,
    pub(crate) coverage: Coverage,
    /// Threads queue here, because polling for the file lock could starve one of them.
    threads: Mutex<()>,
    /// The last revision that this value has seen or caused.
    revision: AtomicU64,
}

struct Guard<'a> {
    _processes: FolderLock,
    _threads: MutexGuard<'a, ()>,
}

impl Storage {
    /// Lists the attachments that no relay has acknowledged, by document. The references have no media type or name.
    ///
    /// # Errors
    /// If the attachments cannot be listed.
    pub fn unsent_attachments(&self) -> Result<BTreeMap<DocumentName, Vec<AttachmentRef>>> {
        let (mut found, mut unsent) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        AttachmentStore::new(self).unsent(&mut found)?;
        for (document, file) in found {
            unsent
                .entry(document)
                .or_default()
                .push(AttachmentRef::new(&*file.sha256, file.size)?);
        }
        Ok(unsent)
    }
}

impl AttachmentStore {
    /// Creates nothing on disk: the folder appears with the first file.
    pub(crate) fn new(storage: &Storage) -> Self {
        Self {
            root: storage.folder.join("attachments"),
            label: Arc::clone(&storage.label),
            coverage: storage.coverage.clone(),
            threads: Mutex::default(),
            revision: AtomicU64::default(),
        }
    }

    /// Returns whether another process or store has moved or deleted files since the last call.
    pub(crate) fn has_changed(&self) -> bool {
        let revision = self.read_revision();
        self.revision.swap(revision, Ordering::Relaxed) != revision
    }

    /// Lists the complete and the wanted files of a document.
    pub(crate) fn files(&self, document: &DocumentName) -> Result<Vec<StoredFile>> {
        let Some(_guard) = self.lock()? else {
            return Ok(Vec::new());
        };
        let mut files = Vec::new();
        for state in STATES {
            files.extend(files_in(&self.folder(section(state), document), state)?);
        }
        for state in STATES {
            if files.iter().any(|it| it.state == state) {
                // This repairs a damaged name.
                self.prepare(document, section(state))?;
            }
        }
        for file in &mut files {
            let (document, sha256) = (document.clone(), Arc::clone(&file.sha256));
            file.reference = self.reference(&FileId { document, sha256 });
        }
        files.sort_by(|a, b| a.sha256.cmp(&b.sha256));
        files.dedup_by(|a, b| a.sha256 == b.sha256);
        Ok(files)
    }

    /// Adds the unsent files of all documents to `found`. One unreadable document does not hide the others.
    pub(crate) fn unsent(&self, found: &mut Vec<(DocumentName, StoredFile)>) -> Result<()> {
        let Some(_guard) = self.lock()? else {
            return Ok(());
        };
        let mut result = Ok(());
        for folder in list(&self.root.join(section(FileState::Unsent)))? {
            let mut read = || {
                let files = files_in(&folder, FileState::Unsent)?;
                if !files.is_empty() {
                    let document = name_in(&folder)?;
                    found.extend(files.into_iter().map(|file| (document.clone(), file)));
                }
                Ok(())
            };
            result = result.and(read());
        }
        result
    }

    /// Opens a complete file, without verifying it.
    pub(crate) fn open(&self, file: &FileId) -> Result<Option<(File, StoredFile)>> {
        let Some(_guard) = self.lock()? else {
            return Ok(None);
        };
        let Some((path, state)) = self.find(file)? else {
            return Ok(None);
        };
        let content = File::open(&path).map_err(Error::io("open", &path))?;
        let size = content.metadata().map_err(Error::io("read", &path))?.len();
        let sha256 = Arc::clone(&file.sha256);
        Ok(Some((
            content,
            StoredFile {
                sha256,
                size,
                state,
                is_wanted: false,
                reference: self.reference(file),
            },
        )))
    }

    /// Changes the state of a file, unless it has been deleted.
    pub(crate) fn set_state(&self, file: &FileId, state: FileState) -> Result<()> {
        let Some(_guard) = self.lock()? else {
            return Ok(());
        };
        match self.find(file)? {
            Some((path, _)) => self.place(&path, file, state),
            None => Ok(()),
        }
    }

    /// Makes the files of all documents unsent, except for removed files and purged documents. One unreadable document does not stop the others.
    pub(crate) fn mark_all_unsent(&self, is_purged: &dyn Fn(&DocumentName) -> bool) -> Result<()> {
        let Some(_guard) = self.lock()? else {
            return Ok(());
        };
        self.advance_revision();
        let mut result = Ok(());
        for section in sent_sections() {
            for folder in list(&self.root.join(section))? {
                result = result.and(
                    list(&folder).and_then(|it| self.mark_paths_unsent(&folder, it, is_purged)),
                );
            }
        }
        result
    }

    /// Makes a document's files with these hashes unsent, except for removed ones. Returns whether it has any.
    pub(crate) fn mark_unsent(&self, document: &DocumentName, hashes: &[Arc<str>]) -> Result<bool> {
        let Some(_guard) = self.lock()? else {
            return Ok(false);
        };
        let mut has_any = false;
        for section in sent_sections() {
            let folder = self.folder(section, document);
            let mut paths = list(&folder)?;
            paths.retain(|path| hashes.iter().any(|it| file_name(path).starts_with(&**it)));
            if !paths.is_empty() {
                has_any = true;
                self.advance_revision();
                self.mark_paths_unsent(&folder, paths, &|_| false)?;
            }
        }
        Ok(has_any)
    }

    fn mark_paths_unsent(
        &self,
        folder: &Path,
        mut paths: Vec<PathBuf>,
        is_purged: &dyn Fn(&DocumentName) -> bool,
    ) -> Result<()> {
        paths.retain(|it| is_sha256(file_name(it)) || wanted_file(it).is_some());
        if paths.is_empty() {
            return Ok(());
        }
        let document = name_in(folder)?;
        paths.retain(|path| {
            let (document, sha256) = (document.clone(), file_name(path).into());
            self.reference(&FileId { document, sha256 }) != Reference::Removed
        });
        if paths.is_empty() || is_purged(&document) {
            return Ok(());
        }
        let target = self.prepare(&document, section(FileState::Unsent))?;
        for source in paths {
            let path = target.join(file_name(&source));
            fs::rename(&source, &path).map_err(Error::io("write", &path))?;
        }
        sync_folder(&target).map_err(Error::io("sync", &target))?;
        remove_if_empty(folder);
        Ok(())
    }

    /// Durably deletes the files of a document whose hash is selected, including unfinished downloads.
    pub(crate) fn delete(
        &self,
        document: &DocumentName,
        is_selected: impl Fn(&str) -> bool,
        keeps_unsent: bool,
    ) -> Result<()> {
        let Some(_guard) = self.lock()? else {
            return Ok(());
        };
        self.advance_revision();
        let states = STATES
            .into_iter()
            .filter(|it| !keeps_unsent || *it != FileState::Unsent);
        let unsent = self.folder(section(FileState::Unsent), document);
        let unsent = files_in(&unsent, FileState::Unsent)?;
        let copied = (!keeps_unsent).then_some(COPIED);
        for section in states
            .map(section)
            .chain([PARTIAL, REFERENCES])
            .chain(copied)
        {
            let folder = self.folder(section, document);
            let mut paths = list(&folder)?;
            paths.retain(|path| {
                let Some(sha256) = file_name(path).get(..64) else {
                    return false;
                };
                let is_kept = keeps_unsent
                    && section == REFERENCES
                    && unsent.iter().any(|it| &*it.sha256 == sha256);
                is_selected(sha256) && !is_kept
            });
            paths.iter().try_for_each(|path| remove(path))?;
            if !paths.is_empty() {
                sync_folder(&folder).map_err(Error::io("sync", &folder))?;
                remove_if_empty(&folder);
            }
        }
        Ok(())
    }

    /// Locks the store. Returns `None` if no file has ever been stored.
    fn lock(&self) -> Result<Option<Guard<'_>>> {
        let exists = self
            .root
            .try_exists()
            .map_err(Error::io("read", &self.root))?;
        exists.then(|| self.create_and_lock()).transpose()
    }

    fn create_and_lock(&self) -> Result<Guard<'_>> {
        let threads = self.threads.lock().unwrap_or_else(PoisonError::into_inner);
        make_folder(&self.root).map_err(Error::io("create the folder", &self.root))?;
        let guard = Guard {
            _processes: FolderLock::take(&self.root.join("lock"), &self.label, LOCK_WAIT)?,
            _threads: threads,
        };
        let path = self.root.join("FORMAT");
        match fs::read(&path) {
            Ok(format) if format.trim_ascii() == FORMAT.trim_ascii().as_bytes() => {}
            Ok(format) => {
                let problem = if format.starts_with(FORMAT.trim_end_matches("1\n").as_bytes()) {
                    "names an unknown format; use the newer program that wrote it"
                } else {
                    "is damaged; delete that file, and it is written again"
                };
                let message = format_args!("{} {problem}", path.display());
                return Err(Error::attachment(code::STORAGE_FAILED, message));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                write_durably(&path, FORMAT).map_err(Error::io("write", &path))?;
            }
            Err(error) => return Err(Error::io("read", &path)(error)),
        }
        Ok(guard)
    }

    fn folder(&self, section: &str, document: &DocumentName) -> PathBuf {
        self.root
            .join(section)
            .join(PurgeId::of(document).to_string())
    }

    fn path(&self, file: &FileId, state: FileState) -> PathBuf {
        self.folder(section(state), &file.document)
            .join(&*file.sha256)
    }

    fn find(&self, file: &FileId) -> Result<Option<(PathBuf, FileState)>> {
        for state in STATES {
            let path = self.path(file, state);
            if path.try_exists().map_err(Error::io("read", &path))? {
                return Ok(Some((path, state)));
            }
        }
        Ok(None)
    }

    /// Renames durable content to its hash, and deletes the copies in other states.
    fn place(&self, source: &Path, file: &FileId, state: FileState) -> Result<()> {
        let (folder, path) = (
            self.prepare(&file.document, section(state))?,
            self.path(file, state),
        );
        self.advance_revision();
        fs::rename(source, &path).map_err(Error::io("write", &path))?;
        sync_folder(&folder).map_err(Error::io("sync", &folder))?;
        for other in STATES.into_iter().filter(|it| *it != state) {
            remove(&self.path(file, other))?;
        }
        remove_if_empty(parent(source));
        self.remove_wanted(file)
    }

    /// Durably creates the folder for a document's files in one section.
    fn prepare(&self, document: &DocumentName, section: &str) -> Result<PathBuf> {
        let folder = self.folder(section, document);
        let create = || {
            let is_new = !folder.exists();
            make_folder(&folder)?;
            let lacks_name = name_in(&folder).is_err();
            if lacks_name {
                write_durably(&folder.join(NAME), document.as_str())?;
            }
            if is_new || lacks_name {
                // Up to the data folder, any of the parents may be new.
                folder
                    .ancestors()
                    .skip(1)
                    .take(3)
                    .try_for_each(sync_folder)?;
            }
            Ok(())
        };
        create().map_err(Error::io("create the folder", &folder))?;
        Ok(folder)
    }

    fn read_revision(&self) -> u64 {
        let bytes = fs::read(self.root.join("revision")).unwrap_or_default();
        bytes.try_into().map_or(0, u64::from_le_bytes)
    }

    /// Other processes then list the files again, once they get the lock. If the write fails, their next round does it.
    fn advance_revision(&self) {
        let (old, new) = (self.read_revision(), driftwood_net::random());
        let mut options = File::options();
        let file = options
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.root.join("revision"));
        if file
            .and_then(|mut it| it.write_all(&new.to_le_bytes()))
            .is_ok()
        {
            let _ = self
                .revision
                .compare_exchange(old, new, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}

fn name_in(folder: &Path) -> Result<DocumentName> {
    let path = folder.join(NAME);
    let name = fs::read_to_string(&path).ok();
    let name = name.and_then(|it| DocumentName::new(&it).ok());
    name.filter(|it| PurgeId::of(it).to_string() == file_name(folder)).ok_or_else(|| {
            let message = format_args!("{} is damaged; open the document that its folder's attachments belong to, or delete that folder", path.display());
            Error::attachment(code::STORE_CORRUPT, message)
        })
}

fn parent(path: &Path) -> &Path {
    path.parent().expect("a path inside the data folder")
}

fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|it| it.to_str()).unwrap_or("")
}

/// The sections with the files that a relay has acknowledged or copied.
fn sent_sections() -> [&'static str; 3] {
    [
        section(FileState::Unreplicated),
        section(FileState::Settled),
        COPIED,
    ]
}

/// Lists a folder. A missing one is empty, and so is a stray file in its place.
fn list(folder: &Path) -> Result<Vec<PathBuf>> {
    match fs::read_dir(folder).and_then(|entries| entries.map(|it| Ok(it?.path())).collect()) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(Vec::new())
        }
        paths => paths.map_err(Error::io("list", folder)),
    }
}

fn files_in(folder: &Path, state: FileState) -> Result<Vec<StoredFile>> {
    let paths = list(folder)?;
    let files = paths
        .iter()
        .filter(|it| is_sha256(file_name(it)))
        .map(|path| {
            let size = fs::metadata(path).map_err(Error::io("read", path))?.len();
            Ok(StoredFile {
                sha256: file_name(path).into(),
                size,
                state,
                is_wanted: false,
                reference: Reference::Unseen,
            })
        });
    let wanted = paths.iter().filter_map(|it| wanted_file(it));
    files.chain(wanted.map(Ok)).collect()
}

fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result.map_err(Error::io("delete", path)),
    }
}

/// Deletes a folder that holds no content. One that remains does no harm.
fn remove_if_empty(folder: &Path) {
    let is_name = |entry: io::Result<fs::DirEntry>| entry.is_ok_and(|it| it.file_name() == NAME);
    if fs::read_dir(folder).is_ok_and(|mut entries| entries.all(is_name)) {
        let _ = fs::remove_dir_all(folder);
    }
}

fn write_durably(path: &Path, text: &str) -> io::Result<()> {
    let mut file = NamedTempFile::new_in(parent(path))?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    sync_folder(parent(path))
}
