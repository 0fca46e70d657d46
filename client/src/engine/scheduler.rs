//! Decides which documents are open on the connection.
//!
//! A document with a handle is always open. Background documents are opened a window at a time, and stay open to
//! receive live changes. If the relay limits the documents per connection, they are parked once synced and take turns.
//! A workspace's documents are parked too, because its subscription reports their changes.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, Input, Level, PeerId};

use super::cache::Cache;
use crate::driver::Client;
use crate::error::{Error, Result};
use crate::event::{Change, Event, Subscribers};
use crate::status::DocumentStatus;

/// The most background documents in their initial exchange at once.
const WINDOW: usize = 200;
/// The same for a relay with protocol version 3, which allows far more than 256 documents per connection.
/// Every window costs a transaction, so a wide one makes a large sync much cheaper.
const WIDE_WINDOW: usize = 2_000;

/// A document that has a handle or syncs in the background.
#[derive(Default)]
pub(crate) struct Tracked {
    pub(super) handles: usize,
    /// The level that background sync must reach. Without one, the document is dropped once it is uploaded.
    pub(super) goal: Option<Level>,
    /// Whether the relay is known to have a different version.
    is_outdated: bool,
    pub(super) status: DocumentStatus,
    pub(super) warned: BTreeSet<ErrorCode>,
    pub(crate) peers: BTreeMap<PeerId, Arc<[u8]>>,
    /// Changes that wait for the next flush.
    pub(super) unreported: Vec<Change>,
}

impl Tracked {
    pub(super) fn is_settled(&self) -> bool {
        self.status.is_settled(self.goal.unwrap_or(Level::Relay))
    }

    /// Recomputes the status from the cache and the protocol state.
    fn update_status(&mut self, client: &Client<Cache>, name: &DocumentName) {
        let (node, status) = (client.node(), &mut self.status);
        let Some(entry) = client.host().entries.get(name) else {
            return;
        };
        let mut on_relay = entry.acknowledged.relay.clone();
        on_relay.merge(&entry.downloaded);
        status.unsent = entry.version.ahead_of(&on_relay);
        status.changes = entry.version.ahead_of(&VersionVector::new());
        (status.received, status.sent) = (entry.received, entry.sent);
        if node.version(name).is_some() {
            status.synced = node.is_synced(name);
            let levels = [Level::Local, Level::Relay, Level::Replicated].into_iter();
            status.saved = levels
                .take_while(|&level| node.unsaved(name, level, &entry.version).is_empty())
                .last();
        }
    }
}

pub(super) struct Scheduler {
    /// The replica ID that is declared to the relay.
    pub(super) replica: ReplicaId,
    pub(super) documents: BTreeMap<DocumentName, Tracked>,
    /// The prefixes of the workspaces that the relay serves.
    subscribed: Vec<Arc<str>>,
    queued: BTreeSet<DocumentName>,
    window: usize,
    in_flight: BTreeSet<DocumentName>,
    /// Documents whose status must be recomputed.
    pub(super) touched: BTreeSet<DocumentName>,
    /// The relay's limit on documents per connection, once it has been hit.
    pub(super) capacity: Option<usize>,
}

impl Scheduler {
    pub(super) fn new(replica: ReplicaId) -> Self {
        Self {
            replica,
            documents: BTreeMap::new(),
            subscribed: Vec::new(),
            queued: BTreeSet::new(),
            window: WINDOW,
            in_flight: BTreeSet::new(),
            touched: BTreeSet::new(),
            capacity: None,
        }
    }

    /// Marks a document for a status update, and returns it.
    pub(super) fn touch(&mut self, name: &DocumentName) -> Option<&mut Tracked> {
        self.touched.insert(name.clone());
        self.documents.get_mut(name)
    }

    pub(super) fn touch_all(&mut self) {
        self.touched.extend(self.documents.keys().cloned());
    }

    /// Starts syncing a document in the background.
    pub(super) fn track(&mut self, client: &mut Client<Cache>, name: &DocumentName, level: Level) {
        let tracked = self.documents.entry(name.clone()).or_default();
        if tracked.goal < Some(level) {
            tracked.goal = Some(level);
            self.enqueue(client, name);
        }
    }

    /// Schedules an exchange for a document that differs from the relay's copy.
    pub(super) fn exchange(&mut self, client: &mut Client<Cache>, name: &DocumentName) {
        let tracked = self.documents.entry(name.clone()).or_default();
        tracked.goal.get_or_insert(Level::Relay);
        tracked.is_outdated = true;
        self.enqueue(client, name);
    }

    /// Schedules an exchange for a document, unless it is open or a workspace keeps it current.
    pub(super) fn enqueue(&mut self, client: &mut Client<Cache>, name: &DocumentName) {
        let is_subscribed = self.is_subscribed(name);
        let Some(tracked) = self
            .touch(name)
            .filter(|_| client.node().version(name).is_none())
        else {
            return;
        };
        tracked.status.error = client.host_mut().entry(name).err();
        tracked.update_status(client, name);
        let status = &mut tracked.status;
        status.synced = is_subscribed
            && !tracked.is_outdated
            && status.error.is_none()
            && status.changes > 0
            && status.unsent == 0;
        status.saved = Some(if status.synced {
            Level::Relay
        } else {
            Level::Local
        });
        if tracked.is_settled() {
            self.queued.remove(name);
        } else {
            self.queued.insert(name.clone());
        }
    }

    fn is_subscribed(&self, name: &DocumentName) -> bool {
        self.subscribed
            .iter()
            .any(|prefix| name.as_str().starts_with(&**prefix))
    }

    /// Hands background documents over to workspace subscriptions, or takes them back.
    pub(super) fn set_subscribed(&mut self, client: &mut Client<Cache>, prefixes: Vec<Arc<str>>) {
        if self.subscribed == prefixes {
            return;
        }
        self.subscribed = prefixes;
        for name in self.documents.keys().cloned().collect::<Vec<_>>() {
            let tracked = &self.documents[&name];
            if self.is_subscribed(&name)
                && tracked.handles == 0
                && tracked.status.unsent == 0
                && tracked.status.saved.is_some()
            {
                self.park(client, &name);
            }
            self.enqueue(client, &name);
        }
    }

    /// Forgets the previous relay's limits, and starts a new round.
    pub(super) fn on_connected(&mut self, client: &mut Client<Cache>) {
        (self.capacity, self.window) = (None, WINDOW);
        self.rotate(client);
    }

    /// Gives every parked document another turn.
    pub(super) fn rotate(&mut self, client: &mut Client<Cache>) {
        if self.queued.is_empty() {
            for name in self.documents.keys().cloned().collect::<Vec<_>>() {
                self.enqueue(client, &name);
            }
        }
    }

    /// Opens a document in the node, or updates its durable version and replica ID there.
    pub(super) fn open(&mut self, client: &mut Client<Cache>, name: &DocumentName) -> Result<()> {
        let version = client.host_mut().entry(name)?.stored.clone();
        self.queued.remove(name);
        if let Some(tracked) = self
            .touch(name)
            .filter(|_| client.node().version(name).is_none())
        {
            tracked.status.error = None;
        }
        client.handle(Input::Open {
            document: name.clone(),
            version,
            own: Some(self.replica),
        });
        Ok(())
    }

    pub(super) fn park(&mut self, client: &mut Client<Cache>, name: &DocumentName) {
        self.in_flight.remove(name);
        client.handle(Input::Shut {
            document: name.clone(),
        });
    }

    /// Refills the window once it is half empty, so that many documents share one transaction.
    pub(super) fn fill_window(&mut self, client: &mut Client<Cache>) {
        if self.in_flight.len() > self.window / 2 {
            return;
        }
        while self.in_flight.len() < self.window {
            let Some(name) = self.queued.pop_first() else {
                return;
            };
            match self.open(client, &name) {
                Ok(()) => drop(self.in_flight.insert(name)),
                Err(error) => self.fail(&name, error),
            }
        }
    }

    pub(super) fn fail(&mut self, name: &DocumentName, error: Error) {
        if let Some(tracked) = self.touch(name) {
            tracked.status.error = Some(error);
        }
    }

    /// Publishes the status and the durable changes of touched documents, and releases idle ones.
    pub(super) fn publish(&mut self, client: &mut Client<Cache>, events: &mut Subscribers<Event>) {
        for name in take(&mut self.touched) {
            // A relay states access rights from protocol version 3 on.
            if client.node().access(&name).is_some() {
                self.window = WIDE_WINDOW;
            }
            let is_subscribed = self.is_subscribed(&name);
            let Some(tracked) = self.documents.get_mut(&name) else {
                continue;
            };
            let before = (tracked.status.synced, tracked.status.saved);
            tracked.update_status(client, &name);
            let mut is_news = before != (tracked.status.synced, tracked.status.saved);
            let entry = client.host_mut().entries.get_mut(&name);
            let is_flushed = entry.as_ref().is_none_or(|entry| entry.is_flushed());
            if let Some(replica) = entry.as_ref().and_then(|entry| entry.replica.as_ref()) {
                let mut replica = replica.lock();
                let mut status = tracked.status.clone();
                if replica.outbox.is_empty() {
                    tracked.unreported.append(&mut replica.changes);
                } else {
                    status.saved = None;
                }
                is_news |= replica.status.saved != status.saved;
                replica.status = status;
                if is_flushed {
                    for change in take(&mut tracked.unreported) {
                        replica.subscribers.send(&change);
                    }
                }
                if replica.closed {
                    replica.subscribers = Subscribers::default();
                }
            }
            if is_news {
                events.send(&Event::Status(name.clone()));
            }
            if tracked.status.is_settled(Level::Relay) {
                tracked.is_outdated = false;
                self.in_flight.remove(&name);
            }
            if !is_flushed || tracked.handles > 0 {
                continue;
            }
            if let Some(entry) = entry {
                entry.replica = None;
            }
            let is_full = self
                .capacity
                .is_some_and(|max| client.node().document_count() > max.saturating_sub(WINDOW));
            // After a local failure, the next turn starts the exchange afresh.
            let has_failed = !matches!(tracked.status.error, None | Some(Error::Protocol(_)));
            if tracked.is_settled()
                && (is_full || is_subscribed || has_failed || tracked.goal.is_none())
            {
                self.park(client, &name);
            }
        }
    }

    /// Forgets parked documents that have neither a handle nor a goal.
    pub(super) fn evict(&mut self, client: &mut Client<Cache>) {
        self.documents.retain(|name, tracked| {
            let is_needed = tracked.handles > 0
                || tracked.goal.is_some()
                || self.queued.contains(name)
                || client.node().version(name).is_some()
                || client.host().is_dirty(name);
            if !is_needed {
                client.host_mut().entries.remove(name);
            }
            is_needed
        });
    }
}
