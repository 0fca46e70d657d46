//! A relay's purge records and their replication.
//!
//! A purged name is refused from the moment that its record is known. Changed records are sent to all
//! relays at once. Relays also exchange a digest of all records with each feed poll, and send every
//! record if it differs.
//!
//! A relay that learns of a purge and its reversal at the same time keeps the document, which may have newer
//! changes, and offers it to its peers.

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};

use crate::base::config::RELAY;
use crate::base::hash::fnv1a;
use crate::base::ids::{DocumentName, LinkId};
use crate::base::purge_record::{PurgeId, PurgeRecord, RelayId};
use crate::protocol::message::{Message, PURGE_RECORDS_MAX, PurgeRecords};
use crate::protocol::output::Output;
use crate::state::context::Context;

/// All purge records that a relay knows.
#[derive(Debug, Default)]
pub(crate) struct Purges {
    marks: BTreeMap<PurgeId, PurgeRecord>,
    /// The sum of the hashes of all purge records that this relay has.
    digest: u64,
    /// Purges that storage is still executing. Their names stay refused, because otherwise a late storage answer
    /// about the old document could be applied to a new one with the same name.
    removing: BTreeSet<PurgeId>,
    /// The relays that have been connected since start-up, and those that the host remembers.
    met: BTreeSet<RelayId>,
}

/// The result of merging purge records.
pub(crate) struct MergedPurges {
    /// The records that changed.
    pub(crate) news: Vec<PurgeRecord>,
    /// The purge records that changed here and now differ from the received ones. They are sent back to the sender.
    pub(crate) answer: Vec<PurgeRecord>,
    pub(crate) to_remove: BTreeSet<PurgeId>,
    pub(crate) lifted: BTreeSet<PurgeId>,
}

impl Purges {
    /// The new record for an operator's command to purge a document or undo its purge; `None` if the command
    /// changes nothing.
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

    /// Notes that this relay has finished executing these purges, and returns the updated purge records.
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
        let mut answer = Vec::new();
        let (mut to_remove, mut lifted) = (BTreeSet::new(), BTreeSet::new());
        for mark in marks {
            let old = self.marks.get(&mark.id);
            let mut now = old.cloned().unwrap_or_else(|| mark.clone());
            if !now.merge(&mark) && old.is_some_and(|old| *old == now) {
                continue;
            }
            if old.is_none_or(|old| old.count < now.count) {
                // Undoing a purge is complete on this relay as soon as storage has finished removing the old data.
                let is_busy = now.is_purged() || self.removing.contains(&now.id);
                now.note(own, !is_busy);
                for &relay in &self.met {
                    now.note(relay, false);
                }
                to_remove.extend(now.is_purged().then_some(now.id));
            }
            lifted.extend((!now.is_purged()).then_some(now.id));
            cx.outputs.push(Output::Mark { mark: now.clone() });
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

    /// Loads a stored record at start-up, and resumes an unfinished purge.
    pub(crate) fn restore(&mut self, cx: &mut Context, mut mark: PurgeRecord) {
        if !RELAY {
            return;
        }
        let own = cx.config.relay();
        let open = mark.relays.get(&own) != Some(&true);
        if mark.is_purged() && open {
            self.removing.insert(mark.id);
            let ids = vec![mark.id];
            cx.outputs.push(Output::Purge { ids });
        } else if open {
            // The purge was undone, so remove nothing: a stored document with this name may be a new one.
            mark.note(own, true);
            cx.outputs.push(Output::Mark { mark: mark.clone() });
        }
        self.put(mark);
    }

    /// Sends this relay's ID and the digest of its records.
    pub(crate) fn send_digest(&self, cx: &mut Context, link: LinkId) {
        self.send_page(cx, link, Vec::new());
    }

    pub(crate) fn send_records(&self, cx: &mut Context, link: LinkId, marks: &[PurgeRecord]) {
        for some in marks.chunks(PURGE_RECORDS_MAX) {
            self.send_page(cx, link, some.to_vec());
        }
    }

    fn send_page(&self, cx: &mut Context, link: LinkId, marks: Vec<PurgeRecord>) {
        let message = Message::Marks(PurgeRecords {
            relay: cx.config.relay(),
            digest: self.digest,
            marks,
        });
        cx.outputs.send(link, &message);
    }
}

/// The local documents with these IDs. O(documents) unless `ids` is empty.
pub(crate) fn stored_names(cx: &Context, ids: &BTreeSet<PurgeId>) -> Vec<DocumentName> {
    let all = cx.documents.all().take_while(|_| !ids.is_empty());
    let meant = all.filter(|document| ids.contains(&PurgeId::of(&document.name)));
    meant.map(|document| document.name.clone()).collect()
}
