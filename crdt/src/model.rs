//! Basic data types: IDs, versions, times, values, paths and errors.

mod address;
pub(crate) mod dot;
mod dot_map;
mod dot_sorter;
mod error;
mod local_id;
mod mark;
mod marker;
mod path;
mod timestamp;
mod value;
pub(crate) mod version_vector;

pub(crate) use address::{Address, Slot};
pub use dot::{Dot, DotRun, DotSet, Interval, ReplicaId};
pub(crate) use dot_map::{DotMap, Insert};
pub(crate) use dot_sorter::DotSorter;
pub use error::{EditError, ImportError, LoadError, MergeError};
pub(crate) use local_id::{Agent, Agents, LocalId};
pub(crate) use mark::{Anchor, MarkSpan};
pub use mark::{Marks, Side};
pub(crate) use marker::{Deleted, Marker, NameHash};
pub(crate) use path::KeyRef;
pub use path::{Key, Kind, Path, PathSegment};
pub use timestamp::{Minute, Timestamp};
pub use value::{Value, ValueMap};
pub use version_vector::VersionVector;
