//! Moves a user's copies from the default namespace into the namespace that has the user's name.
//!
//! An app that adds a namespace thus keeps its users' documents and unsent changes. Two databases share no transaction, so the
//! copies are written first and deleted afterwards. An interrupted move is repeated on the next start.
//!
//! A tab that still runs the app without the namespace can store further edits. They move with the first start after that tab has closed.

use std::rc::Rc;
use std::time::Duration;

use driftwood_crdt::VersionVector;
use driftwood_sync::DocumentName;

use super::adoption::Entries;
use super::backend::{Key, Part, Range, Result, Write};
use super::changes::{Changes, Rewrite};
use super::copy::Head;
use super::database::Database;
use super::layout::{
    COMPARISONS, COPY_SECTIONS, CopyId, HIDDEN_NAMES, KEY_HISTORY, LISTINGS, RELATED, section,
    section_range,
};
use super::removal::Removal;
use super::replica_pool;
use super::view::View;

/// The most rows or copies in one transaction. A row can be a mebibyte of an attachment.
const ROWS_MAX: usize = 64;

fn marker() -> Key {
    Key::new(&["moved"])
}

/// Returns whether a namespace has taken over its user's copies.
pub fn is_done(view: &View<'_>) -> bool {
    view.row(marker()).is_some_and(|it| it.bytes().is_empty())
}

/// The sections of a user's rows that move.
fn sections() -> impl Iterator<Item = &'static str> {
    [COMPARISONS, LISTINGS, HIDDEN_NAMES]
        .into_iter()
        .chain(COPY_SECTIONS)
}

/// The copies that a namespace has yet to take over. They count as its own for `list`, `unsent`, `destroy` and `wipe`.
pub struct Source {
    /// The default namespace.
    pub database: Rc<Database>,
    /// The user.
    pub user: Rc<str>,
    /// The user's stored documents.
    pub documents: Vec<DocumentName>,
    /// Those, and the copies that only record an origin.
    copies: Vec<CopyId>,
    /// The versions of the copies.
    versions: Vec<VersionVector>,
}

fn versions(view: &View<'_>, user: &str) -> Vec<VersionVector> {
    let mut all = Vec::new();
    Head::scan(view, Some(user), "", &mut |_, head| all.push(head.version));
    all
}

impl Source {
    /// Reads a user's copies in the default namespace.
    ///
    /// # Errors
    /// The backend's failure, as for the other methods.
    pub async fn read(database: Rc<Database>, user: &str) -> Result<Self> {
        let query = |view: &View<'_>| {
            let (mut documents, mut copies) = (Vec::new(), Vec::new());
            Head::scan(view, Some(user), "", &mut |name, head| {
                copies.push(CopyId::new(Some(user), &name));
                documents.extend(head.metadata.map(|_| name));
            });
            (documents, copies, versions(view, user))
        };
        let (documents, copies, versions) = database.read(query).await?;
        Ok(Self {
            database,
            user: user.into(),
            documents,
            copies,
            versions,
        })
    }

    fn deletion_of_all(&self) -> Changes {
        let mut changes = Changes::default();
        for kind in sections() {
            changes.push(Write::Delete(section_range(kind, Some(&self.user))));
        }
        self.copies.iter().for_each(|it| changes.clear_entries(it));
        changes
    }

    /// Removes one document or all, as [`Removal::execute`] does. Other users' copies and the guest's stay.
    /// The result is `None` if there is nothing to remove.
    ///
    /// # Errors
    /// The backend's failure.
    pub async fn remove(
        &self,
        name: Option<&DocumentName>,
        keeps_unsent: bool,
    ) -> Result<Option<(Removal, Vec<DocumentName>)>> {
        let mut copies = self.copies.clone();
        copies.retain(|it| name.is_none_or(|name| *name == it.name));
        let mut changes = Changes::default();
        match (copies.first(), name) {
            (None, _) => return Ok(None),
            (Some(_), None) => changes = self.deletion_of_all(),
            (Some(id), Some(_)) => {
                changes.delete_rows(id);
                changes.clear_entries(id);
            }
        }
        for id in &copies {
            super::migration::delete_rows(&self.database, &mut changes, id);
        }
        let removal = Removal::of_copies(&copies);
        let unsent = removal
            .delete(&self.database, changes, keeps_unsent)
            .await?;
        Ok(Some((removal, unsent)))
    }

    /// Moves the copies, and records that in the target. Unless `is_urgent`, a second move waits until the source is unused.
    ///
    /// # Errors
    /// The failure of either backend. The copies then stay where they are.
    pub async fn move_to(&self, target: &Database, is_urgent: bool) -> Result<()> {
        let is_in_use = replica_pool::is_in_use(&self.database).await?;
        if is_in_use && !is_urgent && target.read(|view| view.row(marker()).is_some()).await? {
            return Ok(());
        }
        // Edits that a tab stores after a move have no metadata, so they are among the copies but not the documents.
        if !self.copies.is_empty() {
            let user = &*self.user;
            let shared = [
                (KEY_HISTORY, &[][..]),
                (RELATED, &[]),
                ("att-lost", &[user]),
            ];
            for (kind, rest) in shared {
                self.copy_rows(target, Key::new(&[&[kind], rest].concat()), kind)
                    .await?;
            }
            for kind in sections() {
                let prefix = Key::new(&[&section(kind, Some(user))]);
                self.copy_rows(target, prefix, kind).await?;
            }
            // The entries make a copy visible, so they come last.
            for copies in self.copies.chunks(ROWS_MAX) {
                self.copy_entries(target, copies).await?;
            }
            let mut deletion = self.deletion_of_all();
            deletion.rewrite = Rewrite::Erasure;
            // If a tab has stored an edit meanwhile, everything stays for the next move.
            let (user, copied) = (Rc::clone(&self.user), self.versions.clone());
            let delete = move |view: &View<'_>| {
                let is_unchanged = versions(view, &user) == copied;
                Ok(if is_unchanged {
                    deletion.clone()
                } else {
                    Changes::default()
                })
            };
            self.database.update(delete).await?;
        }
        let mut done = Changes::default();
        let is_empty = |view: &View<'_>| versions(view, &self.user).is_empty();
        let is_final = !is_in_use && self.database.read(is_empty).await?;
        let rest: &[u8] = if is_final { &[] } else { b"partly" };
        done.set_row(marker(), Some(rest.into()));
        target.write(&done, None, Duration::ZERO).await
    }

    /// Copies the rows under a prefix into the section `kind`. The target keeps its own rows.
    async fn copy_rows(&self, target: &Database, prefix: Key, kind: &'static str) -> Result<()> {
        let moved = move |key: &Key| {
            let mut key = key.clone();
            key.0[0] = Part::Text(kind.into());
            key
        };
        let list = |view: &View<'_>| view.keys(Range::under(prefix.clone())).cloned().collect();
        let keys: Vec<Key> = self.database.read(list).await?;
        for keys in keys.chunks(ROWS_MAX) {
            let range = Range::new(keys[0].clone(), keys[keys.len() - 1].clone());
            let rows = (self.database.read(|view| view.rows(range.clone()).to_vec())).await?;
            let range = Range::new(moved(&range.lower), moved(&range.upper));
            let written = target.update(move |view| {
                let present: Vec<_> = view.keys(range.clone()).collect();
                let mut changes = Changes::default();
                for (key, value) in rows.iter().filter(|it| !present.contains(&&moved(&it.0))) {
                    changes.push(Write::Put(moved(key), value.clone()));
                }
                Ok(changes)
            });
            written.await?;
        }
        Ok(())
    }

    /// The target keeps its own metadata and origins.
    async fn copy_entries(&self, target: &Database, copies: &[CopyId]) -> Result<()> {
        let read = |view: &View<'_>| {
            let read = |id: &CopyId| (CopyId::new(None, &id.name), Entries::read(view, id));
            copies.iter().map(read).collect()
        };
        let all: Vec<_> = self.database.read(read).await?;
        let written = target.update(move |view| {
            let mut changes = Changes::default();
            for (id, entries) in &all {
                let (own, mut entries) = (Head::read(view, id), entries.clone());
                entries.head.metadata.take_if(|_| own.metadata.is_some());
                entries.head.origin.take_if(|_| own.origin.is_some());
                entries.add_to(changes.copy(id));
            }
            changes.rewrite = Rewrite::Buckets;
            Ok(changes)
        });
        written.await
    }
}
