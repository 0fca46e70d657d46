//! The receiver of a document's events in TypeScript.

use js_sys::{Array, Uint8Array};
use wasm_bindgen::prelude::*;

use crate::platform::error::Failure;
use crate::runtime::document::handles::Handle;

#[wasm_bindgen]
extern "C" {
    /// The receiver of a document's events; see `Sink` in `ts/core.d.ts`. It queues them and never throws.
    pub type Sink;
    #[wasm_bindgen(method)]
    fn tell(this: &Sink, event: &JsValue, a: &JsValue, b: &JsValue);
    #[wasm_bindgen(method)]
    pub(super) fn changed(this: &Sink, handle: Handle);
    #[wasm_bindgen(method)]
    pub(crate) fn listens(this: &Sink) -> u8;
}

/// An event for the [`Sink`].
pub(crate) enum Event {
    /// Changes that a peer made, or that the app imported.
    Changes(Array),
    /// The changes of this document's own restore.
    Restored(Array),
    /// The connection state or the saved versions may have changed.
    Status,
    /// A peer's ID and its new presence state.
    Presence(String, JsValue),
    /// Storage has failed, or has recovered from a failure.
    Storage(Failure),
    /// An error that does not concern storage.
    Error(Failure),
    /// The encoded delta of local changes.
    Delta(Uint8Array),
    /// The document is close to a limit.
    Warning(Failure),
    /// The document was closed without the app asking for it.
    Evicted(Failure),
    /// The document is about to be emptied. The flag is whether it only loses a refused commit, and is filled again at once.
    Resetting(bool),
    /// The token was replaced. The value is the new token's `Login::identity`.
    Identity(String),
    /// A local change with the hash of a file is about to be stored.
    Hashes,
    /// A concurrent deletion has hidden an edit of this device.
    EditHidden(Array),
}

thread_local! {
    /// The names of the events, in the order of their numbers in [`Sink::send`]. Converting one for each event would be slow.
    static NAMES: Vec<JsValue> = "changes status presence storage error delta warning evicted resetting identity hashes hidden".split(' ').map(JsValue::from).collect();
}

impl Sink {
    /// Passes an event on. No `RefCell` may be borrowed, because the sink calls `describe`.
    pub(super) fn send(&self, event: Event) {
        let none = JsValue::UNDEFINED;
        let of = |name, failure: Failure| (name, failure.code.into(), failure.message.into());
        let (name, a, b): (usize, JsValue, JsValue) = match event {
            Event::Changes(changes) => (0, changes.into(), none),
            Event::Restored(changes) => (0, changes.into(), JsValue::TRUE),
            Event::Status => (1, JsValue::UNDEFINED, none),
            Event::Presence(peer, state) => (2, peer.into(), state),
            Event::Storage(failure) => of(3, failure),
            Event::Error(failure) => of(4, failure),
            Event::Delta(delta) => (5, delta.into(), none),
            Event::Warning(failure) => of(6, failure),
            Event::Evicted(failure) => of(7, failure),
            Event::Resetting(is_restart) => (8, is_restart.into(), none),
            Event::Identity(identity) => (9, identity.into(), none),
            Event::Hashes => (10, JsValue::UNDEFINED, none),
            Event::EditHidden(edit) => (11, edit.into(), none),
        };
        NAMES.with(|names| self.tell(&names[name], &a, &b));
    }
}
