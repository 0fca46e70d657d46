//! The paths and names of release 0.1.0. They keep compiling but are hidden from the documentation.
//!
//! `codec::Signature` is declared in `codec`, because its path runs through that module.

use crate::codec::OpHeader;
use crate::container::Changes;
use crate::doc::{Cursor, Doc, MapRef, TreeRef, UndoManager};
use crate::model::{ImportError, Path, ReplicaId, VersionVector};

pub use crate::causal::{Change, DotStore, Removal, Removals, Sibling};
pub use crate::container::DeltaPayload as Items;
pub use crate::doc::TextDelta as TextStroke;
pub use crate::model::Interval;
pub use crate::model::{PathSegment as Step, Timestamp as Stamp};
pub use crate::replica::Replicated;
pub use crate::sequence::{Chars, Content, Patch, PieceItem, Pieces, RunItem, RunItems, Sequence};
pub use crate::types::{List, LwwMap, MapItem, MvRegister, OrSet, PnCounter, Tally, Text};
pub use crate::util::KeyPrefix as Rank;

/// Ordered collections and sorting, shared with the other Driftwood crates.
pub mod ordered {
    pub use crate::model::dot::sort_dots;
    pub use crate::util::ordered::*;
}

#[doc(hidden)]
impl Doc {
    pub fn commit_quietly(&mut self) {
        self.commit_without_delta();
    }

    pub fn merge_quietly(&mut self, bytes: &[u8]) -> Result<(), ImportError> {
        self.merge_without_events(bytes)
    }

    pub fn merge_step(&mut self, bytes: &[u8]) -> Option<Changes> {
        self.merge_compact(bytes)
    }

    pub fn reclaim(&mut self, now_ms: u64, grace_ms: u64, held: &[Cursor]) -> u64 {
        self.collect_garbage(now_ms, grace_ms, held)
    }

    pub fn keep_skeletons(&mut self, keep: bool) {
        self.keep_tombstones(keep);
    }

    pub fn top(&self) -> MapRef<'_> {
        self.root()
    }
}

#[doc(hidden)]
impl TreeRef<'_> {
    pub fn is_settled(&self) -> bool {
        self.has_no_overridden_moves()
    }

    pub fn reshuffles(&self) -> u32 {
        self.rebuild_count()
    }
}

#[doc(hidden)]
impl UndoManager {
    pub fn held(&self) -> Vec<Cursor> {
        self.gc_roots()
    }
}

#[doc(hidden)]
impl VersionVector {
    pub fn beyond<'a>(
        &'a self,
        other: &'a VersionVector,
    ) -> impl Iterator<Item = (ReplicaId, u64)> + 'a {
        self.difference(other)
    }
}

#[doc(hidden)]
impl Path {
    pub fn steps(&self) -> &[Step] {
        self.segments()
    }
}

#[doc(hidden)]
impl OpHeader {
    pub fn has_initial_of(self, other: Self) -> bool {
        self.has_same_prefix(other)
    }

    pub fn leave_out(step: &[u8]) -> Option<Vec<u8>> {
        Self::strip(step)
    }

    pub fn sign(self, unsigned: &[u8], seen: u64) -> Option<Vec<u8>> {
        self.restore(unsigned, seen)
    }
}

// Implemented explicitly for compatibility with 0.1.0. The automatic impl would also require `C: RefUnwindSafe`,
// because `RunItem` contains a `SmallVec`.
impl<C: std::panic::UnwindSafe> std::panic::UnwindSafe for RunItem<C> {}
