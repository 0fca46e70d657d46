//! The version of the wire protocol, and the message for a peer that speaks another.

use std::fmt;

use crate::base::config::{RELAY, Role};

/// The protocol version that a [`Node`](crate::Node) speaks. A program that announces it must decode [`Control`](crate::Control)
/// and [`WorkspaceMessage`](crate::WorkspaceMessage) as well as [`Message`](crate::Message), after
/// [`decompress`](crate::decompress). Packed version vectors and loans of
/// replica IDs have no public type. They occur only in documents with over 256 replica IDs, and on links to a client without storage.
pub const PROTOCOL_VERSION_MAX: u64 = 9;

/// The oldest and the newest protocol version that a node announces in its [`Hello`](crate::Hello). They are equal.
pub const PROTOCOL_VERSIONS: (u64, u64) = (PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MAX);

/// A peer that does not speak this node's protocol version. It displays as a message that names the outdated side and the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionMismatch {
    /// This node's role.
    pub own: Role,
    /// The peer's role; `None` if its `Hello` is too new to read.
    pub peer: Option<Role>,
    /// The peer's newest protocol version.
    pub version: u64,
}

impl VersionMismatch {
    /// The message, with `#` in place of the peer's version.
    pub(crate) fn template(self) -> &'static str {
        let is_relay = RELAY && self.own == Role::Relay;
        match (is_relay, self.version < PROTOCOL_VERSION_MAX) {
            (false, true) => "the relay is outdated (it speaks protocol #); upgrade the relay",
            (false, false) => {
                "this app is outdated (the relay speaks protocol #); reload or upgrade the app"
            }
            (true, true) if self.peer == Some(Role::Relay) => {
                "a peer relay is outdated (it speaks protocol #); upgrade that relay"
            }
            (true, true) => {
                "a client is outdated (it speaks protocol #); reload or upgrade its app"
            }
            (true, false) => {
                "this relay is outdated (a client or peer relay speaks protocol #); upgrade this relay"
            }
        }
    }
}

impl fmt::Display for VersionMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.template().replace('#', &self.version.to_string()))
    }
}
