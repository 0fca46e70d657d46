//! Generated code that uses the public API of each release. See README.md.

// The code is never run, and it uses deprecated names on purpose.
#![allow(deprecated, unused, clippy::all)]

#[cfg(not(target_arch = "wasm32"))]
mod native {
    include!("v0_1_0/driftwood_crdt.rs");
    include!("v0_1_0/driftwood_sync.rs");
    include!("v0_1_0/driftwood_relay.rs");

    include!("v0_1_1/driftwood_crdt.rs");
    include!("v0_1_1/driftwood_sync.rs");
    include!("v0_1_1/driftwood_net.rs");
    include!("v0_1_1/driftwood_store.rs");
    include!("v0_1_1/driftwood_client.rs");
    include!("v0_1_1/driftwood_relay.rs");

    include!("v0_1_2/driftwood_crdt.rs");
    include!("v0_1_2/driftwood_sync.rs");
    include!("v0_1_2/driftwood_net.rs");
    include!("v0_1_2/driftwood_store.rs");
    include!("v0_1_2/driftwood_client_core.rs");
    include!("v0_1_2/driftwood_client.rs");
    include!("v0_1_2/driftwood_relay.rs");

    include!("v0_1_3/driftwood_crdt.rs");
    include!("v0_1_3/driftwood_sync.rs");
    include!("v0_1_3/driftwood_net.rs");
    include!("v0_1_3/driftwood_store.rs");
    include!("v0_1_3/driftwood_client_core.rs");
    include!("v0_1_3/driftwood_client.rs");
    include!("v0_1_3/driftwood_relay.rs");
}

#[cfg(target_arch = "wasm32")]
mod wasm {
    include!("v0_1_0/driftwood_wasm.rs");
    include!("v0_1_1/driftwood_wasm.rs");
    include!("v0_1_2/driftwood_wasm.rs");
    include!("v0_1_3/driftwood_wasm.rs");
}
