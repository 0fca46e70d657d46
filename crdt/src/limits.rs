//! Limits that protect a replica from hostile or faulty peers. Local edits obey the same limits, so
//! they never produce a delta that peers would reject.

/// The maximum number of replica IDs in a document, as [`counted_replicas`] counts them.
pub const REPLICAS_MAX: usize = 32_768;

/// The replica IDs under which whole documents are expired, deleted and restored.
const RESERVED_IDS: std::ops::Range<u64> = 0x00de_1e7d << 40..0x00de_1e80 << 40;

/// The replica IDs that the sync layer derives, which include the reserved ones. Replicas at different versions may write the same
/// dots under one of them.
pub(crate) const DERIVED_IDS: std::ops::Range<u64> = 0x00de_1e78 << 40..RESERVED_IDS.end;

/// The number of reserved IDs that do not count towards [`REPLICAS_MAX`].
const RESERVED_MAX: usize = 1_024;

/// The maximum number of entries in a version vector.
pub const VERSION_ENTRIES_MAX: usize = REPLICAS_MAX + RESERVED_MAX;

/// Counts distinct replica IDs for [`REPLICAS_MAX`]. Up to 1,024 IDs of the range that deletion markers use are left out, so that a
/// full document can still be deleted and restored. The result does not depend on the order of merging.
pub fn counted_replicas(ids: impl IntoIterator<Item = u64>) -> usize {
    let (mut all, mut reserved) = (0, 0);
    for id in ids {
        all += 1;
        reserved += usize::from(RESERVED_IDS.contains(&id));
    }
    all - reserved.min(RESERVED_MAX)
}

/// The maximum sequence number, equal to JavaScript's `Number.MAX_SAFE_INTEGER`.
pub const SEQ_MAX: u64 = (1 << 53) - 1;

/// The maximum nesting depth of containers, and of plain values.
pub const DEPTH_MAX: usize = 64;

/// The maximum length of a map key or root name, in UTF-8 bytes.
pub const KEY_BYTES_MAX: usize = 1_024;

/// The maximum encoded size of a plain value, in bytes.
pub const VALUE_BYTES_MAX: usize = 512 * 1_024;

/// The maximum total of one replica's increments, and of its decrements, in one counter.
pub const COUNTER_MAX: u64 = 1 << 53;

/// The maximum number of formatting mark names that a read returns for one character. Further marks are stored but hidden.
pub const MARKS_SHOWN_MAX: usize = 128;

/// The maximum number of concurrent values at one key.
pub const SIBLINGS_MAX: usize = REPLICAS_MAX;

/// A limit that an edit or a delta exceeded. Match on this instead of an error's message.
///
/// ```
/// use driftwood_crdt::{limits::Limit, Doc, ReplicaId};
///
/// let mut doc = Doc::new(ReplicaId::new(1));
/// let error = doc.edit(0).map("m").set(&"k".repeat(2_000), 1).unwrap_err();
/// assert_eq!(error.exceeded(), Some(Limit::KeyBytes));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Limit {
    /// Too many replica IDs in the document; see [`REPLICAS_MAX`].
    Replicas,
    /// Too many changes under one replica ID; see [`SEQ_MAX`].
    Changes,
    /// Containers nested too deeply; see [`DEPTH_MAX`].
    ContainerDepth,
    /// Value nested too deeply; see [`DEPTH_MAX`].
    ValueDepth,
    /// Too many bytes in a key; see [`KEY_BYTES_MAX`].
    KeyBytes,
    /// Too many bytes in a value; see [`VALUE_BYTES_MAX`].
    ValueBytes,
    /// Counter total too large; see [`COUNTER_MAX`].
    Counter,
    /// Too many concurrent values for one key; see [`SIBLINGS_MAX`].
    Siblings,
}

impl Limit {
    const ALL: [Self; 8] = [
        Self::Replicas,
        Self::Changes,
        Self::ContainerDepth,
        Self::ValueDepth,
        Self::KeyBytes,
        Self::ValueBytes,
        Self::Counter,
        Self::Siblings,
    ];

    /// The largest allowed value.
    pub const fn max(self) -> u64 {
        match self {
            Self::Replicas => REPLICAS_MAX as u64,
            Self::Changes => SEQ_MAX,
            Self::ContainerDepth | Self::ValueDepth => DEPTH_MAX as u64,
            Self::KeyBytes => KEY_BYTES_MAX as u64,
            Self::ValueBytes => VALUE_BYTES_MAX as u64,
            Self::Counter => COUNTER_MAX,
            Self::Siblings => SIBLINGS_MAX as u64,
        }
    }

    /// The identifier in the `what` field of `EditError::Limit` and `MergeError::Limit`.
    /// Programs may compare it, so it never changes.
    pub(crate) const fn id(self) -> &'static str {
        match self {
            Self::Replicas => "replicas of one document",
            Self::Changes => "changes of one replica",
            Self::ContainerDepth => "depth of containers",
            Self::ValueDepth => "depth of a value",
            Self::KeyBytes => "bytes of a key",
            Self::ValueBytes => "bytes of a value",
            Self::Counter => "sum of a counter",
            Self::Siblings => "siblings of a key",
        }
    }

    pub(crate) fn from_id(id: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|limit| limit.id() == id)
    }

    pub(crate) const fn message(self) -> &'static str {
        match self {
            Self::Replicas => "too many replicas in the document",
            Self::Changes => "too many changes under one replica ID",
            Self::ContainerDepth => "containers nested too deeply",
            Self::ValueDepth => "value nested too deeply",
            Self::KeyBytes => "too many bytes in a key",
            Self::ValueBytes => "too many bytes in a value",
            Self::Counter => "counter total too large",
            Self::Siblings => "too many siblings (concurrent writes to one map entry)",
        }
    }
}
