//! `driftwood-bindgen MODULE FOLDER`: runs wasm-bindgen, at exactly the version that the workspace's crates are built with.
//!
//! It calls the library, because the crate of the `wasm-bindgen` command also needs a web server and an HTTP client.

use anyhow::bail;
use wasm_bindgen_cli_support::Bindgen;

fn main() -> anyhow::Result<()> {
    let [_, module, folder] = &std::env::args_os().collect::<Vec<_>>()[..] else {
        bail!("usage: driftwood-bindgen MODULE FOLDER");
    };
    Bindgen::new()
        .input_path(module)
        .web(true)?
        .typescript(true)
        // The TypeScript wrapper supplies the wasm file's URL. Omit the default URL from the generated code, or bundlers
        // would find both.
        .omit_default_module_path(true)
        .generate(folder)
}
