//! Deletion markers, which make a container's deletion win over concurrent edits inside it.

use super::dot::{Dot, DotRun};
use super::timestamp::Minute;

/// The permanent record that a change deleted containers. It takes no dot of its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Marker {
    /// The deleting change.
    pub(crate) by: Dot,
    pub(crate) deleted: Deleted,
    pub(crate) minute: Minute,
}

/// The containers that a [`Marker`] covers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Deleted {
    /// Those in list elements or tree nodes.
    Elements(DotRun),
    /// Those of one kind at one map key, up to a generation. The hash of their address keeps the deleted key out of the document.
    Named { hash: u64, generation: u32 },
}
