//! A node's settings.

use std::fmt;

use crate::base::hash::HashKey;
use crate::base::ids::NodeId;
use crate::base::limits::Limits;
use crate::base::purge_record::RelayId;

/// Whether a node is a client or a relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// A client, which syncs only the documents that it has opened.
    Client,
    /// A relay, which stores and forwards every document.
    Relay,
}

/// The settings for [`Node::new`](crate::Node::new).
#[derive(Clone)]
pub struct Config {
    /// The node's role.
    pub role: Role,
    /// A random ID, drawn at process start.
    pub node: NodeId,
    /// The token to present on outgoing links. It never appears in errors or `Debug` output.
    pub token: Option<Vec<u8>>,
    /// Whether peers must authenticate; see [`Output::Login`](crate::Output::Login). Relays only.
    #[cfg(feature = "relay")]
    pub guarded: bool,
    /// A random hash key for set reconciliation, which only other relays learn. Relays only.
    #[cfg(feature = "relay")]
    pub secret: [u64; 2],
    /// The relay's persistent ID. Relays only.
    #[cfg(feature = "relay")]
    pub relay: RelayId,
    /// Size limits, rate limits and timeouts.
    pub limits: Limits,
    /// The program's name and version, for the peer's log. At most 128 bytes are sent.
    pub agent: String,
}

impl Config {
    /// Creates settings with default limits and no token. A relay should replace the predictable
    /// `secret`.
    pub fn new(role: Role, node: NodeId) -> Self {
        Self {
            role,
            node,
            token: None,
            #[cfg(feature = "relay")]
            guarded: false,
            #[cfg(feature = "relay")]
            secret: [node.0; 2],
            #[cfg(feature = "relay")]
            relay: RelayId(node.0),
            limits: Limits::default(),
            agent: concat!("driftwood/", env!("CARGO_PKG_VERSION")).to_owned(),
        }
    }
}

/// Whether this build can be a relay.
pub(crate) const RELAY: bool = cfg!(feature = "relay");

impl Config {
    /// The effective role. It is constant in a client build, so the compiler removes relay code.
    pub(crate) fn role(&self) -> Role {
        if RELAY { self.role } else { Role::Client }
    }

    #[cfg(feature = "relay")]
    pub(crate) fn is_guarded(&self) -> bool {
        self.guarded
    }

    #[cfg(feature = "relay")]
    pub(crate) fn secret(&self) -> HashKey {
        HashKey(self.secret)
    }

    #[cfg(feature = "relay")]
    pub(crate) fn relay(&self) -> RelayId {
        self.relay
    }

    #[cfg(not(feature = "relay"))]
    #[allow(clippy::unused_self)]
    pub(crate) fn relay(&self) -> RelayId {
        RelayId(0)
    }

    #[cfg(not(feature = "relay"))]
    #[allow(clippy::unused_self)]
    pub(crate) fn secret(&self) -> HashKey {
        HashKey([0; 2])
    }

    #[cfg(not(feature = "relay"))]
    #[allow(clippy::unused_self)]
    pub(crate) fn is_guarded(&self) -> bool {
        false
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("role", &self.role)
            .field("node", &self.node)
            .field("token", &self.token.as_ref().map(|_| "..."))
            .field("guarded", &self.is_guarded())
            .field("limits", &self.limits)
            .field("agent", &self.agent)
            .finish_non_exhaustive()
    }
}
