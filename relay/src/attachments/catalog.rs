//! The in-memory index of attachments: quota usage, replication state and the order of arrival.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use driftwood_sync::{DocumentName, PurgeId, Time};

use super::{Attachment, Inventory, Sha256, Upload};
use crate::telemetry::metrics::Metrics;

pub(super) struct Catalog {
    documents: BTreeMap<PurgeId, Document>,
    /// Every file, keyed by a sequence number in order of arrival. Other relays replicate the files in this order.
    feed: BTreeMap<u64, Attachment>,
    last_sequence: u64,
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
    pub(super) fn outdated(&self, mut counts: BTreeMap<PurgeId, usize>) -> Vec<PurgeId> {
        let mut outdated = Vec::new();
        for (id, document) in &self.documents {
            if counts.remove(id) != Some(document.files.len()) || !document.uploads.is_empty() {
                outdated.push(*id);
            }
        }
        outdated.extend(counts.into_keys());
        outdated
    }

    pub(super) fn documents(&self) -> Vec<DocumentName> {
        self.documents
            .values()
            .map(|document| document.name.clone())
            .collect()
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

    pub(super) fn usage(&self, document: &DocumentName) -> u64 {
        self.get(document).map_or(0, |document| document.usage)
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
