//! Keeps the versions that a merge cannot use, as conflict copies or in the trash.
//!
//! A copy of a file that may hold erased text is *local*: the mirror ignores it, so the text does not return to the relay.

use anyhow::Result;

use super::Inbound;
use crate::diff::loses_text;
use crate::folder::paths::{self, to_name};
use crate::markdown::{Markdown, plain_text};
use crate::mirror::files::hash;
use crate::mirror::state::{Entry, State};
use crate::mirror::trash;
use crate::names::shorten;
use crate::prefix;

impl Inbound<'_, '_> {
    /// Returns whether `path` has a conflict copy with this content. Otherwise creates its note, once all copies are downloaded.
    ///
    /// Each author of a crossing does this at the same moment. A file would be imported once per mirror, but they all choose one document.
    pub(super) fn keep_as_note(&mut self, path: &str, bytes: &[u8]) -> Result<bool> {
        let (content, first) = (hash(bytes), paths::conflict_copy(path, |_| true));
        let file = Markdown::parse(bytes)?;
        let name = format!(
            "{}~{}",
            shorten(to_name(&first)),
            &hash(&file.seed_key())[..12]
        );
        let copies = (self.layout.paths.iter()).filter(|(document, copy)| {
            copy.starts_with(to_name(&first)) || prefix::strip(document).starts_with(&name)
        });
        let mut are_known = true;
        for (document, copy) in copies {
            if (self.batch.load(document)).is_ok_and(|it| self.has_content(&it, copy, &content)) {
                return Ok(true);
            }
            are_known &= self.pass.relay.is_current(document);
        }
        if are_known {
            let document = self.batch.allocate(&name);
            let copy = paths::conflict_copy(path, |it| self.is_free(it));
            self.batch.seed_note(&document, &file)?;
            self.batch.list_as(&document, to_name(&copy))?;
            let cause = "two overlapping changes crossed on their way to the relay";
            self.log.conflict(path, &copy, cause);
            self.new_copies.insert(copy);
        }
        Ok(false)
    }

    /// Keeps the base if a save removes text that the user may never have seen.
    pub(super) fn keep_overwritten(
        &mut self,
        entry: &Entry,
        base: &[u8],
        saved: &[u8],
    ) -> Result<()> {
        let [old, new] = [base, saved].map(|it| plain_text(it).unwrap_or_default());
        if (entry.is_from_note || saved.is_empty()) && loses_text(&old, &new) {
            self.keep_in_trash(&entry.path, base)?;
        }
        Ok(())
    }

    pub(super) fn keep_in_trash(&mut self, path: &str, bytes: &[u8]) -> Result<()> {
        let target = trash::free_path(&*self.state.files, path, self.pass.now_ms);
        self.state.files.write(&target, bytes)?;
        self.state.files.sync_parents(&[&target])?;
        self.log.action("kept", path, Some(&target));
        Ok(())
    }

    pub(super) fn keep_version(
        &mut self,
        path: &str,
        bytes: &[u8],
        is_local: bool,
        cause: &str,
    ) -> Result<()> {
        self.keep_copy(path, &hash(bytes), is_local, cause, |state, copy| {
            state.files.write(copy, bytes)
        })
    }

    /// Returns whether the conflict copies that other devices have made of `path` are downloaded, so that none is made twice.
    pub(super) fn knows_copies_of(&self, path: &str) -> bool {
        let mut are_known = true;
        paths::conflict_copy(path, |copy| {
            let owner = self.layout.owner(copy);
            are_known &= owner.is_none_or(|it| self.pass.relay.is_current(it));
            self.is_free(copy)
        });
        are_known
    }

    /// Has `create` make a conflict copy of `path` with the given hash, unless an interrupted attempt or another device has made it.
    pub(super) fn keep_copy(
        &mut self,
        path: &str,
        content: &str,
        is_local: bool,
        cause: &str,
        create: impl FnOnce(&State, &str) -> Result<()>,
    ) -> Result<()> {
        let files = &self.state.files;
        let is_done = |copy: &str| {
            let arriving = self.layout.owner(copy);
            let arriving = arriving.filter(|it| self.entry(it).is_none());
            match files.hash(copy) {
                Ok(Some(hash)) => hash == content,
                _ => arriving
                    .and_then(|it| self.batch.load(it).ok())
                    .is_some_and(|doc| self.has_content(&doc, copy, content)),
            }
        };
        let copy = paths::any_conflict_copy(path, is_local, |it| self.is_free(it) || is_done(it));
        if !is_done(&copy) {
            create(self.state, &copy)?;
            files.sync_parents(&[&copy])?;
        }
        self.log.conflict(path, &copy, cause);
        Ok(())
    }

    pub(super) fn is_free(&self, path: &str) -> bool {
        self.state.is_free(path)
            && self.layout.owner(path).is_none()
            && !self.new_copies.contains(path)
    }
}
