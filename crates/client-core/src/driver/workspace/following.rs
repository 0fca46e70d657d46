//! Decides whether a workspace shows as synced while other users keep typing.
//!
//! Some keystroke is then always being downloaded, stored or indexed. Like a document, a workspace that has caught up with its relay stays
//! synced while such changes arrive.

use std::rc::Rc;

use driftwood_sync::{Keep, WorkspaceEntry};

use super::{SyncState, SyncWait, Workspace};
use crate::driver::io::{Index as _, Shell};
use crate::driver::{Driver, State};

/// More outdated copies than this are a download, and not the typing of other users.
const OUTDATED_MAX: usize = 32;
/// If the listed documents grow by more than this between two looks, that is a download too.
const GROWTH_BYTES_MAX: u64 = 16 << 10;

#[derive(Default)]
pub(super) struct Following {
    /// Whether the workspace has caught up since it last connected or began a download.
    has_caught_up: bool,
    wait: SyncWait,
    /// The size of the listed documents at the last look.
    bytes: u64,
}

impl<S: Shell> Workspace<S> {
    /// Returns whether the workspace has caught up, and its only work is other users' latest changes to its copies.
    ///
    /// `state` is the present [`Self::sync_state`]. Call it after each change of the status, because it advances the catching up. O(documents).
    pub fn is_following(self: &Rc<Self>, state: &SyncState<S::Error>) -> bool {
        let (client, listing) = (&self.client, self.listing_status());
        let mut following = std::mem::take(&mut self.state_mut().following);
        let is_online = client.connectivity().0 == State::Online && listing.listed;
        if !is_online || self.pending_downloads() > OUTDATED_MAX {
            return false;
        }
        let bytes = (client.node().workspace_entries(&self.prefix))
            .map(WorkspaceEntry::bytes)
            .sum();
        if bytes > following.bytes + GROWTH_BYTES_MAX {
            following = Following::default();
        }
        following.bytes = bytes;
        let is_left_to_others = matches!(state, SyncState::Pending)
            && !(self.lacks_copies() || self.index.has_transfers() || client.core().is_comparing())
            && !client.has_own_work(&self.prefix)
            && matches!(self.result_of_wait(), SyncState::Synced);
        following.has_caught_up |= matches!(state, SyncState::Synced);
        if is_left_to_others && !following.has_caught_up {
            following.has_caught_up = self.has_caught_up(&mut following.wait).is_some();
        }
        let has_caught_up = following.has_caught_up;
        self.state_mut().following = following;
        has_caught_up && is_left_to_others
    }

    /// Returns the number of documents that `status.progress` counts. It is 0 while only other users' keystrokes are arriving.
    pub fn shown_downloads(&self) -> usize {
        let is_download = !self.state().following.has_caught_up || self.lacks_copies();
        usize::from(is_download) * self.pending_downloads()
    }

    /// Returns whether the workspace is about to get a copy of each listed document.
    pub(crate) fn downloads_all(&self) -> bool {
        self.keep() == Keep::All && self.lacks_copies() && self.pending_downloads() > 0
    }

    fn lacks_copies(&self) -> bool {
        self.lacking_copies() > 0
    }

    /// Returns the number of documents that the workspace keeps, and that this device lacks.
    pub(super) fn lacking_copies(&self) -> usize {
        let listing = self.listing_status();
        match self.keep() {
            Keep::All => listing.documents - listing.stored,
            Keep::Opened => usize::from(self.has_rows()) * listing.lacking,
        }
    }
}

impl<S: Shell> Driver<S> {
    /// Makes the workspaces catch up again, because the connection has ended.
    pub(in crate::driver) fn stop_following(&self) {
        for workspace in &*self.workspaces.borrow() {
            workspace.state_mut().following = Following::default();
        }
    }
}
