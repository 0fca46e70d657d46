//! The Driftwood sync protocol as a state machine without IO.
//!
//! A [`Node`] takes an [`Input`] with the current [`Time`], and returns [`Output`]s and [`Event`]s. The *I/O
//! layer* around it (also called the shell) owns the sockets, storage and clock. Relays, browser tabs and native
//! clients all run the same node. It routes encoded deltas by their version vectors and never builds a document.
//! docs/reference/protocol.md specifies the messages.
//!
//! A link can be any transport that delivers whole messages reliably and in order. Clients can also sync
//! without a relay, in any topology, over [`LinkKind::Tab`] links. To follow all documents under a
//! prefix, see [`Node::open_workspace`].
//!
//! A client and a relay in one process:
//!
//! ```
//! use std::collections::VecDeque;
//! use driftwood_crdt::{Delta, Doc, ReplicaId, VersionVector};
//! use driftwood_sync::{
//!     Config, DocumentName, Input, Level, LinkId, LinkKind, Node, NodeId, Output, Role, Time,
//! };
//!
//! let now = Time::from_millis(1_000);
//! let notes = DocumentName::new("notes")?;
//! let replica = ReplicaId::new(7);
//! let mut doc = Doc::new(replica);
//! let mut client = Node::new(Config::new(Role::Client, NodeId(1)));
//! let mut relay = Node::new(Config::new(Role::Relay, NodeId(2)));
//! let mut stored = Vec::new(); // the relay's log
//!
//! // The client has a document open and commits a change; then a link comes up.
//! let mut edit = doc.edit(now.as_millis());
//! edit.text("body").insert(0, "hello")?;
//! let delta = edit.commit().encode().into();
//! let (document, version) = (notes.clone(), VersionVector::new());
//! let (link, kind) = (LinkId(1), LinkKind::Up);
//! let mut to_client = VecDeque::from([
//!     Input::Open { document: document.clone(), version, own: Some(replica) },
//!     Input::Local { document, delta },
//!     Input::Connected { link, kind },
//! ]);
//! let mut to_relay = VecDeque::from([Input::Connected { link, kind: LinkKind::Down }]);
//!
//! // The two shells: each executes its node's outputs.
//! while !(to_client.is_empty() && to_relay.is_empty()) {
//!     if let Some(input) = to_client.pop_front() {
//!         for output in client.handle(now, input).collect::<Vec<_>>() {
//!             match output {
//!                 Output::Send { link, frame, .. } => {
//!                     to_relay.push_back(Input::Received { link, bytes: frame.to_vec() });
//!                 }
//!                 // A real client writes to its disk first.
//!                 Output::Store { document, to, .. } => {
//!                     to_client.push_back(Input::Flushed { document, version: to });
//!                 }
//!                 Output::Load { link, document, since, anchors } => {
//!                     let deltas = vec![doc.delta_with_anchors(&since, &anchors).encode().into()];
//!                     to_client.push_back(Input::Loaded { link, document, deltas });
//!                 }
//!                 _ => {}
//!             }
//!         }
//!     }
//!     if let Some(input) = to_relay.pop_front() {
//!         for output in relay.handle(now, input).collect::<Vec<_>>() {
//!             match output {
//!                 Output::Send { link, frame, .. } => {
//!                     to_client.push_back(Input::Received { link, bytes: frame.to_vec() });
//!                 }
//!                 Output::Store { document, delta, to, .. } => {
//!                     stored.push(delta);
//!                     to_relay.push_back(Input::Flushed { document, version: to });
//!                 }
//!                 _ => {}
//!             }
//!         }
//!     }
//! }
//!
//! // The relay has it, and the client knows.
//! let mut copy = Doc::new(ReplicaId::new(8));
//! copy.merge(&Delta::decode(&stored[0])?)?;
//! assert_eq!(copy.text("body").to_string(), "hello");
//! assert_eq!(&client.saved(&notes, Level::Relay), doc.version());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod algo;
mod base;
mod node;
mod protocol;
mod relay;
mod replication;
mod state;
mod workspace;

pub use algo::rate_limit::RateLimiter;
pub use algo::riblt::Symbol;
pub use base::backoff::Backoff;
pub use base::capacity::{Capacity, Quota, is_near_limit};
pub use base::config::{Config, Role};
pub use base::credit::{AuthoredRange, Authors, Authorship, Credit};
pub use base::deletion;
pub use base::encryption;
pub use base::error::{Denial, ErrorCode, ProtocolError, Reason, Reporter};
pub use base::expiry;
pub use base::family;
pub use base::ids::{Channel, DocumentName, LinkId, NAME_BYTES_MAX, NameError, NodeId, PeerId};
pub use base::limits::{Limits, Rate, RateLimit};
pub use base::memory::{Growth, MemoryLimits, client_decoded_limit, counted_bytes};
pub use base::protocol_version::{PROTOCOL_VERSION_MAX, PROTOCOL_VERSIONS, VersionMismatch};
pub use base::purge_record::{PurgeId, PurgeRecord, RelayId};
pub use base::restore;
pub use base::revocation::RevocationEntry;
pub use base::rights::{Grant, Right, Rights, Scope, Token};
pub use base::serial;
pub use base::shares::Shares;
pub use base::time::Time;
pub use node::{AnchorCheck, LinkInfo, Node, PeerLink};
pub use protocol::compression::{compress, decompress};
pub use protocol::control::{Control, NOTICE_BYTES_MAX, RUNS_MAX};
pub use protocol::event::{DocumentUpdate, Event, FetchedDocument};
pub use protocol::input::{Input, LinkKind};
pub use protocol::message::{FeedEntry, FeedPage, Hello, Message, Part, PurgeRecords, Symbols};
pub use protocol::output::{Frame, Level, Output};
pub use protocol::shared;
pub use protocol::wire::WireError;
pub use protocol::workspace::{
    DocumentLog, DocumentUpload, FETCH_DELTAS_MAX, ListingStatus, Rows, Summary, WorkspaceMessage,
};
pub use relay::listings::FieldSelector;
pub use relay::recovery::RECOVERY_PERIOD;
pub use relay::verdicts::{HeldWrite, Lineage, RuledNames, Verdict};
pub use state::key_history::KeyUse;
pub use state::liveness::Liveness;
pub use workspace::entry::{ChangeKind, DocumentState, Keep, WorkspaceChange, WorkspaceEntry};
pub use workspace::index::WorkspaceStatus;
pub use workspace::subscription::{Interest, Listing};
