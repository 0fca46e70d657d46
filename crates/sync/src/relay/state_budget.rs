//! Bounds the connection state that each user holds on a relay: links, open documents, version
//! vectors, presence and subscriptions.
//!
//! Nothing tracks when that state shrinks. Each message adds an upper bound of its effect to an
//! estimate, and the relay counts the real state once the estimate passes a limit. A count is repeated
//! only after the estimate has grown by a sixteenth of the limit, or after a second, which bounds its cost.

use std::time::Duration;

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};

use crate::base::ids::LinkId;
use crate::base::memory::{MemoryLimits, User};
use crate::base::time::Time;
use crate::relay::listings::Listings;
use crate::state::context::Context;

/// The estimated memory, in bytes, of a link and of each other kind of connection state. The estimates include what the
/// I/O layer allocates.
const LINK_BYTES: u64 = 16 << 10;
const GRANT_BYTES: u64 = 256;
pub(crate) const OPEN_BYTES: u64 = 2 << 10;
pub(crate) const PRESENCE_BYTES: u64 = 256;
/// The estimated bytes of a version vector entry, a pending acknowledgement or a requested tombstone.
pub(crate) const ENTRY_BYTES: u64 = 32;

const RECOUNT_INTERVAL: Duration = Duration::from_secs(1);

/// Some state stays in memory for a while after its document is closed. Each user has an allowance for such state,
/// which refills completely in this time.
const LINGER_TIME: Duration = Duration::from_secs(10);

/// How close memory use is to a limit: the user's own limit or the limit for all users, whichever is closer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pressure {
    Low,
    /// Memory use is at the limit: new documents, presence and subscriptions are refused.
    Full,
    /// Memory use is an eighth above the limit: new links are refused too.
    Overfull,
    /// Memory use is a quarter above the limit: a link that adds state is closed.
    Critical,
}

#[derive(Debug)]
pub(crate) struct StateBudget {
    limits: MemoryLimits,
    users: BTreeMap<User, Account>,
    total: Estimate,
    /// For each user, the time by which the memory of all its closed documents will have been freed. A `Duration`
    /// has a finer resolution than [`Time`].
    lingering: BTreeMap<User, Duration>,
}

#[derive(Debug, Default)]
struct Account {
    links: BTreeSet<LinkId>,
    estimate: Estimate,
}

#[derive(Debug, Default)]
struct Estimate {
    bytes: u64,
    /// The estimated bytes added since the real state was last counted.
    added: u64,
    counted: Time,
}

impl Estimate {
    fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.added += bytes;
    }

    fn is_due(&self, now: Time, limit: u64) -> bool {
        self.bytes > limit && (self.added >= limit / 16 || now >= self.counted + RECOUNT_INTERVAL)
    }

    fn exact(bytes: u64, counted: Time) -> Self {
        Self {
            bytes,
            added: 0,
            counted,
        }
    }

    fn pressure(&self, limit: u64) -> Pressure {
        match self.bytes.checked_sub(limit) {
            None | Some(0) => Pressure::Low,
            Some(excess) if excess <= limit / 8 => Pressure::Full,
            Some(excess) if excess <= limit / 4 => Pressure::Overfull,
            Some(_) => Pressure::Critical,
        }
    }
}

impl StateBudget {
    pub(crate) fn new(limits: MemoryLimits) -> Self {
        Self {
            limits,
            users: BTreeMap::new(),
            total: Estimate::default(),
            lingering: BTreeMap::new(),
        }
    }

    pub(crate) fn add_link(&mut self, link: LinkId, user: &User) {
        self.users
            .entry(user.clone())
            .or_default()
            .links
            .insert(link);
        self.add(user, LINK_BYTES);
    }

    /// Releases a link's bytes. Call it while the link's state still exists.
    pub(crate) fn remove_link(&mut self, cx: &Context, listings: &Listings, link: LinkId) {
        let Some(user) = cx.user(link) else { return };
        let Some(account) = self.users.get_mut(&user) else {
            return;
        };
        if !account.links.remove(&link) {
            return;
        }
        let mut freed = account.estimate.bytes;
        if account.links.is_empty() {
            self.users.remove(&user);
        } else {
            freed = freed.min(link_bytes(cx, listings, link));
            account.estimate.bytes -= freed;
        }
        self.total.bytes -= freed;
    }

    /// Adds `bytes` to the estimated memory use of a user and of all users. `bytes` is an upper bound of the memory
    /// that handling one message has allocated.
    pub(crate) fn add(&mut self, user: &User, bytes: u64) {
        if let Some(account) = self.users.get_mut(user) {
            account.estimate.add(bytes);
            self.total.add(bytes);
        }
    }

    /// Lowers a user's estimated memory use by the `bytes` that closing something has freed, so that the user can open
    /// something else at once.
    pub(crate) fn closed(&mut self, user: &User, bytes: u64) {
        if let Some(account) = self.users.get_mut(user) {
            let freed = bytes.min(account.estimate.bytes);
            account.estimate.bytes -= freed;
            self.total.bytes -= freed;
        }
    }

    /// How close the user is to a memory limit, and the value of that limit.
    pub(crate) fn pressure(
        &mut self,
        cx: &Context,
        listings: &Listings,
        user: &User,
    ) -> (Pressure, u64) {
        let all = self.limits.state_bytes;
        let share = self.limits.share(user, all);
        let count = |account: &mut Account| {
            let links = account.links.iter();
            let bytes = links.map(|&link| link_bytes(cx, listings, link)).sum();
            account.estimate = Estimate::exact(bytes, cx.now);
            bytes
        };
        if self.total.is_due(cx.now, all) {
            let bytes = self.users.values_mut().map(count).sum();
            self.total = Estimate::exact(bytes, cx.now);
        }
        let mut own = Pressure::Low;
        if let Some(account) = self.users.get_mut(user) {
            if account.estimate.is_due(cx.now, share) {
                self.total.bytes -= account.estimate.bytes;
                self.total.bytes += count(account);
            }
            own = account.estimate.pressure(share);
        }
        match self.total.pressure(all) {
            total if total > own => (total, all),
            _ => (own, share),
        }
    }

    /// Charges a user for memory that stays allocated for a while after a document is closed. Fails with the
    /// user's limit if too much such memory may still be allocated.
    pub(crate) fn linger(&mut self, now: Time, user: &User, bytes: u64) -> Result<(), u64> {
        let share = self.limits.share(user, self.limits.state_bytes).max(1);
        let now = Duration::from_millis(now.as_millis());
        let cost = Duration::from_nanos(LINGER_TIME.as_nanos() as u64 * bytes / share);
        let until = self.lingering.get(user).map_or(now, |&it| it.max(now)) + cost;
        if until > now + LINGER_TIME {
            return Err(share);
        }
        let is_new = self.lingering.insert(user.clone(), until).is_none();
        if is_new && self.lingering.len().is_power_of_two() {
            self.lingering.retain(|_, until| *until > now);
        }
        Ok(())
    }
}

/// The estimated memory of everything that the relay keeps for a link. O(its documents).
fn link_bytes(cx: &Context, listings: &Listings, link: LinkId) -> u64 {
    let Some(session) = cx.links.get(&link) else {
        return 0;
    };
    let grants = session.rights.as_ref().map_or(0, |it| it.grants.len());
    let mut bytes = LINK_BYTES + GRANT_BYTES * grants as u64 + listings.link_bytes(link);
    if let Some(access) = &session.access {
        bytes += OPEN_BYTES * access.parked_count() as u64;
        bytes += ENTRY_BYTES * access.parked_entries() as u64;
    }
    let documents = session.documents.iter();
    for document in documents.filter_map(|&key| cx.documents.get(key)) {
        let entries = document.peers.get(&link).map_or(0, |it| it.entries());
        bytes += OPEN_BYTES + ENTRY_BYTES * entries as u64;
        if cx.is_shared() {
            // A relay on a shared store keeps a document in memory only while it is open, so its subscribers share
            // the cost of its version vectors.
            bytes += ENTRY_BYTES * 4 * document.version.len() as u64
                / document.peers.len().max(1) as u64;
        }
        let others = &document.presences.others;
        let presence = session.remote.and_then(|peer| others.get(&peer));
        let state = presence.and_then(|it| it.state.as_ref());
        bytes += state.map_or(0, |state| PRESENCE_BYTES + state.len() as u64);
    }
    bytes
}
