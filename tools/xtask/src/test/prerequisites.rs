//! Rust tests that cannot run everywhere.
//!
//! Rust's test harness cannot skip a test at run time, and a test that returns early counts as passed. Such a test is marked
//! `#[ignore]` instead, and its name ends in one of the suffixes below. It is run explicitly where its prerequisite is met.

use crate::servers::{POSTGRES, Server};
use crate::workspace::Workspace;
use crate::{process, system};
use anyhow::{Result, ensure};
use std::env;
use std::path::PathBuf;

/// Returns each test-name suffix that marks a prerequisite, and whether this machine meets that prerequisite.
pub(super) fn suffixes(workspace: &Workspace) -> Vec<(&'static str, bool)> {
    let traces =
        env::var_os("DRIFTWOOD_TRACES").is_some() || workspace.path("../shared/traces").is_dir();
    vec![
        ("_needs_root", system::is_root()),
        ("_needs_traces", traces),
        ("_needs_seaweedfs", seaweedfs(workspace).is_some()),
        ("_needs_postgres", POSTGRES.find(workspace).is_ok()),
    ]
}

/// Finds the binary of the S3 server that the attachment tests use.
pub(super) fn seaweedfs(workspace: &Workspace) -> Option<PathBuf> {
    let installed = workspace.cache().join("seaweedfs/bin/weed");
    env::var_os("DRIFTWOOD_WEED")
        .map(PathBuf::from)
        .or_else(|| process::find("weed"))
        .or_else(|| installed.is_file().then_some(installed))
}

/// Installs the servers if they are missing, and returns the variables that locate them.
///
/// Outside CI, a server that cannot be installed only skips its tests. A variable with a wrong path is always an error.
pub(super) fn databases(
    workspace: &Workspace,
    servers: &[Server],
) -> Result<Vec<(&'static str, PathBuf)>> {
    let mut variables = Vec::new();
    for server in servers {
        let Server { name, variable, .. } = server;
        match server.ensure(workspace) {
            Ok(path) => variables.push((*variable, path)),
            Err(error) if system::is_ci() || server.is_configured() => return Err(error),
            Err(error) => println!("The tests that need {name} will be skipped: {error:#}"),
        }
    }
    Ok(variables)
}

/// Installs SeaweedFS if it is missing. Outside CI, a failure only skips the S3 tests.
pub(super) fn install_seaweedfs(workspace: &Workspace) -> Result<()> {
    if seaweedfs(workspace).is_some() {
        return Ok(());
    }
    let prefix = workspace.cache().join("seaweedfs");
    if let Err(error) = system::conda_install(workspace, "seaweedfs", &prefix) {
        let remedy = "install micromamba, or set DRIFTWOOD_WEED to SeaweedFS's `weed` binary";
        ensure!(
            !system::is_ci(),
            "cannot install SeaweedFS ({error:#}); {remedy}"
        );
        println!("The S3 tests will be skipped ({error:#}); {remedy}");
    }
    Ok(())
}
