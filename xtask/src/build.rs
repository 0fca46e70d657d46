//! `cargo xtask build`: builds the wasm module, the npm package and the demo page.

use crate::setup::{self, WASM_TARGET};
use crate::workspace::Workspace;
use crate::{order, process, rustflags, size, wasm};
use anyhow::{Context, Result};
use std::fs;
use std::path::Path;

/// The module that wasm-bindgen writes.
const MODULE: &str = "wasm/pkg/driftwood_wasm_bg.wasm";

/// The wasm-opt options. They minimise the gzipped size, not the raw size.
///
/// Only tiny functions are inlined: more inlining saves 5 % of the raw size but adds 16 % after gzip, because it removes repetition.
/// Merging similar functions and eliminating common subexpressions each add about 1 %, so both passes are skipped.
/// A second `-O3` after rebuilding the control flow saves 1 %. `-g` keeps the function names for the size report.
///
/// `--low-memory-unused` is safe because the stack grows down from 1 MiB and never reaches the lowest KiB. It lets wasm-opt
/// fold a field's offset into the load instruction.
const SMALL: [&str; 11] = [
    "-O3",
    "--flatten",
    "--rereloop",
    "-O3",
    "-g",
    "--low-memory-unused",
    "--one-caller-inline-max-function-size=12",
    "--always-inline-max-function-size=3",
    "--flexible-inline-max-function-size=0",
    "--skip-pass=merge-similar-functions",
    "--skip-pass=local-cse",
];

/// The wasm-opt options that sort functions by name. The levels add no passes here, but without them wasm-opt writes the
/// instructions unoptimised.
const SORT: [&str; 4] = [
    "--reorder-functions-by-name",
    "-g",
    "--optimize-level=3",
    "--shrink-level=2",
];

/// The options of `cargo xtask build`.
#[derive(clap::Args, Default)]
pub(crate) struct Args {
    /// Build the npm package but not the demo page
    #[arg(long)]
    package_only: bool,
    /// Skip wasm-opt: a faster build of a larger module, with function names in stack traces
    #[arg(long)]
    no_opt: bool,
}

/// Installs the tools, then builds the package and the page.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    setup::run(workspace)?;
    if args.no_opt {
        compile(workspace)?;
        bundle(workspace)?;
    } else {
        package(workspace)?;
    }
    if args.package_only {
        return Ok(());
    }
    page(workspace)
}

/// Builds the npm package `driftwood-sync` into `wasm/dist`.
pub(crate) fn package(workspace: &Workspace) -> Result<()> {
    compile(workspace)?;
    let named = optimise(workspace)?;
    bundle(workspace)?;
    size::report(workspace, &named)
}

fn compile(workspace: &Workspace) -> Result<()> {
    println!("Build: the wasm module (about a minute the first time)");
    let mut cargo = workspace.cargo("build", &["--package", "driftwood-wasm"]);
    rustflags::apply(workspace, &mut cargo);
    process::run(cargo.args(["--target", WASM_TARGET, "--profile", "wasm-release"]))?;
    let built = workspace.target().join(WASM_TARGET);
    let mut bindgen = workspace.command("wasm-bindgen");
    bindgen.arg(built.join("wasm-release/driftwood_wasm.wasm"));
    // The TypeScript wrapper supplies the wasm file's URL. Omit the default URL from the generated code, or bundlers
    // would find both.
    bindgen.arg("--omit-default-module-path");
    process::run(bindgen.args(["--target", "web", "--out-dir", "wasm/pkg"]))
}

fn bundle(workspace: &Workspace) -> Result<()> {
    println!("Build: the npm package driftwood-sync");
    process::run(&mut workspace.npm(&["run", "build", "--workspace", "wasm"]))
}

/// Builds the demo page into `web-demo/dist`. The npm package must have been built.
pub(crate) fn page(workspace: &Workspace) -> Result<()> {
    println!("Build: the demo page");
    process::run(&mut workspace.npm(&["run", "build", "--workspace", "web-demo"]))
}

/// Optimises the module with wasm-opt. The result is cached by input and options, because npm's wasm-opt is slow.
///
/// Do not pass `--all-features`: wasm-opt would emit instructions that no browser loads. By default it uses only the features
/// that the module declares.
///
/// Returns the optimised module with its function names. The packaged module has none.
fn optimise(workspace: &Workspace) -> Result<Vec<u8>> {
    let module = workspace.path(MODULE);
    let cache = workspace.cache().join(WASM_TARGET);
    let (raw, optimised) = (cache.join("raw"), cache.join("optimised.wasm"));
    let bytes =
        fs::read(&module).with_context(|| format!("wasm-bindgen did not produce {MODULE}"))?;
    let options = [&SMALL[..], &SORT].concat().join(" ");
    let of = [options.as_bytes(), &bytes].concat();
    if !optimised.is_file() || fs::read(&raw).ok().as_ref() != Some(&of) {
        println!("Build: optimising the wasm module (about a minute)");
        fs::create_dir_all(&cache).context("cannot create xtask's cache folder")?;
        let wasm_opt = |from: &Path, how: &[&str], to: &Path| {
            let mut wasm_opt = workspace.command("wasm-opt");
            process::run(wasm_opt.arg(from).args(how).arg("-o").arg(to))
        };
        let small = cache.join("small.wasm");
        fs::write(&small, &bytes).context("writing to cargo's target folder")?;
        wasm_opt(&small, &SMALL, &small)?;
        let bytes = fs::read(&small).context("cannot read wasm-opt's output")?;
        fs::write(&small, order::by_names(&bytes)?).context("writing to cargo's target folder")?;
        wasm_opt(&small, &SORT, &optimised)?;
        // Write the cache key last, so that an interrupted run is not taken as complete.
        fs::write(&raw, &of).context("writing to cargo's target folder")?;
    }
    let named = fs::read(&optimised).context("cannot read wasm-opt's output")?;
    let bare = wasm::bare(&named)?;
    fs::write(&module, bare).with_context(|| format!("writing {MODULE}"))?;
    Ok(named)
}
