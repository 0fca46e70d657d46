//! The download queue of one workspace.
//!
//! Small documents without a local copy are fetched in batches, and so are very small ones whose copy is behind the
//! relay's, unless the relay has pushed their deltas. All others are *refreshed*: the I/O layer opens them, which transfers only the missing changes.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::codec::sealed::{self, Sealed};
use driftwood_crdt::ordered::{BTreeMap, BTreeSet};
use driftwood_crdt::{Delta, VersionVector};

use crate::base::ids::{DocumentName, LinkId};
use crate::base::time::Time;
use crate::protocol::event::{Event, FetchedDocument};
use crate::protocol::workspace::{
    DocumentLog, FETCH_BYTES, FETCHES_MAX, PAGE_DOCUMENTS_MAX, UPDATE_BYTES, WorkspaceMessage,
};
use crate::replication::uplink;
use crate::state::context::Context;
use crate::state::keyring::NO_KEY;
use crate::state::locks::Lock;
use crate::workspace::entry::WorkspaceEntry;
use crate::workspace::index::Index;

/// The most documents that the I/O layer opens and syncs at a time for `Event::Refresh`.
const REFRESHES_MAX: usize = 64;
/// A document above [`SMALL_BYTES`] is refreshed only while fewer refreshes than this are running.
const LARGE_REFRESHES_MAX: usize = 8;
const SMALL_BYTES: u64 = 32 << 10;
/// Fetching pauses while this many documents, or bytes, are requested or wait for the I/O layer's storage.
const UNSTORED_DOCUMENTS_MAX: usize = 2_048;
const UNSTORED_BYTES_MAX: u64 = 8 << 20;
/// The number of concurrent `Fetch` requests grows while answers take less than this, and is halved otherwise.
const ANSWER_TIME_TARGET: Duration = Duration::from_secs(1);
const RETRY_DELAY_MIN: Duration = Duration::from_secs(5);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(300);

type Names = BTreeSet<DocumentName>;

#[derive(Debug, Default)]
pub(crate) struct Downloads {
    to_fetch: Names,
    to_refresh: Names,
    /// Documents that are open or already being downloaded. They are checked again when they are closed or the
    /// download ends.
    blocked: Names,
    /// The unanswered `Fetch` messages, oldest first.
    requests: Vec<(Time, Vec<DocumentName>)>,
    /// The maximum number of unanswered `Fetch` messages, minus one.
    window: usize,
    /// The sizes of the documents that are requested or being stored.
    fetching: BTreeMap<DocumentName, u64>,
    fetching_bytes: u64,
    refreshing: Names,
    /// Documents that still differed from the relay's listing after their download. The I/O layer may have synced
    /// them with another relay.
    to_retry: Names,
    /// The documents in `to_retry` whose download failed.
    failed: Names,
    /// During a trial of the keys, the documents that have been read. One that a user keeps editing is always outdated.
    pub(super) tried: Option<Names>,
    retry_delay: Duration,
    pub(super) retry_at: Option<Time>,
}

impl Downloads {
    /// `is_update` is whether the I/O layer can merge a fetched document into the entry's local copy.
    pub(super) fn enqueue(&mut self, entry: &WorkspaceEntry, is_update: bool) {
        self.dequeue(entry.name());
        let is_bulk = if entry.is_stored() {
            is_update && entry.bytes() <= UPDATE_BYTES
        } else {
            entry.bytes() <= FETCH_BYTES
        };
        let queue = if is_bulk {
            &mut self.to_fetch
        } else {
            &mut self.to_refresh
        };
        queue.insert(entry.name().clone());
    }

    pub(super) fn dequeue(&mut self, name: &DocumentName) {
        for names in [
            &mut self.to_fetch,
            &mut self.to_refresh,
            &mut self.blocked,
            &mut self.to_retry,
            &mut self.failed,
        ] {
            names.remove(name);
        }
    }

    /// Queues a document's download again if it was postponed because the document was open or already being
    /// downloaded.
    pub(super) fn unblock(&mut self, name: &DocumentName) {
        if self.blocked.remove(name) {
            self.to_refresh.insert(name.clone());
        }
    }

    /// The numbers of pending and of failed downloads. A document that is open and synced needs no download, so it is not
    /// pending.
    pub(super) fn counts(&self, cx: &Context) -> (usize, usize) {
        let blocked = self
            .blocked
            .iter()
            .filter(|name| !self.is_running(name) && !uplink::is_synced(cx, name));
        let queued = self.to_fetch.len() + self.to_refresh.len() + blocked.count();
        (
            queued + self.fetching.len() + self.refreshing.len(),
            self.failed.len(),
        )
    }

    fn is_running(&self, name: &DocumentName) -> bool {
        self.fetching.contains_key(name) || self.refreshing.contains(name)
    }

    /// Returns whether a document can be downloaded now. If it is open or already being downloaded, it is added to `blocked`.
    fn admits(&mut self, cx: &Context, name: &DocumentName) -> bool {
        let is_busy = self.is_running(name) || cx.documents.by_name(name).is_some_and(|it| it.open);
        let lock = cx.keyring.locks.get(name).filter(|it| it.key.is_some());
        match lock {
            Some(lock) if lock.is_unchanged => drop(self.failed.remove(name)),
            _ if is_busy => drop(self.blocked.insert(name.clone())),
            Some(lock) if cx.now < lock.retry_at => self.retry_later(cx.now, name, false),
            _ => return true,
        }
        false
    }

    fn has_room(&self) -> bool {
        self.fetching.len() < UNSTORED_DOCUMENTS_MAX && self.fetching_bytes < UNSTORED_BYTES_MAX
    }

    /// Returns whether pushed deltas can replace a document's queued `Fetch`. If so, its download counts as running.
    pub(super) fn start_pushed(
        &mut self,
        cx: &Context,
        name: &DocumentName,
        deltas: &[Arc<[u8]>],
    ) -> bool {
        let is_started = self.has_room() && self.to_fetch.remove(name) && self.admits(cx, name);
        if is_started {
            let bytes = deltas.iter().map(|it| it.len() as u64).sum();
            self.fetching.insert(name.clone(), bytes);
            self.fetching_bytes += bytes;
        }
        is_started
    }

    /// Starts as many downloads as the limits allow. `only_listed` leaves out the new documents, which would take the places of those
    /// that try the keys.
    pub(super) fn start(
        &mut self,
        cx: &mut Context,
        index: &Index,
        (link, request): (LinkId, u64),
        only_listed: bool,
    ) {
        while self.requests.len() <= self.window && self.has_room() {
            let names = self.next_batch(cx, index);
            if names.is_empty() {
                break;
            }
            self.requests.push((cx.now, names.clone()));
            cx.outputs
                .send_workspace(link, &WorkspaceMessage::Fetch { request, names });
        }
        while self.refreshing.len() < REFRESHES_MAX {
            let is_due =
                |it: &&_| !only_listed || index.get(it).is_some_and(WorkspaceEntry::is_listed);
            let Some(document) = self.to_refresh.iter().find(is_due).cloned() else {
                break;
            };
            let is_large = index
                .get(&document)
                .is_some_and(|it| it.bytes() > SMALL_BYTES);
            if is_large && self.refreshing.len() >= LARGE_REFRESHES_MAX {
                break;
            }
            self.to_refresh.remove(&document);
            if self.admits(cx, &document) {
                self.refreshing.insert(document.clone());
                cx.events.push(Event::Refresh { document });
            }
        }
    }

    fn next_batch(&mut self, cx: &Context, index: &Index) -> Vec<DocumentName> {
        let (mut names, mut batch_bytes) = (Vec::new(), 0);
        while let Some(name) = self.to_fetch.pop_first() {
            let bytes =
                index.get(&name).map_or(0, WorkspaceEntry::bytes) + name.as_str().len() as u64;
            if names.len() == PAGE_DOCUMENTS_MAX
                || batch_bytes > 0 && batch_bytes + bytes > FETCH_BYTES
            {
                self.to_fetch.insert(name);
                break;
            }
            if self.admits(cx, &name) {
                batch_bytes += bytes;
                self.fetching.insert(name.clone(), bytes);
                names.push(name);
            }
        }
        self.fetching_bytes += batch_bytes;
        names
    }

    /// Handles the answer to the oldest `Fetch` by passing its documents to the I/O layer. Missing and malformed
    /// documents are queued to be opened and synced instead.
    pub(super) fn receive(
        &mut self,
        cx: &mut Context,
        (link, index): (LinkId, &Index),
        logs: Vec<DocumentLog>,
    ) {
        if self.requests.is_empty() {
            return;
        }
        let (sent, names) = self.requests.remove(0);
        self.window = if cx.now.since(sent) < ANSWER_TIME_TARGET {
            (self.window + 1).min(FETCHES_MAX - 1)
        } else {
            self.window / 2
        };
        let mut logs = logs.into_iter().peekable();
        let (mut documents, mut has_failed) = (Vec::<FetchedDocument>::new(), false);
        for name in names {
            let log = logs
                .next_if(|log| log.0 == name)
                .map_or_default(|log| log.1);
            let deltas = plain_deltas(cx, &name, &log).unwrap_or_default();
            if let Some(version) = version_of(&deltas) {
                cx.keyring.unlock(&name);
                if let Some(tried) = &mut self.tried {
                    tried.insert(name.clone());
                }
                documents.push(FetchedDocument {
                    name,
                    version,
                    deltas,
                });
            } else if self.end_job(&name) {
                has_failed = true;
                // A copy may need only the readable end of the log.
                let has_copy = index.get(&name).is_some_and(WorkspaceEntry::is_stored);
                if let Some(lock) = (!has_copy)
                    .then(|| lock_of(cx, link, &name, &log))
                    .flatten()
                {
                    cx.keyring.lock(&name, lock);
                }
                self.to_refresh.insert(name);
            }
        }
        for document in documents.iter().filter(|_| !has_failed) {
            cx.keyring.note_read(&document.name, link);
        }
        if !documents.is_empty() {
            cx.events.push(Event::Fetched { documents });
        }
    }

    /// Forgets the unanswered requests, and returns their documents.
    pub(super) fn cancel_requests(&mut self) -> Vec<DocumentName> {
        self.window = 0;
        let mut cancelled = Vec::new();
        for (_, mut names) in std::mem::take(&mut self.requests) {
            cancelled.append(&mut names);
        }
        for name in &cancelled {
            self.end_job(name);
        }
        cancelled
    }

    /// Ends a document's download, and returns whether one was running.
    pub(super) fn end_job(&mut self, name: &DocumentName) -> bool {
        self.unblock(name);
        let bytes = self.fetching.remove(name);
        self.fetching_bytes -= bytes.unwrap_or(0);
        self.refreshing.remove(name) || bytes.is_some()
    }

    pub(super) fn retry_later(&mut self, now: Time, name: &DocumentName, failed: bool) {
        self.to_retry.insert(name.clone());
        if failed {
            self.failed.insert(name.clone());
        }
        self.retry_at.get_or_insert(now + RETRY_DELAY_MIN);
    }

    /// Takes the documents whose download retry is due. The retry delay doubles each time, and is reset once there
    /// is nothing to retry.
    pub(super) fn take_retries(&mut self, now: Time) -> Names {
        if self.retry_at.take_if(|at| now >= *at).is_none() {
            return Names::new();
        }
        if self.to_retry.is_empty() {
            self.retry_delay = Duration::ZERO;
        } else {
            self.retry_delay = (self.retry_delay.max(RETRY_DELAY_MIN) * 2).min(RETRY_DELAY_MAX);
            self.retry_at = Some(now + self.retry_delay);
        }
        std::mem::take(&mut self.to_retry)
    }
}

/// Decrypts the log of an encrypted document. After `None` the document is opened, which reports the cause.
fn plain_deltas(cx: &Context, name: &DocumentName, log: &[Arc<[u8]>]) -> Option<Vec<Arc<[u8]>>> {
    if !cx.keyring.is_encrypted(name.as_str()) {
        return Some(log.to_vec());
    }
    let mut deltas = Vec::new();
    for entry in log {
        for record in sealed::records(entry).ok()? {
            deltas.push(cx.keyring.open_delta(name, record).ok()?.0);
        }
    }
    Some(deltas)
}

/// Returns the lock for a log with a record under an unknown key. Opening the document would only download it again.
fn lock_of(cx: &Context, link: LinkId, name: &DocumentName, log: &[Arc<[u8]>]) -> Option<Lock> {
    let mut read = VersionVector::new();
    for record in log
        .iter()
        .flat_map(|it| sealed::records(it).unwrap_or_default())
    {
        let sealed = Sealed::read(record).ok()?;
        match cx.keyring.open_delta(name, record) {
            Ok(_) => read.merge(&sealed.to),
            Err(NO_KEY) => {
                let mut lock = Lock::new(NO_KEY, link, cx.now, cx.keyring.locks.get(name));
                cx.keyring
                    .describe(&mut lock, (name, &sealed), &read, version_of(log)?);
                return lock.key.is_some().then_some(lock);
            }
            Err(_) => break,
        }
    }
    None
}

/// The version that results from merging `deltas`; `None` if there are none or they have a gap. Only the headers
/// are decoded, because the relay validated each delta before it stored it.
fn version_of(deltas: &[Arc<[u8]>]) -> Option<VersionVector> {
    let mut version = VersionVector::new();
    for delta in deltas {
        let (_, to) = Delta::span(delta)
            .ok()
            .filter(|(from, _)| version.includes(from))?;
        version.merge(&to);
    }
    (!version.is_empty()).then_some(version)
}
