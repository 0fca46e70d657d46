//! `cargo xtask soak`, and the commands that run the engine's *schedules*: random sequences of edits and syncs.

use crate::tally::{self, Suite};
use crate::workspace::Workspace;
use crate::{native, process, system};
use anyhow::{Context, Result};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

/// The number of schedules at the default scale.
const SCHEDULES: u64 = 3_000;

const SCHEDULES_AT_FULL_SCALE: u64 = 100_000;

/// The options of `cargo xtask soak`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Duration in minutes
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    minutes: u64,
    /// Seed of the first schedule [default: derived from the clock]
    #[arg(long)]
    seed: Option<u64>,
}

/// Runs schedules until the time is up or one fails. A failing schedule is shrunk and printed.
pub(crate) fn soak(workspace: &Workspace, args: &Args) -> Result<()> {
    let seed = args.seed.map_or_else(fresh_seed, Ok)?;
    println!("Soak: {} minutes from seed {seed}", args.minutes);
    let mut command = command(workspace, true);
    command
        .env("DRIFTWOOD_SEED", seed.to_string())
        .env("DRIFTWOOD_MINUTES", args.minutes.to_string());
    process::run(&mut command)
}

/// Runs the schedules in the build of the native tests, or at full scale in a release build.
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let (mut cargo, count) = if system::is_full_scale() {
        (command(workspace, true), SCHEDULES_AT_FULL_SCALE)
    } else {
        let mut cargo = workspace.cargo("test", &native::CRATES);
        cargo.args(["--test", "schedules", "random_schedules_match_the_model"]);
        (with_defaults(cargo), SCHEDULES)
    };
    process::run(cargo.env("DRIFTWOOD_SCHEDULES", count.to_string()))
}

/// Returns the command that runs the schedules in a release build. Environment variables set the seed and the count.
pub(crate) fn command(workspace: &Workspace, locked: bool) -> Command {
    with_defaults(release_test(workspace, "schedules", locked))
}

fn with_defaults(mut command: Command) -> Command {
    command.args(["--", "--nocapture"]);
    for name in ["SEED", "SCHEDULES", "MINUTES", "SHRINK"] {
        command.env_remove(format!("DRIFTWOOD_{name}"));
    }
    command
}

/// Returns the command that runs one of the engine's test binaries in a release build.
pub(crate) fn release_test(workspace: &Workspace, test: &str, locked: bool) -> Command {
    let mut command = workspace.command("cargo");
    command.args(["test", "--release", "--package", "driftwood-crdt"]);
    // With LTO, the engine would be optimised again for each test binary.
    command.args(["--config", "profile.release.lto=false"]);
    // A failing test's backtrace needs function names.
    command.args(["--config", "profile.release.strip=\"debuginfo\""]);
    command.args(locked.then_some("--locked"));
    command.args(["--test", test]);
    command
}

/// Parses the test counts from the schedules' output, and names the suite after their result line.
pub(crate) fn suites(lines: &[String]) -> Vec<Suite> {
    let mut suites = tally::cargo(lines);
    if let (Some(suite), Some(said)) = (suites.first_mut(), closing(lines)) {
        said.clone_into(&mut suite.name);
    }
    suites
}

/// Finds the result line in the output of the schedules or of the simulation's stories.
pub(crate) fn closing(lines: &[String]) -> Option<&str> {
    let ends = |line: &&String| line.contains(" passed, seeds ") || line.contains("FAILED after ");
    let line = lines.iter().find(ends)?;
    // The test runner's own output may precede the result on the same line.
    let start = line.find("schedules: ").or(line.find("stories: "))?;
    Some(&line[start..])
}

/// Derives a seed from the clock. Each second gets 100,000 seeds, so successive soak runs do not overlap.
fn fresh_seed() -> Result<u64> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let seconds = now
        .context("the system clock is set before 1970")?
        .as_secs();
    Ok(seconds * 100_000)
}
