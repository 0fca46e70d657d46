//! Driftwood in a browser: the WebAssembly side of the npm package `driftwood-sync`.
//!
//! It is the shell around the engine (`driftwood-crdt`) and the protocol (`driftwood-sync`):
//! IndexedDB, WebSocket, BroadcastChannel and Web Locks through web-sys. The face that people see is
//! TypeScript, in `ts/`; [`RawDocument`] is what that calls.
//!
//! The order that everything keeps: a local change is in the document at once, is committed to
//! IndexedDB, and only then leaves the tab.

mod bindings;
mod compat;
mod net;
mod platform;
mod runtime;
mod setup;
mod storage;
mod util;

#[cfg(test)]
mod tests;

use talc::wasm::{new_wasm_dynamic_allocator, WasmDynamicTalc};

pub use bindings::device::{destroy_stored, list_stored, list_unsent, wipe_stored};
pub use bindings::document::{on_panic, open_with, RawDocument};
pub use compat::{destroy_document, list_documents, open_document};
pub use platform::error::Failure;
pub use platform::shared_buffer::{hatch, take_long};

/// A quarter of the size of what Rust has for WebAssembly, and quicker.
#[global_allocator]
static ALLOCATOR: WasmDynamicTalc = new_wasm_dynamic_allocator();
