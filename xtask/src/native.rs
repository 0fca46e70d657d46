//! The native crates as the tests build them.

use crate::process;
use crate::workspace::Workspace;
use anyhow::Result;

/// All of them, as arguments of cargo: whoever names the same packages and flags finds built what others have built.
pub(crate) const CRATES: [&str; 7] = [
    "--workspace",
    "--exclude",
    "driftwood-wasm",
    "--exclude",
    "tools",
    "--features",
    "driftwood-crdt/serde",
];

/// Builds `driftwood-relay` and `driftwood` as their own integration tests start them. `cargo build` would compile all
/// that is below them once more: without tests their dependencies have other features.
pub(crate) fn binaries(workspace: &Workspace) -> Result<()> {
    let mut cargo = workspace.cargo("test", &CRATES);
    // xtask links `proc-macro2`, which changes how cargo builds every procedural macro. Without xtask's own tests,
    // everything that uses one would be compiled again.
    cargo.args(["--bin", "xtask"]);
    process::run(cargo.args(["--test", "relay", "--test", "cli", "--no-run"]))
}
