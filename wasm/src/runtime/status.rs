//! The status of a document, for JavaScript; see `Status` in `ts/types.ts`.

use driftwood_client_core::Access;
use driftwood_client_core::driver::{DocumentStatus, State};
use serde::Serialize;
use wasm_bindgen::JsValue;

use crate::platform::convert;
use crate::platform::error::Failure;
use crate::runtime::document::Document;

#[derive(Serialize)]
struct SavedLevels {
    local: bool,
    relay: bool,
    replicated: bool,
}

#[derive(Serialize)]
struct Progress {
    received: f64,
    total: f64,
}

#[derive(Serialize)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct Status<'a> {
    state: &'static str,
    #[serde(rename = "switchedOff")]
    switched_off: bool,
    peers: u32,
    saved: SavedLevels,
    unsaved: f64,
    persistent: bool,
    synced: bool,
    loaded: bool,
    access: &'static str,
    progress: Option<Progress>,
    refusal: &'a Option<Failure>,
}

/// The name of a connection state.
pub(crate) fn name_of(state: State) -> &'static str {
    match state {
        State::Local => "local",
        State::Connecting => "connecting",
        State::Online => "online",
        State::Offline => "offline",
        State::Refused => "refused",
    }
}

fn to_js(status: &DocumentStatus<Failure>) -> JsValue {
    let [local, relay, replicated] = status.saved;
    convert::serialize(&Status {
        state: name_of(status.state),
        switched_off: status.switched_off,
        peers: status.peers as u32,
        saved: SavedLevels {
            local,
            relay,
            replicated,
        },
        unsaved: status.unsaved as f64,
        persistent: status.persistent,
        synced: status.synced,
        loaded: status.loaded,
        access: match status.access {
            Access::Unknown => "unknown",
            Access::None => "none",
            Access::Read => "read",
            Access::Write => "write",
        },
        progress: status.progress.map(|(received, total)| Progress {
            received: received as f64,
            total: total as f64,
        }),
        refusal: &status.refusal,
    })
}

impl Document {
    /// The status as a JavaScript object, unless it is the same as at the last call.
    pub(crate) fn changed_status(&self) -> Option<JsValue> {
        let status = self.status();
        let reported = &mut *self.reported.borrow_mut();
        (reported.as_ref() != Some(&status)).then(|| to_js(reported.insert(status)))
    }
}
