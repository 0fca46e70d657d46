//! Test setup for native and WebAssembly targets, shared by the unit tests and the integration tests.

use proptest::test_runner::Config;

#[cfg(not(target_arch = "wasm32"))]
pub(crate) use std::prelude::v1::test;

#[cfg(target_arch = "wasm32")]
pub(crate) use wasm_bindgen_test::wasm_bindgen_test as test;

/// Returns a proptest configuration with `native` cases. WebAssembly gets eight, because it only checks for
/// platform differences.
pub(crate) fn cases(native: u32) -> Config {
    let is_wasm = cfg!(target_arch = "wasm32");
    Config {
        cases: if is_wasm { 8 } else { native },
        failure_persistence: None,
        ..Config::default()
    }
}
