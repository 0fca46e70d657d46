//! `cargo xtask bench engine`: builds `tools/bench/` and runs it.

use super::{Profile, TARGET, results};
use crate::process;
use crate::workspace::Workspace;
use anyhow::{Context, Result};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// The options of `cargo xtask bench engine`.
#[derive(clap::Args, Default)]
pub(crate) struct Args {
    /// Run one trace and smaller workloads (under a minute)
    #[arg(long)]
    quick: bool,
    /// Smoke test: tiny synthetic input, Driftwood and the baselines only
    #[arg(long)]
    smoke: bool,
    /// Folder of editing traces [default: ../shared/traces if present, otherwise synthetic typing]
    #[arg(long, value_name = "DIR")]
    traces: Option<PathBuf>,
    /// Filter by engine, workload or row name; repeatable
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Skip the other engines, which take minutes to compile
    #[arg(long)]
    alone: bool,
    /// Run only Driftwood's rows, N times each, for profiling
    #[arg(long, value_name = "N")]
    profile_loop: Option<u32>,
}

impl Args {
    fn profile(&self) -> Profile {
        if self.smoke {
            Profile::Smoke
        } else {
            Profile::Release
        }
    }
}

/// Builds and runs the benchmark.
pub(super) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let alone = args.alone || args.smoke || args.profile_loop.is_some();
    let profile = args.profile();
    build(workspace, profile, alone)?;
    let results = workspace.path(TARGET).join("engine.md");
    // Remove the results of an earlier run, so that they are not taken for new ones.
    let _ = fs::remove_file(&results);
    let mut bench = profile.program(workspace, "driftwood-bench");
    tell(workspace, args, &mut bench);
    if !alone {
        bench.arg("--results").arg(&results);
    }
    process::run(&mut bench)?;
    match fs::read_to_string(&results) {
        Ok(part) => results::keep(workspace, &part),
        // Only a complete run writes a results file.
        Err(_) => Ok(()),
    }
}

/// Runs the benchmark's unit tests, then the benchmark on a tiny input.
pub(crate) fn smoke(workspace: &Workspace) -> Result<()> {
    process::run(&mut Profile::Smoke.cargo(workspace, "test"))?;
    run(
        workspace,
        &Args {
            smoke: true,
            ..Args::default()
        },
    )
}

fn build(workspace: &Workspace, profile: Profile, alone: bool) -> Result<()> {
    if alone {
        println!("Build: the benchmark, without the other engines");
    } else {
        println!("Build: the benchmark with the other engines (the first time, 5 to 10 minutes)");
    }
    let mut cargo = profile.cargo(workspace, "build");
    if !alone {
        cargo.args(["--features", "peers"]);
    }
    process::run(&mut cargo).context("cannot build the benchmark")
}

/// Passes the options on to the benchmark program.
fn tell(workspace: &Workspace, args: &Args, bench: &mut Command) {
    if let Some(traces) = super::traces(workspace, args.traces.as_ref()) {
        bench.arg("--traces").arg(traces);
    }
    for (flag, given) in [("--quick", args.quick), ("--smoke", args.smoke)] {
        if given {
            bench.arg(flag);
        }
    }
    for part in &args.only {
        bench.args(["--only", part]);
    }
    if let Some(times) = args.profile_loop {
        bench.args(["--profile-loop", &times.to_string()]);
    }
}
