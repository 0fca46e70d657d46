//! Applies a shared store's answer to a document.
//!
//! The relay validated its queued deltas against an earlier state. If the answer could change the result of that
//! validation, the queue is rolled back and each delta passes through the ordinary checks again.

use std::sync::Arc;

use driftwood_crdt::codec::sealed;
use driftwood_crdt::{Delta, VersionVector};

use crate::base::deletion;
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::memory::{Growth, counted_bytes};
use crate::node::Node;
use crate::protocol::event::Event;
use crate::protocol::shared::{Broadcast, Outcome};
use crate::relay::admission::Arrival;
use crate::relay::recent_deltas::Change;
use crate::relay::{access, credits, exchanges, ownership, recovery, verdicts};
use crate::replication::{acks, catch_up, fork_detection, forward, opens};
use crate::state::document::{Document, UNMEASURED_EXPANSION};
use crate::state::frame_cache::FrameCache;
use crate::state::recovery::Notes;
use crate::state::shared::{Queued, Waiters};

/// The longest delta from another relay that is decoded to record its fingerprint (a hash for fork detection).
/// Only deltas in the compact encoding have fingerprints, and those are short.
const FINGERPRINT_BYTES_MAX: usize = 256;

impl Node {
    pub(super) fn apply_outcome(
        &mut self,
        name: &DocumentName,
        mut key: DocumentKey,
        outcome: &Outcome,
    ) {
        let document = self.cx.documents.get_mut(key);
        let Some(tracking) = document.and_then(Document::tracking_mut) else {
            return;
        };
        let Some(running) = tracking.running.take() else {
            return;
        };
        match tracking.cursor.replace(outcome.cursor) {
            Some(before) if before.purges != outcome.cursor.purges => {
                key = self.restart_after_purge(name, key);
            }
            Some(_) => {}
            None => self.cx.broadcast(|| Broadcast::Joined {
                document: name.clone(),
            }),
        }

        let appended = if outcome.appended { running.deltas } else { 0 };
        let mut committed = exchanges::dequeue(&mut self.cx, key, appended);
        let was_refused = running.deltas > appended;
        let has_noted = outcome.appended && !running.notes.is_empty();
        if has_noted {
            recovery::notes_committed(&mut self.cx, key, &running.notes);
        }
        let must_recheck = was_refused || has_noted || self.invalidates_queue(key, outcome);
        let recheck = if must_recheck {
            self.roll_back(key)
        } else {
            Vec::new()
        };
        let has_lost_records = self.adopt(name, key, outcome);
        self.forward_committed(name, key, outcome, &committed);
        if has_lost_records {
            // The store has lost changes, so announce the document's lower version in a new `Open` message. A client
            // that was still downloading would otherwise wait forever for the lost changes.
            opens::reopen(&mut self.cx, key);
        }
        // The deltas that wait for a verdict may depend on those that are checked again.
        let waiting = must_recheck.then(|| self.verdicts.queues.remove(&key));
        for queued in recheck {
            committed.extend(self.check_again(name, key, queued));
        }
        if let Some(waiting) = waiting {
            // Subscribers may hold changes that were dropped, or that the store has lost.
            self.requeue(key, waiting);
        }
        if has_noted || !committed.is_empty() {
            self.cx.broadcast(|| Broadcast::Changed {
                document: name.clone(),
                head: outcome.cursor.seq,
            });
        }
        self.announce(name, &committed);
        self.resume_waiters(name, running.waiters);
        acks::report_copies(&mut self.cx, key, !outcome.replicated);
        exchanges::update(&mut self.cx, key, |_| {});
    }

    /// Ends all subscriptions to a purged document and drops its queued writes. The relay keeps tracking the document
    /// under a new key, which is returned.
    fn restart_after_purge(&mut self, name: &DocumentName, key: DocumentKey) -> DocumentKey {
        for queued in exchanges::dequeue(&mut self.cx, key, usize::MAX) {
            if queued.origin.is_none() {
                self.cx.events.push(Event::Rejected {
                    document: name.clone(),
                    version: queued.to,
                    code: ErrorCode::Purged,
                });
            }
        }
        let document = self.cx.documents.get_mut(key);
        let tracking = document.and_then(|it| it.tracking.replace(Box::default()));
        self.cx.frames = FrameCache::default();
        self.forget(name, key);
        self.reassembly.forget(name);
        let key = self.cx.documents.add(name.clone());
        if let (Some(document), Some(mut tracking)) = (self.cx.documents.get_mut(key), tracking) {
            (tracking.in_writes, tracking.in_reads) = (false, false);
            document.tracking = Some(tracking);
        }
        key
    }

    /// Whether the log records that other relays appended could make one of this relay's queued deltas
    /// unauthorized, outdated, redundant or over the replica limit. A redundant one must not be appended, because
    /// it may hold content that has been erased since.
    fn invalidates_queue(&self, key: DocumentKey, outcome: &Outcome) -> bool {
        if outcome.reset || !outcome.owners.is_empty() {
            return true;
        }
        let document = self.cx.documents.get(key);
        let Some(document) = document.filter(|_| !outcome.version.is_empty()) else {
            return false;
        };
        let is_stored = |(replica, seq)| {
            seq <= (document.durable.get(replica)).max(outcome.version.get(replica))
        };
        let mut queue = document.tracking.iter().flat_map(|it| &it.queue);
        document.exceeds_replicas(&outcome.version, self.cx.config.limits.replicas)
            || queue
                .any(|it| it.may_be_overtaken_by(&outcome.version) || it.to.iter().all(is_stored))
    }

    /// Undoes the acceptance of all queued deltas, and returns them.
    fn roll_back(&mut self, key: DocumentKey) -> Vec<Queued> {
        let queue = exchanges::dequeue(&mut self.cx, key, usize::MAX);
        let bytes: u64 = queue.iter().map(|it| counted_bytes(&it.delta)).sum();
        self.admission
            .resize(&mut self.cx, key, |size| size.saturating_sub(bytes));
        if let Some(document) = self.cx.documents.get_mut(key) {
            document.version = document.durable.clone();
            document.rollbacks = document.rollbacks.wrapping_add((!queue.is_empty()).into());
            // Forget the fingerprints (hashes for fork detection) of the dropped deltas, which could conflict with
            // the deltas that the store has.
            document.fingerprints.forget(queue.iter().map(|it| &it.to));
            for (replica, _) in queue.iter().filter_map(|it| it.claim.as_ref()) {
                document.authors.remove(replica);
            }
            for queued in queue.iter().filter(|it| !it.credits.is_empty()) {
                let replicas: Vec<_> = queued.to.iter().map(|(replica, _)| replica).collect();
                credits::distrust(document, &replicas);
            }
        }
        if !queue.is_empty() {
            self.anchors.forget(key);
            self.admission.recount(&mut self.cx, key);
        }
        queue
    }

    /// Applies the replica owners and sizes that the store reports, and returns whether the store has lost records.
    fn adopt(&mut self, name: &DocumentName, key: DocumentKey, outcome: &Outcome) -> bool {
        if let Some(usage) = self.admission.usage_mut() {
            for it in &outcome.usage {
                usage.report(&it.prefix, (it.bytes, it.documents), self.cx.now);
            }
        }
        let Some(document) = self.cx.documents.get_mut(key) else {
            return false;
        };
        document.open = true;
        let queue = document.tracking.iter().flat_map(|it| &it.queue);
        let bytes = outcome.bytes + queue.map(|it| counted_bytes(&it.delta)).sum::<u64>();
        let from_other_relays = bytes.saturating_sub(document.size.bytes);
        document.size.decoded.counter += from_other_relays * UNMEASURED_EXPANSION;
        document.size.bytes = bytes;
        if outcome.reset {
            self.anchors.forget(key);
            document.authors.clear();
            credits::distrust_all(document);
            if let Some(recovery) = &mut document.recovery {
                recovery.notes = Notes::default();
            }
        }
        let has_lost_records = outcome.reset && !outcome.version.includes(&document.durable);
        if has_lost_records {
            document.rollbacks = document.rollbacks.wrapping_add(1);
            document.version = VersionVector::new();
            document.durable = VersionVector::new();
            document.elsewhere = VersionVector::new();
            document.recovery.get_or_insert_default().has_lost_records = true;
            self.cx.events.push(Event::RecordsLost {
                document: name.clone(),
            });
        }
        if outcome.owners.is_empty() {
            return has_lost_records;
        }
        for (replica, principal) in &outcome.owners {
            ownership::bind(&mut self.cx, name, *replica, Arc::clone(principal));
        }
        // If two users claimed the same replica ID through different relays, disconnect the one who lost, so that
        // it gets no acknowledgement for the winner's changes.
        let peers = self
            .cx
            .documents
            .get(key)
            .into_iter()
            .flat_map(|it| &it.peers);
        let peers = peers.filter_map(|(&link, it)| Some((link, it.own?, it.their_channel)));
        for (link, own, channel) in peers.collect::<Vec<_>>() {
            if ownership::is_forged(&self.cx, link, key, own) {
                self.forged(link, name, channel);
            }
        }
        has_lost_records
    }

    /// Passes the newly committed deltas to the workspaces' subscriptions.
    fn note_committed(&mut self, key: DocumentKey, outcome: &Outcome, appended: &[Queued]) {
        let Some(document) = self.cx.documents.get(key) else {
            return;
        };
        if !self.listings.keeps_deltas(&self.cx, document) {
            return self.listings.forget_deltas(&document.name);
        }
        let mut version = document.durable.clone();
        let read = outcome.deltas.iter().map(|delta| (delta, None));
        for (delta, origin) in read.chain(appended.iter().map(|it| (&it.delta, it.origin))) {
            let span = Delta::span(delta).ok();
            let Some((_, to)) = span.filter(|(from, _)| version.includes(from)) else {
                return self.listings.forget_deltas(&document.name);
            };
            let change = Change {
                before: &version,
                to: &to,
                delta,
                origin,
            };
            self.listings.note_delta(&self.cx, document, &change);
            version.merge(&to);
        }
    }

    /// Forwards and acknowledges the newly committed deltas: those of other relays, and those that this relay has
    /// just appended.
    fn forward_committed(
        &mut self,
        name: &DocumentName,
        key: DocumentKey,
        outcome: &Outcome,
        appended: &[Queued],
    ) {
        self.note_committed(key, outcome, appended);
        let is_ruled = self.verdicts.is_ruled(&mut self.cx, key);
        let cx = &mut self.cx;
        let document = cx.documents.get(key).filter(|_| is_ruled);
        let mut earlier = document.map(|it| it.durable.clone());
        let mut broadcast = |cx: &mut _, bytes, from: &_, to: &_, origin| {
            let repeats = earlier.as_mut().is_some_and(|version| {
                let repeats = verdicts::repeats(version, from, to);
                version.merge(to);
                repeats
            });
            if !repeats {
                forward::broadcast(cx, key, bytes, from, to, origin);
            }
        };
        for bytes in &outcome.deltas {
            if bytes.len() <= FINGERPRINT_BYTES_MAX && !sealed::is_sealed(bytes) {
                if let Ok(delta) = Delta::decode(bytes) {
                    fork_detection::record_fingerprint(cx, key, &delta, bytes);
                    broadcast(cx, bytes, delta.from(), delta.to(), None);
                }
            } else if let Ok((from, to)) = Delta::span(bytes) {
                broadcast(cx, bytes, &from, &to, None);
            }
        }
        let mut version = outcome.version.clone();
        for it in appended {
            broadcast(cx, &it.delta, &it.from, &it.to, it.origin);
            version.merge(&it.to);
        }
        // Raising the durable version also retries the storage reads that have failed.
        self.flushed(name, &version);
        // The store's report of the usage already covers the discards of other relays.
        let document = self.cx.documents.get_mut(key);
        if let Some(document) = document.filter(|_| !outcome.version.is_empty())
            && (document.size.is_discarded || deletion::may_change_state(&outcome.version))
        {
            document.size.is_discarded = deletion::is_discarded(&document.version);
            document.size.is_encrypted = self.cx.keyring.is_encrypted(name.as_str());
        }
        if !outcome.version.is_empty() {
            ownership::request_withheld(&mut self.cx, key);
            self.warn_of_replicas(key);
        }
        let document = self.cx.documents.get(key).filter(|_| outcome.replicated);
        if let Some(document) = document {
            let replicated = document.durable.difference(&document.elsewhere).collect();
            acks::saved_elsewhere(&mut self.cx, key, &replicated);
        }
    }

    /// Validates a delta again after its acceptance was rolled back. Returns the delta if the store already has it:
    /// another relay may have appended it, or an earlier request whose outcome was unknown. If the sender's link has
    /// closed, the delta is dropped, which is safe because it was never acknowledged.
    fn check_again(
        &mut self,
        name: &DocumentName,
        key: DocumentKey,
        queued: Queued,
    ) -> Option<Queued> {
        if self.cx.documents.get(key)?.durable.includes(&queued.to) {
            return Some(queued);
        }
        if let Some(link) = queued.origin {
            let channel = self.cx.peer_mut(link, key)?.their_channel?;
            // This delta has already passed the size limits, so its effect on the document's size is not computed
            // again.
            self.delta_arrived(
                link,
                channel,
                queued.delta,
                Arrival::Measured(Growth::default()),
            );
        } else if queued.is_judged {
            // Only the I/O layer can judge the change again.
            self.cx.events.push(Event::Rejected {
                document: name.clone(),
                version: queued.to,
                code: ErrorCode::Gap,
            });
        } else {
            let span = (&queued.from, &queued.to);
            self.cx.local_user = queued.local_user;
            self.commit_own(name, span, Arc::clone(&queued.delta), queued.condition);
        }
        None
    }

    /// Tells the I/O layer about the deltas that this relay has committed.
    fn announce(&mut self, name: &DocumentName, committed: &[Queued]) {
        let Some(store) = self.cx.shared.as_mut().filter(|_| !committed.is_empty()) else {
            return;
        };
        store.catalog.document_changed(name);
        let mut version = VersionVector::new();
        for queued in committed {
            version.merge(&queued.to);
        }
        self.cx.events.push(Event::Committed {
            document: name.clone(),
            version,
            accepted: committed.iter().map(|it| it.accepted).collect(),
        });
    }

    fn resume_waiters(&mut self, name: &DocumentName, waiters: Waiters) {
        for link in waiters.opens {
            self.resume_open(link, name);
        }
        for (link, deltas) in waiters.loads {
            // Send only the deltas that this relay has now read from the log. The store has lost or purged the others.
            let deltas = self.already_read(name, &deltas);
            catch_up::loaded(&mut self.cx, link, name, deltas);
        }
        let tickets = waiters.tickets.into_iter();
        (self.cx.events).extend(tickets.map(|ticket| Event::Refreshed { ticket }));
    }

    fn resume_open(&mut self, link: LinkId, name: &DocumentName) {
        // If access changed during the read, the `Open` message has been refused or waits for a decision.
        let right = self.cx.links.get(&link).and_then(|it| it.right(name));
        if right.is_none() || access::needs_decision(&self.cx, link, name) {
            return;
        }
        // While the store was being read, the client sent a newer `Open` message, which waits for the next read.
        let tracking = self.cx.documents.by_name(name).and_then(Document::tracking);
        if tracking.is_some_and(|it| it.waiters.opens.contains(&link)) {
            return;
        }
        if let Some(open) = self.cx.link_access(link).and_then(|it| it.unpark(name)) {
            self.finish_open(link, name, open);
            access::forget_unless_open(&mut self.cx, link, name);
        }
    }
}
