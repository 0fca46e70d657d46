//! Runs the first random schedules in WebAssembly, where the threaded harness is not available.

use crate::schedule::{Care, Schedule, run};
use wasm_bindgen_test::wasm_bindgen_test as test;

#[test]
fn random_schedules_match_the_model_in_wasm() {
    (1..=100).for_each(|seed| run(&Schedule::new(seed), Care::Full, None));
}
