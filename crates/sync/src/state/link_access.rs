//! The per-document access decisions of a client's link, and its *parked* Opens: those that wait for a decision or
//! were refused.

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{ReplicaId, VersionVector};

use crate::algo::version_sketch::Cell;
use crate::base::ids::{Channel, DocumentName};
use crate::base::rights::Right;
use crate::protocol::packed::PackedVersion;

/// The access decisions of one link, and its `Open` messages that wait for a decision or were refused.
#[derive(Debug, Default)]
pub(crate) struct LinkAccess {
    /// The access that the I/O layer has granted to each document. An entry is kept while the document is open or
    /// its `Open` message is pending.
    pub(crate) decided: BTreeMap<DocumentName, Option<Right>>,
    pub(crate) parked: BTreeMap<DocumentName, ParkedOpen>,
    parked_names: BTreeMap<Channel, DocumentName>,
    /// The total number of version vector entries in all pending `Open` messages.
    parked_entries: usize,
}

impl LinkAccess {
    pub(crate) fn park(&mut self, name: &DocumentName, mut open: ParkedOpen) {
        self.unpark(name);
        self.shut(open.channel);
        if self.parked_entries + open.entries() > PARKED_ENTRIES_MAX {
            // Drop the version vector of the `Open` message to save memory. This is safe: the client only receives
            // changes again that it already has.
            (open.version, open.packed) = (VersionVector::new(), None);
        }
        self.parked_entries += open.entries();
        self.parked_names.insert(open.channel, name.clone());
        self.parked.insert(name.clone(), open);
    }

    pub(crate) fn unpark(&mut self, name: &DocumentName) -> Option<ParkedOpen> {
        let open = self.parked.remove(name)?;
        self.parked_names.remove(&open.channel);
        self.parked_entries -= open.entries();
        Some(open)
    }

    /// Drops the pending `Open` message with this channel, if there is one.
    pub(crate) fn shut(&mut self, channel: Channel) {
        if let Some(name) = self.parked_names.get(&channel).cloned() {
            self.unpark(&name);
            self.forget(&name);
        }
    }

    pub(crate) fn forget(&mut self, name: &DocumentName) {
        self.decided.remove(name);
    }

    pub(crate) fn parked_count(&self) -> usize {
        self.parked.len()
    }

    pub(crate) fn parked_entries(&self) -> usize {
        self.parked_entries
    }

    pub(crate) fn parked_channel(&self, name: &DocumentName) -> Option<Channel> {
        Some(self.parked.get(name)?.channel)
    }
}

/// Limits the version vectors in one link's pending `Open` messages to 16 MiB of memory.
const PARKED_ENTRIES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct ParkedOpen {
    pub(crate) channel: Channel,
    pub(crate) version: VersionVector,
    pub(crate) own: Option<ReplicaId>,
    /// The version of a packed `Open` message and the sketch of its base, until they are unpacked into `version`.
    pub(crate) packed: Option<Box<(PackedVersion, Vec<Cell>)>>,
}

impl ParkedOpen {
    pub(crate) fn new(channel: Channel, version: VersionVector, own: Option<ReplicaId>) -> Self {
        Self {
            channel,
            version,
            own,
            packed: None,
        }
    }

    /// The memory that the message takes, in version vector entries.
    pub(crate) fn entries(&self) -> usize {
        let packed = self.packed.as_deref();
        self.version.len() + packed.map_or(0, |(it, cells)| it.patch.len() + 2 * cells.len())
    }
}
