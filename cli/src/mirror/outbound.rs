//! Updates the files after notes were created, edited, renamed or deleted. Files with unmerged changes are left alone.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use anyhow::{Result, bail, ensure};
use driftwood_client::DocumentName;
use driftwood_crdt::VersionVector;
use unicode_normalization::UnicodeNormalization as _;

use super::crossing::Resolution;
use super::files::hash;
use super::log::Log;
use super::scanner::Scanner;
use super::state::{Entry, State, incoming_path, staged_path};
use super::{Pass, Transfer, TransferKind, displaced, trash};
use crate::batch::{BATCH_NOTES, Batch};
use crate::folder::paths::{self, FileSystem, Layout, is_markdown};
use crate::folder::{FILE_BYTES_MAX, Listing};
use crate::markdown::Markdown;
use crate::note;

#[derive(Default)]
pub(super) struct Outbound {
    /// For each note, the version last rendered and the hash of the result, so that unchanged notes are not loaded again.
    rendered: BTreeMap<DocumentName, (VersionVector, String)>,
    /// Whether the last plan left out a note because of the state of a file.
    pub(super) is_blocked: bool,
    /// The paths that the last plan could not use, because another file has them or one of their folders.
    pub(super) obstructed: Vec<String>,
    /// The notes that the next pass must repair: a save of this mirror has crossed another edit, or their original front matter
    /// repeats erased values.
    pub(super) crossed: BTreeSet<DocumentName>,
}

#[derive(Default)]
pub(super) struct Plan {
    /// Notes that lack changes of their file even after syncing. Their files count as new, or the notes would overwrite them.
    outdated: Vec<DocumentName>,
    /// Each with whether its file may hold erased text.
    removals: Vec<(DocumentName, bool)>,
    moves: Vec<(DocumentName, String)>,
    writes: Vec<Write>,
    /// The notes whose files are up to date after an erasure, each with its version.
    erased: Vec<(DocumentName, VersionVector)>,
    loads: usize,
}

/// The planned action for the file of a changed note.
enum Update {
    Write(Box<Write>),
    /// The document no longer has an attachment.
    Remove,
    /// See [`Plan::erased`].
    ForgetErased(VersionVector),
}

struct Write {
    document: DocumentName,
    entry: Entry,
    /// The content of a note, or `None` for a downloaded attachment.
    bytes: Option<Vec<u8>>,
}

/// The paths that have a file, or had one at the last sync.
struct Occupied {
    file_system: FileSystem,
    tracked: BTreeSet<String>,
    /// The new files, in Unicode's composed form. Each may turn out to be a note whose name differs only in normalization.
    new: BTreeSet<String>,
}

impl Occupied {
    fn of(state: &State, listing: &Listing) -> Self {
        let file_system = state.file_system;
        let entries = state.entries().values();
        let tracked: BTreeSet<_> = entries.map(|it| file_system.key(&it.path)).collect();
        let listed = listing.files.keys().map(|it| file_system.key(it));
        let new = listed.filter(|it| !tracked.contains(it));
        Self {
            file_system,
            new: new.map(|it| it.nfc().collect()).collect(),
            tracked,
        }
    }

    fn is_free(&self, path: &str) -> bool {
        let key = self.file_system.key(path);
        let folder = format!("{key}/");
        let mut inside = self.tracked.range(folder.clone()..);
        let mut needed = paths::folders_of(&key).chain([&*key]);
        !inside.next().is_some_and(|it| it.starts_with(&folder))
            && needed.all(|it| !self.has_file(it))
    }

    fn has_file(&self, key: &str) -> bool {
        self.tracked.contains(key) || self.new.contains(&key.nfc().collect::<String>())
    }
}

impl Outbound {
    pub(super) fn plan(
        &mut self,
        pass: &mut Pass<'_>,
        batch: &Batch,
        layout: &Layout,
        state: &State,
        scanner: &Scanner,
        log: &mut Log,
    ) -> Plan {
        let (file_system, listing) = (state.file_system, &scanner.listing);
        let mut plan = Plan::default();
        let occupied = LazyCell::new(|| Occupied::of(state, listing));
        let has_notebook = pass.relay.is_current(&note::notebook());
        let (mut waiting, mut changed) = (Vec::new(), BTreeSet::new());
        self.is_blocked = false;
        self.obstructed.clear();

        for (document, entry) in state.entries() {
            let Some(version) = log.check(&entry.path, batch.version(document)) else {
                continue;
            };
            if !entry.is_included_in(&version) {
                let is_readable = log.check(&entry.path, batch.check_not_revoked(document));
                // A refused file keeps its entry, so that only its next change is sent again.
                if is_readable.is_some()
                    && pass.relay.is_current(document)
                    && !batch.is_refused(document)
                {
                    plan.outdated.push(document.clone());
                }
                continue;
            }
            let target = layout.paths.get(document);
            let is_in_place = target.is_some_and(|it| file_system.is_same_name(&entry.path, it));
            if !scanner.is_clean(entry)
                || state.surroundings().pinned.contains(&entry.path)
                || !file_system.is_same_name(&entry.path, &entry.name)
            {
                self.is_blocked |= !is_in_place || !self.is_rendered(document, entry, &version);
                continue;
            }
            match target {
                _ if is_in_place || !has_notebook => {}
                None => {
                    let has_erased_text = batch
                        .load(document)
                        .is_ok_and(|it| entry.predates_erasure(&it));
                    plan.removals.push((document.clone(), has_erased_text));
                    continue;
                }
                Some(path) if listing.rules.excludes(path) => {}
                Some(path) if occupied.is_free(path) => {
                    plan.moves.push((document.clone(), path.clone()));
                    continue;
                }
                Some(path) => {
                    // Under its old name, the new content could be taken for another note's.
                    waiting.push((document, entry, path));
                    continue;
                }
            }
            if !version.is_empty() && !self.is_rendered(document, entry, &version) {
                changed.insert(document);
            }
        }

        self.is_blocked |= !waiting.is_empty();
        self.obstructed
            .extend(waiting.iter().map(|it| it.2.clone()));
        plan.moves.extend(step_aside(&waiting, &occupied, layout));

        for (document, path) in &layout.paths {
            let entry = state.entries().get(document);
            let is_due = match entry {
                Some(_) => changed.contains(document),
                None if listing.rules.excludes(path) => false,
                None if occupied.is_free(path) => {
                    let version = log.check(path, batch.version(document));
                    version.is_some_and(|it| !it.is_empty())
                }
                None => {
                    self.is_blocked = true;
                    self.obstructed.extend(has_notebook.then(|| path.clone()));
                    false
                }
            };
            if !is_due {
                continue;
            }
            let path = entry.map_or(path, |entry| &entry.path);
            // Files that failed before do not count towards the batch size, or permanent failures could fill every batch.
            if is_markdown(path) && !log.had_problem(path) {
                plan.loads += 1;
                if plan.loads > BATCH_NOTES {
                    pass.outcome.backlog += 1;
                    pass.outcome.has_progressed = true;
                    continue;
                }
            }
            let update = self.plan_update(pass, batch, state, log, document, path);
            match log.check(path, update).flatten() {
                Some(Update::Write(write)) => plan.writes.push(*write),
                Some(Update::Remove) => plan.removals.push((document.clone(), false)),
                Some(Update::ForgetErased(version)) => {
                    plan.erased.push((document.clone(), version));
                }
                None => {}
            }
        }
        plan
    }

    fn is_rendered(&self, document: &DocumentName, entry: &Entry, version: &VersionVector) -> bool {
        if entry.has_erased_text {
            return false;
        }
        entry.shows(version)
            || self
                .rendered
                .get(document)
                .is_some_and(|(at, hash)| at == version && *hash == entry.base)
    }

    fn plan_update(
        &mut self,
        pass: &mut Pass<'_>,
        batch: &Batch,
        state: &State,
        log: &mut Log,
        document: &DocumentName,
        path: &str,
    ) -> Result<Option<Update>> {
        let (doc, old) = (batch.load(document)?, state.entries().get(document));
        let (content, bytes, reference) = if is_markdown(path) {
            let file = Markdown::of(&doc);
            if let Some(warning) = file
                .warning
                .as_ref()
                .filter(|_| !self.rendered.contains_key(document))
            {
                log.warn(path, warning);
            }
            let bytes = match Resolution::of(batch, state, document, &doc)? {
                Some(resolution) if resolution.is_own => {
                    self.crossed.insert(document.clone());
                    return Ok(None);
                }
                Some(resolution) if resolution.is_partial => bail!(
                    "edits on other computers have crossed; run the mirror on one of them, or save this file anywhere"
                ),
                Some(resolution) => resolution.content,
                None => file.render(),
            };
            ensure!(
                bytes.len() as u64 <= FILE_BYTES_MAX,
                "the note exceeds the limit of 16 MiB; use `driftwood export`"
            );
            (hash(&bytes), Some(bytes), None)
        } else {
            let Some(reference) = note::attachment(&doc) else {
                return Ok(old.map(|_| Update::Remove));
            };
            (reference.sha256().to_owned(), None, Some(reference))
        };
        self.rendered
            .insert(document.clone(), (doc.version().clone(), content.clone()));
        let has_erased_text = old.is_some_and(|it| it.predates_erasure(&doc));
        let is_author = old.is_some_and(|it| it.is_author);
        if old.is_some_and(|old| old.base == content) {
            if !has_erased_text {
                return Ok(None);
            }
            // The next pass must look at the note again, even if it stays unchanged.
            self.rendered.remove(document);
            if is_author && Markdown::of(&doc).has_stale_front_matter() {
                self.crossed.insert(document.clone());
                return Ok(None);
            }
            let is_confirmed = !state.unconfirmed().contains_key(document);
            return Ok(is_confirmed.then(|| Update::ForgetErased(doc.version().clone())));
        }
        if let Some(reference) = reference.filter(|_| {
            state
                .files
                .metadata(&incoming_path(document, &content))
                .is_none()
        }) {
            pass.request(Transfer {
                document: document.clone(),
                path: path.to_owned(),
                reference,
                kind: TransferKind::Download,
            })?;
            return Ok(None);
        }
        let mut entry = Entry::new(path, content, doc.version());
        entry.is_from_note = true;
        (entry.is_author, entry.has_erased_text) = (is_author, has_erased_text);
        entry.is_conflict = old.is_some_and(|old| note::has_concurrent_attachment(&doc, &old.base));
        if let Some(old) = old.filter(|_| bytes.is_some()) {
            entry.succeed(old, pass.now_ms);
        }
        Ok(Some(Update::Write(Box::new(Write {
            document: document.clone(),
            entry,
            bytes,
        }))))
    }
}

/// Returns temporary paths for the files that wait for each other, as after a swap or when a file has become a folder.
/// A later pass moves them on.
fn step_aside(
    waiting: &[(&DocumentName, &Entry, &String)],
    occupied: &impl Deref<Target = Occupied>,
    layout: &Layout,
) -> Vec<(DocumentName, String)> {
    const LABEL: &str = " (moving)";
    let key = |path: &str| occupied.file_system.key(path);
    let files: BTreeSet<_> = waiting.iter().map(|it| key(it.2)).collect();
    let folders: BTreeSet<_> = files.iter().flat_map(|it| paths::folders_of(it)).collect();
    let aside = |path: &str| {
        let wanted = paths::folders_of(path).find(|it| files.contains(&key(it)));
        let path = match wanted {
            Some(folder) => format!("{folder}{LABEL}{}", &path[folder.len()..]),
            None if files.contains(&key(path)) || folders.contains(&*key(path)) => path.to_owned(),
            None => return None,
        };
        let is_free = |it: &str| occupied.is_free(it) && layout.owner(it).is_none();
        // A file in the way of the new folder would make every candidate fail.
        let has_room = paths::folders_of(&path).all(|it| !occupied.has_file(&key(it)));
        has_room.then(|| paths::sibling(&path, LABEL, is_free))
    };
    let moves = waiting
        .iter()
        .filter_map(|it| Some((it.0.clone(), aside(&it.1.path)?)));
    moves.collect()
}

pub(super) fn apply(plan: Plan, state: &mut State, log: &mut Log, now_ms: u64) -> Result<()> {
    // The user may have renamed or saved a file since the scan. The next scan then reports it.
    let is_untouched =
        |state: &State, entry: &Entry| state.files.metadata(&entry.path) == entry.metadata;
    for (document, version) in &plan.erased {
        displaced::forget(&*state.files, document)?;
        state.forget_earlier_texts(document, version)?;
    }
    if !plan.erased.is_empty() {
        state.remove_unused()?;
    }
    for document in plan.outdated {
        state.set(document, None);
    }
    for (document, has_erased_text) in plan.removals {
        let entry = state.entries()[&document].clone();
        let target = trash::free_path(&*state.files, &entry.path, now_ms);
        if is_untouched(state, &entry)
            && log
                .check(&entry.path, state.files.relocate(&entry.path, &target))
                .is_some()
        {
            // A save just before the move stays in the trash.
            if has_erased_text && state.files.hash(&target)?.as_ref() == Some(&entry.base) {
                state.files.remove(&target)?;
                displaced::forget(&*state.files, &document)?;
                log.action("removed", &entry.path, None);
            } else {
                log.action("trashed", &entry.path, Some(&target));
            }
            state.set(document, None);
        }
    }
    for (document, path) in &plan.moves {
        let mut entry = state.entries()[document].clone();
        entry.moving_to = Some(path.clone());
        state.set(document.clone(), Some(entry));
    }
    for write in plan.writes {
        let path = write.entry.path.clone();
        log.check(&path, stage(state, write));
    }
    state.save()?;

    for (document, path) in plan.moves {
        let mut entry = state.entries()[&document].clone();
        if is_untouched(state, &entry)
            && log
                .check(&path, state.files.relocate(&entry.path, &path))
                .is_some()
        {
            log.action("moved", &entry.path, Some(&path));
            entry.found_at(&path, entry.id);
            entry.metadata = None;
            state.set(document, Some(entry));
        }
    }
    for (document, entry) in state.writes() {
        let (staged, old) = (staged_path(document), state.entries().get(document));
        let result = match old {
            None => state.files.install(&staged, &entry.path),
            Some(old) if is_untouched(state, old) => state.files.exchange(&staged, &entry.path),
            Some(_) => continue,
        };
        if log.check(&entry.path, result).is_some() {
            log.action("wrote", &entry.path, None);
        }
    }
    state.save()
}

fn stage(
    state: &mut State,
    Write {
        document,
        mut entry,
        bytes,
    }: Write,
) -> Result<()> {
    let staged = staged_path(&document);
    // A leftover from an earlier write would pass on its permissions.
    if state.files.metadata(&staged).is_some() {
        state.files.remove(&staged)?;
    }
    state.files.create_parents(&entry.path)?;
    let is_new = !state.entries().contains_key(&document);
    ensure!(
        !is_new || state.files.metadata(&entry.path).is_none(),
        "something else is at this path; move it away"
    );
    if let Some(bytes) = bytes {
        state.store_base(&bytes)?;
        if entry.has_erased_text {
            state.redact(&mut entry)?;
        }
        state.files.write(&staged, &bytes)?;
    } else {
        state
            .files
            .install(&incoming_path(&document, &entry.base), &staged)?;
    }
    entry.id = state.files.metadata(&staged).and_then(|it| it.id);
    state.begin_write(document, entry);
    Ok(())
}
