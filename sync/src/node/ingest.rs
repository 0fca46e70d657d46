//! How deltas travel from node to node.
//!
//! Three rules keep it quiet. What a peer is known to hold is not sent to it (`Party::theirs`), so
//! nothing is echoed. What is known here already is not passed on, so nothing circles in a mesh.
//! And a delta is only sent to a peer that holds what it starts from; others get a load.

use std::sync::Arc;

use driftwood_crdt::limits::Limit;
use driftwood_crdt::{DecodeError, Delta, Stamp, VersionVector};

use crate::base::capacity::is_near_limit;
use crate::base::config::Role;
use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId};
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::event::Event;
use crate::protocol::message::Message;
use crate::protocol::output::{Frame, Output};
use crate::state::document::Unsent;
use crate::state::header_compression;
use crate::state::header_compression::LastWrite;

/// How a delta came.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Arrival {
    /// In one message.
    Whole,
    /// Put together, with other messages in between.
    InParts,
    /// Earlier, and was held until the shell had measured how many bytes it adds.
    Measured { growth: u64 },
}

impl Node {
    /// A delta is here.
    pub(crate) fn delta_arrived(
        &mut self,
        link: LinkId,
        channel: Channel,
        bytes: Arc<[u8]>,
        came: Arrival,
    ) {
        let Some(key) = self.key_of(link, channel) else {
            return;
        };
        let delta = match Delta::decode(&bytes) {
            Ok(delta) => delta,
            Err(error) => return self.bad_delta(link, channel, &error),
        };
        let (from, to) = (delta.from(), delta.to());
        // Whatever becomes of it: the sender has noted it too.
        if let Some(step) = LastWrite::of(&bytes, to).filter(|_| came == Arrival::Whole) {
            let document = self.documents.get_mut(key);
            if let Some(peer) = document.and_then(|it| it.peers.get_mut(&link)) {
                peer.heard.note(step);
            }
        }
        self.learn(link, key, to);
        if !self.may_write(link, key) {
            return self.of_reader(link, key, to);
        }
        let limits = &self.config.limits;
        let replicas_max = limits.replicas;
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        if !document.open || document.failed_until.is_some() {
            return; // not ours, or it was said that nothing is taken now
        }
        if self.is_early(link, &delta) {
            let code = ErrorCode::ClockAhead;
            return self.reject(link, key, code, self.now.as_millis());
        }
        if self.is_conflict(link, key, &delta, &bytes) {
            return;
        }
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        if document.version.includes(to) {
            self.note_delta(link, key, to);
            return self.settle(key);
        }
        if !document.version.includes(from) {
            if !self.wait_for_measurement(link, key) {
                self.report_gap(link, key);
            }
            return;
        }
        let new = to
            .iter()
            .filter(|&(replica, _)| document.version.get(replica) == 0)
            .count();
        if document.version.len() + new > replicas_max {
            let max = replicas_max as u64;
            return self.reject(link, key, ErrorCode::LimitReplicas, max);
        }
        if !self.has_room(link, key, (&delta, &bytes), came) || !self.own_work(link, key, to) {
            return;
        }
        self.count_download(link, key, bytes.len() as u64, bytes.len() as u64);
        self.check_fork(key, to);
        self.note_step(key, &delta, &bytes);
        self.take(key, (from, to), bytes, Some(link));
    }

    /// Whether a client's change is stamped too far ahead for a relay, which asks for it again when it no
    /// longer is. What another relay took was acknowledged there: to refuse it would keep the two apart.
    fn is_early(&mut self, link: LinkId, delta: &Delta) -> bool {
        if self.config.role() == Role::Client {
            return false;
        }
        let stamp = Time::from_millis(delta.max_stamp().map_or(0, Stamp::millis));
        let wait = stamp - (self.now + self.config.limits.clock_ahead);
        let session = self.links.get_mut(&link).filter(|it| !it.is_mesh());
        let Some(session) = session.filter(|_| !wait.is_zero()) else {
            return false;
        };
        let taken_at = self.now + wait;
        session.early = Some(session.early.map_or(taken_at, |at| at.min(taken_at)));
        self.arm_link(link);
        true
    }

    /// A relay remembers the last step of each replica: who says something else of it is found out.
    fn note_step(&mut self, key: DocumentKey, delta: &Delta, bytes: &Arc<[u8]>) {
        if self.config.role() == Role::Relay {
            if let Some(document) = self.documents.get_mut(key) {
                document.steps.note(delta, bytes);
            }
        }
    }

    /// A delta that is news, by where it starts and what it raises: to store, and for a relay to pass on.
    fn take(
        &mut self,
        key: DocumentKey,
        (from, to): (&VersionVector, &VersionVector),
        bytes: Arc<[u8]>,
        origin: Option<LinkId>,
    ) {
        self.count_stored(key, bytes.len(), origin);
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        // What is erased is not to be offered again.
        document.begun.take_if(|_| Delta::is_erasing(&bytes));
        document.version.merge(to);
        self.outbox.push(Output::Store {
            document: document.name.clone(),
            delta: Arc::clone(&bytes),
            from: from.clone(),
            to: to.clone(),
            origin,
        });
        // Where replica ids have owners, others cannot bring back what this relay may yet lose.
        if self.config.role() == Role::Relay && origin.is_some() && !self.config.is_guarded() {
            self.broadcast(key, &bytes, from, to, origin);
        } else {
            let unsent = Unsent {
                delta: bytes,
                from: from.clone(),
                to: to.clone(),
                origin,
            };
            document.push_unsent(unsent);
        }
        if let Some(link) = origin {
            self.progress(link, key);
            self.note_delta(link, key, to);
        }
        self.ask_withheld(key);
        self.warn_of_replicas(key);
        match self.config.role() {
            Role::Relay => self.check_synced(key),
            Role::Client => {
                self.check_synced_soon(key);
                self.retry_soon(key, origin.is_some_and(|link| self.is_uplink(link)));
            }
        }
    }

    /// Warns once when a document has used 75 % of its replica IDs.
    pub(crate) fn warn_of_replicas(&mut self, key: DocumentKey) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let (used, limit) = (
            document.version.len() as u64,
            self.config.limits.replicas as u64,
        );
        if is_near_limit(used, limit) && !std::mem::replace(&mut document.near_replica_limit, true)
        {
            self.events.push(Event::NearLimit {
                document: document.name.clone(),
                code: ErrorCode::LimitReplicas,
                used,
                limit,
            });
        }
    }

    /// A local commit.
    pub(crate) fn local(&mut self, name: &DocumentName, bytes: Arc<[u8]>) {
        let Some(key) = self.documents.key(name) else {
            return;
        };
        // A client has just written what a relay may have been handed.
        let span = match self.config.role() {
            Role::Client => Delta::span(&bytes),
            Role::Relay => Delta::decode(&bytes).map(|delta| {
                self.note_step(key, &delta, &bytes);
                (delta.from().clone(), delta.to().clone())
            }),
        };
        let Ok((from, to)) = span else {
            return self
                .outbox
                .problem(Some(name), None, ErrorCode::BadFrame, 0);
        };
        if to.is_empty() {
            return;
        }
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        // Who commits a change holds what it starts from.
        document.version.merge(&from);
        self.take(key, (&from, &to), bytes, None);
    }

    /// Sends a delta to everybody who takes part and does not have it.
    pub(crate) fn broadcast(
        &mut self,
        key: DocumentKey,
        delta: &Arc<[u8]>,
        from: &VersionVector,
        to: &VersionVector,
        origin: Option<LinkId>,
    ) {
        if self.config.role() == Role::Relay {
            self.introduce_to_mesh(key);
            self.tell_news_along(key);
        }
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let fits = delta.len() <= self.config.limits.chunk_bytes;
        let step = LastWrite::of(delta, to);
        // Each is made once, for all who are sent it.
        let (mut signed, mut unsigned): (Option<Frame>, Option<Frame>) = (None, None);
        let mut late = Vec::new();
        for (&link, peer) in &mut document.peers {
            let Some(session) = self.links.get(&link) else {
                continue;
            };
            if Some(link) == origin || !session.pushes() || !peer.takes_part() {
                continue;
            }
            let Some(theirs) = &peer.theirs else {
                continue;
            };
            if theirs.includes(to) {
                continue;
            }
            if session.is_busy_with(key) || !fits || !theirs.includes(from) {
                late.push(link);
                continue;
            }
            peer.sent(to, session.is_mesh());
            let step = step.filter(|_| session.knows_next());
            let frame = if step.is_some_and(|step| peer.said.note(step)) {
                unsigned.get_or_insert_with(|| header_compression::next(key, delta))
            } else {
                signed.get_or_insert_with(|| self.frames.of(key, delta))
            };
            self.outbox.send_frame(link, Some(key), Arc::clone(frame));
        }
        for link in late {
            self.catch_up(link, key);
        }
    }

    /// The other end of the link holds this, and so do its other links.
    fn learn(&mut self, link: LinkId, key: DocumentKey, to: &VersionVector) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let Some(session) = self.links.get(&link) else {
            return;
        };
        if let Some(peer) = document.peers.get_mut(&link) {
            peer.learn(to);
        }
        if !session.is_mesh() {
            return;
        }
        for (other, peer) in &mut document.peers {
            let other = self.links.get(other);
            if other.is_some_and(|other| other.remote == session.remote) {
                peer.learn(to);
            }
        }
    }

    /// Bytes that are no delta end the link; one that wants too much is refused, and that is all. One
    /// that comes to too much when it is read was made to do harm.
    fn bad_delta(&mut self, link: LinkId, channel: Channel, error: &DecodeError) {
        if error.is_over_expanded() {
            let max = self.config.limits.delta_bytes as u64;
            return self.fail(link, ErrorCode::FrameTooLarge, max);
        }
        if let (Some(limit), Some(key)) = (error.limit(), self.key_of(link, channel)) {
            return self.reject(link, key, limit_code(error.exceeded()), limit);
        }
        let header = Message::Delta {
            channel,
            delta: Arc::from([]),
        }
        .encode()
        .len();
        self.fail(link, ErrorCode::BadFrame, (header + error.offset()) as u64);
    }

    /// Says that a delta was not taken; the link goes on.
    pub(crate) fn reject(&mut self, link: LinkId, key: DocumentKey, code: ErrorCode, value: u64) {
        let Some(document) = self.documents.get(key) else {
            return;
        };
        let about = document
            .peers
            .get(&link)
            .and_then(|peer| peer.their_channel);
        self.outbox
            .problem(Some(&document.name), Some(link), code, value);
        self.outbox
            .send_error(link, Some(key), (code, about, value));
    }
}

/// The wire code for a limit that a delta exceeds.
fn limit_code(limit: Option<Limit>) -> ErrorCode {
    match limit {
        Some(Limit::ContainerDepth | Limit::ValueDepth) => ErrorCode::LimitDepth,
        Some(Limit::KeyBytes) => ErrorCode::LimitKey,
        Some(Limit::ValueBytes) => ErrorCode::LimitValue,
        Some(Limit::Counter) => ErrorCode::LimitCounter,
        Some(Limit::Siblings) => ErrorCode::LimitSiblings,
        Some(Limit::Replicas) => ErrorCode::LimitReplicas,
        Some(Limit::Changes) => ErrorCode::LimitSeq,
        _ => ErrorCode::LimitDelta,
    }
}
