//! Runs the [driver](driftwood_client_core::driver) on a data folder and a relay. It works on the worker thread, one batch of work
//! (a *turn*) at a time.
//!
//! A turn merges the writes of other processes, flushes all new deltas with one fsync, advances the driver and publishes the
//! results. The data folder is unlocked between turns.

mod attachments;
mod cache;
mod connection;
mod documents;
mod journals;
mod queries;
mod references;
mod refused;
mod reports;
mod scrubbing;
mod shell;
mod task;
mod uplink;
pub(crate) mod worker;
mod workspaces;

use std::future::{Future, poll_fn};
use std::mem::take;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use driftwood_client_core::LocalCopy;
use driftwood_client_core::driver::io::{Content as _, Storage as _};
use driftwood_crdt::ReplicaId;
use driftwood_net::connection::TokenSource;
use driftwood_net::tls::Trust;
use driftwood_sync::{DocumentName, Input, Level};
use futures_util::FutureExt as _;

use self::attachments::Attachments;
use self::cache::External;
use self::documents::{Documents, Tracked};
use self::journals::Journals;
pub(crate) use self::refused::{Decision, Listed};
use self::shell::{Pool, Shell};
pub(crate) use self::task::RunningTask;
use self::workspaces::Workspaces;
use crate::driver::connections::Incoming;
use crate::error::{Error, Result};
use crate::event::{Event, Subscribers};
use crate::replica::SharedReplica;
use crate::status::Connection;
use crate::storage::Storage;
use crate::vault::Vault;

#[derive(Clone, Default)]
pub(crate) struct Settings {
    pub(crate) agent: Option<String>,
    pub(crate) token: Option<String>,
    pub(crate) token_source: Option<TokenSource>,
    pub(crate) trust: Option<Trust>,
    pub(crate) replica: Option<ReplicaId>,
    /// Whether stored documents sync only on request.
    pub(crate) selective: bool,
    pub(crate) new_relay: bool,
    pub(crate) vaults: Vec<Vault>,
    pub(crate) plain_prefixes: Vec<String>,
}

pub(crate) struct Engine {
    shell: Rc<Shell>,
    documents: Documents,
    journals: Journals,
    workspaces: Workspaces,
    pub(crate) attachments: Attachments,
    pub(crate) events: Subscribers<Event>,
    /// The last connection state and storage failure that subscribers received.
    reported_connection: Connection,
    reported_failure: Option<String>,
    refresh_failure: Option<Error>,
    next_scrub: Instant,
    reported_scrub_failure: Option<String>,
}

/// Completes an operation of the driver that waits only for storage.
fn ready<T>(operation: impl Future<Output = T>) -> T {
    operation
        .now_or_never()
        .expect("a data folder answers at once")
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.shell.tasks.clear();
        self.shell.abandon();
    }
}

impl Engine {
    fn new(storage: Storage, mut settings: Settings, pool: Pool) -> (Self, Incoming) {
        let vaults = take(&mut settings.vaults);
        let attachments = Attachments::new(&storage, settings.trust.clone());
        let (shell, incoming) = Shell::new(storage, settings, pool);
        ready(shell.retain().start()).expect("the data folder is open");
        for vault in &vaults {
            shell.add_vault(vault);
        }
        let engine = Self {
            shell,
            documents: Documents::default(),
            journals: Journals::new(),
            workspaces: Workspaces::default(),
            attachments,
            events: Subscribers::default(),
            reported_connection: Connection::Local,
            reported_failure: None,
            refresh_failure: None,
            next_scrub: Instant::now(),
            reported_scrub_failure: None,
        };
        (engine, incoming)
    }

    pub(crate) fn add_vault(&self, vault: &Vault) -> Result<()> {
        self.shell.check_scope(vault.scope())?;
        self.shell.add_vault(vault);
        Ok(())
    }

    pub(crate) fn start_reseal(&self, name: &DocumentName) -> Result<RunningTask> {
        let document = self.shell.document(name).ok_or(Error::Closed)?;
        Ok(RunningTask::spawn(
            &self.shell.tasks,
            async move |is_cancelled| {
                let mut reseal = pin!(document.reseal());
                poll_fn(|context| {
                    if is_cancelled() {
                        return Poll::Ready(Ok(false));
                    }
                    reseal.as_mut().poll(context).map_ok(|()| true)
                })
                .await
            },
        ))
    }

    /// Starts the wait for an open document's first download, unless it has content to show.
    pub(crate) fn start_download(&self, name: &DocumentName) -> Option<RunningTask> {
        let document = self.shell.document(name).filter(|it| it.needs_download())?;
        Some(RunningTask::spawn(
            &self.shell.tasks,
            async move |is_cancelled| {
                document.download(is_cancelled).await;
                Ok(true)
            },
        ))
    }

    /// Keeps a document in sync in the background.
    pub(crate) fn track(&mut self, name: &DocumentName, level: Level) {
        self.tracked(name).needs_replication |= level == Level::Replicated;
        self.with_copy(name, |shell, copy| {
            shell.update(|core| core.follow(name, level, copy));
        });
    }

    /// Calls `method` with a description of a stored document. If the document cannot be read, it is described as empty and the
    /// error is reported.
    fn with_copy(&mut self, name: &DocumentName, method: impl FnOnce(&Shell, &LocalCopy)) {
        self.tracked(name);
        let copy = self
            .shell
            .cache
            .borrow_mut()
            .entry(name)
            .map(|it| it.copy());
        method(&self.shell, copy.as_ref().unwrap_or(&LocalCopy::default()));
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
        self.shell.hold(name);
        self.lock_and_refresh()?;
        let replica = self.shell.cache.borrow_mut().replica(name)?;
        ready(self.shell.share(name))?;
        self.attachments.open(name);
        Ok(replica)
    }

    pub(crate) fn release(&mut self, name: &DocumentName) {
        self.shell.update(|core| core.release(name));
        if !self.shell.core().is_held(name) {
            self.set_presence(name, None);
            if let Err(error) = self.close_journal(name) {
                self.report_journal_failure(name.clone(), error);
            }
            self.review_attachments(name);
            self.attachments.close(name);
        }
    }

    pub(crate) fn set_presence(&mut self, name: &DocumentName, state: Option<Arc<[u8]>>) {
        self.tracked(name).presence.clone_from(&state);
        let document = name.clone();
        self.shell.input(Input::Presence { document, state });
    }

    pub(crate) fn request_ack(&mut self, name: &DocumentName) {
        self.shell.update(|core| core.request_ack(name));
    }

    /// Passes a document's local commits to the protocol.
    pub(crate) fn collect_commits(&mut self, name: &DocumentName) {
        if let Some(document) = self.shell.document(name) {
            document.commit();
        }
        self.note_commits();
    }

    fn note_commits(&mut self) {
        for (name, deltas, mut changes) in self.shell.commits.take() {
            self.documents.touch(&name).unreported.append(&mut changes);
            for delta in &deltas {
                self.attachments.note_local(&name, delta);
            }
            self.review_attachments(&name);
        }
    }

    fn loaded(&self, name: &DocumentName) -> Option<SharedReplica> {
        self.shell.cache.borrow().entries.get(name)?.replica.clone()
    }

    fn check_storage(&self) -> Result<()> {
        let failure = self
            .shell
            .write_failure()
            .or_else(|| self.refresh_failure.clone());
        failure.map_or(Ok(()), Err)
    }

    /// Returns whether deltas wait for a flush, and no failed one waits for its retry.
    fn is_flush_due(&self) -> bool {
        !self.shell.is_idle() && self.shell.write_failure().is_none()
    }

    /// Runs one batch of work: merges other processes' writes, flushes, advances the driver and notifies the app. Returns whether
    /// it locked the data folder.
    fn turn(&mut self) -> bool {
        if self.refresh_failure.is_none() {
            self.refresh_failure = self.refresh().err();
        }
        self.store_due_journals();
        loop {
            if self.is_flush_due() {
                self.shell.commit_now();
            }
            self.report_connection();
            self.note_commits();
            let reports = take(&mut self.shell.cache.borrow_mut().reports);
            for report in reports {
                self.on_report(report);
            }
            self.store_downloads();
            self.shell.settle(&self.shell.tasks);
            self.workspaces.publish();
            // A published deletion can start uploads.
            self.shell.settle(&self.shell.tasks);
            let has_reports = !self.shell.cache.borrow().reports.is_empty();
            if !(has_reports || self.is_flush_due()) {
                break;
            }
        }
        self.report_connection();
        self.note_commits();
        self.advance_attachments();
        (self.documents).publish(&self.shell, &self.attachments, &mut self.events);
        self.attachments.publish(&mut self.events);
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
        self.shell.cache.borrow_mut().disk.close()
    }

    fn advance_attachments(&mut self) {
        for name in self.attachments.to_review() {
            self.review_attachments(&name);
        }
        let (shell, attachments) = (&self.shell, &mut self.attachments);
        let (core, uplink) = (shell.core(), shell.uplink.borrow());
        let token = (shell.setup().login.as_ref()).map(|it| it.token.clone().into_bytes());
        attachments.follow(&uplink, token.as_ref());
        attachments.advance(&core, &uplink, |name| {
            shell.follows(name) || core.is_tracked(name)
        });
        drop((core, uplink));
        for name in take(&mut attachments.touched) {
            self.documents.touch(&name);
        }
        self.start_prefetches();
    }

    /// Does the periodic work: stores acknowledgements and workspace listings, and frees unused documents. The next call of
    /// `turn` reports any failure.
    fn tick(&mut self) {
        self.refresh_failure = None;
        self.scrub_if_due();
        self.shell.commit_unless_failing();
        self.store_listings(false);
        self.documents.evict(&self.shell);
        self.attachments.tick();
    }

    /// Refreshes the documents, which then cannot become outdated during this turn.
    fn lock_and_refresh(&mut self) -> Result<()> {
        self.transaction()?;
        self.refresh()
    }

    /// Picks up the documents that other processes created, edited or removed.
    fn refresh(&mut self) -> Result<()> {
        let mut cache = self.shell.cache.borrow_mut();
        let disk = &mut cache.disk;
        if !disk.is_stale() {
            return Ok(());
        }
        let stored = disk.open()?.documents()?;
        disk.seen = Some(disk.storage.revision());
        drop(cache);
        for name in self.documents.all.keys().cloned().collect::<Vec<_>>() {
            self.refresh_document(name);
        }
        if self.shell.pool.borrow().is_retired() {
            self.shell.replace_lease(None);
            // A document that is opened next must not get the retired ID.
            self.shell.settle(&self.shell.tasks);
        }
        for name in stored.iter().map(|it| &it.name) {
            if self.shell.follows(name) {
                self.with_copy(name, |shell, copy| shell.found_copy(name, copy));
            }
        }
        Ok(())
    }

    fn refresh_document(&mut self, name: DocumentName) {
        match self.shell.refresh(&name) {
            Ok(change) => self.on_external_change(name, &change),
            Err(error) => self.fail(name, error),
        }
    }

    fn on_external_change(&mut self, name: DocumentName, change: &External) {
        match change {
            External::Unchanged => {}
            External::Edited => {
                self.with_copy(&name, |shell, copy| {
                    if let Some(document) = shell.document(&name) {
                        document.include(&copy.version);
                    }
                    shell.copy_changed(&name, copy);
                });
                self.on_stored(name);
            }
            External::Replaced => {
                // The protocol has closed and reopened the document.
                if let Some(state) = self.documents.touch(&name).presence.clone() {
                    self.set_presence(&name, Some(state));
                }
                self.with_copy(&name, |shell, copy| shell.found_copy(&name, copy));
                self.on_stored(name);
            }
            External::Removed => {
                self.with_copy(&name, |shell, copy| shell.copy_removed(&name, copy));
            }
        }
    }

    /// Records that a document's copy cannot be read or written.
    fn fail(&mut self, name: DocumentName, error: Error) {
        self.shell.update(|core| core.fail(&name));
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

    /// Refuses further edits, and stores the earlier ones.
    fn finish(&mut self) -> Result<()> {
        for name in self.documents.all.keys().cloned().collect::<Vec<_>>() {
            if let Some(replica) = self.loaded(&name) {
                replica.lock().closed = true;
                self.collect_commits(&name);
            }
        }
        let result = self.shell.write_back().and(self.close_journals());
        // If another process has replaced a copy, this turn replays and stores the edits.
        self.turn();
        let result = result.and(self.shell.write_failure().map_or(Ok(()), Err));
        self.scrub();
        self.shell.cache.borrow_mut().disk.close();
        self.store_listings(true);
        result
    }
}
