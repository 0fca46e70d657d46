//! Keeps the changes of different users apart on one device.
//!
//! Each user has their own copy of a document. A copy that was made without a login, a *guest copy*, passes to the first
//! user who opens it. No change ever moves from one user's copy to another's.

use std::rc::Rc;

/// The user that a stored copy belongs to: the `sub` of a token, or `None` for a guest.
pub type Owner = Option<Rc<str>>;

/// What becomes of an open copy when it is about to exchange changes on behalf of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handover {
    /// The copy is that user's.
    Keep,
    /// The guest copy passes to the user. It needs new replica IDs, and all of its changes count as unsent.
    Adopt,
    /// The copy belongs to another user, and must be closed.
    Close,
}

impl Handover {
    /// Compares the owner of a copy with a user. `None` stands for a guest.
    pub fn of(owner: Option<&str>, user: Option<&str>) -> Self {
        match owner {
            _ if owner == user => Self::Keep,
            None => Self::Adopt,
            Some(_) => Self::Close,
        }
    }
}

/// Where changes go, and as whom. It describes a connection, or the unsent changes of an outbox entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Destination {
    /// The relays' addresses, separated by spaces.
    pub relays: String,
    /// The user's name, which is empty for a guest.
    pub user: String,
    /// A fingerprint of the token's user and grants.
    pub grants: String,
}

impl Destination {
    /// Returns whether the changes wait for storage rather than for a relay.
    pub fn is_local(&self) -> bool {
        self.relays.is_empty()
    }

    /// Returns whether the changes and a connection have a relay in common.
    pub fn shares_relay_with(&self, connection: &Self) -> bool {
        connection.has_any_of(&self.relays)
    }

    /// Returns whether any of some addresses, which are separated by spaces, is one of these relays.
    pub fn has_any_of(&self, relays: &str) -> bool {
        let is_own = |relay| self.relays.split(' ').any(|own| own == relay);
        !self.is_local() && relays.split(' ').any(is_own)
    }

    /// Returns whether a connection may upload the changes in the background.
    pub fn is_for(&self, connection: &Self) -> bool {
        (self.user.is_empty() || self.user == connection.user) && self.shares_relay_with(connection)
    }

    /// Returns whether the changes were made under a token with other grants than the connection's, which explains a refusal.
    pub fn has_other_grants(&self, connection: &Self) -> bool {
        !self.user.is_empty() && self.grants != connection.grants
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn destination(relays: &str, user: &str, grants: &str) -> Destination {
        Destination {
            relays: relays.into(),
            user: user.into(),
            grants: grants.into(),
        }
    }

    #[test]
    fn a_copy_is_kept_for_its_owner() {
        assert_eq!(Handover::of(Some("ada"), Some("ada")), Handover::Keep);
        assert_eq!(Handover::of(None, None), Handover::Keep);
    }

    #[test]
    fn a_guest_copy_passes_to_the_user_who_logs_in() {
        assert_eq!(Handover::of(None, Some("ada")), Handover::Adopt);
    }

    #[test]
    fn a_users_copy_is_closed_for_another_user_or_a_guest() {
        assert_eq!(Handover::of(Some("ada"), Some("bo")), Handover::Close);
        assert_eq!(Handover::of(Some("ada"), None), Handover::Close);
    }

    #[test]
    fn changes_are_uploaded_only_by_a_connection_with_a_relay_in_common() {
        let changes = destination("ws://a ws://b", "ada", "");
        assert!(changes.is_for(&destination("ws://c ws://b", "ada", "")));
        assert!(!changes.is_for(&destination("ws://c", "ada", "")));
        assert!(!changes.is_for(&destination("ws://ab", "ada", "")));
    }

    #[test]
    fn changes_made_without_a_relay_are_never_uploaded() {
        let local = Destination::default();
        assert!(local.is_local());
        assert!(!local.is_for(&local));
        assert!(!local.is_for(&destination("ws://a", "", "")));
    }

    #[test]
    fn a_users_changes_are_uploaded_only_under_that_users_login() {
        let changes = destination("ws://a", "ada", "");
        assert!(!changes.is_for(&destination("ws://a", "bo", "")));
        assert!(!changes.is_for(&destination("ws://a", "", "")));
    }

    #[test]
    fn a_guests_changes_are_uploaded_under_any_login() {
        assert!(destination("ws://a", "", "").is_for(&destination("ws://a", "ada", "write")));
    }

    #[test]
    fn different_grants_are_reported_only_for_a_users_changes() {
        let connection = destination("ws://a", "ada", "read");
        assert!(destination("ws://a", "ada", "write").has_other_grants(&connection));
        assert!(!destination("ws://a", "ada", "read").has_other_grants(&connection));
        assert!(!destination("ws://a", "", "").has_other_grants(&connection));
    }
}
