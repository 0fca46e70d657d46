//! The history side of `backup`, `restore`, `migrate` and `verify`. All functions block.

use anyhow::Result;
use driftwood_store::{Store, StoreError};
use driftwood_sync::PurgeId;

use crate::builds::Builds;
use crate::history::erasure;
use crate::history::error::HistoryError;
use crate::history::shelf::{Head, Shelf};

/// Returns a stored history, or a message if it is damaged. Returns `None` if there is none, or its document was purged.
pub(crate) fn read(
    store: &dyn Store,
    shelf: &Shelf,
    id: PurgeId,
) -> Result<Option<Result<Vec<u8>, String>>> {
    let Some(bytes) = shelf.read(id)? else {
        return Ok(None);
    };
    Ok(match Head::decode(&bytes) {
        Ok((head, _)) => store.document(&head.name)?.map(|_| Ok(bytes)),
        Err(error) => Some(Err(format!("history/{id}: {error}"))),
    })
}

/// Removes the content that the document has erased since from the result of [`read`]. A history that cannot be rewritten counts as damaged.
pub(crate) fn without_erased(
    store: &dyn Store,
    builds: &Builds,
    history: Option<Result<Vec<u8>, String>>,
) -> Result<Option<Result<Vec<u8>, String>>> {
    let Some(Ok(bytes)) = history else {
        return Ok(history);
    };
    match erasure::redacted(store, builds, &bytes) {
        Ok(copy) => Ok(Some(Ok(copy.unwrap_or(bytes)))),
        Err(HistoryError::Store(error)) if !matches!(error, StoreError::Corrupt { .. }) => {
            Err(error.into())
        }
        Err(error) => Ok(Some(Err(error.to_string()))),
    }
}

/// Passes each intact history to `visit`, and returns one message for each damaged one.
pub(crate) fn for_each(
    store: &dyn Store,
    shelf: &Shelf,
    mut visit: impl FnMut(&[u8]) -> Result<()>,
) -> Result<Vec<String>> {
    let mut damaged = Vec::new();
    for id in shelf.ids()? {
        match read(store, shelf, id)? {
            Some(Ok(bytes)) => visit(&bytes)?,
            Some(Err(message)) => damaged.push(message),
            None => {}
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
