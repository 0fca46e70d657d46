//! The Cargo arguments and binaries that the native test steps share.

use crate::process;
use crate::workspace::Workspace;
use anyhow::Result;

/// Selects all native crates. Commands that use the same selection resolve the same features and share build output.
pub(crate) const CRATES: [&str; 7] = [
    "--workspace",
    "--exclude",
    "driftwood-wasm",
    "--exclude",
    "tools",
    "--features",
    "driftwood-crdt/serde",
];

/// Builds `driftwood-relay` and `driftwood` through their integration tests.
/// `cargo build` would recompile their dependencies, whose features differ without dev-dependencies.
pub(crate) fn binaries(workspace: &Workspace) -> Result<()> {
    let mut cargo = workspace.cargo("test", &CRATES);
    process::run(cargo.args(["--test", "relay", "--test", "cli", "--no-run"]))
}
