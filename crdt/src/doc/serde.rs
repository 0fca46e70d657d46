//! Reads and writes Rust types with serde. Requires the `serde` feature.
//!
//! [`MapRef::read`](crate::MapRef::read) deserializes a container.
//! [`MapEdit::assign`](crate::MapEdit::assign) writes a Rust value to a container. It writes
//! only the differences, so concurrent changes to other fields survive.
//!
//! ```
//! use driftwood_crdt::serde::TextField;
//! use driftwood_crdt::{Doc, ReplicaId};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Serialize, Deserialize, PartialEq, Debug)]
//! struct Trip {
//!     title: String,
//!     notes: TextField,
//!     days: Vec<Day>,
//! }
//! #[derive(Clone, Serialize, Deserialize, PartialEq, Debug)]
//! struct Day {
//!     place: String,
//!     nights: u32,
//! }
//!
//! let mut ann = Doc::new(ReplicaId::new(1));
//! let rome = Day { place: "Rome".into(), nights: 3 };
//! let trip = Trip { title: "Italy".into(), notes: "Pack.".into(), days: vec![rome] };
//! let mut edit = ann.edit(1_000);
//! edit.map("trip").assign(&trip)?;
//! let mut ben = Doc::new(ReplicaId::new(2));
//! ben.merge(&edit.commit())?;
//! assert_eq!(ben.map("trip").read::<Trip>()?, trip);
//!
//! // Ann renames the trip while Ben stays a night longer.
//! let mut edit = ann.edit(2_000);
//! edit.map("trip").assign(&Trip { title: "Rome".into(), ..trip.clone() })?;
//! let renamed = edit.commit();
//! let mut longer = trip;
//! longer.days[0].nights = 4;
//! let mut edit = ben.edit(2_000);
//! edit.map("trip").assign(&longer)?;
//! drop(edit);
//! ben.merge(&renamed)?;
//! let trip: Trip = ben.map("trip").read()?;
//! assert_eq!((trip.title.as_str(), trip.days[0].nights), ("Rome", 4));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Use [`Doc::seed`](crate::Doc::seed) to write defaults once across all replicas:
//!
//! ```
//! # use driftwood_crdt::{Doc, ReplicaId};
//! #[derive(Default, serde::Serialize)]
//! struct Settings { dark: bool, size: u32 }
//!
//! let mut doc = Doc::new(ReplicaId::new(1));
//! doc.seed("settings", |edit| edit.map("settings").assign(&Settings::default()))?;
//! assert!(doc.map("settings").has("size"));
//! # Ok::<(), driftwood_crdt::SeedError>(())
//! ```
//!
//! # Type mapping
//!
//! | Rust | Document |
//! |---|---|
//! | struct, map | map |
//! | sequence | list, or set if one exists there |
//! | string | plain value, or text if one exists there |
//! | integer | plain value, or counter if one exists there |
//! | [`TextField`], [`SetField`], [`CounterField`] | text, set, counter |
//! | `None` | absent key, also in a map of options; `null` in a list or newtype |
//! | tuple, array, enum, bytes, number, `bool`, [`PlainField`] | plain value, replaced atomically |
//!
//! Tuples and enums are atomic, because merging two variants could produce an unreadable value.
//! Serde presents an enum with a `tag`, and the struct variants of an `untagged` one, as structs.
//! Wrap such an enum in [`PlainField`], or the fields of its previous variant stay.
//!
//! If one replica deletes a map while another writes a field, only that field survives. Use
//! `#[serde(default)]` on the fields of deletable structs.
//!
//! Integer, `bool` and unit-variant keys are written as strings.
//!
//! # Omitted keys
//!
//! | Value | `assign` |
//! |---|---|
//! | struct | Keeps the keys that are not its fields, such as those of a newer version of your program |
//! | field that is `None`, or skipped by `skip_serializing_if` | Deletes the key |
//! | map type, `serde_json::Value` | Deletes the keys that it lacks |
//! | struct with a `flatten` field | The same, because serde presents it as a map. Add `#[serde(flatten)] rest: BTreeMap<String, Value>` to keep unknown keys. |
//! | anything in a [`Partial`] | Keeps the keys that it lacks |
//!
//! A struct in a sequence keeps the keys of the old element with the same `id`. Without an `id`,
//! that is an element with the same fields, or one at the same place with at least half of them.
//!
//! [`MapEdit::replace`](crate::MapEdit::replace) deletes all keys that the value lacks.

mod assign;
mod de;
mod merge;
mod ser;
mod value;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::fmt::Display;
use std::ops::{Deref, DerefMut};

use crate::model::{EditError, Value};
use de::DocDeserializer;
use ser::Shape;

/// Serializes a Rust value to a plain value.
///
/// ```
/// use driftwood_crdt::{serde::to_value, Value};
/// assert_eq!(to_value(&(1, "a"))?, Value::List(vec![1.into(), "a".into()]));
/// # Ok::<(), driftwood_crdt::serde::AssignError>(())
/// ```
///
/// # Errors
/// [`AssignError::Unsupported`] if `Serialize` fails or the value has no representation, such as an
/// integer beyond `i64`.
pub fn to_value<T: ::serde::Serialize + ?Sized>(value: &T) -> Result<Value, AssignError> {
    Ok(Shape::of(value)?.into_value())
}

/// Deserializes a plain value. The result may borrow from it.
///
/// ```
/// use driftwood_crdt::{serde::from_value, Value};
/// let name = Value::from("Ann");
/// assert_eq!(from_value::<&str>(&name)?, "Ann");
/// # Ok::<(), driftwood_crdt::serde::ReadError>(())
/// ```
///
/// # Errors
/// If the value does not match the type.
pub fn from_value<'a, T: ::serde::Deserialize<'a>>(value: &'a Value) -> Result<T, ReadError> {
    T::deserialize(DocDeserializer::value(value))
}

/// The newtype names by which the serializer recognizes the field wrappers. Other formats see only the inner value.
pub(super) const TEXT: &str = "driftwood::TextField";

pub(super) const SET: &str = "driftwood::SetField";

pub(super) const COUNTER: &str = "driftwood::CounterField";

pub(super) const PLAIN: &str = "driftwood::PlainField";

pub(super) const PARTIAL: &str = "driftwood::Partial";

macro_rules! field {
    ($(#[$doc:meta])* $field:ident $(<$generic:ident>)?, $inner:ty, $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
        pub struct $field $(<$generic>)? (pub $inner);

        impl $(<$generic>)? Deref for $field $(<$generic>)? {
            type Target = $inner;
            fn deref(&self) -> &Self::Target {
                &self.0
            }
        }

        impl $(<$generic>)? DerefMut for $field $(<$generic>)? {
            fn deref_mut(&mut self) -> &mut Self::Target {
                &mut self.0
            }
        }

        impl<$($generic: Serialize)?> Serialize for $field $(<$generic>)? {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_newtype_struct($name, &self.0)
            }
        }

        impl<'de $(, $generic: Deserialize<'de>)?> Deserialize<'de> for $field $(<$generic>)? {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                Deserialize::deserialize(deserializer).map(Self)
            }
        }
    };
}

field!(
    /// A string stored as a collaborative text.
    TextField,
    String,
    TEXT
);

field!(
    /// Values stored as a set, without order or duplicates.
    SetField<T>, Vec<T>, SET
);

field!(
    /// An integer stored as a counter. Assigning adds the difference.
    CounterField,
    i64,
    COUNTER
);

field!(
    /// Any value, stored as one plain value that is replaced atomically.
    PlainField<T>, T, PLAIN
);

field!(
    /// A value whose maps are assigned like structs, at every depth: the keys that they lack stay.
    Partial<T>, T, PARTIAL
);

impl From<&str> for TextField {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

/// An error for a container that does not match the requested Rust type.
#[derive(Clone, PartialEq, Debug)]
pub struct ReadError {
    path: String,
    message: String,
}

impl ReadError {
    /// Returns the location relative to the container, such as `days/[2]/place`. It is empty for
    /// the container itself.
    pub fn path(&self) -> &str {
        &self.path
    }

    pub(super) fn within(mut self, segment: impl Display) -> Self {
        prepend(&mut self.path, segment);
        self
    }
}

impl Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", place(&self.path), self.message)
    }
}

impl std::error::Error for ReadError {}

impl ::serde::de::Error for ReadError {
    fn custom<T: Display>(message: T) -> Self {
        Self {
            path: String::new(),
            message: message.to_string(),
        }
    }
}

/// An error from assigning a Rust value. Paths such as `days/[2]/place` are relative to the target
/// container, and empty for the container itself.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AssignError {
    /// A write to the document failed.
    #[error("{}{error}", place(.path))]
    Refused {
        /// The location of the value.
        path: String,
        /// The cause.
        #[source]
        error: EditError,
    },
    /// The document cannot represent the value.
    #[error("{}{message}", place(.path))]
    Unsupported {
        /// The location of the value.
        path: String,
        /// The cause.
        message: String,
    },
}

impl AssignError {
    /// Returns the location of the value.
    pub fn path(&self) -> &str {
        match self {
            Self::Refused { path, .. } | Self::Unsupported { path, .. } => path,
        }
    }

    pub(crate) fn within(mut self, segment: impl Display) -> Self {
        match &mut self {
            Self::Refused { path, .. } | Self::Unsupported { path, .. } => prepend(path, segment),
        }
        self
    }
}

impl From<EditError> for AssignError {
    fn from(error: EditError) -> Self {
        Self::Refused {
            path: String::new(),
            error,
        }
    }
}

impl ::serde::ser::Error for AssignError {
    fn custom<T: Display>(message: T) -> Self {
        Self::Unsupported {
            path: String::new(),
            message: message.to_string(),
        }
    }
}

fn place(path: &str) -> String {
    if path.is_empty() {
        String::new()
    } else {
        format!("{path}: ")
    }
}

fn prepend(path: &mut String, segment: impl Display) {
    *path = if path.is_empty() {
        segment.to_string()
    } else {
        format!("{segment}/{path}")
    };
}
