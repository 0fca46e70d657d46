//! What can go wrong, by what the caller was doing.

use super::dot::Dot;
use super::path::Kind;
use super::version_vector::VersionVector;
use crate::bytes::DecodeError;
use crate::limits::Limit;

/// A delta that could not be merged. The copy is as it was.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MergeError {
    /// The delta starts after what this copy holds: what lies between must come first.
    #[error(
        "the delta depends on changes that this replica lacks; request the changes since {have:?}"
    )]
    Gap {
        /// What this copy holds.
        have: VersionVector,
    },
    /// Elements hang on others that this copy does not have, or has dropped: ask for a delta that
    /// comes with them ([`Doc::delta_with_anchors`](crate::Doc::delta_with_anchors)).
    #[error("the delta references garbage-collected elements {anchors:?}; merge the whole state of the sender")]
    MissingAnchors {
        /// The unknown elements.
        anchors: Vec<Dot>,
    },
    /// The delta contradicts itself or what is here: one dot names two things.
    #[error("conflicting operations share ID {dot:?}; a replica ID was reused")]
    DotConflict {
        /// The dot in question.
        dot: Dot,
    },
    /// The delta would take the document over a limit.
    #[error("{}: the limit is {max}", limit_message(what))]
    Limit {
        /// A stable identifier of the limit; [`Self::exceeded`] returns it as an enum.
        what: &'static str,
        /// Its value.
        max: u64,
    },
}

/// An edit that was refused. The document is as it was.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EditError {
    /// An offset or index is past the end.
    #[error("position {position} is past the end: the length is {len}")]
    OutOfBounds {
        /// What was asked for.
        position: usize,
        /// How long the text or list is, in the units of the call.
        len: usize,
    },
    /// A range whose start lies after its end.
    #[error("the range starts at {start}, after its end {end}")]
    BadRange {
        /// Its start.
        start: usize,
        /// Its end.
        end: usize,
    },
    /// A UTF-16 offset lies between the two halves of a character.
    #[error("offset {offset} would split a character in two")]
    SplitsCharacter {
        /// The offset, in UTF-16 code units.
        offset: usize,
    },
    /// The list element is no container of this kind.
    #[error("element {index} is not a {expected:?}")]
    WrongKind {
        /// Which element.
        index: usize,
        /// What the call needs it to be.
        expected: Kind,
    },
    /// A plain value is where the container would be; see [`Edit::keep_values`](crate::Edit::keep_values).
    #[error("the key holds a plain value, not a container; delete it first")]
    ValueThere,
    /// The element or node, or the one that the container is in, is not there any more.
    #[error("the element, tree node or its parent container was deleted")]
    Deleted,
    /// The path has a name where there is no map, or under a node of a tree another container than its map.
    #[error("invalid path: only maps have named children, and tree node data must be a map")]
    BadPath,
    /// A mark must have a name.
    #[error("a mark must have a name")]
    BadMark,
    /// The node would come to be under itself.
    #[error("a node cannot be moved under itself")]
    Cycle,
    /// The edit would take the document over a limit.
    #[error("{}: the limit is {max}", limit_message(what))]
    Limit {
        /// A stable identifier of the limit; [`Self::exceeded`] returns it as an enum.
        what: &'static str,
        /// Its value.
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
    pub(crate) const fn edit_error(self) -> EditError {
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
    /// A newer Driftwood wrote it.
    #[error("the document was saved in format {found}; this version reads up to {newest}")]
    FormatTooNew {
        /// Its format.
        found: u8,
        /// The newest one that can be read here.
        newest: u8,
    },
    /// The checksum does not match: the bytes were damaged.
    #[error("the saved document is damaged: its checksum does not match")]
    Damaged,
    /// The bytes say something impossible.
    #[error("the saved document is damaged: {0}")]
    Decode(#[from] DecodeError),
    /// The content contradicts itself.
    #[error("the saved document is damaged: {0}")]
    Merge(#[from] MergeError),
}

/// Why the bytes of a delta could not be merged; nothing was changed.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// They are no delta.
    #[error("invalid delta: {0}")]
    Decode(#[from] DecodeError),
    /// The delta does not fit what is here.
    #[error(transparent)]
    Merge(#[from] MergeError),
}
