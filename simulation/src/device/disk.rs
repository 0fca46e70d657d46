//! The durable storage of a device. Writes are queued, and become durable together or not at all.

use std::collections::BTreeMap;
use std::sync::Arc;

use driftwood_client_core::account::Destination;
use driftwood_client_core::attachments::FileId;
use driftwood_client_core::gc::Scan;
use driftwood_client_core::{journal, Acks, ComparisonState};
use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, WorkspaceEntry};

use super::LocalFile;
use crate::story::{DiskFault, User};

/// One user's copy of a document.
#[derive(Clone, Default)]
pub(crate) struct StoredCopy {
    snapshot: Option<Vec<u8>>,
    deltas: Vec<Arc<[u8]>>,
    pub(crate) version: VersionVector,
    pub(super) acks: Acks,
    /// The salt of the replica IDs. Only the browser stores one.
    pub(super) salt: Option<u64>,
    pub(super) outbox: BTreeMap<String, Destination>,
    /// The relays that the copy was last synced with.
    pub(super) origin: Option<Destination>,
    /// Whether the first release has stored changes, and no later one has opened the copy since.
    pub(super) is_from_first_release: bool,
    pub(super) journal: Option<Vec<u8>>,
    pub(super) scan: Scan,
    /// The snapshot from before an expiry.
    pub(crate) expired: Option<Vec<u8>>,
}

impl StoredCopy {
    /// Returns a copy that has only a document's content.
    pub(super) fn of(doc: &Doc) -> Self {
        Self {
            snapshot: Some(doc.save()),
            version: doc.version().clone(),
            ..Self::default()
        }
    }

    /// Returns the deltas in reverse, because the browser's database does not keep their order.
    pub(super) fn log(&self) -> Vec<&[u8]> {
        self.deltas.iter().rev().map(|it| &**it).collect()
    }

    /// Replaces the records with a snapshot, after adding them to the journal.
    fn compact(&mut self, snapshot: Vec<u8>) {
        if let Some(stored) = &self.journal {
            let extended = journal::load(stored, &self.log(), &self.load(ReplicaId::new(0)));
            self.journal = Some(extended.expect("the journal is intact").to_bytes());
        }
        (self.snapshot, self.deltas) = (Some(snapshot), Vec::new());
    }

    pub(crate) fn load(&self, replica: ReplicaId) -> Doc {
        let mut doc = match &self.snapshot {
            Some(snapshot) => Doc::load(replica, snapshot).expect("a stored snapshot loads"),
            None => Doc::new(replica),
        };
        doc.keep_tombstones(true);
        for delta in &self.deltas {
            let merged = doc.merge_without_events(delta);
            merged.expect("a device's log can always be loaded");
        }
        doc
    }
}

pub(super) enum Write {
    /// A delta, and the version entries that it raises.
    Delta(Arc<[u8]>, VersionVector),
    /// A saved document that replaces all earlier records.
    Snapshot(Vec<u8>),
    Acks(Acks),
    Salt(u64),
    Outbox(String, Option<Destination>),
    Origin(Destination),
    Journal(Vec<u8>),
    Scan(Scan),
    Expired(Option<Vec<u8>>),
}

/// The changes that a commit has made durable.
pub(super) type Flushed = BTreeMap<(User, DocumentName), VersionVector>;

#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) copies: BTreeMap<(User, DocumentName), StoredCopy>,
    /// The reusable replica ID of a user's folder, or with `None` of the browser's database.
    pub(super) pool: BTreeMap<Option<User>, ReplicaId>,
    pub(super) listings: BTreeMap<User, Vec<WorkspaceEntry>>,
    pub(super) comparisons: BTreeMap<User, ComparisonState>,
    /// The comparison states that become durable together with `queue`.
    pub(super) queued_comparisons: BTreeMap<User, ComparisonState>,
    /// The attachments. Each write to them is a transaction of its own.
    pub(crate) files: BTreeMap<(User, FileId), LocalFile>,
    queue: Vec<(User, DocumentName, Write)>,
    /// The last fault and when it ends, until a commit succeeds after that time.
    pub(crate) fault: Option<(DiskFault, u64)>,
}

impl Disk {
    pub(crate) fn fault(&self, now: u64) -> Option<DiskFault> {
        let (fault, until) = self.fault?;
        (now < until).then_some(fault)
    }

    pub(crate) fn copy(&self, user: User, name: &DocumentName) -> Option<&StoredCopy> {
        self.copies.get(&(user, name.clone()))
    }

    pub(crate) fn version(&self, user: User, name: &DocumentName) -> VersionVector {
        let copy = self.copy(user, name);
        copy.map(|copy| copy.version.clone()).unwrap_or_default()
    }

    /// Returns the version that a copy will have once the queued writes have succeeded.
    pub(crate) fn queued_version(&self, user: User, name: &DocumentName) -> VersionVector {
        let mut version = self.version(user, name);
        for write in &self.queue {
            match write {
                (owner, other, Write::Delta(_, to)) if *owner == user && other == name => {
                    version.merge(to);
                }
                _ => {}
            }
        }
        version
    }

    /// Returns the documents of which a user has content.
    pub(super) fn names(&self, user: User) -> Vec<DocumentName> {
        let all = self.copies.iter();
        let own = all.filter(|((owner, _), copy)| *owner == user && !copy.version.is_empty());
        own.map(|((_, name), _)| name.clone()).collect()
    }

    pub(super) fn outbox(&self, user: User) -> Vec<(DocumentName, Destination)> {
        let own = self.copies.iter().filter(|((owner, _), _)| *owner == user);
        let entries = own.flat_map(|((_, name), copy)| {
            copy.outbox.values().map(|it| (name.clone(), it.clone()))
        });
        entries.collect()
    }

    /// Returns the last acknowledgements that wait to be written.
    pub(super) fn queued_acks(&self, user: User, name: &DocumentName) -> Option<&Acks> {
        self.queue.iter().rev().find_map(|write| match write {
            (owner, other, Write::Acks(acks)) if *owner == user && other == name => Some(acks),
            _ => None,
        })
    }

    pub(super) fn put(&mut self, user: User, name: &DocumentName, write: Write) {
        self.queue.push((user, name.clone(), write));
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.queued_comparisons.is_empty()
    }

    /// Makes the queued writes durable. After a failure they stay queued.
    pub(super) fn commit(&mut self, now: u64) -> Option<Flushed> {
        if self.fault(now).is_some() && !self.is_idle() {
            return None;
        }
        self.fault.take_if(|(_, until)| *until <= now);
        self.comparisons.append(&mut self.queued_comparisons);
        let mut flushed = Flushed::new();
        for (user, name, write) in self.queue.drain(..) {
            let copy = self.copies.entry((user, name.clone())).or_default();
            match write {
                Write::Delta(delta, to) => {
                    copy.deltas.push(delta);
                    copy.version.merge(&to);
                    flushed.entry((user, name)).or_default().merge(&to);
                }
                Write::Snapshot(saved) => copy.compact(saved),
                Write::Acks(acks) => copy.acks = acks,
                Write::Salt(salt) => copy.salt = Some(salt),
                Write::Outbox(key, entry) => {
                    copy.is_from_first_release = false;
                    copy.outbox.remove(&key);
                    copy.outbox.extend(entry.map(|it| (key, it)));
                }
                Write::Origin(origin) => copy.origin = Some(origin),
                Write::Journal(journal) => copy.journal = Some(journal),
                Write::Expired(saved) => copy.expired = saved,
                Write::Scan(scan) => copy.scan = scan,
            }
        }
        Some(flushed)
    }

    /// Records that the first release has written a copy. The next start is an upgrade, which finds no comparison state.
    pub(super) fn mark_first_release(&mut self, user: User, name: &DocumentName) {
        self.comparisons.remove(&user);
        if let Some(copy) = self.copies.get_mut(&(user, name.clone())) {
            copy.is_from_first_release = true;
        }
    }

    /// Loses the queued writes.
    pub(super) fn cut_power(&mut self) {
        self.queue.clear();
        self.queued_comparisons.clear();
    }
}
