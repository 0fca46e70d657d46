//! Closes or resets the open documents and workspaces whose local copies were removed, by this client or another.

use std::rc::Rc;

use driftwood_sync::DocumentName;

use super::io::{Content as _, Event, Shell, Write};
use super::{Document, Driver, Error, State};
use crate::progress::LocalCopy;
use crate::status::Goal;

/// What a [`Removal`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalKind {
    /// It removes one document from the device.
    Destroy,
    /// It removes all documents, and closes the workspaces.
    Wipe,
    /// It removes one document's unsent changes. The open document restarts from the relay's state.
    DiscardUnsent,
    /// It replaces one document's copy with one that lacks a refused commit. [`Driver::on_copy_replaced`] follows.
    SetAside,
    /// It removes copies that a relay has, to make room. It [covers](Removal::covers) none, because they may be stored again.
    Evict,
}

/// The removal of some local copies.
pub trait Removal {
    /// Returns what it does.
    fn kind(&self) -> RemovalKind;

    /// Returns whether it removes an owner's copy of a document.
    fn covers(&self, name: &DocumentName, owner: Option<&str>) -> bool;

    /// Returns whether it evicts that copy.
    fn evicts(&self, name: &DocumentName, owner: Option<&str>) -> bool;
}

impl<S: Shell> Driver<S> {
    /// Handles the announcement of a removal. It is applied directly only to documents in memory. Stored documents follow
    /// [`StorageEvent::Removed`](super::StorageEvent::Removed), which is ordered with their writes.
    pub fn on_removal_announced(&self, removal: &dyn Removal) {
        self.process.remove(&self.setup().database, removal);
        if removal.kind() == RemovalKind::Wipe {
            self.core_mut().lifetime.has_unsent_files = false;
            self.core_mut().outbox_observed(Vec::new());
        }
        self.apply_removal(removal, false);
        self.activity.wake();
        if !self.documents_under(removal).is_empty() || !self.workspaces.borrow().is_empty() {
            self.shell().rejoin_tabs();
        }
    }

    /// Applies a removal to the stored documents, or to those that exist only in memory.
    pub(super) fn apply_removal(&self, removal: &dyn Removal, persistent: bool) {
        if removal.kind() == RemovalKind::Wipe {
            self.bar_leased_id();
        }
        if persistent {
            self.core_mut().storage.removals += 1;
            (self.process).remove_late(&self.setup().database, removal, &self.mark);
            if removal.kind() != RemovalKind::SetAside {
                self.remove_drafts(removal);
            }
        }
        if removal.kind() == RemovalKind::Evict {
            self.open_drafts();
            return self.store_again(&|it| removal.evicts(&it.name, it.owner().as_deref()));
        }
        self.remove_from_workspaces(removal.kind(), persistent);
        let mut documents = self.documents_under(removal);
        documents.retain(|document| document.is_persistent() == persistent);
        if !documents.is_empty() {
            self.shell().rejoin_tabs();
        }
        for document in documents {
            match removal.kind() {
                RemovalKind::SetAside | RemovalKind::Evict => {}
                RemovalKind::DiscardUnsent => document.reset(),
                RemovalKind::Destroy | RemovalKind::Wipe => document.evict(Error::Destroyed),
            }
        }
        if removal.kind() == RemovalKind::Wipe && self.documents.borrow().is_empty() {
            self.reset_switch();
        }
    }

    fn documents_under(&self, removal: &dyn Removal) -> Vec<Rc<S::Content>> {
        let mut covered = self.documents();
        covered.retain(|it| removal.covers(&it.name, it.owner().as_deref()));
        covered
    }

    /// Downloads the relay's state of a document, with an [isolated](super::Setup::isolated) client that has no storage. Returns
    /// `None` if no relay can be reached.
    pub async fn download(&self, name: DocumentName) -> Result<Option<Vec<u8>>, S::Error> {
        let copy = self.open(name, None).await?;
        let state = loop {
            if copy.progress().is_loaded {
                break Ok(Some(copy.encode_whole()));
            }
            match (copy.refusal(), self.connectivity().0) {
                (Some(refusal), _) => break Err(refusal),
                (None, State::Connecting | State::Online) => self.next_event().await,
                (None, _) => break self.refusal().map_or(Ok(None), Err),
            }
        };
        copy.detach();
        state
    }
}

impl<S: Shell> Document<S> {
    /// Closes the document although the app may still hold it, and reports why.
    pub(super) fn evict(&self, reason: Error<S::Error>) {
        let content = self.content();
        self.detach();
        self.state_mut().persistent = false;
        content.commit();
        content.emit(Event::Evicted(reason.into()));
    }

    /// Keeps the unsent changes from the relays, because they are about to be discarded. A [`RemovalKind::DiscardUnsent`] or
    /// [`Self::resume_upload`] ends that.
    pub fn hold_upload(&self) {
        self.state_mut().held_exports.get_or_insert_default();
    }

    /// Undoes [`Self::hold_upload`].
    pub fn resume_upload(&self) {
        let held = self.state_mut().held_exports.take();
        for command in held.into_iter().flatten() {
            self.client.execute(&self.client, command);
        }
        self.client.pump();
    }

    /// Sets the relay's state, which the document takes with the next [`RemovalKind::DiscardUnsent`].
    pub fn set_replacement(&self, state: Vec<u8>) {
        self.state_mut().replacement = Some(state);
    }

    /// Stops syncing the document, whose content is about to be replaced. The caller attaches it again, and then
    /// [releases](crate::Core::release) it.
    pub(super) fn leave_content(&self, event: Event<S::Error>) {
        let content = self.content();
        // The core forgets a closed document that nothing holds, and would then never close a background document again.
        self.client.core_mut().acquire(&self.name, Goal::Upload);
        self.detach();
        content.commit();
        content.emit(event);
        // Another copy may have seen the dots that are lost, so their replica IDs must not write again.
        self.restart_ids();
        let state = &mut *self.state_mut();
        (
            state.copy.has_metadata,
            state.copy.origin,
            state.held_exports,
        ) = (false, None, None);
        state.copy.outbox.clear();
        state.copy.foreign_entries.clear();
        state.refusals.reset();
    }

    /// Empties the document in place and syncs it again.
    fn reset(&self) {
        let (client, content) = (&self.client, self.content());
        self.leave_content(Event::Resetting);
        let mut copy = LocalCopy {
            is_volatile: true,
            ..LocalCopy::default()
        };
        let replacement = self.state_mut().replacement.take();
        let is_replaced = content.replace(replacement.as_deref());
        if is_replaced {
            copy.version = content.version().clone();
            copy.acks.relay = copy.version.clone();
        }
        self.attach(&copy, false);
        if is_replaced {
            client.core_mut().mark_loaded(&self.name);
        }
        if self.is_stored() {
            // The relay's state is in memory, and the storage has nothing yet.
            self.open_in_core(&LocalCopy::default());
            content.store(Write::Owner);
            self.store_snapshot();
        }
        client.update(|core| core.release(&self.name));
        content.emit(Event::Status);
    }
}
