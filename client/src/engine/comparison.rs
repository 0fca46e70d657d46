//! Gives the core what it needs to compare the stored documents with a relay that may have lost data.

use driftwood_client_core::{Acks, ComparisonState, Core};
use driftwood_net::clock::now;
use driftwood_sync::DocumentName;

use super::cache::Cache;
use crate::driver::Client;
use crate::error::Result;

pub(super) fn read_state(client: &mut Client<Cache>) {
    let transaction = client.host_mut().disk.open();
    match transaction.map(|it| it.sync_state.comparison()) {
        Ok(state) => client.update(|core| core.comparison_read(state)),
        // The engine reports the failure when it next reads or writes a document.
        Err(_) => client.update(|core| core.comparison_failed(now())),
    }
}

pub(super) fn list_copies(client: &mut Client<Cache>, state: &ComparisonState) {
    match tracked_copies(client, state) {
        Ok(names) => client.update(|core| core.copies_listed(names, true)),
        Err(_) => client.update(|core| core.comparison_failed(now())),
    }
}

/// Returns the pending documents that the repo syncs. A selective repo syncs its other documents only on request, so this
/// drops their acknowledgements. They count as unsent until then.
fn tracked_copies(
    client: &mut Client<Cache>,
    state: &ComparisonState,
) -> Result<Vec<DocumentName>> {
    let mut names = Vec::new();
    for stored in client.host_mut().disk.open()?.documents()? {
        if client.core().is_tracked(&stored.name) {
            names.push(stored.name);
        } else if state.is_pending(&stored.name) {
            let cache = client.host_mut();
            cache.entry(&stored.name)?;
            cache.replace_acks(&stored.name, Acks::default());
        }
    }
    Ok(names)
}

/// Stores the acknowledgements that the core has kept for a document.
pub(super) fn store_withdrawal(client: &mut Client<Cache>, name: &DocumentName) {
    let kept = |core: &Core| Some(core.progress(name)?.acks.clone());
    let acks = kept(client.core()).unwrap_or_default();
    client.host_mut().replace_acks(name, acks);
}
