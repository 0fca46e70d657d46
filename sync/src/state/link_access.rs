//! The access decisions and parked Opens of a client's link.

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{ReplicaId, VersionVector};

use crate::base::ids::{Channel, DocumentName};
use crate::base::rights::Right;

/// The shell's decisions and the parked Opens of one link.
#[derive(Debug, Default)]
pub(crate) struct LinkAccess {
    /// Kept for as long as the document is open or parked.
    pub(crate) decided: BTreeMap<DocumentName, Option<Right>>,
    pub(crate) parked: BTreeMap<DocumentName, ParkedOpen>,
    parked_names: BTreeMap<Channel, DocumentName>,
    /// The version vector entries of all parked Opens.
    parked_entries: usize,
}

impl LinkAccess {
    pub(crate) fn park(&mut self, name: &DocumentName, mut open: ParkedOpen) {
        self.unpark(name);
        self.shut(open.channel);
        if self.parked_entries + open.version.len() > PARKED_ENTRIES_MAX {
            // Understating a version is safe: the client receives changes that it already has.
            open.version = VersionVector::new();
        }
        self.parked_entries += open.version.len();
        self.parked_names.insert(open.channel, name.clone());
        self.parked.insert(name.clone(), open);
    }

    pub(crate) fn unpark(&mut self, name: &DocumentName) -> Option<ParkedOpen> {
        let open = self.parked.remove(name)?;
        self.parked_names.remove(&open.channel);
        self.parked_entries -= open.version.len();
        Some(open)
    }

    /// Drops the Open that is parked under a channel, if there is one.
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

/// Bounds the memory of one link's parked version vectors to 16 MiB.
const PARKED_ENTRIES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct ParkedOpen {
    pub(crate) channel: Channel,
    pub(crate) version: VersionVector,
    pub(crate) own: Option<ReplicaId>,
}
