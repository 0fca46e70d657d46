//! A low-level protocol client for programs with their own storage. Most programs use [`Repo`](crate::Repo) instead.
//!
//! The program implements [`Host`], which owns the documents and their log. [`Client`] maintains the connections, runs
//! the protocol and calls the host. All calls happen inside [`Client::handle`] and [`Client::step`] on the caller's
//! task, so the host needs no lock.
//!
//! This client has no keys. It neither sends nor accepts changes of a document whose name contains `.e2ee/`, and reports a
//! [`Notice::Problem`] instead. For an existing plain document with such a name, call [`Client::allow_plain_prefix`].
//!
//! ```no_run
//! use std::sync::Arc;
//! use driftwood_client::driver::{Client, Host, Notice, Refusal};
//! use driftwood_sync::{Config, DocumentName, ErrorCode, Input, Level, LinkId, NodeId, Role};
//! use driftwood_crdt::{Dot, VersionVector};
//! # struct Notes;
//! # impl Host for Notes {
//! #     fn merge(&mut self, _: &DocumentName, _: &Arc<[u8]>, _: LinkId) -> Result<(), Refusal> {
//! #         Ok(())
//! #     }
//! #     fn append(
//! #         &mut self,
//! #         _: &DocumentName,
//! #         _: &Arc<[u8]>,
//! #         _: &VersionVector,
//! #     ) -> Result<(), ErrorCode> {
//! #         Ok(())
//! #     }
//! #     fn flush(&mut self) -> Result<(), ErrorCode> { Ok(()) }
//! #     fn load(
//! #         &mut self,
//! #         _: &DocumentName,
//! #         _: &VersionVector,
//! #         _: &[Dot],
//! #     ) -> Result<Vec<Arc<[u8]>>, ErrorCode> {
//! #         Ok(vec![])
//! #     }
//! #     fn notice(&mut self, _: Notice) {}
//! # }
//! # impl Notes { fn version(&self) -> VersionVector { VersionVector::new() } }
//! # async fn example(notes: Notes, delta: Arc<[u8]>) -> Result<(), Box<dyn std::error::Error>> {
//! let document = DocumentName::new("trip")?;
//! let version = notes.version();
//! let mut client = Client::new(Config::new(Role::Client, NodeId(4)), notes);
//! client.handle(Input::Open { document: document.clone(), version, own: None });
//! client.dial("ws://localhost:4455")?;
//! client.handle(Input::Local { document: document.clone(), delta });
//! // Until a relay has it on disk:
//! while !client.node().saved(&document, Level::Relay).includes(&client.host().version()) {
//!     client.step().await;
//! }
//! client.close().await;
//! # Ok(())
//! # }
//! ```

mod client;
pub(crate) mod connections;

use std::sync::Arc;

use driftwood_client_core::{self as core, Command};
use driftwood_crdt::{Dot, ReplicaId, VersionVector};
pub use driftwood_net::connection::Transport;
pub use driftwood_net::dialer::{DialError, LinkState};
use driftwood_sync::{DocumentName, ErrorCode, Event, Level, LinkId, PeerId, ProtocolError};

pub use self::client::Client;

/// The documents and storage behind a [`Client`]. Its methods may block.
pub trait Host {
    /// Merges a remote delta into an open document. It is not called for local commits.
    ///
    /// # Errors
    /// If the delta cannot be merged. The document must then be unchanged.
    fn merge(
        &mut self,
        document: &DocumentName,
        delta: &Arc<[u8]>,
        origin: LinkId,
    ) -> Result<(), Refusal>;

    /// Appends a local or remote delta to the document's log. `to` is the delta's end version.
    ///
    /// # Errors
    /// If the log cannot be written. The client retries, and holds back later deltas until then.
    fn append(
        &mut self,
        document: &DocumentName,
        delta: &Arc<[u8]>,
        to: &VersionVector,
    ) -> Result<(), ErrorCode>;

    /// Makes all appended deltas durable. The client calls it before it acknowledges or sends them.
    ///
    /// # Errors
    /// If the fsync fails. The client retries.
    fn flush(&mut self) -> Result<(), ErrorCode>;

    /// Returns the deltas after `since` in merge order, or a prefix of them. If there are `anchors`, it returns one
    /// delta from [`delta_with_anchors`](driftwood_crdt::Doc::delta_with_anchors).
    ///
    /// # Errors
    /// If the document cannot be read.
    fn load(
        &mut self,
        document: &DocumentName,
        since: &VersionVector,
        anchors: &[Dot],
    ) -> Result<Vec<Arc<[u8]>>, ErrorCode>;

    /// Reports acknowledgements, presence, connection changes and errors.
    fn notice(&mut self, notice: Notice);

    /// Reports access changes, download progress and warnings about limits.
    fn event(&mut self, _event: Event) {}

    /// Called before control returns to the program. The host can close files here.
    fn rest(&mut self) {}

    /// Receives the commands that concern neither a connection nor the log.
    #[doc(hidden)]
    fn command(&mut self, command: Command) {
        let Command::Notify(notice) = command else {
            return;
        };
        let notice = match notice {
            core::Notice::Saved {
                document,
                level,
                version,
            } => Notice::Saved {
                document,
                level,
                version,
            },
            core::Notice::Presence {
                document,
                peer,
                state,
            } => Notice::Presence {
                document,
                peer,
                state,
            },
            core::Notice::Synced { document, link } => Notice::Synced { document, link },
            core::Notice::Forked { document, replica } => Notice::Forked { document, replica },
            core::Notice::Problem {
                document,
                link,
                error,
                ..
            } => Notice::Problem {
                document,
                link,
                error,
            },
            core::Notice::Event(event) => return self.event(event),
            _ => return,
        };
        self.notice(notice);
    }
}

/// A rejected merge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The reason.
    pub code: ErrorCode,
    /// The document's current version.
    pub version: VersionVector,
    /// With [`ErrorCode::NeedSkeleton`], the garbage-collected elements that the delta references.
    pub anchors: Vec<Dot>,
}

/// A notification for the [`Host`].
#[derive(Debug, Clone)]
pub enum Notice {
    /// More changes became durable.
    Saved {
        /// The document.
        document: DocumentName,
        /// The durability level.
        level: Level,
        /// The durable version. Merge it with earlier reports.
        version: VersionVector,
    },
    /// A peer updated its presence.
    Presence {
        /// The document.
        document: DocumentName,
        /// The peer.
        peer: PeerId,
        /// The new state, or `None` if the peer left.
        state: Option<Arc<[u8]>>,
    },
    /// The document has all changes that the peer held when it opened the document.
    Synced {
        /// The document.
        document: DocumentName,
        /// The link to the peer.
        link: LinkId,
    },
    /// Another writer has used this replica ID. Reopen the document under a new ID with
    /// [`Input::Open`](driftwood_sync::Input::Open).
    Forked {
        /// The document.
        document: DocumentName,
        /// The ID to retire.
        replica: ReplicaId,
    },
    /// A protocol error occurred.
    Problem {
        /// The affected document, if any.
        document: Option<DocumentName>,
        /// The affected link, if any.
        link: Option<LinkId>,
        /// The error.
        error: ProtocolError,
    },
    /// The connection to a relay changed state.
    Link {
        /// The address, as it was given to [`Client::dial`].
        url: String,
        /// The new state.
        state: LinkState,
    },
}
