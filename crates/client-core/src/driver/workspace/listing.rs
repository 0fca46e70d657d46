//! Decides when a workspace's listing is stored.
//!
//! The stored listing is a cache, and writing it costs as much as the workspace is large. An edit makes it outdated only in what the
//! local copy shows too, which costs some bytes on the next connection. So edits wait until a share of all entries has changed.

use std::cell::{Cell, RefCell};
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
pub(super) struct StoredListing {
    /// One bit for each [part](part_of) that is stored as it is now.
    stored_parts: Cell<u128>,
    /// Whether the list has been complete, now or in an earlier session.
    pub(super) exists: Cell<bool>,
    /// The [outline](WorkspaceStatus::outline) of the stored listing. `None` if that must be replaced.
    outline: Cell<Option<u64>>,
    /// Whether a listing was read from storage, or storing one has been tried.
    was_stored: Cell<bool>,
    changed: RefCell<BTreeSet<DocumentName>>,
    /// Whether a name has left the list, and no local copy shows that. A reload would otherwise list it again.
    has_removal: Cell<bool>,
    due: Cell<Option<Time>>,
    is_storing: Cell<bool>,
}

impl StoredListing {
    pub(super) fn on_read(&self, has_parts: bool) {
        self.exists.set(true);
        (self.stored_parts).set(if has_parts { u128::MAX } else { 0 });
    }

    /// Makes the next write of the caches store the listing.
    pub(super) fn outdate(&self) {
        self.outline.take();
    }

    fn on_changed(&self, name: &DocumentName) {
        self.changed.borrow_mut().insert(name.clone());
        (self.stored_parts).update(|it| it & !(1 << part_of(name)));
    }
}

impl<S: Shell> Workspace<S> {
    /// Returns one bit for each part that the caller must store now.
    pub(crate) fn take_changed_parts(&self) -> u128 {
        !self.listing.stored_parts.replace(u128::MAX)
    }

    pub(in crate::driver) fn listing_status(&self) -> WorkspaceStatus {
        (self.client.node().workspace_status(&self.prefix)).unwrap_or_default()
    }

    /// Returns whether the relay's listing has been complete, now or in an earlier session.
    pub fn has_listing(&self) -> bool {
        let exists = &self.listing.exists;
        let is_local = !self.client.options.settings.has_relay;
        exists.set(exists.get() || is_local || self.listing_status().listed);
        exists.get()
    }

    /// Records that the protocol has just been given the stored listing, if there is one.
    pub(super) fn note_stored_listing(&self) {
        let listing = &self.listing;
        let is_stored = listing.exists.get();
        listing.was_stored.set(is_stored);
        (listing.outline).set(is_stored.then(|| self.listing_status().outline));
        for entry in self.client.node().workspace_entries(&self.prefix) {
            // The copy was edited while no workspace was open.
            if entry.fields() != entry.stored_fields() {
                listing.on_changed(entry.name());
                listing.outdate();
            }
        }
        self.plan_caches();
    }

    pub(super) fn note_changes(&self, changes: &[WorkspaceChange]) {
        let (listing, has_listing) = (&self.listing, self.has_listing());
        for WorkspaceChange { entry, kind } in changes {
            listing.on_changed(entry.name());
            self.client.review_entry(entry);
            let is_removal = match kind {
                Some(ChangeKind::Purged | ChangeKind::Removed) => true,
                Some(ChangeKind::Deleted) => !entry.is_stored(),
                _ => false,
            };
            if is_removal && has_listing {
                listing.has_removal.set(true);
                listing.outline.take();
            }
        }
        if !changes.is_empty() {
            self.plan_caches();
            self.work.wake();
        }
    }

    pub(super) fn plan_caches(&self) {
        let due = &self.listing.due;
        due.set(due.get().or_else(|| Some(self.client.now() + DELAY)));
    }

    pub(super) fn are_caches_due(&self) -> bool {
        let listing = &self.listing;
        // The first listing tells a reload that the list is complete.
        let is_first = !listing.was_stored.get() && self.listing_status().listed;
        !self.has_ended() && (is_first || listing.has_removal.get())
            || listing.due.get().is_some_and(|due| self.is_due(due))
    }

    /// Returns whether the listing must be stored now. The caller then stores it, and reports a failure to [`Self::listing_failed`].
    pub fn take_listing_due(&self, is_closing: bool) -> bool {
        let (listing, status) = (&self.listing, self.listing_status());
        let changed = listing.changed.borrow().len();
        let is_outdated = listing.outline.get() != Some(status.outline)
            || changed > 0 && (is_closing || changed * CHANGED_SHARE >= status.documents);
        let is_complete = status.listed || listing.exists.get();
        let has_relay = self.client.connectivity().0 != State::Local;
        let is_due = is_outdated && is_complete && has_relay && self.is_persistent();
        listing.has_removal.set(false);
        listing
            .was_stored
            .set(listing.was_stored.get() || is_complete);
        if is_due {
            listing.outline.set(Some(status.outline));
            listing.changed.take();
        }
        is_due
    }

    /// Reports that the listing could not be stored. The next change tries again.
    pub fn listing_failed(&self) {
        self.listing.stored_parts.take();
        self.listing.outdate();
    }

    pub(super) fn has_planned_caches(&self) -> bool {
        self.listing.due.get().is_some() || self.listing.is_storing.get()
    }

    /// Waits for an earlier write first, so that a closing workspace leaves no outdated fields in storage.
    pub(super) async fn store_caches(&self, is_closing: bool) {
        while self.listing.is_storing.replace(true) {
            self.client.next_event().await;
        }
        self.emit_changes();
        self.listing.due.take();
        let with_listing = self.take_listing_due(is_closing);
        if !self.index.store_caches(self, with_listing).await && with_listing {
            self.listing_failed();
        }
        self.listing.is_storing.set(false);
        self.client.activity.wake();
    }
}
