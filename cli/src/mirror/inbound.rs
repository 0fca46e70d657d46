//! Applies created, edited, renamed and deleted files to the notes.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{ensure, Result};
use driftwood_client::DocumentName;
use driftwood_crdt::Doc;

use super::log::Log;
use super::scanner::{Changes, Scanner};
use super::state::{hash, note_hash, trash_path, Entries, State};
use crate::batch::{Batch, BATCH_NOTES};
use crate::folder::paths::{to_name, Layout};
use crate::markdown::Markdown;
use crate::output::complain;

/// A new file counts as a rename of a missing file if they share more than this fraction of their distinct words.
const RENAME_SIMILARITY: f64 = 0.5;
/// With more pairs of missing and new files than this, only identical content counts as a rename.
const RENAME_PAIRS_MAX: usize = 10_000;

struct Inbound<'a> {
    batch: &'a mut Batch,
    state: &'a mut State,
    log: &'a mut Log,
    layout: Layout,
    /// The updated sync state of each mirrored file. It replaces the old state only after the batch is stored. The `actions`
    /// are logged at the same time.
    entries: Entries,
    actions: Vec<(&'static str, String, Option<String>)>,
}

/// Applies one batch of file changes to the notes. Returns the number of files left for the next batch.
pub(super) fn run(
    batch: &mut Batch,
    state: &mut State,
    scanner: &mut Scanner,
    log: &mut Log,
    changes: Changes,
) -> Result<usize> {
    // If a note has lost changes, for example because a backup was restored, stop tracking its file and treat the file as new.
    // Otherwise the outdated note would overwrite the file.
    state.entries.retain(|document, entry| {
        batch
            .transaction
            .version(document)
            .ok()
            .is_none_or(|it| entry.is_included_in(&it))
    });
    state.save()?;
    let mut inbound = Inbound {
        layout: Layout::of(&batch.names),
        entries: state.entries.clone(),
        actions: Vec::new(),
        batch,
        state,
        log,
    };
    inbound.handle_missing(&changes)?;

    let tracked = inbound
        .entries
        .iter()
        .map(|(document, entry)| (entry.path.clone(), document.clone()))
        .collect::<BTreeMap<_, _>>();
    let mut written = changes.written.into_iter();
    while inbound.state.merges.len() < BATCH_NOTES {
        let Some((path, fingerprint)) = written.next() else {
            break;
        };
        let Some(bytes) = inbound
            .state
            .folder
            .read_unchanged(&path, fingerprint)
            .transpose()
        else {
            continue;
        };
        let result = bytes.and_then(|bytes| {
            Ok((
                inbound.handle_file(&path, &bytes, tracked.get(&path))?,
                bytes,
            ))
        });
        let Some((merged, bytes)) = inbound.log.check(&path, result) else {
            scanner.reject(path);
            continue;
        };
        if let Some((document, doc)) = merged {
            // A failure here abandons the whole batch. If the merge were stored without recording the file's content as
            // the new merge base, the same edits would be merged again.
            let entry = inbound.state.new_entry(&path, &bytes, doc.version())?;
            inbound.entries.insert(document.clone(), entry.clone());
            inbound.state.merges.insert(document, entry);
        }
        scanner.accept(path);
    }
    inbound.store().map(|()| written.len())
}

impl Inbound<'_> {
    fn store(self) -> Result<()> {
        let has_merges = !self.state.merges.is_empty();
        if has_merges {
            // Crash recovery checks the note's version to see whether these merges were stored. No other command may
            // therefore reuse this replica ID after a crash.
            self.batch.lease.set_reusable(false)?;
            self.state.save()?;
        }
        self.batch.store()?;
        if has_merges {
            self.batch.lease.set_reusable(true)?;
        }
        self.state.entries = self.entries;
        self.state.merges.clear();
        self.state.save()?;
        for (action, path, to) in self.actions {
            self.log.action(action, &path, to.as_deref());
        }
        Ok(())
    }

    fn handle_missing(&mut self, changes: &Changes) -> Result<()> {
        let mut renames = self.find_renames(changes);
        for document in &changes.missing {
            let Some(mut entry) = self.entries.remove(document) else {
                continue;
            };
            let expected = self.layout.paths.get(document);
            if let Some(path) = renames.remove(document) {
                if expected != Some(&path) {
                    self.batch.list_as(document, to_name(&path))?;
                    self.actions
                        .push(("renamed", entry.path, Some(path.clone())));
                }
                entry.path = path;
                self.entries.insert(document.clone(), entry);
            } else if expected == Some(&entry.path)
                && self
                    .batch
                    .transaction
                    .read(document)
                    .is_ok_and(|doc| note_hash(&doc) == entry.base)
            {
                // The file was deleted and its note is unchanged, so remove the note from the list. A note that was
                // edited or renamed meanwhile would stay, and get a new file.
                self.batch.unlist(document)?;
                self.actions.push(("unlisted", entry.path, None));
            }
        }
        Ok(())
    }

    /// Pairs missing files with new files: first by identical content, then by similarity.
    fn find_renames(&self, changes: &Changes) -> BTreeMap<DocumentName, String> {
        let mut renames = BTreeMap::new();
        if changes.missing.is_empty() {
            return renames;
        }
        let tracked = self
            .entries
            .values()
            .map(|entry| &entry.path)
            .collect::<BTreeSet<_>>();
        let new = changes
            .written
            .keys()
            .filter(|path| !tracked.contains(path));
        let mut new = new
            .filter_map(|path| Some((path, self.state.folder.read(path).ok()??)))
            .collect::<Vec<_>>();
        let mut unmatched = Vec::new();
        for document in &changes.missing {
            let Some(base) = self
                .entries
                .get(document)
                .and_then(|entry| self.state.base(entry))
            else {
                continue;
            };
            match new.iter().position(|(_, bytes)| *bytes == base) {
                Some(index) => drop(renames.insert(document.clone(), new.remove(index).0.clone())),
                None => unmatched.push((document, base)),
            }
        }
        if unmatched.len() * new.len() <= RENAME_PAIRS_MAX {
            for (document, base) in unmatched {
                let scores = new
                    .iter()
                    .map(|(_, bytes)| similarity(&base, bytes))
                    .enumerate();
                if let Some((index, _)) = scores
                    .filter(|(_, score)| *score > RENAME_SIMILARITY)
                    .max_by(|a, b| a.1.total_cmp(&b.1))
                {
                    renames.insert(document.clone(), new.remove(index).0.clone());
                }
            }
        }
        renames
    }

    /// Merges or imports a new or changed file. Returns the note that now includes the file's content, if that content
    /// must be recorded as the new merge base.
    fn handle_file(
        &mut self,
        path: &str,
        bytes: &[u8],
        tracked: Option<&DocumentName>,
    ) -> Result<Option<(DocumentName, Doc)>> {
        if tracked.is_some_and(|document| self.entries[document].base == hash(bytes)) {
            return Ok(None);
        }
        let file = Markdown::parse(bytes)?;
        if let Some(warning) = &file.warning {
            complain(format_args!("warning: {path}: {warning}"));
        }
        if let Some(document) = tracked {
            if let Some(base) = self.state.base(&self.entries[document]) {
                // The editor may have saved an outdated buffer, removing remote text that the user never saw. Keep the
                // previous content in the trash.
                if self.entries[document].is_from_note && !is_subsequence(&base, bytes) {
                    self.state.folder.write(&trash_path(path), &base)?;
                }
                let doc = self.merge(document, &Markdown::parse(&base)?, &file)?;
                self.actions.push(("merged", path.to_owned(), None));
                return Ok(Some((document.clone(), doc)));
            }
            // Stop tracking the file before it is moved to a conflict copy. After a crash, the move would otherwise
            // look like a deletion.
            self.entries.remove(document);
            self.state.entries.remove(document);
            self.state.save()?;
        }
        let Some(document) = self.layout.owner(path) else {
            let imported = self.batch.import(to_name(path), &file)?;
            self.actions.push(("imported", path.to_owned(), None));
            return Ok(Some(imported));
        };
        let doc = self.batch.transaction.read(document)?;
        ensure!(
            !doc.version().is_empty(),
            "waiting for the note of this name to download"
        );
        if !self.entries.contains_key(document) && note_hash(&doc) == hash(bytes) {
            return Ok(Some((document.clone(), doc)));
        }
        // The file and the note have no common ancestor, so an insertion in one cannot be distinguished from a deletion
        // in the other. Keep the file as a conflict copy.
        self.state
            .keep_conflict(path, path, self.log)
            .map(|()| None)
    }

    fn merge(&mut self, document: &DocumentName, base: &Markdown, file: &Markdown) -> Result<Doc> {
        self.batch.list(document)?;
        self.batch.edit(document, |doc, now_ms| {
            let current = Markdown::of(doc);
            // Render and reparse the note, so that all three merge inputs treat front matter and line endings alike.
            let mut merged = Markdown::parse(&current.render())?;
            merged.merge(base, file);
            Ok(merged.write(&mut doc.edit(now_ms), &current)?)
        })
    }
}

fn similarity(a: &[u8], b: &[u8]) -> f64 {
    let [a, b] = [a, b].map(|text| {
        text.split(u8::is_ascii_whitespace)
            .filter(|word| !word.is_empty())
            .collect::<BTreeSet<_>>()
    });
    a.intersection(&b).count() as f64 / a.len().max(b.len()).max(1) as f64
}

fn is_subsequence(part: &[u8], whole: &[u8]) -> bool {
    let mut rest = whole.iter();
    part.iter().all(|byte| rest.any(|other| other == byte))
}
