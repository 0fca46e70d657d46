//! `cargo xtask test`: runs the checks of one tier (quick, gate or full), step by step. A failed step does not stop the others.

mod parts;
mod plan;
mod prerequisites;
mod report;
mod runners;
mod steps;
mod turns;

use crate::workspace::Workspace;
use crate::{process, shard, system};
use anyhow::{ensure, Result};
use report::Report;
use std::env;
use std::process::Command;
use steps::{Step, Tier, STEPS};

/// The options of `cargo xtask test`.
#[derive(clap::Args)]
#[allow(clippy::struct_excessive_bools, reason = "command-line flags")]
pub(crate) struct Args {
    /// Also run the steps that CI requires of every change
    #[arg(long)]
    pub(crate) gate: bool,
    /// Run every step, at full scale; takes hours
    #[arg(long)]
    full: bool,
    /// Omit the tests of the quick tier, because they have just run
    #[arg(long, requires = "gate")]
    skip_quick: bool,
    /// Run one part of the full tier
    #[arg(long, value_name = "PART", conflicts_with_all = ["only", "gate"])]
    part: Option<String>,
    /// Run this step and its dependencies; repeatable
    #[arg(long, value_name = "STEP", conflicts_with = "skip_quick")]
    only: Vec<String>,
    /// Run this step without its dependencies or a summary
    #[arg(long, value_name = "STEP", conflicts_with_all = ["only", "part"])]
    just: Option<String>,
    /// List all steps and their tiers without running them
    #[arg(long)]
    list: bool,
    /// Print the names of the full tier's parts as a JSON array
    #[arg(long)]
    list_parts: bool,
}

impl Args {
    fn tier(&self) -> Tier {
        match (self.full, self.gate) {
            (true, _) => Tier::Full,
            (false, true) => Tier::Gate,
            (false, false) => Tier::Quick,
        }
    }
}

/// Runs the steps and prints a summary. Fails if a step failed.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    if args.list {
        for step in STEPS {
            println!("{:<14} {:<6} {}", step.name, step.tier.name(), step.about);
        }
        return Ok(());
    }
    if args.list_parts {
        let names = parts::all().map(|part| part.name);
        println!("{}", names.collect::<serde_json::Value>());
        return Ok(());
    }
    if args.full || args.part.is_some() {
        system::enable_full_scale();
    }
    if let Some(name) = &args.just {
        return just(workspace, plan::named(name)?);
    }
    let (steps, tier) = if let Some(name) = &args.part {
        let part = parts::named(name)?;
        env::set_var(shard::VARIABLE, part.shard.to_string());
        (plan::of_steps(part.steps)?, None)
    } else if args.only.is_empty() {
        let lowest = if args.skip_quick {
            Tier::Gate
        } else {
            Tier::Quick
        };
        (plan::of_tiers(&(lowest..=args.tier())), Some(args.tier()))
    } else {
        (plan::of_steps(&args.only)?, None)
    };
    let mut report = Report::start(steps.len());
    let workspace = workspace.clone();
    let perform = move |step: &Step, line: &mut dyn FnMut(String)| apart(&workspace, step, line);
    turns::take(&steps, perform, &mut report);
    println!("{}", report.summary(tier));
    let failures = report.failures();
    ensure!(failures.is_empty(), "{} failed", failures.join(", "));
    Ok(())
}

/// Runs a step in a child process, which keeps its output separate from that of concurrent steps. Returns whether it passed.
fn apart(workspace: &Workspace, step: &Step, line: &mut dyn FnMut(String)) -> bool {
    let mut xtask = Command::new(workspace.bin("xtask"));
    xtask.args(["test", "--just", step.name]);
    process::watch(xtask, line).unwrap_or_else(|error| {
        line(format!("Error: {error:#}"));
        false
    })
}

fn just(workspace: &Workspace, step: &Step) -> Result<()> {
    if step.ahead {
        process::give_way();
    }
    (step.run)(workspace)
}
