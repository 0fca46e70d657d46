//! The names of containers.

use std::fmt;
use std::sync::Arc;

use super::dot::Dot;

/// What a container is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub enum Kind {
    /// Keys with values and containers.
    Map,
    /// Values and containers in an order.
    List,
    /// Characters in an order.
    Text,
    /// Values that are in or out.
    Set,
    /// A number that everybody adds to.
    Counter,
    /// Nodes with data, in an order under each other.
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

/// Where in its parent a container is.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub enum Key {
    /// At a key of a map, or by name at the top of the document.
    Name(Arc<str>),
    /// In a list or a tree, in the element or node that this dot made.
    Element(Dot),
}

/// A key that is looked for; it need not be anybody's own.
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
    /// What it is, to be looked for.
    #[inline]
    pub(crate) fn borrowed(&self) -> KeyRef<'_> {
        match self {
            Self::Name(name) => KeyRef::Name(name),
            Self::Element(dot) => KeyRef::Element(*dot),
        }
    }

    /// Whether it is this name.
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

/// One step down: the part of a container's name that its parent does not have.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct PathSegment {
    /// Where in the parent.
    pub key: Key,
    /// What it is.
    pub kind: Kind,
}

/// The name of a container: the way to it from the top of the document.
///
/// Two replicas that make "the map `meta`" mean the same container, however far apart they are; a map
/// and a text at one key are two.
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
    /// The document itself: the map of the names at its top.
    pub fn top() -> Self {
        Self { steps: Vec::new() }
    }

    /// A container at the top of the document.
    pub fn root(name: &str, kind: Kind) -> Self {
        Self {
            steps: vec![PathSegment {
                key: name.into(),
                kind,
            }],
        }
    }

    /// The container at a key of this map.
    #[must_use]
    pub fn key(&self, key: &str, kind: Kind) -> Self {
        self.child(PathSegment {
            key: key.into(),
            kind,
        })
    }

    /// The container in an element of this list.
    #[must_use]
    pub fn element(&self, element: Dot, kind: Kind) -> Self {
        self.child(PathSegment {
            key: element.into(),
            kind,
        })
    }

    /// The container a step down from this one.
    #[must_use]
    pub fn child(&self, segment: PathSegment) -> Self {
        let mut steps = self.steps.clone();
        steps.push(segment);
        Self { steps }
    }

    /// From its steps; without any it is the document itself.
    pub(crate) fn from_segments(steps: Vec<PathSegment>) -> Self {
        Self { steps }
    }

    /// The steps, from the top.
    pub fn segments(&self) -> &[PathSegment] {
        &self.steps
    }

    /// What the container is.
    #[inline(always)]
    pub fn kind(&self) -> Kind {
        self.steps.last().map_or(Kind::Map, |segment| segment.kind)
    }

    /// Whether `other` is this container or lies in it.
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
