// The first definition of a link wins. The README's is relative, which works on crates.io but not on docs.rs.
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/guides/rust-client.md")]
#![doc = include_str!("../README.md")]

mod api;
mod attachment;
mod coverage;
pub mod driver;
mod engine;
mod error;
mod event;
mod refused;
mod replica;
mod status;
pub mod storage;
mod transfer;
mod vault;

pub use api::{Document, Options, RefusedEntry, Repo, Workspace};
pub use api::{History, HistoryChange, Version};
pub use api::{Journal, UndoManager, UndoStep, UpdateProgress, VersionRef};
pub use attachment::{AttachmentRef, DownloadOptions, TransferProgress};
pub use driftwood_crdt as crdt;
pub use driftwood_net::clock::now;
pub use driftwood_net::text;
pub use driftwood_net::tls::{TlsError, Trust};
pub use driftwood_sync::{
    AuthoredRange, Authors, ChangeKind, DocumentName, ErrorCode, Keep, Level, PeerId,
    ProtocolError, Reporter,
};
pub use error::{AttachmentError, EncryptionError, Error, HistoryError, Result, UpdateResult};
pub use event::{Change, Event, Origin, Subscription, WorkspaceChange};
pub use refused::{RefusedAction, RefusedWork};
pub use status::{Connection, DocumentStatus, Status, WorkspaceStatus};
pub use vault::{Vault, generate_key};
