//! Publishes the status, presence and changes of each document that is open or syncs in the background.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use driftwood_client_core::{Fault, Status};
use driftwood_sync::{DocumentName, ErrorCode, Level, PeerId};

use super::attachments::Attachments;
use super::cache::Entry;
use super::shell::Shell;
use crate::error::Error;
use crate::event::{Change, Event, Subscribers};
use crate::status::DocumentStatus;

/// How many documents `evict` checks per call, on average.
const EVICTION_CHECKS_PER_CALL: usize = 100;

/// A document that has a handle or syncs in the background.
#[derive(Default)]
pub(crate) struct Tracked {
    pub(super) status: DocumentStatus,
    /// Whether the app tracks the document at the replicated level.
    pub(super) needs_replication: bool,
    /// The limits that the app was warned about.
    pub(super) warned: BTreeSet<ErrorCode>,
    pub(crate) peers: BTreeMap<PeerId, Arc<[u8]>>,
    /// This repo's own presence.
    pub(super) presence: Option<Arc<[u8]>>,
    /// Change events that subscribers receive once the changes are durable.
    pub(super) unreported: Vec<Change>,
}

impl Tracked {
    /// Copies the core's status. Returns whether the download state or the durability level has changed.
    fn update(&mut self, new: &Status, entry: Option<&Entry>) -> bool {
        let status = &mut self.status;
        let is_news = (status.synced, status.saved) != (new.synced, new.saved);
        (status.synced, status.saved) = (new.synced, new.saved);
        status.loaded = new.synced || new.is_loaded;
        (status.changes, status.unsent) = (new.changes, new.unsent);
        match new.fault {
            None => status.error = None,
            Some(Fault::Protocol(error)) => status.error = Some(Error::Protocol(error)),
            // `Engine::fail` has already put the storage error into the status.
            Some(Fault::Storage) => {}
        }
        if let Some(entry) = entry {
            (status.received, status.sent) = (entry.received, entry.sent);
        }
        is_news
    }

    /// Passes the status and the durable changes to the document's handles. Returns whether their durability level or
    /// upload progress has changed.
    fn share(&mut self, name: &DocumentName, entry: &Entry, attachments: &Attachments) -> bool {
        let Some(replica) = &entry.replica else {
            return false;
        };
        let mut replica = replica.lock();
        let mut status = self.status.clone();
        attachments.amend(name, &mut status);
        if replica.outbox.is_empty() {
            self.unreported.append(&mut replica.changes);
            if status.saved >= Some(Level::Relay) {
                replica.unconfirmed.edits.clear();
            }
        } else {
            status.saved = None;
        }
        let is_news =
            (replica.status.saved, replica.status.upload) != (status.saved, status.upload);
        replica.status = status;
        if entry.is_flushed() {
            for change in take(&mut self.unreported) {
                replica.subscribers.send(&change);
            }
        }
        if replica.closed {
            replica.subscribers = Subscribers::default();
        }
        is_news
    }
}

#[derive(Default)]
pub(super) struct Documents {
    pub(super) all: BTreeMap<DocumentName, Tracked>,
    /// The documents whose status must be published.
    touched: BTreeSet<DocumentName>,
    calls_since_eviction: usize,
}

impl Documents {
    /// Marks a document for publishing, and returns it.
    pub(super) fn touch(&mut self, name: &DocumentName) -> &mut Tracked {
        self.touched.insert(name.clone());
        self.all.entry(name.clone()).or_default()
    }

    pub(super) fn touch_all(&mut self) {
        self.touched.extend(self.all.keys().cloned());
    }

    /// Publishes the status and the durable changes of the documents that were passed to `touch`. Frees the content of those that
    /// have no handle.
    pub(super) fn publish(
        &mut self,
        shell: &Shell,
        attachments: &Attachments,
        events: &mut Subscribers<Event>,
    ) {
        let (core, mut cache) = (shell.core(), shell.cache.borrow_mut());
        for name in take(&mut self.touched) {
            let (Some(tracked), Some(status)) = (self.all.get_mut(&name), core.status(&name))
            else {
                continue;
            };
            let is_held = core.is_held(&name);
            let entry = cache.entries.get_mut(&name);
            let mut is_news = tracked.update(&status, entry.as_deref());
            if let Some(entry) = entry {
                is_news |= tracked.share(&name, entry, attachments);
                if entry.is_flushed() && !is_held {
                    entry.replica = None;
                    if entry.is_removed {
                        // The next refresh reports the removal.
                        cache.disk.seen = None;
                    }
                }
            }
            if is_news {
                events.send(&Event::Status(name));
            }
        }
    }

    /// Forgets the documents that the core no longer tracks. That takes a pass over all of them, so with many documents most calls
    /// do nothing, and the CPU use of an idle repo does not grow with their number.
    pub(super) fn evict(&mut self, shell: &Shell) {
        self.calls_since_eviction += 1;
        if self.calls_since_eviction * EVICTION_CHECKS_PER_CALL < self.all.len() {
            return;
        }
        self.calls_since_eviction = 0;
        shell.update(driftwood_client_core::Core::evict);
        let (core, mut cache) = (shell.core(), shell.cache.borrow_mut());
        self.all.retain(|name, _| {
            let is_needed = core.is_tracked(name) || cache.is_dirty(name);
            if !is_needed {
                cache.entries.remove(name);
            }
            is_needed
        });
    }
}
