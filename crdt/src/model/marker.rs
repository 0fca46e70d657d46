//! Deletion markers, which make a container's deletion win over concurrent edits inside it.

use super::dot::{Dot, DotRun};
use super::path::{KeyRef, Kind};
use super::timestamp::Minute;
use crate::util::hash;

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

/// Computes the hash of a [`Deleted::Named`]. The encoding specifies it.
pub(crate) struct NameHash(Vec<u8>);

impl NameHash {
    /// Starts with the containers of one kind at a key. Their ancestors follow, innermost first.
    pub(crate) fn new(name: &str, kind: Kind) -> Self {
        let mut hash = Self(Vec::with_capacity(64));
        hash.add(name.into(), kind, 0);
        hash
    }

    pub(crate) fn add(&mut self, key: KeyRef<'_>, kind: Kind, generation: u32) {
        let bytes = &mut self.0;
        bytes.push(kind as u8);
        bytes.extend(generation.to_le_bytes());
        match key {
            KeyRef::Name(name) => {
                bytes.extend((name.len() as u32).to_le_bytes());
                bytes.extend(name.as_bytes());
            }
            KeyRef::Element(dot) => {
                bytes.extend(dot.replica.get().to_le_bytes());
                bytes.extend(dot.seq.to_le_bytes());
            }
        }
    }

    pub(crate) fn finish(self) -> u64 {
        hash(&self.0)
    }
}
