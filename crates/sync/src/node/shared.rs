//! The `Node` methods for a relay that shares one store, such as a database, with other relays.

mod outcome;

use std::sync::Arc;

use driftwood_crdt::ordered::BTreeSet;
use driftwood_crdt::{Delta, VersionVector};

use crate::algo::timer::Alarm;
use crate::base::config::Role;
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::rights::Scope;
use crate::base::serial;
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::event::Event;
use crate::protocol::output::Output;
use crate::protocol::shared::{Broadcast, Exchange, Outcome};
use crate::protocol::workspace::Summary;
use crate::relay::access;
use crate::relay::exchanges::{self, POLL_INTERVAL};
use crate::replication::{catch_up, presence};
use crate::state::document::Document;
use crate::state::link_access::ParkedOpen;
use crate::state::shared::Condition;

impl Node {
    /// Makes this relay one of several that [share a store](crate::shared). Call it before any input.
    ///
    /// The node then emits no `Store`, `Bind`, `Mark` or `Purge` output, and refuses links to other relays. The
    /// I/O layer must instead:
    ///
    /// - execute the requests of [`take_writes`](Self::take_writes), [`take_reads`](Self::take_reads) and
    ///   [`take_listing`](Self::take_listing), and report each result;
    /// - pass each [`Event::Broadcast`] to the other relays' [`receive_broadcast`](Self::receive_broadcast);
    /// - answer [`Output::Load`] and [`Event::Read`] from the store, and purge documents there.
    ///
    /// # Panics
    /// If the node is a client.
    pub fn share_store(&mut self, now: Time) {
        assert!(
            self.cx.config.role() == Role::Relay,
            "only relays share a store"
        );
        self.cx.shared = Some(Box::default());
        self.cx.timers.set(Alarm::Poll, Some(now + POLL_INTERVAL));
        let capacity = self.capacity().cloned().unwrap_or_default();
        self.set_capacity(capacity);
    }

    /// Takes a batch of the shared-store requests that append to a document's log. Answer each with
    /// [`exchanged`](Self::exchanged). The deltas that arrive between two calls are combined into one log record
    /// per document.
    pub fn take_writes(&mut self) -> Vec<Exchange> {
        exchanges::take_writes(&mut self.cx, &mut self.admission)
    }

    /// Takes a batch of the shared-store requests that only read. Answer each with [`exchanged`](Self::exchanged).
    pub fn take_reads(&mut self) -> Vec<Exchange> {
        exchanges::take_reads(&mut self.cx, &mut self.admission)
    }

    /// Reports the result of a document's request to the shared store. `None` means that the request failed or
    /// that its outcome is unknown. The node then queues it again, so the I/O layer should pause before it takes
    /// more requests.
    pub fn exchanged(
        &mut self,
        now: Time,
        document: &DocumentName,
        outcome: Option<Outcome>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        match (self.cx.documents.key(document), outcome) {
            (Some(key), Some(outcome)) => self.apply_outcome(document, key, &outcome),
            (Some(key), None) => exchanges::retry(&mut self.cx, &mut self.admission, key),
            (None, _) => {}
        }
        self.finish_call()
    }

    /// The memory that deltas take while they wait for the shared store. The I/O layer bounds it by not reading
    /// from its links.
    pub fn queued_bytes(&self) -> usize {
        self.cx.shared.as_ref().map_or(0, |it| it.queued_bytes)
    }

    /// Takes the document names and prefixes that the shared store must list for workspace subscriptions. Answer
    /// with [`listed`](Self::listed).
    pub fn take_listing(&mut self) -> Option<Vec<Scope>> {
        self.cx.shared.as_mut()?.catalog.take_request()
    }

    /// Answers [`take_listing`](Self::take_listing). `documents` must hold every stored document in the requested
    /// scopes, and every purged document that was requested by name. The `read_only` field of each summary is ignored.
    /// Pass `None` if the request failed.
    pub fn listed(
        &mut self,
        now: Time,
        documents: Option<Vec<(DocumentName, Summary)>>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        match (&mut self.cx.shared, documents) {
            (Some(store), Some(documents)) => {
                for (name, before) in store.catalog.update(now, documents) {
                    self.listings.document_changed(&mut self.cx, &name, before);
                }
                self.listings.resume_waiting(&mut self.cx);
            }
            (Some(store), None) => store.catalog.request_failed(),
            (None, _) => {}
        }
        self.finish_call()
    }

    /// Reads a document from the shared store, and then emits [`Event::Refreshed`] with the ticket. Until
    /// the next [`Input::Tick`](crate::Input::Tick) after that, the node knows the document's version, size,
    /// quotas and purge state.
    pub fn refresh(&mut self, document: &DocumentName, ticket: u64) {
        if self.cx.is_shared() {
            let key = exchanges::track(&mut self.cx, document);
            exchanges::update(&mut self.cx, key, |it| it.waiters.tickets.push(ticket));
        }
    }

    /// The shortest quota prefix whose limit would be exceeded if the document grew by `growth` bytes. Also marks
    /// the usage of the document's quotas as outdated, so the I/O layer can compact that prefix and then call
    /// [`refresh`](Self::refresh) to read the new usage.
    pub fn recheck_quotas(&mut self, document: &DocumentName, growth: u64) -> Option<Box<str>> {
        let size = self.cx.charge(document);
        let usage = self.admission.usage_mut()?;
        usage.expire(document);
        let exceeded = usage.exceeded(document, size, growth);
        exceeded.filter_map(|it| it.prefix).min().map(Box::from)
    }

    /// Appends the relay's own change to a document that was just [refreshed](Self::refresh). With `only_at`,
    /// it succeeds only if no relay has committed anything beyond that version. The result is
    /// [`Event::Committed`] or [`Event::Rejected`].
    pub fn commit(
        &mut self,
        now: Time,
        document: &DocumentName,
        delta: &Delta,
        only_at: Option<VersionVector>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.commit_if(document, delta, only_at.map(Condition::Exact));
        self.finish_call()
    }

    /// Like [`commit`](Self::commit), for a [`serial`] change that was made at the version `base`. It is rejected with
    /// [`ErrorCode::Gap`] if any relay has committed another serial change beyond that version.
    pub fn commit_serial(
        &mut self,
        now: Time,
        document: &DocumentName,
        delta: &Delta,
        base: VersionVector,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.commit_if(document, delta, Some(Condition::Serial(base)));
        self.finish_call()
    }

    fn commit_if(&mut self, name: &DocumentName, delta: &Delta, condition: Option<Condition>) {
        self.note_own_state(name, delta);
        let span = (delta.from(), delta.to());
        self.commit_own(name, span, delta.encode().into(), condition.map(Box::new));
    }

    /// Handles another relay's [`Event::Broadcast`].
    pub fn receive_broadcast(
        &mut self,
        now: Time,
        message: Broadcast,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        match message {
            Broadcast::Changed { document, head } => {
                if let Some(store) = &mut self.cx.shared {
                    store.catalog.document_changed(&document);
                }
                if let Some(key) = self.cx.documents.key(&document) {
                    exchanges::update(&mut self.cx, key, |it| it.hinted = it.hinted.max(head));
                }
            }
            Broadcast::Presence {
                document,
                peer,
                count,
                state,
            } => presence::on_broadcast(&mut self.cx, &document, peer, count, state),
            Broadcast::Joined { document } => presence::repeat_to_relays(&mut self.cx, &document),
            Broadcast::Notice { payload } => self.cx.events.push(Event::Notice { payload }),
        }
        self.finish_call()
    }

    /// Reads all tracked documents and listings again. Call it when broadcasts may have been lost.
    pub fn resync(&mut self, now: Time) {
        if let Some(store) = &mut self.cx.shared {
            store.catalog.relist(now, true);
            store.polls = self.cx.documents.open().collect();
            // If a store request is running for a document, read the document again after that request. The request may
            // have read the log before another relay appended the change whose broadcast was lost.
            for &key in &store.polls {
                let tracking = self
                    .cx
                    .documents
                    .get_mut(key)
                    .and_then(Document::tracking_mut);
                if let Some(tracking) = tracking.filter(|it| it.running.is_some()) {
                    tracking.hinted = u64::MAX;
                }
            }
        }
    }

    /// Delays a client's `Open` message until the document has been read from the shared store, so that the client
    /// receives every change that any relay had acknowledged. Returns the `Open` message if it can proceed at
    /// once.
    pub(super) fn read_before_open(
        &mut self,
        link: LinkId,
        name: &DocumentName,
        open: ParkedOpen,
    ) -> Option<ParkedOpen> {
        if self.cx.their_channel(link, name).is_some() {
            return Some(open);
        }
        access::park(&mut self.cx, link, name, open);
        let key = exchanges::track(&mut self.cx, name);
        exchanges::update(&mut self.cx, key, |it| {
            it.waiters.opens.insert(link);
        });
        None
    }

    /// Delays sending deltas from a storage read until this relay's own position in the shared store's log has passed
    /// them. Otherwise the client would be ahead of its relay. It would then upload other users' changes and be
    /// refused, and the relay would not notice if the store lost those changes.
    pub(super) fn read_before_sending(
        &mut self,
        link: LinkId,
        name: &DocumentName,
        deltas: Vec<Arc<[u8]>>,
    ) {
        match self.cx.documents.key(name) {
            Some(key) if self.already_read(name, &deltas).len() < deltas.len() => {
                exchanges::update(&mut self.cx, key, |it| {
                    it.waiters.loads.push((link, deltas));
                });
            }
            _ => catch_up::loaded(&mut self.cx, link, name, &deltas),
        }
    }

    /// The prefix of `deltas` that this relay has already read from the shared store's log. A corrupt delta is
    /// reported later, when it is sent.
    fn already_read<'a>(&self, name: &DocumentName, deltas: &'a [Arc<[u8]>]) -> &'a [Arc<[u8]>] {
        let Some(document) = self.cx.documents.by_name(name) else {
            return &[];
        };
        let is_unread = |delta: &Arc<[u8]>| {
            Delta::span(delta).is_ok_and(|(_, to)| !document.durable.includes(&to))
        };
        &deltas[..deltas.iter().position(is_unread).unwrap_or(deltas.len())]
    }

    pub(super) fn commit_own(
        &mut self,
        name: &DocumentName,
        (from, to): (&VersionVector, &VersionVector),
        delta: Arc<[u8]>,
        condition: Option<Box<Condition>>,
    ) {
        let document = self.cx.documents.by_name(name).filter(|it| it.open);
        let has_advanced = |it: &Document| {
            let is_writing = it.tracking.as_ref().is_some_and(|it| !it.queue.is_empty());
            match condition.as_deref() {
                Some(Condition::Exact(at)) => is_writing || !at.includes(&it.version),
                Some(Condition::Serial(base)) => serial::is_between(base, &it.version),
                None => false,
            }
        };
        let code = match (document, self.cx.documents.key(name)) {
            _ if self.is_purged(name) => ErrorCode::Purged,
            _ if self.is_encrypted(name.as_str()) => ErrorCode::KEY_MISSING,
            (Some(document), _) if has_advanced(document) => ErrorCode::Gap,
            (Some(document), _)
                if document.exceeds_replicas(to, self.cx.config.limits.replicas) =>
            {
                ErrorCode::LimitReplicas
            }
            (Some(document), Some(key)) if document.version.includes(from) => {
                let decoded = Delta::decode_within(&delta, usize::MAX).ok().flatten();
                let decoded = decoded.map_or(0, |(_, size)| size as u64);
                self.admission.count_decoded(&mut self.cx, key, to, decoded);
                self.accept_delta(key, (from, to), delta, None);
                return exchanges::update(&mut self.cx, key, |tracking| {
                    if let Some(queued) = tracking.queue.back_mut() {
                        queued.condition = condition;
                    }
                });
            }
            // The change depends on log records that the store has since lost.
            _ => ErrorCode::Timeout,
        };
        self.cx.events.push(Event::Rejected {
            document: name.clone(),
            version: to.clone(),
            code,
        });
    }

    /// Drops the documents and listings that are no longer in use, and reads the others from the shared store
    /// again. O(tracked documents).
    pub(super) fn poll_store(&mut self) {
        self.cx
            .timers
            .set(Alarm::Poll, Some(self.cx.now + POLL_INTERVAL));
        let keys: Vec<DocumentKey> = self.cx.documents.with_prefix("").collect();
        for key in keys {
            let Some(document) = self.cx.documents.get_mut(key) else {
                continue;
            };
            let has_peers = !document.peers.is_empty();
            let Some(tracking) = &mut document.tracking else {
                continue;
            };
            tracking.waiters.opens.retain(|link| {
                let access = self.cx.links.get(link).and_then(|it| it.access.as_ref());
                access.is_some_and(|it| it.parked.contains_key(&document.name))
            });
            if tracking.is_idle() && !has_peers {
                self.cx.timers.set(Alarm::Document(key), None);
                self.cx.documents.remove(key);
            }
        }
        let Some(store) = &mut self.cx.shared else {
            return;
        };
        let documents = &self.cx.documents;
        store.reads.retain(|&key| documents.get(key).is_some());
        // Start a new round of polls only after the previous round has finished.
        if store.polls.is_empty() {
            store.polls = documents.open().collect();
        }
        let used: BTreeSet<&Scope> = self.listings.scopes().collect();
        store.catalog.retain(&used);
        store.catalog.relist(self.cx.now, false);
        if let Some(usage) = self.admission.usage_mut() {
            usage.retain_reports(documents.all().map(|it| &it.name));
        }
    }
}
