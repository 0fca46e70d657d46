//! One thing that happened since a version.

use crate::document::read::Item;
use crate::sequence::content::Extent;
use crate::{Dot, Minute, ReplicaId, Timestamp, Value};

/// One thing that happened in a container. Offsets and indexes are those of now.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub enum Difference {
    /// Map: something was written to a key.
    Set {
        /// The key.
        key: String,
        /// What.
        item: Item,
        /// Whether it is what a read shows; else it is a conflict that lost.
        shown: bool,
        /// Who.
        by: ReplicaId,
        /// When.
        stamp: Timestamp,
    },
    /// Map: a key was deleted, and nothing is there now.
    Deleted {
        /// The key.
        key: String,
        /// Who.
        by: ReplicaId,
        /// When.
        minute: Minute,
    },
    /// Text: characters were inserted and are still there.
    TextInserted {
        /// Where they start.
        start: Extent,
        /// What.
        text: String,
        /// Who.
        by: ReplicaId,
        /// When.
        minute: Minute,
    },
    /// Text or list: what was there at that version was deleted.
    Removed {
        /// Where it was: the gap that it left.
        at: Extent,
        /// How many characters or elements.
        count: u64,
        /// Who.
        by: ReplicaId,
        /// When.
        minute: Minute,
    },
    /// Text: a range was marked, or, with [`Value::Null`], a mark taken away.
    Marked {
        /// Where it starts.
        start: Extent,
        /// Where it ends.
        end: Extent,
        /// The mark.
        name: String,
        /// What it says.
        value: Value,
        /// Who.
        by: ReplicaId,
        /// When.
        stamp: Timestamp,
    },
    /// List: an element was inserted and is still there.
    Inserted {
        /// Where.
        index: usize,
        /// What.
        item: Item,
        /// Who.
        by: ReplicaId,
        /// When.
        minute: Minute,
    },
    /// List: an element was moved to where it is.
    Moved {
        /// Where it is.
        index: usize,
        /// Who.
        by: ReplicaId,
        /// When.
        stamp: Timestamp,
    },
    /// Set: an element was added, or added again.
    Added {
        /// Which.
        value: Value,
        /// Who.
        by: ReplicaId,
        /// When.
        stamp: Timestamp,
    },
    /// Set: an element was taken out, and is not in it now.
    TakenOut {
        /// Which.
        value: Value,
        /// Who.
        by: ReplicaId,
        /// When.
        minute: Minute,
    },
    /// Counter: somebody added to it.
    Counted {
        /// Who.
        by: ReplicaId,
        /// When, the last time.
        minute: Minute,
    },
    /// Tree: a node was made and is still there.
    NodeCreated {
        /// Which.
        node: Dot,
        /// Who.
        by: ReplicaId,
        /// When.
        minute: Minute,
    },
    /// Tree: a node was moved.
    NodeMoved {
        /// Which.
        node: Dot,
        /// Who.
        by: ReplicaId,
        /// When.
        stamp: Timestamp,
    },
    /// Tree: a node was deleted.
    NodeDeleted {
        /// Which.
        node: Dot,
        /// Who.
        by: ReplicaId,
        /// When.
        minute: Minute,
    },
}
