//! `cargo xtask build`: Rust to wasm, wasm to npm package, package to demo page.

use crate::setup::{self, WASM_TARGET};
use crate::workspace::Workspace;
use crate::{order, process, rustflags, size, wasm};
use anyhow::{Context, Result};
use std::fs;
use std::path::Path;

/// The module that wasm-bindgen writes.
const MODULE: &str = "wasm/pkg/driftwood_wasm_bg.wasm";

/// How wasm-opt makes the module small *as gzip sends it*, which is not the same as small.
///
/// It inlines only what is tiny: more would save 5 % of the bytes and cost 16 % of the packed ones, as what was alike is so no more. What is
/// worth it the compiler has inlined already. So it is with functions that are merged because they are nearly alike, and with
/// values that are kept for later instead of being computed again: each costs about 1 %. The names stay until
/// `size` has said what takes the space. A second round, for which branches and loops are laid out anew, finds another percent.
///
/// Low memory is unused: the stack is there, from 1 MiB downwards, and nothing reaches its last KiB. So an address with a field's
/// offset never wraps around, and the addition becomes part of the load.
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

/// How wasm-opt puts functions into the order of their names.
const SORT: [&str; 2] = ["--reorder-functions-by-name", "-g"];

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

/// Sets up, then builds the package and the page.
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
    // The TypeScript API locates the module, so bundlers must not find a second path in the glue code.
    bindgen.arg("--omit-default-module-path");
    process::run(bindgen.args(["--target", "web", "--out-dir", "wasm/pkg"]))
}

fn bundle(workspace: &Workspace) -> Result<()> {
    println!("Build: the npm package driftwood-sync");
    process::run(&mut workspace.npm(&["run", "build", "--workspace", "wasm"]))
}

/// Builds the demo page into `web-demo/dist`. The package must be there.
pub(crate) fn page(workspace: &Workspace) -> Result<()> {
    println!("Build: the demo page");
    process::run(&mut workspace.npm(&["run", "build", "--workspace", "web-demo"]))
}

/// Runs npm's wasm-opt over the module, unless the same bytes went through it before in the same way: it is slow for what it is,
/// being wasm itself.
///
/// No features are named, and above all not `--all-features`: with that, wasm-opt writes what no browser loads. Left
/// alone it keeps to what the module itself declares.
///
/// Gives the module with the names of its functions, which the package is without.
fn optimise(workspace: &Workspace) -> Result<Vec<u8>> {
    let module = workspace.path(MODULE);
    let cache = workspace.cache().join(WASM_TARGET);
    let (raw, optimised) = (cache.join("raw"), cache.join("optimised.wasm"));
    let bytes =
        fs::read(&module).with_context(|| format!("wasm-bindgen did not produce {MODULE}"))?;
    let of = [SMALL.join(" ").as_bytes(), &bytes].concat();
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
        // Only now, so that a wasm-opt cut short is not taken for done.
        fs::write(&raw, &of).context("writing to cargo's target folder")?;
    }
    let named = fs::read(&optimised).context("cannot read wasm-opt's output")?;
    let bare = wasm::bare(&named)?;
    fs::write(&module, bare).with_context(|| format!("writing {MODULE}"))?;
    Ok(named)
}
