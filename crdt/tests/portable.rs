//! The engine takes other paths in WebAssembly, to keep the module small. These tests check that it gives the same results there.
#![cfg(target_arch = "wasm32")]

#[allow(dead_code, reason = "the native schedules need more of it")]
mod model;
#[allow(dead_code, unused_imports, reason = "as above")]
mod schedule;
#[path = "suite/snapshot_vectors.rs"]
mod snapshot_vectors;
#[allow(dead_code, reason = "property tests need more of it")]
mod support;
#[allow(dead_code, reason = "as above")]
#[path = "../src/testing.rs"]
mod testing;

use schedule::{Care, Schedule, run};
use testing::test;

#[test]
fn random_schedules_match_the_model_in_wasm() {
    (1..=100).for_each(|seed| run(&Schedule::new(seed), Care::Full, None));
}
