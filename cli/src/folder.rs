//! A folder of Markdown files: listing, reading and crash-safe writing.
//!
//! Paths are relative and use `/`. Hidden entries are ignored, and symbolic links are never followed.

pub(crate) mod paths;
pub(crate) mod rename;

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Component, Path, PathBuf};
use std::time::SystemTime;

use anyhow::{bail, ensure, Context as _, Result};

pub(crate) const FILE_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone)]
pub(crate) struct Folder {
    pub(crate) root: PathBuf,
}

/// File metadata that changes whenever the file is written or replaced.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    length: u64,
    modified: Option<SystemTime>,
    #[cfg(unix)]
    inode: (u64, i64, i64),
}

impl Fingerprint {
    fn of(metadata: &Metadata) -> Self {
        #[cfg(unix)]
        use std::os::unix::fs::MetadataExt as _;
        Self {
            length: metadata.len(),
            modified: metadata.modified().ok(),
            #[cfg(unix)]
            inode: (metadata.ino(), metadata.ctime(), metadata.ctime_nsec()),
        }
    }
}

#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) files: BTreeMap<String, Fingerprint>,
    /// Files and subfolders that cannot be used, with the reason.
    pub(crate) skipped: BTreeMap<String, String>,
    /// The number of files that are not Markdown.
    pub(crate) ignored: u64,
}

impl Listing {
    /// Returns whether a file is known to be absent. Returns `false` for a path in an unreadable subfolder.
    pub(crate) fn lacks(&self, path: &str) -> bool {
        !self.files.contains_key(path)
            && !self
                .skipped
                .keys()
                .any(|skipped| Path::new(path).starts_with(skipped))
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

    pub(crate) fn list(&self) -> Result<Listing> {
        let mut listing = Listing::default();
        self.list_into("", &mut listing)
            .with_context(|| format!("cannot read {}", self.root.display()))?;
        Ok(listing)
    }

    fn list_into(&self, prefix: &str, listing: &mut Listing) -> Result<()> {
        for entry in fs::read_dir(self.root.join(prefix))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with('.') {
                continue;
            }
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
        if !is_folder && !paths::is_markdown(path) {
            listing.ignored += 1;
            return Ok(());
        }
        ensure!(
            entry.file_name().to_str().is_some(),
            "the name is not valid Unicode; rename it"
        );
        ensure!(!kind.is_symlink(), "symbolic links are not followed");
        if is_folder {
            return self.list_into(&format!("{path}/"), listing);
        }
        ensure!(kind.is_file(), "it is not a regular file");
        ensure!(
            !path.contains(char::is_control),
            "the name contains a control character; rename it"
        );
        listing
            .files
            .insert(path.to_owned(), Fingerprint::of(&entry.metadata()?));
        Ok(())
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
        fs::create_dir_all(resolved.parent().unwrap_or(&self.root))?;
        Ok(resolved)
    }

    /// Reads a file, or returns `None` if it does not exist.
    pub(crate) fn read(&self, path: &str) -> Result<Option<Vec<u8>>> {
        let read = || {
            let path = self.resolve(path)?;
            let metadata = fs::metadata(&path)?;
            ensure!(metadata.is_file(), "it is not a regular file");
            ensure!(
                metadata.len() <= FILE_BYTES_MAX,
                "the file exceeds the limit of 16 MiB; split it"
            );
            Ok(Some(fs::read(path)?))
        };
        read().or_else(|error| {
            if is_not_found(&error) {
                Ok(None)
            } else {
                Err(error)
            }
        })
    }

    /// Reads a file, or returns `None` if it has changed since the folder was scanned.
    pub(crate) fn read_unchanged(
        &self,
        path: &str,
        listed: Fingerprint,
    ) -> Result<Option<Vec<u8>>> {
        let bytes = self.read(path)?;
        let is_unchanged =
            fs::metadata(self.resolve(path)?).is_ok_and(|it| Fingerprint::of(&it) == listed);
        Ok(bytes.filter(|_| is_unchanged))
    }

    /// Creates or replaces a file atomically, and keeps its permissions.
    pub(crate) fn write(&self, path: &str, bytes: &[u8]) -> Result<()> {
        let path = self.prepare(path)?;
        let mut file = tempfile::Builder::new()
            .make_in(path.parent().unwrap_or(&self.root), |path| {
                File::create_new(path)
            })?;
        if let Ok(metadata) = fs::metadata(&path) {
            file.as_file().set_permissions(metadata.permissions())?;
        }
        file.write_all(bytes)?;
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
            .take_while(|it| *it != self.root)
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
            .collect::<std::collections::BTreeSet<_>>()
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
