//! The judge's copies of documents with rules. Each follows the version that the node has accepted, which may be ahead of the store.
//!
//! A copy cannot undo a merge. It is dropped, and built again from the store, if it has a change that the node has not accepted or has
//! taken back.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::VersionVector;
use driftwood_net::clock::monotonic;
use driftwood_store::empty_document;
use driftwood_sync::{DocumentName, Lineage, PurgeId};

use super::judge::Write;
use crate::builds::BUILD_FACTOR;
use crate::builds::kept::Merged;
use crate::pipeline::judging::{NEWS_BYTES_MAX, Replica};
use crate::rules::Plan;

/// The memory of an entry with an empty document.
const ENTRY_BYTES: u64 = 4 << 10;

/// The memory of a delta in [`Entry::news`], besides its bytes.
const DELTA_BYTES: u64 = 64;

const IDLE_MAX: Duration = Duration::from_secs(120);

pub(super) struct Copies {
    entries: BTreeMap<DocumentName, Entry>,
    /// The entries whose memory may have changed.
    touched: Vec<DocumentName>,
    bytes: u64,
    bytes_max: u64,
    next_sweep: Duration,
    /// The delta whose verdict is being passed to the node. Its copy has it already.
    pub(super) concluding: Option<Arc<[u8]>>,
}

#[derive(Default)]
pub(super) struct Entry {
    /// `None` after the rules have changed.
    pub(super) plan: Option<Arc<Plan>>,
    pub(super) copy: Replica,
    /// The copy's decoded size when it was last measured.
    pub(super) measured_bytes: u64,
    pub(super) lineage: Option<Lineage>,
    /// A running job is for the first of these.
    pub(super) waiting: VecDeque<Write>,
    /// Whether the last verdict took too long for the event loop.
    pub(super) is_slow: bool,
    /// The deltas that were accepted without a verdict here, and that the copy lacks.
    news: Vec<Arc<[u8]>>,
    news_bytes: u64,
    /// The changes that linked relays have delivered since the last job started.
    from_peers: VersionVector,
    used: Duration,
    /// The entry's part of [`Copies::bytes`].
    bytes: u64,
}

impl Copies {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self {
            entries: BTreeMap::new(),
            touched: Vec::new(),
            bytes: 0,
            bytes_max,
            next_sweep: Duration::ZERO,
            concluding: None,
        }
    }

    pub(super) fn entry(&mut self, name: &DocumentName) -> &mut Entry {
        if self.touched.last() != Some(name) {
            self.touched.push(name.clone());
        }
        self.entries.entry(name.clone()).or_default()
    }

    /// Notes a delta that the node has accepted. `from_peer` is its version if a link has delivered it.
    pub(super) fn note(
        &mut self,
        name: &DocumentName,
        delta: &Arc<[u8]>,
        from_peer: Option<&VersionVector>,
    ) {
        let is_judged = (self.concluding.as_ref()).is_some_and(|it| Arc::ptr_eq(it, delta));
        if is_judged || !self.entries.contains_key(name) {
            return;
        }
        let entry = self.entry(name);
        if let Some(to) = from_peer.filter(|_| !entry.waiting.is_empty()) {
            entry.from_peers.merge(to);
        }
        entry.news.push(Arc::clone(delta));
        entry.news_bytes += DELTA_BYTES + delta.len() as u64;
        if entry.news_bytes > NEWS_BYTES_MAX {
            entry.drop_copy();
        }
        self.trim(monotonic());
    }

    pub(super) fn forget_plans(&mut self) {
        for entry in self.entries.values_mut() {
            entry.plan = None;
            if let Replica::Small(copy) = &mut entry.copy {
                copy.view = None;
            }
        }
    }

    pub(super) fn forget(&mut self, purged: &[PurgeId]) {
        for (name, entry) in &mut self.entries {
            if purged.contains(&PurgeId::of(name)) {
                entry.drop_copy();
            }
        }
    }

    /// Drops the idle entries, and the least recently used ones beyond the budget.
    pub(super) fn trim(&mut self, now: Duration) {
        for name in self.touched.drain(..) {
            if let Some(entry) = self.entries.get_mut(&name) {
                let bytes = entry.memory();
                self.bytes = self.bytes - entry.bytes + bytes;
                (entry.bytes, entry.used) = (bytes, now);
            }
        }
        if self.bytes <= self.bytes_max && now < self.next_sweep {
            return;
        }
        self.next_sweep = now + IDLE_MAX / 4;
        let unused = self.entries.iter().filter(|it| it.1.waiting.is_empty());
        let mut unused: Vec<_> = unused.map(|(name, it)| (it.used, name.clone())).collect();
        unused.sort_unstable();
        for (used, name) in unused {
            // Freeing a quarter at once keeps the sweeps rare.
            if self.bytes <= self.bytes_max / 4 * 3 && now < used + IDLE_MAX {
                break;
            }
            self.bytes -= self.entries.remove(&name).map_or(0, |it| it.bytes);
        }
    }
}

impl Entry {
    fn memory(&self) -> u64 {
        let copy = match &self.copy {
            Replica::Small(it) => it.merged.decoded_bytes * (BUILD_FACTOR + 1),
            Replica::None | Replica::Kept => 0,
        };
        ENTRY_BYTES + self.news_bytes + copy
    }

    /// Drops the copy. A running job still returns its own, which then lacks the news, and is replaced before it is used.
    pub(super) fn drop_copy(&mut self) {
        self.copy = Replica::None;
        self.take_news();
    }

    fn take_news(&mut self) -> Vec<Arc<[u8]>> {
        self.news_bytes = 0;
        std::mem::take(&mut self.news)
    }

    /// Brings a small copy to the node's version, or drops it. An empty document needs no build.
    pub(super) fn prepare(&mut self, lineage: Option<Lineage>, version: &VersionVector) {
        if std::mem::replace(&mut self.lineage, lineage) != lineage || version.is_empty() {
            self.drop_copy();
        }
        if version.is_empty() {
            let (doc, decoded_bytes) = (empty_document(), 0);
            self.copy = Replica::small(Merged { doc, decoded_bytes });
            self.measured_bytes = 0;
        }
        self.copy = match std::mem::take(&mut self.copy) {
            Replica::Small(copy) if !self.news.is_empty() => {
                let merged = copy.merged.catch_up(&self.take_news(), NEWS_BYTES_MAX);
                merged.map_or(Replica::None, Replica::small)
            }
            copy => copy,
        };
        if matches!(&self.copy, Replica::Small(it) if !it.merged.doc.version().includes(version)) {
            self.drop_copy();
        }
    }

    /// Returns the news for the job.
    pub(super) fn start_job(&mut self) -> Vec<Arc<[u8]>> {
        self.from_peers = VersionVector::new();
        self.take_news()
    }

    /// Takes a job's copy, and returns whether the document still has the lineage from which the job started.
    pub(super) fn finish_job(&mut self, copy: Replica, lineage: Option<Lineage>) -> bool {
        self.copy = copy;
        if self.lineage != lineage {
            self.drop_copy();
        }
        self.lineage == lineage
    }

    /// Whether the document has changed since a job has judged it at `base`. A linked relay's changes do not count: they are not
    /// judged here, so they might as well have arrived after the write.
    pub(super) fn is_overtaken(
        &self,
        mut base: VersionVector,
        version: Option<&VersionVector>,
    ) -> bool {
        base.merge(&self.from_peers);
        version.is_some_and(|it| !base.includes(it))
    }
}
