//! Ties the rights in a workspace's listing to the grants of the token that has received them.
//!
//! Under other grants those rights are unknown, so the app may edit, and the relay decides later. The stored cursor begins with a
//! hash of the grants. One without that hash counts as having other grants.

use driftwood_sync::DocumentName;

use super::Workspace;
use crate::driver::io::Shell;
use crate::driver::{Driver, hash_of};
use crate::session::Call;

/// Takes the grants out of a [stored cursor](Workspace::stored_cursor).
pub(super) fn take_grants(stored: &mut Vec<u8>) -> u64 {
    let (grants, cursor) = stored.split_first_chunk().unwrap_or((&[0; 8], &[]));
    let grants = u64::from_le_bytes(*grants);
    *stored = cursor.to_vec();
    grants
}

impl<S: Shell> Workspace<S> {
    /// Returns the cursor to store with the listing's entries.
    pub fn stored_cursor(&self) -> Vec<u8> {
        let grants = self.state().grants.unwrap_or_default().to_le_bytes();
        [&grants, self.client.node().workspace_cursor(&self.prefix)].concat()
    }

    fn is_answered(&self) -> bool {
        let status = self.listing_status();
        status.listed || status.error.is_some()
    }

    /// Keeps a [denial](crate::driver::revocation) from removing a new copy that the listing lacks. Its tab may have a newer token.
    pub(super) fn spare_if_unlisted(&self, name: &DocumentName) {
        let client = &self.client;
        let is_known = (client.node().workspace_entry(&self.prefix, name))
            .is_some_and(|it| it.is_listed() || it.is_stored());
        if !is_known && client.has_tab_link() && self.is_answered() {
            client.spare(name);
        }
    }

    /// Forgets the rights of other grants, unless a connected relay is about to replace them.
    pub(super) fn review_rights(&self) {
        let client = &self.client;
        let grants = (client.setup().login.as_ref()).map(|it| hash_of(&[&it.identity]));
        let has_started = self.has_started() && !self.has_ended();
        if grants.is_none() || grants == self.state().grants || !has_started {
            return;
        }
        if !self.is_answered() && client.has_relay_link() && self.state().grants.is_some() {
            return;
        }
        if std::mem::replace(&mut self.state_mut().grants, grants).is_some() {
            self.state_mut().listing.outdate();
            if !client.has_relay_link() {
                let prefix = self.prefix.as_str().into();
                client.update(|core| core.call(Call::ForgetRights(prefix)));
            }
        }
    }
}

impl<S: Shell> Driver<S> {
    /// Call it when the token, the connection or a listing has changed.
    pub(in crate::driver) fn review_rights(&self) {
        for workspace in self.workspaces() {
            workspace.review_rights();
        }
    }
}
