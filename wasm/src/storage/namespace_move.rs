//! Moves a user's copies from the default namespace into the namespace that has the user's name.
//!
//! An app that adds a namespace thus keeps its users' documents and unsent changes. Two databases share no transaction, so the rows
//! are copied first and deleted afterwards. An interrupted move is repeated on the next start.

use driftwood_sync::DocumentName;
use js_sys::{Array, Uint8Array};
use wasm_bindgen::JsValue;
use web_sys::IdbKeyRange;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::setup::{Setup, default_database};
use crate::storage::database::{Database, Operation, between, only, prefix};
use crate::storage::layout::{
    ALL_SECTIONS, BATCHES, COMPARISONS, DOCUMENTS, KEY_HISTORY, LISTINGS, PACKS, RELATED,
    REVISIONS, all_ranges, part, section,
};
use crate::storage::removal::Removal;
use crate::storage::stash;

/// The key of the row that marks the move as done.
const MOVED: &str = "moved";
/// The most rows in one transaction. A row can be a mebibyte of an attachment.
const ROWS_MAX: usize = 64;

/// The copies that a namespace has yet to take over. They count as its own for `list`, `unsent`, `destroy` and `wipe`.
pub(crate) struct Source<'a> {
    pub(crate) database: Database,
    /// The database's name.
    pub(crate) name: String,
    pub(crate) user: &'a str,
    pub(crate) documents: Vec<String>,
}

impl<'a> Source<'a> {
    /// Returns `None` if the move is done, or the namespace is not the user's.
    pub(crate) async fn find(target: &Database, setup: &'a Setup) -> Result<Option<Self>, Failure> {
        let is_users = |name: &&str| setup.user().is_none_or(|user| user == *name);
        let Some(user) = setup.namespace.as_deref().filter(is_users) else {
            return Ok(None);
        };
        if !target.read(&[only(&marker())]).await?.is_empty() {
            return Ok(None);
        }
        let name = default_database(setup);
        let database = Database::open(&name).await?;
        stash::replay(&database, &name).await?;
        let documents = prefix(&[&section(DOCUMENTS, Some(user))])?;
        let keys = database.keys(&documents).await?;
        Ok(Some(Self {
            documents: keys.iter().map(|it| part(it, 1)).collect(),
            database,
            name,
            user,
        }))
    }

    /// Returns the removal of one document or of all, with the keys that it deletes. Other users' copies and the guest's stay.
    pub(crate) fn removal(
        &self,
        name: Option<&DocumentName>,
    ) -> Result<Option<(Removal, Vec<IdbKeyRange>)>, Failure> {
        let all = self.documents.iter();
        let mut names: Vec<_> = all.filter_map(|it| DocumentName::new(it).ok()).collect();
        names.retain(|it| name.is_none_or(|name| name == it));
        if names.is_empty() {
            return Ok(None);
        }
        let mut ranges = match name {
            Some(name) => all_ranges(Some(self.user), name)?,
            None => self.ranges()?,
        };
        ranges.push(prefix(&[PACKS])?);
        ranges.push(prefix(&[&section(PACKS, Some(self.user))])?);
        Ok(Some((Removal::of_owner(&names, self.user), ranges)))
    }

    /// The keys of the sections that move.
    fn ranges(&self) -> Result<Vec<IdbKeyRange>, Failure> {
        let range = |kind| prefix(&[&section(kind, Some(self.user))]);
        kinds().map(range).collect()
    }
}

fn marker() -> JsValue {
    Array::of1(&MOVED.into()).into()
}

/// The kinds of a user's rows that move. The metadata makes a copy visible, so it comes last.
fn kinds() -> impl Iterator<Item = &'static str> {
    let content = ALL_SECTIONS.into_iter().filter(|it| *it != DOCUMENTS);
    let others = [BATCHES, COMPARISONS, LISTINGS, "hidden"].into_iter();
    others.chain(content).chain([DOCUMENTS])
}

/// Moves the copies, unless that is done or the namespace is not the user's. A client without a relay leaves it to a later one.
pub(crate) async fn run(target: &Database, setup: &Setup) -> Result<(), Failure> {
    if setup.relays.is_empty() {
        return Ok(());
    }
    let Some(source) = Source::find(target, setup).await? else {
        return Ok(());
    };
    if !source.documents.is_empty() {
        let (from, user) = (&source.database, source.user);
        for shared in [&[KEY_HISTORY][..], &[RELATED], &["att-lost", user]] {
            copy(from, target, shared, shared[0]).await?;
        }
        for kind in kinds() {
            copy(from, target, &[&section(kind, Some(user))], kind).await?;
        }
        let mut ranges = source.ranges()?;
        ranges.push(prefix(&[&section(PACKS, Some(user))])?);
        let deletions: Vec<Operation> = ranges.into_iter().map(|it| (it.into(), None)).collect();
        from.write(&deletions, &[])?.complete().await?;
    }
    let done = [(marker(), Some(Uint8Array::new_with_length(0).into()))];
    target.write(&done, &[])?.complete().await.map(drop)
}

/// Copies the rows whose keys begin with `start` into the section `kind`. The target keeps its own rows, so the records of two copies of a
/// document are combined.
async fn copy(
    source: &Database,
    target: &Database,
    start: &[&str],
    kind: &str,
) -> Result<(), Failure> {
    let moved = |key: &JsValue| -> JsValue {
        let key = Array::from(key);
        key.set(0, kind.into());
        if kind == BATCHES {
            // A batch is stored under a fingerprint of its owner, and a namespace's copies have none.
            key.set(1, host::fingerprint(&[""]).into());
        }
        key.into()
    };
    for keys in source.keys(&prefix(start)?).await?.chunks(ROWS_MAX) {
        let (first, last) = (&keys[0], &keys[keys.len() - 1]);
        let rows = source.read(&[between(first, last)?]).await?;
        let present = target.keys(&between(&moved(first), &moved(last))?).await?;
        let present: Vec<_> = present.iter().map(text_of).collect();
        let mut writes: Vec<Operation> = Vec::new();
        for (key, value) in rows {
            let key = moved(&key);
            if !present.contains(&text_of(&key)) {
                writes.push((key, Some(value)));
            } else if part(&key, 0) == REVISIONS {
                // No index row describes the combined copy.
                let marker = host::random_u64().to_string();
                writes.push((key, Some(Uint8Array::from(marker.as_bytes()).into())));
            }
        }
        target.write(&writes, &[])?.complete().await?;
    }
    Ok(())
}

fn text_of(key: &JsValue) -> String {
    Array::from(key).join("\n").into()
}
