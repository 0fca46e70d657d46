//! Applies created, edited, renamed and deleted files to the notes.
//!
//! A change is applied only to a note that is in sync with the relay. Until then it waits in the file.

mod copies;
mod renames;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anyhow::{Result, ensure};
use driftwood_client::{AttachmentRef, DocumentName};
use driftwood_crdt::Doc;

use super::crossing::{self, Resolution};
use super::files::hash;
use super::log::Log;
use super::scanner::{Changes, Saved};
use super::state::{Entries, Entry, Receipt, State, Unconfirmed};
use super::{Pass, Relay, Transfer, TransferKind, origin, trash};
use crate::batch::{BATCH_NOTES, Batch, Claims};
use crate::folder::paths::{self, Layout, LayoutCache, is_markdown, to_name};
use crate::markdown::{self, Markdown, plain_text};
use crate::names::shorten;
use crate::note;

struct Inbound<'a, 'p> {
    pass: &'a mut Pass<'p>,
    batch: &'a mut Batch,
    state: &'a mut State,
    log: &'a mut Log,
    layout: Rc<Layout>,
    claims: Claims,
    /// The new entries, with `None` for a file that is no longer tracked. They take effect once the batch is stored, and the
    /// `actions` are logged then.
    updates: BTreeMap<DocumentName, Option<Entry>>,
    actions: Vec<(&'static str, String, Option<String>)>,
    /// The entries whose base is new.
    merges: Entries,
    /// The changes of this batch that must be checked once the relay has them.
    unconfirmed: BTreeMap<DocumentName, Unconfirmed>,
    /// The notes that need a repair. Their files wait for the next batch.
    repaired: BTreeSet<DocumentName>,
    /// The notes that this batch lists again, because their deletion crossed an edit.
    relisted: Vec<DocumentName>,
    /// The notes whose saved file has erased text.
    tainted: BTreeSet<DocumentName>,
    /// The paths of the conflict copies that this batch creates as notes.
    new_copies: BTreeSet<String>,
}

/// Applies one batch of file changes to the notes, and repairs the `crossed` ones.
pub(super) fn run(
    pass: &mut Pass<'_>,
    batch: &mut Batch,
    layouts: &mut LayoutCache,
    state: &mut State,
    log: &mut Log,
    changes: &Changes,
    crossed: &BTreeSet<DocumentName>,
) -> Result<()> {
    let mut inbound = Inbound {
        layout: layouts.get(&batch.names, state.file_system),
        claims: batch.claims(),
        updates: BTreeMap::new(),
        actions: Vec::new(),
        merges: Entries::new(),
        unconfirmed: BTreeMap::new(),
        repaired: BTreeSet::new(),
        relisted: Vec::new(),
        tainted: BTreeSet::new(),
        new_copies: BTreeSet::new(),
        pass,
        batch,
        state,
        log,
    };
    for (document, change) in inbound.state.unconfirmed().clone() {
        if inbound.pass.relay.is_current(&document) {
            inbound.confirm(document, &change);
        }
    }
    for document in crossed {
        let path = inbound.entry(document).map(|it| &it.path);
        let path = path.or(inbound.layout.paths.get(document)).cloned();
        if let Some(path) =
            path.filter(|_| inbound.is_editable(document) && !inbound.batch.is_deleted(document))
            && inbound.is_resolved(document, &path)
        {
            let result = inbound.erase_front_matter(document);
            inbound.log.check(&path, result);
        }
    }
    for document in &changes.deleted {
        inbound.delete(document)?;
    }
    for document in changes
        .renamed
        .iter()
        .chain(changes.edited.keys())
        .collect::<BTreeSet<_>>()
    {
        let result = inbound.separate(document);
        let path = inbound.entry(document).map(|it| it.path.clone());
        if inbound
            .log
            .check(&path.unwrap_or_default(), result)
            .is_none()
        {
            inbound.repaired.insert(document.clone());
        }
    }
    for document in &changes.renamed {
        inbound.rename(document)?;
    }
    if !inbound.updates.is_empty() {
        inbound.batch.refresh_names();
        inbound.layout = layouts.get(&inbound.batch.names, inbound.state.file_system);
    }
    for (document, saved) in &changes.edited {
        if let Some(entry) = inbound.syncable_entry(document) {
            inbound.read(&entry.path, saved, |it, bytes| {
                it.edit(document, &entry, saved, bytes)
            })?;
        }
    }
    for (path, saved) in &changes.created {
        inbound.read(path, saved, |it, bytes| it.create(path, saved, bytes))?;
    }
    inbound.store()
}

/// A note that now includes a file's content, or that the file must be replaced with.
type Synced = Option<(DocumentName, Doc)>;

impl Inbound<'_, '_> {
    fn store(self) -> Result<()> {
        let has_merges = !self.merges.is_empty();
        if has_merges {
            // Crash recovery checks the note's version to see whether these merges were stored. No other command may
            // therefore reuse this replica ID after a crash.
            self.batch.set_replica_reusable(false)?;
            self.state.set_merges(self.merges);
        }
        for (document, change) in self.unconfirmed {
            self.state.set_unconfirmed(document, Some(change));
        }
        self.state.save()?;
        self.batch.store()?;
        for document in self.relisted {
            self.state.set_unconfirmed(document, None);
        }
        if has_merges {
            self.batch.set_replica_reusable(true)?;
        }
        for (document, entry) in self.updates {
            self.state.set(document, entry);
        }
        // The state is saved at the end of the pass. Until then, recovery would reach the same result.
        self.state.set_merges(Entries::new());
        for (action, path, to) in self.actions {
            self.log.action(action, &path, to.as_deref());
        }
        Ok(())
    }

    fn entry(&self, document: &DocumentName) -> Option<&Entry> {
        match self.updates.get(document) {
            Some(update) => update.as_ref(),
            None => self.state.entries().get(document),
        }
    }

    fn may_hold_erased(&self, document: &DocumentName, entry: &Entry, doc: &Doc) -> bool {
        entry.predates_erasure(doc) || self.tainted.contains(document)
    }

    fn is_editable(&self, document: &DocumentName) -> bool {
        self.pass.relay.is_current(document) && !self.repaired.contains(document)
    }

    /// Returns a file's entry, if its note is in sync with the relay and has everything that the base has or was refused.
    fn syncable_entry(&self, document: &DocumentName) -> Option<Entry> {
        let entry = self
            .entry(document)
            .filter(|_| self.is_editable(document))?;
        let version = self.batch.version(document).ok()?;
        (entry.is_included_in(&version) || self.batch.is_refused(document)).then(|| entry.clone())
    }

    /// Returns whether a document has the content with this hash, apart from line endings and the encoding.
    fn has_content(&self, doc: &Doc, path: &str, base: &str) -> bool {
        if !is_markdown(path) {
            return note::attachment(doc).is_some_and(|it| it.sha256() == base);
        }
        let bytes = Markdown::of(doc).render();
        hash(&bytes) == base || plain_text(&bytes) == self.state.base_text(base)
    }

    fn await_relay(
        &mut self,
        document: &DocumentName,
        path: &str,
        base: String,
        edited: Option<&Doc>,
    ) {
        if !matches!(self.pass.relay, Relay::None) {
            let edit = edited.map(|it| Receipt {
                after: it.version().encode(),
            });
            let path = path.to_owned();
            self.unconfirmed
                .insert(document.clone(), Unconfirmed { path, base, edit });
        }
    }

    /// Checks a change that the relay now has against the edits that it crossed on its way there.
    fn confirm(&mut self, document: DocumentName, change: &Unconfirmed) {
        let is_confirmed = match &change.edit {
            // A workspace's deletion holds only if it has seen every edit, and a repair would undo it.
            _ if self.batch.is_deleted(&document) => Ok(true),
            Some(receipt) => self.confirm_edit(&document, change, receipt),
            None => self.confirm_deletion(&document, change),
        };
        if self.log.check(&change.path, is_confirmed) == Some(true) {
            self.state.set_unconfirmed(document, None);
        }
    }

    fn confirm_deletion(&mut self, document: &DocumentName, change: &Unconfirmed) -> Result<bool> {
        let doc = self.batch.load(document)?;
        if self.batch.names.contains(document)
            || doc.version().is_empty()
            || self.has_content(&doc, &change.path, &change.base)
        {
            return Ok(true);
        }
        // An edit wins over a concurrent deletion.
        self.batch.list(document)?;
        self.repaired.insert(document.clone());
        self.relisted.push(document.clone());
        Ok(false)
    }

    fn confirm_edit(
        &mut self,
        document: &DocumentName,
        change: &Unconfirmed,
        receipt: &Receipt,
    ) -> Result<bool> {
        let (path, doc) = (&change.path, self.batch.load(document)?);
        // Before format 4 of the state, an edit left no record by which to check it.
        if !self.state.remembers_edits(document) && doc.version().encode() != receipt.after {
            let note = plain_text(&Markdown::of(&doc).render()).unwrap_or_default();
            let lines: BTreeSet<_> = note.lines().collect();
            let is_intact = |it: &str| it.lines().all(|line| lines.contains(line));
            let saved = self.state.base(&change.base);
            if let Some(saved) = saved.filter(|it| !plain_text(it).is_some_and(|it| is_intact(&it)))
            {
                let cause = "the file's changes may have crossed changes from elsewhere";
                self.keep_version(path, &saved, doc.has_erasures(), cause)?;
            }
        }
        Ok(self.is_resolved(document, path))
    }

    /// Returns whether a note is free of unresolved crossings. Otherwise repairs it, and its file must wait.
    fn is_resolved(&mut self, document: &DocumentName, path: &str) -> bool {
        let repair = self.repair(document, path);
        let is_resolved = self.log.check(path, repair) == Some(false);
        if !is_resolved {
            self.repaired.insert(document.clone());
        }
        is_resolved
    }

    /// Extends an app's erasure of fields or tags to the layout of the front matter, which may repeat them.
    fn erase_front_matter(&mut self, document: &DocumentName) -> Result<()> {
        let mut doc = self.batch.load(document)?;
        if self
            .entry(document)
            .is_some_and(|it| it.predates_erasure(&doc))
        {
            Markdown::erase_stale_front_matter(&mut doc, self.pass.now_ms)?;
            self.batch.commit(document, &mut doc);
            self.repaired.insert(document.clone());
            self.pass.outcome.has_progressed = true;
        }
        Ok(())
    }

    /// Returns whether the note needed a repair.
    fn repair(&mut self, document: &DocumentName, path: &str) -> Result<bool> {
        let mut doc = self.batch.load(document)?;
        let Some(mut resolution) = Resolution::of(self.batch, self.state, document, &doc)? else {
            return Ok(false);
        };
        let note = Markdown::of(&doc).render();
        let is_local = self
            .entry(document)
            .is_some_and(|it| it.predates_erasure(&doc));
        if is_local && resolution.is_partial {
            // Restoring this mirror's version would bring back the erased text.
            let own = std::mem::replace(&mut resolution.content, note.clone());
            resolution.rejected.push(own);
            resolution.rejected.retain(|it| *it != note);
        }
        // The notebook is stored last, so a copy must be listed in an earlier batch than the repair that relies on it.
        let mut has_copies = true;
        for version in &resolution.rejected {
            if is_local {
                self.keep_version(path, version, true, "the file's changes crossed an erasure")?;
            } else {
                has_copies &= self.keep_as_note(path, version)?;
            }
        }
        if !has_copies {
            return Ok(true);
        }
        if resolution.is_partial && !is_local && !resolution.rejected.contains(&note) {
            // The mirror that has the missing text may never return.
            self.keep_in_trash(path, &note)?;
        }
        self.state
            .remember_edit(document, &doc, [&note, &resolution.content])?;
        resolution.store(&mut doc, self.pass.now_ms)?;
        self.batch.commit(document, &mut doc);
        self.await_relay(document, path, String::new(), Some(&doc));
        if note != resolution.content {
            self.actions.push(("repaired", path.to_owned(), None));
        }
        Ok(true)
    }

    /// Unlists the note of a deleted file. A note that was edited or renamed meanwhile stays, and gets a new file.
    fn delete(&mut self, document: &DocumentName) -> Result<()> {
        let Some(entry) = self.syncable_entry(document) else {
            return Ok(());
        };
        if !self.batch.is_deleted(document) && !self.is_resolved(document, &entry.path) {
            return Ok(());
        }
        let path = self.layout.paths.get(document);
        if path.is_some_and(|it| self.state.file_system.is_same_name(it, &entry.name))
            && (self.batch.is_refused(document)
                || (self.batch.load(document))
                    .is_ok_and(|doc| self.has_content(&doc, &entry.path, &entry.base)))
        {
            self.batch.unlist(document)?;
            self.await_relay(document, &entry.path, entry.base, None);
            self.actions.push(("unlisted", entry.path, None));
        }
        self.updates.insert(document.clone(), None);
        Ok(())
    }

    /// Passes a saved file to `apply`, and records its content as the new base. The bytes of an attachment are not read.
    fn read(
        &mut self,
        path: &str,
        saved: &Saved,
        apply: impl FnOnce(&mut Self, &[u8]) -> Result<Synced>,
    ) -> Result<()> {
        if self.merges.len().max(self.pass.outcome.wanted.len()) >= BATCH_NOTES {
            self.pass.outcome.backlog += 1;
            return Ok(());
        }
        let files = &self.state.files;
        let bytes = if is_markdown(path) {
            files
                .read(path)
                .ok()
                .flatten()
                .filter(|it| hash(it) == saved.hash)
        } else {
            (files.metadata(path) == Some(saved.metadata)).then(Vec::new)
        };
        // If the file has changed since the scan, the next scan reports it again.
        let Some(bytes) = bytes else { return Ok(()) };
        let result = apply(self, &bytes);
        let Some((document, doc)) = self.log.check(path, result).flatten() else {
            return Ok(());
        };
        if is_markdown(path) {
            // A failure here abandons the whole batch. If the merge were stored without the new base, the same edits would be
            // merged again.
            self.state.store_base(&bytes)?;
        }
        let mut entry = Entry::new(path, saved.hash.clone(), doc.version());
        (entry.id, entry.metadata) = (saved.metadata.id, Some(saved.metadata));
        let old = self.entry(&document);
        entry.has_erased_text = old.is_some_and(|it| self.may_hold_erased(&document, it, &doc));
        entry.is_author = old.is_some_and(|it| it.is_author)
            || self
                .batch
                .version(&document)
                .is_ok_and(|it| it != *doc.version());
        self.merges.insert(document.clone(), entry.clone());
        self.updates.insert(document, Some(entry));
        Ok(())
    }

    fn edit(
        &mut self,
        document: &DocumentName,
        entry: &Entry,
        saved: &Saved,
        bytes: &[u8],
    ) -> Result<Synced> {
        self.batch.check_alias(document, &entry.path)?;
        self.batch.check_not_revoked(document)?;
        self.pass.check_not_purged(document)?;
        if self.batch.is_discarded(document) {
            ensure!(
                !entry.predates_erasure(&self.batch.load(document)?),
                "its note was discarded, and the file may hold erased text; copy what you need to a new file, and delete this one"
            );
            // No content is left to merge with, so the next scan finds a new file.
            self.updates.insert(document.clone(), None);
            return Ok(None);
        }
        if !self.is_resolved(document, &entry.path) {
            return Ok(None);
        }
        let (path, mut doc) = (&entry.path, self.batch.load(document)?);
        let is_merged = if is_markdown(path) && self.batch.is_refused(document) {
            crossing::save(&mut doc, &Markdown::parse(bytes)?, self.pass.now_ms)?;
            true
        } else if is_markdown(path) {
            self.merge_note(document, entry, &mut doc, saved, bytes)?
        } else if note::attachment(&doc)
            .is_some_and(|it| it.sha256() != entry.base && it.sha256() != saved.hash)
        {
            false
        } else if let Some(reference) = self.attached(document, path, saved)? {
            note::set_attachment(&mut doc.edit(self.pass.now_ms), &reference)?;
            true
        } else {
            return Ok(None);
        };
        if !is_merged && !self.knows_copies_of(path) {
            return Ok(None);
        }
        self.batch.list(document)?;
        if is_merged {
            self.batch.commit(document, &mut doc);
            self.actions.push(("merged", path.clone(), None));
        } else {
            // The file's content becomes the base, so the note replaces the file once the copy exists.
            let cause = "the file's changes overlap with changes from elsewhere, which replace it";
            self.keep_copy(
                path,
                &saved.hash,
                self.may_hold_erased(document, entry, &doc),
                cause,
                |state, copy| {
                    if is_markdown(path) {
                        state.files.write(copy, bytes)
                    } else {
                        state.files.copy(path, copy)
                    }
                },
            )?;
        }
        Ok(Some((document.clone(), doc)))
    }

    /// Merges a file into its note. Returns `false` for a conflict.
    fn merge_note(
        &mut self,
        document: &DocumentName,
        entry: &Entry,
        doc: &mut Doc,
        saved: &Saved,
        bytes: &[u8],
    ) -> Result<bool> {
        let note = Markdown::of(doc).render();
        // Without the stored base, its hash still shows whether the note has changed.
        let is_base = hash(&note) == entry.base || note == bytes;
        let base = self
            .state
            .base(&entry.base)
            .or_else(|| is_base.then(|| note.clone()));
        let Some(base) = base else { return Ok(false) };
        let [old, new] = [&base[..], bytes].map(|it| plain_text(it).unwrap_or_default());
        let earlier = entry.earlier.iter();
        let mut earlier: Vec<_> = earlier.filter_map(|it| self.state.base_text(it)).collect();
        let mut likely = saved.checkouts.clone();
        let cleaned = origin::without_erased(&new, &old, &entry.erased);
        let is_moved_copy = |it: &Entry| {
            it.base == saved.hash
                && paths::is_conflict_copy(&it.path)
                && self.state.files.metadata(&it.path).is_none()
        };
        let is_deliberate = || saved.is_chosen || self.state.entries().values().any(is_moved_copy);
        if cleaned.is_none() && origin::is_rollback(&old, &new, &earlier) && !is_deliberate() {
            self.log.warn(&entry.path, "the save equals an older version, so the changes since then stay in the note; reload the file in your editor. To remove them on purpose, first save any other edit");
            return Ok(true);
        }
        if saved.is_chosen
            && cleaned.is_none()
            && matches!(origin::differences(&old, &new)[..], [(_, 0)])
        {
            earlier.clear();
        }
        if cleaned.is_some() {
            likely.append(&mut earlier);
            self.log.warn(&entry.path, "the save has text that was erased, which stays out of the note; reload the file in your editor");
        }
        let text = cleaned.as_ref().unwrap_or(&new);
        let origin = origin::find(&old, text, earlier, likely);
        if cleaned.is_some()
            || (origin.is_some() && !saved.checkouts.is_empty() && doc.has_erasures())
        {
            self.tainted.insert(document.clone());
        }
        let merged = if origin.is_some() || cleaned.is_some() {
            // With plain text on both sides, the note keeps its encoding and line endings.
            markdown::merge(
                origin.as_ref().unwrap_or(&old).as_bytes(),
                text.as_bytes(),
                &note,
            )
        } else {
            markdown::merge(&base, bytes, &note)
        };
        let merged = match (merged, &origin) {
            (Some(merged), None) => {
                self.keep_overwritten(entry, &base, bytes)?;
                merged
            }
            (Some(merged), Some(_)) => {
                self.log.warn(&entry.path, "the save was made from an older version, so the changes since then stay in the note");
                merged
            }
            // A further change of a value that has just arrived looks the same.
            (None, Some(_))
                if !self.tainted.contains(document)
                    && origin::differences(&old, &new) == [(1, 1)] =>
            {
                let Some(merged) = markdown::merge(&base, bytes, &note) else {
                    return Ok(false);
                };
                let cause = "the save replaced a change that had just arrived, so the editor may not have reloaded the file";
                self.keep_version(&entry.path, &base, entry.predates_erasure(doc), cause)?;
                merged
            }
            (None, _) => return Ok(false),
        };
        if merged != note {
            let file = Markdown::parse(&merged)?;
            if let Some(warning) = &file.warning {
                self.log.warn(&entry.path, warning);
            }
            self.state.remember_edit(document, doc, [&note, &merged])?;
            if entry.predates_erasure(doc) {
                Markdown::erase_stale_front_matter(doc, self.pass.now_ms)?;
            }
            crossing::save(doc, &file, self.pass.now_ms)?;
            self.await_relay(document, &entry.path, hash(bytes), Some(doc));
        }
        Ok(true)
    }

    fn create(&mut self, path: &str, saved: &Saved, bytes: &[u8]) -> Result<Synced> {
        let has_file = |document: &DocumentName, path: &str| {
            self.state.files.metadata(path).is_some() || self.entry(document).is_some()
        };
        if let Some(document) = self.layout.note_for(path, has_file).cloned() {
            return self.adopt(document, path, saved, bytes);
        }
        if saved.is_reverted && self.discard_if_renamed(path, saved)? {
            return Ok(None);
        }
        let imported = if is_markdown(path) {
            self.import_note(path, bytes)?
        } else {
            self.import_attachment(path, saved)?
        };
        if imported.is_some() {
            self.actions.push(("imported", path.to_owned(), None));
        }
        Ok(imported)
    }

    /// Handles a new file at the path of an existing note.
    fn adopt(
        &mut self,
        document: DocumentName,
        path: &str,
        saved: &Saved,
        bytes: &[u8],
    ) -> Result<Synced> {
        // If the note's own file was at this path, its rename or deletion must be applied first.
        let key = |path| self.state.file_system.key(path);
        let was_here = self
            .entry(&document)
            .is_some_and(|it| key(&it.name) == key(path));
        if was_here || !self.pass.relay.is_current(&document) {
            return Ok(None);
        }
        self.pass.check_not_purged(&document)?;
        self.batch.check_not_revoked(&document)?;
        let doc = self.batch.load(&document)?;
        ensure!(
            !doc.version().is_empty(),
            "waiting for the note of this name to download"
        );
        if !is_markdown(path) && note::attachment(&doc).is_none() {
            // The attachment was removed from its document, which therefore gives up the path.
            self.batch.unlist(&document)?;
            self.pass.outcome.has_progressed = true;
            return Ok(None);
        }
        let is_equal = if is_markdown(path) {
            let resolution = Resolution::of(self.batch, self.state, &document, &doc)?;
            let note = resolution.map_or_else(|| Markdown::of(&doc).render(), |it| it.content);
            markdown::has_same_text(&note, bytes)
        } else {
            note::attachment(&doc).is_some_and(|it| it.sha256() == saved.hash)
        };
        if is_equal && self.entry(&document).is_none() {
            return Ok(Some((document, doc)));
        }
        // The file and the note have no common ancestor, so an insertion in one cannot be distinguished from a deletion in the
        // other.
        if !self.knows_copies_of(path) {
            return Ok(None);
        }
        let cause = if self.batch.had_refusal(&document) {
            "the note lacks the file's changes, which the relay may have refused"
        } else {
            "a different note already has this name"
        };
        let mut is_moved = false;
        let is_local = is_markdown(path) && doc.has_erasures();
        self.keep_copy(path, &saved.hash, is_local, cause, |state, copy| {
            is_moved = true;
            state.files.relocate(path, copy)
        })?;
        if !is_moved {
            let target = trash::free_path(&*self.state.files, path, self.pass.now_ms);
            self.state.files.relocate(path, &target)?;
            self.pass.outcome.has_progressed = true;
        }
        Ok(None)
    }

    fn import_note(&mut self, path: &str, bytes: &[u8]) -> Result<Synced> {
        let (name, file) = (to_name(path), Markdown::parse(bytes)?);
        let deleted = self.batch.find_deleted(name, &file);
        let (document, doc) = if let Some(found) =
            deleted.filter(|(it, _)| self.entry(it).is_none() && !self.pass.purged.contains(it))
        {
            found
        } else if let Some(document) = self.reserve(name, &hash(&file.seed_key()))? {
            let doc = self.batch.seed_note(&document, &file)?;
            (document, doc)
        } else {
            return Ok(None);
        };
        self.batch.list_as(&document, name)?;
        if let Some(warning) = &file.warning {
            self.log.warn(path, warning);
        }
        Ok(Some((document, doc)))
    }

    /// Chooses the document for a new note, or returns `None` until the relay has confirmed the choice.
    ///
    /// Two devices that wrote different texts to one new document would join them for good. A mirror therefore first claims the
    /// document in the notebook. Once the relay has acknowledged that claim, every earlier claim has arrived here.
    fn reserve(&mut self, name: &str, content: &str) -> Result<Option<DocumentName>> {
        let document = self.batch.allocate(name);
        // A claim would publish the hash of the content.
        self.batch.check_name(&document)?;
        self.batch.check_alias(&document, name)?;
        self.pass.check_not_purged(&document)?;
        self.batch.check_not_revoked(&document)?;
        if matches!(self.pass.relay, Relay::None) {
            return Ok(Some(document));
        }
        // Mirrors often make different conflict copies at the same moment, and a relay that loses its data also loses their claims.
        let (mut is_claimed, mut is_contested) = (false, paths::is_conflict_copy(name));
        for (claimant, claimed) in self.claims.get(&document).into_iter().flatten() {
            is_claimed |= claimant == self.pass.claimant && claimed == content;
            is_contested |= claimant != self.pass.claimant && claimed != content;
        }
        if !is_contested && !is_claimed {
            self.batch
                .claim(&document, self.pass.claimant, Some(content))?;
            self.pass.outcome.has_progressed = true;
        }
        // The relay may have a document of this name that the notebook does not list.
        if !(is_contested || (is_claimed && self.pass.relay.is_current(&document))) {
            self.pass.outcome.wanted.push(document);
            return Ok(None);
        }
        self.batch.claim(&document, self.pass.claimant, None)?;
        // A name that derives from the content needs no claim, because equal initial content is stored once.
        Ok(Some(if is_contested {
            self.batch
                .allocate(&format!("{}~{}", shorten(name), &content[..12]))
        } else {
            document
        }))
    }

    fn import_attachment(&mut self, path: &str, saved: &Saved) -> Result<Synced> {
        // The name derives from the path and the content, so two devices share a document only for the same file.
        let document = (0..u64::MAX)
            .map(|attempt| {
                note::attachment_document(
                    path,
                    &hash(format!("{attempt} {} {path}", saved.hash).as_bytes()),
                )
            })
            .find(|it| !self.batch.names.recorded.contains_key(it) && self.entry(it).is_none())
            .expect("only finitely many names are taken");
        self.batch.check_name(&document)?;
        self.batch.check_alias(&document, path)?;
        self.pass.check_not_purged(&document)?;
        self.batch.check_not_revoked(&document)?;
        let Some(reference) = self.attached(&document, path, saved)? else {
            return Ok(None);
        };
        let doc = self
            .batch
            .seed(&document, |edit| note::set_attachment(edit, &reference))?;
        self.batch.list_as(&document, path)?;
        Ok(Some((document, doc)))
    }

    /// Returns the reference to a file's content if the content is in the data folder. Otherwise requests a copy.
    fn attached(
        &mut self,
        document: &DocumentName,
        path: &str,
        saved: &Saved,
    ) -> Result<Option<AttachmentRef>> {
        let reference = AttachmentRef::new(saved.hash.clone(), saved.metadata.length)?;
        let transfer = Transfer {
            document: document.clone(),
            path: path.to_owned(),
            reference: reference.clone(),
            kind: TransferKind::Upload,
        };
        Ok(self.pass.request(transfer)?.then_some(reference))
    }
}
