//! The catalog: for each document its digest, state, fields and change number. It serves the rows of workspaces, the change feed
//! and webhooks.
//!
//! Rows are derived from the store, and follow it in the background, so no acknowledgement waits for them. A pass at start-up rebuilds
//! each row that a crash has left behind. Every function here blocks, except those in [`task`].

mod cursor;
mod database;
pub(crate) mod feed;
mod fields;
pub(crate) mod listings;
pub(crate) mod local;
pub(crate) mod slots;
mod table;
pub(crate) mod task;

use std::collections::BTreeMap;
use std::sync::Arc;

use driftwood_crdt::VersionVector;
use driftwood_store::catalog::{Lookup, Row, State};
use driftwood_store::{Store, StoreError, Stored};
use driftwood_sync::{DocumentName, PurgeId, deletion};
use tokio::sync::{Semaphore, watch};

pub(crate) use self::database::DatabaseTable;
use self::fields::Omissions;
pub(crate) use self::fields::split_omitted;
pub(crate) use self::table::Table;
use crate::builds::{BuildError, Builds};
use crate::pipeline::catalog_queue::{CatalogQueue, FieldsAnswer, FieldsQuestion};
use crate::rules::{Rules, Selection};
use crate::settings::encryption::EncryptedNames;

/// The most rows that are read or written at once.
const PAGE_ROWS: usize = 256;

type Result<T> = std::result::Result<T, StoreError>;

pub(crate) struct Catalog {
    pub(crate) table: Box<dyn Table>,
    store: Arc<dyn Store>,
    builds: Arc<Builds>,
    encrypted: EncryptedNames,
    pub(crate) queue: Arc<CatalogQueue>,
    /// The key and the head, as this relay last saw them.
    news: watch::Sender<([u8; 32], u64)>,
    /// How many of the queue's [additions](CatalogQueue::additions) the rows cover. It is `None` during a pass over all documents.
    covered: watch::Sender<Option<u64>>,
    omissions: Omissions,
    /// One permit for each running [blocking call](Self::blocking).
    running: Arc<Semaphore>,
}

/// Whether a refresh builds a document again whose last build has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Failed {
    Skip,
    Retry,
}

impl Catalog {
    pub(crate) fn new(
        table: Box<dyn Table>,
        (store, builds): (Arc<dyn Store>, Arc<Builds>),
        encrypted: EncryptedNames,
        queue: Arc<CatalogQueue>,
    ) -> Arc<Self> {
        Arc::new(Self {
            table,
            store,
            builds,
            encrypted,
            queue,
            news: watch::Sender::default(),
            covered: watch::Sender::default(),
            omissions: Omissions::default(),
            running: Arc::new(Semaphore::new(task::CALLS_MAX as usize)),
        })
    }

    /// Removes the fields of purged documents from the stored bytes.
    pub(crate) fn purge(&self, ids: &[PurgeId]) -> std::io::Result<()> {
        self.table.purge(ids).map_err(std::io::Error::other)?;
        self.queue.on_change.notify_one();
        Ok(())
    }

    fn selection<'a>(&self, rules: &'a Rules, name: &DocumentName) -> Selection<'a> {
        if self.encrypted.contains(name.as_str()) {
            return Selection::default();
        }
        rules.selection(name)
    }

    /// Answers questions from the stored rows, and first updates those with another digest. Returns the fields of each.
    pub(crate) fn answer(&self, questions: &[FieldsQuestion]) -> Result<Vec<FieldsAnswer>> {
        let rules = self.queue.rules();
        // The digest is `None` if the questions differ about it.
        let mut wanted = BTreeMap::new();
        for (name, digest) in questions.iter().flat_map(|it| &it.documents) {
            let selection = self.selection(&rules, name).checksum();
            if selection != 0 {
                let entry = wanted.entry(name).or_insert((Some(*digest), selection));
                entry.0.take_if(|it| it != digest);
            }
        }
        let names: Vec<DocumentName> = wanted.keys().copied().cloned().collect();
        let lookups = match self.table.look_up(&names) {
            Err(StoreError::Unusable(_)) => vec![Lookup::default(); names.len()],
            lookups => lookups?,
        };
        let (mut fields, mut behind) = (BTreeMap::new(), Vec::new());
        for ((name, wanted), lookup) in wanted.into_iter().zip(lookups) {
            match lookup.row {
                Some(row) if (Some(row.digest), row.selection) == wanted => {
                    fields.insert(row.name, row.fields);
                }
                _ => behind.push((name.clone(), lookup)),
            }
        }
        // The rows are right even if they cannot be stored. The background task reports that.
        let (rows, _stored) = self.update(&rules, behind, Failed::Skip)?;
        fields.extend(rows.into_iter().map(|it| (it.name, it.fields)));
        let answers = questions.iter().map(|question| FieldsAnswer {
            fields: (question.documents.iter())
                .map(|(name, _)| fields.get(name).cloned().flatten())
                .collect(),
            rules: Arc::clone(&rules),
            question: question.clone(),
        });
        Ok(answers.collect())
    }

    /// Brings the rows of some sorted names up to date.
    fn refresh(&self, rules: &Rules, names: &[DocumentName], failed: Failed) -> Result<()> {
        let lookups = names.iter().cloned().zip(self.table.look_up(names)?);
        self.update(rules, lookups.collect(), failed)?.1
    }

    /// Returns the current rows of the documents that exist, and the result of storing those that have changed.
    fn update(
        &self,
        rules: &Rules,
        lookups: Vec<(DocumentName, Lookup)>,
        failed: Failed,
    ) -> Result<(Vec<Row>, Result<()>)> {
        if lookups.is_empty() {
            return Ok((Vec::new(), Ok(())));
        }
        let names: Vec<DocumentName> = lookups.iter().map(|it| it.0.clone()).collect();
        let mut documents = self.store.describe(&names)?.into_iter().peekable();
        let (mut rows, mut writes, mut missing) = (Vec::new(), Vec::new(), Vec::new());
        for (name, lookup) in lookups {
            let stored = documents.next_if(|it| it.name == name);
            let Some(stored) = stored.filter(|it| !it.version.is_empty()) else {
                missing.push(name);
                continue;
            };
            let selection = self.selection(rules, &name);
            let wanted = (stored.version.digest(), selection.checksum());
            let current = lookup.row.filter(|it| {
                let has_failed = it.selection != 0 && it.fields.is_none();
                (it.digest, it.selection) == wanted && !(has_failed && failed == Failed::Retry)
            });
            let must_write = current.is_none() || lookup.is_behind;
            let row =
                current.map_or_else(|| self.derive(&stored, &selection, fields::BYTES_MAX), Ok)?;
            writes.extend(must_write.then(|| (row.clone(), lookup.ticket)));
            rows.push(row);
        }
        let stored = self.table.put(&writes).and_then(|overtaken| {
            self.queue.add_all(&overtaken);
            self.table.remove_missing(&*self.store, &missing)
        });
        Ok((rows, stored))
    }

    /// Makes a document's row. Only one with fields needs a build.
    fn derive(&self, stored: &Stored, selection: &Selection<'_>, bytes_max: usize) -> Result<Row> {
        let (name, builds) = (&stored.name, &self.builds);
        let row = |version: &VersionVector, fields| Row {
            name: name.clone(),
            number: 0,
            digest: version.digest(),
            state: if deletion::is_deleted(version) {
                State::Deleted
            } else {
                State::Live
            },
            selection: selection.checksum(),
            fields,
        };
        if selection.0.is_empty() || stored.damaged || builds.is_set_aside(name) {
            return Ok(row(&stored.version, None));
        }
        let built = builds.inspect(&*self.store, name, |doc| {
            let (fields, omitted) = fields::of(doc, selection, bytes_max);
            self.omissions.report(name, &omitted);
            // A purge may have emptied the document meanwhile.
            (!doc.version().is_empty()).then(|| row(doc.version(), Some(fields.into())))
        });
        let built = match built {
            Ok(built) => built.flatten(),
            Err(BuildError::Store(error)) if !matches!(error, StoreError::Corrupt { .. }) => {
                return Err(error);
            }
            Err(_) => None,
        };
        Ok(built.unwrap_or_else(|| row(&stored.version, None)))
    }
}

#[cfg(test)]
mod tests;
