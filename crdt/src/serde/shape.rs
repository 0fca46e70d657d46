//! [`Shape`]: a Rust value as the containers and plain values that it becomes.

mod build;

use crate::limits::Limit;
use crate::ordered::{BTreeMap, BTreeSet};

use super::AssignError;
use crate::document::check_key;
use crate::ItemRef;
use crate::{limits, EditError, Kind, Value};

/// What a Rust value becomes in a document.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Shape {
    /// `None`; nothing else has it inside.
    Absent,
    Plain(Value),
    Map(BTreeMap<String, Shape>),
    List(Vec<Shape>),
    Text(String),
    Set(BTreeSet<Value>),
    Counter(i64),
}

impl Shape {
    pub(crate) fn of<T: ::serde::Serialize + ?Sized>(value: &T) -> Result<Self, AssignError> {
        value.serialize(build::ShapeSerializer::default())
    }

    /// What is in a document, for [`Self::is`]. A tree is its plain value, and a counter beyond `i64` like nothing.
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

    /// What makes a container of this kind empty.
    pub(crate) fn empty(kind: Kind) -> Self {
        match kind {
            Kind::Map => Self::Map(BTreeMap::new()),
            Kind::List | Kind::Tree => Self::List(Vec::new()),
            Kind::Text => Self::Text(String::new()),
            Kind::Set => Self::Set(BTreeSet::new()),
            Kind::Counter => Self::Counter(0),
        }
    }

    /// As a plain value.
    pub(crate) fn into_value(self) -> Value {
        match self {
            Self::Absent => Value::Null,
            Self::Plain(value) => value,
            Self::Map(fields) => {
                let values = fields.into_iter();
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

    /// The container that this becomes where there is none that it [fits](Self::fits).
    pub(crate) fn kind(&self) -> Option<Kind> {
        match self {
            Self::Absent | Self::Plain(_) => None,
            Self::Map(_) => Some(Kind::Map),
            Self::List(_) => Some(Kind::List),
            Self::Text(_) => Some(Kind::Text),
            Self::Set(_) => Some(Kind::Set),
            Self::Counter(_) => Some(Kind::Counter),
        }
    }

    /// Whether a container of this kind can take it.
    pub(crate) fn fits(&self, kind: Kind) -> bool {
        match self {
            Self::List(_) => matches!(kind, Kind::List | Kind::Set),
            Self::Plain(Value::String(_)) => kind == Kind::Text,
            Self::Plain(Value::Int(_)) => kind == Kind::Counter,
            shape => shape.kind() == Some(kind),
        }
    }

    /// Whether this plain value is all that would be written.
    pub(crate) fn is_value(&self, value: &Value) -> bool {
        match (self, value) {
            (Self::Plain(plain), value) => plain == value,
            (Self::List(items), Value::List(values)) => {
                let mut pairs = items.iter().zip(values);
                items.len() == values.len() && pairs.all(|(item, value)| item.is_value(value))
            }
            // So they are in JSON.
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
            // The fields that ask for a container are not content with less.
            _ => false,
        }
    }

    /// Whether nothing would be written where this was [found](Self::found). Takes no longer than the smaller of both.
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

    /// Makes sure that this is within the limits in a container so deep.
    pub(crate) fn check(&self, depth: usize) -> Result<(), AssignError> {
        if self.kind().is_some() && depth > limits::DEPTH_MAX {
            return Err(too_deep().into());
        }
        match self {
            Self::Plain(value) => Ok(value.check()?),
            Self::Set(values) => Ok(values.iter().try_for_each(Value::check)?),
            Self::Map(fields) => fields.iter().try_for_each(|(key, field)| {
                check_key(key)?;
                field.check(depth + 1).map_err(|error| error.within(key))
            }),
            Self::List(items) => items.iter().enumerate().try_for_each(|(index, item)| {
                let checked = item.check(depth + 1);
                checked.map_err(|error| error.within(format_args!("[{index}]")))
            }),
            Self::Absent | Self::Text(_) | Self::Counter(_) => Ok(()),
        }
    }
}

fn too_deep() -> EditError {
    Limit::ContainerDepth.edit_error()
}
