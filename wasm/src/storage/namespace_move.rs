//! Moves a user's copies from the default namespace into the namespace that has the user's name.
//!
//! An app that adds a namespace thus keeps its users' documents and unsent changes. Two databases share no transaction, so the rows
//! are copied first and deleted afterwards. An interrupted move is repeated on the next start.

use js_sys::{Array, Uint8Array};
use wasm_bindgen::JsValue;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::setup::{default_database, Setup};
use crate::storage::database::{between, only, prefix, Database, Operation};
use crate::storage::layout::{
    part, section, ALL_SECTIONS, BATCHES, COMPARISONS, DOCUMENTS, KEY_HISTORY, LISTINGS, PACKS,
    RELATED, REVISIONS,
};
use crate::storage::stash;

/// The key of the row that marks the move as done.
const MOVED: &str = "moved";
/// The most rows in one transaction. A row can be a mebibyte of an attachment.
const ROWS_MAX: usize = 64;

/// Moves the copies, unless that is done or the namespace is not the user's. A client without a relay leaves it to a later one.
pub(crate) async fn run(target: &Database, setup: &Setup) -> Result<(), Failure> {
    let is_users = |name: &&str| setup.user().is_none_or(|user| user == *name);
    let Some(user) = setup.namespace.as_deref().filter(is_users) else {
        return Ok(());
    };
    let marker: JsValue = Array::of1(&MOVED.into()).into();
    if setup.relays.is_empty() || !target.read(&[only(&marker)]).await?.is_empty() {
        return Ok(());
    }
    let name = default_database(setup);
    let source = Database::open(&name).await?;
    stash::replay(&source, &name).await?;
    let documents = prefix(&[&section(DOCUMENTS, Some(user))])?;
    if !source.keys(&documents).await?.is_empty() {
        for shared in [&[KEY_HISTORY][..], &[RELATED], &["att-lost", user]] {
            copy(&source, target, shared, shared[0]).await?;
        }
        let mut kinds = vec![BATCHES, COMPARISONS, LISTINGS, "hidden"];
        kinds.extend(ALL_SECTIONS.iter().filter(|it| **it != DOCUMENTS));
        // The metadata makes a copy visible, so it comes last.
        kinds.push(DOCUMENTS);
        let mut deletions = vec![(prefix(&[&section(PACKS, Some(user))])?.into(), None)];
        for kind in kinds {
            let own = section(kind, Some(user));
            copy(&source, target, &[&own], kind).await?;
            deletions.push((prefix(&[&own])?.into(), None));
        }
        source.write(&deletions, &[])?.complete().await?;
    }
    let done = [(marker, Some(Uint8Array::new_with_length(0).into()))];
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
