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

use crate::base::config::RELAY;
use crate::base::hash::fnv1a;
use crate::base::ids::{DocumentName, LinkId};
use crate::base::purge_record::{PurgeId, PurgeRecord, RelayId};
use crate::protocol::message::{Message, PurgeRecords, MARKS_MAX};
use crate::protocol::output::Output;
use crate::state::context::Context;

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

/// What follows from merging purge records.
pub(crate) struct MergedPurges {
    /// The records that changed.
    pub(crate) news: Vec<PurgeRecord>,
    /// Those of them that hold more than their sender knew.
    pub(crate) answer: Vec<PurgeRecord>,
    pub(crate) to_remove: BTreeSet<PurgeId>,
    pub(crate) lifted: BTreeSet<PurgeId>,
}

impl Purges {
    /// The record for an operator's purge or lift; `None` if the command changes nothing.
    pub(crate) fn command(
        &self,
        cx: &Context,
        name: &DocumentName,
        lift: bool,
    ) -> Option<PurgeRecord> {
        let id = PurgeId::of(name);
        let count = self.marks.get(&id).map_or(0, |mark| mark.count);
        if (count % 2 == 1) != lift {
            return None;
        }
        Some(PurgeRecord {
            id,
            count: PurgeRecord::count_after(count, cx.now),
            time: cx.now,
            by: cx.config.relay(),
            relays: BTreeMap::new(),
        })
    }

    /// Returns the records that report the completion of these purges on this relay.
    pub(crate) fn finish(&mut self, cx: &Context, ids: &[PurgeId]) -> Vec<PurgeRecord> {
        let own = cx.config.relay();
        let mut news = Vec::new();
        for id in ids {
            self.removing.remove(id);
            if let Some(mark) = self.marks.get(id) {
                let mut mark = mark.clone();
                mark.note(own, true);
                news.push(mark);
            }
        }
        news
    }

    /// Merges records and stores those that changed.
    pub(crate) fn merge(&mut self, cx: &mut Context, marks: Vec<PurgeRecord>) -> MergedPurges {
        let own = cx.config.relay();
        let mut news = Vec::new();
        // What is known here beyond what they told.
        let mut answer = Vec::new();
        let (mut to_remove, mut lifted) = (BTreeSet::new(), BTreeSet::new());
        for mark in marks {
            let old = self.marks.get(&mark.id);
            let mut now = old.cloned().unwrap_or_else(|| mark.clone());
            if !now.merge(&mark) && old.is_some_and(|old| *old == now) {
                continue;
            }
            if old.is_none_or(|old| old.count < now.count) {
                // There is nothing to do for one that is lifted, once the old is gone.
                let is_busy = now.is_purged() || self.removing.contains(&now.id);
                now.note(own, !is_busy);
                for &relay in &self.met {
                    now.note(relay, false);
                }
                to_remove.extend(now.is_purged().then_some(now.id));
            }
            lifted.extend((!now.is_purged()).then_some(now.id));
            cx.outbox.push(Output::Mark { mark: now.clone() });
            self.put(now.clone());
            answer.extend((now != mark).then(|| now.clone()));
            news.push(now);
        }
        self.removing.extend(to_remove.iter().copied());
        MergedPurges {
            news,
            answer,
            to_remove,
            lifted,
        }
    }

    pub(crate) fn meet(&mut self, relay: RelayId) {
        self.met.insert(relay);
    }

    /// Sends all records to a relay whose digest differs.
    pub(crate) fn compare(&self, cx: &mut Context, link: LinkId, digest: u64) {
        if digest != self.digest {
            let all: Vec<PurgeRecord> = self.marks.values().cloned().collect();
            self.send_records(cx, link, &all);
        }
    }

    fn put(&mut self, mark: PurgeRecord) {
        self.digest = self.digest.wrapping_add(fnv1a(&mark.encode()));
        if let Some(old) = self.marks.insert(mark.id, mark) {
            self.digest = self.digest.wrapping_sub(fnv1a(&old.encode()));
        }
    }

    pub(crate) fn purge_record(&self, document: &DocumentName) -> Option<&PurgeRecord> {
        if !RELAY || self.marks.is_empty() {
            return None;
        }
        self.marks.get(&PurgeId::of(document))
    }

    pub(crate) fn is_purged(&self, document: &DocumentName) -> bool {
        let refused = |mark: &PurgeRecord| mark.is_purged() || self.removing.contains(&mark.id);
        self.purge_record(document).is_some_and(refused)
    }

    /// A mark that was stored, at the start. What was not carried out is.
    pub(crate) fn restore(&mut self, cx: &mut Context, mut mark: PurgeRecord) {
        if !RELAY {
            return;
        }
        let own = cx.config.relay();
        let open = mark.relays.get(&own) != Some(&true);
        if mark.is_purged() && open {
            self.removing.insert(mark.id);
            let ids = vec![mark.id];
            cx.outbox.push(Output::Purge { ids });
        } else if open {
            // What is here of one that is lifted may be new.
            mark.note(own, true);
            cx.outbox.push(Output::Mark { mark: mark.clone() });
        }
        self.put(mark);
    }

    /// Tells another relay who this is and whether it may know other marks.
    pub(crate) fn send_digest(&self, cx: &mut Context, link: LinkId) {
        self.send_page(cx, link, Vec::new());
    }

    pub(crate) fn send_records(&self, cx: &mut Context, link: LinkId, marks: &[PurgeRecord]) {
        for some in marks.chunks(MARKS_MAX) {
            self.send_page(cx, link, some.to_vec());
        }
    }

    fn send_page(&self, cx: &mut Context, link: LinkId, marks: Vec<PurgeRecord>) {
        let message = Message::Marks(PurgeRecords {
            relay: cx.config.relay(),
            digest: self.digest,
            marks,
        });
        cx.outbox.send(link, &message);
    }
}

/// Which of these documents are here. O(documents), unless none is asked for.
pub(crate) fn stored_names(cx: &Context, ids: &BTreeSet<PurgeId>) -> Vec<DocumentName> {
    let all = cx.documents.all().take_while(|_| !ids.is_empty());
    let meant = all.filter(|document| ids.contains(&PurgeId::of(&document.name)));
    meant.map(|document| document.name.clone()).collect()
}
