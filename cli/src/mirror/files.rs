//! The file operations that the mirror needs. The simulation implements them in memory.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::Read as _;

use anyhow::Result;
use ring::digest::{Context, Digest, SHA256, digest};

use crate::folder::git::{self, Repository};
use crate::folder::{Folder, Listing, Metadata, Scope, rename};

/// A folder. Paths are relative and use `/`. Operations that create a file also create its parent folders.
pub(crate) trait Files {
    fn list(&self) -> Result<Listing>;
    /// Returns the files that a program has open for writing, as far as the system tells.
    fn open_for_writing(&self) -> BTreeSet<String>;
    /// Returns the git repository that contains the folder.
    fn git(&self) -> Result<Option<Box<dyn Repository>>>;
    /// Returns the metadata of a file, folder or symbolic link.
    fn metadata(&self, path: &str) -> Option<Metadata>;
    /// Returns the names in a subfolder.
    fn children(&self, path: &str) -> Vec<String>;
    /// Reads a file of at most 16 MiB, or returns `None` if it does not exist.
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>>;
    /// Like `read`, without a limit.
    fn read_all(&self, path: &str) -> Result<Option<Vec<u8>>>;
    /// Returns the [`hash`] of a file of any size, or `None` if it does not exist.
    fn hash(&self, path: &str) -> Result<Option<String>>;
    fn create_parents(&self, path: &str) -> Result<()>;
    /// Creates or replaces a file atomically.
    fn write(&self, path: &str, bytes: &[u8]) -> Result<()>;
    /// Creates or replaces `to` with a copy of `from`.
    fn copy(&self, from: &str, to: &str) -> Result<()>;
    /// Moves a file durably, without replacing another. Subfolders that become empty are removed.
    fn relocate(&self, from: &str, to: &str) -> Result<()>;
    /// Moves a staged file to a free path. The move is durable after `sync_parents`.
    fn install(&self, staged: &str, target: &str) -> Result<()>;
    /// Swaps a staged file with the target, whose permissions it takes. The swap is durable after `sync_parents`.
    fn exchange(&self, staged: &str, target: &str) -> Result<()>;
    /// Deletes a file, or a folder with its content.
    fn remove(&self, path: &str) -> Result<()>;
    /// Makes the directory entries of these files durable.
    fn sync_parents(&self, paths: &[&str]) -> Result<()>;
}

/// Returns the SHA-256 hash in hexadecimal, as attachment references have it.
pub(crate) fn hash(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes))
}

fn hex(digest: Digest) -> String {
    let mut hex = String::new();
    for byte in digest.as_ref() {
        let _ = write!(hex, "{byte:02x}");
    }
    hex
}

impl Files for Folder {
    fn list(&self) -> Result<Listing> {
        Folder::list(self, Scope::AllFiles)
    }

    fn open_for_writing(&self) -> BTreeSet<String> {
        Folder::open_for_writing(self)
    }

    fn git(&self) -> Result<Option<Box<dyn Repository>>> {
        git::open(&self.root)
    }

    fn metadata(&self, path: &str) -> Option<Metadata> {
        let metadata = fs::symlink_metadata(self.root.join(path)).ok()?;
        Some(Metadata::of(&metadata))
    }

    fn children(&self, path: &str) -> Vec<String> {
        let entries = self
            .resolve(path)
            .into_iter()
            .flat_map(fs::read_dir)
            .flatten()
            .flatten();
        entries
            .filter_map(|it| it.file_name().into_string().ok())
            .collect()
    }

    fn read(&self, path: &str) -> Result<Option<Vec<u8>>> {
        Folder::read(self, path)
    }

    fn read_all(&self, path: &str) -> Result<Option<Vec<u8>>> {
        let mut bytes = Vec::new();
        let length = self
            .open_file(path)?
            .map(|mut it| it.read_to_end(&mut bytes))
            .transpose()?;
        Ok(length.map(|_| bytes))
    }

    fn create_parents(&self, path: &str) -> Result<()> {
        self.prepare(path).map(drop)
    }

    fn hash(&self, path: &str) -> Result<Option<String>> {
        let Some(mut file) = self.open_file(path)? else {
            return Ok(None);
        };
        let (mut context, mut buffer) = (Context::new(&SHA256), vec![0; 64 << 10]);
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(Some(hex(context.finish()))),
                length => context.update(&buffer[..length]),
            }
        }
    }

    fn write(&self, path: &str, bytes: &[u8]) -> Result<()> {
        Folder::write(self, path, bytes)
    }

    fn copy(&self, from: &str, to: &str) -> Result<()> {
        self.write_from(to, File::open(self.resolve(from)?)?)
    }

    fn relocate(&self, from: &str, to: &str) -> Result<()> {
        Folder::relocate(self, from, to)
    }

    fn install(&self, staged: &str, target: &str) -> Result<()> {
        Ok(rename::without_replacing(
            &self.resolve(staged)?,
            &self.prepare(target)?,
        )?)
    }

    fn exchange(&self, staged: &str, target: &str) -> Result<()> {
        let (staged, target) = (self.resolve(staged)?, self.resolve(target)?);
        fs::set_permissions(&staged, fs::metadata(&target)?.permissions())?;
        Ok(rename::exchange(&staged, &target)?)
    }

    fn remove(&self, path: &str) -> Result<()> {
        let path = self.resolve(path)?;
        Ok(if path.is_dir() {
            fs::remove_dir_all(path)
        } else {
            fs::remove_file(path)
        }?)
    }

    fn sync_parents(&self, paths: &[&str]) -> Result<()> {
        Ok(Folder::sync_parents(self, paths.iter().copied())?)
    }
}
