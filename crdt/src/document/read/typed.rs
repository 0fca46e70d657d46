//! Reading containers as Rust types.

use ::serde::Deserialize;

use super::{ListRef, MapRef, NodeRef};
use crate::serde::{DocDeserializer, ReadError};
use crate::Kind;

impl<'a> NodeRef<'a> {
    /// Reads the container and all in it as a Rust type; see [`serde`](crate::serde).
    ///
    /// An empty or missing container is `None` for an `Option`.
    ///
    /// # Errors
    /// When something in it is not what the type expects; the error says where.
    pub fn read<T: Deserialize<'a>>(&self) -> Result<T, ReadError> {
        match self.kind() {
            Some(kind) => self.read_as(kind),
            None => T::deserialize(DocDeserializer::nothing()),
        }
    }

    fn read_as<T: Deserialize<'a>>(self, kind: Kind) -> Result<T, ReadError> {
        T::deserialize(DocDeserializer::top(self, kind, self.is_empty()))
    }

    fn kind(&self) -> Option<Kind> {
        let segment = &self.state.get(self.at?).segment;
        Some(segment.as_ref().map_or(Kind::Map, |segment| segment.kind))
    }

    fn is_empty(&self) -> bool {
        match self.kind() {
            Some(Kind::Map) => self.as_map().is_empty(),
            _ => self.body().is_none_or(|body| body.live_len() == 0),
        }
    }
}

impl<'a> MapRef<'a> {
    /// Reads the map and all in it as a Rust type: a struct or a map; see [`serde`](crate::serde).
    ///
    /// ```
    /// # use driftwood_crdt::{Doc, ReplicaId};
    /// # use std::collections::BTreeMap;
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// doc.edit(0).map("prices").set("tent", 120)?;
    /// let prices: BTreeMap<&str, u32> = doc.map("prices").read()?;
    /// assert_eq!(prices["tent"], 120);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// As [`NodeRef::read`].
    pub fn read<T: Deserialize<'a>>(&self) -> Result<T, ReadError> {
        self.0.read_as(Kind::Map)
    }
}

impl<'a> ListRef<'a> {
    /// Reads the list and all in it as a Rust type: a sequence; see [`serde`](crate::serde).
    ///
    /// # Errors
    /// As [`NodeRef::read`].
    pub fn read<T: Deserialize<'a>>(&self) -> Result<T, ReadError> {
        self.0.read_as(Kind::List)
    }

    /// Whether the element at an index was deleted, and is shown for what survived in it.
    pub(crate) fn is_kept(&self, index: usize) -> bool {
        let list = self.list();
        list.is_some_and(|list| list.get(index).is_some_and(|(dot, _)| list.is_kept(dot)))
    }
}
