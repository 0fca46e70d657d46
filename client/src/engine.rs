//! The state machine behind a repo. It runs on the worker thread, in turns.
//!
//! A turn merges the writes of other processes, flushes all new deltas with one fsync, handles the protocol's
//! notifications and publishes the results. The data folder is unlocked between turns.

mod cache;
mod scheduler;
mod uplink;
pub(crate) mod worker;
mod workspaces;

use std::mem::take;
use std::sync::Arc;

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_net::connection::TokenSource;
use driftwood_net::random;
use driftwood_net::tls::Trust;
use driftwood_sync::{
    Config, DocumentName, ErrorCode, Input, Keep, Level, Node, NodeId, ProtocolError, Reporter,
    Right, Role, WorkspaceEntry,
};

use self::cache::{Cache, External, Report};
use self::scheduler::{Scheduler, Tracked};
use self::uplink::Uplink;
use self::workspaces::Workspaces;
use crate::driver::{Client, Notice};
use crate::error::{Error, Result};
use crate::event::{Event, Subscribers};
use crate::replica::SharedReplica;
use crate::status::{Connection, Status, WorkspaceStatus};
use crate::storage::{Lease, Storage};

#[derive(Clone, Default)]
pub(crate) struct Settings {
    pub(crate) agent: Option<String>,
    pub(crate) token: Option<String>,
    pub(crate) token_source: Option<TokenSource>,
    pub(crate) trust: Option<Trust>,
    pub(crate) replica: Option<ReplicaId>,
    /// Whether stored documents sync only on request.
    pub(crate) selective: bool,
}

pub(crate) struct Engine {
    client: Client<Cache>,
    scheduler: Scheduler,
    uplink: Uplink,
    pub(crate) workspaces: Workspaces,
    /// `None` if the replica ID does not come from the folder's pool.
    lease: Option<Lease>,
    selective: bool,
    pub(crate) events: Subscribers<Event>,
    /// The last connection state and storage failure that subscribers received.
    reported_connection: Connection,
    reported_failure: Option<String>,
    refresh_failure: Option<Error>,
}

impl Engine {
    pub(crate) fn new(storage: Storage, settings: Settings) -> Result<Self> {
        let (replica, lease) = if let Some(replica) = settings.replica {
            (replica, None)
        } else {
            let lease = storage.transaction()?.lease()?;
            (lease.replica(), Some(lease))
        };
        let mut config = Config::new(Role::Client, NodeId(random()));
        config.agent = settings.agent.unwrap_or(config.agent);
        config.token = settings.token.map(String::into_bytes);
        let mut client = Client::new(config, Cache::new(storage));
        let uplink = Uplink::new(settings.token_source.is_some());
        client.tokens = settings.token_source;
        if let Some(trust) = settings.trust {
            client.set_trust(trust);
        }
        Ok(Self {
            client,
            scheduler: Scheduler::new(replica),
            uplink,
            workspaces: Workspaces::default(),
            lease,
            selective: settings.selective,
            events: Subscribers::default(),
            reported_connection: Connection::Local,
            reported_failure: None,
            refresh_failure: None,
        })
    }

    pub(crate) fn connect(&mut self, url: &str) -> Result<()> {
        self.uplink.connect(&mut self.client, url)
    }

    pub(crate) fn disconnect(&mut self) {
        self.uplink.disconnect(&mut self.client);
    }

    pub(crate) fn set_token(&mut self, token: String) {
        self.uplink.set_token(&mut self.client, token);
    }

    pub(crate) fn track(&mut self, name: &DocumentName, level: Level) {
        self.scheduler.track(&mut self.client, name, level);
    }

    pub(crate) fn tracked(&mut self, name: &DocumentName) -> &mut Tracked {
        self.scheduler.documents.entry(name.clone()).or_default()
    }

    /// Registers a handle. The caller must release it, even after an error.
    pub(crate) fn acquire(&mut self, name: &DocumentName) -> Result<SharedReplica> {
        self.tracked(name).handles += 1;
        // Under the folder's lock, nothing can change between the refresh and the load.
        self.client.host_mut().disk.open()?;
        self.refresh()?;
        let replica = self.client.host_mut().replica(name)?;
        self.scheduler.open(&mut self.client, name)?;
        self.assign_replica_id(name);
        if !self.selective || self.workspaces.contains(name) {
            self.track(name, Level::Relay);
        }
        Ok(replica)
    }

    pub(crate) fn release(&mut self, name: &DocumentName) {
        let Some(tracked) = self.scheduler.touch(name) else {
            return;
        };
        tracked.handles -= 1;
        if tracked.handles == 0 {
            self.set_presence(name, None);
        }
    }

    pub(crate) fn acquire_workspace(&mut self, prefix: &Arc<str>, keep: Keep) -> Result<()> {
        self.workspaces.acquire(&mut self.client, prefix, keep)
    }

    pub(crate) fn release_workspace(&mut self, prefix: &str) {
        self.workspaces
            .release(&mut self.client, prefix, &mut self.events);
    }

    pub(crate) fn set_presence(&mut self, name: &DocumentName, state: Option<Arc<[u8]>>) {
        self.client.handle(Input::Presence {
            document: name.clone(),
            state,
        });
    }

    /// Passes a document's local commits to the protocol.
    pub(crate) fn collect_commits(&mut self, name: &DocumentName) {
        let (Some(replica), Some(tracked)) = (self.loaded(name), self.scheduler.touch(name)) else {
            return;
        };
        let mut replica = replica.lock();
        let deltas = take(&mut replica.outbox);
        tracked.unreported.append(&mut replica.changes);
        drop(replica);
        if deltas.is_empty() {
            return;
        }
        // The edit may have made room, so the relay decides again.
        tracked
            .status
            .error
            .take_if(|error| error.is_over_capacity());
        for delta in deltas {
            self.client.handle(Input::Local {
                document: name.clone(),
                delta,
            });
        }
    }

    fn loaded(&self, name: &DocumentName) -> Option<SharedReplica> {
        self.client.host().entries.get(name)?.replica.clone()
    }

    pub(crate) fn status(&self) -> Status {
        let node = self.client.node();
        let documents = self.scheduler.documents.iter().map(|(name, tracked)| {
            let mut status = tracked.status.clone();
            let transfers = [node.receiving(name), node.sending(name)];
            status.partial_bytes = transfers.iter().flatten().map(|(bytes, _)| bytes).sum();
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
        let is_saved = |level| self.client.node().unsaved(name, level, version).is_empty();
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
        let tracked = self.scheduler.documents.get(name).ok_or(Error::Closed)?;
        tracked.status.error.clone().map_or(Ok(false), Err)
    }

    pub(crate) fn is_downloaded(&self, name: &DocumentName) -> Result<bool> {
        self.uplink.check()?;
        let status = &self
            .scheduler
            .documents
            .get(name)
            .ok_or(Error::Closed)?
            .status;
        match &status.error {
            Some(error) if !status.synced && !error.is_over_capacity() => Err(error.clone()),
            _ => Ok(status.synced && self.is_online()),
        }
    }

    /// Returns whether all documents under a prefix have settled, and then the first error among them.
    pub(crate) fn is_synced(&self, prefix: &str) -> Result<bool> {
        self.check_storage()?;
        self.uplink.check()?;
        let mut failed = 0;
        for open in self
            .workspaces
            .open
            .keys()
            .filter(|it| it.starts_with(prefix))
        {
            let status = self.node().workspace_status(open).unwrap_or_default();
            if let Some(error) = status.error {
                return Err(Error::Protocol(error));
            }
            // A failed download shows below, as the error of its document.
            failed += status.failed;
            if !status.listed || status.pending > 0 {
                return Ok(false);
            }
        }
        let documents = self.scheduler.documents.iter();
        let mut documents = documents
            .filter(|(name, _)| name.as_str().starts_with(prefix))
            .map(|(_, it)| it);
        if !self.is_online() || !documents.clone().all(Tracked::is_settled) {
            return Ok(false);
        }
        // A purged document can never sync again, so it must not fail every later call.
        let error = documents.find_map(|it| {
            it.status
                .error
                .clone()
                .filter(|error| error.code() != Some(ErrorCode::Purged))
        });
        error.map_or(Ok(failed == 0), Err)
    }

    pub(crate) fn workspace_status(&self, prefix: &str) -> Option<WorkspaceStatus> {
        let (listing, synced) = (
            self.node().workspace_status(prefix)?,
            self.is_synced(prefix),
        );
        let documents = self.scheduler.documents.iter();
        Some(WorkspaceStatus {
            documents: listing.documents,
            stored: listing.stored,
            bytes: listing.bytes,
            stored_bytes: listing.stored_bytes,
            pending: listing.pending + listing.failed,
            unsent: documents
                .filter(|(name, it)| it.status.unsent > 0 && name.as_str().starts_with(prefix))
                .count(),
            synced: matches!(synced, Ok(true)),
            error: synced.err(),
        })
    }

    /// A deletion applies to one version, so it waits for the relay's version unless the relay is unreachable.
    pub(crate) fn is_ready_to_delete(&self, prefix: &str, name: &DocumentName) -> Result<bool> {
        if (self.is_online() || self.uplink.state == Connection::Connecting)
            && !self.is_downloaded(name)?
        {
            return Ok(false);
        }
        if self
            .node()
            .version(name)
            .is_none_or(VersionVector::is_empty)
        {
            return Err(Error::NotFound(name.clone()));
        }
        let was_read_only = self
            .node()
            .workspace_entry(prefix, name)
            .is_some_and(WorkspaceEntry::is_read_only);
        if self
            .node()
            .access(name)
            .map_or(was_read_only, |right| right < Right::Write)
        {
            return Err(Error::Protocol(ProtocolError {
                code: ErrorCode::Forbidden,
                value: 0,
                reporter: Reporter::Here,
            }));
        }
        Ok(true)
    }

    pub(crate) fn node(&self) -> &Node {
        self.client.node()
    }

    pub(crate) fn is_online(&self) -> bool {
        matches!(self.uplink.state, Connection::Online(_))
    }

    fn check_storage(&self) -> Result<()> {
        let failure = self
            .client
            .host()
            .failure
            .as_ref()
            .or(self.refresh_failure.as_ref());
        failure.cloned().map_or(Ok(()), Err)
    }

    /// Runs one turn. Returns whether it locked the data folder.
    fn turn(&mut self) -> bool {
        if self.refresh_failure.is_none() {
            self.refresh_failure = self.refresh().err();
        }
        loop {
            self.client.flush_unless_waiting();
            self.report_connection();
            for report in take(&mut self.client.host_mut().reports) {
                self.on_report(report);
                self.report_connection();
            }
            self.workspaces
                .store_fetched(&mut self.client, &mut self.scheduler, &mut self.events);
            self.scheduler.publish(&mut self.client, &mut self.events);
            self.workspaces
                .publish(&mut self.client, &mut self.scheduler);
            self.scheduler.fill_window(&mut self.client);
            if self.client.host().reports.is_empty() && self.scheduler.touched.is_empty() {
                break;
            }
        }
        let failure = self.check_storage().err();
        let message = failure.as_ref().map(Error::to_string);
        if let Some(error) = failure.filter(|_| message != self.reported_failure) {
            self.events.send(&Event::Error {
                document: None,
                error,
            });
        }
        self.reported_failure = message;
        self.client.host_mut().disk.close()
    }

    /// Does the periodic work. The following turn reports any failure.
    fn tick(&mut self) {
        self.refresh_failure = None;
        let _ = self.client.host_mut().write_back();
        self.workspaces
            .store_listings(&self.client, &mut self.events);
        self.scheduler.evict(&mut self.client);
    }

    /// Picks up the documents that other processes created, edited or removed.
    fn refresh(&mut self) -> Result<()> {
        let disk = &mut self.client.host_mut().disk;
        if !disk.is_stale() {
            return Ok(());
        }
        let stored = disk.open()?.documents()?;
        disk.seen = Some(disk.storage.revision());
        for name in self.scheduler.documents.keys().cloned().collect::<Vec<_>>() {
            match self.client.host_mut().refresh(&name) {
                Ok(External::Unchanged) => {}
                Ok(External::Edited) => {
                    if self.client.node().version(&name).is_some() {
                        self.scheduler.open(&mut self.client, &name)?;
                    }
                    self.scheduler.enqueue(&mut self.client, &name);
                    self.events.send(&Event::Stored(name));
                }
                Ok(External::Removed) => {
                    self.scheduler.park(&mut self.client, &name);
                    workspaces::set_stored(&mut self.client, &name, &VersionVector::new());
                    self.scheduler.enqueue(&mut self.client, &name);
                }
                Err(error) => self.fail(name, error),
            }
        }
        if self.lease.as_ref().is_some_and(Lease::is_retired) {
            self.change_replica_id(None);
        }
        for document in stored {
            if !self.selective || self.workspaces.contains(&document.name) {
                workspaces::set_stored(&mut self.client, &document.name, &document.version);
                self.track(&document.name, Level::Relay);
            }
        }
        Ok(())
    }

    fn report_connection(&mut self) {
        if self.reported_connection == self.uplink.state {
            return;
        }
        self.reported_connection = self.uplink.state.clone();
        self.events
            .send(&Event::Connection(self.uplink.state.clone()));
        self.scheduler.touch_all();
        if self.is_online() {
            for tracked in self.scheduler.documents.values_mut() {
                tracked
                    .status
                    .error
                    .take_if(|error| matches!(error, Error::Protocol(_)));
            }
            self.scheduler.on_connected(&mut self.client);
        }
    }

    fn on_report(&mut self, report: Report) {
        match report {
            Report::Failed(name, error) => self.fail(name, error),
            Report::Notice(notice) => self.on_notice(notice),
            Report::Event(driftwood_sync::Event::NearLimit {
                document,
                code,
                used,
                limit,
            }) => {
                if self.tracked(&document).warned.insert(code) {
                    self.events.send(&Event::NearLimit {
                        document,
                        code,
                        used,
                        limit,
                    });
                }
            }
            Report::Event(driftwood_sync::Event::Fetched { documents }) => {
                self.workspaces.fetched.extend(documents);
            }
            Report::Event(driftwood_sync::Event::Refresh { document }) => {
                self.workspaces
                    .refresh(&mut self.client, &mut self.scheduler, document);
            }
            Report::Event(driftwood_sync::Event::Workspace { prefix }) => {
                if self
                    .node()
                    .workspace_status(&prefix)
                    .is_some_and(|it| it.listed)
                {
                    self.uplink.on_accepted();
                }
            }
            Report::Event(_) => {}
        }
    }

    fn on_notice(&mut self, notice: Notice) {
        match notice {
            Notice::Link { url, state } => self.uplink.on_link(self.client.host_mut(), url, state),
            Notice::Saved {
                document,
                level: Level::Local,
                ..
            } => {
                self.scheduler.touch(&document);
                self.events.send(&Event::Stored(document));
            }
            Notice::Saved { document, .. } | Notice::Synced { document, .. } => {
                self.uplink.on_accepted();
                let node = self.client.node();
                let is_uploaded =
                    |version| node.unsaved(&document, Level::Relay, version).is_empty();
                let has_recovered = node.is_synced(&document)
                    && !node.is_refused(&document)
                    && node.version(&document).is_some_and(is_uploaded);
                if let Some(tracked) = self.scheduler.touch(&document).filter(|_| has_recovered) {
                    tracked.status.error = None;
                }
            }
            Notice::Presence {
                document,
                peer,
                state,
            } => {
                let peers = &mut self.tracked(&document).peers;
                match &state {
                    Some(state) => peers.insert(peer, Arc::clone(state)),
                    None => peers.remove(&peer),
                };
                self.events.send(&Event::Presence {
                    document,
                    peer,
                    state,
                });
            }
            Notice::Forked { document, replica } => {
                if replica == self.scheduler.replica {
                    self.change_replica_id(Some(document));
                }
            }
            Notice::Problem {
                document, error, ..
            } => self.on_problem(document, error),
        }
    }

    fn on_problem(&mut self, document: Option<DocumentName>, error: ProtocolError) {
        match (error.code, document) {
            (ErrorCode::Unauthenticated | ErrorCode::UnsupportedVersion, _) => {
                self.uplink.on_refused(&mut self.client, error);
            }
            // Another user wrote under this ID before.
            (ErrorCode::ForgedReplica, _) => self.change_replica_id(None),
            (ErrorCode::LimitDocuments, Some(name)) => {
                let max = error.value as usize;
                if self.scheduler.capacity.replace(max).is_none() {
                    self.scheduler.touch_all();
                }
                // Parking cannot make room if handles alone exceed the limit.
                if self
                    .scheduler
                    .documents
                    .values()
                    .filter(|it| it.handles > 0)
                    .count()
                    > max
                {
                    self.fail(name, Error::Protocol(error));
                }
            }
            // The protocol recovers from these by itself.
            (ErrorCode::Gap | ErrorCode::NeedSkeleton | ErrorCode::RateLimited, _) => {}
            // The cache reports its own failures, with their cause.
            (ErrorCode::StorageFull | ErrorCode::StoreCorrupt, _)
                if error.reporter == Reporter::Here => {}
            (code, Some(name)) if code != ErrorCode::LimitPresence => {
                self.fail(name, Error::Protocol(error));
            }
            (_, document) => self.events.send(&Event::Error {
                document,
                error: Error::Protocol(error),
            }),
        }
    }

    fn fail(&mut self, name: DocumentName, error: Error) {
        let previous = self.tracked(&name).status.error.as_ref().map(Error::code);
        self.scheduler.fail(&name, error.clone());
        if previous != Some(error.code()) {
            self.events.send(&Event::Error {
                document: Some(name),
                error,
            });
        }
    }

    /// Replaces the replica ID in all documents at once, because a relay disconnects for each use of a foreign ID.
    fn change_replica_id(&mut self, forked: Option<DocumentName>) {
        let retired = self.lease.take().map_or(Ok(()), Lease::retire);
        match retired.and_then(|()| self.client.host_mut().disk.open()?.lease()) {
            Ok(lease) => self.lease = Some(lease),
            Err(error) => self.events.send(&Event::Error {
                document: None,
                error,
            }),
        }
        // A random ID is safe without the pool.
        let replica = self
            .lease
            .as_ref()
            .map_or_else(|| ReplicaId::new(random()), Lease::replica);
        self.scheduler.replica = replica;
        // The last holder of the ID may have stored changes that the loaded documents lack.
        self.refresh_failure = self.refresh().err();
        for name in self.client.node().documents().cloned().collect::<Vec<_>>() {
            self.assign_replica_id(&name);
            if let Err(error) = self.scheduler.open(&mut self.client, &name) {
                self.fail(name, error);
            }
        }
        self.events.send(&Event::ReplicaChanged {
            replica: self.scheduler.replica,
            forked,
        });
    }

    fn assign_replica_id(&mut self, name: &DocumentName) {
        if let Some(replica) = self.loaded(name) {
            let mut replica = replica.lock();
            let uncommitted = replica.doc.set_replica(self.scheduler.replica);
            replica.queue(&uncommitted);
        }
        self.collect_commits(name);
    }

    /// Refuses further edits, and stores the earlier ones.
    fn finish(&mut self) -> Result<()> {
        for name in self.scheduler.documents.keys().cloned().collect::<Vec<_>>() {
            if let Some(replica) = self.loaded(&name) {
                replica.lock().closed = true;
                self.collect_commits(&name);
            }
        }
        let result = self.client.host_mut().write_back();
        self.client.flush();
        self.turn();
        self.workspaces
            .store_listings(&self.client, &mut self.events);
        result
    }
}
