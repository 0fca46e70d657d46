//! The history side of `backup`, `restore`, `migrate` and `verify`. All functions block.

use anyhow::Result;
use driftwood_store::Store;
use driftwood_sync::PurgeId;

use crate::history::shelf::{Head, Shelf};

/// Passes each intact history to `visit`, and returns one message for each damaged one. It skips those of purged documents.
pub(crate) fn for_each(
    store: &dyn Store,
    shelf: &Shelf,
    mut visit: impl FnMut(&[u8]) -> Result<()>,
) -> Result<Vec<String>> {
    let mut damaged = Vec::new();
    for id in shelf.ids()? {
        let Some(bytes) = shelf.read(id)? else {
            continue;
        };
        match Head::decode(&bytes) {
            Ok((head, _)) if store.document(&head.name)?.is_none() => {}
            Ok(_) => visit(&bytes)?,
            Err(error) => damaged.push(format!("history/{id}: {error}")),
        }
    }
    Ok(damaged)
}

/// Stores a history from a backup or another store, if `store` has its document.
pub(crate) fn import(store: &dyn Store, shelf: &Shelf, bytes: &[u8]) -> Result<()> {
    let name = Head::decode(bytes)?.0.name;
    // A database has the document only after a flush.
    store.flush()?;
    if store.document(&name)?.is_some() {
        let (ticket, _) = shelf.head(PurgeId::of(&name))?;
        shelf.write(&name, ticket, bytes)?;
    }
    Ok(())
}
