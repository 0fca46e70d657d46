//! `cargo xtask setup`: installs what a build needs besides Rust and Node, and skips what is already installed.

use crate::process;
use crate::workspace::Workspace;
use anyhow::{Context, Result};
use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

pub(crate) const WASM_TARGET: &str = "wasm32-unknown-unknown";

/// Installs the wasm target, wasm-bindgen and the npm packages if they are missing.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    process::together(
        || wasm_target(workspace).and_then(|()| npm_packages(workspace, workspace.root())),
        || process::run(&mut workspace.cargo("build", &["--package", "tools"])),
    )
}

/// Builds the program that runs Rust tests in WebAssembly.
pub(crate) fn test_runner(workspace: &Workspace) -> Result<()> {
    let mut cargo = workspace.cargo("build", &["--package", "tools", "--features", "runner"]);
    cargo.args(["--bin", "wasm-bindgen-test-runner"]);
    // A dependency of the runner's web server causes a future-incompatibility warning that users cannot act on.
    process::run(cargo.args(["--config", "future-incompat-report.frequency=\"never\""]))
}

fn wasm_target(workspace: &Workspace) -> Result<()> {
    let sysroot = process::read(workspace.command("rustc").args(["--print", "sysroot"])).context(
        "`rustc --print sysroot` failed: Driftwood is built with Rust, see https://rustup.rs",
    )?;
    if Path::new(&sysroot)
        .join("lib/rustlib")
        .join(WASM_TARGET)
        .is_dir()
    {
        return Ok(());
    }
    println!("Setup: the Rust target {WASM_TARGET} (about 20 MB)");
    process::run(
        workspace
            .command("rustup")
            .args(["target", "add", WASM_TARGET]),
    )
    .context(
        "cannot add the wasm target; without rustup, install it with your system's package manager",
    )
}

/// Installs the dependencies of the npm project in `folder`, unless they are current.
pub(crate) fn npm_packages(workspace: &Workspace, folder: &Path) -> Result<()> {
    if npm_packages_are_current(folder) {
        return Ok(());
    }
    println!("Setup: the npm packages of package-lock.json (about a minute)");
    process::run(
        workspace
            .npm(&["ci", "--no-audit", "--no-fund"])
            .current_dir(folder)
            // The tests use the system's browser, so Playwright must not download one.
            .env("PLAYWRIGHT_SKIP_BROWSER_DOWNLOAD", "1"),
    )
    .context("cannot install the npm dependencies; Node 26 or later is required")
}

/// Whether `node_modules` is up to date, judged by modification times. On each install, npm writes
/// `node_modules/.package-lock.json` at about the same time as `package-lock.json`.
fn npm_packages_are_current(folder: &Path) -> bool {
    const SLACK: Duration = Duration::from_secs(10);
    let installed = modified(&folder.join("node_modules/.package-lock.json"));
    let wanted = modified(&folder.join("package-lock.json"));
    match (installed, wanted) {
        (Some(installed), Some(wanted)) => installed + SLACK >= wanted,
        _ => false,
    }
}

fn modified(file: &Path) -> Option<SystemTime> {
    fs::metadata(file).ok()?.modified().ok()
}
