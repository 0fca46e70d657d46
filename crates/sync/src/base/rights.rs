//! Access rights. The I/O layer authenticates a peer, and the node enforces the resulting rights.

use std::fmt;
use std::sync::Arc;

use crate::base::ids::DocumentName;
use crate::base::time::Time;

/// An access level. Each level includes the lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Right {
    /// Receive changes and send presence.
    Read,
    /// Make changes under the user's own replica IDs.
    Write,
    /// Also upload other users' changes, for example to restore data that a relay has lost.
    Admin,
}

/// The documents that a grant covers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// The document with this name.
    Name(Box<str>),
    /// All documents whose names start with this prefix, which may be empty.
    Prefix(Box<str>),
}

impl Scope {
    /// Whether the scope covers a document.
    pub fn includes(&self, document: &DocumentName) -> bool {
        match self {
            Self::Name(name) => document.as_str() == &**name,
            Self::Prefix(prefix) => document.as_str().starts_with(&**prefix),
        }
    }
}

/// An access level for a set of documents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The documents that a grant covers.
    pub scope: Scope,
    /// The access level.
    pub right: Right,
}

/// The identity and permissions of an authenticated peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rights {
    /// The user. Replica ownership and rate limits are per principal.
    pub principal: Arc<str>,
    /// Whether the peer is a relay, which has full access.
    pub relay: bool,
    /// A client's permissions.
    pub grants: Vec<Grant>,
    /// When the login expires.
    pub expires: Option<Time>,
}

impl Rights {
    /// The highest access that any grant gives to a document. O(grants).
    ///
    /// ```
    /// use driftwood_sync::{DocumentName, Grant, Right, Rights, Scope};
    ///
    /// let rights = Rights {
    ///     principal: "ada".into(),
    ///     relay: false,
    ///     grants: vec![Grant { scope: Scope::Prefix("notes/".into()), right: Right::Write }],
    ///     expires: None,
    /// };
    /// assert_eq!(rights.to(&DocumentName::new("notes/trip")?), Some(Right::Write));
    /// assert_eq!(rights.to(&DocumentName::new("plans")?), None);
    /// # Ok::<(), driftwood_sync::NameError>(())
    /// ```
    pub fn to(&self, document: &DocumentName) -> Option<Right> {
        if self.relay {
            return Some(Right::Admin);
        }
        let meant = self.grants.iter().filter(|it| it.scope.includes(document));
        meant.map(|grant| grant.right).max()
    }
}

/// An opaque authentication token. `Debug` does not print it.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(pub Vec<u8>);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(...)")
    }
}
