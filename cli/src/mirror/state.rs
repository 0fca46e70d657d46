//! The mirror's persistent state and crash recovery.
//!
//! ```text
//! .driftwood/state.json   the mirrored files, and the merges, writes and uploads in progress
//! .driftwood/source.json  see `crate::source`
//! .driftwood/recent.json  the changes to that file, so that a save does not rewrite the entries of all files
//! .driftwood/bases/       each note's last synced content (its merge base) and last edit, named by its SHA-256
//! .driftwood/staged/      new content before a write, and the displaced content after it
//! .driftwood/displaced/   replaced notes, for as long as a program may still be writing to them
//! .driftwood/incoming/    downloaded attachments that are not staged yet
//! .driftwood/trash/       removed and replaced files, in subfolders named by the time
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::mem::take;

use anyhow::{Context as _, Result, bail, ensure};
use driftwood_client::DocumentName;
use driftwood_client::storage::make_folder;
use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use serde::{Deserialize, Serialize};

use super::crossing::{self, Memory, OwnEdit};
use super::files::{Files, hash};
use super::log::Log;
use super::vanished::Guard;
use super::{displaced, origin, trash};
use crate::batch::Batch;
use crate::diff::loses_text;
use crate::folder::git::Head;
use crate::folder::paths::{self, FileSystem, is_markdown};
use crate::folder::{FileId, Folder, Metadata};
use crate::markdown::{Markdown, plain_text};

pub(crate) const LOCK: &str = ".driftwood/lock";
const STATE: &str = ".driftwood/state.json";
const RECENT: &str = ".driftwood/recent.json";
/// [`STATE`] is rewritten once more documents than this have changed.
const RECENT_MAX: usize = 128;
const BASES: &str = ".driftwood/bases";
const STAGED: &str = ".driftwood/staged";
const INCOMING: &str = ".driftwood/incoming";
/// Format 2 adds attachments, and most fields that have defaults. Format 3 adds guessed renames. Format 4 adds `edits` and
/// [`RECENT`]. Format 5 adds `refill_id`, `is_author` and `has_erased_text`. Format 6 has the same fields. It keeps out earlier
/// releases, which would ignore the folder's source and mix its notes with others. Format 7 adds `erased`,
/// `periods_ms` and `surroundings`.
const FORMAT: u32 = 7;
const FORMAT_WITH_SOURCE: u32 = 6;
const FORMAT_WITH_RECENT: u32 = 4;
/// How many replaced bases are kept per file, to recognise a save from an outdated editor buffer.
const EARLIER_BASES_MAX: usize = 8;

pub(super) type Entries = BTreeMap<DocumentName, Entry>;

/// A mirrored file.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Entry {
    /// Where the file was last seen.
    pub(super) path: String,
    /// The path that the note's name stood for at the last sync. It is the merge base for renames.
    #[serde(default)]
    pub(super) name: String,
    /// The target of a move that the mirror has begun. Finding the file there does not mean that the user renamed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) moving_to: Option<String>,
    /// Set while the note's pending rename rests only on the file's content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) guess: Option<Guess>,
    #[serde(default)]
    pub(super) id: Option<FileId>,
    /// The file's metadata when it was last found to equal the base. While that stays the same, the file is not read.
    #[serde(default)]
    pub(super) metadata: Option<Metadata>,
    /// The hash of the merge base: the content that was last read from the file or written to it.
    pub(super) base: String,
    /// Bases that the mirror or git has replaced since the user's last save. An editor may still show one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) earlier: Vec<String>,
    /// From when and until when the file had each of those bases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    periods_ms: Vec<[u64; 2]>,
    /// The fingerprints of the passages that an erasure has removed from those bases.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) erased: BTreeSet<String>,
    /// Whether the last sync wrote the note to the file, rather than reading the file.
    pub(super) is_from_note: bool,
    /// Whether this write replaces a version that lost against a concurrent one, and that must become a conflict copy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_conflict: bool,
    /// Whether this mirror has imported or edited the note. Any other mirror may lack write access.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_author: bool,
    /// Whether `version` includes an erasure whose text may still be in the mirror's copies.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_erased_text: bool,
    /// The note's version vector at a point when the note contained the file's last synced content.
    version: Vec<(u64, u64)>,
}

/// The stored state of the folder as a whole.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Surroundings {
    /// See [`checkout`](super::checkout).
    pub(super) home: Option<Head>,
    /// The files that were edited on another branch. Writing their notes to them would make git refuse to return to its home.
    #[serde(default)]
    pub(super) pinned: BTreeSet<String>,
    pub(super) guard: Guard,
}

/// A rename that may be a misreading of the moment in which an editor has moved a file away to save it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Guess {
    pub(super) from: String,
    pub(super) since_ms: u64,
}

/// A change that is stored, but that the relay may not have yet.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Unconfirmed {
    pub(super) path: String,
    /// The hash of the file that was merged or deleted. It is empty for a repair.
    pub(super) base: String,
    /// `None` if the file was deleted.
    pub(super) edit: Option<Receipt>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Receipt {
    /// The note's encoded version right after the edit.
    pub(super) after: Vec<u8>,
}

/// The hashes of a note's file before and after each edit by this mirror that may still be one of its heads.
type Edits = Vec<[String; 2]>;

impl Entry {
    pub(super) fn new(path: &str, base: String, version: &VersionVector) -> Self {
        Self {
            path: path.to_owned(),
            name: path.to_owned(),
            base,
            version: version
                .iter()
                .map(|(replica, seq)| (replica.get(), seq))
                .collect(),
            ..Self::default()
        }
    }

    /// Takes over the earlier bases of the entry that this one replaces, and adds its base.
    pub(super) fn succeed(&mut self, old: &Self, now_ms: u64) {
        self.erased.clone_from(&old.erased);
        self.earlier = old.earlier.iter().chain([&old.base]).cloned().collect();
        self.periods_ms.clone_from(&old.periods_ms);
        self.periods_ms.resize(old.earlier.len(), [0, 0]);
        let since_ms = self.periods_ms.last().map_or(0, |it| it[1]);
        self.periods_ms.push([since_ms, now_ms]);
        // An editor most likely has the user's last save, a recent base, or one that the file had for a long time.
        let likelihood = |at: &usize| {
            let [since_ms, until_ms] = self.periods_ms[*at];
            1_000 * until_ms.saturating_sub(since_ms) / (now_ms.abs_diff(until_ms) + 1)
        };
        let least = (1..old.earlier.len()).min_by_key(likelihood);
        if let Some(at) = least.filter(|_| self.earlier.len() > EARLIER_BASES_MAX) {
            self.earlier.remove(at);
            self.periods_ms.remove(at);
        }
    }

    /// Returns `false` if the local note lacks changes that the file has, as in a new data folder or a restored backup.
    pub(super) fn is_included_in(&self, version: &VersionVector) -> bool {
        self.version
            .iter()
            .all(|&(replica, seq)| version.get(ReplicaId::new(replica)) >= seq)
    }

    /// Returns whether the file or the mirror's copies of it may hold text that `doc` has erased.
    pub(super) fn predates_erasure(&self, doc: &Doc) -> bool {
        let version = self
            .version
            .iter()
            .map(|&(id, seq)| (ReplicaId::new(id), seq));
        self.has_erased_text
            || (is_markdown(&self.path) && doc.has_erasures_since(&version.collect()))
    }

    /// Returns whether the base was rendered from exactly this version of the note.
    pub(super) fn shows(&self, version: &VersionVector) -> bool {
        let version = version.iter().map(|(replica, seq)| (replica.get(), seq));
        self.is_from_note && version.eq(self.version.iter().copied())
    }

    /// Records where a scan has found the file.
    pub(super) fn follow(&mut self, path: &str, id: Option<FileId>, now_ms: u64) {
        let is_certain = (id.is_some() && id == self.id) || self.moving_to.as_deref() == Some(path);
        if path == self.name || self.guess.as_ref().is_some_and(|it| it.from == path) {
            self.guess = None;
        } else if path != self.path && !is_certain {
            self.guess = Some(Guess {
                from: self.path.clone(),
                since_ms: now_ms,
            });
        }
        self.found_at(path, id);
    }

    pub(super) fn found_at(&mut self, path: &str, id: Option<FileId>) {
        if self.moving_to.take().is_some_and(|it| it == path) {
            path.clone_into(&mut self.name);
        }
        path.clone_into(&mut self.path);
        self.id = id;
    }
}

/// The content of [`STATE`] or of [`RECENT`].
#[derive(Default, Serialize, Deserialize)]
struct StateFile<M> {
    format: u32,
    /// Grows with each rewrite of [`STATE`]. [`RECENT`] applies only to a state with the same number.
    #[serde(default)]
    generation: u64,
    /// In [`RECENT`], the documents for which it replaces `entries` and `edits`. It replaces the other fields whole.
    #[serde(default)]
    changed: BTreeSet<String>,
    /// When this folder's trash began to expire. Format 1 kept the trash forever.
    #[serde(default)]
    expiring_since_ms: Option<u64>,
    /// The [`Batch::refill_id`] for which all attachments were last offered to the relay.
    #[serde(default)]
    refill_id: Option<u64>,
    #[serde(default)]
    surroundings: Surroundings,
    entries: M,
    merges: M,
    writes: M,
    #[serde(default)]
    unconfirmed: BTreeMap<String, Unconfirmed>,
    #[serde(default)]
    edits: BTreeMap<String, Edits>,
}

type SavedState = StateFile<BTreeMap<String, Entry>>;

impl SavedState {
    /// Also returns whether [`STATE`] must be rewritten before the next change is saved.
    fn read(files: &dyn Files) -> Result<(Self, bool)> {
        let parse = |path| -> Result<Option<Self>> {
            let bytes = files.read_all(path)?;
            Ok(bytes.map(|it| serde_json::from_slice(&it)).transpose()?)
        };
        let (mut state, recent) = match parse(STATE)? {
            Some(state) => (state, parse(RECENT)?),
            None => (Self::default(), parse(RECENT).unwrap_or_default()),
        };
        ensure!(
            state.format <= FORMAT,
            "a newer version of driftwood wrote it"
        );
        let latest = recent.as_ref().map_or(0, |it| it.generation);
        let is_outdated = state.format < FORMAT;
        if state.format < FORMAT_WITH_RECENT || latest > state.generation {
            state.generation = state.generation.max(latest);
            return Ok((state, true));
        }
        let Some(mut recent) = recent.filter(|it| it.generation == state.generation) else {
            return Ok((state, is_outdated));
        };
        for name in &recent.changed {
            state.entries.remove(name);
            state.edits.remove(name);
        }
        recent.entries.append(&mut state.entries);
        recent.edits.append(&mut state.edits);
        Ok((recent, is_outdated))
    }
}

pub(super) struct State {
    pub(super) files: Box<dyn Files>,
    pub(super) file_system: FileSystem,
    pub(super) expiring_since_ms: u64,
    refill_id: Option<u64>,
    surroundings: Surroundings,
    entries: Entries,
    /// Whether the texts of a note without an entry may still be stored.
    has_dropped_entry: bool,
    /// Files whose edits are merged into their note but not yet stored. Recorded for crash recovery.
    merges: Entries,
    /// File writes in progress. After a crash, each may or may not have happened.
    writes: Entries,
    unconfirmed: BTreeMap<DocumentName, Unconfirmed>,
    edits: BTreeMap<String, Edits>,
    generation: u64,
    /// The documents whose entry or edits differ from those in [`STATE`].
    changed: BTreeSet<String>,
    needs_rewrite: bool,
    /// The number of changes to this state, and the number that is saved.
    revision: u64,
    saved_revision: u64,
}

/// Creates the `.driftwood` state folder and locks it against a second `driftwood mirror` process.
pub(crate) fn lock(folder: &Folder) -> Result<File> {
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

/// Returns whether a release that recorded no source was the last to mirror a folder.
pub(crate) fn predates_sources(folder: &Folder) -> bool {
    SavedState::read(folder).is_ok_and(|(it, _)| (1..FORMAT_WITH_SOURCE).contains(&it.format))
}

/// Returns whether a folder has a file that has been synced.
pub(crate) fn has_notes(folder: &Folder) -> bool {
    SavedState::read(folder).is_ok_and(|(it, _)| !it.entries.is_empty())
}

pub(super) fn staged_path(document: &DocumentName) -> String {
    format!("{STAGED}/{}", hash(document.as_str().as_bytes()))
}

/// Returns where the download of an attachment with this hash must be put.
pub(crate) fn incoming_path(document: &DocumentName, content: &str) -> String {
    format!(
        "{INCOMING}/{}-{content}",
        hash(document.as_str().as_bytes())
    )
}

impl State {
    /// Loads the state, and determines which of the merges and writes that a crash interrupted took effect.
    pub(super) fn recover(
        files: Box<dyn Files>,
        mut batch: Batch,
        log: &mut Log,
        now_ms: u64,
    ) -> Result<Self> {
        let mut state = Self::load(files, now_ms).with_context(|| {
            format!("cannot read {STATE} in the mirrored folder; delete it to match files and notes afresh")
        })?;
        for (document, mut entry) in take(&mut state.merges) {
            let was_stored = batch
                .version(&document)
                .is_ok_and(|it| entry.is_included_in(&it));
            // A new note exists only if the notebook was stored too. Otherwise its file is imported again.
            let exists = batch.names.contains(&document) || state.entries.contains_key(&document);
            if was_stored && exists {
                // The crash may have come before the notebook was stored, so the note is listed again, which wins over a
                // concurrent deletion, and a rename is repeated.
                batch.list(&document)?;
                if let Some(old) = state.entries.get(&document) {
                    entry.name.clone_from(&old.name);
                }
                state.set(document, Some(entry));
            }
            state.revision += 1;
        }
        batch.store()?;
        drop(batch);
        state.finish_writes(log, now_ms)?;
        state.save()?;
        Ok(state)
    }

    fn load(files: Box<dyn Files>, now_ms: u64) -> Result<Self> {
        fn parse(map: BTreeMap<String, Entry>) -> Result<Entries> {
            let entries = map.into_iter().map(|(key, mut entry)| {
                if entry.name.is_empty() {
                    entry.name.clone_from(&entry.path);
                }
                Ok((DocumentName::new(&key)?, entry))
            });
            entries.collect()
        }
        let (mut saved, needs_rewrite) = SavedState::read(&*files)?;
        if saved.format <= FORMAT_WITH_RECENT {
            for (name, entry) in &mut saved.entries {
                entry.is_author = !entry.is_from_note || saved.edits.contains_key(name);
            }
        }
        Ok(Self {
            file_system: FileSystem {
                ignores_case: files.metadata(&LOCK.replace("lock", "LOCK")).is_some(),
            },
            files,
            expiring_since_ms: saved.expiring_since_ms.unwrap_or(now_ms),
            refill_id: saved.refill_id,
            surroundings: saved.surroundings,
            has_dropped_entry: false,
            entries: parse(saved.entries)?,
            merges: parse(saved.merges)?,
            writes: parse(saved.writes)?,
            unconfirmed: (saved.unconfirmed.into_iter())
                .map(|(key, change)| Ok((DocumentName::new(&key)?, change)))
                .collect::<Result<_>>()?,
            edits: saved.edits,
            generation: saved.generation,
            changed: saved.changed,
            needs_rewrite,
            revision: 0,
            saved_revision: 0,
        })
    }

    pub(super) fn entries(&self) -> &Entries {
        &self.entries
    }

    pub(super) fn refill_id(&self) -> Option<u64> {
        self.refill_id
    }

    pub(super) fn set_refill_id(&mut self, id: u64) {
        self.refill_id = Some(id);
        self.revision += 1;
    }

    pub(super) fn surroundings(&self) -> &Surroundings {
        &self.surroundings
    }

    pub(super) fn set_surroundings(&mut self, surroundings: Surroundings) {
        self.revision += u64::from(self.surroundings != surroundings);
        self.surroundings = surroundings;
    }

    pub(super) fn writes(&self) -> &Entries {
        &self.writes
    }

    pub(super) fn unconfirmed(&self) -> &BTreeMap<DocumentName, Unconfirmed> {
        &self.unconfirmed
    }

    pub(super) fn set_unconfirmed(&mut self, document: DocumentName, change: Option<Unconfirmed>) {
        self.revision += 1;
        match change {
            Some(change) => self.unconfirmed.insert(document, change),
            None => self.unconfirmed.remove(&document),
        };
    }

    /// Remembers an edit that is about to be made to `doc`. The earlier ones stay while `doc` needs them, because a crash may
    /// prevent this one.
    pub(super) fn remember_edit(
        &mut self,
        document: &DocumentName,
        doc: &Doc,
        texts: [&[u8]; 2],
    ) -> Result<()> {
        texts.iter().try_for_each(|it| self.store_base(it))?;
        let edits = self.edits.entry(document.to_string()).or_default();
        edits.retain(|[_, after]| crossing::needs_text(doc, after));
        edits.insert(0, texts.map(hash));
        self.changed.insert(document.to_string());
        self.revision += 1;
        Ok(())
    }

    /// Replaces the text that only the earlier bases have with fingerprints.
    pub(super) fn redact(&self, entry: &mut Entry) -> Result<()> {
        let base = self.base_text(&entry.base).unwrap_or_default();
        for earlier in &mut entry.earlier {
            let text = self.base_text(earlier).unwrap_or_else(|| base.clone());
            let rest = origin::redact(&text, &base, &mut entry.erased);
            self.store_base(rest.as_bytes())?;
            *earlier = hash(rest.as_bytes());
        }
        Ok(())
    }

    /// Forgets all text of a note that is not in its base, which equals the note at `version`. [`Self::remove_unused`] then deletes it.
    pub(super) fn forget_earlier_texts(
        &mut self,
        document: &DocumentName,
        version: &VersionVector,
    ) -> Result<()> {
        let mut entry = Entry {
            has_erased_text: false,
            version: version.iter().map(|(id, seq)| (id.get(), seq)).collect(),
            ..self.entries[document].clone()
        };
        self.redact(&mut entry)?;
        if let Some(edits) = self.edits.get_mut(document.as_str()) {
            // An edit that resulted in the base may still cross another, so its result stays.
            edits.retain(|[_, after]| *after == entry.base);
            for [before, after] in edits {
                before.clone_from(after);
            }
        }
        self.set(document.clone(), Some(entry));
        Ok(())
    }

    pub(super) fn remembers_edits(&self, document: &DocumentName) -> bool {
        self.edits.contains_key(document.as_str())
    }

    pub(super) fn memory(&self, document: &DocumentName) -> Memory {
        let edits = self.edits.get(document.as_str()).into_iter().flatten();
        let edits = edits.filter_map(|[before, after]| {
            let (before, after) = self.base(before).zip(self.base(after))?;
            Some(OwnEdit { before, after })
        });
        Memory {
            edits: edits.collect(),
            is_unconfirmed: (self.unconfirmed.get(document)).is_some_and(|it| it.edit.is_some()),
            file: (self.entries.get(document)).and_then(|it| self.base(&it.base)),
        }
    }

    /// Returns a number that grows with each change to the state.
    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// Replaces a note's entry, or stops tracking its file.
    pub(super) fn set(&mut self, document: DocumentName, entry: Option<Entry>) {
        if self.entries.get(&document) == entry.as_ref() {
            return;
        }
        self.revision += 1;
        self.changed.insert(document.to_string());
        self.has_dropped_entry |= entry.is_none();
        match entry {
            Some(entry) => self.entries.insert(document, entry),
            None => self.entries.remove(&document),
        };
    }

    pub(super) fn set_merges(&mut self, merges: Entries) {
        self.revision += u64::from(self.merges != merges);
        self.merges = merges;
    }

    /// Records that the note's staged file is about to be put in place.
    pub(super) fn begin_write(&mut self, document: DocumentName, entry: Entry) {
        self.revision += 1;
        self.writes.insert(document, entry);
    }

    /// Saves the state durably if it has changed.
    pub(super) fn save(&mut self) -> Result<()> {
        fn by_name(entries: &Entries) -> BTreeMap<&str, &Entry> {
            entries
                .iter()
                .map(|(key, entry)| (key.as_str(), entry))
                .collect()
        }
        let is_whole = self.needs_rewrite || self.changed.len() > RECENT_MAX;
        if self.saved_revision == self.revision && !is_whole {
            return Ok(());
        }
        let (path, entries, edits) = if is_whole {
            self.generation += 1;
            self.changed.clear();
            (STATE, by_name(&self.entries), self.edits.clone())
        } else {
            let entries = self.changed.iter().filter_map(|name| {
                Some((
                    name.as_str(),
                    self.entries.get(&DocumentName::new(name).ok()?)?,
                ))
            });
            let edits = self
                .changed
                .iter()
                .filter_map(|name| Some((name.clone(), self.edits.get(name)?.clone())));
            (RECENT, entries.collect(), edits.collect())
        };
        let file = StateFile {
            format: FORMAT,
            generation: self.generation,
            changed: self.changed.clone(),
            expiring_since_ms: Some(self.expiring_since_ms),
            refill_id: self.refill_id,
            surroundings: self.surroundings.clone(),
            entries,
            merges: by_name(&self.merges),
            writes: by_name(&self.writes),
            unconfirmed: (self.unconfirmed.iter())
                .map(|(key, change)| (key.to_string(), change.clone()))
                .collect(),
            edits,
        };
        // The bases and staged files that the state refers to must be durable first.
        self.files
            .sync_parents(&[&format!("{BASES}/*"), &format!("{STAGED}/*")])?;
        self.files
            .write(path, &serde_json::to_vec(&file)?)
            .context("cannot save the mirror's state")?;
        self.files.sync_parents(&[path])?;
        (self.saved_revision, self.needs_rewrite) = (self.revision, false);
        Ok(())
    }

    /// Deletes the bases and staged files that the state no longer refers to.
    pub(super) fn remove_unused(&mut self) -> Result<()> {
        let count = self.edits.len();
        self.edits.retain(|name, _| {
            DocumentName::new(name).is_ok_and(|it| {
                self.entries.contains_key(&it) || self.unconfirmed.contains_key(&it)
            })
        });
        self.needs_rewrite |= self.edits.len() != count || !self.changed.is_empty();
        self.save()?;
        let entries = self.entries.values().chain(self.writes.values());
        let needed: BTreeSet<String> = entries
            .flat_map(|entry| entry.earlier.iter().chain([&entry.base]))
            .chain(self.unconfirmed.values().map(|it| &it.base))
            .chain(self.edits.values().flatten().flatten())
            .map(|base| format!("{BASES}/{base}"))
            .chain(self.writes.keys().map(staged_path))
            .collect();
        for folder in [BASES, STAGED] {
            for name in self.files.children(folder) {
                let path = format!("{folder}/{name}");
                if !needed.contains(&path) {
                    self.files.remove(&path)?;
                }
            }
        }
        Ok(())
    }

    /// Deletes the texts of notes that are no longer mirrored, because a later erasure would not reach them.
    pub(super) fn remove_dropped(&mut self) -> Result<()> {
        if self.has_dropped_entry
            && self
                .unconfirmed
                .keys()
                .all(|it| self.entries.contains_key(it))
        {
            self.remove_unused()?;
            self.has_dropped_entry = false;
        }
        Ok(())
    }

    /// Deletes the downloads that an earlier run did not put in place.
    pub(super) fn remove_incoming(&self) -> Result<()> {
        self.files
            .metadata(INCOMING)
            .map_or(Ok(()), |_| self.files.remove(INCOMING))
    }

    /// Stores a note's content for later three-way merges.
    pub(super) fn store_base(&self, bytes: &[u8]) -> Result<()> {
        let name = hash(bytes);
        if self.base(&name).is_some() {
            return Ok(());
        }
        self.files
            .write(&format!("{BASES}/{name}"), bytes)
            .context("cannot save the mirror's state")
    }

    /// Reads a base. Returns `None` for an attachment, and if the stored copy is missing or damaged.
    pub(super) fn base(&self, base: &str) -> Option<Vec<u8>> {
        let bytes = self.files.read(&format!("{BASES}/{base}")).ok()?;
        bytes.filter(|bytes| hash(bytes) == base)
    }

    pub(super) fn base_text(&self, base: &str) -> Option<String> {
        plain_text(&self.base(base)?)
    }

    /// Returns whether a note's base is blank, or equals that of another note for which `counts` holds. Such content does not
    /// tell which note a file is.
    pub(super) fn is_template(
        &self,
        document: &DocumentName,
        counts: impl Fn(&DocumentName) -> bool,
    ) -> bool {
        let (entry, mut others) = (&self.entries[document], self.entries.iter());
        let is_blank = |base: Vec<u8>| Markdown::parse(&base).is_ok_and(|it| it.is_blank());
        is_markdown(&entry.path)
            && (others.any(|(name, other)| {
                other.base == entry.base
                    && name != document
                    && !paths::is_conflict_copy(&other.path)
                    && counts(name)
            }) || self.base(&entry.base).is_some_and(is_blank))
    }

    /// Completes the pending file writes. A write swaps the target with a staged file, so the staged file's content shows
    /// whether the write happened. If the replaced file had edits that were not merged into its note, it is kept as a conflict
    /// copy.
    pub(super) fn finish_writes(&mut self, log: &mut Log, now_ms: u64) -> Result<()> {
        if self.writes.is_empty() {
            return Ok(());
        }
        let paths: Vec<&str> = self
            .writes
            .values()
            .map(|entry| entry.path.as_str())
            .collect();
        self.files.sync_parents(&paths)?;
        for (document, mut entry) in take(&mut self.writes) {
            let is_conflict = take(&mut entry.is_conflict);
            let staged = staged_path(&document);
            match (self.files.hash(&staged), self.entries.get(&document)) {
                (Ok(None), _) => {}
                (Ok(Some(hash)), _) if hash == entry.base => continue,
                (Ok(Some(hash)), Some(old)) if hash == old.base && !is_conflict => {
                    let in_trash = || trash::free_path(&*self.files, &entry.path, now_ms);
                    if entry.has_erased_text {
                        self.files.remove(&staged)?;
                    } else if is_markdown(&entry.path) {
                        let texts = self.base_text(&hash).zip(self.base_text(&entry.base));
                        if texts.is_none_or(|(old, new)| loses_text(&old, &new)) {
                            let target = in_trash();
                            self.files.copy(&staged, &target)?;
                            self.files.sync_parents(&[&target])?;
                        }
                        displaced::watch(&*self.files, &staged, &document, old, now_ms)?;
                    } else {
                        self.files.relocate(&staged, &in_trash())?;
                    }
                }
                _ => {
                    let copy = paths::any_conflict_copy(&entry.path, entry.has_erased_text, |it| {
                        self.is_free(it)
                    });
                    self.files.relocate(&staged, &copy)?;
                    log.conflict(
                        &entry.path,
                        &copy,
                        "the file was changed here and elsewhere at the same moment",
                    );
                }
            }
            self.set(document, Some(entry));
        }
        self.revision += 1;
        self.save()
    }

    /// Returns whether a path has no file, and is not that of a mirrored file that is missing.
    pub(super) fn is_free(&self, path: &str) -> bool {
        self.files.metadata(path).is_none() && self.entries.values().all(|it| it.path != path)
    }
}

#[cfg(test)]
mod tests {
    use driftwood_client::storage::Storage;

    use super::*;

    #[cfg(unix)]
    #[test]
    fn text_written_to_a_replaced_file_becomes_a_conflict_copy() -> Result<()> {
        use std::io::Write as _;
        for (late, conflict) in [("", None), ("late", Some("old late"))] {
            let dir = tempfile::tempdir()?;
            let (folder, document) = (Folder::open(dir.path())?, DocumentName::new("a")?);
            let (mut state, log) = (
                State::load(Box::new(folder.clone()), 0)?,
                &mut Log::default(),
            );
            let entry = |it: &[u8]| Entry::new("a.md", hash(it), &VersionVector::new());
            let mut writer = File::create(dir.path().join("a.md"))?;
            writer.write_all(b"old ")?;
            folder.write(&staged_path(&document), b"new")?;
            state.set(document.clone(), Some(entry(b"old ")));
            state.begin_write(document.clone(), entry(b"new"));
            folder.exchange(&staged_path(&document), "a.md")?;
            state.finish_writes(log, 0)?;
            displaced::check(&state, log, 60_000)?;
            writer.write_all(late.as_bytes())?;
            displaced::check(&state, log, u64::MAX)?;
            assert_eq!(folder.read("a (conflict).md")?, conflict.map(Vec::from));
            assert!(folder.children(".driftwood/displaced").is_empty());
        }
        Ok(())
    }

    #[test]
    fn recent_changes_apply_only_to_the_state_that_they_follow() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let folder = Folder::open(dir.path())?;
        let load = || State::load(Box::new(folder.clone()), 0);
        let set = |state: &mut State, name: usize, is_present: bool| {
            let entry = Entry::new("a.md", String::new(), &VersionVector::new());
            state.set(
                DocumentName::new(&name.to_string())?,
                is_present.then_some(entry),
            );
            anyhow::Ok(())
        };
        let mut state = load()?;
        state.save()?;
        (0..=RECENT_MAX).try_for_each(|name| set(&mut state, name, true))?;
        state.save()?;
        let whole = folder.read(STATE)?;
        for (name, is_present) in [(0, false), (1_000, true)] {
            set(&mut state, name, is_present)?;
            state.save()?;
            let saved = take(&mut state.entries);
            state = load()?;
            assert!(state.entries == saved && folder.read(STATE)? == whole);
        }
        folder.remove(STATE)?;
        for _ in 0..3 {
            let mut state = load()?;
            assert!(state.entries.is_empty());
            state.needs_rewrite = true;
            state.save()?;
        }
        Ok(())
    }

    #[test]
    fn recovery_detects_interrupted_writes_and_keeps_concurrent_editor_saves() -> Result<()> {
        for (on_disk, exchanged, base, conflict) in [
            ("old", false, "old", None),
            ("old", true, "new", None),
            ("saved", true, "new", Some("saved")),
        ] {
            let dir = tempfile::tempdir()?;
            let (folder, document) = (Folder::open(dir.path())?, DocumentName::new("a")?);
            let mut state = State::load(Box::new(folder.clone()), 0)?;
            folder.write("a.md", on_disk.as_bytes())?;
            folder.write(&staged_path(&document), b"new")?;
            let [old, new] = [b"old", b"new"].map(|it| {
                state
                    .store_base(it)
                    .map(|()| Entry::new("a.md", hash(it), &VersionVector::new()))
            });
            state.set(document.clone(), Some(old?));
            state.begin_write(document.clone(), new?);
            state.save()?;
            if exchanged {
                folder.exchange(&staged_path(&document), "a.md")?;
            }
            let batch = Batch::begin(&Storage::open(dir.path().join(".data"))?)?;
            let state = State::recover(Box::new(folder.clone()), batch, &mut Log::default(), 0)?;
            assert_eq!(
                state.base(&state.entries[&document].base),
                Some(base.into())
            );
            assert_eq!(folder.read("a (conflict).md")?, conflict.map(Vec::from));
        }
        Ok(())
    }
}
