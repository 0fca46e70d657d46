//! Keeps open documents in step with the storage: handles its events, retries failed writes, and rereads stored copies.

use driftwood_crdt::VersionVector;

use driftwood_sync::{DocumentName, Level};

use super::io::{Content as _, Decoded, Event, Shell, Stage, StoredCopy};
use super::{Document, Driver, Removal};
use crate::client::Core;

/// What the shell's storage reports.
pub enum StorageEvent<'a, E> {
    /// These versions are durable now.
    Flushed(Vec<(DocumentName, VersionVector)>),
    /// A write has failed, and stays queued.
    Failed(E),
    /// The failed writes have now succeeded.
    Recovered,
    /// Nothing counts as stored until the storage [is intact](super::io::Storage::is_intact) again.
    Disconnected,
    /// The host has deleted the storage. `Emptied` follows, and then `Recovered`.
    Cleared(E),
    /// Stored copies may be missing, so every open document must be written again.
    Emptied,
    /// A client has removed stored copies. Any queued writes to them were dropped.
    Removed(&'a dyn Removal),
}

impl<S: Shell> Driver<S> {
    /// Starts the queued writes, because a read sees only the transactions that began before it.
    pub fn commit_unless_failing(&self) {
        let shell = self.shell();
        if shell.write_failure().is_none() {
            shell.commit_now();
        }
    }

    /// Handles a report of the shell's storage.
    pub fn on_storage_event(&self, event: StorageEvent<'_, S::Error>) {
        if !matches!(event, StorageEvent::Flushed(_) | StorageEvent::Removed(_)) {
            self.open_drafts();
        }
        match event {
            StorageEvent::Flushed(versions) => {
                for (name, version) in versions {
                    // Such a document has written nothing, so this may be the previous user's copy.
                    if !self.document(&name).is_some_and(|it| it.is_unread()) {
                        self.flushed(&name, &version);
                    }
                }
            }
            StorageEvent::Failed(error) => self.on_write_failure(&error),
            StorageEvent::Recovered => {
                self.core_mut().write_succeeded();
                let written = std::mem::take(&mut self.core_mut().storage.unwritten);
                self.process.on_written(&self.setup(), &written);
                self.update(Core::storage_recovered);
                // The documents that were closed meanwhile have their outbox entries now.
                self.update(Core::upload);
                self.emit_all(&Event::StorageRecovered(false));
            }
            StorageEvent::Disconnected => self.emit_all(&Event::Status),
            StorageEvent::Cleared(error) => self.emit_all(&Event::Storage(error)),
            StorageEvent::Emptied => self.store_everything(),
            StorageEvent::Removed(removal) => self.apply_removal(removal, true),
        }
        self.schedule_timer();
        self.activity.wake();
        self.settle_suspension();
    }

    /// Returns the error of a client whose storage a later release has upgraded. Such a client never stores anything again.
    pub fn outdated(&self) -> Option<S::Error> {
        self.core().storage.outdated.clone()
    }

    /// Makes the client [outdated](Self::outdated), and reports that once.
    pub(super) fn on_outdated(&self, error: &S::Error) {
        if self
            .core_mut()
            .storage
            .outdated
            .replace(error.clone())
            .is_none()
        {
            self.emit_all(&Event::Storage(error.clone()));
            self.emit_all(&Event::Status);
        }
    }

    fn on_write_failure(&self, error: &S::Error) {
        let shell = self.shell();
        self.core_mut().write_failed();
        if S::is_permanent(error) {
            self.on_outdated(error);
        } else {
            self.emit_all(&Event::Storage(error.clone()));
        }
        self.release_disk_waits();
        if !self.options.outlives_storage {
            return;
        }
        // Changes may be sent unstored once no later session can use their replica ID.
        if let Some(replica) = self.leased_id() {
            if self.has_links() {
                self.retire_id(replica);
            }
            if self.options.settings.has_relay && shell.retire_without_storage(replica, error) {
                self.on_retired(replica);
            }
        }
    }

    fn store_everything(&self) {
        self.rescan_workspaces();
        self.store_user();
        self.store_again(&|_| true);
    }

    /// Queues the whole of some open documents, because their copies are missing.
    pub(super) fn store_again(&self, selects: &dyn Fn(&Document<S>) -> bool) {
        let mut documents = self.documents();
        documents.retain(|document| document.is_persistent() && selects(document));
        for document in &documents {
            document.store_snapshot();
            document.mark_all_unsent();
        }
        // Storing a journal starts a transaction, so all snapshots must be queued before this loop.
        for document in &documents {
            document.store_journal();
        }
        self.emit_all(&Event::Status);
    }

    /// Handles a version that is durable now.
    pub(super) fn flushed(&self, name: &DocumentName, version: &VersionVector) {
        self.note_written(name);
        // A resuming page repeats its failed writes before it has rejoined the other tabs.
        if self.suspensions() > 0 && !self.has_tab_link() {
            self.core_mut().storage.unannounced.insert(name.clone());
        }
        self.on_draft_flushed(name, version);
        // A background document can close before the changes that it received are stored.
        let Some(document) = self.document(name) else {
            return self.core_mut().stored_after_closing(name);
        };
        let (mut version, held) = (version.clone(), document.version());
        let is_behind = !held.includes(&version);
        if is_behind {
            // The document was closed while these changes could not be stored, and was opened again without them.
            self.core_mut().mark_unsent(name, &version);
            let common = |(replica, seq): (_, u64)| (replica, seq.min(held.get(replica)));
            version = version.iter().map(common).collect();
        }
        drop(held);
        if is_behind {
            // The document may close before it has merged them. They then need an upload of their own.
            if self.options.settings.has_relay {
                document.queue_outbox_entry();
                self.commit_unless_failing();
            }
            document.merge_stored_soon();
        }
        self.core_mut().stored(name, &version);
        document.forget_safe_commits();
        document.emit(Event::Status);
        self.pump();
        document.on(Stage::Stored);
    }

    /// Rereads a document that another client has stored without sending its changes.
    pub fn reread(&self, name: &DocumentName) {
        self.on_copy_written(name.as_str());
        if let Some(document) = self.document(name) {
            document.merge_stored_soon();
        }
    }
}

impl<S: Shell> Document<S> {
    pub(super) fn merge_stored_soon(&self) {
        let document = self.content();
        (self.client).spawn(async move { _ = document.merge_stored().await });
    }

    /// Merges the stored copy into the document. Returns whether that succeeded.
    pub async fn merge_stored(&self) -> bool {
        let client = &self.client;
        // Changes outside the storage belong to the copy, and may hold content that is about to be erased.
        if !self.is_stored() || !client.complete_copies().await {
            return false;
        }
        let owner = self.owner();
        let Ok(mut copy) = client.read(&self.name, owner).await else {
            return false;
        };
        let replica = self.ids.borrow().current();
        let Ok(decoded) = client.decode(replica, std::mem::take(&mut copy.records)) else {
            return false;
        };
        self.merge_copy(copy, decoded)
    }

    /// Merges a stored copy, and takes over its unsent changes. Returns whether it did.
    pub(super) fn merge_copy(
        &self,
        copy: StoredCopy<S::Records>,
        decoded: Decoded<S::Decoded>,
    ) -> bool {
        let client = &self.client;
        if !self.is_open() || self.content().merge_decoded(decoded.content).is_err() {
            return false;
        }
        if !decoded.version.is_empty() {
            self.state_mut().copy.has_metadata = true;
        }
        if copy.metadata.is_some() {
            let acks = &copy.acks();
            client.core_mut().adopt_acks_if_purged(&self.name, acks);
            if !copy.outbox.is_empty() {
                self.follow_withdrawal(acks, &decoded.version);
            }
        }
        if copy.is_received() {
            client.core_mut().note_relayed(&self.name, &decoded.version);
        } else {
            self.inherit_outbox(copy.outbox);
            self.mark_stored_unsent(&decoded.version);
        }
        self.store_acks();
        client.flushed(&self.name, &decoded.version);
        true
    }

    /// Waits until the document is stored, if the client has storage.
    pub(super) async fn finish_storing(&self) -> Result<(), S::Error> {
        if !self.client.is_connected() {
            return Ok(());
        }
        self.attach_storage().await?;
        self.wait_until_stored().await
    }

    /// Waits until the current version is stored. Later remote changes do not extend the wait.
    pub(super) async fn wait_until_stored(&self) -> Result<(), S::Error> {
        let (client, content) = (&self.client, self.content());
        let (journal, version) = (content.store_journal(), content.version().clone());
        let failures = client.begin_storage_wait();
        while !(self.is_version_saved(Level::Local, &version) && client.has_written(journal)) {
            let is_held =
                content.version().includes(&version) || self.successor(&version).is_some();
            if !(self.is_open() && is_held) {
                // Another client has removed the copy meanwhile.
                return Ok(());
            }
            let has_failed = client.core().storage.failures > failures;
            if let Some(error) = client.write_failure().filter(|_| has_failed) {
                return Err(error);
            }
            client.next_event().await;
        }
        content.tidy().await;
        Ok(())
    }
}
