//! A node's state for each document: versions and peers, never content.

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::{Arc, Weak};

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};
use driftwood_crdt::{ReplicaId, VersionVector};

use crate::base::capacity::{Charge, is_near_limit};
use crate::base::config::{RELAY, Role};
use crate::base::credit::Credit;
use crate::base::encryption::DISCARDED_BYTES_MAX;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::time::Time;
use crate::protocol::output::Level;
use crate::state::fingerprints::Fingerprints;
use crate::state::outgoing::ResumableUpload;
use crate::state::peer::Peer;
use crate::state::presence_table::Presences;
use crate::state::recovery::Recovery;
use crate::state::shared::Tracking;

/// The most deltas that wait in memory for a flush. Further deltas are read back from storage when they are sent.
const UNSENT_MAX: usize = 1_024;

/// All documents, indexed by key and by name.
#[derive(Debug, Default)]
pub(crate) struct Documents {
    /// Boxed, because a B-tree that grows at its end leaves half of its slots empty.
    by_key: BTreeMap<DocumentKey, Box<Document>>,
    keys: BTreeMap<DocumentName, DocumentKey>,
    last: DocumentKey,
}

impl Documents {
    pub(crate) fn get(&self, key: DocumentKey) -> Option<&Document> {
        self.by_key.get(&key).map(|document| &**document)
    }

    pub(crate) fn get_mut(&mut self, key: DocumentKey) -> Option<&mut Document> {
        self.by_key.get_mut(&key).map(|document| &mut **document)
    }

    pub(crate) fn key(&self, name: &DocumentName) -> Option<DocumentKey> {
        self.keys.get(name).copied()
    }

    pub(crate) fn by_name(&self, name: &DocumentName) -> Option<&Document> {
        self.get(self.key(name)?)
    }

    /// Adds a document under a new key.
    pub(crate) fn add(&mut self, name: DocumentName) -> DocumentKey {
        self.last += 1;
        self.keys.insert(name.clone(), self.last);
        self.by_key.insert(self.last, Box::new(Document::new(name)));
        self.last
    }

    /// Returns the first of `count` keys that no document will have.
    pub(crate) fn skip_keys(&mut self, count: usize) -> DocumentKey {
        let first = self.last + 1;
        self.last += count as u64;
        first
    }

    pub(crate) fn remove(&mut self, key: DocumentKey) -> Option<Document> {
        let document = self.by_key.remove(&key)?;
        self.keys.remove(&document.name);
        Some(*document)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }

    /// The documents that this node has open.
    pub(crate) fn open(&self) -> impl Iterator<Item = DocumentKey> + '_ {
        self.by_key
            .iter()
            .filter(|(_, document)| document.open)
            .map(|(&key, _)| key)
    }

    /// The documents whose names start with `prefix`.
    pub(crate) fn with_prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = DocumentKey> + 'a {
        let start = DocumentName::new(prefix).map_or(Bound::Unbounded, Bound::Included);
        let names = self.keys.range((start, Bound::Unbounded));
        names.map_while(move |(name, &key)| name.as_str().starts_with(prefix).then_some(key))
    }

    /// All documents, in name order.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Document> + '_ {
        self.keys.values().filter_map(|&key| self.get(key))
    }
}

/// One document.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Document {
    pub(crate) name: DocumentName,
    /// Whether this node has opened the document. False on a client if only another tab has opened it.
    pub(crate) open: bool,
    /// See [`Node::set_overwrites`](crate::Node::set_overwrites).
    pub(crate) overwrites: bool,
    /// The document's version, including deltas that were passed to storage but are not durable yet.
    pub(crate) version: VersionVector,
    /// The base vector that the versions of up-to-date peers share; see `PeerVersion`.
    pub(crate) shared: Weak<VersionVector>,
    /// The vector that the peers' bases for packing share.
    pub(crate) base: Weak<VersionVector>,
    /// The flushed part of `version`.
    pub(crate) durable: VersionVector,
    /// The version that relays, other than this node, have acknowledged.
    pub(crate) elsewhere: VersionVector,
    /// On a client, the version acknowledged as replicated.
    pub(crate) replicated: VersionVector,
    /// Hashes of each replica's last delta, with which a relay detects two writers that share a replica ID.
    pub(crate) fingerprints: Fingerprints,
    /// The document's entry in a relay's change feed.
    pub(crate) listed: Option<FeedPosition>,
    pub(crate) own: Option<ReplicaId>,
    /// The owner of each replica ID, if authentication is on.
    pub(crate) authors: BTreeMap<ReplicaId, Arc<str>>,
    /// The latest credit of each replica, and whether the store is sure to have it.
    pub(crate) credits: BTreeMap<ReplicaId, (Credit, bool)>,
    /// The evidence that the store has lost changes, if there is any.
    pub(crate) recovery: Option<Box<Recovery>>,
    /// Boxed, because a B-tree node reserves eleven slots even for one entry.
    pub(crate) peers: BTreeMap<LinkId, Box<Peer>>,
    /// On a client, the changes that it or a sibling tab has received from a relay.
    pub(crate) relayed: VersionVector,
    /// Deltas to forward once they are durable.
    pub(crate) unsent: VecDeque<Unsent>,
    pub(crate) resumable_upload: Option<Box<ResumableUpload>>,
    /// After a storage failure, deltas are dropped until this time.
    pub(crate) failed_until: Option<Time>,
    pub(crate) presences: Presences,
    /// The replica IDs that the next batched acknowledgement will cover.
    pub(crate) ack_batch: BTreeSet<ReplicaId>,
    /// When the next batched acknowledgement is due.
    pub(crate) ack_batch_due: Option<Time>,
    /// The deadline at which a client emits `Synced` even though the I/O layer has neither flushed nor refused the
    /// last delta.
    pub(crate) synced_due: Option<Time>,
    /// Whether the warning about the replica limit has been given.
    pub(crate) near_replica_limit: bool,
    pub(crate) size: Size,
    /// Whether a relay's copy was found corrupt. An empty version then does not mean an empty document.
    pub(crate) lost: bool,
    /// Whether the relay's rules cover the document; `None` until a delta has arrived under the present rules.
    pub(crate) is_ruled: Option<bool>,
    /// How often a relay has taken back changes that it had accepted.
    pub(crate) rollbacks: u32,
    /// The document's log position and pending store requests. Set only on a relay that uses a shared store.
    pub(crate) tracking: Option<Box<Tracking>>,
}

/// A delta that is forwarded to peers once it is durable.
#[derive(Debug)]
pub(crate) struct Unsent {
    pub(crate) delta: Arc<[u8]>,
    pub(crate) from: VersionVector,
    pub(crate) to: VersionVector,
    pub(crate) origin: Option<LinkId>,
}

impl Document {
    pub(crate) fn new(name: DocumentName) -> Self {
        Self {
            name,
            open: false,
            overwrites: false,
            version: VersionVector::new(),
            shared: Weak::new(),
            base: Weak::new(),
            durable: VersionVector::new(),
            elsewhere: VersionVector::new(),
            replicated: VersionVector::new(),
            fingerprints: Fingerprints::default(),
            listed: None,
            own: None,
            authors: BTreeMap::new(),
            credits: BTreeMap::new(),
            recovery: None,
            peers: BTreeMap::new(),
            relayed: VersionVector::new(),
            unsent: VecDeque::new(),
            resumable_upload: None,
            failed_until: None,
            presences: Presences::default(),
            ack_batch: BTreeSet::new(),
            ack_batch_due: None,
            synced_due: None,
            near_replica_limit: false,
            size: Size::default(),
            lost: false,
            is_ruled: None,
            rollbacks: 0,
            tracking: None,
        }
    }

    pub(crate) fn tracking(&self) -> Option<&Tracking> {
        self.tracking.as_deref().filter(|_| RELAY)
    }

    pub(crate) fn tracking_mut(&mut self) -> Option<&mut Tracking> {
        self.tracking.as_deref_mut().filter(|_| RELAY)
    }

    /// Whether a relay's log may lack tombstones; see `relay::anchors`.
    pub(crate) fn lacks_tombstones(&self) -> bool {
        let recovery = self.recovery.as_ref();
        recovery.is_some_and(|it| it.lacks_tombstones || it.notes.lacks_tombstones)
    }

    /// The version to state in an `Open` message. It omits changes that a shared store may still refuse.
    pub(crate) fn declared(&self) -> &VersionVector {
        self.tracking().map_or(&self.version, |_| &self.durable)
    }

    /// The version that may be sent. A client sends only durable changes, because it could reuse their
    /// dots after a crash.
    pub(crate) fn sendable(&self, role: Role) -> &VersionVector {
        match role {
            Role::Client => &self.durable,
            Role::Relay => self.declared(),
        }
    }

    /// The number of replica IDs in use once `version` is merged.
    pub(crate) fn replicas_with(&self, version: &VersionVector) -> usize {
        let is_new = |&(replica, _): &(ReplicaId, u64)| self.version.get(replica) == 0;
        self.version.len() + version.iter().filter(is_new).count()
    }

    /// Whether merging `version` would leave more than `max` counted replica IDs. O(entries of `version`) below the limit.
    pub(crate) fn exceeds_replicas(&self, version: &VersionVector, max: usize) -> bool {
        let new = version.iter().filter(|it| self.version.get(it.0) == 0);
        let ids = self.version.iter().chain(new).map(|it| it.0.get());
        self.replicas_with(version) > max && driftwood_crdt::limits::counted_replicas(ids) > max
    }

    /// The highest sequence number of `replica` that is saved at a durability level.
    pub(crate) fn saved(&self, role: Role, level: Level, replica: ReplicaId) -> u64 {
        match (role, level) {
            (_, Level::Local) | (Role::Relay, Level::Relay) => self.durable.get(replica),
            (Role::Client, Level::Relay) => self.elsewhere.get(replica),
            (Role::Client, Level::Replicated) => self.replicated.get(replica),
            (Role::Relay, Level::Replicated) => {
                self.durable.get(replica).min(self.elsewhere.get(replica))
            }
        }
    }

    /// Whether the current replica has changes that no relay has acknowledged.
    pub(crate) fn has_unsaved(&self) -> bool {
        let own = self.own;
        own.is_some_and(|own| self.version.get(own) > self.elsewhere.get(own))
    }

    /// The version that is saved at a durability level.
    pub(crate) fn saved_version(&self, role: Role, level: Level) -> VersionVector {
        match (role, level) {
            (_, Level::Local) | (Role::Relay, Level::Relay) => self.durable.clone(),
            (Role::Client, Level::Relay) => self.elsewhere.clone(),
            (Role::Client, Level::Replicated) => self.replicated.clone(),
            (Role::Relay, Level::Replicated) => {
                let elsewhere = self.elsewhere.iter();
                let both =
                    elsewhere.map(|(replica, seq)| (replica, seq.min(self.durable.get(replica))));
                both.collect()
            }
        }
    }

    pub(crate) fn push_unsent(&mut self, unsent: Unsent) {
        if self.unsent.len() == UNSENT_MAX {
            self.unsent.clear();
        }
        self.unsent.push_back(unsent);
    }

    /// Saves memory by storing an up-to-date peer's version vector as a difference from the document's shared base
    /// vector.
    pub(crate) fn share(&mut self, link: LinkId) {
        let peer = self.peers.get_mut(&link);
        if let Some(theirs) = peer.and_then(|peer| peer.theirs.as_mut()) {
            theirs.share(&mut self.shared, &self.version);
        }
    }

    /// Whether the state can be dropped without loss. Documents of a shared store are dropped periodically.
    pub(crate) fn is_idle(&self, role: Role) -> bool {
        self.peers.is_empty()
            && self.tracking().is_none()
            && match role {
                Role::Client => !self.open,
                Role::Relay => self.version.is_empty() && self.failed_until.is_none() && !self.lost,
            }
    }
}

/// The storage that one document uses.
#[derive(Debug, Default)]
pub(crate) struct Size {
    pub(crate) bytes: u64,
    /// The bytes of deletion-only deltas that were accepted beyond a size limit since the last write that fitted
    /// within it.
    pub(crate) overdraft: u64,
    /// Whether nothing was stored since `Node::take_compactable` returned the document.
    pub(crate) compacted: bool,
    pub(crate) decoded: DecodedSize,
    /// Whether the document is discarded, and therefore counts towards no quota.
    pub(crate) is_discarded: bool,
    /// Whether the document is encrypted. It is set together with `is_discarded`.
    pub(crate) is_encrypted: bool,
}

/// The assumed ratio of decoded to stored size for content that this relay has not decoded.
pub(crate) const UNMEASURED_EXPANSION: u64 = 512;

/// What a relay knows about the decoded size of a document's log. It is not stored.
#[derive(Debug, Default)]
pub(crate) struct DecodedSize {
    /// The sum of the decoded sizes of all deltas accepted by this process.
    pub(crate) counter: u64,
    /// The last exact decoded size that the I/O layer computed, and the value of `counter` when that computation started.
    pub(crate) measured: Option<(u64, u64)>,
    /// The bytes of deletion-only deltas that were accepted although the decoded size exceeded its limit. Compare
    /// [`Size::overdraft`].
    pub(crate) overdraft: u64,
}

impl Size {
    pub(crate) fn charge(&self) -> Charge {
        let is_free = self.is_discarded && !(self.is_encrypted && self.bytes > DISCARDED_BYTES_MAX);
        Charge {
            stored: self.bytes,
            counted: if is_free { 0 } else { self.bytes },
        }
    }

    /// An upper estimate of the document's decoded size. Before a write is refused because of this estimate, the I/O layer
    /// computes the exact size.
    pub(crate) fn decoded_bytes(&self) -> u64 {
        match self.decoded.measured {
            Some((bytes, at)) => bytes.saturating_add(self.decoded.counter.saturating_sub(at)),
            None => self.bytes.saturating_mul(UNMEASURED_EXPANSION),
        }
    }

    /// The estimated decoded size of the document; `None` if the I/O layer has never computed the exact size.
    pub(crate) fn known_decoded_bytes(&self) -> Option<u64> {
        self.decoded.measured.map(|_| self.decoded_bytes())
    }

    /// Whether the I/O layer must compute the exact decoded size before a size warning is sent. This is so if the estimate
    /// plus `growth` is near the limit `max`, and the last exact size is missing or outdated.
    pub(crate) fn needs_measurement(&self, growth: u64, max: u64) -> bool {
        let is_stale = |(_, at)| self.decoded.counter.saturating_sub(at) >= max / 16;
        self.bytes > 0
            && is_near_limit(self.decoded_bytes().saturating_add(growth), max)
            && self.decoded.measured.is_none_or(is_stale)
    }
}

/// The document's entry in a relay's change feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FeedPosition {
    pub(crate) number: u64,
    pub(crate) digest: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PROTOCOL_VERSIONS;
    use crate::base::config::Config;
    use crate::base::ids::NodeId;
    use crate::node::Node;
    use crate::protocol::input::{Input, LinkKind};
    use crate::protocol::message::{Hello, Message};
    use crate::state::peer::PendingAcks;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    #[test]
    fn pending_acks_report_progress_until_fully_acknowledged() {
        let replica = ReplicaId::new(1);
        let version = |seq| VersionVector::from_iter([(replica, seq)]);
        let mut owed = PendingAcks::default();
        owed.note(version(5).iter());
        assert!(owed.take_due(|_| 0).is_empty());
        assert_eq!(owed.take_due(|_| 3), version(3));
        assert!(owed.take_due(|_| 3).is_empty());
        owed.note(version(6).iter());
        assert_eq!(owed.take_due(|_| 9), version(9));
        assert!(owed.take_due(|_| 10).is_empty());
        owed.note(version(6).iter());
        assert_eq!(
            owed.take_due(|_| 10),
            version(10),
            "a duplicate is acknowledged again"
        );
    }

    /// Per-reader state must not grow with the number of authors, because every flush scans it.
    #[test]
    fn per_reader_state_does_not_grow_with_the_number_of_authors() {
        let many = (1..=1_000).map(|id| (ReplicaId::new(id), 7));
        let version: VersionVector = many.collect();
        let document = DocumentName::new("board").expect("the document name is valid");
        let mut relay = Node::new(Config::new(Role::Relay, NodeId(1)));
        let open = Input::Open {
            document: document.clone(),
            version: version.clone(),
            own: None,
        };
        let mut inputs = vec![open];
        for id in 1..=3 {
            let link = LinkId(id);
            let (version_min, version_max) = PROTOCOL_VERSIONS;
            let hello = Message::Hello(Hello {
                version_min,
                version_max,
                role: Role::Client,
                node: NodeId(1 + id),
                token: None,
                agent: String::new(),
            });
            let open = Message::Open {
                channel: 1,
                document: document.clone(),
                version: version.clone(),
                own: Some(ReplicaId::new(id)),
            };
            inputs.push(Input::Connected {
                link,
                kind: LinkKind::Down,
            });
            let messages = [hello, open].map(|message| message.encode().to_vec());
            inputs.extend(messages.map(|bytes| Input::Received { link, bytes }));
        }
        for input in inputs {
            relay.handle(Time::from_millis(1), input).for_each(drop);
        }
        let document = relay
            .cx
            .documents
            .by_name(&document)
            .expect("the document is open");
        assert_eq!(document.shared.strong_count(), 3);
        for peer in document.peers.values() {
            assert_eq!(peer.owed_replicated.replicas.len(), 1);
        }
    }
}
