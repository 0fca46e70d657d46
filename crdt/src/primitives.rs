//! The CRDTs that a [`Doc`](crate::Doc) is built from, for standalone use.
//!
//! Wrap an [`MvRegister`], [`LwwMap`], [`OrSet`], [`PnCounter`], [`List`] or [`Text`] in
//! [`Replicated`] to edit and merge it. Implement [`DotStore`] to add a type. Only a document's
//! deltas have a binary encoding.

pub use crate::causal::{Change, DotStore, Removal, Removals, Sibling};
pub use crate::container::DeltaPayload;
pub use crate::model::Interval;
pub use crate::replica::Replicated;
pub use crate::sequence::Sequence;
pub use crate::sequence::{Chars, Content, Patch, PieceItem, Pieces, RunItem, RunItems};
pub use crate::types::{List, LwwMap, MapItem, MvRegister, OrSet, PnCounter, Tally, Text};
pub use crate::util::KeyPrefix;
