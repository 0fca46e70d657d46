//! Delta-state CRDTs that compose into a JSON-like document.
//!
//! Copies of a document are edited at the same time, online or offline, and always converge: two
//! copies that have seen the same changes are equal byte for byte, in whatever order the changes
//! came. There is no server, no clock, no randomness and no IO in this crate.
//!
//! ```
//! use driftwood_crdt::{Doc, ReplicaId};
//!
//! // Two people start from nothing; each copy has a replica id of its own.
//! let mut ann = Doc::new(ReplicaId::new(1));
//! let mut ben = Doc::new(ReplicaId::new(2));
//!
//! let mut edit = ann.edit(1_000); // the wall clock, in milliseconds
//! edit.map("meta").set("title", "Trip")?;
//! edit.text("body").insert(0, "Pack the tent.")?;
//! let from_ann = edit.commit_encoded(); // what to send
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
//! // Whoever was away says how far it has come, and gets what it lacks.
//! let mut eve = Doc::new(ReplicaId::new(3));
//! eve.merge_encoded(&ann.encode_since(eve.version()))?;
//! assert_eq!(eve.to_value(), ben.to_value());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # What is inside
//!
//! [`Doc`] composes the small CRDTs, each of which can be used alone in a [`Replicated`]:
//! [`MvRegister`], [`LwwMap`], [`OrSet`], [`PnCounter`], [`List`] and [`Text`]. All of them are
//! *stores of live dots* (see [`DotStore`]): every change, deletions included, takes a [`Dot`]; a copy
//! knows by its [`VersionVector`] which dots it has seen; and a dot that one copy has seen and holds no
//! more was deleted there. So deleting leaves nothing behind in maps, sets and counters, and nothing
//! that was deleted ever comes back. Only texts, lists and trees keep the names of deleted elements,
//! without their content, as others may hang on them, until [`Doc::collect_garbage`] drops them.
//!
//! In a [`Doc`] lists can be moved in ([`ListEdit::move_to`]), texts have marks and embeds
//! ([`TextEdit::mark`]), and there are trees ([`TreeEdit`]). [`Cursor`]s stay where they are,
//! [`UndoManager`] undoes, [`Doc::changes_since`] tells what happened, [`Doc::seed`] writes defaults once,
//! a [`Journal`] keeps the past, and [`Edit::erase`] makes sure that nothing does.
//!
//! A [`Delta`] is what travels: the step from one version to another, merged whole or not at all.

mod bytes;
mod causal;
pub mod codec;
mod compat;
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
#[doc(hidden)]
pub use compat::*;
pub use container::{ChangeKind, Changes, Expand, ListPatch, Segment, TextPatch, Touched};
#[cfg(feature = "serde")]
pub use doc::serde;
pub use doc::{ChangesSince, CounterEdit, CounterRef, Cursor, DeltaError, DeltaOp, Difference};
pub use doc::{Doc, Edit, Item, ItemRef, ListEdit, ListRef, MapEdit, MapRef, NodeEdit, NodeRef};
pub use doc::{SeedError, SetEdit, SetRef, TextDelta, TextEdit, TextRef, TreeEdit, TreeRef};
pub use doc::{UndoManager, UndoOptions, Undone};
pub use history::{Journal, JournalError, NamedVersion};
pub use model::{Dot, DotRun, DotSet, EditError, ImportError, Key, Kind, LoadError, Marks};
pub use model::{MergeError, Minute, Path, PathSegment, ReplicaId, Side, Timestamp, Value};
pub use model::{ValueMap, VersionVector};
pub use replica::Delta;
pub use sequence::{Blame, Extent, Unit};
#[doc(hidden)]
pub use util::checksum;
