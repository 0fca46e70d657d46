//! Records whether a document refers to its files, and brings in the files of references that were copied to it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use driftwood_client_core::attachments::{FileId, FileState, Reference, StoredFile};
use driftwood_store::{make_folder, sync_folder};

use super::{
    AttachmentStore, COPIED, STATES, file_name, list, parent, remove, remove_if_empty, section,
};
use crate::attachment::is_sha256;
use crate::error::{Error, Result};

pub(super) const REFERENCES: &str = "references";

impl AttachmentStore {
    /// Records whether the document refers to a file. A file whose reference returns becomes unsent.
    pub(crate) fn set_reference(&self, file: &FileId, reference: Reference) -> Result<()> {
        let _guard = self.create_and_lock()?;
        if reference == Reference::Present
            && self.reference(file) == Reference::Removed
            && let Some((path, _)) = self.find(file)?
        {
            self.place(&path, file, FileState::Unsent)?;
        }
        self.write_reference(file, reference)
    }

    /// Gives up the upload of a file if its reference was removed, and returns whether it did. The content is kept.
    pub(crate) fn abandon_if_removed(&self, file: &FileId) -> Result<bool> {
        let _guard = self.lock()?;
        if self.reference(file) != Reference::Removed {
            return Ok(false);
        }
        if let Some((path, _)) = self.find(file)? {
            self.place(&path, file, FileState::Settled)?;
        }
        self.remove_wanted(file).map(|()| true)
    }

    /// Queues the file of an added reference. If its document lacks it, the content comes from another document in this folder.
    /// If there is none, the file is *wanted*: the relay is asked to copy it.
    pub(crate) fn carry(&self, file: &FileId, size: u64) -> Result<()> {
        let _guard = self.create_and_lock()?;
        match self.find(file)? {
            Some((_, FileState::Unsent)) => return Ok(()),
            Some((path, _)) => {
                self.place(&path, file, FileState::Unsent)?;
                return self.write_reference(file, Reference::Present);
            }
            None => {}
        }
        let folder = self.prepare(&file.document, section(FileState::Unsent))?;
        self.advance_revision();
        let path = self.path(file, FileState::Unsent);
        let created = match self.find_in_any_document(&file.sha256, size)? {
            // Stored content never changes, so documents can share it.
            Some(source) => fs::hard_link(&source, &path).or_else(|_| copy(&source, &path)),
            None => File::create(folder.join(format!("{}-{size}", file.sha256))).map(drop),
        };
        created
            .and_then(|()| sync_folder(&folder))
            .map_err(Error::io("write to", &folder))?;
        self.write_reference(file, Reference::Present)
    }

    /// Describes a file that the relay is to copy from another document.
    pub(crate) fn wanted(&self, file: &FileId) -> Result<Option<StoredFile>> {
        let _guard = self.lock()?;
        let markers = self.markers(section(FileState::Unsent), file)?;
        Ok(markers.first().and_then(|(path, _)| wanted_file(path)))
    }

    /// Returns whether the relay was asked to copy a file.
    pub(crate) fn was_wanted(&self, file: &FileId) -> Result<bool> {
        let _guard = self.lock()?;
        Ok(!self.markers(COPIED, file)?.is_empty())
    }

    /// Records that the relay was asked to copy a wanted file.
    pub(crate) fn end_want(&self, file: &FileId) -> Result<()> {
        let _guard = self.lock()?;
        for (path, _) in self.markers(section(FileState::Unsent), file)? {
            let folder = self.prepare(&file.document, COPIED)?;
            self.advance_revision();
            fs::rename(&path, folder.join(file_name(&path)))
                .and_then(|()| sync_folder(&folder))
                .map_err(Error::io("write to", &folder))?;
            remove_if_empty(parent(&path));
        }
        Ok(())
    }

    pub(super) fn remove_wanted(&self, file: &FileId) -> Result<()> {
        for section in [section(FileState::Unsent), COPIED] {
            for (path, _) in self.markers(section, file)? {
                self.advance_revision();
                remove(&path)?;
                remove_if_empty(parent(&path));
            }
        }
        Ok(())
    }

    pub(super) fn reference(&self, file: &FileId) -> Reference {
        let mut marked = [Reference::Present, Reference::Removed].into_iter();
        let found = marked.find(|it| self.reference_path(file, *it).exists());
        found.unwrap_or(Reference::Unseen)
    }

    /// If a crash leaves both markers, `Present` counts, and the next review of the document corrects it.
    pub(super) fn write_reference(&self, file: &FileId, reference: Reference) -> Result<()> {
        self.advance_revision();
        if reference != Reference::Unseen {
            let path = self.reference_path(file, reference);
            make_folder(parent(&path))
                .and_then(|()| File::create(&path))
                .and_then(|_| parent(&path).ancestors().take(3).try_for_each(sync_folder))
                .map_err(Error::io("write", &path))?;
        }
        let others = [Reference::Present, Reference::Removed].into_iter();
        others
            .filter(|it| *it != reference)
            .try_for_each(|other| remove(&self.reference_path(file, other)))
    }

    fn reference_path(&self, file: &FileId, reference: Reference) -> PathBuf {
        let suffix = match reference {
            Reference::Removed => "removed",
            _ => "present",
        };
        self.folder(REFERENCES, &file.document)
            .join(format!("{}.{suffix}", file.sha256))
    }

    /// Returns the markers of a wanted or copied file in one section, each with the file's size.
    fn markers(&self, section: &str, file: &FileId) -> Result<Vec<(PathBuf, u64)>> {
        let paths = list(&self.folder(section, &file.document))?;
        let marker = |path: PathBuf| {
            let wanted = wanted_file(&path).filter(|it| it.sha256 == file.sha256)?;
            Some((path, wanted.size))
        };
        Ok(paths.into_iter().filter_map(marker).collect())
    }

    /// O(documents with attachments).
    pub(super) fn find_in_any_document(&self, sha256: &str, size: u64) -> Result<Option<PathBuf>> {
        for state in STATES {
            let folders = list(&self.root.join(section(state)))?;
            let mut paths = folders.iter().map(|folder| folder.join(sha256));
            if let Some(path) = paths.find(|it| fs::metadata(it).is_ok_and(|it| it.len() == size)) {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }
}

/// Returns the wanted file that a path marks.
pub(super) fn wanted_file(path: &Path) -> Option<StoredFile> {
    let (sha256, size) = file_name(path).split_once('-')?;
    Some(StoredFile {
        sha256: is_sha256(sha256).then(|| sha256.into())?,
        size: size.parse().ok()?,
        state: FileState::Unsent,
        is_wanted: true,
        reference: Reference::Unseen,
    })
}

/// Copies a file atomically, for a file system without hard links.
fn copy(source: &Path, target: &Path) -> std::io::Result<()> {
    let mut copy = tempfile::NamedTempFile::new_in(parent(target))?;
    std::io::copy(&mut File::open(source)?, &mut copy)?;
    copy.as_file().sync_all()?;
    copy.persist(target)?;
    Ok(())
}
