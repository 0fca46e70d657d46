//! Keeps the copies that a workspace only caches within its [limit](super::Partial::cache_bytes).
//!
//! Only the leading tab evicts, and only copies that equal the relay's present version. The storage checks that again in its
//! transaction. A client that has such a document open all the same stores it again, whole.

use std::time::Duration;

use driftwood_sync::{DocumentName, Liveness, Time};

use super::Workspace;
use crate::driver::Driver;
use crate::driver::io::{Evictable, HostEvent, Record, Shell};

/// How long an eviction waits after a change, and how long a copy stays after its use.
const DELAY: Duration = Duration::from_secs(3);
/// The pause after an attempt that has left the cache too large. No event tells of all that can free a copy.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// After this many attempts on a copy that keeps returning, ever fewer of the further ones count, unless it is used. Another tab keeps
/// the document, and would download it without end.
const REPEATS_MAX: u64 = 3;

impl<S: Shell> Workspace<S> {
    /// Returns whether the workspace can do without a document's copy.
    fn only_caches(&self, name: &DocumentName) -> bool {
        self.state().partial.cache_bytes.is_some() && !self.is_kept(name)
    }

    pub(super) fn plan_eviction(&self) {
        self.plan_eviction_in(DELAY);
    }

    fn plan_eviction_in(&self, delay: Duration) {
        let (due, time) = (self.state().rows.eviction_due, self.client.now() + delay);
        if self.state().partial.cache_bytes.is_some() && due.is_none_or(|it| time < it) {
            self.state_mut().rows.eviction_due = Some(time);
            self.work.wake();
        }
    }

    /// Returns the size of the cached copies, and those of them that may go.
    fn cached(&self) -> (u64, Vec<Evictable>) {
        let (client, mut bytes, mut copies) = (&self.client, 0u64, Vec::new());
        let (workspaces, core) = (client.workspaces(), client.core());
        for entry in core.node().workspace_entries(&self.prefix) {
            let name = entry.name();
            let is_needed = |it: &std::rc::Rc<Self>| it.covers(name) && !it.only_caches(name);
            if !entry.is_stored() || workspaces.iter().any(is_needed) {
                continue;
            }
            bytes = bytes.saturating_add(entry.bytes());
            let is_idle = client.is_at_rest(name)
                && !(core.node().is_in_use(name) || core.is_held(name) || core.doubts(name));
            if is_idle && entry.listed_digest() == Some(entry.digest()) {
                let attempts = self.state().rows.evictions.get(name).map_or(0, |it| *it);
                copies.push(Evictable {
                    name: name.clone(),
                    digest: entry.digest(),
                    bytes: entry.bytes(),
                    needs_use: attempts >= REPEATS_MAX && !attempts.is_power_of_two(),
                });
            }
        }
        (bytes, copies)
    }

    fn count_attempt(&self, name: DocumentName) {
        *self.state_mut().rows.evictions.entry(name).or_default() += 1;
    }

    pub(super) async fn evict_if_due(&self) {
        let (client, due) = (&self.client, self.state().rows.eviction_due);
        let limit = self.state().partial.cache_bytes;
        let Some(limit) = limit.filter(|_| due.is_some_and(|it| self.is_due(it))) else {
            return;
        };
        // Until then the app's choices are incomplete, or this device may have changes that the relay has lost.
        let is_certain = self.is_leader()
            && self.listing_status().listed
            && client.liveness() == Liveness::Confirmed
            && client.may_draft()
            && !(client.core().is_comparing() || self.needs_scan())
            && client
                .workspaces()
                .iter()
                .all(|it| it.is_running() && !it.has_unchosen_rows())
            && !self.lacks_fields();
        if !is_certain {
            return client.wake_workspaces_at(client.now() + RETRY_DELAY);
        }
        self.state_mut().rows.eviction_due = None;
        // A document in memory blocks the eviction of its copy. Dropping it costs at most one more replica ID.
        let is_cached = |name: &DocumentName| self.covers(name) && self.only_caches(name);
        (client.process).drop_sent(&client.setup(), &is_cached);
        let (bytes, copies) = self.cached();
        if bytes > limit {
            self.plan_eviction_in(RETRY_DELAY);
        }
        if bytes <= limit || copies.is_empty() {
            return;
        }
        for copy in copies.iter().filter(|it| it.needs_use) {
            self.count_attempt(copy.name.clone());
        }
        // Each eviction stays in the removal log, so it makes room for more than the next document.
        let excess = bytes - (limit - limit / 4);
        // A later time is that of a clock which has been set back since.
        let (now, delay) = (client.system_time().as_millis(), DELAY.as_millis() as u64);
        let recent = Time::from_millis(now.saturating_sub(delay))..Time::from_millis(now + delay);
        let owner = self.user();
        let evicted = client
            .evict(owner, copies, (excess, recent))
            .await
            .unwrap_or_default();
        for name in evicted.names {
            self.set_stored(&name, &driftwood_crdt::VersionVector::new());
            client.note_written(&name);
            client.on(HostEvent::EditedClosed(&name));
            self.count_attempt(name);
        }
        if evicted.has_more {
            self.plan_eviction();
        }
    }
}

impl<S: Shell> Driver<S> {
    /// Records that the app uses a document now, if a workspace may evict it later.
    pub(in crate::driver) fn note_use(&self, name: &DocumentName) {
        let is_listed = |it: &Workspace<S>| {
            let node = self.node();
            node.workspace_entry(&it.prefix, name).is_some()
        };
        let mut workspaces = self.workspaces();
        workspaces.retain(|it| it.is_stored() && it.only_caches(name) && is_listed(it));
        if let Some(workspace) = workspaces.first() {
            let (shell, owner) = (self.shell(), workspace.user());
            shell.store_record(owner, Record::Used(name, shell.system_time()));
            shell.commit();
            workspace.plan_eviction();
        }
    }
}
