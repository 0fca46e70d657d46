//! Serializes a Rust value to a [`Shape`]: the containers and plain values that represent it.

use serde::ser;
use serde::ser::{Error, Serialize, Serializer};
use std::fmt::Display;

use super::{AssignError, COUNTER, PARTIAL, PLAIN, SET, TEXT};
use crate::doc::read::ItemRef;
use crate::limits::{self, Limit};
use crate::model::{EditError, Kind, Value};
use crate::state::check_key;
use crate::util::ordered::{BTreeMap, BTreeSet};

/// The document representation of a Rust value.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Shape {
    /// A Rust `None`. In a `Record` it deletes its key. In a `Map` it stands for a key that stays as it is.
    Absent,
    Plain(Value),
    /// The whole content of a map.
    Map(BTreeMap<String, Shape>),
    /// Some keys of a map. [`merge`](super::merge::merge) turns it into a `Map`.
    Record(BTreeMap<String, Shape>),
    /// The tag of an adjacently tagged enum, on its way to the enclosing [`MapSerializer`].
    Tag(&'static str),
    List(Vec<Shape>),
    Text(String),
    Set(BTreeSet<Value>),
    Counter(i64),
}

impl Shape {
    pub(crate) fn of<T: ::serde::Serialize + ?Sized>(value: &T) -> Result<Self, AssignError> {
        value.serialize(ShapeSerializer::default())
    }

    /// Converts existing document content to a `Shape`, for comparison with [`Self::is`]. A tree becomes a plain
    /// value, and a counter beyond `i64` becomes a shape that never compares equal.
    pub(crate) fn found(item: ItemRef<'_>) -> Self {
        match item {
            ItemRef::Container(node, Kind::Map) => {
                let fields = node.as_map().items().into_iter();
                let field = |(key, item): (&str, _)| (key.to_owned(), Self::found(item));
                Self::Map(fields.map(field).collect())
            }
            ItemRef::Container(node, Kind::List) => {
                Self::List(node.as_list().items().map(Self::found).collect())
            }
            ItemRef::Container(node, Kind::Text) => Self::Text(node.as_text().to_string()),
            ItemRef::Container(node, Kind::Set) => {
                Self::Set(node.as_set().iter().cloned().collect())
            }
            ItemRef::Container(node, Kind::Counter) => {
                i64::try_from(node.as_counter().value()).map_or(Self::Absent, Self::Counter)
            }
            _ => Self::Plain(item.to_value()),
        }
    }

    /// Returns the shape of an empty container of this kind.
    pub(crate) fn empty(kind: Kind) -> Self {
        match kind {
            Kind::Map => Self::Map(BTreeMap::new()),
            Kind::List | Kind::Tree => Self::List(Vec::new()),
            Kind::Text => Self::Text(String::new()),
            Kind::Set => Self::Set(BTreeSet::new()),
            Kind::Counter => Self::Counter(0),
        }
    }

    /// Converts the shape to a plain value.
    pub(crate) fn into_value(self) -> Value {
        match self {
            Self::Absent => Value::Null,
            Self::Plain(value) => value,
            Self::Tag(variant) => Value::from(variant),
            Self::Map(fields) | Self::Record(fields) => {
                let values = fields.into_iter().filter(|it| it.1 != Self::Absent);
                Value::Map(
                    values
                        .map(|(key, field)| (key, field.into_value()))
                        .collect(),
                )
            }
            Self::List(items) => Value::List(items.into_iter().map(Self::into_value).collect()),
            Self::Text(text) => Value::String(text),
            Self::Set(values) => Value::List(values.into_iter().collect()),
            Self::Counter(sum) => Value::Int(sum),
        }
    }

    /// Returns the kind of container that stores this value by default, or `None` for a plain value. An existing
    /// container of another kind is reused if it [fits](Self::fits).
    pub(crate) fn kind(&self) -> Option<Kind> {
        match self {
            Self::Absent | Self::Plain(_) | Self::Tag(_) => None,
            Self::Map(_) | Self::Record(_) => Some(Kind::Map),
            Self::List(_) => Some(Kind::List),
            Self::Text(_) => Some(Kind::Text),
            Self::Set(_) => Some(Kind::Set),
            Self::Counter(_) => Some(Kind::Counter),
        }
    }

    /// Whether a container of this kind can hold the shape.
    pub(crate) fn fits(&self, kind: Kind) -> bool {
        match self {
            Self::List(_) => matches!(kind, Kind::List | Kind::Set),
            Self::Plain(Value::String(_)) => kind == Kind::Text,
            Self::Plain(Value::Int(_)) => kind == Kind::Counter,
            shape => shape.kind() == Some(kind),
        }
    }

    /// Whether the plain value already represents the shape, so that nothing needs writing.
    pub(crate) fn is_value(&self, value: &Value) -> bool {
        match (self, value) {
            (Self::Plain(plain), value) => plain == value,
            (Self::List(items), Value::List(values)) => {
                let mut pairs = items.iter().zip(values);
                items.len() == values.len() && pairs.all(|(item, value)| item.is_value(value))
            }
            // A byte string counts as equal to a list of the same integers, because JSON represents bytes that way.
            (Self::List(items), Value::Bytes(bytes)) => {
                let mut pairs = items.iter().zip(bytes.iter());
                items.len() == bytes.len()
                    && pairs.all(|(item, &byte)| item.is_value(&Value::Int(byte.into())))
            }
            (Self::Map(fields), Value::Map(values)) => {
                let mut pairs = fields.iter().zip(values);
                fields.len() == values.len()
                    && pairs
                        .all(|((name, field), (key, value))| name == key && field.is_value(value))
            }
            // A text, set or counter field requires a container, so it never equals a plain value.
            _ => false,
        }
    }

    /// Whether assigning `self` over the [existing content](Self::found) `found` would write nothing. The cost is
    /// bounded by the smaller of the two.
    pub(crate) fn is(&self, found: &Self) -> bool {
        match (self, found) {
            (shape, Self::Plain(value)) => shape.is_value(value),
            (Self::Map(fields), Self::Map(found)) => {
                let mut pairs = fields.iter().zip(found);
                fields.len() == found.len()
                    && pairs.all(|((name, field), (key, found))| name == key && field.is(found))
            }
            (Self::List(items), Self::List(found)) => {
                let mut pairs = items.iter().zip(found);
                items.len() == found.len() && pairs.all(|(item, found)| item.is(found))
            }
            (Self::Text(text) | Self::Plain(Value::String(text)), Self::Text(found)) => {
                text == found
            }
            (Self::Set(values), Self::Set(found)) => values == found,
            (Self::List(items), Self::Set(found)) if items.len() == found.len() => {
                let values: BTreeSet<Value> = items.iter().cloned().map(Self::into_value).collect();
                values == *found
            }
            (Self::Counter(sum) | Self::Plain(Value::Int(sum)), Self::Counter(found)) => {
                sum == found
            }
            _ => false,
        }
    }

    /// Turns each string whose place in `found` holds a text into a text, to which the size limit of a value does not apply.
    pub(crate) fn mark_texts(&mut self, found: ItemRef<'_>) {
        let ItemRef::Container(node, kind) = found else {
            return;
        };
        match (&mut *self, kind) {
            (Self::Plain(Value::String(text)), Kind::Text) => {
                *self = Self::Text(std::mem::take(text));
            }
            (Self::Map(fields), Kind::Map) => {
                for (key, field) in fields {
                    if let Some(item) = node.as_map().item(key) {
                        field.mark_texts(item);
                    }
                }
            }
            (Self::List(items), Kind::List) => {
                for (item, found) in items.iter_mut().zip(node.as_list().items()) {
                    item.mark_texts(found);
                }
            }
            _ => {}
        }
    }

    /// Checks the shape against the document limits, for a container at `depth`.
    pub(crate) fn check(&self, depth: usize) -> Result<(), AssignError> {
        if self.kind().is_some() && depth > limits::DEPTH_MAX {
            return Err(too_deep().into());
        }
        match self {
            Self::Plain(value) => Ok(value.check()?),
            Self::Set(values) => Ok(values.iter().try_for_each(Value::check)?),
            Self::Map(fields) | Self::Record(fields) => {
                fields.iter().try_for_each(|(key, field)| {
                    check_key(key)?;
                    field.check(depth + 1).map_err(|error| error.within(key))
                })
            }
            Self::List(items) => items.iter().enumerate().try_for_each(|(index, item)| {
                let checked = item.check(depth + 1);
                checked.map_err(|error| error.within(format_args!("[{index}]")))
            }),
            Self::Absent | Self::Tag(_) | Self::Text(_) | Self::Counter(_) => Ok(()),
        }
    }
}

fn too_deep() -> EditError {
    Limit::ContainerDepth.edit_error()
}

/// The recursion limit of the serializer, where newtypes and options also count as levels. It is deliberately loose. The
/// document's limit, [`limits::DEPTH_MAX`], is checked later, separately for containers and for plain values.
const NESTING_MAX: usize = 4 * limits::DEPTH_MAX;

/// Serializes a value at a given depth.
#[derive(Clone, Copy, Default)]
pub(super) struct ShapeSerializer {
    nesting: usize,
    /// Whether the value is a map key. Keys are strings, so an integer key may exceed `i64`.
    is_key: bool,
    /// Whether the value is inside a [`Partial`](super::Partial).
    is_partial: bool,
    /// The name of the struct of which the value is a field.
    parent: Option<&'static str>,
}

impl ShapeSerializer {
    fn deeper(self) -> Result<Self, AssignError> {
        let nesting = self.nesting + 1;
        if nesting > NESTING_MAX {
            return Err(too_deep().into());
        }
        Ok(Self {
            nesting,
            parent: None,
            ..self
        })
    }

    fn integer<T: Copy + Display + TryInto<i64>>(self, value: T) -> Result<Shape, AssignError> {
        match value.try_into() {
            Ok(value) => Ok(Shape::Plain(Value::Int(value))),
            Err(_) if self.is_key => Ok(Shape::Plain(Value::String(value.to_string()))),
            Err(_) => Err(AssignError::custom(format_args!(
                "{value} is out of range for i64"
            ))),
        }
    }

    fn items(self, end: End) -> Result<SeqSerializer, AssignError> {
        Ok(SeqSerializer {
            inside: self.deeper()?,
            made: Vec::new(),
            end,
        })
    }

    fn fields(self, end: End) -> Result<MapSerializer, AssignError> {
        Ok(MapSerializer {
            inside: self.deeper()?,
            made: BTreeMap::new(),
            key: None,
            is_record: self.is_partial,
            end,
        })
    }
}

/// The kind of `Shape` that a struct, map, tuple or sequence becomes when its serialization ends.
enum End {
    Container,
    Plain,
    Variant(&'static str),
}

impl End {
    fn of(self, shape: Shape) -> Shape {
        match self {
            Self::Container => shape,
            Self::Plain => Shape::Plain(shape.into_value()),
            Self::Variant(name) => {
                let content = (name.to_owned(), shape.into_value());
                Shape::Plain(Value::Map([content].into_iter().collect()))
            }
        }
    }
}

macro_rules! plain {
    ($($method:ident: $from:ty => |$value:ident| $into:expr;)*) => {
        $(fn $method(self, $value: $from) -> Result<Shape, AssignError> {
            Ok(Shape::Plain($into))
        })*
    };
}

impl Serializer for ShapeSerializer {
    type Ok = Shape;
    type Error = AssignError;
    type SerializeSeq = SeqSerializer;
    type SerializeTuple = SeqSerializer;
    type SerializeTupleStruct = SeqSerializer;
    type SerializeTupleVariant = SeqSerializer;
    type SerializeMap = MapSerializer;
    type SerializeStruct = MapSerializer;
    type SerializeStructVariant = MapSerializer;

    plain! {
        serialize_bool: bool => |value| Value::Bool(value);
        serialize_i8: i8 => |value| Value::Int(value.into());
        serialize_i16: i16 => |value| Value::Int(value.into());
        serialize_i32: i32 => |value| Value::Int(value.into());
        serialize_i64: i64 => |value| Value::Int(value);
        serialize_u8: u8 => |value| Value::Int(value.into());
        serialize_u16: u16 => |value| Value::Int(value.into());
        serialize_u32: u32 => |value| Value::Int(value.into());
        serialize_f32: f32 => |value| Value::Float(value.into());
        serialize_f64: f64 => |value| Value::Float(value);
        serialize_char: char => |value| Value::String(value.into());
        serialize_str: &str => |value| Value::String(value.to_owned());
        serialize_bytes: &[u8] => |value| Value::Bytes(value.to_vec());
        serialize_unit_struct: &'static str => |_name| Value::Null;
    }

    fn serialize_u64(self, value: u64) -> Result<Shape, AssignError> {
        self.integer(value)
    }

    fn serialize_i128(self, value: i128) -> Result<Shape, AssignError> {
        self.integer(value)
    }

    fn serialize_u128(self, value: u128) -> Result<Shape, AssignError> {
        self.integer(value)
    }

    fn serialize_none(self) -> Result<Shape, AssignError> {
        Ok(Shape::Absent)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Shape, AssignError> {
        value.serialize(self.deeper()?)
    }

    fn serialize_unit(self) -> Result<Shape, AssignError> {
        Ok(Shape::Plain(Value::Null))
    }

    fn serialize_unit_variant(
        self,
        name: &'static str,
        _index: u32,
        variant: &'static str,
    ) -> Result<Shape, AssignError> {
        // Serde presents an adjacently tagged enum as a struct whose tag is a variant of a type with the same name.
        if self.parent == Some(name) {
            return Ok(Shape::Tag(variant));
        }
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<Shape, AssignError> {
        let mut inside = self.deeper()?;
        inside.is_partial |= name == PARTIAL;
        Ok(match (name, value.serialize(inside)?) {
            (TEXT, Shape::Plain(Value::String(text))) => Shape::Text(text),
            (COUNTER, Shape::Plain(Value::Int(sum))) => Shape::Counter(sum),
            (SET, Shape::List(items)) => {
                Shape::Set(items.into_iter().map(Shape::into_value).collect())
            }
            (PLAIN | PARTIAL, Shape::Absent) => Shape::Absent,
            (PLAIN, shape) => Shape::Plain(shape.into_value()),
            // Store a newtype around `None` as `null`. Omitting the key would not work, because serde cannot read a
            // missing key as a newtype.
            (_, Shape::Absent) => Shape::Plain(Value::Null),
            (_, shape) => shape,
        })
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _enum: &'static str,
        _index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<Shape, AssignError> {
        let shape = value.serialize(self.deeper()?)?;
        Ok(End::Variant(variant).of(shape))
    }

    fn serialize_seq(self, _len: Option<usize>) -> Result<SeqSerializer, AssignError> {
        self.items(End::Container)
    }

    fn serialize_tuple(self, _len: usize) -> Result<SeqSerializer, AssignError> {
        self.items(End::Plain)
    }

    fn serialize_tuple_struct(
        self,
        _: &'static str,
        _: usize,
    ) -> Result<SeqSerializer, AssignError> {
        self.items(End::Plain)
    }

    fn serialize_tuple_variant(
        self,
        _enum: &'static str,
        _index: u32,
        variant: &'static str,
        _len: usize,
    ) -> Result<SeqSerializer, AssignError> {
        self.items(End::Variant(variant))
    }

    fn serialize_map(self, _len: Option<usize>) -> Result<MapSerializer, AssignError> {
        self.fields(End::Container)
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<MapSerializer, AssignError> {
        let mut fields = self.fields(End::Container)?;
        fields.is_record = true;
        fields.inside.parent = Some(name);
        Ok(fields)
    }

    fn serialize_struct_variant(
        self,
        _enum: &'static str,
        _index: u32,
        variant: &'static str,
        _len: usize,
    ) -> Result<MapSerializer, AssignError> {
        self.fields(End::Variant(variant))
    }
}

/// Serializes a sequence or tuple.
pub(super) struct SeqSerializer {
    inside: ShapeSerializer,
    made: Vec<Shape>,
    end: End,
}

impl SeqSerializer {
    fn add<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), AssignError> {
        let index = self.made.len();
        let item = value.serialize(self.inside);
        let item = item.map_err(|error| error.within(format_args!("[{index}]")))?;
        // `None` still occupies a position in a sequence.
        self.made.push(match item {
            Shape::Absent => Shape::Plain(Value::Null),
            item => item,
        });
        Ok(())
    }

    fn finish(self) -> Shape {
        self.end.of(Shape::List(self.made))
    }
}

macro_rules! items {
    ($($part:ident: $method:ident;)*) => {
        $(impl ser::$part for SeqSerializer {
            type Ok = Shape;
            type Error = AssignError;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), AssignError> {
                self.add(value)
            }

            fn end(self) -> Result<Shape, AssignError> {
                Ok(self.finish())
            }
        })*
    };
}

items! {
    SerializeSeq: serialize_element;
    SerializeTuple: serialize_element;
    SerializeTupleStruct: serialize_field;
    SerializeTupleVariant: serialize_field;
}

/// Serializes a map or struct.
pub(super) struct MapSerializer {
    inside: ShapeSerializer,
    made: BTreeMap<String, Shape>,
    /// The map key whose value comes next.
    key: Option<String>,
    /// Whether the keys that the value omits stay.
    is_record: bool,
    end: End,
}

impl MapSerializer {
    fn add<T: Serialize + ?Sized>(&mut self, key: String, value: &T) -> Result<(), AssignError> {
        let field = value.serialize(self.inside);
        let mut field = field.map_err(|error| error.within(&key))?;
        if let Shape::Tag(variant) = field {
            // A unit variant cannot be read beside the content of the previous variant.
            self.is_record = false;
            field = Shape::Plain(variant.into());
        }
        self.made.insert(key, field);
        Ok(())
    }

    fn finish(mut self) -> Shape {
        if self.is_record {
            return self.end.of(Shape::Record(self.made));
        }
        self.made.retain(|_, field| *field != Shape::Absent);
        self.end.of(Shape::Map(self.made))
    }
}

impl ser::SerializeMap for MapSerializer {
    type Ok = Shape;
    type Error = AssignError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), AssignError> {
        let builder = ShapeSerializer {
            is_key: true,
            ..self.inside
        };
        self.key = Some(match key.serialize(builder)? {
            Shape::Plain(Value::String(key)) => key,
            Shape::Plain(Value::Int(key)) => key.to_string(),
            Shape::Plain(Value::Bool(key)) => key.to_string(),
            _ => return Err(AssignError::custom("a key must be a string")),
        });
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), AssignError> {
        let key = self.key.take();
        let key = key.ok_or_else(|| AssignError::custom("a value came before its key"))?;
        self.add(key, value)
    }

    fn end(self) -> Result<Shape, AssignError> {
        Ok(self.finish())
    }
}

macro_rules! fields {
    ($($part:ident),*) => {
        $(impl ser::$part for MapSerializer {
            type Ok = Shape;
            type Error = AssignError;

            fn serialize_field<T: Serialize + ?Sized>(
                &mut self,
                key: &'static str,
                value: &T,
            ) -> Result<(), AssignError> {
                self.add(key.to_owned(), value)
            }

            /// The type knows a field that `skip_serializing_if` leaves out, so its old value must go.
            fn skip_field(&mut self, key: &'static str) -> Result<(), AssignError> {
                self.made.insert(key.to_owned(), Shape::Absent);
                Ok(())
            }

            fn end(self) -> Result<Shape, AssignError> {
                Ok(self.finish())
            }
        })*
    };
}

fields!(SerializeStruct, SerializeStructVariant);
