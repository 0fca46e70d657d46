//! Documents that are deleted for good: on every relay, and so that nobody brings them back.
//!
//! A relay that is asked to, or hears of a [`PurgeRecord`], tells all who have the document open, forgets it,
//! has the store forget it, and then says so in the mark. From the moment it knows of the mark the name
//! is refused, whoever brings it: clients keep their copies to themselves, and relays learn of the mark.
//!
//! News of marks goes to all other relays at once. Who missed some finds out by a digest of all marks,
//! which relays tell each other when they meet and whenever they ask what changed; where it differs, all
//! are told. There are few.
//!
//! A relay that hears of a purge and its lifting at once keeps the document: it may have what was written since. It offers
//! that to the others, as does whoever was refused by one that was still getting rid of the old.

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};

use crate::algo::timer::Alarm;
use crate::base::config::{Role, RELAY};
use crate::base::error::ErrorCode;
use crate::base::hash::fnv1a;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::purge_record::{PurgeId, PurgeRecord, RelayId};
use crate::node::Node;
use crate::protocol::message::{Message, PurgeRecords, MARKS_MAX};
use crate::protocol::output::Output;
use crate::state::frame_cache::FrameCache;

/// All marks that a relay knows.
#[derive(Debug, Default)]
pub(crate) struct Purges {
    marks: BTreeMap<PurgeId, PurgeRecord>,
    /// The sum of what the marks hash to.
    digest: u64,
    /// What the store is still getting rid of. Until it has, nothing of that name is taken, or old
    /// answers of the store could be taken for those of a new document.
    removing: BTreeSet<PurgeId>,
    /// The relays that this process has met.
    met: BTreeSet<RelayId>,
}

impl Purges {
    fn put(&mut self, mark: PurgeRecord) {
        self.digest = self.digest.wrapping_add(fnv1a(&mark.encode()));
        if let Some(old) = self.marks.insert(mark.id, mark) {
            self.digest = self.digest.wrapping_sub(fnv1a(&old.encode()));
        }
    }
}

impl Node {
    /// What is known of a document that was purged once. O(length of the name + log marks).
    pub fn mark(&self, document: &DocumentName) -> Option<&PurgeRecord> {
        if !RELAY || self.known.marks.is_empty() {
            return None;
        }
        self.known.marks.get(&PurgeId::of(document))
    }

    /// Whether a document is refused because it was purged.
    pub fn is_purged(&self, document: &DocumentName) -> bool {
        let refused =
            |mark: &PurgeRecord| mark.is_purged() || self.known.removing.contains(&mark.id);
        self.mark(document).is_some_and(refused)
    }

    /// A mark that was stored, at the start. What was not carried out is.
    pub(crate) fn restore_mark(&mut self, mut mark: PurgeRecord) {
        if !RELAY {
            return;
        }
        let own = self.config.relay();
        let open = mark.relays.get(&own) != Some(&true);
        if mark.is_purged() && open {
            self.known.removing.insert(mark.id);
            let ids = vec![mark.id];
            self.outbox.push(Output::Purge { ids });
        } else if open {
            // What is here of one that is lifted may be new.
            mark.note(own, true);
            self.outbox.push(Output::Mark { mark: mark.clone() });
        }
        self.known.put(mark);
    }

    /// Somebody wants a document gone, or to be allowed again.
    pub(crate) fn ask_purge(&mut self, name: &DocumentName, lift: bool) {
        if !RELAY || self.config.role() == Role::Client {
            return;
        }
        let id = PurgeId::of(name);
        let count = self.known.marks.get(&id).map_or(0, |mark| mark.count);
        if (count % 2 == 1) != lift {
            return; // it is so
        }
        let mark = PurgeRecord {
            id,
            count: PurgeRecord::count_after(count, self.now),
            time: self.now,
            by: self.config.relay(),
            relays: BTreeMap::new(),
        };
        self.take_marks(vec![mark], None);
    }

    /// The store has nothing of these any more.
    pub(crate) fn purged(&mut self, ids: &[PurgeId]) {
        if !RELAY {
            return;
        }
        let own = self.config.relay();
        let mut news = Vec::new();
        for id in ids {
            self.known.removing.remove(id);
            if let Some(mark) = self.known.marks.get(id) {
                let mut mark = mark.clone();
                mark.note(own, true);
                news.push(mark);
            }
        }
        self.take_marks(news, None);
    }

    /// Takes in what somebody knows, carries it out and tells all others what was news.
    fn take_marks(&mut self, marks: Vec<PurgeRecord>, from: Option<LinkId>) {
        let own = self.config.relay();
        let mut news = Vec::new();
        // What is known here beyond what they told.
        let mut answer = Vec::new();
        let (mut to_remove, mut lifted) = (BTreeSet::new(), BTreeSet::new());
        for mark in marks {
            let old = self.known.marks.get(&mark.id);
            let mut now = old.cloned().unwrap_or_else(|| mark.clone());
            if !now.merge(&mark) && old.is_some_and(|old| *old == now) {
                continue;
            }
            if old.is_none_or(|old| old.count < now.count) {
                // There is nothing to do for one that is lifted, once the old is gone.
                let is_busy = now.is_purged() || self.known.removing.contains(&now.id);
                now.note(own, !is_busy);
                for &relay in &self.known.met {
                    now.note(relay, false);
                }
                to_remove.extend(now.is_purged().then_some(now.id));
            }
            lifted.extend((!now.is_purged()).then_some(now.id));
            self.outbox.push(Output::Mark { mark: now.clone() });
            self.known.put(now.clone());
            answer.extend((now != mark).then(|| now.clone()));
            news.push(now);
        }
        if !to_remove.is_empty() {
            self.expel(&to_remove);
        }
        let mesh: Vec<LinkId> = self.mesh.iter().copied().collect();
        for link in mesh {
            if Some(link) == from {
                self.tell_marks(link, &answer);
            } else if self.links.get(&link).is_some_and(|it| !it.spare) {
                self.tell_marks(link, &news);
            }
        }
        for name in self.held_of(&lifted) {
            if let Some(key) = self.documents.key(&name) {
                self.list_again(key);
                self.introduce_to_mesh(key);
            }
        }
    }

    /// Which of these documents are here. O(documents), unless none is asked for.
    fn held_of(&self, ids: &BTreeSet<PurgeId>) -> Vec<DocumentName> {
        let all = self.documents.all().take_while(|_| !ids.is_empty());
        let meant = all.filter(|document| ids.contains(&PurgeId::of(&document.name)));
        meant.map(|document| document.name.clone()).collect()
    }

    /// Forgets documents, and has the store forget them. O(documents).
    fn expel(&mut self, ids: &BTreeSet<PurgeId>) {
        self.known.removing.extend(ids.iter().copied());
        self.frames = FrameCache::default();
        for name in self.held_of(ids) {
            if let Some(key) = self.documents.key(&name) {
                self.forget(&name, key);
            }
            self.assembly.forget(&name);
        }
        let ids = ids.iter().copied().collect();
        self.outbox.push(Output::Purge { ids });
    }

    /// Tells all who have a document open that it is gone.
    fn forget(&mut self, name: &DocumentName, key: DocumentKey) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        if let Some(entry) = document.listed.take() {
            self.unlist(name, entry);
        }
        let peers = self.documents.get(key).into_iter();
        let peers = peers.flat_map(|document| &document.peers);
        let peers: Vec<_> = peers
            .map(|(&link, peer)| (link, peer.their_channel, peer.introduced))
            .collect();
        for &(link, about, introduced) in &peers {
            if about.is_some() {
                let channel = introduced.then_some(key);
                let error = (ErrorCode::Purged, about, 0);
                self.outbox.send_error(link, channel, error);
            }
            if introduced {
                self.outbox.send(link, &Message::Shut { channel: key });
            }
        }
        for (link, ..) in peers {
            self.leave(link, key);
        }
        self.timers.set(Alarm::Document(key), None);
        self.resize(key, |_| 0);
        self.documents.remove(key);
    }

    /// Tells another relay who this is and whether it may know other marks.
    pub(crate) fn tell_digest(&mut self, link: LinkId) {
        self.send_marks(link, Vec::new());
    }

    fn tell_marks(&mut self, link: LinkId, marks: &[PurgeRecord]) {
        for some in marks.chunks(MARKS_MAX) {
            self.send_marks(link, some.to_vec());
        }
    }

    fn send_marks(&mut self, link: LinkId, marks: Vec<PurgeRecord>) {
        let message = Message::Marks(PurgeRecords {
            relay: self.config.relay(),
            digest: self.known.digest,
            marks,
        });
        self.outbox.send(link, &message);
    }

    pub(crate) fn on_marks(&mut self, link: LinkId, told: PurgeRecords) {
        let Some(session) = self.mesh_link(link) else {
            return;
        };
        session.relay = Some(told.relay);
        self.known.met.insert(told.relay);
        if !told.marks.is_empty() {
            return self.take_marks(told.marks, Some(link));
        }
        if told.digest != self.known.digest {
            let all: Vec<PurgeRecord> = self.known.marks.values().cloned().collect();
            self.tell_marks(link, &all);
        }
    }
}
