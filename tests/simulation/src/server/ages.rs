//! Records since when a relay has had its documents and files, by the true time. The checks of expiry rely on nothing else.

use std::collections::{BTreeMap, BTreeSet};

use driftwood_client_core::attachments::FileId;
use driftwood_crdt::VersionVector;
use driftwood_relay::simulation::sha256;
use driftwood_sync::DocumentName;

use super::Server;
use crate::content::{self, referred};

#[derive(Default)]
pub(crate) struct Ages {
    /// The durable versions of each document since the last restore or wipe, with their times.
    versions: BTreeMap<DocumentName, Vec<(u64, VersionVector)>>,
    /// The files to which the documents refer.
    referred: BTreeSet<FileId>,
    /// When each file arrived, or was last referred to.
    needed: BTreeMap<FileId, u64>,
    /// The times for `needed` from references that the expiry task has not been told of. A power cut may lose those.
    unconfirmed: BTreeMap<FileId, u64>,
    /// Whether the expiry task has run while the other relay was linked.
    pub(crate) knows_peer: bool,
}

impl Ages {
    /// Forgets all times, because a restored or wiped relay cannot vouch for any.
    pub(super) fn restarted(knows_peer: bool) -> Self {
        Self {
            knows_peer,
            ..Self::default()
        }
    }

    /// Returns since when a document has had this version.
    pub(crate) fn version_since(
        &self,
        name: &DocumentName,
        version: &VersionVector,
    ) -> Option<u64> {
        let mut all = self.versions.get(name)?.iter();
        all.find(|it| it.1 == *version).map(|it| it.0)
    }

    /// Returns the version that a document had at a time.
    pub(crate) fn version_at(&self, name: &DocumentName, time: u64) -> Option<&VersionVector> {
        let mut all = self.versions.get(name)?.iter();
        all.rfind(|it| it.0 <= time).map(|it| &it.1)
    }

    pub(crate) fn unused_since(&self, id: &FileId) -> Option<u64> {
        self.needed.get(id).copied()
    }

    /// Call it after each run of the expiry task.
    pub(super) fn confirm(&mut self) {
        self.needed.append(&mut self.unconfirmed);
    }

    pub(super) fn cut_power(&mut self) {
        self.unconfirmed.clear();
    }
}

impl Server {
    /// Call it whenever the running relay may have stored changes or files.
    pub(crate) fn record_ages(&mut self, now: u64) {
        if self.process.is_none() || !self.setup.expires {
            return;
        }
        for (name, version) in &self.holds.0 {
            let last = self.ages.versions.get(name).and_then(|it| it.last());
            if last.is_some_and(|it| it.1 == *version) {
                continue;
            }
            let doc = self.read(name).expect("the relay runs");
            let ages = &mut self.ages;
            let versions = ages.versions.entry(name.clone()).or_default();
            versions.push((now, version.clone()));
            ages.referred.retain(|id| id.document != *name);
            for letter in referred(&doc) {
                let (document, sha256) = (name.clone(), sha256(&content::file(letter)).into());
                let id = FileId { document, sha256 };
                ages.unconfirmed.insert(id.clone(), now);
                ages.referred.insert(id);
            }
        }
        let ages = &mut self.ages;
        ages.needed.retain(|id, _| self.files.holds.contains(id));
        for id in &self.files.holds {
            ages.needed.entry(id.clone()).or_insert(now);
        }
        ages.unconfirmed
            .extend(ages.referred.iter().map(|id| (id.clone(), now)));
    }
}
