//! A drive's data, as a new connection would read it. The checks use it, and it causes no transaction on the drive.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use driftwood_client_core::Acks;
use driftwood_client_core::account::Destination;
use driftwood_client_core::refused::{BLOCKED, Entry, Plan};
use driftwood_client_core::storage::copy::{self, Head};
use driftwood_client_core::storage::database::{Database, Freshness};
use driftwood_client_core::storage::layout::{CopyId, EXPIRED, JOURNALS};
use driftwood_client_core::storage::loading::{self, Records};
use driftwood_client_core::storage::view::View;
use driftwood_client_core::storage::{
    inventory, listing, provenance, removal, replica_pool, set_aside,
};
use driftwood_crdt::{Doc, ReplicaId, SetAside, VersionVector};
use driftwood_sync::{DocumentName, WorkspaceEntry};

use super::drive::{Connection, Drive};
use crate::rng::Rng;
use crate::story::User;

const OWNERS: [User; 3] = [User::Ann, User::Bob, User::Guest];

/// One user's copy of a document.
#[derive(Default)]
pub(crate) struct StoredCopy {
    pub(crate) records: Records,
    /// The changes that the records really hold, whatever the head says.
    pub(crate) version: VersionVector,
    pub(crate) acks: Acks,
    pub(in crate::device) salt: Option<u64>,
    pub(in crate::device) outbox: Vec<Destination>,
    pub(in crate::device) origin: Option<Destination>,
    pub(crate) journal: Option<Vec<u8>>,
    /// The snapshot from before an expiry.
    pub(crate) expired: Option<Vec<u8>>,
}

impl StoredCopy {
    fn read(view: &View<'_>, id: &CopyId) -> Self {
        let stored = copy::StoredCopy::read(view, id);
        let row = |section| Some(view.row(id.row(section))?.bytes().into_owned());
        let (acks, salt) = stored.head.metadata.unzip();
        Self {
            records: stored.records,
            version: VersionVector::new(),
            acks: acks.unwrap_or_default(),
            salt,
            outbox: stored.outbox.into_iter().map(|it| it.1).collect(),
            origin: stored.head.origin,
            journal: row(JOURNALS),
            expired: row(EXPIRED),
        }
    }

    pub(crate) fn load(&self, replica: ReplicaId) -> Doc {
        let loaded = loading::load(replica, &self.records, &self.version);
        loaded.expect("the format is known").doc
    }

    /// Returns whether the next client that loads the copy will compact it, in order to remove erased content.
    pub(crate) fn awaits_compaction(&self) -> bool {
        loading::load(ReplicaId::new(0), &self.records, &self.version).is_ok_and(|it| it.has_erased)
    }
}

/// A stored listing, with its owner and the addresses of its relays.
pub(crate) type Listing = (User, String, Vec<WorkspaceEntry>);

pub(crate) struct Contents {
    pub(crate) copies: BTreeMap<(User, DocumentName), Rc<StoredCopy>>,
    /// The length of the removal log.
    pub(super) removals: usize,
    /// The evictions in it, with their indexes.
    pub(super) evictions: Vec<(usize, removal::Removal)>,
    /// The [entry](Plan::entry) of each replacement in it.
    pub(crate) plans: Vec<u64>,
    /// Those of the replacements that have removed a copy for lack of access.
    pub(crate) revocations: Vec<u64>,
    listings: OnceCell<Vec<Listing>>,
    unsent: [OnceCell<Vec<DocumentName>>; OWNERS.len()],
    connection: Rc<Connection>,
    database: Rc<Database>,
}

impl Contents {
    /// Reads a drive. `previous` saves the loading of copies whose records are the same.
    pub(super) fn read(drive: &Rc<Drive>, previous: Option<&Self>) -> Self {
        let rows = Rc::new(RefCell::new(drive.memory.borrow().clone()));
        let connection = Connection::new(drive.clone(), None, Rng::new(drive.changes.get()));
        let mut contents = Self {
            copies: BTreeMap::new(),
            removals: 0,
            evictions: Vec::new(),
            plans: Vec::new(),
            revocations: Vec::new(),
            listings: OnceCell::new(),
            unsent: Default::default(),
            database: Database::new(Box::new(rows), connection.clone()),
            connection,
        };
        let migrated = contents.connection.block_on(contents.database.migrate());
        migrated.expect("the rows can be migrated");
        let log = contents.query(|view| removal::read_log(view, 0));
        let plans = log
            .iter()
            .filter_map(|it| Plan::decode(it.1.plan.as_ref()?).ok());
        let revocations = plans.clone().filter(|it| it.is_revocation);
        contents.revocations = revocations.map(|it| it.entry).collect();
        (contents.removals, contents.plans) = (log.len(), plans.map(|it| it.entry).collect());
        contents.evictions = log.into_iter().filter(|it| it.1.is_eviction).collect();
        for (key, mut copy) in contents.query(read_copies) {
            let same = previous.and_then(|it| it.copies.get(&key));
            copy.version = match same.filter(|it| it.records == copy.records) {
                Some(same) => same.version.clone(),
                None => copy.load(ReplicaId::new(0)).version().clone(),
            };
            contents.copies.insert(key, Rc::new(copy));
        }
        contents
    }

    pub(in crate::device) fn query<T>(&self, query: impl Fn(&View<'_>) -> T) -> T {
        let result = (self.connection).block_on(self.database.read_as(Freshness::Own, query));
        assert_eq!(self.database.damage(), None, "no story damages a row");
        result.expect("the rows can be read")
    }

    /// Returns the replica IDs that a browser's client could lease.
    pub(super) fn pool(&self) -> Vec<ReplicaId> {
        let ids = self.connection.block_on(replica_pool::ids(&self.database));
        ids.expect("the rows can be read")
    }

    /// Returns the stored part of a browser's `unsent()`.
    pub(in crate::device) fn unsent(&self, user: User) -> &[DocumentName] {
        let read = || self.query(|view| inventory::unsent(view, user.owner()));
        self.unsent[user as usize].get_or_init(read)
    }

    /// Returns the refused work that has left a user's copy of a document.
    pub(crate) fn refused(&self, user: User, name: &DocumentName) -> Vec<SetAside> {
        let rows = self.query(|view| set_aside::entries(view, user.owner()));
        let own = rows.iter().filter(|it| it.0 == *name);
        let entries = own.map(|it| Entry::decode(&it.1).expect("no story damages a row"));
        let left = entries.filter(|it| it.id != BLOCKED);
        (left.map(|it| SetAside::decode(&it.work).expect("it was encoded here"))).collect()
    }

    /// Returns whether the app finds a document's changes listed as blocked.
    pub(crate) fn is_blocked(&self, user: User, name: &DocumentName) -> bool {
        let rows = self.query(|view| set_aside::entries(view, user.owner()));
        let mut own = rows.iter().filter(|it| it.0 == *name);
        own.any(|it| Entry::decode(&it.1).is_ok_and(|it| it.id == BLOCKED))
    }

    pub(crate) fn listings(&self) -> &[Listing] {
        self.listings.get_or_init(|| self.query(read_listings))
    }
}

fn read_copies(view: &View<'_>) -> Vec<((User, DocumentName), StoredCopy)> {
    let mut copies = Vec::new();
    for user in OWNERS {
        Head::scan(view, user.owner(), "", &mut |name, _| {
            let copy = StoredCopy::read(view, &CopyId::new(user.owner(), &name));
            copies.push(((user, name), copy));
        });
    }
    copies
}

fn read_listings(view: &View<'_>) -> Vec<Listing> {
    let mut listings = Vec::new();
    for user in OWNERS {
        for (prefix, relays) in provenance::known_relays(view, user.owner(), "").listings {
            let listing = listing::read(view, user.owner(), &prefix, std::slice::from_ref(&relays));
            listings.extend(listing.map(|it| (user, relays, it.listing.entries)));
        }
    }
    listings
}
