//! Finds a note whether its name is typed in composed (NFC) or decomposed (NFD) Unicode.
//!
//! Names are compared as bytes in storage and on the wire, so they are never rewritten. An exact match wins, which keeps
//! two notes reachable if they differ only in normalization.

use anyhow::Result;
use driftwood_client::storage::Storage;
use driftwood_client::DocumentName;
use unicode_normalization::UnicodeNormalization as _;

use crate::note::{listed, notebook};

/// Replaces each name with the spelling of the equivalent stored or listed note, if there is one.
pub(crate) fn resolve(storage: &Storage, names: &mut [DocumentName]) -> Result<()> {
    if names.iter().all(|name| name.as_str().is_ascii()) {
        return Ok(());
    }
    let store = storage.transaction()?;
    let mut known: Vec<_> = store
        .documents()?
        .into_iter()
        .map(|stored| stored.name)
        .collect();
    // A damaged notebook must not block access to the notes.
    if let Ok(list) = store.read(&notebook()) {
        known.extend(listed(&list).into_keys());
    }
    for name in names.iter_mut().filter(|name| !known.contains(name)) {
        if let Some(existing) = known
            .iter()
            .find(|known| known.as_str().nfc().eq(name.as_str().nfc()))
        {
            name.clone_from(existing);
        }
    }
    Ok(())
}
