//! Delta-state CRDTs that compose into a JSON-like document.
//!
//! Replicas of a [`Doc`] can be edited concurrently, online or offline. Replicas that have seen the
//! same changes have equal state. This crate performs no IO and reads no clock or randomness.
//!
//! ```
//! use driftwood_crdt::{Doc, ReplicaId};
//!
//! // Each replica has its own ID.
//! let mut ann = Doc::new(ReplicaId::new(1));
//! let mut ben = Doc::new(ReplicaId::new(2));
//!
//! let mut edit = ann.edit(1_000); // the wall clock, in milliseconds
//! edit.map("meta").set("title", "Trip")?;
//! edit.text("body").insert(0, "Pack the tent.")?;
//! let from_ann = edit.commit_encoded(); // the bytes to send
//!
//! let mut edit = ben.edit(1_000);
//! edit.set("tags").add("outdoors")?;
//! let from_ben = edit.commit_encoded();
//!
//! ann.merge_encoded(&from_ben)?;
//! ben.merge_encoded(&from_ann)?;
//! assert_eq!(ann.canonical(), ben.canonical());
//! assert_eq!(ben.text("body").to_string(), "Pack the tent.");
//!
//! // A replica catches up by sending its version.
//! let mut eve = Doc::new(ReplicaId::new(3));
//! eve.merge_encoded(&ann.encode_since(eve.version()))?;
//! assert_eq!(eve.to_value(), ben.to_value());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Core API
//!
//! | Task | Method |
//! |---|---|
//! | Edit | [`Doc::edit`] |
//! | Edit atomically | [`Doc::transact`] |
//! | Commit an edit and get the bytes to send | [`Edit::commit_encoded`] |
//! | Merge received bytes | [`Doc::merge_encoded`] |
//! | Export the changes that a peer lacks | [`Doc::encode_since`] |
//! | Store and reopen | [`Doc::save`], [`Doc::load`], [`Doc::load_own`] |
//!
//! Use a decoded [`Delta`] only to inspect a change or record it in a [`Journal`].
//!
//! # Further features
//!
//! - Rich text, movable lists and trees: [`TextEdit::mark`], [`ListEdit::move_to`], [`TreeEdit`]
//! - Stable positions and undo: [`Cursor`], [`UndoManager`]
//! - History: [`Doc::changes_since`], [`Journal`], [`Timeline`], [`Edit::erase`]
//! - Judging and refusing changes: [`Doc::merge_traced`], [`Replay`], [`SetAside`]
//! - Initial content: [`Doc::seed`]
//! - Standalone CRDTs: [`primitives`]
//!
//! # Data model
//!
//! Every change, including a deletion, has an ID called a [`Dot`]. A replica's [`VersionVector`]
//! records the dots it has seen. A dot that was seen but is no longer stored is deleted, so maps,
//! sets and counters need no tombstones. Texts, lists and trees keep tombstones, without content,
//! until [`Doc::collect_garbage`] drops them.

mod bytes;
mod causal;
pub mod codec;
mod container;
mod doc;
mod history;
pub mod limits;
mod model;
pub mod primitives;
mod replica;
mod sequence;
mod state;
#[cfg(test)]
mod testing;
mod types;
mod util;

pub use bytes::DecodeError;
pub use container::{ChangeKind, Changes, Expand, ListPatch, Segment, TextPatch, Touched};
#[cfg(feature = "serde")]
pub use doc::serde;
pub use doc::{ChangesSince, CounterEdit, CounterRef, Cursor, DeltaError, DeltaOp, Difference};
pub use doc::{Conflict, Footprint, HiddenEdit, UndoManager, UndoOptions, Undone};
pub use doc::{Doc, Edit, Item, ItemRef, ListEdit, ListRef, MapEdit, MapRef, NodeEdit, NodeRef};
pub use doc::{Fate, Replay, Replayed, SetAside};
#[doc(hidden)]
pub use doc::{GapMark, LateEdits, Lineage};
pub use doc::{SeedError, SetEdit, SetRef, TextDelta, TextEdit, TextRef, TreeEdit, TreeRef};
pub use history::{Author, Comparison, Journal, JournalError, NamedVersion, PathStep};
pub use history::{Timeline, TimelineVersion, VersionChange, VersionOp};
pub use model::{Dot, DotRun, DotSet, EditError, ImportError, Key, Kind, LoadError, Marks};
pub use model::{MergeError, Minute, Path, PathSegment, ReplicaId, Side, Timestamp, Value};
pub use model::{ValueMap, VersionVector};
pub use replica::Delta;
pub use sequence::{Blame, Extent, Unit};
#[doc(hidden)]
pub use state::check_key;
#[doc(hidden)]
pub use util::{checksum, ordered};
