//! Generated code that uses the public API of each release. See README.md.

// The code is never run, and it uses deprecated names on purpose.
#![allow(deprecated, unused, clippy::all)]

#[cfg(not(target_arch = "wasm32"))]
mod v0_1_0 {
    include!("v0_1_0/driftwood_crdt.rs");
    include!("v0_1_0/driftwood_sync.rs");
    include!("v0_1_0/driftwood_relay.rs");
}

#[cfg(target_arch = "wasm32")]
mod v0_1_0 {
    include!("v0_1_0/driftwood_wasm.rs");
}
