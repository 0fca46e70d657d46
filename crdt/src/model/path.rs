//! Paths, which identify containers.

use std::fmt;
use std::sync::Arc;

use super::dot::Dot;

/// The type of a container.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub enum Kind {
    /// A map from strings to values and containers.
    Map,
    /// A list of values and containers.
    List,
    /// Text with formatting marks.
    Text,
    /// An add-wins set of values.
    Set,
    /// A counter that sums all replicas' additions.
    Counter,
    /// An ordered tree whose nodes each have a data map.
    Tree,
}

impl Kind {
    /// Every kind, in order.
    pub const ALL: [Self; 6] = [
        Self::Map,
        Self::List,
        Self::Text,
        Self::Set,
        Self::Counter,
        Self::Tree,
    ];
}

/// The location of a container in its parent.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub enum Key {
    /// A map key, or the name of a root container.
    Name(Arc<str>),
    /// The ID of a list element or tree node.
    Element(Dot),
}

/// A borrowed [`Key`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum KeyRef<'a> {
    Name(&'a str),
    Element(Dot),
}

impl From<KeyRef<'_>> for Key {
    fn from(key: KeyRef<'_>) -> Self {
        match key {
            KeyRef::Name(name) => name.into(),
            KeyRef::Element(dot) => dot.into(),
        }
    }
}

impl<'a> From<&'a str> for KeyRef<'a> {
    fn from(name: &'a str) -> Self {
        Self::Name(name)
    }
}

impl From<Dot> for KeyRef<'_> {
    fn from(element: Dot) -> Self {
        Self::Element(element)
    }
}

impl Key {
    #[inline]
    pub(crate) fn borrowed(&self) -> KeyRef<'_> {
        match self {
            Self::Name(name) => KeyRef::Name(name),
            Self::Element(dot) => KeyRef::Element(*dot),
        }
    }

    #[inline]
    pub(crate) fn is_name(&self, name: &str) -> bool {
        matches!(self, Self::Name(own) if **own == *name)
    }
}

impl From<&str> for Key {
    fn from(name: &str) -> Self {
        Self::Name(name.into())
    }
}

impl From<Dot> for Key {
    fn from(element: Dot) -> Self {
        Self::Element(element)
    }
}

/// One component of a [`Path`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct PathSegment {
    /// The location in the parent.
    pub key: Key,
    /// The type of the container.
    pub kind: Kind,
}

/// The identity of a container: its path from the document root.
///
/// Replicas that create the same path concurrently create the same container. The kind is part of
/// the path, so a map and a text at one key are different containers.
///
/// ```
/// use driftwood_crdt::{Kind, Path};
/// let title = Path::root("meta", Kind::Map).key("title", Kind::Text);
/// assert_eq!(title.to_string(), "meta/title");
/// assert_eq!(title.kind(), Kind::Text);
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct Path {
    steps: Vec<PathSegment>,
}

impl Path {
    /// Returns the empty path, which addresses the map of root containers.
    pub fn top() -> Self {
        Self { steps: Vec::new() }
    }

    /// Returns the path of a root container.
    pub fn root(name: &str, kind: Kind) -> Self {
        Self {
            steps: vec![PathSegment {
                key: name.into(),
                kind,
            }],
        }
    }

    /// Returns the path of the container at a key of this map.
    #[must_use]
    pub fn key(&self, key: &str, kind: Kind) -> Self {
        self.child(PathSegment {
            key: key.into(),
            kind,
        })
    }

    /// Returns the path of the container in an element of this list.
    #[must_use]
    pub fn element(&self, element: Dot, kind: Kind) -> Self {
        self.child(PathSegment {
            key: element.into(),
            kind,
        })
    }

    /// Returns this path extended by one segment.
    #[must_use]
    pub fn child(&self, segment: PathSegment) -> Self {
        let mut steps = Vec::with_capacity(self.steps.len() + 1);
        steps.extend_from_slice(&self.steps);
        steps.push(segment);
        Self { steps }
    }

    /// Creates a path. No segments means the document root.
    pub(crate) fn from_segments(steps: Vec<PathSegment>) -> Self {
        Self { steps }
    }

    /// Returns the segments, outermost first.
    pub fn segments(&self) -> &[PathSegment] {
        &self.steps
    }

    /// Returns the type of the container.
    #[inline(always)]
    pub fn kind(&self) -> Kind {
        self.steps.last().map_or(Kind::Map, |segment| segment.kind)
    }

    /// Returns `true` if `other` is this container or one of its descendants.
    pub fn contains(&self, other: &Path) -> bool {
        other.steps.starts_with(&self.steps)
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, segment) in self.steps.iter().enumerate() {
            if i > 0 {
                f.write_str("/")?;
            }
            match &segment.key {
                Key::Name(name) => f.write_str(name)?,
                Key::Element(dot) => write!(f, "[{}:{}]", dot.replica, dot.seq)?,
            }
        }
        Ok(())
    }
}
