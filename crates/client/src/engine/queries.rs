//! The conditions that handles wait for, and the snapshots that they return.

use std::cell::{Ref, RefMut};
use std::collections::BTreeSet;

use driftwood_client_core::driver::{Backlog, SyncState};
use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, Level, Liveness, Node};

use super::Engine;
use super::cache::Entry;
use crate::error::{Error, Result};
use crate::status::{Connection, DocumentStatus, Status, WorkspaceStatus};
use crate::storage::Transaction;

impl Engine {
    pub(crate) fn node(&self) -> Ref<'_, Node> {
        self.shell.node()
    }

    /// Locks the data folder for the rest of the turn. Drop the result before the next call of the engine.
    pub(crate) fn transaction(&self) -> Result<RefMut<'_, Transaction>> {
        let mut cache = self.shell.cache.borrow_mut();
        cache.disk.open()?;
        Ok(RefMut::map(cache, |it| {
            it.disk.open().expect("the folder is open")
        }))
    }

    /// Whether the relay is connected, and has answered since this process last slept.
    fn is_confirmed(&self) -> bool {
        matches!(self.shell.uplink.borrow().state, Connection::Online(_))
            && self.shell.core().liveness() == Liveness::Confirmed
    }

    fn document_status(&self, name: &DocumentName) -> Result<&DocumentStatus> {
        Ok(&self.documents.all.get(name).ok_or(Error::Closed)?.status)
    }

    pub(crate) fn status(&self) -> Status {
        let node = self.node();
        let documents = self.documents.all.iter().map(|(name, tracked)| {
            let mut status = tracked.status.clone();
            let transfers = [node.receiving(name), node.sending(name)];
            status.partial_bytes = transfers.iter().flatten().map(|(bytes, _)| bytes).sum();
            self.attachments.amend(name, &mut status);
            (name.clone(), status)
        });
        Status {
            connection: self.shell.uplink.borrow().state.clone(),
            documents: documents.collect(),
        }
    }

    pub(crate) fn is_purged(&self, name: &DocumentName) -> bool {
        self.shell.core().is_listed_as_purged(name)
    }

    pub(super) fn has_lost_copy(&self, name: &DocumentName) -> bool {
        let cache = self.shell.cache.borrow();
        cache.entries.get(name).is_some_and(Entry::has_lost_copy)
    }

    pub(crate) fn is_saved(
        &self,
        name: &DocumentName,
        level: Level,
        version: &VersionVector,
    ) -> Result<bool> {
        let is_saved = |level| self.node().unsaved(name, level, version).is_empty();
        if !is_saved(Level::Local) {
            return self.check_storage().map(|()| false);
        }
        if self.has_lost_copy(name) {
            return Err(Error::NotFound(name.clone()));
        }
        if is_saved(level) && !(self.shell.document(name)).is_some_and(|it| it.is_in_doubt(level)) {
            return Ok(true);
        }
        self.shell.uplink.borrow().check()?;
        let document = self.shell.document(name);
        if let Some(error) = document.and_then(|it| it.obstacle(level).or(it.upload_refusal())) {
            return Err(error);
        }
        self.document_status(name)?
            .error
            .clone()
            .map_or(Ok(false), Err)
    }

    pub(crate) fn ask_relay(&self) -> u64 {
        self.shell.ask_relays()
    }

    pub(crate) fn has_answer(&self, probe: u64) -> bool {
        self.shell.has_answer(probe)
    }

    pub(crate) fn is_downloaded(&self, name: &DocumentName, probe: u64) -> Result<bool> {
        let has_answer = (self.shell.document(name)).is_none_or(|it| it.has_answer(probe));
        self.shell.uplink.borrow().check()?;
        let status = self.document_status(name)?;
        match &status.error {
            Some(error) if !status.synced && !error.is_over_capacity() => Err(error.clone()),
            _ => Ok(status.synced && has_answer && self.is_confirmed()),
        }
    }

    /// Fails if a document's changes cannot reach a relay until the app acts.
    pub(crate) fn check_upload(&self, name: &DocumentName) -> Result<()> {
        self.check_storage()?;
        self.shell.uplink.borrow().check()?;
        self.document_status(name)?
            .error
            .clone()
            .map_or(Ok(()), Err)
    }

    pub(crate) fn is_repo_synced(&self) -> Result<bool> {
        self.is_synced("", &|_| true)
    }

    pub(crate) fn is_workspace_synced(&self, prefix: &str) -> Result<bool> {
        self.as_workspace(|| {
            self.is_synced(prefix, &|name| self.node().workspace_covers(prefix, name))
        })
    }

    /// Returns whether the relay's listing of a workspace has arrived. A document that cannot be decrypted does not prevent that.
    pub(crate) fn is_workspace_listed(&self, prefix: &str) -> Result<bool> {
        use driftwood_sync::ErrorCode;

        self.shell.uplink.borrow().check()?;
        let undecryptable = [ErrorCode::KEY_MISSING, ErrorCode::DECRYPTION_FAILED].map(Some);
        match self.shell.workspace_refusal(prefix) {
            Some(error) if !undecryptable.contains(&error.code()) => Err(error),
            _ => Ok(self
                .node()
                .workspace_status(prefix)
                .is_some_and(|it| it.listed)),
        }
    }

    /// Runs a query in which the empty prefix stands for a workspace, which omits encrypted documents, and not for the repo.
    fn as_workspace<T>(&self, query: impl FnOnce() -> T) -> T {
        self.shell.core_mut().set_root_queries(false);
        let result = query();
        self.shell.core_mut().set_root_queries(true);
        result
    }

    /// Returns whether the covered documents under a prefix and their attachments are synced. If one has failed, its error is
    /// returned once the others have finished.
    fn is_synced(&self, prefix: &str, covers: &dyn Fn(&str) -> bool) -> Result<bool> {
        self.check_storage()?;
        self.shell.uplink.borrow().check()?;
        let files = self.attachments.is_synced(covers);
        let backlog = Backlog {
            has_transfers: matches!(files, Ok(false)),
            ..Backlog::default()
        };
        let open = self.workspaces.open.keys().map(|it| &**it);
        let nested: Vec<_> = open
            .filter(|it| it.len() > prefix.len() && covers(it))
            .collect();
        match self.shell.sync_state(prefix, &nested, backlog) {
            SyncState::Synced => files,
            SyncState::Refused(error) => Err(error),
            SyncState::Failed(name) => self.failure_of(&name),
            SyncState::Pending => self.check_replication(covers).map(|()| false),
            // Failed downloads are retried.
            SyncState::Unconfirmed | SyncState::Unreadable | SyncState::DownloadsFailed(_) => {
                Ok(false)
            }
        }
    }

    /// Fails if a tracked document is on the relay, and waits for a replication that cannot happen.
    fn check_replication(&self, covers: &dyn Fn(&str) -> bool) -> Result<()> {
        let all = self.documents.all.iter();
        let waiting = all.filter(|(name, it)| {
            it.needs_replication && it.status.saved == Some(Level::Relay) && covers(name.as_str())
        });
        let mut open = waiting.filter_map(|(name, _)| self.shell.document(name));
        (open.find_map(|it| it.obstacle(Level::Replicated))).map_or(Ok(()), Err)
    }

    /// Returns the error of a document that cannot sync, or `false` while it has none.
    pub(super) fn failure_of(&self, name: &DocumentName) -> Result<bool> {
        let error = self.document_status(name)?.error.clone();
        error.map_or(Ok(false), Err)
    }

    pub(crate) fn workspace_status(&self, prefix: &str) -> Option<WorkspaceStatus> {
        let listing = self.node().workspace_status(prefix)?;
        let synced = self.is_workspace_synced(prefix);
        let mut unsent = BTreeSet::from_iter(self.shell.core().unsent(prefix));
        unsent.extend(self.attachments.unsent(prefix).cloned());
        unsent.retain(|name| self.node().workspace_covers(prefix, name.as_str()));
        Some(WorkspaceStatus {
            loaded: self.has_listing(prefix),
            documents: listing.documents,
            stored: listing.stored,
            bytes: listing.bytes,
            stored_bytes: listing.stored_bytes,
            pending: listing.pending + listing.failed,
            unsent: unsent.len(),
            synced: matches!(synced, Ok(true)),
            error: synced.err(),
        })
    }
}
