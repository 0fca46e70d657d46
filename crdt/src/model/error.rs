//! Error types for editing, merging and loading.

use super::dot::Dot;
use super::path::Kind;
use super::version_vector::VersionVector;
use crate::bytes::DecodeError;
use crate::limits::Limit;

/// An error from merging a delta. The replica is unchanged.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MergeError {
    /// The delta depends on changes that this replica lacks. Merge those first.
    #[error(
        "the delta depends on changes that this replica lacks; request the changes since {have:?}"
    )]
    Gap {
        /// The version of this replica.
        have: VersionVector,
    },
    /// The delta references unknown or garbage-collected elements. Ask the sender for
    /// [`Doc::delta_with_anchors`](crate::Doc::delta_with_anchors).
    #[error(
        "the delta references garbage-collected elements {anchors:?}; merge the whole state of the sender"
    )]
    MissingAnchors {
        /// The unknown elements.
        anchors: Vec<Dot>,
    },
    /// Two different operations have the same dot.
    #[error("conflicting operations share ID {dot:?}; a replica ID was reused")]
    DotConflict {
        /// The conflicting dot.
        dot: Dot,
    },
    /// The delta would exceed a limit.
    #[error("{}: the limit is {max}", limit_message(what))]
    Limit {
        /// A stable identifier of the limit; [`Self::exceeded`] returns it as an enum.
        what: &'static str,
        /// The value of the limit.
        max: u64,
    },
}

/// An error from a local write. The failed write changes nothing.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EditError {
    /// An offset or index is past the end.
    #[error("position {position} is past the end: the length is {len}")]
    OutOfBounds {
        /// The requested position.
        position: usize,
        /// The length of the text or list, in the units of the call.
        len: usize,
    },
    /// A range whose start lies after its end.
    #[error("the range starts at {start}, after its end {end}")]
    BadRange {
        /// The start offset.
        start: usize,
        /// The end offset, exclusive.
        end: usize,
    },
    /// A UTF-16 offset lies between the two halves of a character.
    #[error("offset {offset} would split a character in two")]
    SplitsCharacter {
        /// The offset, in UTF-16 code units.
        offset: usize,
    },
    /// The list element is not a container of the requested kind.
    #[error("element {index} is not a {expected:?}")]
    WrongKind {
        /// The index of the element.
        index: usize,
        /// The requested kind.
        expected: Kind,
    },
    /// The container would replace a plain value; see
    /// [`Edit::keep_values`](crate::Edit::keep_values).
    #[error(
        "the key holds a plain value, not a container; delete it first, or store it as a map (`assign` with `depth`)"
    )]
    ValueThere,
    /// The container would be created at a key that holds one of another kind.
    #[error(
        "key \"{key}\" holds a {found:?}, not a {expected:?}; delete it first, or use another key"
    )]
    OtherKind {
        /// The key, or the name of a root container.
        key: String,
        /// The requested kind.
        expected: Kind,
        /// The kind of the container at the key.
        found: Kind,
    },
    /// The list element or tree node was deleted, or the container is inside one that was deleted.
    #[error("the element, tree node or its parent container was deleted")]
    Deleted,
    /// The path uses a name outside a map, or addresses tree node data that is not a map.
    #[error("invalid path: only maps have named children, and tree node data must be a map")]
    BadPath,
    /// A mark must have a name.
    #[error("a mark must have a name")]
    BadMark,
    /// The move would make a node its own descendant.
    #[error("a node cannot be moved under itself")]
    Cycle,
    /// The write would exceed a limit.
    #[error("{}: the limit is {max}", limit_message(what))]
    Limit {
        /// A stable identifier of the limit; [`Self::exceeded`] returns it as an enum.
        what: &'static str,
        /// The value of the limit.
        max: u64,
    },
}

impl MergeError {
    /// Which limit was exceeded, if that is the cause.
    pub fn exceeded(&self) -> Option<Limit> {
        match self {
            Self::Limit { what, .. } => Limit::from_id(what),
            _ => None,
        }
    }
}

impl EditError {
    /// Which limit was exceeded, if that is the cause.
    pub fn exceeded(&self) -> Option<Limit> {
        match self {
            Self::Limit { what, .. } => Limit::from_id(what),
            _ => None,
        }
    }
}

impl Limit {
    /// Returns the error of an edit that would exceed the limit.
    pub const fn edit_error(self) -> EditError {
        EditError::Limit {
            what: self.id(),
            max: self.max(),
        }
    }

    pub(crate) const fn merge_error(self) -> MergeError {
        MergeError::Limit {
            what: self.id(),
            max: self.max(),
        }
    }
}

fn limit_message(id: &'static str) -> &'static str {
    Limit::from_id(id).map_or(id, Limit::message)
}

/// A saved document that could not be loaded.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The bytes are not a saved document.
    #[error("this is not a saved Driftwood document")]
    NotADocument,
    /// The data uses a newer format.
    #[error("the document was saved in format {found}; this version reads up to {newest}")]
    FormatTooNew {
        /// The format version of the data.
        found: u8,
        /// The newest supported format version.
        newest: u8,
    },
    /// The checksum does not match: the bytes were damaged.
    #[error("the saved document is damaged: its checksum does not match")]
    Damaged,
    /// The bytes are malformed.
    #[error("the saved document is damaged: {0}")]
    Decode(#[from] DecodeError),
    /// The content contradicts itself.
    #[error("the saved document is damaged: {0}")]
    Merge(#[from] MergeError),
}

/// An error from merging an encoded delta. The document is unchanged.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// The bytes are malformed.
    #[error("invalid delta: {0}")]
    Decode(#[from] DecodeError),
    /// The decoded delta could not be merged.
    #[error(transparent)]
    Merge(#[from] MergeError),
}
