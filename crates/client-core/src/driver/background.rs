//! Opens and closes documents for the core, which syncs them in the background.

use driftwood_crdt::VersionVector;
use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::{DocumentName, Level};

use super::io::{Content as _, HostEvent, Shell, Stage};
use super::{Document, Driver, Error, Follow};
use crate::client::Core;
use crate::outbox::OutboxEntry;
use crate::progress::LocalCopy;
use crate::status::Goal;

impl<S: Shell> Driver<S> {
    /// Answers [`Command::ReadOutbox`](crate::Command::ReadOutbox).
    pub(super) fn read_outbox(&self) {
        let client = self.retain();
        self.core_mut().lifetime.has_unsent_files = false;
        client.on(HostEvent::UploadRound);
        self.review_revocations();
        self.spawn(async move {
            let entries = client.outbox_entries(true).await;
            let mut open = BTreeMap::<_, (_, usize)>::new();
            for document in entries
                .iter()
                .filter_map(|it| client.document(&it.document))
            {
                open.entry(document.name.clone()).or_insert((document, 0)).1 += 1;
            }
            client.update(|core| core.outbox_read(entries));
            for (document, count) in open.values() {
                // An open document uploads its own changes. Further entries are for changes that another tab stored before it
                // closed, or that this one stored after closing the document.
                if document.state().copy.outbox.len() >= *count {
                    continue;
                }
                if document.is_stored() && document.owner().is_some() {
                    // It may also belong to a guest copy whose move has failed. The next round tries again.
                    let _ = client.read_own_copy(&document.name).await;
                }
                if !document.merge_stored().await && !document.is_open() {
                    client.update(Core::upload);
                }
            }
            client.release();
        });
    }

    /// Reads the outbox for the status of the workspaces. It starts no upload. With `is_exact`, it finds other tabs' latest changes too.
    pub(super) async fn observe_outbox(&self, is_exact: bool) {
        let entries = self.outbox_entries(is_exact).await;
        self.core_mut().outbox_observed(entries);
    }

    /// Merges into the open documents under a prefix what other clients have stored and not uploaded.
    pub(super) async fn merge_unsent_of_others(&self, prefix: &str) {
        if self.documents.borrow().is_empty() {
            return;
        }
        // This deletes the entries of this client's acknowledged changes.
        self.store_acks();
        let mut counts = BTreeMap::<_, usize>::new();
        for entry in self.outbox_entries(true).await {
            *counts.entry(entry.document).or_default() += 1;
        }
        for (name, count) in &counts {
            let document = self.document(name);
            let Some(document) = document.filter(|_| self.core().covers(prefix, name)) else {
                continue;
            };
            // A sibling replaces the entries that this tab has inherited, so their number does not show its changes.
            let is_own = document.has_unsent() && *count <= document.state().copy.outbox.len();
            if !is_own || self.has_tab_link() {
                document.merge_stored().await;
            }
        }
    }

    /// Returns the current user's documents with unsent changes that the storage may not show: the open ones, those that are kept
    /// in memory, and those that a relay may have lost.
    pub fn unsent_in_memory(&self) -> Vec<DocumentName> {
        let kept = self.process.unsent_for(&self.setup());
        let mut names: Vec<_> = kept.into_iter().map(|(name, _)| name).collect();
        for document in self.documents().iter().filter(|it| it.has_unsent()) {
            names.push(document.name.clone());
        }
        names.extend(self.batches.borrow().edited());
        names.extend(self.core().doubted().cloned());
        names
    }

    /// Reads the outbox entries that this client may upload. See [`Storage::read_outbox`](super::io::Storage::read_outbox).
    async fn outbox_entries(&self, is_exact: bool) -> Vec<OutboxEntry> {
        let (shell, owner) = (self.shell(), self.setup().owner());
        let mut entries = Vec::new();
        if shell.is_connected() && self.options.has_outbox() {
            self.commit_unless_failing();
            // A running batch answers for its entries, even if it ends during the read.
            let batched = self.batches.borrow().uploading_edits();
            match shell.read_outbox(owner.clone(), is_exact).await {
                Ok(mut rows) => {
                    rows.retain(|it| batched.binary_search(&it.name).is_err());
                    entries.extend(rows.into_iter().map(|it| (it.name, it.destination)));
                    if std::mem::take(&mut self.core_mut().storage.hides_unsent) {
                        self.update(Core::storage_readable);
                    }
                }
                Err(error) => {
                    self.on_read_failure();
                    // An outdated client has its own report, and the later release uploads the outbox.
                    if !S::is_permanent(&error) {
                        self.report(Error::OutboxUnreadable(error));
                    }
                }
            }
        }
        // The user may have changed during the read.
        let setup = self.setup();
        entries.extend(self.process.unsent_for(&setup));
        entries.extend(shell.unstored_outbox(owner.as_deref()));
        let (connection, mut own) = (setup.destination(), Vec::new());
        for (document, entry) in entries {
            // A workspace syncs all of its documents, whichever relay their changes were made for.
            let is_covered = || {
                setup.owns(&entry)
                    && !connection.is_local()
                    && self.workspace_for(&document).is_some()
            };
            if setup.uploads(&entry) || connection.is_local() && entry.is_local() || is_covered() {
                own.push(OutboxEntry {
                    document,
                    has_other_grants: setup.has_other_grants(&entry),
                });
            }
        }
        own
    }

    pub(super) fn load_in_background(&self, name: DocumentName, goal: Goal) {
        let client = self.retain();
        // Hold the document while it loads. Otherwise, if the app opens and closes it meanwhile, the core would forget to close the
        // copy that is loaded here.
        self.core_mut().acquire(&name, goal);
        self.spawn(async move {
            match client.upload_or_open(&name).await {
                Ok(Some(document)) if document.is_unwanted() => document.close_background(),
                Ok(_) => {}
                Err(error) => client.fail(&name, goal, error),
            }
            client.update(|core| core.release(&name));
            client.release();
        });
    }

    pub(super) fn unload(&self, name: &DocumentName, goal: Goal) {
        let Some(document) = self.document(name) else {
            return;
        };
        let outlives_storage = self.options.outlives_storage;
        if goal == Goal::Upload && outlives_storage && !document.holds_removed_content() {
            return document.close_background();
        }
        let client = self.retain();
        self.spawn(async move {
            let name = &document.name;
            let is_due = || document.is_open() && client.core().is_unloading(name);
            let mut result = Ok(());
            if outlives_storage {
                result = document.finish_storing().await;
            }
            // Only an open document keeps such a client's unstored changes.
            while !outlives_storage && is_due() && document.unsaved(Level::Local) > 0 {
                client.next_event().await;
            }
            if is_due() {
                if let Err(error) = result {
                    client.fail(name, goal, error);
                }
                // Notify workspaces even if nothing was downloaded: another tab may have stored the changes and crashed before
                // announcing them.
                client.note_written(name);
                document.close_background();
            }
            client.release();
        });
    }

    pub(super) fn fail(&self, name: &DocumentName, goal: Goal, cause: S::Error) {
        self.core_mut().fail(name);
        match goal {
            Goal::Upload => self.report(Error::UploadFailed(name.clone(), cause)),
            _ => self.download_failed(name, cause),
        }
    }

    /// Opens a closed document for some maintenance, and stores and closes it afterwards.
    pub async fn maintain(&self, name: &DocumentName, start: &dyn Fn(&S::Content)) {
        self.retain();
        self.core_mut().acquire(name, Goal::Upload);
        if let Ok(document) = self.open(name.clone(), None).await {
            start(&document);
            let _reported_by_an_event = document.finish_storing().await;
            document.close_background();
            self.note_written(name);
        }
        self.update(|core| core.release(name));
        self.release();
    }

    /// Returns whether a stored document stays in sync without the app asking for it.
    pub fn follows(&self, name: &DocumentName) -> bool {
        match self.options.follow {
            Follow::Never => false,
            Follow::Selected => self.workspace_for(name).is_some(),
            Follow::All => true,
        }
    }

    pub(super) fn follow_if_selected(&self, name: &DocumentName, copy: &LocalCopy) {
        if self.follows(name) {
            self.core_mut().follow(name, Level::Relay, copy);
        }
    }

    /// Reports a stored document that the client may not know yet.
    pub fn found_copy(&self, name: &DocumentName, copy: &LocalCopy) {
        self.core_mut().set_stored(name, &copy.version);
        self.follow_if_selected(name, copy);
        self.pump();
    }

    /// Reports that another process has added to a stored copy. If the document is open, the shell has merged those changes.
    pub fn copy_changed(&self, name: &DocumentName, copy: &LocalCopy) {
        if let Some(document) = self.document(name) {
            document.open_in_core(copy);
            document.report_hidden_edits();
        }
        self.update(|core| core.copy_changed(name, copy));
    }

    /// Reports that another process has removed a stored copy whose content is not in memory. `copy` is what is stored now.
    pub fn copy_removed(&self, name: &DocumentName, copy: &LocalCopy) {
        if let Some(document) = self.document(name) {
            document.detach();
        }
        self.update(|core| {
            core.set_stored(name, &VersionVector::new());
            core.copy_changed(name, copy);
        });
    }
}

impl<S: Shell> Document<S> {
    /// Returns whether a document has nothing to upload, and no workspace wants its download. Its copy may just have been wiped.
    fn is_unwanted(&self) -> bool {
        let (client, content) = (&self.client, self.content());
        let is_empty = content.version().is_empty() && !content.has_unmerged_changes();
        let workspace = client.workspace_for(&self.name);
        client.options.has_outbox() && is_empty && workspace.is_none_or(|it| it.has_ended())
    }

    /// Closes a background document at once, if it is still open. Any changes that are not stored yet are kept in memory.
    pub(super) fn close_background(&self) {
        if !self.is_open() {
            return;
        }
        self.store_acks();
        self.forget_retained();
        if self.unsaved(Level::Local) > 0 || self.may_lack_outbox_entry() {
            self.keep_in_memory();
        }
        self.remember_ids();
        self.content().on(Stage::Closing);
        self.detach();
        self.client.wake_workspaces();
    }
}
