//! Bounds the memory of the large documents that a relay is reading or sending.
//!
//! A load reserves its document's size, and a transfer its delta's length. A load that does not fit
//! waits. A user without any reservation may always make one, so every document can be downloaded.

use std::collections::VecDeque;

use driftwood_crdt::ordered::BTreeMap;

use crate::base::ids::LinkId;
use crate::base::memory::{MemoryLimits, User};

/// Smaller documents need no reservation, because they go straight to the link's send queue.
const SMALL_BYTES: u64 = 64 << 10;

#[derive(Debug)]
pub(crate) struct DownloadBudget {
    limits: MemoryLimits,
    /// The memory that each link has reserved. After a link closes, its entry stays until its storage reads have finished.
    links: BTreeMap<LinkId, Reservation>,
    users: BTreeMap<User, u64>,
    /// The bytes reserved by all users. Each user counts with at most its own limit, so one oversized document
    /// cannot block other users.
    total: u64,
    waiting: BTreeMap<User, VecDeque<LinkId>>,
    has_freed: bool,
}

#[derive(Debug)]
struct Reservation {
    user: User,
    /// The number of running storage reads, counted from the link's first read of a large document.
    loads: usize,
    /// The bytes reserved for the link's running storage reads. They are released when the last read ends.
    loading: u64,
    sending: u64,
}

impl DownloadBudget {
    pub(crate) fn new(limits: MemoryLimits) -> Self {
        Self {
            limits,
            links: BTreeMap::new(),
            users: BTreeMap::new(),
            total: 0,
            waiting: BTreeMap::new(),
            has_freed: false,
        }
    }

    /// Reserves memory for reading a document from storage, or queues the link if there is none. `running` is the
    /// number of the link's other reads.
    pub(crate) fn start_load(
        &mut self,
        link: LinkId,
        user: User,
        running: usize,
        bytes: u64,
    ) -> bool {
        let bytes = if bytes > SMALL_BYTES { bytes } else { 0 };
        if bytes > 0 && !self.has_room(&user, bytes) {
            let waiting = self.waiting.entry(user).or_default();
            if !waiting.contains(&link) {
                waiting.push_back(link);
            }
            return false;
        }
        if bytes > 0 || self.links.get(&link).is_some_and(|it| it.loads > 0) {
            self.update(link, user, |it| {
                it.loads = running + 1;
                it.loading += bytes;
            });
        }
        true
    }

    pub(crate) fn finish_load(&mut self, link: LinkId) {
        self.update_known(link, |it| {
            it.loads = it.loads.saturating_sub(1);
            if it.loads == 0 {
                it.loading = 0;
            }
        });
    }

    /// Records the total length of a link's transfers.
    pub(crate) fn set_sending(&mut self, link: LinkId, user: User, bytes: u64) {
        if bytes > 0 || self.links.contains_key(&link) {
            self.update(link, user, |it| it.sending = bytes);
        }
    }

    pub(crate) fn disconnected(&mut self, link: LinkId) {
        self.update_known(link, |it| it.sending = 0);
    }

    /// The users that have waiting links, if memory was freed since the last call.
    pub(crate) fn take_resumable(&mut self) -> Vec<User> {
        if !std::mem::take(&mut self.has_freed) {
            return Vec::new();
        }
        self.waiting.keys().cloned().collect()
    }

    /// Dequeues the user's link that has waited longest for memory. Returns `None` if the user's memory budget is still
    /// exhausted.
    pub(crate) fn next_waiting(&mut self, user: &User) -> Option<LinkId> {
        if !self.has_room(user, SMALL_BYTES) {
            return None;
        }
        let waiting = self.waiting.get_mut(user)?;
        let link = waiting.pop_front();
        if waiting.is_empty() {
            self.waiting.remove(user);
        }
        link
    }

    /// Whether this link is at the back of the user's queue.
    pub(crate) fn is_last_waiting(&self, user: &User, link: LinkId) -> bool {
        self.waiting.get(user).and_then(VecDeque::back) == Some(&link)
    }

    fn has_room(&self, user: &User, bytes: u64) -> bool {
        let all = self.limits.transfer_bytes;
        let held = self.users.get(user).copied().unwrap_or(0);
        self.total < all && (held == 0 || held + bytes <= self.limits.share(user, all))
    }

    fn update_known(&mut self, link: LinkId, change: impl FnOnce(&mut Reservation)) {
        if let Some(user) = self.links.get(&link).map(|it| it.user.clone()) {
            self.update(link, user, change);
        }
    }

    fn update(&mut self, link: LinkId, user: User, change: impl FnOnce(&mut Reservation)) {
        let reservation = self.links.entry(link).or_insert_with(|| Reservation {
            user: user.clone(),
            loads: 0,
            loading: 0,
            sending: 0,
        });
        let before = reservation.loading + reservation.sending;
        change(reservation);
        let after = reservation.loading + reservation.sending;
        if after == 0 {
            self.links.remove(&link);
        }
        let share = self.limits.share(&user, self.limits.transfer_bytes);
        let held = self.users.remove(&user).unwrap_or(0);
        let now_held = held - before + after;
        self.total = self.total - held.min(share) + now_held.min(share);
        if now_held > 0 {
            self.users.insert(user, now_held);
        }
        self.has_freed |= after < before;
    }
}
