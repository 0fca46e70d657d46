//! `cargo xtask build`: builds the wasm module, the npm package and the demo page.

use crate::setup::{self, WASM_TARGET};
use crate::workspace::Workspace;
use crate::{normalise, order, process, rustflags, size, wasm};
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

/// The folder from which the package's build script takes the module and its bindings.
const BINDINGS: &str = "wasm/pkg";

/// The module that wasm-bindgen writes.
const MODULE: &str = "driftwood_wasm_bg.wasm";

/// The output of wasm-opt. It has function names, which the packaged module lacks.
const OPTIMISED: &str = "optimised.wasm";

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
#[derive(clap::Args)]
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
        quick_package(workspace)?;
    } else {
        package(workspace)?;
    }
    if args.package_only {
        return Ok(());
    }
    page(workspace)
}

/// Builds the npm package `driftwood-sync` into `wasm/dist`, as it is released.
pub(crate) fn package(workspace: &Workspace) -> Result<()> {
    module(workspace)?;
    package_from_module(workspace)
}

/// Builds the npm package into `wasm/dist` without wasm-opt. The gate reuses this compilation for the released module.
pub(crate) fn quick_package(workspace: &Workspace) -> Result<()> {
    compile(workspace, &workspace.path(BINDINGS))?;
    bundle(workspace)
}

/// Builds the released module and its bindings into xtask's cache. Tests of the quick package can run meanwhile.
pub(crate) fn module(workspace: &Workspace) -> Result<()> {
    compile(workspace, &cache(workspace).join("pkg"))?;
    optimise(workspace)
}

/// Builds the npm package into `wasm/dist` from the output of [`module`].
pub(crate) fn package_from_module(workspace: &Workspace) -> Result<()> {
    let (cache, bindings) = (cache(workspace), workspace.path(BINDINGS));
    let named = fs::read(cache.join(OPTIMISED)).context("the module has not been built")?;
    let named = normalise::code(&named)?;
    let bare = wasm::bare(&named)?;
    let install = || {
        fs::create_dir_all(&bindings)?;
        for file in fs::read_dir(cache.join("pkg"))? {
            let file = file?;
            fs::copy(file.path(), bindings.join(file.file_name()))?;
        }
        fs::write(bindings.join(MODULE), bare)
    };
    install().with_context(|| format!("cannot copy the module to {BINDINGS}"))?;
    bundle(workspace)?;
    size::report(workspace, &named)
}

fn cache(workspace: &Workspace) -> PathBuf {
    workspace.cache().join(WASM_TARGET)
}

/// Compiles the module, and writes it to `out` with its JavaScript bindings.
fn compile(workspace: &Workspace, out: &Path) -> Result<()> {
    println!("Build: the wasm module (a minute or two the first time)");
    let mut cargo = workspace.cargo("build", &["--package", "driftwood-wasm"]);
    // The gate's wrapper would change the hashes of all symbols, and so the module.
    rustflags::apply(workspace, cargo.env_remove("RUSTC_WORKSPACE_WRAPPER"));
    process::run(cargo.args(["--target", WASM_TARGET, "--profile", "wasm-release"]))?;
    let built = workspace.target().join(WASM_TARGET);
    let mut bindgen = workspace.command("driftwood-bindgen");
    bindgen.arg(built.join("wasm-release/driftwood_wasm.wasm"));
    process::run(bindgen.arg(out))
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
fn optimise(workspace: &Workspace) -> Result<()> {
    let cache = cache(workspace);
    let module = cache.join("pkg").join(MODULE);
    let (raw, optimised) = (cache.join("raw"), cache.join(OPTIMISED));
    let bytes =
        fs::read(&module).with_context(|| format!("wasm-bindgen did not produce {MODULE}"))?;
    let options = [&SMALL[..], &SORT].concat().join(" ");
    let of = [options.as_bytes(), &bytes].concat();
    if !optimised.is_file() || fs::read(&raw).ok().as_ref() != Some(&of) {
        println!("Build: optimising the wasm module (about a minute)");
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
    Ok(())
}
