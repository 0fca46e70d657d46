//! Moves a guest's copy of a document to the user who has signed in.

use std::rc::Rc;

use driftwood_sync::DocumentName;

use super::backend::{Part, Pending, Range, Result, Write};
use super::changes::{Changes, CopyChanges, Rewrite};
use super::copy::{Head, Outstanding, small_records};
use super::database::Database;
use super::layout::{self, COPY_SECTIONS, CopyId, JOURNALS, TOMBSTONES, VIEWS};
use super::loading::Records;
use super::view::View;

/// The part of a copy that lies in the table.
#[derive(Clone)]
pub(super) struct Entries {
    pub(super) head: Head,
    pub(super) records: Records,
    pub(super) work: Outstanding,
}

impl Entries {
    pub(super) fn read(view: &View<'_>, id: &CopyId) -> Self {
        Self {
            head: Head::read(view, id),
            records: small_records(view, id),
            work: Outstanding::read(view, id),
        }
    }

    fn is_empty(&self) -> bool {
        let head = &self.head;
        head.metadata.is_none() && head.origin.is_none() && head.version.is_empty()
    }

    /// Adds these entries to another copy. Combining the records merges the two documents.
    pub(super) fn add_to(&self, changes: &mut CopyChanges) {
        let head = &self.head;
        for (key, bytes) in &self.records {
            changes.put_record(key, bytes, &head.version);
        }
        changes.version.merge(&head.version);
        if head.has_large_records {
            changes.note_large_records();
        }
        if let Some((acks, salt)) = &head.metadata {
            changes.set_metadata(acks, *salt);
        }
        if let Some(origin) = &head.origin {
            changes.set_origin(origin);
        }
        for (key, entry) in &self.work.outbox {
            changes.set_outbox_entry(key, Some(entry));
        }
        if self.work.has_erased {
            changes.set_erased(true);
        }
    }
}

/// Begins a transaction that moves the guest copy to `user`. If the user has a copy too, its metadata and journal are kept.
pub fn adopt(database: &Database, name: &DocumentName, user: &Rc<str>) -> Pending<Result<()>> {
    let (guest, heir) = (CopyId::new(None, name), CopyId::new(Some(user), name));
    // The user's copy gets a new salt for its replica IDs, because a guest tab may still write under the old one.
    let salt = database.environment.random();
    database.update(move |view| {
        let (mut entries, mut changes) = (Entries::read(view, &guest), Changes::default());
        for kind in COPY_SECTIONS {
            let is_kept = kind == VIEWS
                || [JOURNALS, TOMBSTONES].contains(&kind)
                    && view.keys(Range::only(heir.row(kind))).count() > 0;
            for (key, value) in view.rows(Range::under(guest.row(kind))) {
                changes.push(Write::Delete(Range::only(key.clone())));
                let mut moved = key.clone();
                moved.0[0] = Part::Text(layout::section(kind, heir.owner.as_deref()).into());
                if !is_kept {
                    changes.push(Write::Put(moved, value.clone()));
                }
            }
        }
        let has_metadata = Head::read(view, &heir).metadata.is_some();
        if !entries.is_empty() {
            let metadata = entries.head.metadata.take().filter(|_| !has_metadata);
            entries.head.metadata = metadata.map(|it| (it.0, salt));
            entries.add_to(changes.copy(&heir));
            changes.clear_entries(&guest);
            changes.rewrite = Rewrite::Adoption;
        }
        Ok(changes)
    })
}
