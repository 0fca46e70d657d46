//! A folder of files: listing, reading and crash-safe writing.
//!
//! Paths are relative and use `/`. Hidden entries are ignored, and symbolic links are never followed.

pub(crate) mod git;
pub(crate) mod ignore;
pub(crate) mod paths;
pub(crate) mod rename;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{Component, Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use self::ignore::IgnoreRules;

pub(crate) const FILE_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone)]
pub(crate) struct Folder {
    pub(crate) root: PathBuf,
}

/// Identifies a file across renames. The birth time is needed because file systems reuse inodes at once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct FileId {
    pub(crate) inode: u64,
    pub(crate) born_ns: u64,
}

/// File metadata that changes whenever the file is written or replaced.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Metadata {
    /// `None` if the platform or the file system does not report an inode and a birth time.
    pub(crate) id: Option<FileId>,
    pub(crate) length: u64,
    /// A digest of the times of the last changes, and of the inode.
    pub(crate) stamp: u64,
}

impl Metadata {
    pub(crate) fn of(metadata: &fs::Metadata) -> Self {
        let to_ns = |time: io::Result<SystemTime>| {
            Some(time.ok()?.duration_since(UNIX_EPOCH).ok()?.as_nanos() as u64)
        };
        #[cfg(unix)]
        let (inode, changed) = {
            use std::os::unix::fs::MetadataExt as _;
            (
                Some(metadata.ino()),
                [metadata.ctime(), metadata.ctime_nsec()].map(i64::cast_unsigned),
            )
        };
        #[cfg(not(unix))]
        let (inode, changed) = (None, [0; 2]);
        let parts = [to_ns(metadata.modified()), inode]
            .into_iter()
            .flatten()
            .chain(changed);
        let born_ns = to_ns(metadata.created()).filter(|&it| it > 0);
        Self {
            id: inode
                .zip(born_ns)
                .map(|(inode, born_ns)| FileId { inode, born_ns }),
            length: metadata.len(),
            stamp: parts.fold(0, |stamp, part| {
                (stamp ^ part)
                    .wrapping_mul(0x9e37_79b9_7f4a_7c15)
                    .rotate_left(32)
            }),
        }
    }
}

/// Which files a listing includes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Scope {
    Markdown,
    #[default]
    AllFiles,
}

#[derive(Default)]
pub(crate) struct Listing {
    scope: Scope,
    pub(crate) rules: IgnoreRules,
    pub(crate) files: BTreeMap<String, Metadata>,
    /// Files and subfolders that cannot be used, with the reason.
    pub(crate) skipped: BTreeMap<String, String>,
    /// The files and subfolders that `rules` leaves out.
    pub(crate) excluded: Vec<String>,
    /// The subfolders that are on another drive than their parent.
    pub(crate) mounts: BTreeSet<String>,
    /// The number of files outside the scope.
    pub(crate) ignored: u64,
}

impl Listing {
    /// Returns whether a file could exist without being listed, because it is ignored or in an unreadable subfolder.
    pub(crate) fn hides(&self, path: &str) -> bool {
        let mut skipped = self.skipped.keys();
        self.rules.excludes(path) || skipped.any(|it| Path::new(path).starts_with(it))
    }
}

impl Folder {
    pub(crate) fn open(root: &Path) -> Result<Self> {
        let root = root
            .canonicalize()
            .with_context(|| format!("cannot open the folder {}", root.display()))?;
        ensure!(root.is_dir(), "{} is not a folder", root.display());
        Ok(Self { root })
    }

    pub(crate) fn create(root: &Path) -> Result<Self> {
        fs::create_dir_all(root)
            .with_context(|| format!("cannot create the folder {}", root.display()))?;
        Self::open(root)
    }

    pub(crate) fn list(&self, scope: Scope) -> Result<Listing> {
        let mut listing = Listing {
            scope,
            rules: IgnoreRules::read(&self.root)?,
            ..Listing::default()
        };
        self.list_into("", &mut listing)
            .with_context(|| format!("cannot read {}", self.root.display()))?;
        Ok(listing)
    }

    fn list_into(&self, prefix: &str, listing: &mut Listing) -> Result<()> {
        for entry in fs::read_dir(self.root.join(prefix))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let path = format!("{prefix}{name}");
            match self.list_entry(&entry, &path, listing) {
                Err(error) if !is_not_found(&error) => {
                    drop(listing.skipped.insert(path, error.to_string()));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn list_entry(&self, entry: &fs::DirEntry, path: &str, listing: &mut Listing) -> Result<()> {
        let kind = entry.file_type()?;
        let is_folder = kind.is_dir() || (kind.is_symlink() && !entry.path().is_file());
        if listing.rules.matches(path, is_folder) {
            if !path.starts_with(".driftwood") {
                listing.excluded.push(path.to_owned());
            }
            return Ok(());
        }
        if listing.scope == Scope::Markdown && !is_folder && !paths::is_markdown(path) {
            listing.ignored += 1;
            return Ok(());
        }
        ensure!(
            entry.file_name().to_str().is_some(),
            "the name is not valid Unicode; rename it"
        );
        ensure!(!kind.is_symlink(), "symbolic links are not followed");
        if is_folder {
            #[cfg(unix)]
            {
                use std::os::unix::fs::MetadataExt as _;
                if entry.metadata()?.dev() != fs::metadata(entry.path().with_file_name(""))?.dev() {
                    listing.mounts.insert(path.to_owned());
                }
            }
            return self.list_into(&format!("{path}/"), listing);
        }
        ensure!(kind.is_file(), "it is not a regular file");
        ensure!(
            !path.contains(char::is_control),
            "the name contains a control character; rename it"
        );
        listing
            .files
            .insert(path.to_owned(), Metadata::of(&entry.metadata()?));
        Ok(())
    }

    /// Returns the files that a process has open for writing. Only Linux tells, and only for the processes of this user.
    pub(crate) fn open_for_writing(&self) -> BTreeSet<String> {
        let children = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten();
        let descriptors = children("/proc".into()).flat_map(|it| children(it.path().join("fd")));
        let paths = descriptors.filter_map(|link| {
            let target = fs::read_link(link.path()).ok()?;
            let path = target.strip_prefix(&self.root).ok()?.to_str()?;
            // The permissions of the link show the descriptor's mode.
            (!link.metadata().ok()?.permissions().readonly()).then(|| path.to_owned())
        });
        paths.collect()
    }

    /// Returns an absolute path, after checking that it cannot lead outside the folder.
    pub(crate) fn resolve(&self, path: &str) -> Result<PathBuf> {
        let mut resolved = self.root.clone();
        for component in Path::new(path).components() {
            let Component::Normal(name) = component else {
                bail!("the path leads outside the folder")
            };
            resolved.push(name);
            ensure!(
                !resolved.is_symlink(),
                "{} is a symbolic link, which is not followed",
                resolved.display()
            );
        }
        Ok(resolved)
    }

    /// Resolves a path and creates its parent folders.
    pub(crate) fn prepare(&self, path: &str) -> Result<PathBuf> {
        let resolved = self.resolve(path)?;
        let parent = resolved.parent().unwrap_or(&self.root);
        if let Err(error) = fs::create_dir_all(parent) {
            let file = parent.ancestors().find(|it| it.is_file()).ok_or(error)?;
            let name = file.strip_prefix(&self.root).unwrap_or(file).display();
            anyhow::bail!("it belongs in a folder, but `{name}` is a file here; rename that file");
        }
        Ok(resolved)
    }

    /// Opens a regular file, or returns `None` if it does not exist.
    pub(crate) fn open_file(&self, path: &str) -> Result<Option<File>> {
        let open = || {
            let path = self.resolve(path)?;
            ensure!(fs::metadata(&path)?.is_file(), "it is not a regular file");
            Ok(Some(File::open(path)?))
        };
        open().or_else(|error| {
            if is_not_found(&error) {
                Ok(None)
            } else {
                Err(error)
            }
        })
    }

    /// Reads a file, or returns `None` if it does not exist.
    pub(crate) fn read(&self, path: &str) -> Result<Option<Vec<u8>>> {
        let Some(mut file) = self.open_file(path)? else {
            return Ok(None);
        };
        ensure!(
            file.metadata()?.len() <= FILE_BYTES_MAX,
            "the file exceeds the limit of 16 MiB; split it"
        );
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    /// Creates or replaces a file atomically, and keeps its permissions.
    pub(crate) fn write(&self, path: &str, bytes: &[u8]) -> Result<()> {
        self.write_from(path, bytes)
    }

    /// Like [`write`](Self::write), with the content of a reader.
    pub(crate) fn write_from(&self, path: &str, mut content: impl Read) -> Result<()> {
        let path = self.prepare(path)?;
        let mut file = tempfile::Builder::new()
            .make_in(path.parent().unwrap_or(&self.root), |path| {
                File::create_new(path)
            })?;
        if let Ok(metadata) = fs::metadata(&path) {
            file.as_file().set_permissions(metadata.permissions())?;
        }
        io::copy(&mut content, file.as_file_mut())?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        Ok(())
    }

    /// Moves a file durably, without replacing another. Subfolders that become empty are removed.
    pub(crate) fn relocate(&self, from: &str, to: &str) -> Result<()> {
        let source = self.resolve(from)?;
        rename::without_replacing(&source, &self.prepare(to)?)?;
        self.sync_parents([to, from])?;
        let _ = source
            .ancestors()
            .skip(1)
            .take_while(|it| *it != self.root && !it.starts_with(self.root.join(".driftwood")))
            .try_for_each(fs::remove_dir);
        Ok(())
    }

    /// Makes the directory entries of these files durable.
    pub(crate) fn sync_parents<'a>(
        &self,
        paths: impl IntoIterator<Item = &'a str>,
    ) -> io::Result<()> {
        let parents = paths
            .into_iter()
            .flat_map(|path| Path::new(path).ancestors().skip(1));
        // Only Unix can open a folder in order to fsync it.
        for parent in parents
            .collect::<BTreeSet<_>>()
            .into_iter()
            .filter(|_| cfg!(unix))
        {
            if let Ok(folder) = File::open(self.root.join(parent).join(".")) {
                folder.sync_all()?;
            }
        }
        Ok(())
    }
}

fn is_not_found(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<io::Error>()
        .is_some_and(|error| error.kind() == ErrorKind::NotFound)
}
