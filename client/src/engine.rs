//! Connects the client core to a data folder and a relay. It runs on the worker thread, one batch of work (a *turn*) at a time.
//!
//! A turn merges the writes of other processes, flushes all new deltas with one fsync, executes the core's
//! commands and publishes the results. The data folder is unlocked between turns.

mod attachments;
mod cache;
mod commands;
mod comparison;
mod documents;
mod journals;
mod queries;
mod recovery;
mod references;
mod uplink;
pub(crate) mod worker;
mod workspaces;

use std::mem::take;
use std::sync::Arc;

use driftwood_client_core::identity::Identity;
use driftwood_client_core::{Goal, LocalCopy};
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_net::clock::now;
use driftwood_net::connection::TokenSource;
use driftwood_net::random;
use driftwood_net::tls::Trust;
use driftwood_sync::{Config, DocumentName, FetchedDocument, Input, Keep, Level, NodeId, Role};

use self::attachments::Attachments;
use self::cache::{Cache, External};
use self::documents::{Documents, Tracked};
use self::journals::Journals;
use self::uplink::Uplink;
use self::workspaces::Workspaces;
use crate::driver::Client;
use crate::error::{Error, Result};
use crate::event::{Event, Subscribers};
use crate::replica::SharedReplica;
use crate::status::Connection;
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
    documents: Documents,
    journals: Journals,
    uplink: Uplink,
    pub(crate) workspaces: Workspaces,
    pub(crate) attachments: Attachments,
    /// The replica ID under which all documents are edited. No relay has to confirm that it is unused, because the folder's pool
    /// of IDs detects a copied folder.
    identity: Identity,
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
        let attachments = Attachments::new(&storage, settings.trust.clone());
        let mut client = Client::new(config, Cache::new(storage));
        let uplink = Uplink::new(settings.token_source.is_some());
        client.tokens = settings.token_source;
        if let Some(trust) = settings.trust {
            client.set_trust(trust);
        }
        Ok(Self {
            client,
            documents: Documents::default(),
            journals: Journals::new(),
            identity: Identity::trusted(replica),
            uplink,
            workspaces: Workspaces::default(),
            attachments,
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

    /// Keeps a document in sync in the background.
    pub(crate) fn track(&mut self, name: &DocumentName, level: Level) {
        self.with_copy(name, |core, copy| core.follow(name, level, copy));
    }

    /// Calls `method` with the core and a description of a stored document. If the document cannot be read, it is described as
    /// empty and the error is reported.
    fn with_copy(
        &mut self,
        name: &DocumentName,
        method: impl FnOnce(&mut driftwood_client_core::Core, &LocalCopy),
    ) {
        self.tracked(name);
        let copy = self.client.host_mut().entry(name).map(|entry| entry.copy());
        self.client
            .update(|core| method(core, copy.as_ref().unwrap_or(&LocalCopy::default())));
        if let Err(error) = copy {
            self.fail(name.clone(), error);
        }
    }

    pub(crate) fn tracked(&mut self, name: &DocumentName) -> &mut Tracked {
        self.documents.all.entry(name.clone()).or_default()
    }

    /// Loads a document for a new handle. The caller must call [`Self::release`] later, even after an error.
    pub(crate) fn acquire(&mut self, name: &DocumentName) -> Result<SharedReplica> {
        self.documents.touch(name);
        self.client
            .update(|core| core.acquire(name, Goal::Confirm(Level::Relay)));
        // Under the folder's lock, nothing can change between the refresh and the load.
        self.client.host_mut().disk.open()?;
        self.refresh()?;
        let replica = self.client.host_mut().replica(name)?;
        self.open(name)?;
        self.assign_replica_id(name);
        self.attachments.open(name);
        if !self.selective || self.workspaces.contains(name) {
            self.track(name, Level::Relay);
        }
        Ok(replica)
    }

    pub(crate) fn release(&mut self, name: &DocumentName) {
        self.client.update(|core| core.release(name));
        if !self.client.core().is_held(name) {
            self.set_presence(name, None);
            if let Err(error) = self.close_journal(name) {
                self.report_journal_failure(name.clone(), error);
            }
            self.review_attachments(name);
            self.attachments.close(name);
        }
    }

    /// Opens a document in the core, or updates its durable version and replica ID there.
    fn open(&mut self, name: &DocumentName) -> Result<()> {
        let copy = self.client.host_mut().entry(name)?.copy();
        self.client
            .update(|core| core.open(name, &copy, Some(self.identity.current())));
        Ok(())
    }

    pub(crate) fn acquire_workspace(&mut self, prefix: &Arc<str>, keep: Keep) -> Result<()> {
        self.attachments.rescan();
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

    pub(crate) fn request_ack(&mut self, name: &DocumentName) {
        self.client.update(|core| core.request_ack(name));
    }

    /// Passes a document's local commits to the protocol.
    pub(crate) fn collect_commits(&mut self, name: &DocumentName) {
        let Some(replica) = self.loaded(name) else {
            return;
        };
        let mut replica = replica.lock();
        let deltas = take(&mut replica.outbox);
        self.documents
            .touch(name)
            .unreported
            .append(&mut replica.changes);
        drop(replica);
        for delta in deltas {
            self.attachments.note_local(name, &delta);
            self.client.handle(Input::Local {
                document: name.clone(),
                delta,
            });
        }
    }

    fn loaded(&self, name: &DocumentName) -> Option<SharedReplica> {
        self.client.host().entries.get(name)?.replica.clone()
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

    /// Runs one batch of work: merges other processes' writes, flushes, executes the core's commands and notifies the app.
    /// Returns whether it locked the data folder.
    fn turn(&mut self) -> bool {
        if self.refresh_failure.is_none() {
            self.refresh_failure = self.refresh().err();
        }
        self.store_due_journals();
        loop {
            self.client.flush_unless_waiting();
            self.report_connection();
            for report in take(&mut self.client.host_mut().reports) {
                self.on_report(report);
                self.report_connection();
            }
            self.store_fetched();
            self.documents.unload(&mut self.client);
            let has_more = self.client.update(|core| core.advance(now()));
            if !has_more && self.client.host().reports.is_empty() {
                break;
            }
        }
        self.advance_attachments();
        self.documents
            .publish(&mut self.client, &self.attachments, &mut self.events);
        self.attachments.publish(&mut self.events);
        self.workspaces.publish(&mut self.client);
        self.report_failed_rewrites();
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

    fn advance_attachments(&mut self) {
        for name in self.attachments.to_review() {
            self.review_attachments(&name);
        }
        let (core, attachments) = (self.client.core(), &mut self.attachments);
        attachments.follow(&self.uplink, self.client.token.as_ref());
        attachments.advance(core, &self.uplink, |name| {
            !self.selective || core.is_tracked(name) || self.workspaces.contains(name)
        });
        for name in take(&mut attachments.touched) {
            self.documents.touch(&name);
        }
        self.start_prefetches();
    }

    /// Does the periodic work: stores acknowledgements and workspace listings, and frees unused documents. The next call of
    /// `turn` reports any failure.
    fn tick(&mut self) {
        self.refresh_failure = None;
        let _ = self.client.host_mut().write_back();
        self.workspaces
            .store_listings(&self.client, &mut self.events);
        self.documents.evict(&mut self.client);
        self.attachments.tick();
    }

    /// Picks up the documents that other processes created, edited or removed.
    fn refresh(&mut self) -> Result<()> {
        let disk = &mut self.client.host_mut().disk;
        if !disk.is_stale() {
            return Ok(());
        }
        let stored = disk.open()?.documents()?;
        disk.seen = Some(disk.storage.revision());
        for name in self.documents.all.keys().cloned().collect::<Vec<_>>() {
            match self.client.host_mut().refresh(&name) {
                Ok(External::Unchanged) => {}
                Ok(External::Edited) => {
                    if self.client.core().progress(&name).is_some() {
                        self.open(&name)?;
                    }
                    self.with_copy(&name, |core, copy| core.copy_changed(&name, copy));
                    self.on_stored(name);
                }
                Ok(External::Removed) => self.with_copy(&name, |core, copy| {
                    core.close(&name);
                    core.set_stored(&name, &VersionVector::new());
                    core.copy_changed(&name, copy);
                }),
                Err(error) => self.fail(name, error),
            }
        }
        if self.lease.as_ref().is_some_and(Lease::is_retired) {
            self.change_replica_id(None);
        }
        for document in stored {
            if !self.selective || self.workspaces.contains(&document.name) {
                self.client
                    .update(|core| core.set_stored(&document.name, &document.version));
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
        let is_online = self.is_online();
        self.client.update(|core| {
            core.set_reachable(is_online);
            if is_online {
                core.retry_all();
            }
        });
    }

    fn store_fetched(&mut self) {
        for FetchedDocument { name, version, .. } in workspaces::store_fetched(&mut self.client) {
            self.with_copy(&name, |core, copy| {
                core.set_stored(&name, &version);
                core.follow(&name, Level::Relay, copy);
                core.copy_changed(&name, copy);
                core.fetch_done(&name, true);
            });
            self.on_stored(name);
        }
    }

    /// Records that a document's copy cannot be read or written.
    fn fail(&mut self, name: DocumentName, error: Error) {
        self.client.update(|core| core.fail(&name));
        self.report_fault(name, error);
    }

    /// Reports why a document cannot sync, unless the last reported error had the same code.
    fn report_fault(&mut self, name: DocumentName, error: Error) {
        let previous = self
            .documents
            .touch(&name)
            .status
            .error
            .replace(error.clone());
        if previous.as_ref().map(Error::code) != Some(error.code()) {
            self.events.send(&Event::Error {
                document: Some(name),
                error,
            });
        }
    }

    /// Replaces the replica ID in all documents at once. Otherwise each document that still used an ID which the relay has bound
    /// to another user would cause a disconnect.
    fn change_replica_id(&mut self, forked: Option<DocumentName>) {
        let retired = self.lease.take().map_or(Ok(()), Lease::retire);
        match retired.and_then(|()| self.client.host_mut().disk.open()?.lease()) {
            Ok(lease) => self.lease = Some(lease),
            Err(error) => self.events.send(&Event::Error {
                document: None,
                error,
            }),
        }
        match &self.lease {
            Some(lease) => self.identity.use_lease(lease.replica()),
            None => self.identity.use_private(&|| ReplicaId::new(random())),
        }
        // The last holder of the ID may have stored changes that the loaded documents lack.
        self.refresh_failure = self.refresh().err();
        for name in self.client.node().documents().cloned().collect::<Vec<_>>() {
            self.assign_replica_id(&name);
            if let Err(error) = self.open(&name) {
                self.fail(name, error);
            }
        }
        self.events.send(&Event::ReplicaChanged {
            replica: self.identity.current(),
            forked,
        });
    }

    fn assign_replica_id(&mut self, name: &DocumentName) {
        if let Some(replica) = self.loaded(name) {
            let mut replica = replica.lock();
            let uncommitted = replica.doc.set_replica(self.identity.current());
            replica.queue(&uncommitted);
        }
        self.collect_commits(name);
    }

    /// Refuses further edits, and stores the earlier ones.
    fn finish(&mut self) -> Result<()> {
        for name in self.documents.all.keys().cloned().collect::<Vec<_>>() {
            if let Some(replica) = self.loaded(&name) {
                replica.lock().closed = true;
                self.collect_commits(&name);
            }
        }
        let result = self.client.host_mut().write_back();
        self.client.flush();
        let result = result.and(self.close_journals());
        self.turn();
        self.workspaces
            .store_listings(&self.client, &mut self.events);
        result
    }
}
