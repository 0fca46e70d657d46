//! `cargo xtask crash`: runs the relay's crash test for a chosen number of rounds.

use crate::process;
use crate::workspace::Workspace;
use anyhow::Result;

/// The options of `cargo xtask crash`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of kill-and-restart cycles on one data folder; redb gets a quarter as many
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..))]
    rounds: u64,
}

/// Runs the crash test in a release build, so that the relay writes as much as possible between two kills.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let mut command = workspace.command("cargo");
    command.args([
        "test",
        "--release",
        "--locked",
        "--package",
        "driftwood-relay",
    ]);
    command.args([
        "--test",
        "relay",
        "--",
        "--nocapture",
        "crash::nothing_acknowledged",
    ]);
    command.env("DRIFTWOOD_CRASH_ROUNDS", args.rounds.to_string());
    process::run(&mut command)
}
