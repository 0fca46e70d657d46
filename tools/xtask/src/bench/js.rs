//! `cargo xtask bench apps`, `js`, `workspace`, `partial-sync`, `canvas`, `mirror`, `history` and `encryption`: build what they need and run `tools/bench/js` in Node and in Chromium.

use super::results;
use crate::workspace::Workspace;
use crate::{browser, build, native, process, setup};
use anyhow::{Context, Result};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

const RESULTS: &str = "target/bench/js.md";

/// The options of `cargo xtask bench js`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run one round of smaller workloads
    #[arg(long)]
    quick: bool,
    /// Folder of editing traces [default: ../shared/traces if present, otherwise synthetic typing]
    #[arg(long, value_name = "DIR")]
    traces: Option<PathBuf>,
    /// Filter by engine, benchmark, `bundle` or `Chromium`; repeatable
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
}

/// The options of `cargo xtask bench apps`.
#[derive(clap::Args)]
pub(crate) struct AppsArgs {
    /// Run one round with a tenth of the data
    #[arg(long)]
    quick: bool,
    /// Filter by area (start, typing, canvas, records) or contender; repeatable
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Also measure the version of the npm package in this folder; repeatable
    #[arg(long, value_name = "DIR")]
    released: Vec<PathBuf>,
}

/// Measures whole apps with a release build of the relay.
pub(super) fn apps(workspace: &Workspace, args: &AppsArgs) -> Result<()> {
    let mut node = prepare(workspace, "tools/bench/js/apps.mjs")?;
    if let Some(traces) = super::traces(workspace, None) {
        node.arg("--traces").arg(traces);
    }
    node.args(args.quick.then_some("--quick"));
    for name in &args.only {
        node.args(["--only", name]);
    }
    for folder in &args.released {
        node.arg("--released").arg(std::path::absolute(folder)?);
    }
    build_relay(workspace, &mut node)?;
    measure(workspace, node)
}

/// Builds the package, installs the other engines, and runs the benchmark.
pub(super) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let mut node = prepare(workspace, "tools/bench/js/run.mjs")?;
    if let Some(traces) = super::traces(workspace, args.traces.as_ref()) {
        node.arg("--traces").arg(traces);
    }
    if args.quick {
        node.arg("--quick");
    }
    for part in &args.only {
        node.args(["--only", part]);
    }
    measure(workspace, node)
}

/// Measures the first sync of a workspace, with a release build of the relay.
pub(super) fn first_sync(workspace: &Workspace) -> Result<()> {
    let mut node = prepare(workspace, "tools/bench/js/first-sync.mjs")?;
    build_relay(workspace, &mut node)?;
    measure(workspace, node)
}

/// Measures a new device that keeps a part of a workspace, with a release build of the relay.
pub(super) fn partial_sync(workspace: &Workspace) -> Result<()> {
    let mut node = prepare(workspace, "tools/bench/js/partial-sync.mjs")?;
    build_relay(workspace, &mut node)?;
    measure(workspace, node)
}

/// Measures the cost of end-to-end encryption, with a release build of the relay.
pub(super) fn encryption(workspace: &Workspace) -> Result<()> {
    let mut node = prepare(workspace, "tools/bench/js/encryption.mjs")?;
    build_relay(workspace, &mut node)?;
    measure(workspace, node)
}

/// Measures boards of many shapes.
pub(super) fn canvas(workspace: &Workspace) -> Result<()> {
    measure(workspace, prepare(workspace, "tools/bench/js/canvas.mjs")?)
}

/// Measures the folder mirror with release builds of the CLI and the relay.
pub(super) fn mirror(workspace: &Workspace) -> Result<()> {
    let mut node = script_with_results(workspace, "tools/bench/js/mirror.mjs")?;
    build_relay(workspace, &mut node)?;
    process::run(&mut workspace.cargo("build", &["-p", "driftwood-cli", "--release"]))?;
    node.env_remove("DRIFTWOOD_CLI_BIN");
    measure(workspace, node)
}

/// Measures version history with a release build of the relay.
pub(super) fn history(workspace: &Workspace) -> Result<()> {
    let mut node = prepare(workspace, "tools/bench/js/history.mjs")?;
    if let Some(traces) = super::traces(workspace, None) {
        node.arg("--traces").arg(traces);
    }
    build_relay(workspace, &mut node)?;
    measure(workspace, node)
}

/// Runs the benchmarks briefly with the debug relay, and records no results.
pub(crate) fn smoke(workspace: &Workspace) -> Result<()> {
    install(workspace)?;
    native::binaries(workspace)?;
    for args in [
        &["tools/bench/js/run.mjs", "--quick"][..],
        &["tools/bench/js/apps.mjs", "--quick"],
        &["tools/bench/js/first-sync.mjs", "--notes=100", "--rounds=1"],
        &[
            "tools/bench/js/partial-sync.mjs",
            "--issues=200",
            "--rounds=1",
        ],
        &[
            "tools/bench/js/mirror.mjs",
            "--notes=300",
            "--pictures=10",
            "--saves=2",
            "--idle-seconds=1",
        ],
        &[
            "tools/bench/js/history.mjs",
            "--versions=10",
            "--keystrokes=20",
        ],
        &[
            "tools/bench/js/encryption.mjs",
            "--notes=10",
            "--keystrokes=20",
        ],
        &["tools/bench/js/from-yjs.mjs", "20"],
        &["tools/bench/js/canvas.mjs", "--shapes=200", "--frames=20"],
    ] {
        let reads_proc = ["mirror.mjs", "history.mjs"].map(|name| args[0].ends_with(name));
        if reads_proc.contains(&true) && !cfg!(target_os = "linux") {
            continue;
        }
        let mut node = workspace.command("node");
        node.env("CHROMIUM_PATH", browser::CHROMIUM.find()?)
            .env("DRIFTWOOD_CLI_BIN", workspace.bin("driftwood"))
            .env("DRIFTWOOD_RELAY_BIN", workspace.bin("driftwood-relay"));
        process::run(node.args(args))?;
    }
    Ok(())
}

/// Makes a release build of the relay, and has `node` use it.
fn build_relay(workspace: &Workspace, node: &mut Command) -> Result<()> {
    node.env_remove("DRIFTWOOD_RELAY_BIN");
    process::run(&mut workspace.cargo("build", &["-p", "driftwood-relay", "--release"]))
}

/// Builds the npm package, and installs Chromium and the other engines.
fn install(workspace: &Workspace) -> Result<()> {
    setup::run(workspace)?;
    browser::CHROMIUM.ensure(workspace)?;
    build::package(workspace)?;
    let install = [
        "ci",
        "--prefix",
        "tools/bench/js",
        "--no-audit",
        "--no-fund",
    ];
    process::run(&mut workspace.npm(&install)).context("cannot install the other engines")
}

/// Builds and installs what `script` needs, and returns the command that runs it.
fn prepare(workspace: &Workspace, script: &str) -> Result<Command> {
    install(workspace)?;
    let mut node = script_with_results(workspace, script)?;
    node.env("CHROMIUM_PATH", browser::CHROMIUM.find()?);
    Ok(node)
}

/// Returns the command that runs `script` and has it write its results for [`measure`].
fn script_with_results(workspace: &Workspace, script: &str) -> Result<Command> {
    let results = workspace.path(RESULTS);
    fs::create_dir_all(workspace.path("target/bench"))
        .context("cannot create xtask's cache folder")?;
    // Remove the results of an earlier run, so that they are not taken for new ones.
    let _ = fs::remove_file(&results);
    let mut node = workspace.command("node");
    node.arg(script).arg("--results").arg(&results);
    Ok(node)
}

fn measure(workspace: &Workspace, mut node: Command) -> Result<()> {
    process::run(&mut node)?;
    match fs::read_to_string(workspace.path(RESULTS)) {
        Ok(part) => results::keep(workspace, &part),
        // Only a complete run writes a results file.
        Err(_) => Ok(()),
    }
}
