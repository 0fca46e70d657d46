//! Decides when a workspace's listing is stored.
//!
//! The stored listing is a cache, and writing it costs as much as the workspace is large. An edit makes it outdated only in what the
//! local copy shows too, which costs some bytes on the next connection. So edits wait until a share of all entries has changed.

use std::time::Duration;

use driftwood_crdt::ordered::BTreeSet;
use driftwood_sync::{ChangeKind, DocumentName, Time, WorkspaceChange, WorkspaceStatus};

use super::Workspace;
use crate::driver::io::{Index as _, Shell};
use crate::driver::{State, hash_of};

/// How long the caches wait, so that a series of changes shares one write.
const DELAY: Duration = Duration::from_secs(5);
/// The listing is stored once one in this many entries has changed.
const CHANGED_SHARE: usize = 64;

/// Returns the part of a listing with fields in which an entry is stored. Only the parts that have changed are written.
pub(crate) fn part_of(name: &DocumentName) -> usize {
    (hash_of(&[name.as_str()]) % 127) as usize
}

#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct StoredListing {
    /// One bit for each [part](part_of) that is stored as it is now.
    stored_parts: u128,
    /// Whether the list has been complete, now or in an earlier session.
    pub(super) exists: bool,
    /// The [outline](WorkspaceStatus::outline) of the stored listing. `None` if that must be replaced.
    outline: Option<u64>,
    /// Whether a listing was read from storage, or storing one has been tried.
    was_stored: bool,
    changed: BTreeSet<DocumentName>,
    /// Whether a name has left the list, and no local copy shows that. A reload would otherwise list it again.
    has_removal: bool,
    due: Option<Time>,
    is_storing: bool,
}

impl StoredListing {
    pub(super) fn on_read(&mut self, has_parts: bool) {
        self.exists = true;
        self.stored_parts = if has_parts { u128::MAX } else { 0 };
    }

    /// Makes the next write of the caches store the listing.
    pub(super) fn outdate(&mut self) {
        self.outline = None;
    }

    fn on_changed(&mut self, name: &DocumentName) {
        self.changed.insert(name.clone());
        self.stored_parts &= !(1 << part_of(name));
    }

    fn take_due(&mut self, status: &WorkspaceStatus, is_closing: bool, can_store: bool) -> bool {
        let changed = self.changed.len();
        let is_outdated = self.outline != Some(status.outline)
            || changed > 0 && (is_closing || changed * CHANGED_SHARE >= status.documents);
        let is_complete = status.listed || self.exists;
        let is_due = is_outdated && is_complete && can_store;
        self.has_removal = false;
        self.was_stored |= is_complete;
        if is_due {
            self.outline = Some(status.outline);
            self.changed = BTreeSet::new();
        }
        is_due
    }
}

impl<S: Shell> Workspace<S> {
    /// Returns one bit for each part that the caller must store now.
    pub(crate) fn take_changed_parts(&self) -> u128 {
        !std::mem::replace(&mut self.state_mut().listing.stored_parts, u128::MAX)
    }

    pub(in crate::driver) fn listing_status(&self) -> WorkspaceStatus {
        (self.client.node().workspace_status(&self.prefix)).unwrap_or_default()
    }

    /// Returns whether the relay's listing has been complete, now or in an earlier session.
    pub fn has_listing(&self) -> bool {
        if self.state().listing.exists {
            return true;
        }
        let exists = !self.client.options.settings.has_relay || self.listing_status().listed;
        self.state_mut().listing.exists = exists;
        exists
    }

    /// Records that the protocol has just been given the stored listing, if there is one.
    pub(super) fn note_stored_listing(&self) {
        let is_stored = self.state().listing.exists;
        self.state_mut().listing.was_stored = is_stored;
        self.state_mut().listing.outline = is_stored.then(|| self.listing_status().outline);
        for entry in self.client.node().workspace_entries(&self.prefix) {
            // The copy was edited while no workspace was open.
            if entry.fields() != entry.stored_fields() {
                self.state_mut().listing.on_changed(entry.name());
                self.state_mut().listing.outdate();
            }
        }
        self.plan_caches();
    }

    pub(super) fn note_changes(&self, changes: &[WorkspaceChange]) {
        let has_listing = self.has_listing();
        for WorkspaceChange { entry, kind } in changes {
            self.state_mut().listing.on_changed(entry.name());
            self.client.review_entry(entry);
            let is_removal = match kind {
                Some(ChangeKind::Purged | ChangeKind::Removed) => true,
                Some(ChangeKind::Deleted) => !entry.is_stored(),
                _ => false,
            };
            if is_removal && has_listing {
                self.state_mut().listing.has_removal = true;
                self.state_mut().listing.outline = None;
            }
        }
        if !changes.is_empty() {
            self.plan_caches();
            self.work.wake();
        }
    }

    pub(super) fn plan_caches(&self) {
        self.state_mut()
            .listing
            .due
            .get_or_insert_with(|| self.client.now() + DELAY);
    }

    pub(super) fn are_caches_due(&self) -> bool {
        let StoredListing {
            was_stored,
            has_removal,
            due,
            ..
        } = self.state().listing;
        // The first listing tells a reload that the list is complete.
        let is_first = !was_stored && self.listing_status().listed;
        !self.has_ended() && (is_first || has_removal) || due.is_some_and(|due| self.is_due(due))
    }

    /// Returns whether the listing must be stored now. The caller then stores it, and reports a failure to [`Self::listing_failed`].
    pub fn take_listing_due(&self, is_closing: bool) -> bool {
        let can_store = self.client.connectivity().0 != State::Local && self.is_persistent();
        let status = self.listing_status();
        self.state_mut()
            .listing
            .take_due(&status, is_closing, can_store)
    }

    /// Reports that the listing could not be stored. The next change tries again.
    pub fn listing_failed(&self) {
        self.state_mut().listing.stored_parts = 0;
        self.state_mut().listing.outdate();
    }

    pub(super) fn has_planned_caches(&self) -> bool {
        self.state().listing.due.is_some() || self.state().listing.is_storing
    }

    /// Waits for an earlier write first, so that a closing workspace leaves no outdated fields in storage.
    pub(super) async fn store_caches(&self, is_closing: bool) {
        while std::mem::replace(&mut self.state_mut().listing.is_storing, true) {
            self.client.next_event().await;
        }
        self.emit_changes();
        self.state_mut().listing.due = None;
        let with_listing = self.take_listing_due(is_closing);
        if !self.index.store_caches(self, with_listing).await && with_listing {
            self.listing_failed();
        }
        self.state_mut().listing.is_storing = false;
        self.client.activity.wake();
    }
}
