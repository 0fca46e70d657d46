//! The WebAssembly module of the npm package `driftwood-sync`.
//!
//! This crate connects the engine (`driftwood-crdt`) and the protocol (`driftwood-sync`) to IndexedDB, WebSocket,
//! BroadcastChannel and Web Locks. Apps use the TypeScript wrapper in `ts/`, which calls [`RawDocument`].
//! `docs/internals/browser.md` describes the layers.
//!
//! A local edit is applied in memory, then stored, then sent. It is sent without being stored only under a replica ID
//! that no later session can reuse.

mod bindings;
mod net;
mod platform;
mod runtime;
mod setup;
mod storage;
mod util;

#[cfg(test)]
mod tests;

use talc::wasm::{WasmDynamicTalc, new_wasm_dynamic_allocator};

pub use bindings::attachments::retry_rule_of;
pub use bindings::client::{
    RawClient, check_links, on_restart, on_upload, set_adapter_opener, set_preloader,
    set_shared_socket_opener,
};
pub use bindings::device::{
    destroy_stored, list_set_aside, list_stored, list_unsent, upload_unsent, wipe_stored,
};
pub use bindings::document::{RawDocument, on_panic, open_with};
pub use bindings::refused::{on_refused, retain_client};
pub use bindings::transfers::RawTransfers;
pub use bindings::verification::{check_stored_login, verify_login};
pub use bindings::workspace::{RawCall, RawWorkspace, open_workspace};
pub use platform::error::Failure;
pub use platform::shared_buffer::{shared_buffer_address, take_overflow};

/// Smaller and faster than Rust's default WebAssembly allocator.
#[global_allocator]
static ALLOCATOR: WasmDynamicTalc = new_wasm_dynamic_allocator();
