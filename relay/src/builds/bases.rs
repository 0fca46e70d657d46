//! The earlier versions against which HTTP writes are made, and the receipts of those writes.
//!
//! A *base* is rebuilt from the start of its document's log, until a checkpoint merges that part. A *hold* is a copy of the base's
//! state, so it delays no checkpoint, erasure or purge. Holds and receipts are in memory, or in the database that several relays share.
//! Losing either can only make a write fail.
//!
//! A base may have content that was erased since. The caller must check it against the present before any use.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use driftwood_crdt::{Delta, Doc, VersionVector};
use driftwood_net::clock::monotonic;
use driftwood_store::postgres::{
    HeldState, Hold, HoldKey, HoldLimit, HoldTicket, PostgresStore, Receipt,
};
use driftwood_store::{Store, StoreError};
use driftwood_sync::{DocumentName, PurgeId};

use super::{BUILD_FACTOR, BuildError, Builds, Needs, Reservation, merge, sealed_log};

/// The longest hold. A database keeps receipts for as long.
pub(crate) const HOLD_TIME_MAX: Duration = Duration::from_hours(1);

/// All holds take this fraction of `--memory`, and one user's holds this fraction of that.
const MEMORY_SHARE: u64 = 16;
const USER_SHARE: u64 = 4;

/// What a hold counts besides its state. It also bounds the number of holds, which each new one adds up.
const HOLD_BYTES: u64 = 4 << 10;

/// The most receipts in memory, and the most that one request reads from a database.
const RECEIPTS_MAX: usize = 8 << 10;

#[derive(Debug, thiserror::Error)]
pub(crate) enum HoldError {
    #[error("the document exceeds the {} KiB that one user may hold; read it without `hold`, or raise the relay's --memory", .0 >> 10)]
    TooLarge(u64),
    #[error("this user's holds fill their {} KiB; use a shorter `hold`, retry when some have ended, or raise the relay's --memory", .0 >> 10)]
    User(u64),
    #[error("holds fill all of their {} KiB; retry later, or raise the relay's --memory", .0 >> 10)]
    Total(u64),
}

struct Entry {
    state: HeldState,
    bytes: u64,
    /// On the monotonic clock.
    expires: Duration,
    /// Whether a write has used the base. The hold then makes room for new ones.
    is_used: bool,
}

#[derive(Default)]
struct InMemory {
    holds: BTreeMap<HoldKey, Entry>,
    /// The oldest comes first.
    receipts: VecDeque<(PurgeId, Receipt)>,
}

impl InMemory {
    /// Follows the SQL function `driftwood.hold`.
    fn hold(&mut self, hold: Hold, now: Duration) -> Option<HoldLimit> {
        let expires = now + hold.lifetime;
        if let Some(entry) = self.holds.get_mut(&hold.key) {
            (entry.expires, entry.is_used) = (entry.expires.max(expires), false);
            return None;
        }
        let exceeded = |holds: &BTreeMap<HoldKey, Entry>| {
            let (mut own, mut total) = (hold.bytes, hold.bytes);
            for (key, entry) in holds {
                own += entry.bytes * u64::from(key.user == hold.key.user);
                total += entry.bytes;
            }
            (own > hold.user_bytes_max, total > hold.bytes_max)
        };
        let (is_user_full, is_full) = exceeded(&self.holds);
        if is_user_full || is_full {
            self.holds.retain(|key, it| {
                it.expires > now && !(it.is_used && (is_full || key.user == hold.key.user))
            });
            match exceeded(&self.holds) {
                (true, _) => return Some(HoldLimit::User),
                (_, true) => return Some(HoldLimit::Total),
                _ => {}
            }
        }
        let entry = Entry {
            state: hold.state,
            bytes: hold.bytes,
            expires,
            is_used: false,
        };
        self.holds.insert(hold.key, entry);
        None
    }

    fn use_hold(&mut self, key: &HoldKey, now: Duration) -> Option<HeldState> {
        if let Some(own) = self.holds.get_mut(key) {
            own.is_used = true;
        }
        let user = Arc::default();
        let holds = self.holds.range(HoldKey { user, ..*key }..);
        let mut holds =
            holds.take_while(|(it, _)| (it.document, it.digest) == (key.document, key.digest));
        let (_, entry) = holds.find(|(_, it)| it.expires > now)?;
        Some(entry.state.clone())
    }
}

pub(crate) struct Bases {
    bytes_max: u64,
    memory: Mutex<InMemory>,
    database: OnceLock<Arc<PostgresStore>>,
    has_tables: AtomicBool,
}

fn key(name: &DocumentName, digest: u64, user: Option<&Arc<str>>) -> HoldKey {
    HoldKey {
        document: PurgeId::of(name),
        digest,
        user: user.cloned().unwrap_or_default(),
    }
}

impl Bases {
    pub(super) fn new(memory: u64) -> Self {
        Self {
            bytes_max: memory / MEMORY_SHARE,
            memory: Mutex::default(),
            database: OnceLock::new(),
            has_tables: AtomicBool::new(false),
        }
    }

    /// Keeps holds and receipts in a database, because a write can reach any of its relays.
    pub(crate) fn use_database(&self, store: &Arc<PostgresStore>) {
        self.database.get_or_init(|| Arc::clone(store));
    }

    /// A relay can run on a schema that it could not upgrade, so the first use checks for the tables.
    fn database(&self) -> Result<Option<&PostgresStore>, StoreError> {
        let database = self.database.get();
        if let Some(database) = database.filter(|_| !self.has_tables.load(Ordering::Relaxed)) {
            database.check_base_tables()?;
            self.has_tables.store(true, Ordering::Relaxed);
        }
        Ok(database.map(|it| &**it))
    }

    fn memory(&self) -> MutexGuard<'_, InMemory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Call it before building the document for [`Self::hold`].
    pub(crate) fn ticket(&self, name: &DocumentName) -> Result<HoldTicket, StoreError> {
        match self.database()? {
            Some(database) => database.hold_ticket(PurgeId::of(name)),
            None => Ok(HoldTicket::default()),
        }
    }

    /// Keeps the state of the version with this digest for a time. Without authentication, the one user may take all the room.
    pub(crate) fn hold(
        &self,
        (name, digest, user): (&DocumentName, u64, Option<&Arc<str>>),
        state: HeldState,
        lifetime: Duration,
        ticket: HoldTicket,
    ) -> Result<Result<(), HoldError>, StoreError> {
        let user_bytes_max = self.bytes_max / user.map_or(1, |_| USER_SHARE);
        let hold = Hold {
            key: key(name, digest, user),
            bytes: HOLD_BYTES + state.bytes.len() as u64,
            state,
            lifetime,
            user_bytes_max,
            bytes_max: self.bytes_max,
        };
        if hold.bytes > user_bytes_max {
            return Ok(Err(HoldError::TooLarge(user_bytes_max)));
        }
        let limit = match self.database()? {
            Some(database) => database.hold(&hold, ticket)?,
            None => self.memory().hold(hold, monotonic()),
        };
        Ok(match limit {
            None => Ok(()),
            Some(HoldLimit::User) => Err(HoldError::User(user_bytes_max)),
            Some(HoldLimit::Total) => Err(HoldError::Total(self.bytes_max)),
        })
    }

    fn use_hold(&self, key: &HoldKey) -> Result<Option<HeldState>, StoreError> {
        match self.database()? {
            Some(database) => database.use_hold(key),
            None => Ok(self.memory().use_hold(key, monotonic())),
        }
    }

    /// Stores a receipt before its write is committed. It replaces one with the same first dot, whose write was refused.
    pub(crate) fn add_receipt(
        &self,
        name: &DocumentName,
        receipt: Receipt,
    ) -> Result<(), StoreError> {
        let id = PurgeId::of(name);
        if let Some(database) = self.database()? {
            return database.add_receipt(id, receipt);
        }
        let receipts = &mut self.memory().receipts;
        receipts.retain(|(document, it)| (*document, it.first) != (id, receipt.first));
        if receipts.len() >= RECEIPTS_MAX {
            receipts.pop_front();
        }
        receipts.push_back((id, receipt));
        Ok(())
    }

    /// Returns a document's recent receipts, including those of writes that were not stored.
    pub(crate) fn receipts(&self, name: &DocumentName) -> Result<Vec<Receipt>, StoreError> {
        let id = PurgeId::of(name);
        if let Some(database) = self.database()? {
            return database.receipts(id, RECEIPTS_MAX);
        }
        let memory = self.memory();
        let receipts = memory.receipts.iter().filter(|it| it.0 == id);
        Ok(receipts.map(|it| it.1).collect())
    }

    /// Drops the holds of purged documents. In a database, a trigger does so.
    pub(crate) fn forget(&self, ids: &[PurgeId]) {
        let holds = &mut self.memory().holds;
        holds.retain(|key, _| !ids.contains(&key.document));
    }

    /// Frees what has expired.
    pub(crate) fn sweep(&self) {
        let now = monotonic();
        self.memory().holds.retain(|_, it| it.expires > now);
        let sweep = |database: &PostgresStore| database.sweep_bases(HOLD_TIME_MAX);
        if let Err(error) = self.database().and_then(|it| it.map_or(Ok(()), sweep)) {
            // The health check reports an outage, and a request reports missing tables.
            tracing::debug!(%error, "cannot delete expired holds");
        }
    }
}

/// Returns the records that lead to the version with this digest.
fn log_up_to(log: &[Arc<[u8]>], digest: u64) -> Option<&[Arc<[u8]>]> {
    let (mut version, mut sum) = (VersionVector::new(), 0u64);
    let term = |entry| VersionVector::from_iter([entry]).digest();
    for (index, record) in log.iter().enumerate() {
        // A digest is a sum over the entries. Updating it keeps a long log with many replicas from taking quadratic time.
        for (replica, seq) in Delta::span(record).ok()?.1.iter() {
            let before = version.get(replica);
            if seq > before {
                let old = if before == 0 {
                    0
                } else {
                    term((replica, before))
                };
                sum = sum.wrapping_sub(old).wrapping_add(term((replica, seq)));
                version.advance(replica, seq);
            }
        }
        if sum == digest {
            return Some(&log[..=index]);
        }
    }
    None
}

impl Builds {
    /// Builds the version of a document with this digest, for a user's write that takes `extra` bytes of memory. Returns `None` if
    /// neither a hold nor the log has that version.
    pub(crate) fn base(
        &self,
        store: &dyn Store,
        (name, digest, user): (&DocumentName, u64, Option<&Arc<str>>),
        extra: u64,
    ) -> Result<Option<(Doc, Reservation)>, BuildError> {
        let memory = |size: u64| size * BUILD_FACTOR + extra;
        if let Some(held) = self.bases.use_hold(&key(name, digest, user))? {
            let bytes = memory(held.decoded_bytes);
            if bytes > self.budget {
                return Err(BuildError::TooLarge(self.budget));
            }
            let reservation = self.reserve(bytes + held.bytes.len() as u64);
            return Ok(Some((merge(name, &[held.bytes])?, reservation)));
        }
        let needs = Needs {
            memory: &memory,
            ..Needs::default()
        };
        let build = self.load(store, name, needs)?;
        let log = log_up_to(&build.log, digest).filter(|it| !sealed_log::is_sealed(it));
        let doc = log.map(|it| merge(name, it)).transpose()?;
        Ok(doc.map(|it| (it, build.reservation)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_lasts_until_its_latest_end_and_then_makes_room() -> anyhow::Result<()> {
        let (name, seconds) = (DocumentName::new("plan")?, Duration::from_secs);
        let hold = |digest, lifetime| Hold {
            key: key(&name, digest, None),
            state: HeldState {
                bytes: Arc::default(),
                decoded_bytes: 0,
            },
            lifetime: seconds(lifetime),
            bytes: 1,
            user_bytes_max: 1,
            bytes_max: 1,
        };
        let mut memory = InMemory::default();
        for (lifetime, now) in [(10, 0), (60, 5), (1, 6)] {
            assert_eq!(memory.hold(hold(1, lifetime), seconds(now)), None);
        }
        assert_eq!(memory.hold(hold(2, 10), seconds(64)), Some(HoldLimit::User));
        let other = key(&name, 1, Some(&"ben".into()));
        assert!(memory.use_hold(&other, seconds(64)).is_some());
        assert!(memory.use_hold(&other, seconds(65)).is_none());
        assert_eq!(memory.hold(hold(2, 10), seconds(65)), None);
        Ok(())
    }
}
