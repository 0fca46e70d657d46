//! The policies of a Driftwood client, without IO, clock or threads.
//!
//! [`Core`] runs the protocol, tracks how far each document is saved, and decides which closed documents to sync. The
//! code around it, the *shell*, owns the documents' content, the storage, the sockets and the clock. The npm package,
//! `driftwood-client` and the simulation are the shells, and all run the core through the module `driver`. Apps use the first two,
//! and not this crate.
//!
//! The driver reports what has happened through the methods of [`Core`], and then executes its commands:
//!
//! ```
//! use driftwood_client_core::{Command, Core, Settings};
//! use driftwood_sync::{Config, Input, LinkId, LinkKind, NodeId, Role, Time};
//!
//! let mut core = Core::new(Config::new(Role::Client, NodeId(1)), Settings::NATIVE);
//! core.handle(Input::Connected { link: LinkId(1), kind: LinkKind::Up });
//! let (now, mut sent) = (Time::from_millis(1_000), Vec::new());
//! loop {
//!     while let Some(command) = core.poll(now) {
//!         if let Command::Send { frame, .. } = command {
//!             sent.push(frame);
//!         }
//!     }
//!     if !core.advance(now) {
//!         break;
//!     }
//! }
//! assert_eq!(sent.len(), 1, "the Hello message");
//! ```
//!
//! The policies that work on a document's content are separate modules, which a shell calls while it holds the document.

pub mod account;
mod activity;
pub mod address;
pub mod attachments;
mod client;
mod clock;
pub mod code;
mod command;
mod comparison;
mod comparison_state;
#[doc(hidden)]
pub mod driver;
pub mod gc;
pub mod identity;
pub mod journal;
mod options;
mod origin;
mod outbox;
mod problem;
mod progress;
#[doc(hidden)]
pub mod refused;
pub mod restore;
mod scheduler;
mod session;
mod settings;
mod setup;
mod status;
#[doc(hidden)]
pub mod storage;
mod token;
pub mod transfers;
pub mod undo;
#[cfg(feature = "vault")]
pub mod vault;
mod workspace;

pub use client::{Core, Timer};
pub use command::{Command, Notice};
pub use comparison_state::ComparisonState;
pub use outbox::OutboxEntry;
pub use problem::{Impact, MergeRefusal, is_over_capacity};
pub use progress::{Access, Acks, Fault, LocalCopy, Progress};
pub use settings::Settings;
pub use status::{Goal, Status};
pub use token::renewal_delay;
pub use workspace::{Action, Deletion, Knowledge, Outcome, Purpose, Readiness};
