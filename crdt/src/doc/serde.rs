//! Rust types in a document, by serde; with the feature `serde`.
//!
//! [`MapRef::read`](crate::MapRef::read) makes a Rust value of a container and all in it;
//! [`MapEdit::assign`](crate::MapEdit::assign) makes the container equal to a Rust value and writes
//! only what differs, so that what others change elsewhere in it meanwhile stays.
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
//! [`Doc::seed`](crate::Doc::seed) writes defaults, once however many copies do it:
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
//! # What becomes what
//!
//! | in Rust | in the document |
//! |---|---|
//! | struct, map | a map |
//! | sequence | a list, or a set where one is already |
//! | string | a plain value, or a text where one is already |
//! | integer | a plain value, or a counter where one is already |
//! | [`TextField`], [`SetField`], [`CounterField`] | a text, a set, a counter |
//! | `None` | no key (so of a map that holds options the key is gone too); `null` inside of a list or a newtype |
//! | tuple, array, enum, bytes, number, `bool`, [`PlainField`] | a plain value, replaced as a whole |
//!
//! A tuple or enum is never taken apart: two concurrent changes of it would join into something that
//! is neither, and could not be read. An enum with a `tag` is a struct to serde, and so a map here:
//! put it into a [`PlainField`].
//!
//! Where one copy deletes a map and another writes a field of it meanwhile, that field survives alone,
//! as ever in a document: give the fields of what may be deleted a `#[serde(default)]`.
//!
//! Keys that the Rust value does not have are deleted. To keep those of a newer version of a program,
//! give the struct a map to hold them: `#[serde(flatten)] rest: BTreeMap<String, Value>`. Keys that
//! are integers, `bool`s or enums without content are written as strings.
//!
//! Fields that ask for a container, or for none.
//!
//! What can go wrong between a document and a Rust type.

mod assign;
mod de;
mod ser;
mod value;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::fmt::Display;
use std::ops::{Deref, DerefMut};

use crate::model::{EditError, Value};
use de::DocDeserializer;
use ser::Shape;

/// A Rust value as a plain value.
///
/// # Errors
/// [`AssignError::Unsupported`] for what no [`Value`] can be, such as an integer beyond `i64`, and
/// what the type's `Serialize` says.
///
/// ```
/// use driftwood_crdt::{serde::to_value, Value};
/// assert_eq!(to_value(&(1, "a"))?, Value::List(vec![1.into(), "a".into()]));
/// # Ok::<(), driftwood_crdt::serde::AssignError>(())
/// ```
pub fn to_value<T: ::serde::Serialize + ?Sized>(value: &T) -> Result<Value, AssignError> {
    Ok(Shape::of(value)?.into_value())
}

/// A plain value as a Rust value, which may borrow from it.
///
/// # Errors
/// When the value is not what the type expects.
///
/// ```
/// use driftwood_crdt::{serde::from_value, Value};
/// let name = Value::from("Ann");
/// assert_eq!(from_value::<&str>(&name)?, "Ann");
/// # Ok::<(), driftwood_crdt::serde::ReadError>(())
/// ```
pub fn from_value<'a, T: ::serde::Deserialize<'a>>(value: &'a Value) -> Result<T, ReadError> {
    T::deserialize(DocDeserializer::value(value))
}

/// The names by which a document knows these types; other formats see what is inside.
pub(super) const TEXT: &str = "driftwood::TextField";

pub(super) const SET: &str = "driftwood::SetField";

pub(super) const COUNTER: &str = "driftwood::CounterField";

pub(super) const PLAIN: &str = "driftwood::PlainField";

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
    /// A string that is edited together, character by character: a text.
    TextField, String, TEXT
);

field!(
    /// Values that are in or out: a set, without order or repeats.
    SetField<T>, Vec<T>, SET
);

field!(
    /// A number that everybody adds to: a counter. Assigning adds the difference.
    CounterField, i64, COUNTER
);

field!(
    /// Anything, as one plain value that is replaced as a whole.
    PlainField<T>, T, PLAIN
);

impl From<&str> for TextField {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

/// A container that could not be read as the Rust type.
#[derive(Clone, PartialEq, Debug)]
pub struct ReadError {
    path: String,
    message: String,
}

impl ReadError {
    /// Where, from the container that was read: `days/[2]/place`. Empty for the container itself.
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

/// A Rust value that could not be written. Paths are from the container that was assigned to:
/// `days/[2]/place`; they are empty for the container itself.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AssignError {
    /// The document refused it.
    #[error("{}{error}", place(.path))]
    Refused {
        /// Where.
        path: String,
        /// Why.
        #[source]
        error: EditError,
    },
    /// The Rust value has no place in the document.
    #[error("{}{message}", place(.path))]
    Unsupported {
        /// Where.
        path: String,
        /// Why.
        message: String,
    },
}

impl AssignError {
    /// Where.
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
