//! The engine's tests form one binary, because each binary links the whole engine, natively and for WebAssembly.
//!
//! `schedules`, `portable`, `bounds` and `crashes` are separate binaries because they run on their own.

mod compact;
mod context;
mod corrections;
mod deletions;
mod dependencies;
mod docs;
mod document;
mod erase;
mod figures;
mod footprint;
mod gc;
mod journal;
mod limits;
mod offline;
mod order;
mod packed_records;
mod packed_text;
mod primitives;
mod regressions;
mod replay;
mod retype;
mod revert;
mod rich;
#[cfg(feature = "serde")]
mod rust_types;
mod saved;
mod saved_blocks;
mod saved_lists;
mod since;
mod snapshot_vectors;
#[cfg(not(target_arch = "wasm32"))]
mod timeline;
#[cfg(not(target_arch = "wasm32"))]
mod tombstones;
mod transactions;
mod undo;
mod users;
mod vectors;

#[allow(dead_code, reason = "schedules need more of it")]
#[allow(clippy::duplicate_mod, reason = "`timeline` also has the schedules")]
#[path = "../schedule/rng.rs"]
mod rng;
#[allow(dead_code, reason = "schedules need more of it")]
#[path = "../support/mod.rs"]
mod support;
#[path = "../../src/testing.rs"]
mod testing;
