//! Standalone CRDTs.

pub use crate::causal::{Change, DotStore, Removal, Removals, Sibling};
pub use crate::container::DeltaPayload;
pub use crate::model::Interval;
pub use crate::replica::Replicated;
pub use crate::sequence::Sequence;
pub use crate::sequence::{Chars, Content, Patch, PieceItem, Pieces, RunItem, RunItems};
pub use crate::types::{List, LwwMap, MapItem, MvRegister, OrSet, PnCounter, Tally, Text};
pub use crate::util::KeyPrefix;
