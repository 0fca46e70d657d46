//! Deserializes containers into Rust types.

use serde::de::value::SeqDeserializer;
use serde::de::{DeserializeSeed, Deserializer, EnumAccess, Error, IntoDeserializer, MapAccess};
use serde::de::{SeqAccess, VariantAccess, Visitor};
use serde::{Deserialize, de, forward_to_deserialize_any};

use super::ReadError;
use crate::doc::read::{ItemRef, ListRef, MapRef, NodeRef};
use crate::model::{Kind, Value, ValueMap};

/// Deserializes a container or plain value. The depth limits bound the recursion.
#[derive(Clone, Copy)]
pub(crate) struct DocDeserializer<'a> {
    at: At<'a>,
    /// Whether deserializing an `Option` yields `None`. Any other type reads a missing container as empty.
    none: bool,
}

#[derive(Clone, Copy)]
enum At<'a> {
    Found(ItemRef<'a>),
    Nothing,
}

impl<'a> DocDeserializer<'a> {
    pub(crate) fn value(value: &'a Value) -> Self {
        ItemRef::Value(value).into()
    }

    /// Creates the deserializer for the outermost container.
    pub(crate) fn top(node: NodeRef<'a>, kind: Kind, empty: bool) -> Self {
        Self {
            at: At::Found(ItemRef::Container(node, kind)),
            none: empty,
        }
    }

    /// Creates the deserializer for a missing container.
    pub(crate) fn nothing() -> Self {
        Self {
            at: At::Nothing,
            none: true,
        }
    }
}

impl<'a> From<ItemRef<'a>> for DocDeserializer<'a> {
    fn from(found: ItemRef<'a>) -> Self {
        Self {
            at: At::Found(found),
            none: matches!(found, ItemRef::Value(Value::Null)),
        }
    }
}

impl<'de> Deserializer<'de> for DocDeserializer<'de> {
    type Error = ReadError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match self.at {
            At::Nothing => visitor.visit_unit(),
            At::Found(ItemRef::Int(int)) => visitor.visit_i64(int),
            At::Found(ItemRef::Value(value)) => visit_value(value, visitor),
            At::Found(ItemRef::Container(node, kind)) => visit_node(node, kind, visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        if self.none {
            visitor.visit_none()
        } else {
            visitor.visit_some(self)
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match self.at {
            At::Nothing => visit_elements(std::iter::empty(), visitor),
            At::Found(ItemRef::Value(Value::Bytes(bytes))) => {
                let mut bytes = SeqDeserializer::new(bytes.iter().copied());
                let seq = visitor.visit_seq(&mut bytes)?;
                bytes.end().map(|()| seq)
            }
            At::Found(_) => self.deserialize_any(visitor),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        _len: usize,
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match self.at {
            At::Nothing => visitor.visit_map(Entries::new(std::iter::empty())),
            At::Found(_) => self.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        match self.at {
            At::Found(ItemRef::Value(Value::String(name))) => {
                visitor.visit_enum(name.as_str().into_deserializer())
            }
            At::Found(ItemRef::Container(node, Kind::Text)) => {
                visitor.visit_enum(node.as_text().to_string().into_deserializer())
            }
            At::Found(ItemRef::Value(Value::Map(map))) => visit_variant(entries(map), visitor),
            At::Found(ItemRef::Container(node, Kind::Map)) => {
                visit_variant(nodes(node.as_map()), visitor)
            }
            _ => Err(not_a_variant()),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct tuple_struct identifier
    }
}

fn visit_value<'de, V: Visitor<'de>>(value: &'de Value, visitor: V) -> Result<V::Value, ReadError> {
    match value {
        Value::Null => visitor.visit_unit(),
        Value::Bool(value) => visitor.visit_bool(*value),
        Value::Int(value) => visitor.visit_i64(*value),
        Value::Float(value) => visitor.visit_f64(*value),
        Value::String(value) => visitor.visit_borrowed_str(value),
        Value::Bytes(value) => visitor.visit_borrowed_bytes(value),
        Value::List(values) => visit_elements(values.iter().map(DocDeserializer::value), visitor),
        Value::Map(values) => visitor.visit_map(Entries::new(entries(values))),
    }
}

fn visit_node<'de, V: Visitor<'de>>(
    node: NodeRef<'de>,
    kind: Kind,
    visitor: V,
) -> Result<V::Value, ReadError> {
    match kind {
        Kind::Map => visitor.visit_map(Entries::new(nodes(node.as_map()))),
        Kind::List => visit_elements(node.as_list().items().map(DocDeserializer::from), visitor),
        Kind::Text => visitor.visit_string(node.as_text().to_string()),
        Kind::Set => visit_elements(node.as_set().iter().map(DocDeserializer::value), visitor),
        Kind::Counter => {
            let sum = node.as_counter().value();
            match i64::try_from(sum) {
                Ok(sum) => visitor.visit_i64(sum),
                Err(_) => visitor.visit_i128(sum),
            }
        }
        Kind::Tree => Err(Error::custom("a tree is read node by node, not as a type")),
    }
}

type MapEntry<'de> = (&'de str, DocDeserializer<'de>);

fn entries(values: &ValueMap) -> impl ExactSizeIterator<Item = MapEntry<'_>> {
    let entries = values.iter();
    entries.map(|(key, value)| (key.as_str(), DocDeserializer::value(value)))
}

fn nodes(map: MapRef<'_>) -> impl ExactSizeIterator<Item = MapEntry<'_>> {
    let entries = map.items().into_iter();
    entries.map(|(key, found)| (key, found.into()))
}

fn visit_elements<'de, V: Visitor<'de>>(
    elements: impl Iterator<Item = DocDeserializer<'de>>,
    visitor: V,
) -> Result<V::Value, ReadError> {
    let mut elements = Elements { elements, index: 0 };
    let seq = visitor.visit_seq(&mut elements)?;
    // A tuple visitor stops at its own length, so reject any leftover elements.
    match elements.elements.count() {
        0 => Ok(seq),
        more => {
            let expected = format!("{} elements", elements.index);
            Err(Error::invalid_length(
                elements.index + more,
                &expected.as_str(),
            ))
        }
    }
}

struct Elements<I> {
    elements: I,
    index: usize,
}

impl<'de, I: Iterator<Item = DocDeserializer<'de>>> SeqAccess<'de> for Elements<I> {
    type Error = ReadError;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, ReadError> {
        let Some(element) = self.elements.next() else {
            return Ok(None);
        };
        let index = self.index;
        self.index += 1;
        let element = seed.deserialize(element);
        element
            .map(Some)
            .map_err(|error| error.within(format_args!("[{index}]")))
    }
}

struct Entries<'de, I> {
    entries: I,
    /// The entry whose key was read and whose value comes next.
    open: Option<MapEntry<'de>>,
}

impl<I> Entries<'_, I> {
    fn new(entries: I) -> Self {
        Self {
            entries,
            open: None,
        }
    }
}

impl<'de, I: Iterator<Item = MapEntry<'de>>> MapAccess<'de> for Entries<'de, I> {
    type Error = ReadError;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, ReadError> {
        self.open = self.entries.next();
        let Some((key, _)) = self.open else {
            return Ok(None);
        };
        let read = seed.deserialize(KeyReader(key));
        read.map(Some).map_err(|error| error.within(key))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, ReadError> {
        let open = self.open.take();
        let (key, value) = open.ok_or_else(|| ReadError::custom("a value came before its key"))?;
        seed.deserialize(value).map_err(|error| error.within(key))
    }
}

/// Deserializes a key, which may represent a number.
struct KeyReader<'de>(&'de str);

macro_rules! parsed {
    ($($method:ident: $type:ty => $visit:ident;)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
            match self.0.parse::<$type>() {
                Ok(key) => visitor.$visit(key),
                Err(_) => self.deserialize_any(visitor),
            }
        })*
    };
}

impl<'de> Deserializer<'de> for KeyReader<'de> {
    type Error = ReadError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        visitor.visit_borrowed_str(self.0)
    }

    parsed! {
        deserialize_bool: bool => visit_bool;
        deserialize_i8: i64 => visit_i64;
        deserialize_i16: i64 => visit_i64;
        deserialize_i32: i64 => visit_i64;
        deserialize_i64: i64 => visit_i64;
        deserialize_u8: u64 => visit_u64;
        deserialize_u16: u64 => visit_u64;
        deserialize_u32: u64 => visit_u64;
        deserialize_u64: u64 => visit_u64;
        deserialize_i128: i128 => visit_i128;
        deserialize_u128: u128 => visit_u128;
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        visitor.visit_enum(self.0.into_deserializer())
    }

    forward_to_deserialize_any! {
        f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct identifier ignored_any
    }
}

/// Visits an enum variant with content, which is stored as a map with one key.
fn visit_variant<'de, V: Visitor<'de>>(
    mut entries: impl ExactSizeIterator<Item = MapEntry<'de>>,
    visitor: V,
) -> Result<V::Value, ReadError> {
    let only = if entries.len() == 1 {
        entries.next()
    } else {
        None
    };
    let (name, content) = only.ok_or_else(not_a_variant)?;
    visitor.visit_enum(Variant { name, content })
}

fn not_a_variant() -> ReadError {
    ReadError::custom("an enum is a string, or a map of one key")
}

struct Variant<'de> {
    name: &'de str,
    content: DocDeserializer<'de>,
}

impl<'de> EnumAccess<'de> for Variant<'de> {
    type Error = ReadError;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), ReadError> {
        let variant = seed.deserialize(KeyReader(self.name))?;
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'de> {
    type Error = ReadError;

    fn unit_variant(self) -> Result<(), ReadError> {
        let content = de::Deserialize::deserialize(self.content);
        content.map_err(|error: ReadError| error.within(self.name))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, ReadError> {
        let content = seed.deserialize(self.content);
        content.map_err(|error| error.within(self.name))
    }

    fn tuple_variant<V: Visitor<'de>>(
        self,
        _len: usize,
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        let content = self.content.deserialize_seq(visitor);
        content.map_err(|error| error.within(self.name))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        let content = self.content.deserialize_map(visitor);
        content.map_err(|error| error.within(self.name))
    }
}

impl<'a> NodeRef<'a> {
    /// Deserializes the container; see [`serde`](crate::serde). An `Option` reads an empty or
    /// missing container as `None`.
    ///
    /// # Errors
    /// If the content does not match the type. The error includes the path.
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
    /// Deserializes the map into a struct or map; see [`serde`](crate::serde).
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
    /// See [`NodeRef::read`].
    pub fn read<T: Deserialize<'a>>(&self) -> Result<T, ReadError> {
        self.0.read_as(Kind::Map)
    }
}

impl<'a> ListRef<'a> {
    /// Deserializes the list into a sequence; see [`serde`](crate::serde).
    ///
    /// # Errors
    /// See [`NodeRef::read`].
    pub fn read<T: Deserialize<'a>>(&self) -> Result<T, ReadError> {
        self.0.read_as(Kind::List)
    }

    /// Whether the element at `index` was deleted, but stays visible because a concurrent write left live content in it.
    pub(crate) fn is_kept(&self, index: usize) -> bool {
        let list = self.list();
        list.is_some_and(|list| list.get(index).is_some_and(|(dot, _)| list.is_kept(dot)))
    }
}
