//! Where a client stores its documents, which relays it syncs with, and as whom.

use std::rc::Rc;
use std::time::Duration;

use driftwood_sync::Time;

use crate::account::{Destination, Owner};

/// A token and its unverified claims.
#[derive(Clone, Debug)]
pub struct Login {
    /// The token.
    pub token: String,
    /// Its user.
    pub user: Option<String>,
    /// A fingerprint of the token, which is equal for tokens that can replace each other on one connection.
    pub identity: String,
    /// When it expires.
    pub expires: Option<Time>,
    /// How far the device's clock was behind the token's issue time when the token arrived.
    pub clock_lag: Duration,
}

impl Login {
    /// Wraps a token whose claims are not read.
    pub fn opaque(token: String) -> Self {
        Self {
            identity: token.clone(),
            token,
            user: None,
            expires: None,
            clock_lag: Duration::ZERO,
        }
    }
}

/// The start of a client that only uploads the outbox.
#[derive(Clone, Copy, Debug)]
pub struct Restart {
    /// The time from the end of the previous client.
    pub delay: Duration,
    pub(crate) has_unsent_files: bool,
}

/// A client's storage location, relays and login.
#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Setup {
    /// The name of the storage. Clients with the same name share their stored copies.
    pub database: String,
    /// The app's name for a database that belongs to one account. Its copies have no owner.
    pub namespace: Option<String>,
    /// The addresses of the relays, sorted.
    pub relays: Vec<String>,
    /// The current login.
    pub login: Option<Login>,
    /// Whether a token function will name the namespace's user.
    pub expects_login: bool,
    /// Whether the first call of that function is still running. The client does not connect meanwhile.
    pub awaits_login: bool,
    /// Whether a guest's client passes to a user only once a relay has accepted that user's token. A server sets it, and
    /// verifies the token of a new client itself.
    pub verifies_logins: bool,
    /// Whether the client began without a user, and has received one since.
    pub was_guest: bool,
    /// Whether copies may be uploaded to a relay that shares no history with the relays that they have synced with.
    pub new_relay: bool,
    /// Whether documents are kept only in memory, and never stored.
    pub memory: bool,
    /// Only clients with the same scope share the documents that are kept in memory.
    pub scope: Option<String>,
    /// Whether the client is private to one caller, and does no background work.
    pub isolated: bool,
    /// Set if the client only uploads what an earlier one has left. The app cannot use it.
    pub restart: Option<Restart>,
}

impl Setup {
    /// Returns the token's user.
    pub fn user(&self) -> Option<&str> {
        self.login.as_ref()?.user.as_deref()
    }

    /// Returns the owner of the copies that this client writes.
    pub fn owner(&self) -> Owner {
        self.user()
            .filter(|_| self.namespace.is_none())
            .map(Rc::from)
    }

    /// Returns the [`Login::identity`], which is empty without a login.
    pub fn identity(&self) -> &str {
        self.login.as_ref().map_or("", |login| &login.identity)
    }

    /// Returns whether the client has a namespace and a token function, but no token yet.
    pub fn lacks_login(&self) -> bool {
        self.login.is_none() && self.expects_login
    }

    /// Returns the relays to which this client sends changes, and the user and grants under which it sends them.
    pub fn destination(&self) -> Destination {
        Destination {
            relays: self.relays.join(" "),
            user: self.user().unwrap_or_default().to_owned(),
            grants: fingerprint(&[self.identity()]),
        }
    }

    /// Returns the origin of a copy that has synced with this client's relays.
    pub(crate) fn origin(&self) -> Destination {
        Destination {
            grants: String::new(),
            ..self.destination()
        }
    }

    /// Returns whether two clients have one outbox and one offline switch. They may differ in their grants.
    pub fn is_same_account(&self, other: &Self) -> bool {
        (&self.database, self.memory, &self.scope) == (&other.database, other.memory, &other.scope)
            && self.relays == other.relays
            && self.owner() == other.owner()
    }

    /// Returns whether a token that may come from a caller selects the copies.
    pub(crate) fn serves_caller(&self) -> bool {
        self.verifies_logins && !self.relays.is_empty() && self.owner().is_some()
    }

    /// Returns whether the client lists, adopts and uploads the guest's copies.
    pub fn takes_guest_copies(&self) -> bool {
        self.was_guest || !self.serves_caller()
    }

    /// Returns whether unsent changes are this client's to upload. A namespace belongs to one account, so its changes count
    /// before the first token names that account.
    pub(crate) fn uploads(&self, changes: &Destination) -> bool {
        let connection = self.destination();
        let is_own = self.owns(changes) || self.lacks_login();
        is_own && changes.shares_relay_with(&connection)
    }

    /// Returns whether changes are those of this client's user, or of a guest whose copies it takes.
    pub(crate) fn owns(&self, changes: &Destination) -> bool {
        if changes.user.is_empty() {
            self.takes_guest_copies()
        } else {
            self.user() == Some(&changes.user)
        }
    }

    /// Returns whether changes were made under other grants. Version 0.1.1 recorded only the first line of the identity.
    pub(crate) fn has_other_grants(&self, changes: &Destination) -> bool {
        let first_line = self.identity().lines().next().unwrap_or_default();
        changes.has_other_grants(&self.destination())
            && changes.grants != fingerprint(&[first_line])
    }
}

/// Returns the 64-bit FNV-1a hash of some strings. It is stored, so it must not change.
pub fn fingerprint(parts: &[&str]) -> String {
    hash_of(parts).to_string()
}

/// As [`fingerprint`], as a number.
pub(crate) fn hash_of(parts: &[&str]) -> u64 {
    // 0xff separates the strings, because it does not occur in UTF-8.
    let bytes = parts.iter().flat_map(|part| part.bytes().chain([0xff]));
    bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
