//! The conditions that handles wait for, and the snapshots that they return.

use std::collections::BTreeSet;
use std::time::Duration;

use driftwood_client_core::{Deletion, Outcome, Purpose, Readiness};
use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, ErrorCode, Level, Liveness, Node, ProtocolError, Reporter};

use super::Engine;
use crate::error::{Error, Result};
use crate::status::{Connection, DocumentStatus, Status, WorkspaceStatus};
use crate::storage::Transaction;

impl Engine {
    pub(crate) fn node(&self) -> &Node {
        self.client.node()
    }

    pub(crate) fn transaction(&mut self) -> Result<&mut Transaction> {
        self.client.host_mut().disk.open()
    }

    pub(super) fn is_online(&self) -> bool {
        matches!(self.uplink.state, Connection::Online(_))
    }

    /// Whether the relay is connected, and has answered since this process last slept.
    fn is_confirmed(&self) -> bool {
        self.is_online() && self.client.core().liveness() == Liveness::Confirmed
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
            connection: self.uplink.state.clone(),
            documents: documents.collect(),
        }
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
        if is_saved(level) {
            return Ok(true);
        }
        self.uplink.check()?;
        if let (Level::Replicated, Some(error)) = (level, self.node().replication_error(name)) {
            return Err(Error::Protocol(error));
        }
        if let Some(error) = self
            .client
            .core()
            .progress(name)
            .and_then(|it| it.abandoned)
        {
            return Err(Error::Protocol(error));
        }
        self.document_status(name)?
            .error
            .clone()
            .map_or(Ok(false), Err)
    }

    pub(crate) fn is_downloaded(&self, name: &DocumentName) -> Result<bool> {
        self.uplink.check()?;
        let status = self.document_status(name)?;
        match &status.error {
            Some(error) if !status.synced && !error.is_over_capacity() => Err(error.clone()),
            _ => Ok(status.synced && self.is_confirmed()),
        }
    }

    /// Returns whether all documents under a prefix and their attachments are synced. If one has failed, its error is
    /// returned once the others have finished.
    pub(crate) fn is_synced(&self, prefix: &str) -> Result<bool> {
        self.check_storage()?;
        self.uplink.check()?;
        let files = self.attachments.is_synced(prefix);
        if matches!(files, Ok(false)) {
            return Ok(false);
        }
        Ok(self.are_changes_synced(prefix)? && files?)
    }

    fn are_changes_synced(&self, prefix: &str) -> Result<bool> {
        let core = self.client.core();
        let nested = self
            .workspaces
            .open
            .keys()
            .filter(|it| it.len() > prefix.len() && it.starts_with(prefix));
        match nested
            .map(|it| core.outcome(it))
            .fold(core.outcome(prefix), Outcome::and)
        {
            Outcome::Refused(error) => Err(Error::Protocol(error)),
            Outcome::Failed(name) if self.is_online() => self
                .document_status(&name)?
                .error
                .clone()
                .map_or(Ok(false), Err),
            outcome => Ok(outcome == Outcome::Synced && self.is_confirmed()),
        }
    }

    pub(crate) fn workspace_status(&self, prefix: &str) -> Option<WorkspaceStatus> {
        let (listing, synced) = (
            self.node().workspace_status(prefix)?,
            self.is_synced(prefix),
        );
        let mut unsent = BTreeSet::from_iter(self.client.core().unsent(prefix));
        unsent.extend(self.attachments.unsent(prefix).cloned());
        Some(WorkspaceStatus {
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

    /// Returns whether an open document can be deleted or restored now. `waited` is the time since the program asked for that.
    pub(crate) fn is_ready(
        &self,
        prefix: &str,
        name: &DocumentName,
        deletion: &Deletion,
        waited: Duration,
    ) -> Result<bool> {
        if !self.has_waited(name, deletion, waited)? {
            return Ok(false);
        }
        if self.document_status(name)?.changes == 0 {
            return Err(Error::NotFound(name.clone()));
        }
        if self.client.core().is_read_only(prefix, name) {
            return Err(Error::Protocol(ProtocolError {
                code: ErrorCode::Forbidden,
                value: 0,
                reporter: Reporter::Here,
            }));
        }
        Ok(true)
    }

    pub(crate) fn wait_before(
        &self,
        prefix: &str,
        name: &DocumentName,
        purpose: Purpose,
    ) -> Option<Deletion> {
        self.client
            .core()
            .wait_before((prefix, name), purpose, false)
    }

    /// Like [`Self::is_ready`], for a bulk edit, which may also create the document.
    pub(crate) fn may_edit(
        &self,
        prefix: &str,
        name: &DocumentName,
        wait: Option<&Deletion>,
        waited: Duration,
    ) -> Result<bool> {
        let core = self.client.core();
        if let Some(wait) = wait {
            if !self.has_waited(name, wait, waited)? {
                return Ok(false);
            }
            if core.readiness(wait, false) == Readiness::Offline {
                return Err(Error::NotFound(name.clone()));
            }
        }
        let refusal = core.edit_refusal(prefix, name);
        refusal.map_or(Ok(true), |error| Err(Error::Protocol(error)))
    }

    /// Returns whether the document has synced, or no relay can be reached.
    pub(crate) fn has_waited(
        &self,
        name: &DocumentName,
        wait: &Deletion,
        waited: Duration,
    ) -> Result<bool> {
        /// How long a token callback may delay an action on a document that is on this device.
        const TOKEN_PATIENCE: Duration = Duration::from_secs(2);

        let core = self.client.core();
        let stops_waiting = waited >= TOKEN_PATIENCE
            && self.client.tokens.is_some()
            && core.readiness(wait, false) == Readiness::Ready;
        let is_connecting = self.uplink.state == Connection::Connecting && !stops_waiting;
        match core.readiness(wait, self.is_online() || is_connecting) {
            Readiness::Waiting => self.is_downloaded(name).map(|_| false),
            Readiness::Failed(error) => Err(Error::Protocol(error)),
            Readiness::Ready | Readiness::Offline => Ok(true),
        }
    }
}
