//! Checks the dependencies against `deny.toml` with cargo-deny.

use crate::process;
use crate::workspace::Workspace;
use anyhow::{Context, Result};
use std::env;
use std::path::PathBuf;

/// The version to install. Later versions need a newer Rust than the workspace declares.
const VERSION: &str = "0.21.0";

pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    run(workspace, &["licenses", "bans", "sources"])
}

/// Checks the dependencies against the RustSec database, which cargo-deny fetches from GitHub.
pub(crate) fn advisories(workspace: &Workspace) -> Result<()> {
    run(workspace, &["advisories"])
}

fn run(workspace: &Workspace, checks: &[&str]) -> Result<()> {
    let mut deny = workspace.command(&program(workspace)?.to_string_lossy());
    process::run(deny.args(["--locked", "check"]).args(checks))
}

/// Finds cargo-deny on PATH, or installs it into xtask's cache.
fn program(workspace: &Workspace) -> Result<PathBuf> {
    if let Some(program) = process::find("cargo-deny") {
        return Ok(program);
    }
    let root = workspace.cache().join("cargo-deny");
    // Cargo does nothing if this version is installed already.
    let mut install = workspace.cargo("install", &["cargo-deny", "--debug", "--version", VERSION]);
    process::run(install.arg("--root").arg(&root))
        .context("cannot install cargo-deny; install it yourself and put it on PATH")?;
    let program = root.join("bin/cargo-deny");
    Ok(program.with_extension(env::consts::EXE_EXTENSION))
}
