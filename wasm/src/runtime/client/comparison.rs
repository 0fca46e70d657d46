//! Gives the core what it needs to compare the stored documents with a relay that may have lost data.

use driftwood_client_core::ComparisonState;
use driftwood_sync::DocumentName;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::{documents, Client};
use crate::runtime::document::events::Event;
use crate::storage::comparison;

/// What the core has asked for.
#[derive(Clone, Copy)]
pub(super) enum Request {
    State,
    Copies { is_first: bool },
}

pub(super) fn read(client: &Client, request: Request) {
    let client = client.lifetime.retain();
    let user = client.setup.borrow().destination().user;
    host::spawn(async move {
        // A relay can answer before the database is open.
        client.lifetime.started().await;
        let (mut state, mut names) = (None, Vec::new());
        let result = read_stored(&client, request, &mut state, &mut names).await;
        let store = client.storage.store();
        let is_complete = store.is_none_or(|it| it.failure().is_none());
        if client.setup.borrow().destination().user == user {
            client.update(|core| match (result, request) {
                // Reading the outbox or a document fails too, and reports the cause.
                (Err(_), _) => core.comparison_failed(client.driver.now()),
                (Ok(()), Request::State) => core.comparison_read(state),
                (Ok(()), Request::Copies { is_first }) => {
                    // A device's first list holds the copies with unsent edits of version 0.1.0.
                    if is_first {
                        core.open_all_copies();
                    }
                    core.copies_listed(names, is_complete);
                }
            });
        }
        client.lifetime.release();
    });
}

/// Fills `state` or `names`. Both stay empty if the client has no storage.
async fn read_stored(
    client: &Client,
    request: Request,
    state: &mut Option<ComparisonState>,
    names: &mut Vec<DocumentName>,
) -> Result<(), Failure> {
    client.storage.commit_before_reading();
    let Some(store) = client.storage.store() else {
        return Ok(());
    };
    let (database, setup) = (store.database(), client.setup.borrow().clone());
    let (owner, connection) = (setup.owner(), setup.destination());
    match request {
        Request::State => {
            *state = comparison::read(&database, owner.as_deref(), &connection).await?;
        }
        Request::Copies { is_first } => {
            *names = comparison::copies(&database, owner.as_deref(), &connection, is_first).await?;
        }
    }
    Ok(())
}

pub(super) fn store(client: &Client, state: &ComparisonState) {
    if let Some(store) = client.storage.store() {
        documents::put_acks(&client.documents, &client.storage);
        let setup = client.setup.borrow();
        comparison::put(&store, setup.owner(), &setup.destination(), state);
    }
}

/// Marks a document as unsent. Its remaining acknowledgements are stored with the next batch, when the relay has usually
/// renewed them.
pub(super) fn on_withdrawal(client: &Client, name: &DocumentName) {
    let Some(document) = client.documents.get(name) else {
        return;
    };
    if document.has_unsent() && !document.has_outbox_entry() {
        document.put_outbox_entry();
    }
    if document.persistent.get() && !document.acks_due.replace(true) {
        client.documents.schedule_acks();
    }
    document.emit(Event::Status);
    client.workspaces.wake();
}
