//! Applies a relay's [`MemoryLimits`] to its clients.

use std::collections::BTreeMap;

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Delta, VersionVector};

use crate::algo::reassembly::TransferId;
use crate::base::capacity::is_near_limit;
use crate::base::config::RELAY;
use crate::base::error::{ErrorCode, ProtocolError, Reporter};
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId};
use crate::base::memory::{Growth, MemoryLimits, client_decoded_limit};
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::message::Message;
use crate::protocol::output::Output;
use crate::protocol::workspace::{ListingStatus, WorkspaceMessage};
use crate::relay::admission::Arrival;
use crate::relay::backlog;
use crate::relay::index_budget::{ATTACHMENT_BYTES, entry_bytes};
use crate::relay::state_budget::{ENTRY_BYTES, OPEN_BYTES, PRESENCE_BYTES, Pressure, StateBudget};
use crate::replication::{acks, catch_up, forward, uplink};
use crate::state::download_budget::DownloadBudget;
use crate::state::link_access::ParkedOpen;

/// How long a client that was refused for lack of memory must wait to reconnect. Also the minimum interval between
/// two `LIMIT_MEMORY` errors on a link.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Presence on an empty document is charged to the user at this multiple of `OPEN_BYTES`. Linked relays keep such a
/// document open after the client has left. It stays in memory about this many times as long as a closed document does
/// on a relay with a shared store.
const PRESENCE_LINGER_FACTOR: u64 = 4;

impl Node {
    /// Limits the memory that clients can make this relay allocate. Call it before any link connects, and
    /// after [`Node::set_capacity`].
    ///
    /// The I/O layer must then answer [`Event::Measure`](crate::Event::Measure) with [`Node::set_decoded_size`]
    /// and [`Node::measured_growth`].
    pub fn set_memory_limits(&mut self, limits: MemoryLimits) {
        let assembly = usize::try_from(limits.transfer_bytes).unwrap_or(usize::MAX);
        self.cx.config.limits.assembly_bytes = self.cx.config.limits.assembly_bytes.min(assembly);
        self.cx.memory = Some(limits);
        self.cx.download_budget = Some(Box::new(DownloadBudget::new(limits)));
        self.state_budget = Some(Box::new(StateBudget::new(limits)));
        self.admission.set_index_limit(limits.index_bytes);
    }

    /// The bytes that a stored document with `replicas` replica IDs counts towards [`MemoryLimits::index_bytes`].
    pub fn index_entry_bytes(replicas: usize) -> u64 {
        entry_bytes(replicas)
    }

    /// The limits given to [`Node::set_memory_limits`].
    pub fn memory_limits(&self) -> Option<MemoryLimits> {
        self.cx.memory()
    }

    /// The running total of the decoded sizes of the deltas that a document has received. Read it before computing the
    /// document's actual decoded size, and pass it to [`Node::set_decoded_size`].
    pub fn decoded_counter(&self, document: &DocumentName) -> u64 {
        let document = self.cx.documents.by_name(document);
        document.map_or(0, |it| it.size.decoded.counter)
    }

    /// The documents whose decoded size may be near its limit, or which have changed and may have at least `large_bytes`. Each comes
    /// with its [`Node::decoded_counter`]. A measurement might miss changes that are not durable yet, so those documents are left out.
    /// O(documents).
    pub fn documents_to_measure(&self, large_bytes: u64) -> BTreeMap<DocumentName, u64> {
        let max = self.cx.memory().map_or(u64::MAX, |it| it.decoded_bytes);
        let mut due = BTreeMap::new();
        for document in self.cx.documents.all() {
            let (bytes, counter) = (document.size.decoded_bytes(), document.size.decoded.counter);
            let is_large = is_near_limit(bytes, max) || counter > 0 && bytes >= large_bytes;
            if is_large && document.durable.includes(&document.version) {
                due.insert(document.name.clone(), counter);
            }
        }
        due
    }

    /// Reports the measured decoded size of a document's log. `counter` is the value of [`Node::decoded_counter`]
    /// from just before the measurement.
    pub fn set_decoded_size(&mut self, document: &DocumentName, bytes: u64, counter: u64) {
        let key = self.cx.documents.key(document);
        if let Some(document) = key.and_then(|key| self.cx.documents.get_mut(key)) {
            document.size.decoded.measured = Some((bytes, counter));
        }
    }

    /// How much the held-back delta would grow the document if all of its content were new. The node holds a delta back
    /// until the I/O layer reports the real growth with [`Node::measured_growth`].
    pub fn held_growth(&self, document: &DocumentName) -> Option<Growth> {
        self.admission.held_growth(document)
    }

    /// Tells a peer that the relay has no memory for the tombstones that it has asked for. The I/O layer must
    /// still answer the [`Output::Load`], without deltas.
    pub fn load_too_large(
        &mut self,
        now: Time,
        link: LinkId,
        document: &DocumentName,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if let Some((key, limits)) = self.cx.documents.key(document).zip(self.cx.memory()) {
            catch_up::undeliverable(&mut self.cx, link, key, limits.decoded_bytes);
        }
        self.finish_call()
    }

    /// Answers `Event::Measure` like [`Node::measured`], but also reports the growth of the decoded size.
    pub fn measured_growth(
        &mut self,
        now: Time,
        document: &DocumentName,
        growth: Growth,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.release_held(document, Some(Arrival::Measured(growth)));
        self.finish_call()
    }

    /// Like [`Node::admit`], but also checks the [`MemoryLimits`] for a write on behalf of `principal`.
    ///
    /// # Errors
    /// The limit that the write would exceed.
    pub fn admit_write(
        &mut self,
        document: &DocumentName,
        delta: &Delta,
        growth: Growth,
        principal: &Option<Arc<str>>,
    ) -> Result<(), ProtocolError> {
        let admission = &mut self.admission;
        admission.admit_write(&mut self.cx, document, delta, growth, principal)
    }

    /// Whether a document can grow by this much within its size limits and quotas, as far as the node knows its size.
    pub fn fits(&self, document: &DocumentName, growth: Growth) -> bool {
        self.admission
            .exceeded(&self.cx, document, growth)
            .is_none()
    }

    /// Checks whether the relay's in-memory index has room for one more attachment of `principal`. The caller passes
    /// the relay's current number of attachments and unfinished uploads.
    ///
    /// # Errors
    /// `LIMIT_MEMORY`, with the limit of the index.
    pub fn admit_attachment_entry(
        &mut self,
        principal: &Option<Arc<str>>,
        attachments: u64,
    ) -> Result<(), ProtocolError> {
        let (Some(index), Some(limits)) = (self.admission.index(), self.cx.memory()) else {
            return Ok(());
        };
        index.set_attachments(attachments);
        if !index.has_room(&self.cx, principal, ATTACHMENT_BYTES) {
            return Err(ProtocolError {
                code: ErrorCode::LIMIT_MEMORY,
                value: limits.index_bytes,
                reporter: Reporter::Here,
            });
        }
        index.charge(principal, ATTACHMENT_BYTES);
        Ok(())
    }

    /// Decodes a peer's delta and returns its decoded size. Returns `None` if the delta is invalid or too
    /// large to decode; the caller then has nothing left to do.
    pub(super) fn decode_delta(
        &mut self,
        link: LinkId,
        (channel, key): (Channel, DocumentKey),
        bytes: &Arc<[u8]>,
    ) -> Option<(Delta, u64)> {
        let limits = self.cx.memory();
        let max = match limits {
            Some(limits) => usize::try_from(limits.decoded_bytes).unwrap_or(usize::MAX),
            None => client_decoded_limit(bytes.len()),
        };
        match Delta::decode_within(bytes, max) {
            Ok(Some((delta, size))) => return Some((delta, size as u64)),
            Err(error) => self.bad_delta(link, channel, &error),
            Ok(None) if RELAY && self.cx.mesh.contains(&link) => {
                self.accept_undecoded(link, (channel, key), bytes, max as u64);
            }
            Ok(None) if limits.is_some() && !self.cx.may_write(link, key) => {
                self.cx.reject(link, key, ErrorCode::Forbidden, 0);
            }
            Ok(None) if limits.is_some() => {
                let code = ErrorCode::LIMIT_DOCUMENT_SIZE;
                self.cx.reject_for_now(link, key, code, max as u64);
            }
            Ok(None) => {
                // Do not request the missing changes (with a `Gap` message) when the sender's next delta arrives. That
                // delta depends on the refused one, so the request would only fetch the refused delta again.
                let now = self.cx.now;
                self.cx.peer_mut(link, key)?.gap = Some(now);
                uplink::on_refusal(&mut self.cx, link, key, ErrorCode::LimitDelta);
                self.cx.reject(link, key, ErrorCode::LimitDelta, max as u64);
            }
        }
        None
    }

    /// Stores another relay's delta that is too large to decode here. That relay has validated and
    /// acknowledged it.
    fn accept_undecoded(
        &mut self,
        link: LinkId,
        (channel, key): (Channel, DocumentKey),
        bytes: &Arc<[u8]>,
        decoded_min: u64,
    ) {
        let (from, to) = match Delta::span(bytes) {
            Ok(span) => span,
            Err(error) => return self.bad_delta(link, channel, &error),
        };
        forward::learn(&mut self.cx, link, key, &to);
        let document = self.cx.documents.get(key);
        let Some(document) = document.filter(|it| it.open && it.failed_until.is_none()) else {
            return;
        };
        if document.version.includes(&to) {
            acks::owe_for_delta(&mut self.cx, link, key, &to);
            acks::send_owed(&mut self.cx, key);
        } else if document.version.includes(&from) {
            self.admission
                .count_decoded(&mut self.cx, key, &to, decoded_min);
            self.accept_delta(key, (&from, &to), Arc::clone(bytes), Some(link));
        } else {
            self.cx.report_gap(link, key);
        }
    }

    /// Charges a client's link to its user after the login. Closes the link and returns `false` if the memory
    /// limit is exceeded.
    pub(super) fn admit_link(&mut self, link: LinkId) -> bool {
        let Some((budget, user)) = self
            .state_budget
            .as_mut()
            .filter(|_| RELAY)
            .zip(self.cx.user(link))
        else {
            return true;
        };
        let (pressure, limit) = budget.pressure(&self.cx, &self.listings, &user);
        if pressure >= Pressure::Overfull {
            self.close_for_memory(link, limit);
            return false;
        }
        budget.add_link(link, &user);
        true
    }

    pub(super) fn release_link(&mut self, link: LinkId) {
        if let Some(budget) = self.state_budget.as_mut().filter(|_| RELAY) {
            budget.remove_link(&self.cx, &self.listings, link);
        }
        if let Some(budget) = self.cx.download_budget() {
            budget.disconnected(link);
        }
    }

    /// Handles an `Open` message, unless its user has no room for the state that it would create.
    pub(super) fn open_within_budget(
        &mut self,
        link: LinkId,
        name: &DocumentName,
        open: ParkedOpen,
    ) {
        if !RELAY || self.state_budget.is_none() || self.cx.user(link).is_none() {
            return self.on_open(link, name, open);
        }
        let known = self.cx.documents.by_name(name);
        let stored = known.map_or(0, |it| it.version.len());
        let lingers = u64::from(known.is_none() && self.cx.is_shared()) * OPEN_BYTES;
        if !self.has_open(link, name) && !self.has_state_room(link, lingers) {
            // Send the current number of open documents as the error's value, because a client treats that
            // value as its document limit.
            let count = self.cx.links.get(&link).map_or(0, |it| it.channels.len());
            let (code, max) = (ErrorCode::LimitDocuments, count.max(1) as u64);
            return self.cx.refuse(link, name, open.channel, code, max);
        }
        // An `Open` message makes the relay keep three version vectors for the peer: the peer's version, the
        // version at which syncing is complete, and the acknowledgements that the peer awaits.
        let theirs = open.entries() + open.packed.as_ref().map_or(0, |_| stored);
        self.on_open(link, name, open);
        self.add_state(
            link,
            OPEN_BYTES + ENTRY_BYTES * (2 * stored + 3 * theirs) as u64,
        );
    }

    /// Dispatches a client's message unless its user has no room for the state that it would create.
    pub(super) fn dispatch_within_budget(&mut self, link: LinkId, message: Message) {
        let user = self.state_budget.as_ref().and_then(|_| self.cx.user(link));
        let Some(user) = user.filter(|_| RELAY) else {
            return self.dispatch(link, message);
        };
        let entries = |version: &VersionVector| ENTRY_BYTES * version.len() as u64;
        let added = match &message {
            Message::Presence {
                channel,
                peer,
                state: Some(state),
                ..
            } => {
                let key = self.cx.key_of(link, *channel);
                let document = key.and_then(|key| self.cx.documents.get(key));
                let known = document.and_then(|it| it.presences.others.get(peer)?.state.as_ref());
                let before = known.map_or(0, |it| PRESENCE_BYTES + it.len() as u64);
                let added = (PRESENCE_BYTES + state.len() as u64).saturating_sub(before);
                let is_empty = document.is_some_and(|it| it.version.is_empty());
                let lingers = known.is_none() && is_empty && !self.cx.mesh.is_empty();
                let lingers = u64::from(lingers) * PRESENCE_LINGER_FACTOR * OPEN_BYTES;
                if added > 0 && !self.has_state_room(link, lingers) {
                    return;
                }
                added
            }
            Message::Gap { version, .. } => entries(version),
            Message::NeedSkeleton { dots, .. } => ENTRY_BYTES * dots.len() as u64,
            Message::Shut { channel } if self.cx.key_of(link, *channel).is_some() => {
                if let Some(budget) = &mut self.state_budget {
                    budget.closed(&user, OPEN_BYTES);
                }
                0
            }
            _ => 0,
        };
        self.dispatch(link, message);
        self.add_state(link, added);
    }

    /// Handles a workspace message, unless its user lacks the memory budget for the state that it would create.
    pub(super) fn receive_listing(
        &mut self,
        link: LinkId,
        message: WorkspaceMessage,
    ) -> Result<(), ErrorCode> {
        if let WorkspaceMessage::Subscribe {
            request, prefix, ..
        } = &message
        {
            let is_new = self.listings.prefixes(link).all(|it| it != &**prefix);
            if is_new && !self.has_state_room(link, 0) {
                backlog::send_status(&mut self.cx, link, *request, ListingStatus::TooMany);
                return Ok(());
            }
        }
        let before = self.listings.link_bytes(link);
        self.listings.receive(&mut self.cx, link, message)?;
        self.add_state(link, self.listings.link_bytes(link).saturating_sub(before));
        Ok(())
    }

    /// Charges the link's user for memory that has already been allocated. Closes the link if that user is far beyond
    /// the memory limit.
    pub(super) fn add_state(&mut self, link: LinkId, bytes: u64) {
        let budget = self.state_budget.as_mut().filter(|_| RELAY && bytes > 0);
        let Some((budget, user)) = budget.and_then(|it| Some((it, self.cx.user(link)?))) else {
            return;
        };
        budget.add(&user, bytes);
        if let (Pressure::Critical, limit) = budget.pressure(&self.cx, &self.listings, &user) {
            self.close_for_memory(link, limit);
        }
    }

    /// Whether a link's user may allocate more connection state. `lingering` is the number of bytes that stay
    /// allocated for a while after the document is closed. If not, sends the client `LIMIT_MEMORY`.
    fn has_state_room(&mut self, link: LinkId, lingering: u64) -> bool {
        let Some((budget, user)) = self.state_budget.as_mut().zip(self.cx.user(link)) else {
            return true;
        };
        let checked = match budget.pressure(&self.cx, &self.listings, &user) {
            (Pressure::Low, _) if lingering == 0 => Ok(()),
            (Pressure::Low, _) => budget.linger(self.cx.now, &user, lingering),
            (_, limit) => Err(limit),
        };
        checked
            .map_err(|limit| self.report_limit(link, limit))
            .is_ok()
    }

    /// Sends `LIMIT_MEMORY`, at most once per [`RETRY_PAUSE`]. It names the limit, and each
    /// refusal also sends a code that tells the client how to retry.
    pub(super) fn report_limit(&mut self, link: LinkId, limit: u64) {
        let now = self.cx.now;
        let session = self.cx.links.get_mut(&link);
        if let Some(session) = session.filter(|it| now >= it.next_memory_error) {
            session.next_memory_error = now + RETRY_PAUSE;
            let code = ErrorCode::LIMIT_MEMORY;
            self.cx.outputs.problem(None, Some(link), code, limit);
            self.cx.outputs.send_error(link, None, (code, None, limit));
        }
    }

    fn close_for_memory(&mut self, link: LinkId, limit: u64) {
        self.report_limit(link, limit);
        self.fail(link, ErrorCode::RateLimited, RETRY_PAUSE.as_millis() as u64);
    }

    /// Whether the user's memory limit leaves room for a new upload, or for buffering a delta until the I/O layer has
    /// computed how much it grows the document. Always true if the user has no other upload or buffered delta.
    pub(super) fn has_upload_room(
        &self,
        link: LinkId,
        document: &DocumentName,
        bytes: u64,
    ) -> bool {
        let Some((limits, user)) = self.cx.memory().zip(self.cx.user(link)) else {
            return true;
        };
        let is_theirs = |other| self.cx.user(other).as_ref() == Some(&user);
        let is_other = |it: &TransferId, other| other != link || it.document != *document;
        let partial = self
            .reassembly
            .announced_bytes(|it, other| is_other(it, other) && is_theirs(other));
        let held = partial + self.admission.held_bytes_of(&user);
        // Half of the memory for reassembly stays free for other users.
        let all = self.cx.config.limits.assembly_bytes as u64;
        held == 0 || held + bytes <= limits.share(&user, all).min(all / 2)
    }

    /// Charges users for the growth of their unsent workspace listings, and resumes the storage reads that waited
    /// for memory.
    pub(super) fn settle_budgets(&mut self) {
        for (link, bytes) in self.listings.take_growth() {
            self.add_state(link, bytes);
        }
        let Some(budget) = self.cx.download_budget() else {
            return;
        };
        for user in budget.take_resumable() {
            while let Some(link) = self
                .cx
                .download_budget()
                .and_then(|it| it.next_waiting(&user))
            {
                catch_up::start_loads(&mut self.cx, link);
                let budget = self.cx.download_budget();
                if budget.is_some_and(|it| it.is_last_waiting(&user, link)) {
                    break;
                }
            }
        }
    }
}
