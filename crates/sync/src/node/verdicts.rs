//! Holds back clients' deltas until the I/O layer has judged them; see [`crate::relay::verdicts`].

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Delta, MergeError, VersionVector};

use super::ingest::limit_code;
use crate::algo::rate_limit::{Balance, RateScope};
use crate::base::error::{ErrorCode, Reason};
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::output::Output;
use crate::relay::admission::Arrival;
use crate::relay::ownership;
use crate::relay::verdicts::{HeldWrite, Lineage, Queue, RuledNames, Verdict, Waiting};
use crate::replication::catch_up;

/// The pause before a relay asks again for a delta that it had no room to hold, or could not judge.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A refusal makes the I/O layer build the document again. It counts as this many changes, and one more for each
/// [`REFUSAL_BYTES_PER_CHANGE`] of the document's stored size.
const REFUSAL_CHANGES: u64 = 10;
const REFUSAL_BYTES_PER_CHANGE: u64 = 512;

impl Node {
    /// Makes this relay hold back each client's delta for these documents until it has a verdict. Deltas of linked relays and the
    /// relay's own changes need none. The I/O layer must answer each [`Self::take_held_write`]. O(documents).
    pub fn set_ruled_names(&mut self, names: Arc<dyn RuledNames>) {
        self.verdicts.names = Some(names);
        for key in self.cx.documents.with_prefix("").collect::<Vec<_>>() {
            if let Some(document) = self.cx.documents.get_mut(key) {
                document.is_ruled = None;
            }
        }
    }

    /// Takes a delta that needs a verdict. Answer it with [`Self::judged`].
    pub fn take_held_write(&mut self) -> Option<HeldWrite> {
        self.verdicts.untaken.pop_front()
    }

    /// Whether a verdict would have any effect. It has none after its client has left, or after a shared store has refused
    /// the changes before it.
    pub fn awaits_verdict(&self, write: &HeldWrite) -> bool {
        let document = self.cx.documents.get(write.key);
        self.is_judging(write) && document.is_some_and(|it| it.peers.contains_key(&write.link))
    }

    /// A value that changes whenever a document loses changes: by a failed write, by a shared store's refusal, or by a purge.
    pub fn lineage(&self, document: &DocumentName) -> Option<Lineage> {
        let key = self.cx.documents.key(document)?;
        Some(Lineage(key, self.cx.documents.get(key)?.rollbacks))
    }

    /// Answers [`Self::take_held_write`]. The verdict is `None` if the write [awaits none](Self::awaits_verdict). An allowed delta passes
    /// every other check again, so it may still be refused. A shared store appends it only if no other relay's record came first.
    pub fn judged(
        &mut self,
        now: Time,
        write: &HeldWrite,
        verdict: Option<Verdict>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if self.is_judging(write) {
            let key = write.key;
            self.verdicts.queues.entry(key).or_default().judging = None;
            if let Some((waiting, verdict)) = self.verdicts.pop(key).zip(verdict) {
                self.apply_verdict(key, waiting, verdict);
            }
            self.resume_queue(key);
        }
        self.finish_call()
    }

    fn is_judging(&self, write: &HeldWrite) -> bool {
        let queue = self.verdicts.queues.get(&write.key);
        queue.is_some_and(|it| it.judging == Some(write.number))
    }

    fn apply_verdict(&mut self, key: DocumentKey, waiting: Waiting, verdict: Verdict) {
        let link = waiting.link;
        match verdict {
            Verdict::Allowed => {
                self.verdicts.allowed = Some(Arc::clone(&waiting.delta));
                self.check_waiting(key, waiting);
                if self.verdicts.allowed.take().is_some() && !self.is_examining(key) {
                    self.charge_refusal(link, key);
                }
            }
            Verdict::Refused(reason) => self.refuse_by_rule(key, waiting, &reason),
            Verdict::Unmergeable(MergeError::MissingAnchors { anchors }) => {
                // Nothing else would make the peer send the delta again, so the request is not rate-limited.
                self.cx.clear_gap(link, key);
                catch_up::request_tombstones(&mut self.cx, link, key, anchors);
            }
            Verdict::Unmergeable(MergeError::DotConflict { .. }) => {
                self.cx.reject_for_now(link, key, ErrorCode::DotConflict, 0);
            }
            Verdict::Unmergeable(error @ MergeError::Limit { max, .. }) => {
                let code = limit_code(error.exceeded());
                self.cx.reject_for_now(link, key, code, max);
            }
            Verdict::Unmergeable(_) => self.cx.report_gap(link, key),
            Verdict::TooLarge(max) => {
                let code = ErrorCode::LIMIT_DOCUMENT_SIZE;
                self.cx.reject_for_now(link, key, code, max);
                self.charge_refusal(link, key);
            }
            Verdict::Unavailable(code) => {
                self.cx.reject_for_now(link, key, code, 0);
                self.request_later(link, key);
            }
        }
    }

    fn refuse_by_rule(&mut self, key: DocumentKey, waiting: Waiting, reason: &Reason) {
        let (link, document) = (waiting.link, self.cx.documents.get(key));
        let Some((document, (_, to))) = document.zip(Delta::span(&waiting.delta).ok()) else {
            return;
        };
        if document.version.includes(&to) {
            // Another relay has accepted the delta meanwhile.
            return self.check_waiting(key, waiting);
        }
        let news = to.difference(&document.version);
        let others = news.filter(|it| ownership::is_forged(&self.cx, link, key, it.0));
        let others: VersionVector = others.collect();
        if others.is_empty() {
            self.cx.refuse_delta(link, key, &to, reason);
        } else {
            // The store has lost other users' changes, which the rules may allow when their authors upload them.
            ownership::withhold(&mut self.cx, link, key, others);
        }
        self.charge_refusal(link, key);
    }

    /// Closes the link if its rate limit is exhausted, which also drops its waiting deltas.
    fn charge_refusal(&mut self, link: LinkId, key: DocumentKey) {
        let (Some(session), Some(document)) =
            (self.cx.links.get(&link), self.cx.documents.get(key))
        else {
            return;
        };
        let limits = &self.cx.config.limits;
        let changes = REFUSAL_CHANGES + document.size.bytes / REFUSAL_BYTES_PER_CHANGE;
        let burst = (limits.principal.changes.burst).min(limits.address.changes.burst);
        let amount = (changes.min(burst / 4), 0);
        let principal =
            (session.rights.as_ref()).map(|it| RateScope::Principal(it.principal.clone()));
        let balances = (session.address.iter().chain(&principal))
            .map(|it| (self.rate_limiter).take_unless_exhausted(it, self.cx.now, amount, limits));
        if let Some(Balance::Exhausted { wait_ms }) = balances.max() {
            self.fail(link, ErrorCode::RateLimited, wait_ms);
        }
    }

    /// Whether a link's deltas for a document need a verdict.
    pub(super) fn is_judged(&mut self, link: LinkId, key: DocumentKey) -> bool {
        self.verdicts.is_ruled(&mut self.cx, key) && !self.cx.mesh.contains(&link)
    }

    /// Whether the I/O layer is judging or measuring a delta of the document.
    fn is_examining(&self, key: DocumentKey) -> bool {
        let document = self.cx.documents.get(key);
        (self.verdicts.queues.get(&key)).is_some_and(|it| it.judging.is_some())
            || document.is_some_and(|it| self.admission.held_peer(&it.name).is_some())
    }

    /// Queues a delta if an earlier one of its document has no result yet. Returns whether the caller has nothing left to do.
    pub(super) fn waits_in_queue(
        &mut self,
        (link, key): (LinkId, DocumentKey),
        (bytes, came): (&Arc<[u8]>, Arrival),
        is_judged: bool,
    ) -> bool {
        // A document that has just lost its rules may still have a queue.
        let has_queue = || self.verdicts.queues.contains_key(&key) && !self.cx.mesh.contains(&link);
        if !is_judged && !has_queue() || !self.is_examining(key) {
            return false;
        }
        match self.verdicts.charge(&self.cx, link, bytes, came) {
            Some(it) => (self.verdicts.queues.entry(key).or_default().deltas).push_back(it),
            None => self.request_later(link, key),
        }
        true
    }

    /// Whether the rules have allowed a delta. On `false`, it was held back for a verdict, refused, or will be requested again.
    pub(super) fn is_allowed(
        &mut self,
        (link, key): (LinkId, DocumentKey),
        (to, bytes, decoded_bytes): (&VersionVector, &Arc<[u8]>, u64),
        came: Arrival,
    ) -> bool {
        if (self.verdicts.allowed.as_ref()).is_some_and(|it| Arc::ptr_eq(it, bytes)) {
            return true;
        }
        let document = self.cx.documents.get(key).map(|it| it.name.clone());
        let Some(document) = document.filter(|_| self.may_upload(link, key, to)) else {
            return false;
        };
        let Some(waiting) = self.verdicts.charge(&self.cx, link, bytes, came) else {
            self.request_later(link, key);
            return false;
        };
        self.verdicts.count += 1;
        let (number, queue) = (self.verdicts.count, self.verdicts.queues.entry(key));
        let queue = queue.or_default();
        queue.deltas.push_front(waiting);
        queue.judging = Some(number);
        self.verdicts.untaken.push_back(HeldWrite {
            document,
            link,
            delta: Arc::clone(bytes),
            decoded_bytes,
            key,
            number,
        });
        false
    }

    /// Checks a document's waiting deltas until one needs the I/O layer.
    pub(super) fn resume_queue(&mut self, key: DocumentKey) {
        while !self.is_examining(key) {
            if let Some(waiting) = self.verdicts.pop(key) {
                self.check_waiting(key, waiting);
            } else {
                if (self.verdicts.queues.remove(&key)).is_some_and(|it| it.owes_requests) {
                    catch_up::request_missing(&mut self.cx, key);
                }
                return;
            }
        }
    }

    /// Puts a queue that was set aside behind the deltas that have arrived since. Its first delta needs a new verdict. The peers are
    /// asked for missing changes only afterwards, because they would send the waiting deltas again.
    pub(super) fn requeue(&mut self, key: DocumentKey, earlier: Option<Queue>) {
        if earlier.is_none() && !self.verdicts.queues.contains_key(&key) {
            return catch_up::request_missing(&mut self.cx, key);
        }
        let queue = self.verdicts.queues.entry(key).or_default();
        queue
            .deltas
            .extend(earlier.into_iter().flat_map(|it| it.deltas));
        queue.owes_requests = true;
        self.resume_queue(key);
    }

    /// Runs every check again, because access and versions may have changed meanwhile.
    fn check_waiting(&mut self, key: DocumentKey, waiting: Waiting) {
        let peer = self.cx.peer_mut(waiting.link, key);
        if let Some(channel) = peer.and_then(|it| it.their_channel) {
            self.delta_arrived(waiting.link, channel, waiting.delta, waiting.came);
        }
    }

    /// Asks for a dropped delta after a pause, once for it and for the deltas that follow it.
    fn request_later(&mut self, link: LinkId, key: DocumentKey) {
        let now = self.cx.now;
        if let Some(peer) = self.cx.peer_mut(link, key) {
            peer.gap = Some(now);
        }
        if let Some(session) = self.cx.links.get_mut(&link) {
            let at = now + RETRY_PAUSE;
            session.early = Some(session.early.map_or(at, |it| it.min(at)));
            self.cx.arm_link(link);
        }
    }
}
