//! Test setup for both targets, shared by the unit tests and the suite.

use proptest::test_runner::Config;

#[cfg(not(target_arch = "wasm32"))]
pub(crate) use std::prelude::v1::test;

#[cfg(target_arch = "wasm32")]
pub(crate) use wasm_bindgen_test::wasm_bindgen_test as test;

/// Runs `native` cases, or eight in WebAssembly, where the tests only look for target differences.
pub(crate) fn cases(native: u32) -> Config {
    let is_wasm = cfg!(target_arch = "wasm32");
    Config {
        cases: if is_wasm { 8 } else { native },
        failure_persistence: None,
        ..Config::default()
    }
}
