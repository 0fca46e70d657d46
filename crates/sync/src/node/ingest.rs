//! The write path: validates incoming and local deltas, passes them to storage, and handles storage's
//! answers.

use std::sync::Arc;

use driftwood_crdt::codec::sealed;
use driftwood_crdt::limits::Limit;
use driftwood_crdt::{DecodeError, Delta, Dot, ReplicaId, VersionVector};

use crate::algo::reassembly::{Assembled, TransferId};
use crate::base::capacity::is_near_limit;
use crate::base::config::{RELAY, Role};
use crate::base::deletion;
use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId};
use crate::base::memory::{Growth, counted_bytes};
use crate::base::rights::Right;
use crate::node::Node;
use crate::protocol::event::Event;
use crate::protocol::message::{Message, Part};
use crate::protocol::output::{Level, Output};
use crate::relay::admission::{Arrival, HeldDelta};
use crate::relay::recent_deltas::Change;
use crate::relay::state_budget::ENTRY_BYTES;
use crate::relay::{clock, credits, exchanges, ownership, recovery, verdicts};
use crate::replication::{
    ack_requests, acks, catch_up, fork_detection, forward, incoming, opens, sealing, uplink,
};
use crate::state::document::Unsent;
use crate::state::header_compression::LastWrite;
use crate::state::peer::{Loading, Peer};
use crate::state::recovery::NOTE_PREFIX;

/// The wire code for a limit that a delta exceeds.
pub(super) fn limit_code(limit: Option<Limit>) -> ErrorCode {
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

impl Node {
    /// Makes a relay store a [`Credit`](crate::Credit) for the uploader of each change to the documents under these prefixes.
    pub fn record_authors(&mut self, prefixes: Vec<Arc<str>>) {
        self.cx.credited = prefixes;
    }

    /// Names the user who made the next [`Input::Local`](crate::Input::Local) or [`Node::commit`] of a relay.
    pub fn set_local_user(&mut self, user: Option<Arc<str>>) {
        self.cx.local_user = user;
    }

    /// Validates a peer's delta and accepts it if it has new changes. Of a sealed delta, a relay has only the versions.
    pub(super) fn ingest(
        &mut self,
        link: LinkId,
        key: DocumentKey,
        (delta, decoded_bytes): (Delta, u64),
        bytes: Arc<[u8]>,
        came: Arrival,
    ) {
        // Charge the user's memory budget. The delta can grow what the relay keeps for this peer: its version vector,
        // the acknowledgements that it awaits, and the list of its refused changes.
        self.add_state(link, 4 * ENTRY_BYTES * delta.to().len() as u64);
        if RELAY && !self.cx.links.contains_key(&link) {
            return;
        }
        let (from, to) = (delta.from(), delta.to());
        // Remember this delta's header (replica ID and minute), which the sender may omit from later deltas. Do so even
        // if the delta is rejected below, because the sender assumes that the header is now known.
        if let Some(step) = LastWrite::of(&bytes, to).filter(|_| came == Arrival::Whole) {
            let document = self.cx.documents.get_mut(key);
            if let Some(peer) = document.and_then(|it| it.peers.get_mut(&link)) {
                peer.headers_received.note(step);
            }
        }
        forward::learn(&mut self.cx, link, key, to);
        if !self.cx.may_write(link, key) {
            return ownership::on_read_only_delta(&mut self.cx, link, key, to);
        }
        let is_judged = RELAY && self.is_judged(link, key);
        if RELAY && self.waits_in_queue((link, key), (&bytes, came), is_judged) {
            return;
        }
        let limits = &self.cx.config.limits;
        let replicas_max = limits.replicas;
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        if !document.open || document.failed_until.is_some() {
            return; // closed, or suspended after a storage failure
        }
        if RELAY && clock::is_ahead(&mut self.cx, link, key, &delta) {
            let code = ErrorCode::ClockAhead;
            return self.cx.reject(link, key, code, self.cx.now.as_millis());
        }
        if fork_detection::is_conflict(&mut self.cx, link, key, &delta, &bytes) {
            return;
        }
        if came != Arrival::Sealed {
            ack_requests::remember(&mut self.cx, link, key, &bytes, to);
        }
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        if document.version.includes(to) {
            acks::owe_for_delta(&mut self.cx, link, key, to);
            return acks::send_owed(&mut self.cx, key);
        }
        if !document.version.includes(from) {
            if !self.admission.wait_for_measurement(&self.cx, link, key) {
                self.cx.report_gap(link, key);
            }
            return;
        }
        if document.exceeds_replicas(to, replicas_max) {
            let max = replicas_max as u64;
            return self.cx.reject(link, key, ErrorCode::LimitReplicas, max);
        }
        if !self.has_anchors(link, key, (&delta, &bytes), came)
            || is_judged && !self.is_allowed((link, key), (to, &bytes, decoded_bytes), came)
            || !self.has_room(link, key, (&delta, &bytes, decoded_bytes), came)
            || !self.check_ownership(link, key, to)
            // This comes last, so that a client that uploads a withdrawn change again learns the first reason again.
            || RELAY && self.withdrawals.refuse(&mut self.cx, link, key, to)
        {
            return;
        }
        if is_judged {
            self.verdicts.allowed = None;
        }
        uplink::count_download(
            &mut self.cx,
            link,
            key,
            bytes.len() as u64,
            bytes.len() as u64,
        );
        fork_detection::check_fork(&mut self.cx, key, to);
        fork_detection::record_fingerprint(&mut self.cx, key, &delta, &bytes);
        self.admission
            .count_decoded(&mut self.cx, key, to, decoded_bytes);
        if RELAY && !sealed::is_sealed(&bytes) {
            self.anchors.note(&mut self.cx, key, &delta);
        }
        self.accept_delta(key, (from, to), bytes, Some(link));
    }

    /// Whether a peer's delta fits the size limits and may be stored now. On `false`, the delta has already been
    /// handled: it was refused, held back until its effect on the document's size is known, or will be requested again
    /// later.
    fn has_room(
        &mut self,
        link: LinkId,
        key: DocumentKey,
        (delta, bytes, decoded_bytes): (&Delta, &Arc<[u8]>, u64),
        came: Arrival,
    ) -> bool {
        let document = self.cx.documents.get(key);
        let document = document.filter(|_| RELAY && !self.cx.mesh.contains(&link));
        let Some(name) = document.map(|it| it.name.clone()) else {
            return true;
        };
        let growth = match came {
            Arrival::Measured(growth) => growth,
            _ => Growth {
                bytes: counted_bytes(bytes),
                decoded_bytes,
            },
        };
        if !matches!(came, Arrival::Measured(_))
            && self.admission.wants_measurement(&self.cx, &name, growth)
            && self.has_upload_room(link, &name, bytes.len() as u64)
        {
            self.measure((link, key), name, (bytes, growth));
            return false;
        }
        let user = self.cx.user(link).flatten();
        let Err(error) = self.admit_write(&name, delta, growth, &user) else {
            return true;
        };
        if matches!(came, Arrival::Measured(_)) || error.code == ErrorCode::QUOTA_DOCUMENTS {
            self.cx.reject_for_now(link, key, error.code, error.value);
        } else if self.admission.wait_for_measurement(&self.cx, link, key) {
            // The I/O layer is still computing how much an earlier delta grows this document. Drop this delta; it is
            // requested again afterwards.
        } else if self.admission.can_hold(&self.cx)
            && self.has_upload_room(link, &name, bytes.len() as u64)
        {
            self.measure((link, key), name, (bytes, growth));
        } else {
            self.reassembly.wait(link, key);
        }
        false
    }

    fn measure(
        &mut self,
        peer: (LinkId, DocumentKey),
        document: DocumentName,
        (delta, growth): (&Arc<[u8]>, Growth),
    ) {
        self.admission
            .hold(&self.cx, peer, document.clone(), (delta, growth));
        let delta = Arc::clone(delta);
        self.cx.events.push(Event::Measure { document, delta });
    }

    /// Processes the delta that was held back while the I/O layer merged it into a copy, unless `came` is `None`. Then
    /// requests again the document's other deltas, which were dropped in the meantime.
    pub(super) fn release_held(&mut self, document: &DocumentName, came: Option<Arrival>) {
        let Some(HeldDelta {
            link,
            key,
            delta,
            waiting,
            ..
        }) = self.admission.release(document)
        else {
            return;
        };
        let channel = self.cx.peer_mut(link, key).and_then(|it| it.their_channel);
        if let Some((channel, came)) = channel.zip(came) {
            // Every check runs again: access and versions may have changed meanwhile.
            self.delta_arrived(link, channel, delta, came);
        }
        if RELAY {
            // A purge may have given the document another key.
            let present = self.cx.documents.key(document);
            (present.into_iter().chain([key])).for_each(|key| self.resume_queue(key));
        }
        if let Some(key) = self.cx.documents.key(document) {
            for link in waiting {
                if self.cx.peer_mut(link, key).is_some() {
                    self.cx.send_gap(link, key);
                }
            }
        }
        incoming::resume_waiting(&mut self.cx, &mut self.reassembly);
    }

    /// Advances the document's version by a validated delta, and passes the delta to storage.
    pub(super) fn accept_delta(
        &mut self,
        key: DocumentKey,
        (from, to): (&VersionVector, &VersionVector),
        bytes: Arc<[u8]>,
        origin: Option<LinkId>,
    ) {
        self.admission
            .count_stored(&mut self.cx, key, &bytes, origin);
        let (mut credits, mut local_user) = (Vec::new(), None);
        if RELAY {
            local_user = self.cx.local_user.take().filter(|_| origin.is_none());
            credits = credits::assign(&mut self.cx, key, to, (origin, local_user.as_ref()));
        }
        let is_own_store = RELAY && !self.cx.is_shared();
        if let Some(document) = self.cx.documents.get(key).filter(|_| is_own_store) {
            let change = Change {
                before: &document.version,
                to,
                delta: &bytes,
                origin,
            };
            self.listings.note_delta(&self.cx, document, &change);
        }
        let is_ruled = RELAY && self.verdicts.is_ruled(&mut self.cx, key);
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        let may_forward = !is_ruled || !verdicts::repeats(&document.version, from, to);
        // If this delta erases content, discard the cached upload, because resuming it would send the erased content.
        document
            .resumable_upload
            .take_if(|_| Delta::is_erasing(&bytes));
        document.version.merge(to);
        if RELAY && (document.size.is_discarded || deletion::may_change_state(to)) {
            self.admission.recount(&mut self.cx, key);
        }
        if origin.is_some_and(|link| self.cx.is_uplink(link)) {
            acks::note_relayed(&mut self.cx, key, to);
        }
        if self.cx.is_shared() {
            let authorship = (credits, local_user);
            let source = (origin, is_ruled);
            exchanges::enqueue(&mut self.cx, key, (from, to), bytes, source, authorship);
        } else {
            if let Some(document) = self.cx.documents.get(key).filter(|_| RELAY) {
                for (replica, principal) in credits {
                    self.cx.outputs.push(Output::Bind {
                        document: document.name.clone(),
                        replica,
                        principal,
                    });
                }
            }
            self.store_delta(key, (from, to), bytes, (origin, may_forward));
        }
        if let Some(link) = origin {
            self.cx.clear_gap(link, key);
            acks::owe_for_delta(&mut self.cx, link, key, to);
        }
        ownership::request_withheld(&mut self.cx, key);
        self.warn_of_replicas(key);
        match self.cx.config.role() {
            Role::Relay => uplink::check_synced(&mut self.cx, key),
            Role::Client => {
                uplink::check_synced_soon(&mut self.cx, key);
                let from_relay = origin.is_some_and(|link| self.cx.is_uplink(link));
                uplink::retry_soon(&mut self.cx, key, from_relay);
            }
        }
    }

    /// Passes a delta to the I/O layer's own store, and forwards it now or once it is durable. Unless `may_forward`, the
    /// peers of a relay with authentication read it from the store.
    fn store_delta(
        &mut self,
        key: DocumentKey,
        (from, to): (&VersionVector, &VersionVector),
        bytes: Arc<[u8]>,
        (origin, may_forward): (Option<LinkId>, bool),
    ) {
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        self.cx.outputs.push(Output::Store {
            document: document.name.clone(),
            delta: Arc::clone(&bytes),
            from: from.clone(),
            to: to.clone(),
            origin,
        });
        // Only a relay without authentication forwards a delta before it is durable. With authentication, the
        // recipients could not upload another user's change again if this relay lost it.
        if self.cx.config.role() == Role::Relay && origin.is_some() && !self.cx.config.is_guarded()
        {
            forward::broadcast(&mut self.cx, key, &bytes, from, to, origin);
        } else if may_forward || !self.cx.config.is_guarded() {
            let unsent = Unsent {
                delta: bytes,
                from: from.clone(),
                to: to.clone(),
                origin,
            };
            document.push_unsent(unsent);
        }
    }

    /// Warns once when a document reaches 75 % of the limit on its number of replica IDs.
    pub(super) fn warn_of_replicas(&mut self, key: DocumentKey) {
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        let (used, limit) = (
            document.version.len() as u64,
            self.cx.config.limits.replicas as u64,
        );
        if is_near_limit(used, limit) && !std::mem::replace(&mut document.near_replica_limit, true)
        {
            self.cx.events.push(Event::NearLimit {
                document: document.name.clone(),
                code: ErrorCode::LimitReplicas,
                used,
                limit,
            });
        }
    }

    /// Handles a local commit.
    pub(super) fn local(&mut self, name: &DocumentName, bytes: Arc<[u8]>) {
        let Some(key) = self.cx.documents.key(name) else {
            return;
        };
        if self.cx.config.role() == Role::Relay && self.cx.is_encrypted(key) {
            return self
                .cx
                .outputs
                .problem(Some(name), None, ErrorCode::KEY_MISSING, 0);
        }
        // A client trusts its own encoder; a relay validates the whole delta.
        let span = match self.cx.config.role() {
            Role::Client => Delta::span(&bytes),
            Role::Relay => Delta::decode_within(&bytes, usize::MAX).map(|decoded| {
                let (delta, size) = decoded.expect("no decoded size exceeds usize::MAX");
                fork_detection::record_fingerprint(&mut self.cx, key, &delta, &bytes);
                self.note_own_state(name, &delta);
                if !self.cx.is_shared() {
                    self.admission
                        .count_decoded(&mut self.cx, key, delta.to(), size as u64);
                }
                (delta.from().clone(), delta.to().clone())
            }),
        };
        let Ok((from, to)) = span else {
            return self
                .cx
                .outputs
                .problem(Some(name), None, ErrorCode::BadFrame, 0);
        };
        if to.is_empty() {
            return;
        }
        if self.cx.is_shared() {
            return self.commit_own(name, (&from, &to), bytes, None);
        }
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        // The commit was made on the local document, so every change that it depends on is already present.
        document.version.merge(&from);
        self.accept_delta(key, (&from, &to), bytes, None);
    }

    /// Closes the link for a malformed delta or a decompression bomb. A delta over a data limit is only
    /// refused.
    pub(super) fn bad_delta(&mut self, link: LinkId, channel: Channel, error: &DecodeError) {
        if error.is_over_expanded() {
            let max = self.cx.config.limits.delta_bytes as u64;
            return self.fail(link, ErrorCode::FrameTooLarge, max);
        }
        if let (Some(limit), Some(key)) = (error.limit(), self.cx.key_of(link, channel)) {
            return self
                .cx
                .reject(link, key, limit_code(error.exceeded()), limit);
        }
        let header = Message::Delta {
            channel,
            delta: Arc::from([]),
        }
        .encode()
        .len();
        self.fail(link, ErrorCode::BadFrame, (header + error.offset()) as u64);
    }

    /// Raises the durable version, then forwards and acknowledges the changes that waited for it.
    pub(super) fn flushed(&mut self, name: &DocumentName, version: &VersionVector) {
        let Some(key) = self.cx.documents.key(name) else {
            return;
        };
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        let raised = version
            .iter()
            .filter(|&(replica, seq)| seq > document.durable.get(replica));
        let raised: Vec<ReplicaId> = raised.map(|(replica, _)| replica).collect();
        document.durable.merge(version);
        if self.cx.config.role() == Role::Client && !document.version.includes(version) {
            // The device's own storage has supplied changes, which may be the rest of a download.
            document.synced_due = Some(self.cx.now);
        }
        document.version.merge(version);
        if self.cx.config.role() == Role::Client {
            self.cx.outputs.push(Output::Saved {
                document: name.clone(),
                level: Level::Local,
                version: document.durable.clone(),
            });
        }
        if !raised.is_empty() {
            self.feed.list(&mut self.cx, key);
            // Open the document on all linked relays: one that connected after the delta arrived has not received it.
            opens::open_to_mesh(&mut self.cx, key);
        }
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        for peer in document.peers.values_mut() {
            if let Some(loading) = peer.loading.as_mut().filter(|_| !raised.is_empty()) {
                *loading = Loading::Outdated;
            }
        }
        let is_durable = |_: &mut _| document.durable.includes(&document.version);
        if document.synced_due.take_if(is_durable).is_some() {
            uplink::check_synced(&mut self.cx, key);
            self.cx.arm_document(key);
        }
        recovery::store_notes(&mut self.cx, key);
        forward::release(&mut self.cx, key);
        sealing::start_uploads(&mut self.cx, key);
        acks::send_owed(&mut self.cx, key);
        let Some(document) = self.cx.documents.get(key) else {
            return;
        };
        // After a flush, only two kinds of peer need to be sent missing changes: peers for which the last storage read
        // returned nothing, and peers that may receive a change only once it is durable.
        let waits = self.cx.config.role() == Role::Client
            || self.cx.config.is_guarded()
            || self.cx.is_shared();
        let lacks = |peer: &Peer| {
            let of = |replica| document.durable.get(replica);
            waits
                && raised
                    .iter()
                    .any(|&replica| peer.lacks(replica, of(replica)))
        };
        let behind = document.peers.iter();
        let behind = behind.filter(|(_, peer)| peer.stalled || lacks(peer));
        let behind: Vec<LinkId> = behind.map(|(&link, _)| link).collect();
        acks::queue_batch(&mut self.cx, key, raised);
        for link in behind {
            catch_up::schedule(&mut self.cx, link, key);
        }
    }

    /// Handles a failed write. A relay rolls back to the durable version and suspends the document. A client keeps
    /// it in memory, and its I/O layer retries.
    pub(super) fn store_failed(&mut self, name: &DocumentName, code: ErrorCode) {
        self.cx.outputs.problem(Some(name), None, code, 0);
        let Some(key) = self.cx.documents.key(name) else {
            return;
        };
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        if self.cx.config.role() == Role::Client {
            return;
        }
        document.version = document.durable.clone();
        document.unsent.clear();
        if RELAY {
            document.rollbacks = document.rollbacks.wrapping_add(1);
            credits::distrust_all(document);
        }
        if RELAY && document.durable.is_empty() && !document.lost {
            // The failed write would have created the document, so its replica IDs have no owner yet. Otherwise no other user
            // could refill an emptied relay with those changes.
            document.authors.clear();
        }
        if let Some(recovery) = document.recovery.as_mut().filter(|_| RELAY) {
            // The failed write may have been the note, so it is stored again.
            recovery.lacks_tombstones |= std::mem::take(&mut recovery.notes.lacks_tombstones);
            self.anchors.forget(key);
        }
        document.failed_until = Some(self.cx.now + self.cx.config.limits.store_retry_time);
        for (&link, peer) in &document.peers {
            let about = peer.their_channel;
            if about.is_some() {
                self.cx
                    .outputs
                    .send_error(link, Some(key), (code, about, 0));
            }
        }
        self.admission.recount(&mut self.cx, key);
        self.cx.arm_document(key);
    }

    /// Resets a relay's corrupt document, which is then requested from all subscribers.
    pub(super) fn lost(&mut self, name: &DocumentName) {
        if !RELAY {
            return;
        }
        let key = self.cx.documents.key(name);
        if let Some(document) = key.and_then(|key| self.cx.documents.get_mut(key)) {
            credits::distrust_all(document);
            document.durable = VersionVector::new();
            document.lost = true;
            if let Some(entry) = document.listed.take() {
                self.feed.unlist(name, entry);
            }
        }
        self.set_size(name, 0);
        self.store_failed(name, ErrorCode::StoreCorrupt);
    }

    /// Rolls back a delta that the I/O layer could not merge.
    pub(super) fn refused(
        &mut self,
        name: &DocumentName,
        link: Option<LinkId>,
        code: ErrorCode,
        version: VersionVector,
        anchors: Vec<Dot>,
    ) {
        let Some(key) = self.cx.documents.key(name) else {
            return;
        };
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        document.version = version;
        document.unsent.clear();
        let Some(link) = link else {
            return self.cx.outputs.problem(Some(name), None, code, 0);
        };
        if self.on_sealed_refusal(link, key, code) {
            return;
        }
        match code {
            ErrorCode::Gap => self.cx.report_gap(link, key),
            ErrorCode::NeedSkeleton => {
                catch_up::request_tombstones(&mut self.cx, link, key, anchors);
            }
            code => {
                // Do not request the missing changes (with a `Gap` message) when the sender's next delta arrives. That
                // delta depends on the refused one, so the request would only fetch the refused delta again.
                let now = self.cx.now;
                if let Some(peer) = self.cx.peer_mut(link, key) {
                    peer.gap = Some(now);
                }
                self.cx.reject(link, key, code, 0);
            }
        }
    }

    /// Whether the sender may upload these changes. On `false`, the delta has been refused.
    pub(super) fn may_upload(
        &mut self,
        link: LinkId,
        key: DocumentKey,
        to: &VersionVector,
    ) -> bool {
        let (Some(session), Some(document)) =
            (self.cx.links.get(&link), self.cx.documents.get(key))
        else {
            return true;
        };
        if session.rights.is_none() || session.may(&document.name, Right::Admin) {
            return true;
        }
        let peer = document.peers.get(&link);
        let news = to.iter().filter(|it| it.1 > document.version.get(it.0));
        let forged = news.filter(|it| ownership::is_forged(&self.cx, link, key, it.0));
        let forged: VersionVector = forged.collect();
        if (peer.and_then(|peer| peer.own)).is_some_and(|own| forged.get(own) > 0) {
            let (name, channel) = (document.name.clone(), peer.and_then(|it| it.their_channel));
            self.forged(link, &name, channel);
            return false;
        }
        let others = recovery::without_evidence(&self.cx, link, document, &forged);
        if !others.is_empty() {
            ownership::withhold(&mut self.cx, link, key, others);
            recovery::testify(&mut self.cx, link, key);
            ownership::request_withheld(&mut self.cx, key);
            return false;
        }
        true
    }

    /// Like [`Self::may_upload`]. On the first write, also records the sender as the owner of its replica ID.
    fn check_ownership(&mut self, link: LinkId, key: DocumentKey, to: &VersionVector) -> bool {
        if !RELAY {
            return true;
        }
        if !self.may_upload(link, key, to) {
            return false;
        }
        let (Some(session), Some(document)) =
            (self.cx.links.get(&link), self.cx.documents.get(key))
        else {
            return true;
        };
        let Some(rights) = session.rights.as_ref().filter(|rights| !rights.relay) else {
            return true;
        };
        let name = document.name.clone();
        let is_news = |replica| to.get(replica) > document.version.get(replica);
        let own = document.peers.get(&link).and_then(|peer| peer.own);
        let own = own.filter(|own| is_news(*own) && !document.authors.contains_key(own));
        let own = own.filter(|&own| !deletion::is_shared_id(own));
        if let Some(replica) = own.filter(|_| !rights.principal.starts_with(NOTE_PREFIX)) {
            let principal = rights.principal.clone();
            ownership::bind(&mut self.cx, &name, replica, principal.clone());
            if self.cx.is_shared() {
                exchanges::update(&mut self.cx, key, |it| {
                    it.claim = Some((replica, principal));
                });
            } else {
                self.cx.outputs.push(Output::Bind {
                    document: name,
                    replica,
                    principal,
                });
            }
        }
        true
    }

    pub(super) fn on_part(&mut self, link: LinkId, part: &Part) {
        let Some(key) = self.cx.key_of(link, part.channel) else {
            return;
        };
        let Some(document) = self.cx.documents.get(key) else {
            return;
        };
        if !document.open || document.failed_until.is_some() {
            return;
        }
        if !self.cx.may_write(link, key) {
            return self.cx.reject(link, key, ErrorCode::Forbidden, 0);
        }
        let max = self
            .admission
            .incoming_bytes_max(&self.cx, link, &document.name);
        if part.total > max {
            return match self
                .admission
                .capacity()
                .filter(|_| RELAY && !self.cx.mesh.contains(&link))
            {
                Some(it) => self.cx.reject_for_now(
                    link,
                    key,
                    ErrorCode::LIMIT_DOCUMENT_SIZE,
                    it.document_bytes().min(max),
                ),
                None => self.cx.reject(link, key, ErrorCode::LimitDelta, max),
            };
        }
        let document = document.name.clone();
        let subject = TransferId {
            document,
            hash: part.hash,
            total: part.total,
        };
        if RELAY && part.offset == 0 {
            incoming::take_over(&self.cx, &mut self.reassembly, link, &subject);
        }
        // Check the user's upload memory limit when a transfer starts, and also when an interrupted one resumes,
        // because an interrupted transfer is not charged to any user.
        let starts = RELAY && (part.offset == 0 || self.reassembly.is_interrupted(&subject));
        if starts && !self.has_upload_room(link, &subject.document, part.total) {
            return self.reassembly.wait(link, key);
        }
        let limits = &self.cx.config.limits;
        let from = (link, RELAY && self.cx.mesh.contains(&link));
        match self.reassembly.take(
            &subject,
            from,
            (part.offset, &part.bytes),
            self.cx.now,
            limits,
        ) {
            Assembled::Continue { held } => {
                let want = Message::Want {
                    channel: key,
                    hash: part.hash,
                    offset: held,
                };
                self.cx.outputs.send(link, &want);
                uplink::count_download(&mut self.cx, link, key, held, part.total);
            }
            Assembled::Whole(bytes) => {
                self.delta_arrived(link, part.channel, bytes.into(), Arrival::InParts);
                incoming::resume_waiting(&mut self.cx, &mut self.reassembly);
            }
            Assembled::Damaged => {
                incoming::request_again(&mut self.cx, link, key);
                incoming::resume_waiting(&mut self.cx, &mut self.reassembly);
            }
            Assembled::Wait => self.reassembly.wait(link, key),
            Assembled::Stray => {}
        }
        incoming::arm_assembly(&mut self.cx, &self.reassembly);
    }

    /// Handles a `Next` message, which carries a delta without its header (replica ID and minute). Restores the header
    /// from an earlier delta, then processes the delta.
    pub(super) fn on_next(&mut self, link: LinkId, channel: Channel, headerless: &[u8]) {
        let Some(key) = self.cx.key_of(link, channel) else {
            return;
        };
        let peer = self
            .cx
            .documents
            .get(key)
            .and_then(|it| it.peers.get(&link));
        match peer.and_then(|peer| peer.headers_received.restore(headerless)) {
            Some(step) => self.delta_arrived(link, channel, step.into(), Arrival::Whole),
            None => self.cx.report_gap(link, key),
        }
    }
}
