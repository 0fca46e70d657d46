//! The commands that run the simulation's *stories*: random uses of devices and relays, with faults.

use crate::shard::Shard;
use crate::workspace::Workspace;
use crate::{native, process, system};
use anyhow::Result;
use std::ops::Range;
use std::process::Command;

/// The seeds at the default scale. The `native` step has played the earlier ones.
const SEEDS: Range<u64> = 101..401;

const STORIES_AT_FULL_SCALE: u64 = 100_000;

/// Runs the stories in the build of the native tests, or at full scale in a release build.
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    if system::is_full_scale() {
        let seeds = Shard::current()?.range(STORIES_AT_FULL_SCALE);
        let mut cargo = release_command(workspace, true, seeds.end - seeds.start);
        return process::run(cargo.env("DRIFTWOOD_SEED", (1 + seeds.start).to_string()));
    }
    let cargo = workspace.cargo("test", &native::CRATES);
    let mut cargo = with_stories(cargo, SEEDS.end - SEEDS.start);
    process::run(cargo.env("DRIFTWOOD_SEED", SEEDS.start.to_string()))
}

/// Returns the command that runs this many stories in a release build.
pub(crate) fn release_command(workspace: &Workspace, locked: bool, count: u64) -> Command {
    let mut cargo = workspace.command("cargo");
    cargo.args(["test", "--release", "--package", "driftwood-simulation"]);
    cargo.args(["--config", "profile.release.lto=false"]);
    cargo.args(locked.then_some("--locked"));
    with_stories(cargo, count)
}

fn with_stories(mut cargo: Command, count: u64) -> Command {
    cargo.args(["--test", "stories", "--", "--nocapture", "random_stories"]);
    for name in ["SEED", "STEPS", "SHRINK", "TRACE", "ENCRYPTED"] {
        cargo.env_remove(format!("DRIFTWOOD_{name}"));
    }
    cargo.env("DRIFTWOOD_STORIES", count.to_string());
    cargo
}
