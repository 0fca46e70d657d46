//! Removes the local copy of a document that the user may no longer read. `docs/internals/refusals.md` has the reasons for each condition.
//!
//! The removal is a [replacement](super::replacement) with an empty copy, so the unsent work becomes an entry in the same transaction.
//! Only the relays' answer to an open document counts. A workspace therefore opens each copy that its listing shows as forbidden.

use std::rc::Rc;

use driftwood_crdt::{Doc, Dot, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, DocumentState, ErrorCode, ProtocolError, WorkspaceEntry};

use super::io::{Content as _, Shell, Stage};
use super::loading::Step;
use super::set_aside::{ATTEMPTS_MAX, Extent, Refusal, within};
use super::{Document, Driver, Error};
use crate::progress::Fault;
use crate::refused::BLOCKED;

/// The most documents that are open for a check at once.
const CHECKS_MAX: usize = 32;

impl<S: Shell> Driver<S> {
    pub(super) fn spare(&self, name: &DocumentName) {
        self.core_mut().revocations.spared.insert(name.clone());
    }

    fn is_spared(&self, name: &DocumentName) -> bool {
        self.core().revocations.spared.contains(name)
    }

    /// Handles a workspace's new or changed entry.
    pub(super) fn review_entry(&self, entry: &WorkspaceEntry) {
        let name = entry.name();
        if entry.is_listed() && entry.is_stored() {
            self.core_mut().revocations.spared.remove(name);
        } else if entry.state() == DocumentState::Forbidden
            && !self.is_spared(name)
            && self.core().may_revoke()
        {
            self.suspect(name);
        }
    }

    /// Repeats the checks that a lost connection or failing storage has ended, in this session or an earlier one.
    pub(super) fn review_revocations(&self) {
        for document in self.documents().iter().filter(|it| it.has_lost_access()) {
            self.suspect(&document.name);
        }
        let mut forbidden = Vec::new();
        for workspace in self.workspaces() {
            let node = self.node();
            let entries = node.workspace_entries(&workspace.prefix);
            forbidden
                .extend((entries.filter(|it| it.state() == DocumentState::Forbidden)).cloned());
        }
        for entry in &forbidden {
            self.review_entry(entry);
        }
    }

    fn suspect(&self, name: &DocumentName) {
        if !self.core_mut().suspect(name) {
            return;
        }
        let client = self.retain();
        self.spawn(async move {
            while !client.core().revocations.suspects.is_empty() {
                let names: Vec<_> = client
                    .core()
                    .revocations
                    .suspects
                    .iter()
                    .take(CHECKS_MAX)
                    .cloned()
                    .collect();
                let mut unchecked = names.clone();
                for _ in 0..ATTEMPTS_MAX {
                    if !unchecked.is_empty() {
                        unchecked = client.check_suspects(&unchecked).await;
                    }
                }
                for name in &names {
                    client.core_mut().revocations.suspects.remove(name);
                    client.update(|core| core.release(name));
                }
            }
            client.core_mut().revocations.is_running = false;
            client.wake_workspaces();
            client.activity.wake();
            client.release();
        });
    }

    /// Returns the documents that were closed during their check, and whose stored copy still needs one.
    async fn check_suspects(&self, names: &[DocumentName]) -> Vec<DocumentName> {
        // On a server, one caller's narrow token says nothing about the same user's other tokens.
        let serves_caller = self.setup().serves_caller();
        let is_shared = serves_caller && self.may_have_foreign_grants().await;
        let mut documents = Vec::new();
        for name in names {
            if is_shared {
                self.spare(name);
            } else if self.core().may_revoke() {
                let _repeated_in_the_next_round = self.find_or_open(name).await;
            }
            documents.extend(self.document(name));
        }
        let step = || {
            let (core, open) = (self.core(), documents.iter().filter(|it| it.is_open()));
            let waiting =
                open.filter(|it| core.awaits_rights() || core.node().awaits_download(&it.name));
            match waiting.count() {
                count if count > 0 && self.core().may_revoke() => Step::Pending(count as u64),
                _ => Step::Done,
            }
        };
        self.while_relay_answers(step).await;
        for document in &documents {
            if !is_shared {
                document.remove_if_denied().await;
            }
            document.report_denial();
        }
        documents.retain(|it| !it.is_open() && it.is_persistent() && !self.is_spared(&it.name));
        documents.iter().map(|it| it.name.clone()).collect()
    }

    /// Downloads the document of work that has outlasted its copy, because a retry is an edit of that content.
    pub async fn prepare_retry(&self, name: &DocumentName, id: u64) -> Result<(), S::Error> {
        let entry = self.entry(name, id).await?;
        if id == BLOCKED || entry.code != ErrorCode::Forbidden {
            return Ok(());
        }
        let download = async |document: Rc<S::Content>| {
            if !document.progress().is_loaded {
                document.download(&|| false).await;
            }
            if document.progress().is_loaded {
                return document.finish_storing().await;
            }
            let offline = || Error::NotDownloaded(name.clone()).into();
            Err(document.refusal().unwrap_or_else(offline))
        };
        self.with_document(name, download).await
    }
}

impl<S: Shell> Document<S> {
    /// Returns the changes that a relay has sent or acknowledged.
    pub(super) fn served(&self) -> VersionVector {
        let progress = self.progress();
        let mut served = within(&progress.acks.relay, &progress.queued);
        let is_sent = |it: &(ReplicaId, u64)| progress.to_upload.get(it.0) <= served.get(it.0);
        let received = progress.queued.iter().filter(is_sent).collect();
        served.merge(&received);
        served
    }

    /// Returns the relays' error, if all of them deny reading the document.
    fn denial(&self) -> Option<ProtocolError> {
        let (client, progress) = (&self.client, self.progress());
        let error = match progress.fault {
            Some(Fault::Protocol(error)) => error,
            _ => progress.abandoned?,
        };
        let is_denied = error.code == ErrorCode::Forbidden
            && self.is_open()
            && client.core().may_revoke()
            && client.node().is_denied(&self.name);
        is_denied.then_some(error)
    }

    fn has_lost_access(&self) -> bool {
        let (client, name) = (&self.client, &self.name);
        // The outbox also has the documents of the user's other tokens, which the app has never opened with this one.
        let is_unasked = || {
            self.is_background()
                && client.core().has_other_grants(name)
                && !client.has_open_workspace_for(name)
        };
        self.denial().is_some()
            && !self.served().is_empty()
            && (self.state().has_synced || !client.is_spared(name))
            && !is_unasked()
    }

    /// Handles a relay's `FORBIDDEN`. Returns whether the copy is about to be removed, which then reports the error.
    pub(super) fn on_forbidden(&self, error: ProtocolError) -> bool {
        let is_lost = self.has_lost_access();
        if is_lost {
            self.state_mut().refusals.denial = Some(error);
            self.client.suspect(&self.name);
        }
        self.spare_if_never_served();
        is_lost
    }

    fn spare_if_never_served(&self) {
        if self.denial().is_some() && self.served().is_empty() && !self.awaits_storage() {
            self.client.spare(&self.name);
        }
    }

    /// Reports a denial whose copy has stayed after all.
    fn report_denial(&self) {
        let denial = self.state_mut().refusals.denial.take();
        if let Some(error) = denial {
            self.keep_refusal(&error.into());
        }
    }

    async fn remove_if_denied(&self) {
        let (client, name) = (&self.client, &self.name);
        for _ in 0..ATTEMPTS_MAX {
            // Changes outside the storage belong to the copy.
            let is_whole = !self.is_stored() || client.complete_copies().await;
            let is_ready = is_whole && !self.awaits_storage() && !client.core().awaits_rights();
            let Some(error) = self.denial().filter(|_| is_ready && self.has_lost_access()) else {
                break;
            };
            if self
                .replace_with_nothing(&error.into())
                .await
                .unwrap_or(true)
            {
                return;
            }
            self.merge_stored().await;
        }
        self.spare_if_never_served();
        // An authorization endpoint can grant a document and deny its prefix.
        if client.node().access(name).is_some() && !client.core().is_listed(name) {
            client.spare(name);
        }
    }

    /// Returns `false` if the stored copy has changed meanwhile.
    async fn replace_with_nothing(&self, refusal: &Refusal) -> Result<bool, S::Error> {
        let (client, empty) = (&self.client, Doc::new(ReplicaId::new(0)));
        self.content().commit();
        client.pump();
        let served = self.served();
        // A state that has this dot counts as a part of the removed copy.
        let first = served.iter().next().ok_or(Error::Closed)?.0;
        let mut copy = self.read(|old| {
            self.new_copy(
                (old, &empty, &[]),
                Dot::new(first, 1),
                (refusal, Extent::Copy),
            )
        })?;
        copy.plan.is_revocation = true;
        if served.includes(&copy.plan.known) {
            copy.entry = None;
        }
        let is_removed = if self.is_stored() {
            self.store_new_copy(copy).await?
        } else {
            self.restart_in_memory(&copy);
            true
        };
        if is_removed {
            client.spare(&self.name);
        }
        Ok(is_removed)
    }

    /// Handles the removal of the copy by this client or another. An open document has restarted without content.
    pub(super) fn on_revoked(&self) {
        self.state_mut().has_synced = false;
        self.forget_retained();
        self.client.core_mut().mark_revoked(&self.name);
        self.content().on(Stage::Revoked);
        if self.is_open() && !self.is_background() {
            self.evict(Error::Revoked(self.name.clone()));
        }
    }
}
