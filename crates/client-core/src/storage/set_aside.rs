//! Stores refused work, and replaces the copy that it has left.
//!
//! The replacement is an entry of the [removal log](super::removal), so no tab can add to the old copy afterwards.

use std::rc::Rc;

use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::DocumentName;

use super::backend::{Error, FENCED, Key, Part, Range, Result, Value, Write};
use super::changes::{Changes, Rewrite};
use super::compaction::KnownRecords;
use super::copy::{Head, StoredCopy};
use super::database::Freshness;
use super::layout::{
    self, ATTACHMENT_OUTBOX, ATTACHMENT_PARTS, ATTACHMENTS, CopyId, EXPIRED, JOURNALS, RECORDS,
    REFUSED, TOMBSTONES, VIEWS,
};
use super::queries::Content;
use super::record::{self, Format, Kind, Unreadable};
use super::removal::{self, Removal};
use super::store::Store;
use super::view::View;
use crate::driver::Removal as _;
use crate::driver::io::Replacement;
use crate::refused::{BLOCKED, NewCopy, Plan, StoredCommits, mentions};

fn key(copy: &CopyId, id: u64) -> Key {
    copy.row(REFUSED).with(Part::Text(id.to_string().into()))
}

fn value(entry: &[u8]) -> Value {
    (*record::encode(Kind::Refused, entry)).into()
}

/// A damaged entry reads as an empty one, which the driver reports.
fn entry(value: &Value) -> Vec<u8> {
    match record::decode(&value.bytes()) {
        Ok((Kind::Refused, entry)) => entry.to_vec(),
        Ok(_) | Err(Unreadable::Damaged | Unreadable::TooNew) => Vec::new(),
    }
}

/// Returns whether a queued write adds an entry to a copy that is gone.
pub(super) fn is_removed_entry(write: &Write, removal: &Removal) -> bool {
    matches!(write, Write::Put(key, _) if key.text(0).starts_with(REFUSED)
        && CopyId::of_row(key).is_some_and(|it| removal.covers(&it.name, it.owner.as_deref())))
}

/// Returns the copies of all owners that have work which was set aside.
pub fn copies(view: &View<'_>) -> Vec<CopyId> {
    let keys = layout::all_owners(REFUSED)
        .into_iter()
        .flat_map(|it| view.keys(it));
    let copy = |it: &Key| CopyId::of_row(it).filter(|copy| *it != key(copy, BLOCKED));
    keys.filter_map(copy).collect()
}

/// Returns the encoded entries of a user and of the guest.
pub fn entries(view: &View<'_>, user: Option<&str>) -> Vec<(DocumentName, Vec<u8>)> {
    let ranges = layout::visible_to(user).map(|it| layout::section_range(REFUSED, it));
    let rows = ranges.flat_map(|it| view.rows(it));
    (rows.filter_map(|it| Some((CopyId::of_row(&it.0)?.name, entry(&it.1))))).collect()
}

/// Reads a copy that was replaced. The caller adds the plans.
pub(super) fn read(view: &View<'_>, id: &CopyId) -> Replacement<Content> {
    let mut copy = StoredCopy::read(view, id).for_driver(&id.name);
    copy.records.journal = view.row(id.row(JOURNALS)).map(|it| it.bytes().into_owned());
    let entries = view.rows(Range::under(id.row(REFUSED))).iter();
    Replacement {
        name: id.name.clone(),
        copy,
        plans: Vec::new(),
        entries: entries.map(|it| entry(&it.1)).collect(),
    }
}

/// Returns the writes of a replacement that do not depend on what is stored.
fn changes_of(id: &CopyId, new: &NewCopy, format: Format) -> Changes {
    let (mut changes, mut records) = (Changes::default(), KnownRecords::default());
    changes.rewrite = Rewrite::Removal;
    changes.clear_entries(id);
    for section in [RECORDS, VIEWS, TOMBSTONES] {
        changes.push(Write::Delete(Range::under(id.row(section))));
    }
    changes.set_row(key(id, BLOCKED), None);
    if let Some(entry) = &new.entry {
        changes.set_row(key(id, entry.id), Some(value(&entry.encode())));
    }
    if new.base.version().is_empty() && new.commits.is_empty() {
        return changes;
    }
    let (copy, (acks, salt)) = (changes.copy(id), &new.metadata);
    if !new.base.version().is_empty() {
        let snapshot = (format, Kind::Snapshot, &*new.base.save_for(&acks.relay));
        records.put(
            copy,
            snapshot,
            (&VersionVector::new(), new.base.version()),
            false,
        );
    }
    for delta in &new.commits {
        let (from, to) = &Delta::span(delta).unwrap_or_default();
        records.put(copy, (format, Kind::Delta, delta), (from, to), true);
    }
    copy.set_metadata(acks, *salt);
    copy.set_outbox_entry(&new.outbox.0, Some(&new.outbox.1));
    changes
}

/// Deletes what a replacement would keep of a revoked copy, except for the files that its refused work needs.
fn revoke(view: &View<'_>, id: &CopyId, new: &NewCopy, changes: &mut Changes) {
    for section in [JOURNALS, EXPIRED, layout::USED] {
        changes.push(Write::Delete(Range::under(id.row(section))));
    }
    let entries = view.rows(Range::under(id.row(REFUSED)));
    let unsent = view.rows(Range::under(id.row(ATTACHMENT_OUTBOX)));
    for file in view.keys(Range::under(id.row(ATTACHMENTS))) {
        let hash = file.text(2);
        let is_needed = unsent.iter().any(|it| it.0.text(2) == hash)
            || entries.iter().any(|it| mentions(&entry(&it.1), hash))
            || new.entry.iter().any(|it| mentions(&it.work, hash));
        for section in [ATTACHMENTS, ATTACHMENT_PARTS]
            .iter()
            .filter(|_| !is_needed)
        {
            let rows = id.row(section).with(Part::Text(hash.into()));
            changes.push(Write::Delete(Range::under(rows)));
        }
    }
}

impl Store {
    pub(super) fn queue_deletion_of_files(&self, id: &CopyId) {
        for section in [ATTACHMENTS, ATTACHMENT_PARTS, ATTACHMENT_OUTBOX] {
            self.queue_deletion(Range::under(id.row(section)));
        }
    }

    /// Implements [`Storage::read_commits`](crate::driver::io::Storage::read_commits).
    ///
    /// # Errors
    /// The backend's failure, as for all of these.
    pub async fn read_commits(&self, id: &CopyId) -> Result<StoredCommits> {
        self.commit_before_reading();
        let copy = self.read(Freshness::Latest, |view| StoredCopy::read(view, id));
        let mut commits = StoredCommits::default();
        for (_, bytes) in copy.await?.records {
            match record::decode(&bytes) {
                Ok((Kind::Delta, delta)) => commits.deltas.push(delta.into()),
                Ok((Kind::Snapshot, saved)) => commits.snapshots.push(saved.to_vec()),
                _ => {}
            }
        }
        Ok(commits)
    }

    /// Implements [`Storage::read_refused`](crate::driver::io::Storage::read_refused).
    ///
    /// # Errors
    /// The backend's failure.
    pub async fn read_refused(&self, user: Option<&str>) -> Result<Vec<(DocumentName, Vec<u8>)>> {
        self.commit_before_reading();
        self.read(Freshness::Latest, |view| entries(view, user))
            .await
    }

    /// The row belongs to no [`CopyChanges`](super::changes::CopyChanges), because it must outlast a replacement of the copy.
    pub(super) fn queue_refused(
        &self,
        owner: Option<&str>,
        name: &DocumentName,
        id: u64,
        entry: Option<&[u8]>,
    ) {
        // A user also sees the entries of a guest copy.
        self.queue_value(key(&CopyId::new(None, name), id), None);
        self.queue_value(key(&CopyId::new(owner, name), id), entry.map(value));
    }

    /// Implements [`Storage::plans`](crate::driver::io::Storage::plans).
    pub fn plans(&self, name: &DocumentName, owner: Option<&str>) -> Vec<Plan> {
        let removals = self.removals();
        let own = removals
            .iter()
            .filter(|it| it.plan.is_some() && it.covers(name, owner));
        own.filter_map(|it| Plan::decode(it.plan.as_ref()?).ok())
            .collect()
    }

    /// Writes a [replacement](crate::driver::io::Storage::replace_copy). Returns its entry of the removal log, or `None` if the copy
    /// has changed. The caller announces the entry to the other tabs, and then [applies](Self::apply_removals) it.
    ///
    /// # Errors
    /// The backend's failure.
    pub async fn replace_copy(&self, new: NewCopy, format: Format) -> Result<Option<Removal>> {
        let id = CopyId::new(new.owner.as_deref(), &new.name);
        let removal = Removal {
            plan: Some(Rc::from(new.plan.encode())),
            ..Removal::of_copies(std::slice::from_ref(&id))
        };
        let (mut changes, log_key) = (
            changes_of(&id, &new, format),
            removal::key(self.removals_seen()),
        );
        changes.set_row(log_key.clone(), Some((*removal.encode()).into()));
        let written = self.database().update(move |view| {
            let (head, journal) = (Head::read(view, &id), view.row(id.row(JOURNALS)));
            let is_outdated =
                view.row(log_key.clone()).is_some() || !new.plan.known.includes(&head.version);
            if is_outdated && view.is_complete() {
                return Err(Error::new(FENCED, "the copy has changed meanwhile"));
            }
            let mut changes = changes.clone();
            if let Some(origin) = head.origin.filter(|_| changes.copies.contains_key(&id)) {
                changes.copy(&id).set_origin(&origin);
            }
            for (key, stored) in view.rows(Range::under(id.row(REFUSED))) {
                if let Some(entry) = new.renumber(&entry(stored)) {
                    changes.set_row(key.clone(), Some(value(&entry)));
                }
            }
            if new.plan.is_revocation {
                revoke(view, &id, &new, &mut changes);
            } else if let Some(journal) = journal.filter(|_| view.is_complete()) {
                let journal = restarted_journal(format, &journal.bytes(), &new);
                changes.set_row(id.row(JOURNALS), Some((*journal).into()));
            }
            Ok(changes)
        });
        match written.await {
            Ok(()) => Ok(Some(removal)),
            Err(error) if error.code == FENCED => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn restarted_journal(format: Format, stored: &[u8], new: &NewCopy) -> Vec<u8> {
    let stored = format.decode(stored).ok().map(|it| it.1);
    format.encode(
        Kind::Journal,
        &crate::journal::restart(stored, new).to_bytes(),
    )
}
