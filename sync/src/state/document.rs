//! What a node knows about a document: versions and who takes part, never its content.

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::{Arc, Weak};

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};
use driftwood_crdt::{ReplicaId, VersionVector};

use crate::base::config::Role;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::time::Time;
use crate::protocol::output::Level;
use crate::state::fingerprints::Fingerprints;
use crate::state::outgoing::ResumableUpload;
use crate::state::peer::Peer;
use crate::state::presence_table::Presences;

/// Deltas that wait for the flush that lets them leave. What no longer fits is loaded instead.
const UNSENT_MAX: usize = 1_024;

/// All documents, by our number and by name.
#[derive(Debug, Default)]
pub(crate) struct Documents {
    /// In boxes, for a map that grows at its end keeps room for twice what it has.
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

    /// Makes a document under a number that was never used before.
    pub(crate) fn add(&mut self, name: DocumentName) -> DocumentKey {
        self.last += 1;
        self.keys.insert(name.clone(), self.last);
        self.by_key.insert(self.last, Box::new(Document::new(name)));
        self.last
    }

    pub(crate) fn remove(&mut self, key: DocumentKey) -> Option<Document> {
        let document = self.by_key.remove(&key)?;
        self.keys.remove(&document.name);
        Some(*document)
    }

    /// How many there are.
    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }

    /// Those that we take part in.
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

    /// All of them, in order of name.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Document> + '_ {
        self.keys.values().filter_map(|&key| self.get(key))
    }
}

/// One document.
#[derive(Debug)]
pub(crate) struct Document {
    pub(crate) name: DocumentName,
    /// Whether we take part. A client remembers what others opened, in case it does later.
    pub(crate) open: bool,
    /// What was handed to the host.
    pub(crate) version: VersionVector,
    /// What those who are up to date share.
    pub(crate) shared: Weak<VersionVector>,
    /// What would survive a power cut. Never more than `version`.
    pub(crate) durable: VersionVector,
    /// What relays said they have, durably: for a client any relay, for a relay any other.
    pub(crate) elsewhere: VersionVector,
    /// For a client: what two relays have, as one of them said.
    pub(crate) replicated: VersionVector,
    /// The last steps that came.
    pub(crate) fingerprints: Fingerprints,
    /// What a relay lists of it.
    pub(crate) listed: Option<FeedPosition>,
    pub(crate) own: Option<ReplicaId>,
    /// Whose the replica ids are, where one has to log in.
    pub(crate) authors: BTreeMap<ReplicaId, Arc<str>>,
    /// In boxes, for a map keeps room for eleven where it has one.
    pub(crate) peers: BTreeMap<LinkId, Box<Peer>>,
    /// What is stored, may not leave before it is durable, and is to be passed on then.
    pub(crate) unsent: VecDeque<Unsent>,
    pub(crate) resumable_upload: Option<Box<ResumableUpload>>,
    /// The store failed: nothing is taken until then.
    pub(crate) failed_until: Option<Time>,
    pub(crate) presences: Presences,
    /// Of whom something was saved since all who take part were last told.
    pub(crate) ack_batch: BTreeSet<ReplicaId>,
    /// When they are told.
    pub(crate) ack_batch_due: Option<Time>,
    /// When a client reports `Synced` if its host has neither flushed nor refused the last delta.
    pub(crate) synced_due: Option<Time>,
    /// Whether the warning about the replica limit has been given.
    pub(crate) near_replica_limit: bool,
    pub(crate) size: Size,
    /// Whether a relay's copy was found corrupt. An empty version then does not mean an empty document.
    pub(crate) lost: bool,
}

/// A delta that waits for its flush.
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
            version: VersionVector::new(),
            shared: Weak::new(),
            durable: VersionVector::new(),
            elsewhere: VersionVector::new(),
            replicated: VersionVector::new(),
            fingerprints: Fingerprints::default(),
            listed: None,
            own: None,
            authors: BTreeMap::new(),
            peers: BTreeMap::new(),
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
        }
    }

    /// What may leave this node. A client's changes may be lost with it until they are durable, and
    /// their dots would then be used again; what a relay passes on, its author has kept.
    pub(crate) fn sendable(&self, role: Role) -> &VersionVector {
        match role {
            Role::Client => &self.durable,
            Role::Relay => &self.version,
        }
    }

    /// How far `replica` is saved at a level.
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

    /// Whether a client has written something under its present id of which no relay has said that it has it.
    pub(crate) fn has_unsaved(&self) -> bool {
        let own = self.own;
        own.is_some_and(|own| self.version.get(own) > self.elsewhere.get(own))
    }

    /// All that is saved at a level.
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

    /// Keeps what somebody holds in little memory, if they are up to date.
    pub(crate) fn share(&mut self, link: LinkId) {
        let peer = self.peers.get_mut(&link);
        if let Some(theirs) = peer.and_then(|peer| peer.theirs.as_mut()) {
            theirs.share(&mut self.shared, &self.version);
        }
    }

    /// Whether nothing would be lost by forgetting it.
    pub(crate) fn is_idle(&self, role: Role) -> bool {
        self.peers.is_empty()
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
    /// Bytes of deletions accepted beyond a limit since a write last fitted.
    pub(crate) overdraft: u64,
    /// Whether nothing was stored since [`Node::take_compactable`] returned the document.
    pub(crate) compacted: bool,
}

/// What we list of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FeedPosition {
    pub(crate) number: u64,
    pub(crate) digest: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::config::Config;
    use crate::base::ids::NodeId;
    use crate::node::Node;
    use crate::protocol::input::{Input, LinkKind};
    use crate::protocol::message::{Hello, Message, PROTOCOL_VERSIONS};
    use crate::state::peer::PendingAcks;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    #[test]
    fn owed_is_told_in_steps_and_then_forgotten() {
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

    /// A relay noted for each reader what nobody had confirmed on another relay, which is everything where there is
    /// one, and went through all of it at every flush: 5 ms for a keystroke, with 1,000 authors and 100 readers.
    #[test]
    fn readers_of_a_document_of_many_take_little() {
        let many = (1..=1_000).map(|id| (ReplicaId::new(id), 7));
        let version: VersionVector = many.collect();
        let document = DocumentName::new("board").expect("a name");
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
        let document = relay.cx.documents.by_name(&document).expect("it is open");
        assert_eq!(document.shared.strong_count(), 3);
        for peer in document.peers.values() {
            assert_eq!(peer.owed_replicated.replicas.len(), 1);
        }
    }
}
