//! What the host says of its store and its documents: flushed, failed, refused.

use driftwood_crdt::{Dot, ReplicaId, VersionVector};

use crate::algo::timer::Alarm;
use crate::base::config::{Role, RELAY};
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::node::Node;
use crate::protocol::output::{Level, Output};
use crate::state::document::{Loading, Peer};

impl Node {
    /// What is durable now.
    pub(crate) fn flushed(&mut self, name: &DocumentName, version: &VersionVector) {
        let Some(key) = self.documents.key(name) else {
            return;
        };
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let raised = version
            .iter()
            .filter(|&(replica, seq)| seq > document.durable.get(replica));
        let raised: Vec<ReplicaId> = raised.map(|(replica, _)| replica).collect();
        document.durable.merge(version);
        document.version.merge(version);
        if self.config.role() == Role::Client {
            self.outbox.push(Output::Saved {
                document: name.clone(),
                level: Level::Local,
                version: document.durable.clone(),
            });
        }
        if !raised.is_empty() {
            self.list(key);
            // A relay that came up since this was taken has not heard of it.
            self.introduce_to_mesh(key);
        }
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        for peer in document.peers.values_mut() {
            if let Some(loading) = peer.loading.as_mut().filter(|_| !raised.is_empty()) {
                *loading = Loading::Outdated;
            }
        }
        let is_durable = |_: &mut _| document.durable.includes(&document.version);
        if document.synced_due.take_if(is_durable).is_some() {
            self.check_synced(key);
            self.arm_document(key);
        }
        self.release(key);
        self.settle(key);
        let Some(document) = self.documents.get(key) else {
            return;
        };
        // Who was behind before is being loaded for, or the last load found nothing. More is behind only where
        // things are not passed on at once.
        let waits = self.config.role() == Role::Client || self.config.is_guarded();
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
        self.note_news(key, raised);
        for link in behind {
            self.catch_up(link, key);
        }
    }

    /// Lets out what had to wait until it was durable.
    pub(crate) fn release(&mut self, key: DocumentKey) {
        while let Some(document) = self.documents.get_mut(key) {
            let ready = |to: &VersionVector| document.durable.includes(to);
            if !document
                .unsent
                .front()
                .is_some_and(|unsent| ready(&unsent.to))
            {
                break;
            }
            let unsent = document.unsent.pop_front().expect("there is a first one");
            self.broadcast(key, &unsent.delta, &unsent.from, &unsent.to, unsent.origin);
        }
    }

    /// Storing failed. A relay takes back what was not durable and is deaf to the document for a
    /// while; a client's documents live on in memory, and its shell tries again.
    pub(crate) fn store_failed(&mut self, name: &DocumentName, code: ErrorCode) {
        self.outbox.problem(Some(name), None, code, 0);
        let Some(key) = self.documents.key(name) else {
            return;
        };
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        if self.config.role() == Role::Client {
            return;
        }
        document.version = document.durable.clone();
        document.unsent.clear();
        document.failed_until = Some(self.now + self.config.limits.store_retry_time);
        for (&link, peer) in &document.peers {
            let about = peer.their_channel;
            if about.is_some() {
                self.outbox.send_error(link, Some(key), (code, about, 0));
            }
        }
        self.arm_document(key);
    }

    /// Tells a relay at start-up that its copy of a document is corrupt. Until a peer or client uploads
    /// the document again, clients without a copy get an error instead of an empty document.
    pub fn set_lost(&mut self, document: &DocumentName) {
        let key = self
            .documents
            .key(document)
            .unwrap_or_else(|| self.documents.add(document.clone()));
        if let Some(document) = self.documents.get_mut(key) {
            document.lost = true;
        }
    }

    /// What a relay held is gone: it is asked for again, from everybody who takes part.
    pub(crate) fn lost(&mut self, name: &DocumentName) {
        if !RELAY {
            return;
        }
        let key = self.documents.key(name);
        if let Some(document) = key.and_then(|key| self.documents.get_mut(key)) {
            document.durable = VersionVector::new();
            document.lost = true;
            if let Some(entry) = document.listed.take() {
                self.unlist(name, entry);
            }
        }
        self.set_size(name, 0);
        self.store_failed(name, ErrorCode::StoreCorrupt);
    }

    /// The host's document did not take what it was given.
    pub(crate) fn refused(
        &mut self,
        name: &DocumentName,
        link: Option<LinkId>,
        code: ErrorCode,
        version: VersionVector,
        anchors: Vec<Dot>,
    ) {
        let Some(key) = self.documents.key(name) else {
            return;
        };
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        document.version = version;
        document.unsent.clear();
        let Some(link) = link else {
            return self.outbox.problem(Some(name), None, code, 0);
        };
        match code {
            ErrorCode::Gap => self.report_gap(link, key),
            ErrorCode::NeedSkeleton => self.report_dropped(link, key, anchors),
            code => {
                // What follows leaves a gap, and to ask for that would bring the same again.
                if let Some(peer) = document.peers.get_mut(&link) {
                    peer.gap = Some(self.now);
                }
                self.reject(link, key, code, 0);
            }
        }
    }

    /// What is due on a document.
    pub(crate) fn document_alarm(&mut self, key: DocumentKey) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        // A client's documents live on in memory when its store fails.
        let due = document.failed_until.take_if(|until| self.now >= *until);
        if document.synced_due.take().is_some() {
            self.check_synced(key);
        }
        if self.config.role() == Role::Client {
            self.retry_due(key);
        }
        if RELAY && due.is_some() {
            self.ask_again(key);
            // Those relays with which it was not open yet.
            self.introduce_to_mesh(key);
        }
        self.renew_presences(key);
        self.tell_news(key);
        self.arm_document(key);
        self.shut_if_deserted(key);
    }

    pub(crate) fn arm_document(&mut self, key: DocumentKey) {
        let deadline = self.documents.get(key).and_then(|document| {
            let presence = document.presences.deadline();
            let peers = document
                .peers
                .values()
                .take_while(|_| self.config.role() == Role::Client);
            let retry = peers
                .filter_map(|it| it.subscription.as_ref()?.retry_at)
                .min();
            [
                document.failed_until,
                document.news_due,
                document.synced_due,
                presence,
                retry,
            ]
            .into_iter()
            .flatten()
            .min()
        });
        self.timers.set(Alarm::Document(key), deadline);
    }
}
