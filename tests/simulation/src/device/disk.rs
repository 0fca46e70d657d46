//! One tab's view of its device's storage, for the app and the checks.

mod contents;
mod drive;
mod first_release;
mod traces;

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};

use driftwood_client_core::attachments::FileId;
use driftwood_client_core::driver::Removal as _;
use driftwood_client_core::identity::salted;
use driftwood_client_core::storage::backend::LockResult;
use driftwood_client_core::storage::store::Store;
use driftwood_client_core::storage::{removal, replica_pool};
use driftwood_crdt::{Dot, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, DocumentState};

use self::contents::Contents;
pub(crate) use self::contents::StoredCopy;
pub(super) use self::drive::Connection;
use self::drive::Drive;
use super::LocalFile;
use crate::rng::Rng;
use crate::story::{DiskFault, User};

type Versions = BTreeMap<(User, DocumentName), VersionVector>;

/// The target of a removal from a browser's storage.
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

/// A lock, which is held while a client has a strong reference to it.
pub(super) type Lock = Weak<()>;

/// What all tabs of a device share.
struct Shared {
    drive: Rc<Drive>,
    /// The last reading of the drive, and the drive's count of changes then.
    contents: RefCell<Option<(u64, Rc<Contents>)>>,
    past_records: RefCell<BTreeMap<DocumentName, Vec<Vec<u8>>>>,
    /// The evicted copies, until the checks take them.
    evicted: RefCell<Vec<(DocumentName, Rc<StoredCopy>)>>,
    /// The copies that the first release has edited.
    first_release: RefCell<BTreeSet<(User, DocumentName)>>,
    /// The lock of the tab that downloads for the workspace.
    leader: RefCell<Lock>,
    /// The number of records above which a client compacts a copy.
    records_max: usize,
}

pub(crate) struct Disk {
    shared: Rc<Shared>,
    /// The attachments. They are not in the drive, and each write to them is a transaction of its own.
    pub(crate) files: BTreeMap<(User, FileId), LocalFile>,
    /// The addresses of the app's relays.
    pub(super) relays: String,
    /// The running client's connection, and its write queue.
    connection: Option<Rc<Connection>>,
    pub(super) store: Weak<Store>,
    /// The number of removals that the client has applied, or that preceded it.
    removals_seen: usize,
    /// The changes that were stored when the client started, or that it has stored itself.
    known: Versions,
    /// The changes that the client has queued.
    queued: Versions,
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.close(0);
    }
}

impl Disk {
    pub(super) fn new(rng: Rng) -> Self {
        Self {
            shared: Rc::new(Shared {
                records_max: rng.pick(&[2, 6, usize::MAX]),
                drive: Rc::new(Drive::new(rng)),
                contents: RefCell::default(),
                past_records: RefCell::default(),
                evicted: RefCell::default(),
                first_release: RefCell::default(),
                leader: RefCell::default(),
            }),
            files: BTreeMap::new(),
            relays: String::new(),
            connection: None,
            store: Weak::new(),
            removals_seen: 0,
            known: Versions::new(),
            queued: Versions::new(),
        }
    }

    /// Returns the view of another tab.
    pub(crate) fn for_sibling(&self) -> Self {
        let mut disk = Self::new(Rng::new(0));
        disk.shared = self.shared.clone();
        disk
    }

    pub(super) fn set_time(&self, now: u64) {
        self.shared.drive.set_time(now);
    }

    /// Connects a new client. The Rust client names the user whose `folder` it opens.
    pub(super) fn open(&mut self, folder: Option<User>) -> Rc<Connection> {
        self.close(usize::MAX);
        let (contents, drive) = (self.contents(), &self.shared.drive);
        self.removals_seen = contents.removals;
        let copies = contents.copies.iter();
        self.known = (copies.map(|(key, it)| (key.clone(), it.version.clone()))).collect();
        let connection = Connection::new(drive.clone(), folder, drive.rng.fork());
        self.connection.insert(connection).clone()
    }

    /// Ends the client, and loses its write queue. Its first `survivors` running transactions still commit.
    pub(super) fn close(&mut self, survivors: usize) {
        self.connection.take().inspect(|it| it.close(survivors));
        (self.store, self.queued) = (Weak::new(), Versions::new());
    }

    /// Starts a fault that ends at a time.
    pub(crate) fn fail(&self, fault: DiskFault, until: u64) {
        self.shared.drive.fault.set(Some((fault, until)));
        self.shared.drive.room.set(0);
    }

    pub(crate) fn heal(&self) {
        self.last_fault().inspect(|it| self.fail(*it, 0));
    }

    pub(crate) fn fault(&self, now: u64) -> Option<DiskFault> {
        self.shared.drive.fault_at(now)
    }

    /// Returns the last fault, until a client has stored something after its end.
    pub(crate) fn last_fault(&self) -> Option<DiskFault> {
        Some(self.shared.drive.fault.get()?.0)
    }

    pub(crate) fn is_broken(&self, now: u64) -> bool {
        self.fault(now) == Some(DiskFault::Broken)
    }

    /// Returns how many writes have committed although they reported a failure.
    pub(crate) fn false_failures(&self) -> usize {
        self.shared.drive.false_failures.get()
    }

    pub(super) fn leader(&self) -> RefMut<'_, Lock> {
        self.shared.leader.borrow_mut()
    }

    pub(super) fn records_max(&self) -> usize {
        self.shared.records_max
    }

    /// Retires a replica ID outside the drive.
    pub(super) fn mark_retired(&self, replica: ReplicaId) {
        self.shared.drive.retired.borrow_mut().insert(replica);
    }

    /// Retires every ID that a tab has leased.
    pub(super) fn retire_leased_ids(&self) {
        for replica in self.contents().pool() {
            let name = replica_pool::lock_name(replica);
            if let LockResult::Busy = self.shared.drive.memory.borrow_mut().try_lock(&name) {
                self.mark_retired(replica);
            }
        }
    }

    /// Deletes copies on a connection of its own. Returns the entry of the removal log, unless that fails.
    pub(super) fn remove(&self, removal: &Removal) -> Option<removal::Removal> {
        let (entry, copy) = match removal {
            Removal::Destroy(user, name) => (
                removal::Removal::of(name, user.owner(), false),
                Some((name, user.owner())),
            ),
            Removal::Wipe => (removal::Removal::everything(), None),
        };
        let drive = &self.shared.drive;
        let connection = Connection::new(drive.clone(), None, drive.rng.fork());
        let result = connection.block_on(entry.execute(&connection.database(), copy, false));
        connection.close(0);
        result.is_ok().then_some(entry)
    }

    pub(super) fn on_queued(&mut self, user: User, name: &DocumentName, to: &VersionVector) {
        let key = (user, name.clone());
        self.queued.entry(key).or_default().merge(to);
    }

    pub(super) fn on_stored(&mut self, user: User, name: &DocumentName, to: &VersionVector) {
        self.known
            .entry((user, name.clone()))
            .or_default()
            .merge(to);
    }

    /// Records that a write has succeeded.
    pub(super) fn on_written(&self, now: u64) {
        (self.shared.drive.fault).update(|fault| fault.filter(|it| now < it.1));
    }

    /// Records that the client has applied an entry of the removal log, and has dropped its queued writes to those copies.
    pub(super) fn on_removal(&mut self, removal: &removal::Removal) {
        let applied = self.store.upgrade().map_or(0, |it| it.removals_seen());
        self.removals_seen = self.removals_seen.max(applied);
        (self.queued).retain(|(user, name), _| !removal.covers(name, user.owner()));
    }

    pub(crate) fn has_new_removals(&self) -> bool {
        self.removals_seen < self.contents().removals
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.store.upgrade().is_none_or(|it| it.is_idle())
    }

    /// Returns what has been committed.
    pub(crate) fn contents(&self) -> Rc<Contents> {
        let (drive, mut last) = (&self.shared.drive, self.shared.contents.borrow_mut());
        if let Some((_, contents)) = last.as_ref().filter(|it| it.0 == drive.changes.get()) {
            return contents.clone();
        }
        let contents = Rc::new(Contents::read(drive, last.as_ref().map(|it| &*it.1)));
        if let Some((_, before)) = &*last {
            for (_, removal) in contents
                .evictions
                .iter()
                .filter(|it| it.0 >= before.removals)
            {
                let gone = (before.copies.iter())
                    .filter(|((user, name), _)| removal.evicts(name, user.owner()));
                (self.shared.evicted.borrow_mut())
                    .extend(gone.map(|(key, copy)| (key.1.clone(), copy.clone())));
            }
        }
        let mut past = self.shared.past_records.borrow_mut();
        for ((_, name), copy) in &contents.copies {
            let past = past.entry(name.clone()).or_default();
            for (_, record) in &copy.records {
                if !past.contains(record) {
                    past.push(record.clone());
                }
            }
        }
        last.insert((drive.changes.get(), contents)).1.clone()
    }

    /// Returns the copies that were evicted since the last call.
    pub(crate) fn take_evicted(&self) -> Vec<(DocumentName, Rc<StoredCopy>)> {
        self.contents();
        self.shared.evicted.take()
    }

    fn own_copy(&self, owner: User, name: &DocumentName) -> Option<Rc<StoredCopy>> {
        self.contents().copies.get(&(owner, name.clone())).cloned()
    }

    /// Returns a user's copy, or else the guest copy that the user would adopt.
    pub(crate) fn copy(&self, user: User, name: &DocumentName) -> Option<Rc<StoredCopy>> {
        (self.own_copy(user, name)).or_else(|| self.own_copy(User::Guest, name))
    }

    /// Returns whether a copy has changes of the first release that a relay may lack, and that no outbox entry lists.
    pub(crate) fn has_unsent_of_first_release(&self, user: User, name: &DocumentName) -> bool {
        let is_edited = (self.shared.first_release.borrow()).contains(&(user, name.clone()));
        is_edited
            && self.copy(user, name).is_some_and(|it| {
                it.origin.is_none() && it.outbox.is_empty() && !it.acks.relay.includes(&it.version)
            })
    }

    /// Returns whether a later client could lease the ID under which a copy has this change.
    pub(crate) fn has_pooled(&self, user: User, name: &DocumentName, dot: Dot) -> bool {
        let (salt, pool) = (
            self.copy(user, name).and_then(|it| it.salt),
            self.contents().pool(),
        );
        salt.is_some_and(|salt| pool.iter().any(|it| salted(*it, salt) == dot.replica))
    }

    /// Returns the changes in a user's copy and in the guest copy.
    pub(crate) fn version(&self, user: User, name: &DocumentName) -> VersionVector {
        let mut version = VersionVector::new();
        for ((owner, other), copy) in &self.contents().copies {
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
        (self.queued.get(&(user, name.clone()))).inspect(|it| version.merge(it));
        version
    }

    /// Returns the documents of which a user or the guest has content.
    pub(crate) fn names(&self, user: User) -> Vec<DocumentName> {
        let contents = self.contents();
        let filled = contents.copies.iter().filter(|it| !it.1.version.is_empty());
        let visible = filled.filter(|((owner, _), _)| [user, User::Guest].contains(owner));
        visible.map(|((_, name), _)| name.clone()).collect()
    }

    /// Returns whether a user's stored listing of the app's relay shows a purge.
    pub(crate) fn lists_as_purged(&self, user: User, name: &DocumentName) -> bool {
        let contents = self.contents();
        let own = (contents.listings().iter()).filter(|it| it.0 == user && it.1 == self.relays);
        own.flat_map(|it| &it.2).any(|it| {
            let mut entry = it.clone();
            // An entry shows a purge only while it has a local copy.
            entry.set_stored(&[(ReplicaId::new(0), 1)].into_iter().collect());
            entry.name() == name && entry.state() == DocumentState::Purged
        })
    }
}
