//! Delays the forwarding of changes that came from a sibling tab.
//!
//! The sibling normally uploads its own changes, and the relay's echo then shows the node that there is nothing to send.
//! Without the delay, every tab would upload every keystroke. The node forwards only durable changes, so the delay
//! consists of reporting their durability late. Merging, storing and `saved()` do not wait.

use driftwood_crdt::VersionVector;
use driftwood_sync::Input;

use crate::runtime::client::Client;
use crate::runtime::document::Document;

/// A change is deferred for one to two of these periods.
const PERIOD_MS: f64 = 1_000.0;

/// The deferred changes of a document.
#[derive(Default)]
pub(crate) struct Deferred {
    /// Those that arrived in the previous period.
    older: VersionVector,
    newer: VersionVector,
}

impl Client {
    /// Defers a sibling's delta.
    pub(crate) fn defer(&self, document: &Document, from: &VersionVector, to: &VersionVector) {
        if self.setup.borrow().relays.is_empty() {
            return;
        }
        let changes = to.difference(from).collect();
        document.saved.borrow_mut().deferred.newer.merge(&changes);
        self.start_deferral_period();
    }

    /// Lets the node send the changes up to `version`, except the deferred ones.
    pub(crate) fn allow_sending(&self, document: &Document, version: &VersionVector) {
        let version = {
            let Deferred { older, newer } = &document.saved.borrow().deferred;
            let is_free = |&(replica, _): &_| older.get(replica) == 0 && newer.get(replica) == 0;
            version.iter().filter(is_free).collect()
        };
        let document = document.name.clone();
        self.input(Input::Flushed { document, version });
    }

    /// Ends the delay for all changes of a document.
    pub(crate) fn release_deferred(&self, document: &Document) {
        self.release_older(document);
        self.release_older(document);
    }

    pub(crate) fn end_deferral_period(&self) {
        self.is_deferring.set(false);
        for document in self.all_documents() {
            self.release_older(&document);
            if !document.saved.borrow().deferred.older.is_empty() {
                self.start_deferral_period();
            }
        }
    }

    fn start_deferral_period(&self) {
        if !self.is_deferring.replace(true) {
            self.deferral.set(PERIOD_MS);
        }
    }

    /// Releases the older changes, and makes the newer ones the older.
    fn release_older(&self, document: &Document) {
        let version: VersionVector = {
            let saved = &mut *document.saved.borrow_mut();
            let newer = std::mem::take(&mut saved.deferred.newer);
            let due = std::mem::replace(&mut saved.deferred.older, newer);
            if due.is_empty() {
                return;
            }
            let sendable = if self.sends_unstored(document) {
                &saved.queued
            } else {
                &saved.local
            };
            // `allow_sending` has also withheld the later changes of these replicas that came from a relay.
            let released = |(replica, seq): (_, u64)| match saved.deferred.older.get(replica) {
                0 => (replica, sendable.get(replica)),
                _ => (replica, sendable.get(replica).min(seq)),
            };
            due.iter().map(released).collect()
        };
        let document = document.name.clone();
        self.input(Input::Flushed { document, version });
    }
}
