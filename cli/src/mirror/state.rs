//! The mirror's persistent state and crash recovery.
//!
//! ```text
//! .driftwood/state.json   the mirrored files, and the merges and writes in progress
//! .driftwood/bases/       each file's last synced content (its merge base), named by its SHA-256
//! .driftwood/staged/      new content before a write, and the displaced content after it
//! .driftwood/trash/       removed files, in subfolders named by the time of removal
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs::{self, File, TryLockError};
use std::mem::take;

use anyhow::{bail, ensure, Context as _, Result};
use driftwood_client::storage::{make_folder, Transaction};
use driftwood_client::{now, text, DocumentName};
use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use serde::{Deserialize, Serialize};

use super::log::Log;
use crate::folder::{paths, Folder};
use crate::markdown::Markdown;
use crate::names::Names;

pub(super) const LOCK: &str = ".driftwood/lock";
const STATE: &str = ".driftwood/state.json";
const BASES: &str = ".driftwood/bases";
const STAGED: &str = ".driftwood/staged";
const TRASH: &str = ".driftwood/trash";
const FORMAT: u32 = 1;

pub(super) type Entries = BTreeMap<DocumentName, Entry>;

/// A mirrored file.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) path: String,
    /// The hash of the merge base: the content that was last read from the file or written to it.
    pub(super) base: String,
    /// Whether the last sync wrote the note to the file, rather than reading the file. If so, an editor that has the file open
    /// may still show the older content.
    pub(super) is_from_note: bool,
    /// The note's version vector at a point when the note contained the file's last synced content.
    version: Vec<(u64, u64)>,
}

impl Entry {
    /// Returns `false` if the local note has lost changes, as after `forget` or a restored backup.
    pub(super) fn is_included_in(&self, version: &VersionVector) -> bool {
        self.version
            .iter()
            .all(|&(replica, seq)| version.get(ReplicaId::new(replica)) >= seq)
    }
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
struct StateFile {
    format: u32,
    entries: BTreeMap<String, Entry>,
    merges: BTreeMap<String, Entry>,
    writes: BTreeMap<String, Entry>,
}

pub(super) struct State {
    pub(super) folder: Folder,
    pub(super) entries: Entries,
    /// Files whose edits are merged into their note but not yet stored. Recorded for crash recovery.
    pub(super) merges: Entries,
    /// File writes in progress. After a crash, each may or may not have happened.
    pub(super) writes: Entries,
    saved: StateFile,
}

/// Creates the `.driftwood` state folder and locks it against a second `driftwood mirror` process.
pub(super) fn lock(folder: &Folder) -> Result<File> {
    let create = || -> Result<File> {
        for path in [".driftwood", BASES, STAGED] {
            make_folder(&folder.resolve(path)?)?;
        }
        fs::write(folder.resolve(".driftwood/.gitignore")?, "*\n")?;
        Ok(File::create(folder.resolve(LOCK)?)?)
    };
    let file = create().with_context(|| format!("cannot write to {}", folder.root.display()))?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => bail!(
            "another `driftwood mirror` is running on {}",
            folder.root.display()
        ),
        result => result
            .context("cannot lock the mirrored folder")
            .map(|()| file),
    }
}

pub(super) fn hash(bytes: &[u8]) -> String {
    let mut hex = String::new();
    for byte in ring::digest::digest(&ring::digest::SHA256, bytes).as_ref() {
        let _ = write!(hex, "{byte:02x}");
    }
    hex
}

/// Renders a note as a Markdown file and hashes the bytes.
pub(super) fn note_hash(doc: &Doc) -> String {
    hash(&Markdown::of(doc).render())
}

pub(super) fn staged_path(document: &DocumentName) -> String {
    format!("{STAGED}/{}", hash(document.as_str().as_bytes()))
}

pub(super) fn trash_path(path: &str) -> String {
    format!("{TRASH}/{}/{path}", now().as_millis())
}

impl State {
    /// Loads the state, and determines which of the merges and writes that a crash interrupted took effect.
    pub(super) fn recover(
        folder: &Folder,
        transaction: &Transaction,
        log: &mut Log,
    ) -> Result<Self> {
        let mut state = Self::load(folder).with_context(|| {
            format!(
                "cannot read {}; delete it to match files and notes afresh",
                folder.root.join(STATE).display()
            )
        })?;
        let names = Names::read(transaction);
        for (document, entry) in take(&mut state.merges) {
            let was_stored = transaction
                .version(&document)
                .is_ok_and(|it| entry.is_included_in(&it));
            if was_stored && names.listed.contains_key(&document) {
                state.entries.insert(document, entry);
            }
        }
        state.finish_writes(log)?;
        state.save()?;
        Ok(state)
    }

    fn load(folder: &Folder) -> Result<Self> {
        fn parse_keys<T: Clone>(map: &BTreeMap<String, T>) -> Result<BTreeMap<DocumentName, T>> {
            map.iter()
                .map(|(key, value)| Ok((DocumentName::new(key)?, value.clone())))
                .collect()
        }
        let path = folder.resolve(STATE)?;
        let saved = if path.try_exists()? {
            serde_json::from_str(&text::read(path)?)?
        } else {
            StateFile::default()
        };
        ensure!(
            saved.format <= FORMAT,
            "a newer version of driftwood wrote it"
        );
        Ok(Self {
            folder: folder.clone(),
            entries: parse_keys(&saved.entries)?,
            merges: parse_keys(&saved.merges)?,
            writes: parse_keys(&saved.writes)?,
            saved,
        })
    }

    /// Saves the state durably if it has changed, and removes the files that it no longer refers to.
    pub(super) fn save(&mut self) -> Result<()> {
        fn format_keys<T: Clone>(map: &BTreeMap<DocumentName, T>) -> BTreeMap<String, T> {
            map.iter()
                .map(|(key, value)| (key.to_string(), value.clone()))
                .collect()
        }
        let file = StateFile {
            format: FORMAT,
            entries: format_keys(&self.entries),
            merges: format_keys(&self.merges),
            writes: format_keys(&self.writes),
        };
        if file == self.saved {
            return Ok(());
        }
        let entries = self
            .entries
            .values()
            .chain(self.writes.values())
            .chain(self.merges.values());
        let needed = entries
            .map(|entry| format!("{BASES}/{}", entry.base))
            .chain(self.writes.keys().map(staged_path))
            .collect::<BTreeSet<_>>();
        // Fsync the folders `bases/` and `staged/`. The paths in `needed` are sorted, so the first and the last path cover
        // every folder in use.
        self.folder.sync_parents(
            needed
                .first()
                .into_iter()
                .chain(needed.last())
                .map(String::as_str),
        )?;
        self.folder
            .write(STATE, &serde_json::to_vec(&file)?)
            .context("cannot save the mirror's state")?;
        self.folder.sync_parents([STATE])?;
        self.saved = file;
        for subfolder in [BASES, STAGED] {
            for file in fs::read_dir(self.folder.prepare(subfolder)?)
                .into_iter()
                .flatten()
                .flatten()
            {
                if !needed.contains(&format!("{subfolder}/{}", file.file_name().display())) {
                    fs::remove_file(file.path())?;
                }
            }
        }
        Ok(())
    }

    /// Stores `base`, a file's content for later three-way merges, and returns an entry that refers to it.
    pub(super) fn new_entry(
        &self,
        path: &str,
        base: &[u8],
        version: &VersionVector,
    ) -> Result<Entry> {
        let version = version
            .iter()
            .map(|(replica, seq)| (replica.get(), seq))
            .collect();
        let entry = Entry {
            path: path.to_owned(),
            base: hash(base),
            is_from_note: false,
            version,
        };
        self.folder
            .write(&format!("{BASES}/{}", entry.base), base)
            .context("cannot save the mirror's state")?;
        Ok(entry)
    }

    /// Reads a file's last synced content. Returns `None` if the stored copy is missing or damaged.
    pub(super) fn base(&self, entry: &Entry) -> Option<Vec<u8>> {
        self.folder
            .read(&format!("{BASES}/{}", entry.base))
            .ok()?
            .filter(|bytes| hash(bytes) == entry.base)
    }

    /// Completes the pending file writes. A write swaps the target with a staged file, so the staged file's content shows
    /// whether the write happened. If the replaced file had edits that were not merged into its note, it is kept as a conflict
    /// copy.
    pub(super) fn finish_writes(&mut self, log: &mut Log) -> Result<()> {
        if self.writes.is_empty() {
            return Ok(());
        }
        self.folder
            .sync_parents(self.writes.values().map(|entry| entry.path.as_str()))?;
        for (document, entry) in take(&mut self.writes) {
            let staged = staged_path(&document);
            let is_old_base = |bytes: &[u8]| {
                self.entries
                    .get(&document)
                    .is_some_and(|old| old.base == hash(bytes))
            };
            match self.folder.read(&staged) {
                Ok(None) => {}
                Ok(Some(bytes)) if hash(&bytes) == entry.base => continue,
                Ok(Some(bytes)) if is_old_base(&bytes) => {
                    // Front matter fields are last-writer-wins, so a concurrent write may have overwritten a value from the
                    // replaced file. If the new file lacks any of its front matter lines, keep the replaced file in the trash.
                    let [old, new] = [bytes, self.base(&entry).unwrap_or_default()]
                        .map(|it| Markdown::parse(&it).unwrap_or_default());
                    if !new.keeps_front_matter_of(&old) {
                        self.move_to_trash(&staged, &entry.path)?;
                    }
                }
                _ => self.keep_conflict(&staged, &entry.path, log)?,
            }
            self.entries.insert(document, entry);
        }
        self.save()
    }

    /// Moves `source` to a conflict copy beside `path`. The copy becomes a note of its own.
    pub(super) fn keep_conflict(&self, source: &str, path: &str, log: &mut Log) -> Result<()> {
        let is_free = |path: &str| {
            fs::symlink_metadata(self.folder.root.join(path)).is_err()
                && self.entries.values().all(|it| it.path != path)
        };
        let copy = paths::sibling(path, " (conflict)", is_free);
        self.folder.relocate(source, &copy)?;
        log.action("conflict", path, Some(&copy));
        Ok(())
    }

    /// Moves `source` to the trash under the name `path`, and returns its new path.
    pub(super) fn move_to_trash(&self, source: &str, path: &str) -> Result<String> {
        let target = trash_path(path);
        self.folder.relocate(source, &target).map(|()| target)
    }
}

#[cfg(test)]
mod tests {
    use driftwood_client::storage::Storage;

    use super::*;
    use crate::folder::rename::exchange;

    #[test]
    fn recovery_detects_interrupted_writes_and_keeps_concurrent_editor_saves() -> Result<()> {
        for (on_disk, exchanged, base, conflict) in [
            ("old", false, "old", None),
            ("old", true, "new", None),
            ("saved", true, "new", Some("saved")),
        ] {
            let dir = tempfile::tempdir()?;
            let (folder, document) = (Folder::open(dir.path())?, DocumentName::new("a")?);
            let mut state = State::load(&folder)?;
            folder.write("a.md", on_disk.as_bytes())?;
            folder.write(&staged_path(&document), b"new")?;
            let [old, new] =
                [b"old", b"new"].map(|it| state.new_entry("a.md", it, &VersionVector::new()));
            state.entries.insert(document.clone(), old?);
            state.writes.insert(document.clone(), new?);
            state.save()?;
            if exchanged {
                exchange(
                    &folder.resolve(&staged_path(&document))?,
                    &folder.resolve("a.md")?,
                )?;
            }
            let transaction = Storage::open(dir.path().join(".data"))?.transaction()?;
            let state = State::recover(&folder, &transaction, &mut Log::new(false))?;
            assert_eq!(state.base(&state.entries[&document]), Some(base.into()));
            assert_eq!(folder.read("a (conflict).md")?, conflict.map(Vec::from));
        }
        Ok(())
    }
}
