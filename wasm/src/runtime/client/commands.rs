//! Executes the commands of the client core.

use driftwood_client_core::{Command, Notice};
use driftwood_crdt::{Dot, VersionVector};
use driftwood_sync::{DocumentName, Level, LinkId, Time};
use js_sys::Uint8Array;
use wasm_bindgen::JsValue;

use crate::platform::host;
use crate::runtime::client::comparison::{self, Request};
use crate::runtime::client::{account, background, documents, durability, links, Client};
use crate::runtime::document::events::Event;
use crate::runtime::{identity, status, workspace};
use crate::storage::record::Kind;

/// Completes a command, or starts a task for it.
pub(super) fn execute(client: &Client, command: Command) {
    match command {
        Command::Send { link, frame, .. } => {
            links::send(&client.links, &client.siblings, link, &frame);
        }
        Command::Disconnect { link, code, reason } => {
            links::disconnect(client, link, code, reason);
        }
        Command::Merge {
            document, delta, ..
        } => {
            let document = client
                .documents
                .get(&document)
                .filter(|it| !it.merge_keystroke(&delta));
            if let Some(Err(error)) = document.map(|it| it.merge_bytes(&delta)) {
                client.driver.core_mut().refuse(error.into(), None);
            }
        }
        Command::Store {
            document,
            delta,
            from,
            to,
            is_unsent,
        } => {
            let Some(document) = client.documents.get(&document) else {
                return;
            };
            document.emit(Event::Status);
            if document.persistent.get() {
                document.put(Kind::Delta, &from, &to, &delta);
            }
            if is_unsent {
                document.put_outbox_entry();
            }
            if client.driver.core().sends_unstored(&document.name) {
                workspace::note_written(
                    &client.workspaces,
                    &client.siblings,
                    &client.storage,
                    &document.name,
                );
            }
        }
        Command::Export {
            document,
            link,
            since,
            anchors,
        } => export(client, &document, link, &since, &anchors),
        Command::ReadOutbox => background::read_outbox(client),
        Command::Load { document, goal } => background::load(client, document, goal),
        Command::Unload { document, goal } => background::unload(client, &document, goal),
        Command::ReadComparison => comparison::read(client, Request::State),
        Command::ListCopies { is_first, .. } => {
            comparison::read(client, Request::Copies { is_first });
        }
        Command::StoreComparison(state) => comparison::store(client, &state),
        Command::ReadClock => {
            let (now, system) = (client.driver.now(), Time::from_millis(host::now_ms()));
            client.driver.core_mut().clock_read(now, system);
        }
        Command::RenewToken => {
            let client = client.lifetime.shared();
            host::spawn(async move { account::renew_token(&client).await });
        }
        Command::Notify(notice) => notify(client, notice),
    }
}

fn notify(client: &Client, notice: Notice) {
    match notice {
        // Local durability needs no event here, because `flushed` has already reported it.
        Notice::Saved {
            level: Level::Local,
            ..
        }
        | Notice::Status(_) => {}
        Notice::Saved { document, .. } | Notice::UploadAbandoned(document) => {
            let Some(document) = client.documents.get(&document) else {
                return;
            };
            if document.persistent.get() && !document.acks_due.replace(true) {
                client.documents.schedule_acks();
            }
            document.emit(Event::Status);
            client.workspaces.wake();
        }
        Notice::Presence {
            document,
            peer,
            state,
        } => {
            if let Some(document) = client.documents.get(&document) {
                let state =
                    state.map_or(JsValue::UNDEFINED, |state| Uint8Array::from(&*state).into());
                document.emit(Event::Presence(peer.to_string(), state));
            }
        }
        Notice::Synced { document, link } => {
            let Some(document) = client.documents.get(&document) else {
                return;
            };
            if client.links.socket_of(link).is_some() {
                document.clone().repair();
                document.verify_leased_id();
                document.put_origin();
            }
            document.emit(Event::Status);
        }
        Notice::Forked { document, replica } => {
            if let Some(document) = client.documents.get(&document) {
                document.use_private_id();
                durability::retire(client, document.salted(replica));
            }
        }
        Notice::Problem {
            document,
            link,
            error,
            impact,
        } => {
            if let Some(document) = document.as_ref().and_then(|it| client.documents.get(it)) {
                document.put_origin();
            }
            status::problem(
                &client.documents,
                &client.workspaces,
                &client.links,
                document,
                link,
                error,
                impact,
            );
        }
        Notice::UploadFailed(name, error) => {
            background::upload_failed(client, &name, &error.into());
        }
        Notice::DownloadFailed(name, error) => {
            client.workspaces.download_failed(&name, &error.into());
        }
        Notice::Workspace => client.workspaces.wake(),
        Notice::RelayLostData => background::upload_attachments(client, true),
        Notice::Event(driftwood_sync::Event::LateReferences { document, hashes }) => {
            background::upload_again(client, &document, &hashes);
        }
        Notice::AcksWithdrawn(name) => comparison::on_withdrawal(client, &name),
        Notice::Event(driftwood_sync::Event::Lent { document, last }) => {
            identity::on_lent(client, &document, last);
        }
        Notice::Event(driftwood_sync::Event::Liveness) => {
            documents::emit_all(&client.documents, &client.workspaces, &|| Event::Status);
        }
        Notice::Event(event) => status::node_event(&client.documents, &client.links, event),
    }
}

fn export(
    client: &Client,
    name: &DocumentName,
    link: LinkId,
    since: &VersionVector,
    anchors: &[Dot],
) {
    let Some(document) = client.documents.get(name) else {
        return;
    };
    document.commit();
    let doc = document.doc.borrow();
    let missing = doc.delta_with_anchors(since, anchors);
    let deltas = Vec::from_iter((!missing.is_empty()).then(|| missing.encode().into()));
    client
        .driver
        .core_mut()
        .exported(name, link, doc.version().clone(), deltas);
}
