//! The durable storage of a device. Writes are queued, and become durable together or not at all.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use driftwood_client_core::account::Destination;
use driftwood_client_core::attachments::FileId;
use driftwood_client_core::driver::io::OutboxRow;
use driftwood_client_core::driver::{self, RemovalKind};
use driftwood_client_core::gc::Scan;
use driftwood_client_core::identity::salted;
use driftwood_client_core::{Acks, ComparisonState, journal};
use driftwood_crdt::{Delta, Doc, Dot, ReplicaId, VersionVector};
use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{DocumentName, DocumentState, KeyUse, WorkspaceEntry};

use super::LocalFile;
use crate::story::{DiskFault, User};

/// One user's copy of a document.
#[derive(Clone, Default)]
pub(crate) struct StoredCopy {
    snapshot: Option<Vec<u8>>,
    /// The states from before garbage collections, for the deltas of a sibling tab that still has their tombstones. A browser
    /// limits their life, by the rules of `wasm/src/runtime/document/gc.rs`.
    backups: Vec<Arc<[u8]>>,
    /// Such a copy keeps the tombstones of erased content when it loads its snapshot.
    is_encrypted: bool,
    deltas: Vec<Arc<[u8]>>,
    pub(crate) version: VersionVector,
    pub(crate) acks: Acks,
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
    pub(super) fn of(name: &DocumentName, doc: &Doc) -> Self {
        Self {
            is_encrypted: is_reserved(name.as_str()),
            snapshot: Some(doc.save()),
            version: doc.version().clone(),
            ..Self::default()
        }
    }

    /// Returns the deltas in reverse, because the browser's database does not keep their order.
    pub(super) fn log(&self) -> Vec<&[u8]> {
        self.deltas.iter().rev().map(|it| &**it).collect()
    }

    pub(super) fn bytes(&self) -> usize {
        let deltas = self.deltas.iter().map(|it| it.len());
        deltas.chain(self.snapshot.as_ref().map(Vec::len)).sum()
    }

    /// Replaces the records with a snapshot, after adding them to the journal.
    fn compact(&mut self, snapshot: Vec<u8>) {
        if let Some(stored) = &self.journal {
            let extended = journal::load(stored, &self.log(), &self.load(ReplicaId::new(0)));
            self.journal = Some(extended.expect("the journal is intact").to_bytes());
        }
        (self.snapshot, self.deltas) = (Some(snapshot), Vec::new());
    }

    pub(crate) fn has_unsent_of_first_release(&self) -> bool {
        self.is_from_first_release && !self.acks.relay.includes(&self.version)
    }

    pub(super) fn has_local_changes(&self) -> bool {
        driver::has_local_changes(self.origin.as_ref(), &self.acks)
    }

    /// Adds the content of another copy.
    pub(super) fn combine(&mut self, other: &Self) {
        if !self.version.includes(&other.version) {
            let whole = other.load(ReplicaId::new(0)).encode_whole();
            self.deltas.push(whole.into());
            self.version.merge(&other.version);
        }
    }

    pub(crate) fn load(&self, replica: ReplicaId) -> Doc {
        let mut doc = match &self.snapshot {
            Some(snapshot) => Doc::load_with(replica, snapshot, true, self.is_encrypted)
                .expect("a stored snapshot loads"),
            None => Doc::new(replica),
        };
        doc.keep_tombstones(true);
        for (index, delta) in self.deltas.iter().enumerate() {
            let merged = doc.merge_without_events(delta).or_else(|_| {
                // As in the browser, a delta that repeats changes supplies the tombstones that an earlier download left out.
                for earlier in self.backups.iter().chain(&self.deltas[..index]) {
                    let earlier = Delta::decode(earlier).expect("it has been merged");
                    let _checked_by_the_merge = doc.restore_tombstones(&earlier);
                }
                doc.merge_without_events(delta)
            });
            merged.expect("a device's log can always be loaded");
        }
        doc
    }
}

pub(super) enum Write {
    /// A delta, and the version entries that it raises.
    Delta(Arc<[u8]>, VersionVector),
    /// A saved document that replaces all earlier records, unless another tab has added to this version.
    Snapshot(Vec<u8>, VersionVector),
    Backup(Arc<[u8]>),
    /// Moves a guest copy to a user, with a new salt. It is not repeated after a failure.
    Adopt(User, u64),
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

/// An entry of a browser's removal log.
#[derive(Clone, Debug)]
pub(crate) enum Removal {
    /// A user's copy of a document, and the guest copy.
    Destroy(User, DocumentName),
    Wipe,
}

impl Removal {
    pub(crate) fn removes(&self, owner: User, name: &DocumentName) -> bool {
        match self {
            Self::Destroy(user, document) => {
                document == name && [*user, User::Guest].contains(&owner)
            }
            Self::Wipe => true,
        }
    }
}

impl driver::Removal for Removal {
    fn kind(&self) -> RemovalKind {
        match self {
            Self::Destroy(..) => RemovalKind::Destroy,
            Self::Wipe => RemovalKind::Wipe,
        }
    }

    fn covers(&self, name: &DocumentName, owner: Option<&str>) -> bool {
        let user = User::ALL.into_iter().find(|it| Some(it.name()) == owner);
        self.removes(user.unwrap_or(User::Guest), name)
    }
}

/// A lock, which is held while a client has a strong reference to it.
pub(super) type Lock = Weak<()>;

/// Takes a lock, unless it is held.
pub(super) fn try_lock(lock: &mut Lock) -> Option<Rc<()>> {
    let guard = (lock.strong_count() == 0).then(Rc::default)?;
    *lock = Rc::downgrade(&guard);
    Some(guard)
}

/// What all tabs of a device share.
#[derive(Clone, Default)]
pub(crate) struct Shared {
    pub(crate) copies: BTreeMap<(User, DocumentName), StoredCopy>,
    /// The reusable replica IDs of a user's folder, or with `None` of the browser's database.
    pub(super) pool: Vec<(Option<User>, ReplicaId, Lock)>,
    /// The lock of the tab that downloads for the workspace.
    pub(super) leader: Lock,
    pub(crate) listings: BTreeMap<User, Vec<WorkspaceEntry>>,
    pub(super) comparisons: BTreeMap<User, ComparisonState>,
    /// The earlier addresses of the relay, with the epochs that each user has met there.
    pub(super) earlier_relays: Vec<(User, String, Vec<u64>)>,
    /// Pairs of an address and an earlier one whose copies it may have.
    pub(super) related: Vec<(String, String)>,
    pub(super) key_history: Vec<KeyUse>,
    /// The attachments. Each write to them is a transaction of its own.
    pub(crate) files: BTreeMap<(User, FileId), LocalFile>,
    removals: Vec<Removal>,
    /// The last fault and when it ends, until a commit succeeds after that time.
    pub(crate) fault: Option<(DiskFault, u64)>,
}

impl Shared {
    fn adopt(&mut self, name: DocumentName, heir: User, salt: u64) {
        let guest = self.copies.remove(&(User::Guest, name.clone()));
        let Some(mut guest) = guest.filter(|it| !it.version.is_empty()) else {
            return;
        };
        if let Some(own) = self.copies.get_mut(&(heir, name.clone())) {
            own.combine(&guest);
            own.outbox.append(&mut guest.outbox);
        } else {
            guest.salt = Some(salt);
            self.copies.insert((heir, name), guest);
        }
    }
}

/// The writes that belong to no document. They become durable together with the queue.
#[derive(Default)]
pub(super) struct Records {
    pub(super) comparisons: BTreeMap<User, ComparisonState>,
    pub(super) related: Vec<(String, String)>,
    /// The replica ID that returns to a browser's pool. A failure drops it.
    pub(super) returned_id: Option<(ReplicaId, Lock)>,
}

/// One tab's view of the disk, and its write queue.
#[derive(Default)]
pub(crate) struct Disk {
    /// A write makes a new value, which the world hands to the sibling tab before that tab runs.
    pub(crate) shared: Rc<Shared>,
    queue: Vec<(User, DocumentName, Write)>,
    pub(super) records: Records,
    /// The number of removals that the client has applied.
    removals_seen: usize,
    /// The changes that were stored when the client started, or that it has stored itself.
    known: Flushed,
}

impl Deref for Disk {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

impl DerefMut for Disk {
    fn deref_mut(&mut self) -> &mut Shared {
        Rc::make_mut(&mut self.shared)
    }
}

impl Disk {
    pub(crate) fn fault(&self, now: u64) -> Option<DiskFault> {
        let (fault, until) = self.fault?;
        (now < until).then_some(fault)
    }

    pub(crate) fn is_broken(&self, now: u64) -> bool {
        self.fault(now) == Some(DiskFault::Broken)
    }

    pub(super) fn own_copy(&self, owner: User, name: &DocumentName) -> Option<&StoredCopy> {
        self.copies.get(&(owner, name.clone()))
    }

    /// Returns a user's copy, or else the guest copy that the user would adopt.
    pub(crate) fn copy(&self, user: User, name: &DocumentName) -> Option<&StoredCopy> {
        (self.own_copy(user, name)).or_else(|| self.own_copy(User::Guest, name))
    }

    /// Returns whether a later client could lease the ID under which a copy has this change.
    pub(crate) fn has_pooled(&self, user: User, name: &DocumentName, dot: Dot) -> bool {
        let salt = self.copy(user, name).and_then(|it| it.salt);
        salt.is_some_and(|salt| self.pool.iter().any(|it| salted(it.1, salt) == dot.replica))
    }

    /// Returns the changes in a user's copy and in the guest copy.
    pub(crate) fn version(&self, user: User, name: &DocumentName) -> VersionVector {
        let mut version = VersionVector::new();
        for ((owner, other), copy) in &self.copies {
            if [user, User::Guest].contains(owner) && other == name {
                version.merge(&copy.version);
            }
        }
        version
    }

    /// As [`Self::version`], but without the changes that only a sibling tab has stored since the client started.
    pub(crate) fn known_version(&self, user: User, name: &DocumentName) -> VersionVector {
        let known = self.known.get(&(user, name.clone()));
        let seen = |(replica, seq): (_, u64)| Some((replica, seq.min(known?.get(replica))));
        let stored = self.version(user, name);
        stored
            .iter()
            .filter_map(seen)
            .filter(|it| it.1 > 0)
            .collect()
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

    fn visible_to(&self, user: User) -> impl Iterator<Item = (&DocumentName, &StoredCopy)> {
        let all = self.copies.iter();
        all.filter(move |((owner, _), _)| [user, User::Guest].contains(owner))
            .map(|((_, name), copy)| (name, copy))
    }

    /// Returns the documents of which a user or the guest has content.
    pub(crate) fn names(&self, user: User) -> Vec<DocumentName> {
        let filled = self.visible_to(user).filter(|it| !it.1.version.is_empty());
        filled.map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn outbox(&self, user: User) -> Vec<OutboxRow> {
        let mut rows = Vec::new();
        for (name, copy) in self.visible_to(user) {
            rows.extend(copy.outbox.values().map(|it| OutboxRow {
                name: name.clone(),
                destination: it.clone(),
            }));
        }
        rows
    }

    /// Returns whether a user's stored listing shows a purge.
    pub(crate) fn lists_as_purged(&self, user: User, name: &DocumentName) -> bool {
        let mut entries = self.listings.get(&user).into_iter().flatten();
        entries.any(|it| {
            let mut entry = it.clone();
            // An entry shows a purge only while it has a local copy.
            entry.set_stored(&[(ReplicaId::new(0), 1)].into_iter().collect());
            entry.name() == name && entry.state() == DocumentState::Purged
        })
    }

    /// Returns the copies that a browser compares with a relay, as `wasm/src/storage/comparison.rs` selects them.
    pub(super) fn copies_for(
        &self,
        user: User,
        connection: &Destination,
        is_first: bool,
    ) -> Vec<DocumentName> {
        let belongs = |copy: &StoredCopy| match &copy.origin {
            Some(origin) if !driver::marks_empty_copy(origin) => origin.is_for(connection),
            _ => !copy.acks.relay.is_empty() && (!is_first || copy.has_unsent_of_first_release()),
        };
        let mut names = self.names(user);
        names.retain(|name| {
            self.own_copy(user, name).is_some_and(belongs) && !self.lists_as_purged(user, name)
        });
        names
    }

    /// Deletes copies and logs that, in one transaction.
    pub(super) fn remove(&mut self, removal: Removal) {
        self.copies
            .retain(|(owner, name), _| !removal.removes(*owner, name));
        if let Removal::Wipe = removal {
            self.listings.clear();
            self.comparisons.clear();
            self.earlier_relays.clear();
            self.related.clear();
            self.key_history.clear();
            self.pool.clear();
        }
        self.removals.push(removal);
    }

    pub(crate) fn has_new_removals(&self) -> bool {
        self.removals_seen < self.removals.len()
    }

    /// Returns the next removal that the client has not applied, and drops its queued writes to those copies.
    pub(super) fn next_removal(&mut self) -> Option<Removal> {
        let removal = self.removals.get(self.removals_seen)?.clone();
        self.removals_seen += 1;
        self.queue
            .retain(|(owner, name, _)| !removal.removes(*owner, name));
        if let Removal::Wipe = removal {
            self.records = Records::default();
        }
        Some(removal)
    }

    /// Prepares the view of a new client.
    pub(super) fn open(&mut self) {
        self.removals_seen = self.removals.len();
        let copies = self.copies.iter();
        self.known = copies
            .map(|(key, copy)| (key.clone(), copy.version.clone()))
            .collect();
    }

    /// Returns the last acknowledgements that wait to be written.
    pub(super) fn queued_acks(&self, user: User, name: &DocumentName) -> Option<&Acks> {
        self.queue.iter().rev().find_map(|write| match write {
            (owner, other, Write::Acks(acks)) if *owner == user && other == name => Some(acks),
            _ => None,
        })
    }

    /// Returns whether the queue writes the outbox entry with this key.
    pub(super) fn has_queued_entry(&self, key: &str) -> bool {
        let mut writes = self.queue.iter().rev();
        let last = writes.find_map(|write| match &write.2 {
            Write::Outbox(other, entry) if other == key => Some(entry.is_some()),
            _ => None,
        });
        last == Some(true)
    }

    pub(super) fn put(&mut self, user: User, name: &DocumentName, write: Write) {
        self.queue.push((user, name.clone(), write));
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.queue.is_empty()
            && self.records.comparisons.is_empty()
            && self.records.related.is_empty()
            && self.records.returned_id.is_none()
    }

    /// Makes the queued writes durable. After a failure they stay queued.
    pub(super) fn commit(&mut self, now: u64) -> Option<Flushed> {
        if self.fault(now).is_some() && !self.is_idle() {
            self.queue.retain(|it| !matches!(it.2, Write::Adopt(..)));
            self.records.returned_id = None;
            return None;
        }
        // The log fences every write, also that of a client which ends before it can react.
        while self.next_removal().is_some() {}
        let shared = Rc::make_mut(&mut self.shared);
        shared.fault.take_if(|(_, until)| *until <= now);
        if let Some((replica, lock)) = self.records.returned_id.take() {
            shared.pool.retain(|it| it.1 != replica);
            shared.pool.push((None, replica, lock));
        }
        shared.comparisons.append(&mut self.records.comparisons);
        shared.related.append(&mut self.records.related);
        let mut flushed = Flushed::new();
        for (user, name, write) in self.queue.drain(..) {
            let copy = shared.copies.entry((user, name.clone())).or_default();
            copy.is_encrypted = is_reserved(name.as_str());
            match write {
                Write::Delta(delta, to) => {
                    copy.deltas.push(delta);
                    copy.version.merge(&to);
                    let key = (user, name);
                    self.known.entry(key.clone()).or_default().merge(&to);
                    flushed.entry(key).or_default().merge(&to);
                }
                Write::Snapshot(saved, version) if version == copy.version => copy.compact(saved),
                Write::Snapshot(..) => {}
                Write::Backup(state) => copy.backups.push(state),
                Write::Adopt(heir, salt) => shared.adopt(name, heir, salt),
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

    /// Returns a copy with the queued deltas and journal.
    pub(super) fn upcoming(&self, user: User, name: &DocumentName) -> StoredCopy {
        let mut copy = self.copy(user, name).cloned().unwrap_or_default();
        for (_, _, write) in self.queue.iter().filter(|it| it.0 == user && it.1 == *name) {
            match write {
                Write::Delta(delta, _) => copy.deltas.push(delta.clone()),
                Write::Journal(journal) => copy.journal = Some(journal.clone()),
                _ => {}
            }
        }
        copy
    }

    /// Runs a transaction past the queue, which is not repeated. Returns whether it succeeded.
    pub(super) fn write_unqueued(
        &mut self,
        now: u64,
        writes: Vec<(User, DocumentName, Write)>,
    ) -> bool {
        if writes.is_empty() || self.fault(now).is_some() || self.has_new_removals() {
            return false;
        }
        let queued = std::mem::replace(&mut self.queue, writes);
        let records = std::mem::take(&mut self.records);
        let is_written = self.commit(now).is_some();
        (self.queue, self.records) = (queued, records);
        is_written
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
        self.records = Records::default();
    }
}
