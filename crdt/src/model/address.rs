//! Addresses, which tell apart the containers that have had the same path.

use std::ops::Deref;

use super::path::{Key, Kind, Path, PathSegment};

/// Identifies one of the containers at a map key or list element.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Slot {
    pub(crate) kind: Kind,
    /// Rises each time that a deleted container is created again. It is 0 for roots, list elements and tree nodes.
    pub(crate) generation: u32,
}

impl From<Kind> for Slot {
    fn from(kind: Kind) -> Self {
        let generation = 0;
        Self { kind, generation }
    }
}

/// The path of a container with the generation of each segment. A [`Path`] alone leads to the current generations.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Address {
    path: Path,
    /// The generations from the outermost segment on, without trailing zeros.
    generations: Vec<u32>,
}

impl Address {
    pub(crate) fn new(path: Path, mut generations: Vec<u32>) -> Self {
        while generations.last() == Some(&0) {
            generations.pop();
        }
        Self { path, generations }
    }

    /// Iterates over the segments with their generations, outermost first.
    pub(crate) fn steps(&self) -> impl Iterator<Item = (&PathSegment, u32)> {
        let generations = self.generations.iter().copied().chain(std::iter::repeat(0));
        self.path.segments().iter().zip(generations)
    }

    /// Returns the address of a container inside this one.
    pub(crate) fn inside(&self, key: Key, Slot { kind, generation }: Slot) -> Self {
        let generations = self.steps().map(|step| step.1).chain([generation]);
        let path = self.path.child(PathSegment { key, kind });
        Self::new(path, generations.collect())
    }

    /// Returns these generations on another path of the same length.
    pub(crate) fn with_path(&self, path: Path) -> Self {
        let generations = self.generations.clone();
        Self { path, generations }
    }
}

impl Deref for Address {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.path
    }
}
