//! `cargo xtask build`: Rust to wasm, wasm to npm package, package to demo page.

use crate::glue::Imports;
use crate::setup::{self, WASM_TARGET};
use crate::workspace::Workspace;
use crate::{alike, order, panics, process, size, wasm};
use anyhow::{Context, Result};
use std::fs;
use std::path::Path;

/// What wasm-pack names the module after the crate `driftwood-wasm`.
const MODULE: &str = "wasm/pkg/driftwood_wasm_bg.wasm";
/// And the JavaScript that goes with it.
const SCRIPT: &str = "wasm/pkg/driftwood_wasm.js";

/// How much of what a function calls the compiler puts in its place. The module is compiled for size, with which it does so
/// for next to nothing, not even for an index into a vector. Each step costs bytes, and each time in the browser's compiler
/// too: with all that speed asks for the first seconds are slower, not faster (PERFORMANCE.md, "Speed in WebAssembly").
///
/// What is called from one place only it would put there however large that is, for a bonus that no flag sets. That makes a few
/// huge functions, of which a browser compiles all for the little that runs. So all else is counted twenty times over: 30 units
/// are 600 here, and the bonus is worth 150 instructions instead of 3,000.
///
/// The last flags leave out what trades code for registers or for a shorter way: the browser's compiler does that by itself.
const INLINE: [&str; 2] = [
    "CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_RUSTFLAGS",
    concat!(
        "-Cllvm-args=-inline-threshold=600",
        " -Cllvm-args=-inline-instr-cost=100",
        " -Cllvm-args=-inline-call-penalty=500",
        " -Cllvm-args=-inline-cold-callsite-threshold=900",
        " -Cllvm-args=-inlinecold-threshold=900",
        " -Cllvm-args=-disable-lsr",
        " -Cllvm-args=-disable-licm-promotion",
        " -Cllvm-args=-enable-pre=false",
        " -Cllvm-args=-enable-load-pre=false",
    ),
];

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

/// Sets up, then builds the package and the page.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    setup::run(workspace)?;
    package(workspace)?;
    page(workspace)
}

/// Builds the npm package `driftwood-sync` into `wasm/dist`.
pub(crate) fn package(workspace: &Workspace) -> Result<()> {
    println!("Build: the wasm module (the first time, about a minute; the linker is silent)");
    let [flags, inline] = INLINE;
    process::run(workspace.command("wasm-pack").env(flags, inline).args([
        "--log-level",
        "warn",
        "build",
        "wasm",
        "--mode",
        "no-install",
        "--no-opt",
        "--no-pack",
        "--no-gitignore",
        "--target",
        "web",
        "--profile",
        "wasm-release",
        "--",
        "--locked",
    ]))?;
    let named = optimise(workspace)?;
    println!("Build: the npm package driftwood-sync");
    process::run(&mut workspace.npm(&["run", "build", "--workspace", "wasm"]))?;
    size::check(workspace, &named)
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
    let bytes = fs::read(&module).with_context(|| format!("wasm-pack made no {MODULE}"))?;
    let bytes = panics::wordless(&bytes)?;
    let of = [SMALL.join(" ").as_bytes(), &bytes].concat();
    if !optimised.is_file() || fs::read(&raw).ok().as_ref() != Some(&of) {
        println!("Build: optimising the wasm module (about a minute)");
        fs::create_dir_all(&cache).context("making a folder in cargo's target folder")?;
        let wasm_opt = |from: &Path, how: &[&str], to: &Path| {
            let mut wasm_opt = workspace.command("wasm-opt");
            process::run(wasm_opt.arg(from).args(how).arg("-o").arg(to))
        };
        let small = cache.join("small.wasm");
        fs::write(&small, &bytes).context("writing to cargo's target folder")?;
        wasm_opt(&small, &SMALL, &small)?;
        let bytes = fs::read(&small).context("reading what wasm-opt wrote")?;
        fs::write(&small, order::by_names(&bytes)?).context("writing to cargo's target folder")?;
        wasm_opt(&small, &SORT, &optimised)?;
        // Only now, so that a wasm-opt cut short is not taken for done.
        fs::write(&raw, &of).context("writing to cargo's target folder")?;
    }
    let named = fs::read(&optimised).context("reading what wasm-opt wrote")?;
    let named = alike::made_alike(&named)?;
    let mut bare = wasm::bare(&named)?;
    let path = workspace.path(SCRIPT);
    let mut script = fs::read(&path).with_context(|| format!("wasm-pack made no {SCRIPT}"))?;
    let mut imports = Imports::default();
    imports.number(&mut script);
    imports.number(&mut bare);
    fs::write(&path, script).with_context(|| format!("writing {SCRIPT}"))?;
    fs::write(&module, bare).with_context(|| format!("writing {MODULE}"))?;
    Ok(named)
}
