//! Finishes the erasures of closed documents, whose tab ended before it had rewritten their records.

use driftwood_client_core::Goal;
use driftwood_sync::DocumentName;

use crate::platform::host;
use crate::runtime::client::{background, opening, Client};
use crate::runtime::workspace;
use crate::storage::layout;

/// Compacts the marked documents in the background. After a failure the marker stays for the next client.
pub(super) fn finish(client: &Client) {
    let Some(database) = client.storage.database() else {
        return;
    };
    let (owner, client) = (client.setup.borrow().owner(), client.lifetime.shared());
    host::spawn(async move {
        let names = layout::erased(&database, owner.as_deref()).await;
        for name in names.iter().flatten().flat_map(|it| DocumentName::new(it)) {
            if !client.lifetime.has_ended() && client.documents.get(&name).is_none() {
                compact(&client, &name).await;
            }
        }
    });
}

async fn compact(client: &Client, name: &DocumentName) {
    client.lifetime.retain();
    client.driver.core_mut().acquire(name, Goal::Upload);
    if let Ok(document) = opening::load_document(client, name.clone(), None).await {
        document.note_erasure();
        let _reported_by_the_store = background::finish_storing(&document).await;
        if client.documents.contains(&document) {
            background::close(&document);
        }
        workspace::note_written(&client.workspaces, &client.siblings, &client.storage, name);
    }
    client.update(|core| core.release(name));
    client.lifetime.release();
}
