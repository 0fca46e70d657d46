//! Updates the files after notes were created, edited, renamed or deleted. Files with unmerged edits are left alone.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{ensure, Result};
use driftwood_client::DocumentName;
use driftwood_crdt::VersionVector;

use super::log::Log;
use super::scanner::Scanner;
use super::state::{hash, staged_path, State};
use crate::batch::{Batch, BATCH_NOTES};
use crate::folder::paths::{comparison_key, Layout};
use crate::folder::{rename, FILE_BYTES_MAX};
use crate::markdown::Markdown;

#[derive(Default)]
pub(super) struct Outbound {
    /// For each note, the version last rendered and the hash of the result, so that unchanged notes are not loaded again.
    rendered: BTreeMap<DocumentName, (VersionVector, String)>,
}

#[derive(Default)]
pub(super) struct Plan {
    removals: Vec<DocumentName>,
    moves: Vec<(DocumentName, String)>,
    writes: Vec<Write>,
    /// The number of notes that did not fit into this batch.
    pub(super) postponed: usize,
}

struct Write {
    document: DocumentName,
    path: String,
    bytes: Vec<u8>,
    version: VersionVector,
}

impl Outbound {
    pub(super) fn plan(
        &mut self,
        batch: &Batch,
        state: &State,
        scanner: &Scanner,
        log: &mut Log,
    ) -> Plan {
        let (layout, mut plan) = (Layout::of(&batch.names), Plan::default());
        let tracked = state
            .entries
            .values()
            .map(|entry| comparison_key(&entry.path))
            .collect::<BTreeSet<_>>();
        let is_tracked = |path: &str| tracked.contains(&comparison_key(path));
        let is_free = |path: &str| !is_tracked(path) && !scanner.listing.files.contains_key(path);
        for (document, entry) in state
            .entries
            .iter()
            .filter(|(_, entry)| scanner.is_clean(&entry.path))
        {
            match layout.paths.get(document) {
                Some(path) if is_free(path) => plan.moves.push((document.clone(), path.clone())),
                Some(path) if *path == entry.path || !is_tracked(path) => {}
                // Remove the file. Either its note was deleted, or the note was renamed and another note's file still occupies
                // the new path. A later pass writes a renamed note to its new path. This also lets two notes swap names.
                _ => plan.removals.push(document.clone()),
            }
        }
        let mut loads = 0;
        for (document, path) in layout.paths {
            let entry = state.entries.get(&document);
            if !entry.map_or_else(
                || is_free(&path),
                |entry| entry.path == path && scanner.is_clean(&path),
            ) {
                continue;
            }
            let version = log.check(
                &path,
                batch.transaction.version(&document).map_err(Into::into),
            );
            let Some(version) = version.filter(|it| !it.is_empty()) else {
                continue;
            };
            let is_current = |hash: &String| entry.is_some_and(|entry| entry.base == *hash);
            if self
                .rendered
                .get(&document)
                .is_some_and(|(at, hash)| *at == version && is_current(hash))
            {
                continue;
            }
            // Files that failed before do not count towards the batch size, or permanent failures could fill every batch.
            if !log.has_problem(&path) {
                loads += 1;
                if loads > BATCH_NOTES {
                    plan.postponed += 1;
                    continue;
                }
            }
            let Some(doc) = log.check(&path, batch.transaction.read(&document).map_err(Into::into))
            else {
                continue;
            };
            let bytes = Markdown::of(&doc).render();
            let hash = hash(&bytes);
            if !is_current(&hash) {
                plan.writes.push(Write {
                    document: document.clone(),
                    path,
                    bytes,
                    version: version.clone(),
                });
            }
            self.rendered.insert(document, (version, hash));
        }
        plan
    }
}

pub(super) fn apply(
    plan: Plan,
    state: &mut State,
    scanner: &mut Scanner,
    log: &mut Log,
) -> Result<()> {
    for document in plan.removals {
        let path = state.entries[&document].path.clone();
        if let Some(target) = log.check(&path, state.move_to_trash(&path, &path)) {
            state.entries.remove(&document);
            log.action("trashed", &path, Some(&target));
        }
    }
    for (document, path) in plan.moves {
        let entry = state
            .entries
            .get_mut(&document)
            .expect("only tracked files are planned to move");
        if log
            .check(&path, state.folder.relocate(&entry.path, &path))
            .is_some()
        {
            log.action("moved", &entry.path, Some(&path));
            entry.path = path;
        }
    }
    for write in plan.writes {
        log.check(&write.path, stage(state, &write));
    }
    state.save()?;
    for (document, entry) in &state.writes {
        match log.check(&entry.path, install(state, document, &entry.path)) {
            Some(true) => log.action("wrote", &entry.path, None),
            Some(false) => scanner.invalidate(&entry.path),
            None => {}
        }
    }
    Ok(())
}

fn stage(state: &mut State, write: &Write) -> Result<()> {
    ensure!(
        write.bytes.len() as u64 <= FILE_BYTES_MAX,
        "the note exceeds the limit of 16 MiB; use `driftwood export`"
    );
    state.folder.prepare(&write.path)?;
    state
        .folder
        .write(&staged_path(&write.document), &write.bytes)?;
    let mut entry = state.new_entry(&write.path, &write.bytes, &write.version)?;
    entry.is_from_note = true;
    state.writes.insert(write.document.clone(), entry);
    Ok(())
}

/// Puts a staged file in place. Returns `false` if the user has changed the target, which must be merged first.
fn install(state: &State, document: &DocumentName, path: &str) -> Result<bool> {
    let (staged, target) = (
        state.folder.resolve(&staged_path(document))?,
        state.folder.resolve(path)?,
    );
    match (state.entries.get(document), state.folder.read(path)?) {
        (None, _) => rename::without_replacing(&staged, &target)?,
        (Some(entry), Some(bytes)) if hash(&bytes) == entry.base => {
            fs::set_permissions(&staged, fs::metadata(&target)?.permissions())?;
            rename::exchange(&staged, &target)?;
        }
        _ => return Ok(false),
    }
    Ok(true)
}
