//! An in-memory store that implements the contract of `driftwood_sync::shared`, and checks every append.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use driftwood_crdt::{Delta, Doc, Dot, ReplicaId, VersionVector};
use driftwood_sync::deletion::is_deleted;
use driftwood_sync::shared::{Append, Cursor, Exchange, Outcome, QuotaUsage};
use driftwood_sync::{DocumentName, Scope, Summary, serial};

/// The records of one document.
#[derive(Default)]
pub(super) struct Log {
    purges: u64,
    /// The number of records that have been compacted into `checkpoint`.
    base: u64,
    /// All compacted records merged into one. It keeps the `stamp` of the last compacted record.
    checkpoint: Option<Append>,
    pub(super) records: Vec<Append>,
    pub(super) version: VersionVector,
    /// Everything that was ever committed, including lost and purged records.
    pub(super) committed: VersionVector,
    /// The committed changes that a standby database has also received.
    pub(super) replicated: VersionVector,
    /// The version of the log just before each replica's first change.
    pub(super) first_written_at: BTreeMap<ReplicaId, VersionVector>,
}

impl Log {
    fn all(&self) -> impl Iterator<Item = &Append> {
        self.checkpoint.iter().chain(&self.records)
    }

    pub(super) fn deltas(&self) -> impl Iterator<Item = &Arc<[u8]>> {
        self.all().flat_map(|it| &it.deltas)
    }

    pub(super) fn owners(&self) -> Vec<(ReplicaId, Arc<str>)> {
        self.all().flat_map(|it| it.owners.clone()).collect()
    }

    fn bytes(&self) -> u64 {
        self.deltas().map(|it| it.len() as u64).sum()
    }

    fn end(&self) -> Cursor {
        Cursor {
            purges: self.purges,
            seq: self.base + self.records.len() as u64,
            stamp: self.all().last().map_or(0, |it| it.stamp),
        }
    }

    /// Returns the records after `cursor`, or `None` if the cursor does not point into this log.
    fn after(&self, cursor: Cursor) -> Option<&[Append]> {
        let count = cursor.seq.checked_sub(self.base)? as usize;
        let (read, unread) = self.records.split_at_checked(count)?;
        let last = read.last().or(self.checkpoint.as_ref());
        let stamp = last.map_or(0, |it| it.stamp);
        ((cursor.purges, cursor.stamp) == (self.purges, stamp)).then_some(unread)
    }

    fn append(&mut self, record: &Append, follows_cursor: bool) {
        let (mut raises, mut erases) = (VersionVector::new(), false);
        for bytes in &record.deltas {
            let delta = Delta::decode(bytes).unwrap();
            assert!(self.version.includes(delta.from()), "a gap in the log");
            for (replica, _) in delta.to().iter() {
                let first = self.first_written_at.entry(replica);
                first.or_insert_with(|| self.version.clone());
            }
            self.version.merge(delta.to());
            raises.merge(delta.to());
            erases |= delta.erases();
        }
        assert_eq!((&record.raises, record.erases), (&raises, erases));
        assert!(self.all().all(|it| it.stamp != record.stamp));
        if follows_cursor {
            assert_eq!(record.digest, self.version.digest(), "wrong digest");
            assert_eq!(record.deleted, is_deleted(&self.version));
        }
        let mut owned: BTreeSet<ReplicaId> = self.owners().iter().map(|it| it.0).collect();
        for (replica, _) in &record.owners {
            assert!(owned.insert(*replica), "{replica} is bound twice");
        }
        self.committed.merge(&raises);
        self.records.push(record.clone());
    }

    /// Builds the document by merging all deltas of the log in order.
    pub(super) fn document(&self, replica: ReplicaId) -> Doc {
        merge(self.deltas(), replica)
    }

    /// Returns the deltas for an `Output::Load` request: the changes after `since`, and the tombstones named in `anchors`.
    pub(super) fn load(&self, since: &VersionVector, anchors: &[Dot]) -> Vec<Arc<[u8]>> {
        if !anchors.is_empty() {
            let doc = self.document(ReplicaId::new(0));
            return vec![doc.delta_with_anchors(since, anchors).encode().into()];
        }
        let missing = self.all().filter(|it| !since.includes(&it.raises));
        missing.flat_map(|it| it.deltas.clone()).collect()
    }

    /// Merges all records except the newest `tail` into the checkpoint.
    pub(super) fn compact(&mut self, tail: usize) {
        let count = self.records.len().saturating_sub(tail);
        let Some(last) = self.records[..count].last().cloned() else {
            return;
        };
        let earlier = self.checkpoint.take().into_iter();
        let merged: Vec<Append> = earlier.chain(self.records.drain(..count)).collect();
        let doc = merge(merged.iter().flat_map(|it| &it.deltas), ReplicaId::new(0));
        self.base += count as u64;
        self.checkpoint = Some(Append {
            deltas: vec![doc.encode_whole().into()],
            raises: doc.version().clone(),
            owners: merged.into_iter().flat_map(|it| it.owners).collect(),
            ..last
        });
    }

    /// Loses the newest records, as in a failover to a lagging standby.
    pub(super) fn lose(&mut self, count: usize) {
        self.records
            .truncate(self.records.len().saturating_sub(count));
        self.version = raised_by(self.all());
    }

    /// Purges the document, or revokes the purge if it is already purged.
    pub(super) fn toggle_purge(&mut self) {
        *self = Self {
            purges: self.purges + 1,
            committed: std::mem::take(&mut self.committed),
            replicated: std::mem::take(&mut self.replicated),
            ..Self::default()
        };
    }
}

fn raised_by<'a>(records: impl IntoIterator<Item = &'a Append>) -> VersionVector {
    let mut version = VersionVector::new();
    for record in records {
        version.merge(&record.raises);
    }
    version
}

fn merge<'a>(deltas: impl Iterator<Item = &'a Arc<[u8]>>, replica: ReplicaId) -> Doc {
    let mut doc = Doc::new(replica);
    doc.keep_tombstones(true);
    for delta in deltas {
        doc.merge(&Delta::decode(delta).unwrap())
            .expect("the log merges in order");
    }
    doc
}

#[derive(Default)]
pub(super) struct Store {
    pub(super) logs: BTreeMap<DocumentName, Log>,
    pub(super) has_standby: bool,
}

impl Store {
    pub(super) fn log(&mut self, document: &DocumentName) -> &mut Log {
        self.logs.entry(document.clone()).or_default()
    }

    pub(super) fn exchange(&mut self, exchange: &Exchange) -> Outcome {
        let replicated = self.has_standby;
        let log = self.log(&exchange.document);
        let unread = exchange.cursor.and_then(|cursor| log.after(cursor));
        let mut outcome = match unread {
            Some(unread) => Outcome {
                version: raised_by(unread),
                deltas: unread.iter().flat_map(|it| it.deltas.clone()).collect(),
                owners: unread.iter().flat_map(|it| it.owners.clone()).collect(),
                ..Outcome::default()
            },
            None => Outcome {
                reset: true,
                version: log.version.clone(),
                owners: log.owners(),
                ..Outcome::default()
            },
        };
        if let (Some(record), Some(unread)) = (&exchange.append, unread) {
            let conflicts = |it: &Append| {
                let are_serial = serial::is_in(&record.raises) && serial::is_in(&it.raises);
                record.exact || are_serial || it.erases || !it.owners.is_empty()
            };
            outcome.appended = !log.end().is_purged() && !unread.iter().any(conflicts);
            if outcome.appended {
                log.append(record, unread.is_empty());
            }
        }
        if replicated {
            log.replicated.merge(&log.version);
        }
        Outcome {
            cursor: log.end(),
            bytes: log.bytes(),
            replicated,
            usage: exchange.quotas.iter().map(|it| self.usage(it)).collect(),
            ..outcome
        }
    }

    fn usage(&self, prefix: &str) -> QuotaUsage {
        let logs = self.logs.iter();
        let within = logs.filter(|(name, _)| name.as_str().starts_with(prefix));
        let sizes = within.map(|(_, log)| log.bytes()).filter(|&it| it > 0);
        QuotaUsage {
            prefix: prefix.into(),
            bytes: sizes.clone().sum(),
            documents: sizes.count() as u64,
        }
    }

    /// Returns a summary of each stored document that matches `scopes`, as requested by `Node::take_listing`.
    pub(super) fn list(&self, scopes: &[Scope]) -> Vec<(DocumentName, Summary)> {
        let summary = |name: &DocumentName, log: &Log| {
            if log.end().is_purged() {
                let by_name = Scope::Name(name.as_str().into());
                return scopes.contains(&by_name).then_some(Summary::Purged);
            }
            let is_listed = scopes.iter().any(|scope| match scope {
                Scope::Name(it) => name.as_str() == &**it,
                Scope::Prefix(it) => name.as_str().starts_with(&**it),
            });
            (is_listed && !log.version.is_empty()).then(|| Summary::Stored {
                digest: log.version.digest(),
                bytes: log.bytes(),
                deleted: is_deleted(&log.version),
                read_only: false,
            })
        };
        let logs = self.logs.iter();
        logs.filter_map(|(name, log)| Some((name.clone(), summary(name, log)?)))
            .collect()
    }
}
