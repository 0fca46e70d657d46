//! The connection and sync state that `doc.status` reports.

use driftwood_client_core::{Access, Core, Fault, Impact};
use driftwood_sync::{
    DocumentName, ErrorCode, Event as NodeEvent, Level, LinkId, LinkKind, Liveness, ProtocolError,
};
use serde::Serialize;

use crate::platform::error::Failure;
use crate::runtime::client::documents::{self, Documents};
use crate::runtime::client::driver::Driver;
use crate::runtime::client::links::Links;
use crate::runtime::client::{lifetime, recovery, Client};
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::runtime::workspace::Workspaces;

/// The state of the relay connection; see `Status.state` in `ts/types.ts`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    Local,
    Connecting,
    Online,
    Offline,
    Refused,
}

#[derive(PartialEq, Serialize)]
pub(crate) struct SavedLevels {
    pub(crate) local: bool,
    pub(crate) relay: bool,
    pub(crate) replicated: bool,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
struct Progress {
    received: f64,
    total: f64,
}

/// A document's connection and sync status, for JavaScript; see `Status` in `ts/types.ts`.
#[derive(PartialEq, Serialize)]
pub(crate) struct Status {
    pub(crate) state: State,
    pub(crate) peers: u32,
    pub(crate) saved: SavedLevels,
    pub(crate) unsaved: f64,
    pub(crate) persistent: bool,
    synced: bool,
    loaded: bool,
    access: &'static str,
    progress: Option<Progress>,
    refusal: Option<Failure>,
}

impl Document {
    /// The status as a JavaScript object, unless it is the same as at the last call.
    pub(crate) fn changed_status(&self) -> Option<wasm_bindgen::JsValue> {
        let status = Some(self.status());
        let reported = &mut *self.reported.borrow_mut();
        (*reported != status).then(|| {
            *reported = status;
            crate::platform::convert::serialize(reported)
        })
    }

    pub(crate) fn status(&self) -> Status {
        let (state, peers) = connectivity(&self.client.driver, &self.client.links);
        let is_connecting = state == State::Connecting;
        let refusal = match state {
            State::Refused => self.client.links.refusal(),
            _ => self.refusal(),
        };
        let state = refusal.as_ref().map_or(state, |_| State::Refused);
        let is_local = state == State::Local;
        let synced = if is_local {
            !recovery::awaits_storage(self)
        } else {
            !is_connecting && self.client.driver.node().is_synced(&self.name)
        };
        let progress = self.client.driver.node().download_progress(&self.name);
        let sync = self.progress();
        let loaded = synced || sync.is_loaded;
        // A document that is still to be downloaded has nothing unsent, but must not look saved.
        let is_settled = loaded || is_local || state == State::Offline;
        let [local, relay, replicated] =
            [Level::Local, Level::Relay, Level::Replicated].map(|level| self.unsaved(level));
        Status {
            state,
            peers: peers as u32,
            saved: SavedLevels {
                local: local == 0,
                relay: relay == 0 && is_settled,
                replicated: replicated == 0 && is_settled,
            },
            unsaved: if is_local { local } else { self.unsent() } as f64,
            persistent: self.persistent.get(),
            synced,
            loaded,
            access: match if is_local { Access::Write } else { sync.access } {
                Access::Unknown => "unknown",
                Access::None => "none",
                Access::Read => "read",
                Access::Write => "write",
            },
            progress: progress.map(|(received, total)| Progress {
                received: received as f64,
                total: total as f64,
            }),
            refusal,
        }
    }

    /// How many changes this device still has to upload, including the edits of the current task.
    pub(crate) fn unsent(&self) -> u64 {
        self.progress().unsent_of(self.doc.borrow().version())
    }

    /// Why the connected relays refuse this document or its changes, if they do.
    pub(crate) fn refusal(&self) -> Option<Failure> {
        let Some(Fault::Protocol(error)) = self.progress().fault else {
            return None;
        };
        self.client
            .driver
            .node()
            .is_refused(&self.name)
            .then(|| error.into())
    }
}

/// The state of the relay connections, and the number of open links to relays and tabs.
pub(crate) fn connectivity(driver: &Driver, links: &Links) -> (State, usize) {
    let node = driver.node();
    let linked = || node.links().filter(|link| link.node.is_some());
    let state = if links.sockets().is_empty() {
        State::Local
    } else if linked().any(|link| link.kind == LinkKind::Up && link.answered) {
        match driver.liveness() {
            Liveness::Stale => State::Connecting,
            _ => State::Online,
        }
    } else if links.refusal().is_some() {
        State::Refused
    } else if links.sockets().iter().any(|it| it.is_first_attempt()) {
        State::Connecting
    } else {
        State::Offline
    };
    (state, linked().count())
}

/// Tells the documents if the connection state has changed.
pub(crate) fn publish_connectivity(client: &Client) {
    let connectivity = connectivity(&client.driver, &client.links);
    let before = client.links.report(connectivity);
    if before == Some(connectivity) {
        return;
    }
    documents::emit_all(&client.documents, &client.workspaces, &|| Event::Status);
    if connectivity.0 == State::Online && before.is_none_or(|(state, _)| state != State::Online) {
        for socket in client.links.sockets() {
            socket.refusal.take();
        }
        client.update(Core::retry_all);
    }
    lifetime::hold_for_background_work(client);
}

pub(crate) fn node_event(documents: &Documents, links: &Links, event: NodeEvent) {
    match event {
        NodeEvent::Access { document, .. }
        | NodeEvent::Progress { document, .. }
        | NodeEvent::Replication { document } => {
            if let Some(document) = documents.get(&document) {
                document.emit(Event::Status);
            }
        }
        NodeEvent::NearLimit {
            document,
            code,
            used,
            limit,
            ..
        } => {
            let message = if code == ErrorCode::LimitReplicas {
                format!("the document uses {used} of {limit} replica IDs; copy its content into a new document before they run out")
            } else {
                format!("the document uses {used} of the {limit} bytes that the relay allows; delete content or split the document")
            };
            if let Some(document) = documents.get(&document) {
                document.emit(Event::Warning(Failure::new(code.as_str(), message)));
            }
        }
        NodeEvent::RetryAfter { link, wait, .. } => {
            if let Some(socket) = links.socket_of(link) {
                socket.wait_at_least(wait);
            }
        }
        _ => {}
    }
}

pub(crate) fn problem(
    documents: &Documents,
    workspaces: &Workspaces,
    links: &Links,
    name: Option<DocumentName>,
    link: Option<LinkId>,
    error: ProtocolError,
    impact: Impact,
) {
    // Tabs have no login. One refuses another only if the browser has dropped the first message between them.
    let is_between_tabs = link.is_some_and(|link| links.socket_of(link).is_none());
    if impact == Impact::None || is_between_tabs && error.code == ErrorCode::Unauthenticated {
        return;
    }
    let failure = Failure::from(error);
    if let Some(name) = name {
        if let Some(document) = documents.get(&name) {
            document.emit(Event::Error(failure));
            document.emit(Event::Status);
            workspaces.wake();
        }
        return;
    }
    if let Some(socket) = link
        .and_then(|link| links.socket_of(link))
        .filter(|_| impact == Impact::Login)
    {
        socket.refusal.replace(Some(failure.clone()));
        documents::emit_all(documents, workspaces, &|| Event::Status);
    }
    documents::emit_all(documents, workspaces, &|| Event::Error(failure.clone()));
}
