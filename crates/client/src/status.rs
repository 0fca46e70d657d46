//! Snapshots of the connection state and of sync progress.

use std::collections::BTreeMap;
use std::time::Duration;

use driftwood_sync::{DocumentName, Level, ProtocolError};

use crate::attachment::TransferProgress;
use crate::driver::Transport;
use crate::error::Error;

/// The state of the connection to the relay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Connection {
    /// No relay is configured.
    #[default]
    Local,
    /// The first connection attempt is in progress.
    Connecting,
    /// The connection is open over this transport.
    Online(Transport),
    /// The connection failed or was lost.
    Offline {
        /// Why the connection failed, as a message for the user.
        reason: String,
        /// The delay before the next attempt, if there is one.
        retry_in: Option<Duration>,
    },
    /// The relay refused the token or the protocol version, or the address leads to a wrong path or through a proxy that blocks
    /// the WebSocket. After a refused token, a new one starts another attempt. Otherwise the repo keeps redialling, and goes online
    /// once the cause is gone.
    Refused(ProtocolError),
}

/// The sync progress of one document.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct DocumentStatus {
    /// The highest level confirmed for all changes and attachments since the repo was opened. `None` until they are on disk.
    pub saved: Option<Level>,
    /// Whether the document has all changes of the connected relay, or an open workspace is keeping it up to date.
    pub synced: bool,
    /// Whether the document has had a relay's changes, now or in an earlier run. If not, an empty document may exist on the relay.
    pub loaded: bool,
    /// The total number of changes. Zero means that the document does not exist yet.
    pub changes: u64,
    /// The number of local changes and attachments that no relay has acknowledged.
    pub unsent: u64,
    /// The bytes of the attachments that await uploading, if there are any and the document is open.
    pub upload: Option<TransferProgress>,
    /// The number of changes downloaded since syncing started.
    pub received: u64,
    /// The number of changes in the largest catch-up upload since syncing started.
    pub sent: u64,
    /// The bytes transferred so far of deltas that are large enough to travel in parts.
    pub partial_bytes: u64,
    /// The reason why the document cannot be read or synced.
    pub error: Option<Error>,
}

impl DocumentStatus {
    /// Returns whether the document is downloaded and saved at `level`, or an error prevents further progress.
    pub fn is_settled(&self, level: Level) -> bool {
        match &self.error {
            None => self.synced && self.saved >= Some(level),
            Some(error) if error.is_over_capacity() => self.synced && self.saved.is_some(),
            Some(_) => true,
        }
    }
}

/// The sync progress of a repo.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Status {
    /// The connection to the relay.
    pub connection: Connection,
    /// Every document that is open or syncs in the background.
    pub documents: BTreeMap<DocumentName, DocumentStatus>,
}

/// The size and sync progress of a workspace.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WorkspaceStatus {
    /// Whether the relay's listing has been complete, now or in an earlier run. If not, names may be missing.
    pub loaded: bool,
    /// The number of listed documents.
    pub documents: usize,
    /// The number of listed documents that are on this device.
    pub stored: usize,
    /// The size of the listed documents on the relay.
    pub bytes: u64,
    /// The part of `bytes` that belongs to stored documents.
    pub stored_bytes: u64,
    /// The number of unfinished downloads.
    pub pending: usize,
    /// The number of documents with changes or attachments that no relay has acknowledged.
    pub unsent: usize,
    /// Whether [`Workspace::synced`](crate::Workspace::synced) would succeed at once.
    pub synced: bool,
    /// The error that [`Workspace::synced`](crate::Workspace::synced) would return, if any.
    pub error: Option<Error>,
}
