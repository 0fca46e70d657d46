//! The removal log, which keeps other tabs from storing a destroyed, wiped or discarded copy again.
//!
//! A removal deletes the copies and appends a log entry in one transaction. Every write is fenced: it checks the key of the next entry
//! that its tab has not seen. If that entry exists, the write aborts, and the tab applies the log before it retries. This holds for
//! frozen tabs too, which miss broadcasts.

use std::cell::RefCell;
use std::rc::Rc;

use driftwood_sync::DocumentName;

use super::backend::{COMMITS, FULL, Key, Part, Range, Result, Write};
use super::changes::{Changes, Rewrite};
use super::database::Database;
use super::layout::{self, CopyId};
use super::view::View;
use super::{inventory, migration};
use crate::driver::{self, Removal as _, RemovalKind, fingerprint};

/// The first part of the log's keys.
pub const SECTION: &str = "removed";

/// One entry of the removal log: the stored copies that were deleted together.
#[derive(Clone, Debug, Default)]
pub struct Removal {
    /// Whether the whole namespace was wiped.
    pub all: bool,
    /// Hashes of owner and name, so that the log does not keep the names of deleted documents.
    pub copies: Vec<String>,
    /// Whether open copies restart from the relay's state instead of closing.
    pub is_discard: bool,
    /// Whether the copies were only evicted.
    pub is_eviction: bool,
    /// The encoded [`Plan`](crate::refused::Plan), if the copy was replaced with one that lacks a refused commit.
    pub plan: Option<Rc<[u8]>>,
}

impl driver::Removal for Removal {
    fn kind(&self) -> RemovalKind {
        match (self.all, self.is_discard) {
            _ if self.plan.is_some() => RemovalKind::SetAside,
            _ if self.is_eviction => RemovalKind::Evict,
            (true, _) => RemovalKind::Wipe,
            (false, true) => RemovalKind::DiscardUnsent,
            (false, false) => RemovalKind::Destroy,
        }
    }

    fn covers(&self, name: &DocumentName, owner: Option<&str>) -> bool {
        self.all || !self.is_eviction && self.copies.contains(&copy_hash(name, owner))
    }

    fn evicts(&self, name: &DocumentName, owner: Option<&str>) -> bool {
        self.is_eviction && self.copies.contains(&copy_hash(name, owner))
    }
}

impl Removal {
    /// Returns the removal of a whole namespace.
    pub fn everything() -> Self {
        Self {
            all: true,
            ..Self::default()
        }
    }

    /// Returns the removal of a user's copy and the guest copy of a document.
    pub fn of(name: &DocumentName, user: Option<&str>, is_discard: bool) -> Self {
        Self {
            is_discard,
            ..Self::of_copies(&visible_copies(name, user))
        }
    }

    pub(super) fn of_copies(copies: &[CopyId]) -> Self {
        let hash = |it: &CopyId| copy_hash(&it.name, it.owner.as_deref());
        Self {
            copies: copies.iter().map(hash).collect(),
            ..Self::default()
        }
    }

    /// Returns whether the whole namespace is removed.
    pub fn is_wipe(&self) -> bool {
        self.all
    }

    /// Encodes the entry as words: the kind, and then the hashes. A plan follows after a line break.
    pub fn encode(&self) -> Vec<u8> {
        let kind = match self.kind() {
            RemovalKind::Wipe => "wipe ",
            RemovalKind::DiscardUnsent => "discard ",
            RemovalKind::Destroy => "destroy ",
            RemovalKind::SetAside => "aside ",
            RemovalKind::Evict => "evict ",
        };
        let mut bytes = (kind.to_owned() + &self.copies.join(" ")).into_bytes();
        if let Some(plan) = &self.plan {
            bytes.push(b'\n');
            bytes.extend(&**plan);
        }
        bytes
    }

    /// Decodes an entry. A damaged one covers nothing.
    pub fn decode(bytes: &[u8]) -> Self {
        let mut lines = bytes.splitn(2, |it| *it == b'\n');
        let text = str::from_utf8(lines.next().unwrap_or_default()).unwrap_or_default();
        let (kind, copies) = text.split_once(' ').unwrap_or_default();
        Self {
            all: kind == "wipe",
            copies: copies.split(' ').map(str::to_owned).collect(),
            is_discard: kind == "discard",
            is_eviction: kind == "evict",
            plan: lines.next().map(Into::into),
        }
    }

    /// Deletes a user's copy and the guest copy of a document, or with `None` everything, and appends this entry to the log.
    ///
    /// With `keeps_unsent`, the same transaction first reads the outboxes. If they list any covered copies, it writes nothing, and
    /// the result is their names.
    ///
    /// # Errors
    /// The backend's failure.
    pub async fn execute(
        &self,
        database: &Database,
        copy: Option<(&DocumentName, Option<&str>)>,
        keeps_unsent: bool,
    ) -> Result<Vec<DocumentName>> {
        let mut changes = Changes::default();
        if let Some((name, user)) = copy {
            for id in visible_copies(name, user) {
                changes.delete_rows(&id);
                changes.clear_entries(&id);
                migration::delete_rows(database, &mut changes, &id);
            }
        } else {
            let log = Range::under(Key::new(&[SECTION]));
            changes.push(Write::Delete(Range::numbered_from(COMMITS, 0)));
            changes.push(Write::Delete(Range::new(Key::default(), log.lower)));
            changes.push(Write::Delete(Range::new(log.upper, Key(vec![Part::End]))));
        }
        self.delete(database, changes, keeps_unsent).await
    }

    /// As [`Self::execute`], for changes that only delete.
    pub(super) async fn delete(
        &self,
        database: &Database,
        deletions: Changes,
        keeps_unsent: bool,
    ) -> Result<Vec<DocumentName>> {
        let write = |is_logged| self.write(database, deletions.clone(), keeps_unsent, is_logged);
        match write(true).await {
            Err(error) if error.code == FULL => {
                // Deleting whole rows needs no quota, so do that first to make room for the rest.
                write(false).await?;
                write(true).await
            }
            result => result,
        }
    }

    async fn write(
        &self,
        database: &Database,
        deletions: Changes,
        keeps_unsent: bool,
        is_logged: bool,
    ) -> Result<Vec<DocumentName>> {
        let (removal, unsent) = (self.clone(), Rc::new(RefCell::new(Vec::new())));
        let result = unsent.clone();
        let written = database.update_unconverted(move |view| {
            let index = view.keys(Range::numbered_from(SECTION, 0)).count();
            let mut unsent = unsent.borrow_mut();
            unsent.clear();
            if keeps_unsent {
                let mut copies = inventory::copies_in_outboxes(view);
                copies.retain(|it| removal.covers(&it.name, it.owner.as_deref()));
                unsent.extend(copies.into_iter().map(|it| it.name));
            }
            if !unsent.is_empty() {
                return Ok(Changes::default());
            }
            let mut changes = deletions.clone();
            if is_logged {
                changes.set_row(key(index), Some((*removal.encode()).into()));
                changes.rewrite = if removal.all {
                    Rewrite::Wipe
                } else {
                    Rewrite::Removal
                };
            }
            Ok(changes)
        });
        written.await?;
        if !database.unconverted.borrow().is_empty() {
            // This drops the deleted copies from memory, and there may be room for the others now.
            database.migrate().await?;
        }
        Ok(result.take())
    }
}

fn visible_copies(name: &DocumentName, user: Option<&str>) -> Vec<CopyId> {
    let owners = layout::visible_to(user);
    owners.map(|owner| CopyId::new(owner, name)).collect()
}

pub(super) fn key(index: usize) -> Key {
    Key::new(&[SECTION]).with(Part::Number(index as u64))
}

/// Reads the log's entries from `first` on, with their indexes.
pub fn read_log(view: &View<'_>, first: usize) -> Vec<(usize, Removal)> {
    let mut entries = Vec::new();
    for (key, value) in view.rows(Range::numbered_from(SECTION, first as u64)) {
        let removal = Removal::decode(&value.bytes());
        entries.extend(key.number(1).map(|it| (it as usize, removal)));
    }
    entries
}

fn copy_hash(name: &DocumentName, owner: Option<&str>) -> String {
    fingerprint(&[owner.unwrap_or_default(), name.as_str()])
}
