//! The in-memory index of attachments: quota usage, replication state and the order of arrival.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use driftwood_sync::{DocumentName, PurgeId, Time};

use super::{Attachment, Disuse, Inventory, Sha256, Upload};
use crate::telemetry::metrics::Metrics;

pub(super) struct Catalog {
    documents: BTreeMap<PurgeId, Document>,
    /// Every file, keyed by a sequence number in order of arrival. Other relays replicate the files in this order.
    feed: BTreeMap<u64, Attachment>,
    last_sequence: u64,
    unused: BTreeMap<PurgeId, BTreeMap<Sha256, Disuse>>,
    /// The files in `unused` that were uploaded again since the expiry task last looked.
    renewed: BTreeSet<(PurgeId, Sha256)>,
    /// The documents of which a bucket held only the name when it was last listed.
    emptied: BTreeSet<PurgeId>,
    /// How often linked relays were asked to compare their whole lists of files.
    pub(super) comparisons: u64,
    metrics: Arc<Metrics>,
}

struct Document {
    name: DocumentName,
    files: BTreeMap<Sha256, File>,
    /// The time of each unfinished upload's latest part.
    uploads: BTreeMap<Upload, Time>,
    /// The quota charge of all files and uploads.
    usage: u64,
}

struct File {
    sequence: u64,
    replicated: bool,
}

impl Catalog {
    pub(super) fn new(metrics: Arc<Metrics>) -> Self {
        Self {
            documents: BTreeMap::new(),
            feed: BTreeMap::new(),
            last_sequence: 0,
            unused: BTreeMap::new(),
            renewed: BTreeSet::new(),
            emptied: BTreeSet::new(),
            comparisons: 0,
            metrics,
        }
    }

    pub(super) fn add(&mut self, inventory: Inventory, replicated: bool) {
        for path in inventory.orphans {
            tracing::warn!(%path, "the `name` file beside this attachment is damaged; it is not replicated or backed up");
        }
        for file in inventory.files {
            self.add_file(&file, replicated);
        }
        for (upload, written) in inventory.parts {
            self.touch_upload(&upload, written);
        }
    }

    /// Returns the documents whose catalog entries may be stale: those with unfinished uploads, and those whose number of
    /// files differs from `counts`.
    pub(super) fn outdated(&mut self, mut counts: BTreeMap<PurgeId, usize>) -> Vec<PurgeId> {
        let mut outdated = Vec::new();
        for (id, document) in &self.documents {
            if counts.remove(id) != Some(document.files.len()) || !document.uploads.is_empty() {
                outdated.push(*id);
            }
        }
        let before = std::mem::take(&mut self.emptied);
        for (id, count) in counts {
            self.emptied.extend((count == 0).then_some(id));
            outdated.extend((count > 0 || !before.contains(&id)).then_some(id));
        }
        outdated
    }

    pub(super) fn documents(&self) -> Vec<DocumentName> {
        self.documents
            .values()
            .map(|document| document.name.clone())
            .collect()
    }

    pub(super) fn hashes(&self, name: &DocumentName) -> Vec<Sha256> {
        let files = self.get(name).into_iter().flat_map(|it| it.files.keys());
        files.copied().collect()
    }

    /// The documents that have a file with this hash and size.
    pub(super) fn holders(&self, sha256: Sha256, size: u64) -> Vec<DocumentName> {
        let files = self
            .documents
            .values()
            .filter_map(|document| self.feed.get(&document.files.get(&sha256)?.sequence));
        files
            .filter(|file| file.size == size)
            .map(|file| file.document.clone())
            .collect()
    }

    /// The number of files and unfinished uploads.
    pub(super) fn len(&self) -> u64 {
        self.feed.len() as u64 + self.metrics.attachments.uploads.get()
    }

    /// The quota charge of a document's uploads and files, except the released ones.
    pub(super) fn usage(&self, name: &DocumentName) -> u64 {
        let Some(document) = self.get(name) else {
            return 0;
        };
        let unused = self.unused.get(&PurgeId::of(name)).into_iter().flatten();
        let released = unused.filter(|(_, it)| **it == Disuse::Released);
        let files = released.filter_map(|(it, _)| self.feed.get(&document.files.get(it)?.sequence));
        document.usage - files.map(Attachment::charge).sum::<u64>()
    }

    /// See [`Attachments::take_files`](super::Attachments::take_files).
    pub(super) fn take_files(&mut self, name: &DocumentName) -> Vec<(Attachment, bool)> {
        let id = PurgeId::of(name);
        let files = self
            .documents
            .get(&id)
            .into_iter()
            .flat_map(|it| it.files.values());
        let files = files.filter_map(|it| self.feed.get(&it.sequence));
        files
            .map(|it| (it.clone(), self.renewed.remove(&(id, it.sha256))))
            .collect()
    }

    /// Returns the document's name if it has files.
    pub(super) fn set_unused(
        &mut self,
        id: PurgeId,
        files: BTreeMap<Sha256, Disuse>,
    ) -> Option<DocumentName> {
        if files.is_empty() {
            self.unused.remove(&id);
        } else {
            self.unused.insert(id, files);
        }
        Some(self.documents.get(&id)?.name.clone())
    }

    pub(super) fn disuse(&self, name: &DocumentName, sha256: Sha256) -> Option<Disuse> {
        self.unused.get(&PurgeId::of(name))?.get(&sha256).copied()
    }

    /// Records that a file was uploaded again. Returns whether it was unused.
    pub(super) fn renew(&mut self, file: &Attachment) -> bool {
        let id = PurgeId::of(&file.document);
        let state = self
            .unused
            .get_mut(&id)
            .and_then(|it| it.get_mut(&file.sha256));
        let was_unused = state.map(|it| *it = Disuse::Waiting).is_some();
        self.renewed.extend(was_unused.then_some((id, file.sha256)));
        was_unused
    }

    pub(super) fn is_renewed(&self, file: &Attachment) -> bool {
        self.renewed
            .contains(&(PurgeId::of(&file.document), file.sha256))
    }

    /// Removes a file that has expired.
    pub(super) fn remove_file(&mut self, file: &Attachment) {
        let id = PurgeId::of(&file.document);
        self.unused
            .entry(id)
            .or_default()
            .insert(file.sha256, Disuse::Freed);
        let Some(document) = self.documents.get_mut(&id) else {
            return;
        };
        if let Some(removed) = document.files.remove(&file.sha256) {
            document.usage -= file.charge();
            self.feed.remove(&removed.sequence);
            let gauges = &self.metrics.attachments;
            gauges.files.dec();
            gauges.stored_bytes.dec_by(file.size);
            gauges.unreplicated.dec_by(u64::from(!removed.replicated));
        }
        if document.usage == 0 {
            self.documents.remove(&id);
        }
    }

    /// The files after a sequence number, in order.
    pub(super) fn after(&self, sequence: u64) -> impl Iterator<Item = (&u64, &Attachment)> {
        self.feed
            .range((Bound::Excluded(sequence), Bound::Unbounded))
    }

    pub(super) fn add_file(&mut self, file: &Attachment, replicated: bool) {
        let sequence = self.last_sequence + 1;
        let document = self.entry(&file.document);
        if document.files.contains_key(&file.sha256) {
            return;
        }
        document.files.insert(
            file.sha256,
            File {
                sequence,
                replicated,
            },
        );
        document.usage += file.charge();
        self.feed.insert(sequence, file.clone());
        self.last_sequence = sequence;
        let gauges = &self.metrics.attachments;
        gauges.files.inc();
        gauges.stored_bytes.inc_by(file.size);
        gauges.unreplicated.inc_by(u64::from(!replicated));
    }

    /// Whether the file also has a copy outside this relay; `None` if the file is unknown.
    pub(super) fn is_replicated(&self, document: &DocumentName, sha256: Sha256) -> Option<bool> {
        Some(self.get(document)?.files.get(&sha256)?.replicated)
    }

    /// Marks the file as replicated. Returns whether it already was, or `None` if the file is unknown.
    pub(super) fn set_replicated(&mut self, file: &Attachment) -> Option<bool> {
        let document = self.documents.get_mut(&PurgeId::of(&file.document))?;
        let before = std::mem::replace(&mut document.files.get_mut(&file.sha256)?.replicated, true);
        self.metrics
            .attachments
            .unreplicated
            .dec_by(u64::from(!before));
        Some(before)
    }

    pub(super) fn uploads(&self) -> Vec<Upload> {
        self.documents
            .values()
            .flat_map(|document| document.uploads.keys())
            .cloned()
            .collect()
    }

    pub(super) fn last_write(&self, upload: &Upload) -> Option<Time> {
        self.get(&upload.file.document)?
            .uploads
            .get(upload)
            .copied()
    }

    /// Records the time of a write to an upload. The upload's first write charges the whole file size to the quota.
    pub(super) fn touch_upload(&mut self, upload: &Upload, time: Time) {
        let document = self.entry(&upload.file.document);
        if let Some(latest) = document.uploads.get_mut(upload) {
            *latest = time.max(*latest);
            return;
        }
        document.uploads.insert(upload.clone(), time);
        document.usage += upload.file.charge();
        self.metrics.attachments.uploads.inc();
    }

    pub(super) fn remove_upload(&mut self, upload: &Upload) {
        let id = PurgeId::of(&upload.file.document);
        let Some(document) = self.documents.get_mut(&id) else {
            return;
        };
        if document.uploads.remove(upload).is_some() {
            document.usage -= upload.file.charge();
            self.metrics.attachments.uploads.dec();
        }
        if document.usage == 0 {
            self.documents.remove(&id);
        }
    }

    /// Removes a document's files and uploads from the catalog. Returns the document's name if it had any.
    pub(super) fn remove_document(&mut self, id: PurgeId) -> Option<DocumentName> {
        let document = self.documents.remove(&id)?;
        let gauges = &self.metrics.attachments;
        gauges.uploads.dec_by(document.uploads.len() as u64);
        for file in document.files.values() {
            gauges.files.dec();
            gauges
                .stored_bytes
                .dec_by(self.feed.remove(&file.sequence).map_or(0, |file| file.size));
            gauges.unreplicated.dec_by(u64::from(!file.replicated));
        }
        Some(document.name)
    }

    fn get(&self, document: &DocumentName) -> Option<&Document> {
        self.documents.get(&PurgeId::of(document))
    }

    fn entry(&mut self, name: &DocumentName) -> &mut Document {
        self.documents
            .entry(PurgeId::of(name))
            .or_insert_with(|| Document {
                name: name.clone(),
                files: BTreeMap::new(),
                uploads: BTreeMap::new(),
                usage: 0,
            })
    }
}
