//! Applies renamed files, and keeps apart two notes that have grown out of one.

use anyhow::Result;
use driftwood_client::DocumentName;

use super::Inbound;
use crate::folder::paths::{self, file_name, is_markdown, to_name};
use crate::mirror::scanner::Saved;
use crate::mirror::trash;
use crate::prefix;

impl Inbound<'_, '_> {
    /// Handles a file that was renamed or edited here, while its note got or kept another name elsewhere.
    ///
    /// If both sides have changed a template, they have started different notes, so the file becomes a new one. If both have
    /// renamed any other note, the first rename stands. Edits under the second name then become a conflict copy, because they may be
    /// meant for another note too.
    pub(super) fn separate(&mut self, document: &DocumentName) -> Result<()> {
        let listed = self.layout.paths.get(document).cloned();
        // An edit would list a deleted note again, under its last name.
        let last = (self.batch.names.recorded.get(document)).map(|it| paths::to_path(it));
        let (is_listed, entry) = (listed.is_some(), self.syncable_entry(document));
        let Some((mut entry, theirs)) = entry.zip(listed.or(last)) else {
            return Ok(());
        };
        let file_system = self.state.file_system;
        let differ = |a, b| !file_system.is_same_name(file_name(a), file_name(b));
        let (path, base) = (entry.path.clone(), entry.name.clone());
        if !is_markdown(&path) || !differ(&path, &theirs) {
            return Ok(());
        }
        let (doc, is_renamed_there) = (self.batch.load(document)?, differ(&base, &theirs));
        if !is_renamed_there && self.has_content(&doc, &path, &entry.base) {
            return Ok(());
        }
        let is_local = entry.predates_erasure(&doc);
        if !is_local && self.state.is_template(document, |_| true) {
            let warning = format_args!(
                "this file and {theirs} started as one blank note or copy, and are now two notes"
            );
            self.log.warn(&path, warning);
            self.updates.insert(document.clone(), None);
            return Ok(());
        }
        if !(is_listed && is_renamed_there && differ(&base, &path)) {
            return Ok(());
        }
        match self.state.files.hash(&path)? {
            // The file has moved again since the scan.
            None => _ = self.repaired.insert(document.clone()),
            Some(content) if content == entry.base => {
                self.log.warn(
                    &path,
                    format_args!("the note was first renamed to {theirs} elsewhere"),
                );
                entry.name.clone_from(&path);
                entry.guess = None;
                self.updates.insert(document.clone(), Some(entry));
            }
            Some(_) => {
                // After a crash, the file may already be the copy.
                if !paths::is_conflict_copy(&path) {
                    let copy = paths::any_conflict_copy(&path, is_local, |it| self.is_free(it));
                    self.state.files.relocate(&path, &copy)?;
                    self.log.conflict(
                        &theirs,
                        &copy,
                        &format!("the note was also renamed to {path}, and edited"),
                    );
                }
                self.updates.insert(document.clone(), None);
            }
        }
        Ok(())
    }

    /// Moves a file that git has brought back to the trash, if its note has another name by now. Returns whether it has.
    pub(super) fn discard_if_renamed(&mut self, path: &str, saved: &Saved) -> Result<bool> {
        let (name, names) = (to_name(path), &self.batch.names);
        // The user may be restoring a deleted note.
        if (names.recorded.iter()).any(|(document, it)| it == name && !names.contains(document)) {
            return Ok(false);
        }
        let entries = self.state.entries().iter();
        let equal = entries.filter(|(_, it)| it.base == saved.hash);
        let original = prefix::document(name).ok().filter(|_| is_markdown(path));
        let mut renamed = (original.iter().chain(equal.map(|it| it.0)))
            .filter(|it| names.recorded.contains_key(*it));
        let Some(current) = renamed.find_map(|it| self.layout.paths.get(it)) else {
            return Ok(false);
        };
        let files = &self.state.files;
        if files.metadata(path) == Some(saved.metadata) {
            let target = trash::free_path(&**files, path, self.pass.now_ms);
            files.relocate(path, &target)?;
            let warning = format_args!(
                "git has brought it back, but its note was renamed to {current}; to have both, copy it from the trash"
            );
            self.log.warn(path, warning);
            self.log.action("trashed", path, Some(&target));
        }
        Ok(true)
    }

    pub(super) fn rename(&mut self, document: &DocumentName) -> Result<()> {
        let Some(mut entry) = self.syncable_entry(document) else {
            return Ok(());
        };
        if entry.name == entry.path {
            return Ok(());
        }
        let check = self.batch.check_alias(document, &entry.path);
        if self.log.check(&entry.path, check).is_none() {
            return Ok(());
        }
        if self.layout.paths.get(document) != Some(&entry.path)
            && !self.batch.is_discarded(document)
        {
            self.batch.list_as(document, to_name(&entry.path))?;
            let (from, to) = (entry.name.clone(), entry.path.clone());
            self.actions.push(("renamed", from, Some(to)));
        }
        entry.name.clone_from(&entry.path);
        entry.guess = None;
        self.updates.insert(document.clone(), Some(entry));
        Ok(())
    }
}
