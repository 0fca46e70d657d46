//! Runs the first random schedules in WebAssembly, where the threaded harness is not available.

use crate::schedule::{run, Care, Schedule};
use wasm_bindgen_test::wasm_bindgen_test as test;

#[test]
fn first_schedules_match_the_model() {
    (1..=100).for_each(|seed| run(&Schedule::new(seed), Care::Full, None));
}
